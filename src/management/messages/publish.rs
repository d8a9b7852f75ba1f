//! Publishes one message, or lists the queues that it would reach.

use super::session::{SESSION, Session};
use super::{Failure, check_names, properties};
use crate::AppState;
use crate::access::Manager;
use crate::answers::Fault;
use crate::api::exchanges::name_of;
use crate::document::Document;
use axum::Json;
use axum::extract::{Path, State};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use fairlead_amqp_0_9_1::translate::checked_publish;
use fairlead_engine::auth::needs::Right;
use fairlead_kernel::MessageView;
use fairlead_kernel::message::Body;
use fairlead_kernel::session::Publish;
use serde_json::{Value, json};

fn checked<'a>(
    exchange: &'a str,
    routing_key: &'a str,
    head: &'a [u8],
    body: &'a [u8],
) -> Result<Publish<'a>, Fault> {
    properties::check_short("routing_key", routing_key)?;
    let message = MessageView { exchange, routing_key, head, body: Body::Slice(body), ..MessageView::EMPTY };
    checked_publish(SESSION, message).map_err(Fault::Body)
}

/// Publishes a message, and answers when it is confirmed.
pub(crate) async fn publish(
    State(state): State<AppState>,
    manager: Manager,
    Path((vhost, name)): Path<(String, String)>,
    Document { fields, json }: Document,
) -> Result<Json<Value>, Failure> {
    let (exchange, key) = (name_of(name), fields.needed_text("routing_key")?);
    let head = properties::encode(&fields.object("properties")?, &json["properties"])?;
    let mut body = fields.needed_text("payload")?.into_bytes();
    if fields.choice("payload_encoding", &[("string", false), ("base64", true)])? == Some(true) {
        body.retain(|byte| !byte.is_ascii_whitespace());
        body = BASE64.decode(body).map_err(|error| Fault::Body(format!("payload is no base64: {error}")))?;
    }
    // Parsed JSON can be much larger than its text, and the wait can be long.
    drop((fields, json));
    let publish = checked(&exchange, &key, &head, &body)?;
    let mut session = Session::open(&state, &manager, vhost.clone())?;
    session.connection.permit(&[Right::Write.topic(&exchange, &key)])?;
    // This comes first, so that a client cannot escape the audit trail by going away.
    session.audit("sent", &exchange, Some(&key), 1);
    let published = session.publish(&mut [publish]).await?;
    if published.accepted != [true] {
        // A nack does not say why.
        let reached = session.connection.queues_reached(&checked(&exchange, &key, &head, &body)?);
        crate::cluster::check_homes(&state, &vhost, &reached.unwrap_or_default())?;
        return Err(Fault::Body("a queue is full, and has refused the message".to_owned()).into());
    }
    Ok(Json(json!({ "routed": !published.returned })))
}

/// Lists the queues that a message with this key and these headers would reach.
pub(crate) async fn route(
    State(state): State<AppState>,
    manager: Manager,
    Path((vhost, name)): Path<(String, String)>,
    Document { fields, json }: Document,
) -> Result<Json<Value>, Failure> {
    check_names(&fields, &["routing_key", "headers"])?;
    let (exchange, key) = (name_of(name), fields.text("routing_key")?.unwrap_or_default());
    let head = properties::encode(&fields, &json)?;
    let session = Session::open(&state, &manager, vhost)?;
    let queues = session.connection.queues_reached(&checked(&exchange, &key, &head, &[])?)?;
    Ok(Json(json!({ "queues": queues })))
}
