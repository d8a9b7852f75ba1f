//! Converts what each interface accepts into a [`Route`](crate::Route).
//!
//! - `native`: the configuration file, `/api/bridges` and the Kubernetes resource.
//! - `shovel`, `federation`: RabbitMQ's parameters.
//! - `qpid`: the links and routes of `qpid-route`.
//! - `secrets`: separates passwords from a definition. `fields`: reads RabbitMQ's JSON.

pub mod federation;
mod fields;
pub mod native;
pub mod qpid;
pub(crate) mod secrets;
pub mod shovel;
#[cfg(test)]
mod tests;

/// The kinds of stored definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Component {
    /// A [`native::Definition`].
    Bridge,
    /// A shovel.
    Shovel,
    /// The broker that a federation policy takes messages from.
    Upstream,
    /// A named list of upstreams.
    UpstreamSet,
    /// A [`qpid::Link`].
    QpidLink,
    /// A [`qpid::LinkRoute`].
    QpidRoute,
}

impl Component {
    /// All components. Each follows those that it can refer to.
    pub const ALL: [Component; 6] = [
        Component::Bridge,
        Component::Shovel,
        Component::Upstream,
        Component::UpstreamSet,
        Component::QpidLink,
        Component::QpidRoute,
    ];

    /// The name in definitions files and in stored data.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Component::Bridge => "bridge",
            Component::Shovel => "shovel",
            Component::Upstream => "federation-upstream",
            Component::UpstreamSet => "federation-upstream-set",
            Component::QpidLink => "qpid-link",
            Component::QpidRoute => "qpid-route",
        }
    }

    /// The component with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Component> {
        Component::ALL.into_iter().find(|component| component.name() == name)
    }

    /// Whether it is one of RabbitMQ's runtime parameters.
    #[must_use]
    pub fn is_parameter(self) -> bool {
        matches!(self, Component::Shovel | Component::Upstream | Component::UpstreamSet)
    }

    /// Whether it makes messages move, so that it can be paused.
    #[must_use]
    pub fn is_pausable(self) -> bool {
        !matches!(self, Component::UpstreamSet | Component::QpidLink)
    }
}

/// Checks the length of a queue's or an exchange's name, or of a routing key.
fn short(field: &str, text: String, may_be_empty: bool) -> Result<String, String> {
    if text.len() <= 255 && (may_be_empty || !text.is_empty()) {
        return Ok(text);
    }
    Err(format!("{field} has {} bytes, expected {} to 255", text.len(), u8::from(!may_be_empty)))
}

/// Deserialises a definition.
///
/// # Errors
/// The message names the field that is wrong.
pub fn from_json<T: serde::de::DeserializeOwned>(json: &serde_json::Value) -> Result<T, String> {
    serde_path_to_error::deserialize(json).map_err(|error| format!("{:.500}", error.to_string()))
}
