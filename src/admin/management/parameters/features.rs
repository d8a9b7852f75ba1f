//! `/api/feature-flags`: the RabbitMQ feature flags whose features Fairlead implements. They are always enabled.

use crate::answers::{Answer, Fault};
use crate::api::pages::{List, Paging};
use crate::model::Table;
use axum::extract::Path;
use axum::response::NoContent;
use schemars::JsonSchema;
use serde::Serialize;

const FLAGS: [(&str, &str); 6] = [
    ("drop_unroutable_metric", "Unroutable messages are counted"),
    ("empty_basic_get_metric", "Gets that find no message are counted"),
    ("implicit_default_bindings", "The default exchange reaches each queue by its name"),
    ("quorum_queue", "Queues may have the type quorum"),
    ("user_limits", "Users may have connection and channel limits"),
    ("virtual_host_metadata", "Virtual hosts have a description and tags"),
];

/// One of RabbitMQ's feature flags.
#[derive(Serialize, JsonSchema)]
pub(crate) struct FeatureFlag {
    name: &'static str,
    desc: &'static str,
    doc_url: &'static str,
    state: &'static str,
    stability: &'static str,
    provided_by: &'static str,
}

/// Lists the flags.
pub(crate) async fn flags(paging: Paging) -> Answer<List<FeatureFlag>> {
    paging.list(
        &FLAGS,
        |(name, _)| name,
        |&(name, desc)| FeatureFlag {
            name,
            desc,
            doc_url: "",
            state: "enabled",
            stability: "required",
            provided_by: "fairlead",
        },
    )
}

/// Succeeds for a flag that there is.
pub(crate) async fn enable(Path(name): Path<String>) -> Answer<NoContent> {
    let known = FLAGS.map(|(name, _)| name);
    if known.contains(&name.as_str()) {
        return Ok(NoContent);
    }
    Err(Fault::Address(format!("no feature flag {name:?}, expected one of {}", known.join(", "))))
}

/// Lists deprecated features or extensions of management. There are none of either.
pub(crate) async fn none(paging: Paging) -> Answer<List<Table>> {
    paging.list(&[], |_| "", Table::clone)
}
