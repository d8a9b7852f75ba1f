//! The extension by which two Fairleads exchange [origin ids](fairlead_kernel::queue::OriginId).
//!
//! A broker offers [`CAPABILITY`] in its `open` frame, and a bridge desires it there. A delivery tag of 32 bytes is then
//! an origin id: the generation, the sequence and the floor, in network byte order. The broker sends such tags only on
//! the links whose `attach` desires the capability too.

use fairlead_kernel::Sequence;
use fairlead_kernel::queue::{Generation, OriginId};
use sha2::{Digest, Sha256};

/// The name of the extension.
pub const CAPABILITY: &str = "FAIRLEAD_BRIDGE_V1";

/// The delivery tag of a message with this id.
#[must_use]
pub fn tag_of(OriginId { generation, sequence, floor }: OriginId) -> [u8; 32] {
    let mut tag = [0; 32];
    tag.copy_from_slice(
        [generation.0, generation.1, sequence.0, floor.0].map(u64::to_be_bytes).as_flattened(),
    );
    tag
}

fn words(bytes: &[u8]) -> Option<[u64; 4]> {
    let (words, []) = bytes.as_chunks::<8>() else { return None };
    Some(<[[u8; 8]; 4]>::try_from(words).ok()?.map(u64::from_be_bytes))
}

/// Reads the origin ids of one sender. It replaces each generation by a digest that includes the sender's name, so a
/// sender that knows the ids of another one still cannot make a queue drop that sender's messages as duplicates.
#[derive(Debug)]
pub struct TagReader {
    sender: String,
    /// The last generation that was read, and its replacement.
    last: Option<(Generation, Generation)>,
}

impl TagReader {
    /// For the messages that this user publishes.
    #[must_use]
    pub fn of_user(user: &str) -> TagReader {
        TagReader { sender: format!("user {user}"), last: None }
    }

    /// For the messages that this bridge takes from another broker.
    #[must_use]
    pub fn of_bridge(vhost: &str, name: &str) -> TagReader {
        TagReader { sender: format!("bridge {} {vhost} {name}", vhost.len()), last: None }
    }

    /// Returns `None` if the tag is not an origin id.
    pub fn read(&mut self, tag: &[u8]) -> Option<OriginId> {
        let [high, low, sequence, floor] = words(tag)?;
        let given = Generation(high, low);
        if self.last.is_none_or(|(last, _)| last != given) {
            let digest = Sha256::new().chain_update(&tag[..16]).chain_update(&self.sender).finalize();
            let [high, low, ..] = words(&digest)?;
            self.last = Some((given, Generation(high, low)));
        }
        Some(OriginId { generation: self.last?.1, sequence: Sequence(sequence), floor: Sequence(floor) })
    }
}
