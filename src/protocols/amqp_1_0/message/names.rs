//! The annotations that the broker reads or writes, and how annotations correspond to headers.

pub(super) use fairlead_kernel::delay::{DELIVERY_DELAY, DELIVERY_TIME};
use std::borrow::Cow;

pub(super) const EXCHANGE: &str = "x-exchange";
pub(super) const ROUTING_KEY: &str = "x-routing-key";
/// Further routing keys.
pub(super) const EXTRA_KEYS: &str = "x-cc";
pub(super) const DEATHS: &str = "x-opt-deaths";
/// The `type` property of AMQP 0-9-1.
pub(super) const KIND: &str = "x-basic-type";
/// The `app-id` property of the other protocols.
pub(super) const APP_ID: &str = "x-basic-app-id";
/// A time to live of another protocol, in milliseconds, that exceeds the 49 days of the `ttl` field.
pub(super) const LONG_TTL: &str = "x-opt-long-ttl";
/// The kind of JMS destination that `to` names.
pub(super) const JMS_DESTINATION: &str = "x-opt-jms-dest";
/// The kind of JMS destination that `reply-to` names.
pub(super) const JMS_REPLY_TO: &str = "x-opt-jms-reply-to";
/// The JMS interface of the message.
pub(super) const JMS_TYPE: &str = fairlead_kernel::properties::JMS_INTERFACE;
/// The name that the clients of Azure Service Bus use for [`DELIVERY_TIME`].
pub(super) const SCHEDULED_TIME: &str = "x-opt-scheduled-enqueue-time";

/// The header that corresponds to [`DEATHS`].
pub(super) const DEATHS_HEADER: &str = "x-death";
const EXTRA_KEYS_HEADER: &str = "CC";
/// The prefix for headers with list or map values, which the standard forbids in application properties.
const NESTED_PREFIX: &str = "x-opt-header-";

/// The annotation that holds a header which is not an application property.
pub(super) fn annotation_name(header: &str) -> Cow<'_, str> {
    match header {
        EXTRA_KEYS_HEADER => EXTRA_KEYS.into(),
        _ if header.starts_with("x-") => header.into(),
        _ => format!("{NESTED_PREFIX}{header}").into(),
    }
}

/// The inverse of [`annotation_name`]. Returns `None` for annotations that do not become headers as they are.
pub(super) fn header_name(annotation: &str) -> Option<&str> {
    match annotation {
        EXTRA_KEYS => Some(EXTRA_KEYS_HEADER),
        EXCHANGE | ROUTING_KEY | KIND | APP_ID | DEATHS | LONG_TTL => None,
        _ if annotation.starts_with("x-") => {
            Some(annotation.strip_prefix(NESTED_PREFIX).unwrap_or(annotation))
        }
        _ => None,
    }
}
