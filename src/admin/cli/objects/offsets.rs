//! The commands of `fairlead ctl queues` for the offsets of a stream.

use super::{Call, Kind, Named, not_empty};
use crate::api::{CtlError, segment};
use clap::{Args, Subcommand};
use serde_json::json;

#[derive(Debug, Subcommand)]
pub enum Offsets {
    /// List the stored offsets and the consumers of a stream, with their lag
    #[command(name = "offsets")]
    List(Named),
    /// Set the offset at which the next consumer of a name continues
    SetOffset {
        #[command(flatten)]
        stored: Stored,
        /// The first offset that the consumer gets
        offset: u64,
    },
    /// Delete a stored offset
    DeleteOffset(Stored),
}

/// A stored offset.
#[derive(Args, Debug)]
pub struct Stored {
    #[command(flatten)]
    stream: Named,
    /// The name under which the offset is stored
    #[arg(value_parser = not_empty)]
    consumer: String,
}

/// Where the browsing of a stream begins.
#[derive(Args, Debug)]
pub struct Start {
    /// In a stream, begin at this offset
    #[arg(long)]
    pub(super) offset: Option<u64>,
    /// In a stream, begin at this time of arrival, in milliseconds since 1970
    #[arg(long, value_name = "MILLISECONDS")]
    pub(super) time: Option<u64>,
}

impl Stored {
    fn path(&self) -> String {
        format!("{}/offsets/{}", self.stream.path(Kind::Queues), segment(&self.consumer))
    }

    fn words(&self) -> String {
        format!("the offset {:?} of {}", self.consumer, self.stream.words("stream"))
    }
}

impl Offsets {
    pub(super) fn run(&self, call: &Call<'_>) -> Result<String, CtlError> {
        match self {
            Offsets::List(stream) => {
                let response = call.api.get(&format!("{}/offsets", stream.path(Kind::Queues)))?;
                let columns =
                    ["name", "stored", "offset", "lag", "lag_seconds", "consumers", "skipped", "held_at"];
                Ok(call.table(&columns, &response["readers"]))
            }
            Offsets::SetOffset { stored, offset } => {
                let body = json!({ "offset": offset });
                call.api.put(&stored.path(), &body)?;
                Ok(call.done(&body, &format!("set {}", stored.words())))
            }
            Offsets::DeleteOffset(stored) => {
                call.api.delete(&stored.path())?;
                Ok(call.done(&json!({ "deleted": true }), &format!("deleted {}", stored.words())))
            }
        }
    }
}
