//! `/api/feature-flags`: those of RabbitMQ's flags whose features Fairlead has. They are always on.

use crate::access::Administrator;
use crate::answers::Fault;
use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use serde_json::{Value, json};

const FLAGS: [(&str, &str); 6] = [
    ("drop_unroutable_metric", "Messages that reach no queue are counted"),
    ("empty_basic_get_metric", "Gets that find no message are counted"),
    ("implicit_default_bindings", "The default exchange reaches each queue by its name"),
    ("quorum_queue", "Queues may have the type quorum"),
    ("user_limits", "Users may have limits of connections and channels"),
    ("virtual_host_metadata", "Virtual hosts have a description and tags"),
];

/// Lists the flags.
pub(crate) async fn flags() -> Json<Value> {
    let flag = |(name, description)| {
        json!({
            "name": name, "desc": description, "doc_url": "",
            "state": "enabled", "stability": "required", "provided_by": "fairlead",
        })
    };
    Json(FLAGS.into_iter().map(flag).collect())
}

/// Succeeds for a flag that there is.
pub(crate) async fn enable(_: Administrator, Path(name): Path<String>) -> Result<StatusCode, Fault> {
    let known = FLAGS.map(|(name, _)| name);
    if known.contains(&name.as_str()) {
        return Ok(StatusCode::NO_CONTENT);
    }
    Err(Fault::Address(format!("no feature flag {name:?}, expected one of {}", known.join(", "))))
}

/// Lists deprecated features or extensions of management. There are none of either.
pub(crate) async fn none() -> Json<Value> {
    Json(json!([]))
}
