//! Replaces a ready message by an edited copy in a destination queue. This is a transfer of one message.

use super::address::Addresser;
use super::filters::Filters;
use super::finder::{Finder, PAGE_TIME, WHOLE_MESSAGES};
use super::properties::{HEAD_BYTES, Properties};
use super::publish::{PAYLOAD_ENCODINGS, checked, decode_payload, read_large};
use super::session::Session;
use super::transfer::Transfer;
use super::{Failure, PayloadEncoding, check_names, typed};
use crate::AppState;
use crate::access::Caller;
use crate::answers::Fault;
use crate::api::fields::{Arguments, Fields, FromFields, LargeBody};
use crate::openapi::{Input, Operation};
use axum::Json;
use axum::extract::{Path, State};
use fairlead_engine::auth::needs::Right;
use fairlead_engine::operations::Operations;
use fairlead_kernel::Time;
use fairlead_kernel::Value;
use fairlead_kernel::message::{HeadEdit, HeadReaders, Message};
use fairlead_kernel::queue::EntryState;
use fairlead_kernel::topology::QueueUse;
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;

const EDITED_BY: &str = "x-edited-by";
/// The most headers that one request sets or removes.
const MAX_CHANGES: usize = 1000;

/// Changes to a message. Everything else is kept.
#[derive(JsonSchema)]
pub(crate) struct Edit {
    /// The id of a ready message.
    id: String,
    /// A queue in the same virtual host. The default is the queue in which the message failed.
    destination: Option<String>,
    /// As for a move.
    keep_routing_key: Option<bool>,
    /// The new body.
    payload: Option<String>,
    payload_encoding: Option<PayloadEncoding>,
    /// The values in `headers` are typed values.
    #[serde(default, rename = "typed")]
    _typed: bool,
    /// Headers to add or replace.
    #[serde(default)]
    #[schemars(schema_with = "typed::headers_schema")]
    headers: Option<Arguments>,
    /// The names of headers to remove.
    remove_headers: Option<Vec<String>>,
}

fn is_maintained_by_broker(name: &str) -> bool {
    [EDITED_BY, "x-death", "x-opt-deaths"].contains(&name)
        || name.starts_with("x-first-death-")
        || name.starts_with("x-last-death-")
}

impl FromFields for Edit {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        check_names(
            fields,
            &[
                "id",
                "destination",
                "keep_routing_key",
                "payload",
                "payload_encoding",
                "typed",
                "headers",
                "remove_headers",
            ],
        )?;
        let (is_typed, headers, removed) =
            (fields.flag("typed")?, fields.object("headers")?, fields.words("remove_headers")?);
        // New headers must pass the checks of a publish.
        // An edited message is not delayed again, so any due time is acceptable.
        checked("", "", &Properties::read(fields)?.encode(is_typed)?, &[], Time(u64::MAX))?;
        let names: Vec<&str> = headers.names().chain(removed.iter().flatten().map(String::as_str)).collect();
        if names.len() > MAX_CHANGES {
            return Err(Fault::Body(format!(
                "{} headers are changed, expected at most {MAX_CHANGES}",
                names.len()
            )));
        }
        if let Some(name) = names.iter().find(|name| is_maintained_by_broker(name)) {
            return Err(Fault::Body(format!(
                "the broker maintains the header '{name:.100}', expected another header"
            )));
        }
        Ok(Edit {
            id: fields.needed_text("id")?,
            destination: fields.text("destination")?,
            keep_routing_key: fields.optional_flag("keep_routing_key")?,
            payload: fields.text("payload")?,
            payload_encoding: fields.choice("payload_encoding", &PAYLOAD_ENCODINGS)?,
            _typed: is_typed,
            headers: Some(typed::read_headers(&headers, is_typed)?),
            remove_headers: removed,
        })
    }
}

impl Input for LargeBody<Edit> {
    fn describe(operation: &mut Operation<'_>) {
        operation.body::<Edit>();
    }
}

/// The result of an edit.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Edited {
    /// The queue that has the edited message.
    destination: String,
}

fn apply(message: &mut Message, changes: &HeadEdit, readers: &HeadReaders) -> Result<(), Fault> {
    let head = readers.of(message.origin).edited(&message.head, changes);
    let head = head
        .ok_or_else(|| Fault::Body("the message cannot be edited: its headers are malformed".to_owned()))?;
    if head.len() > HEAD_BYTES {
        return Err(Fault::Body(format!(
            "the edited properties have {} bytes, expected at most {HEAD_BYTES}",
            head.len()
        )));
    }
    message.head = head.into();
    if let Some(overlay) = &mut message.overlay {
        overlay.headers.retain(|(name, _)| !changes.changes(name));
        overlay.annotations.retain(|(name, _)| !changes.changes(name));
    }
    if let Some(body) = &changes.body {
        message.body = vec![body.clone()];
    }
    Ok(())
}

/// Publishes an edited copy of a message, and removes the original when the copy is confirmed.
pub(crate) async fn edit(
    State(state): State<AppState>,
    caller: Caller,
    Path((vhost, queue)): Path<(String, String)>,
    body: LargeBody<Edit>,
) -> Result<Json<Edited>, Failure> {
    let (edit, _slot) = read_large(&state, body).await?;
    let max_bytes = state.options.configuration.message_size();
    let body =
        edit.payload.map(|payload| decode_payload(payload, edit.payload_encoding, max_bytes)).transpose()?;
    let mut changes = HeadEdit {
        set: edit.headers.unwrap_or_default(),
        remove: edit.remove_headers.unwrap_or_default(),
        body: body.map(Into::into),
    };
    changes.set.push((EDITED_BY.to_owned(), Value::Text(caller.subject.name().to_string())));
    let mut session = Session::open(&state, &caller, vhost)?;
    session.connection.caller().permit(&[Right::Write.exchange("")])?;
    let work = async move {
        let wanted = (Filters::for_id(edit.id), EntryState::Ready);
        let mut finder = Finder::open(&session, &queue, wanted, WHOLE_MESSAGES, PAGE_TIME)?;
        Operations::check_use(&session.connection, &queue, QueueUse::Move)?;
        let mut found = finder.only_message(&mut session).await?;
        let message = Arc::make_mut(&mut found.message);
        apply(message, &changes, session.broker.readers())?;
        let destination = Addresser::new(&session, &queue, edit.keep_routing_key)?
            .address(message, edit.destination.as_deref())?;
        let mut transfer = Transfer::new(session, finder, edit.keep_routing_key);
        let sent = transfer.send(&destination, vec![found]).await;
        transfer.session.audit("edited", &queue, Some(&destination), transfer.report.moved);
        sent?;
        if transfer.report.moved == 0 { Err(Failure::NoMessage) } else { Ok(Json(Edited { destination })) }
    };
    state.reading_slots.run(work).await
}
