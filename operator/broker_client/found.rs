//! The fields that the operator reads from a broker's responses. All other fields are skipped without being stored.
//!
//! Clients of the broker choose the free-form fields, which can need a hundred times their length as a `Value`. These
//! fields therefore have the type [`Unparsed`], so that a response needs memory in proportion to its length.

use crate::crd::{Arguments, TopicPermission};
use crate::kubernetes;
use fairlead_api::objects::DestinationType;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};

/// The most memory for a parsed field, in bytes. This exceeds the limits of a spec and of a declaration's arguments.
pub const PARSED_BYTES: usize = 4 << 20;

/// A free-form field as JSON text. Parse it only for the object at hand, and do not keep the result across an `await`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(transparent)]
pub struct Unparsed(Box<RawValue>);

impl Unparsed {
    /// Estimates how many bytes the field needs after parsing.
    pub fn memory(&self) -> usize {
        kubernetes::memory(self.0.get())
    }

    /// The field as arguments. Unreadable arguments are replaced by a note, so that they differ from the spec.
    pub fn arguments(&self) -> Arguments {
        match self.parse::<Option<Arguments>>() {
            Some(arguments) => arguments.unwrap_or_default(),
            None => Arguments::from([("arguments".to_owned(), Value::from("too large or unreadable"))]),
        }
    }

    /// Parses the field. Returns `None` if it is too large, too deeply nested or not a `T`.
    pub fn parse<T: DeserializeOwned>(&self) -> Option<T> {
        if self.memory() > PARSED_BYTES {
            return None;
        }
        serde_json::from_str(self.0.get()).ok()
    }
}

/// A queue in the broker.
#[derive(Clone, Debug, Deserialize)]
pub struct FoundQueue {
    pub name: String,
    pub vhost: String,
    pub durable: bool,
    pub auto_delete: bool,
    #[serde(default)]
    pub arguments: Unparsed,
    pub messages: Option<i64>,
    pub consumers: Option<i64>,
    /// `running`, `paused`, or `down` while the owner node or the majority of the replicas is unavailable.
    pub state: Option<String>,
    /// The nodes with a replica, if the queue is replicated.
    pub members: Option<Vec<IgnoredAny>>,
    /// The members that are available.
    pub online: Option<Vec<IgnoredAny>>,
    /// `subscription` or `state`, if the broker has created the queue for MQTT clients.
    pub reserved_for: Option<String>,
}

/// An exchange in the broker.
#[derive(Clone, Debug, Deserialize)]
pub struct FoundExchange {
    pub name: String,
    pub vhost: String,
    #[serde(rename = "type")]
    pub type_: String,
    pub durable: bool,
    pub auto_delete: bool,
    #[serde(default)]
    pub internal: bool,
    #[serde(default)]
    pub arguments: Unparsed,
}

/// A policy in the broker.
#[derive(Clone, Debug, Deserialize)]
pub struct FoundPolicy {
    pub name: String,
    pub vhost: String,
    pub pattern: String,
    #[serde(rename = "apply-to")]
    pub apply_to: String,
    pub definition: Unparsed,
    pub priority: i64,
}

/// A bridge in the broker.
#[derive(Clone, Debug, Deserialize)]
pub struct FoundBridge {
    pub name: String,
    pub vhost: String,
    /// The interface that created it, such as `api` or `file`.
    pub origin: String,
    /// The definition as it was given, with masked passwords and keys.
    #[serde(default)]
    pub definition: Unparsed,
    pub paused: bool,
    pub state: String,
    /// The cause of the last failure.
    pub error: Option<String>,
}

/// A virtual host in the broker.
#[derive(Clone, Debug, Deserialize)]
pub struct FoundVhost {
    pub name: String,
    #[serde(default)]
    pub description: String,
    pub default_queue_type: Option<String>,
}

/// The limits of a virtual host or a user in the broker.
#[derive(Clone, Debug, Deserialize)]
pub struct FoundLimits {
    #[serde(rename = "vhost", alias = "user")]
    pub holder: String,
    pub value: BTreeMap<String, u64>,
}

/// A topic permission in the broker.
#[derive(Clone, Debug, Deserialize)]
pub struct FoundTopicPermission {
    pub user: String,
    #[serde(flatten)]
    pub permission: TopicPermission,
}

/// A user in the broker.
#[derive(Clone, Debug, Deserialize)]
pub struct FoundUser {
    pub name: String,
    pub tags: BTreeSet<String>,
    /// 0 if the user has no previous password.
    pub previous_password_expires_at: u64,
}

/// The broker's overview.
#[derive(Clone, Debug, Deserialize)]
pub struct Overview {
    pub product_version: String,
}

/// A binding in the broker.
#[derive(Clone, Deserialize)]
pub struct FoundBinding {
    pub vhost: String,
    pub source: String,
    pub destination: String,
    pub destination_type: DestinationType,
    pub routing_key: String,
    #[serde(default)]
    pub arguments: Unparsed,
    /// The last segment of the binding's URL.
    pub properties_key: String,
}

/// What a change would do to messages.
#[derive(Deserialize)]
pub struct FoundPreview {
    /// The token that confirms the change. It is missing if some messages cannot be counted.
    pub confirm: Option<String>,
    pub would_lose: u64,
    pub would_dead_letter: u64,
    pub would_expire: u64,
    /// Whether the change removes messages, queues or bridges, or a route that keeps messages.
    pub destructive: bool,
    /// The number of queues that would lose their route for dead letters.
    pub lose_dead_lettering: u64,
    pub queues: Vec<Affected>,
    pub bridges: Vec<Affected>,
}

/// A queue or a bridge in a preview.
#[derive(Deserialize)]
pub struct Affected {
    pub name: String,
    /// `None` if the messages cannot be counted.
    pub would_lose: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn exchange(tables: usize) -> Value {
        let arguments = json!({ "t": vec![json!({ "a": 0 }); tables] });
        json!({
            "name": "x", "vhost": "/", "type": "direct", "durable": true, "auto_delete": false,
            "arguments": arguments,
        })
    }

    #[test]
    fn a_list_keeps_arguments_as_text_and_only_an_oversized_item_is_unreadable() {
        let deep = format!("{}0{}", r#"{"a":"#.repeat(200), "}".repeat(200));
        let deep = exchange(1).to_string().replace(r#"{"a":0}"#, &deep);
        let list = format!("[{},{},{deep}]", exchange(1900), exchange(10_000));
        let found: Vec<FoundExchange> = serde_json::from_str(&list).unwrap();
        assert_eq!(found[0].arguments.0.get(), exchange(1900)["arguments"].to_string());
        assert_eq!(json!(found[0].arguments.arguments()), exchange(1900)["arguments"]);
        for unreadable in &found[1..] {
            assert_eq!(unreadable.arguments.parse::<Value>(), None);
            assert_eq!(
                json!(unreadable.arguments.arguments()),
                json!({ "arguments": "too large or unreadable" })
            );
        }
        assert!(Unparsed::default().arguments().is_empty());
    }
}
