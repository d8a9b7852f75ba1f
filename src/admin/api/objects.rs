//! Bindings, permissions and ownership marks.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A binding.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(transform = crate::hide_defaults)]
pub struct Binding {
    pub vhost: Arc<str>,
    pub source: String,
    pub destination: String,
    pub destination_type: DestinationType,
    pub routing_key: String,
    #[serde(default)]
    pub arguments: BTreeMap<String, serde_json::Value>,
    /// The last segment of the binding's URL.
    pub properties_key: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum DestinationType {
    Queue,
    Exchange,
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

/// The permissions of a user in a virtual host, as regular expressions for resource names.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct Permission {
    pub vhost: String,
    pub user: String,
    pub configure: String,
    pub write: String,
    pub read: String,
}

/// Records which tool manages an object.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct Mark {
    pub kind: String,
    pub vhost: Arc<str>,
    pub name: Arc<str>,
    pub owner: Arc<str>,
}

/// The tool that manages an object.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct OwnerOfObject {
    /// Null if the object has no ownership mark.
    pub owner: Option<Arc<str>>,
}
