//! The operator's errors, with their reasons for conditions and events, and their retry intervals.

use kube::core::Status;
use std::time::Duration;

/// Why an object is not as its spec says.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The API server did not answer, or not correctly.
    #[error("request to the Kubernetes API server failed: {0}")]
    Kubernetes(Box<kube::Error>),
    /// The API server refused a request.
    #[error("Kubernetes rejected the request: {}", .0.message)]
    Denied(Box<Status>),
    /// Something does not exist yet, but may come.
    #[error("{0}")]
    Waiting(String),
    /// The broker did not answer, or not correctly.
    #[error("request to the broker at {address} failed: {words}")]
    Unreachable {
        /// The broker's address.
        address: String,
        /// The error.
        words: String,
    },
    /// The broker refuses the operator's login.
    #[error("the broker rejected the operator's login: {0}")]
    Login(String),
    /// Something that the request names does not exist in the broker.
    #[error("{0}")]
    Missing(String),
    /// The broker refused a request.
    #[error("{0}")]
    Refused(String),
    /// A resource refers to a cluster, a virtual host, a user or a remote broker that it may not use.
    #[error("{0}")]
    NotAllowed(String),
    /// The cluster of a resource has had no ready pod for some time.
    #[error("BrokerCluster '{0}' has no ready pod; its conditions give the cause")]
    BrokerDown(String),
    /// Independent steps have failed. The first error decides how the others are treated.
    #[error("{first}; {others}")]
    Several {
        /// The first error.
        first: Box<Error>,
        /// The messages of the other errors.
        others: String,
    },
    /// The schema allows the value, but it is not valid.
    #[error("{field} is {value}: expected {expected}")]
    Invalid {
        /// The path of the field.
        field: String,
        /// The value.
        value: String,
        /// The valid values.
        expected: String,
    },
    /// The object does not fit its kind.
    #[error("{0}")]
    Unreadable(String),
    /// Something with this name exists, and the operator did not create it.
    #[error("{0}")]
    AlreadyExists(String),
    /// The broker has it with other properties that cannot be changed.
    #[error("{0}")]
    Differs(String),
    /// It still contains messages or queues.
    #[error("{0}")]
    NotEmpty(String),
    /// The preview of a change counts more messages than the spec allows.
    #[error("{0}")]
    WouldRemoveMessages(String),
    /// A step that can lose messages waits for the resources that may have been applied with it.
    #[error("the change could lose messages, so it waits for other changes in its virtual host")]
    Deferred,
    /// The broker refused its new configuration.
    #[error("the new configuration was rejected, and the previous one remains in effect: {0}")]
    Configuration(String),
    /// The broker's pod, volume or image has a problem.
    #[error("{message}")]
    Pod {
        /// The reason that Kubernetes gives.
        reason: String,
        /// A message that names the object.
        message: String,
    },
    /// The broker runs, but the nodes that have a queue do not.
    #[error("{0}")]
    Unavailable(String),
    /// A bridge is starting or pausing, or waits for the broker's configuration. Unlike `Waiting`, this does not
    /// mean that the broker is unavailable.
    #[error("{0}")]
    BridgePending(String),
    /// A bridge cannot transfer messages.
    #[error("{message}")]
    BridgeFailing {
        /// The bridge's state, as the reason of a condition.
        reason: &'static str,
        /// The state with the broker's last error.
        message: String,
    },
    /// A change needs a restart, which the user has postponed.
    #[error("spec.upgradePaused is true, so a change that needs a restart is not applied")]
    Paused,
    /// This replica is no longer the leader, for the given reason.
    #[error("lost the leader lease: {0}")]
    LeaseLost(String),
    /// The operating system refused something that the process needs.
    #[error("{what}: {source}")]
    System {
        /// What it was needed for.
        what: String,
        /// The system's error.
        source: std::io::Error,
    },
}

impl From<kube::Error> for Error {
    fn from(error: kube::Error) -> Self {
        match error {
            // If the API server is overloaded or has an error itself, that is no answer.
            kube::Error::Api(status) if status.code != 429 && status.code < 500 => Error::Denied(status),
            other => Error::Kubernetes(Box::new(other)),
        }
    }
}

/// How often every object is checked. What was deleted by hand comes back within this time.
pub const RESYNC_INTERVAL: Duration = Duration::from_secs(20);

impl Error {
    /// The reason for conditions and events.
    pub fn reason(&self) -> &str {
        match self {
            Error::Kubernetes(_) => "KubernetesUnreachable",
            Error::Denied(_) => "KubernetesRefuses",
            Error::Waiting(_) | Error::BridgePending(_) => "Waiting",
            Error::BridgeFailing { reason, .. } => reason,
            Error::Unreachable { .. } => "BrokerUnreachable",
            Error::Login(_) => "LoginRefused",
            Error::Missing(_) => "Missing",
            Error::Refused(_) => "RefusedByBroker",
            Error::NotAllowed(_) => "NotAllowed",
            Error::BrokerDown(_) => "BrokerDown",
            Error::Several { first, .. } => first.reason(),
            Error::Invalid { .. } | Error::Unreadable(_) => "InvalidSpec",
            Error::AlreadyExists(_) => "AlreadyExists",
            Error::Differs(_) => "Differs",
            Error::NotEmpty(_) => "NotEmpty",
            Error::WouldRemoveMessages(_) => "WouldRemoveMessages",
            Error::Deferred => "Deferred",
            Error::Configuration(_) => "ConfigurationRefused",
            Error::Pod { reason, .. } => reason,
            Error::Unavailable(_) => "Unavailable",
            Error::Paused => "UpgradePaused",
            Error::LeaseLost(_) => "LeaseLost",
            Error::System { .. } => "System",
        }
    }

    /// Whether the error can disappear without anybody doing something.
    pub fn is_temporary(&self) -> bool {
        match self {
            Error::Kubernetes(_)
            | Error::Waiting(_)
            | Error::Unreachable { .. }
            | Error::Login(_)
            | Error::Unavailable(_)
            | Error::BrokerDown(_)
            | Error::BridgePending(_)
            | Error::Deferred
            | Error::Missing(_) => true,
            Error::Several { first, .. } => first.is_temporary(),
            // A conflict can disappear; an invalid value or an exceeded quota cannot.
            Error::Denied(status) => !matches!(status.code, 400 | 403 | 422),
            Error::Refused(_)
            | Error::NotAllowed(_)
            | Error::Invalid { .. }
            | Error::Unreadable(_)
            | Error::AlreadyExists(_)
            | Error::Differs(_)
            | Error::NotEmpty(_)
            | Error::WouldRemoveMessages(_)
            | Error::Configuration(_)
            | Error::Pod { .. }
            | Error::BridgeFailing { .. }
            | Error::Paused
            | Error::LeaseLost(_)
            | Error::System { .. } => false,
        }
    }

    /// Whether the broker cannot be used at all, whatever the request was.
    pub fn is_broker_unavailable(&self) -> bool {
        matches!(self, Error::Unreachable { .. } | Error::Waiting(_) | Error::Login(_))
    }

    /// Combines the errors of two independent steps. An error that needs the user's help comes first. If the broker
    /// is unavailable, that alone is reported.
    pub fn and(self, other: Error) -> Error {
        if self.is_broker_unavailable() {
            return self;
        } else if other.is_broker_unavailable() {
            return other;
        }
        let (first, second) =
            if self.is_temporary() && !other.is_temporary() { (other, self) } else { (self, other) };
        match first {
            Error::Several { first, others } => {
                Error::Several { first, others: truncated(format!("{others}; {second}")) }
            }
            first => Error::Several { first: Box::new(first), others: second.to_string() },
        }
    }

    /// When to try again after the error has lasted for `so_since`: soon at first, then less and less often.
    pub fn retry(&self, so_since: Duration) -> Duration {
        match self {
            // The wait is short, and other deferred steps may wait for this one.
            Error::Deferred => backoff(Duration::ZERO),
            _ if self.is_temporary() => backoff(so_since),
            _ => RESYNC_INTERVAL,
        }
    }
}

/// When to check something again that has been in progress for `so_since`.
pub fn backoff(so_since: Duration) -> Duration {
    (so_since / 2).clamp(Duration::from_secs(1), RESYNC_INTERVAL)
}

/// The longest message that events allow, in bytes.
pub const MESSAGE_BYTES: usize = 1000;

/// Cuts a message that is too long, between two characters.
pub fn truncated(mut message: String) -> String {
    if message.len() > MESSAGE_BYTES {
        let end = (0..=MESSAGE_BYTES - 4).rev().find(|at| message.is_char_boundary(*at)).unwrap_or(0);
        message.truncate(end);
        message.push_str(" ...");
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_errors_are_retried_soon_and_then_less_often() {
        let error = Error::Missing("exchange 'orders' does not exist".into());
        let seconds = |since| error.retry(Duration::from_secs(since)).as_secs();
        assert_eq!([0, 6, 3600].map(seconds), [1, 3, 20]);
        assert_eq!(Error::Refused("no".into()).retry(Duration::ZERO), RESYNC_INTERVAL);
    }

    #[test]
    fn an_error_of_kubernetes_keeps_its_message_and_may_be_temporary() {
        let refusal = |message: &str, code| {
            let status = Status { code, message: message.into(), ..Status::default() };
            Error::from(kube::Error::Api(status.boxed()))
        };
        let invalid = refusal("spec.replicas: Invalid value: -1: must be greater than or equal to 0", 422);
        assert_eq!(
            invalid.to_string(),
            "Kubernetes rejected the request: spec.replicas: Invalid value: -1: must be greater than or equal to 0"
        );
        assert!(!invalid.is_temporary());
        assert!(refusal("the object has been modified", 409).is_temporary());
        assert!(matches!(refusal("too many requests", 429), Error::Kubernetes(_)));
    }

    #[test]
    fn a_wrong_value_is_named_with_its_field_and_what_was_expected() {
        let error = Error::Invalid {
            field: "spec.config.listeners".into(),
            value: "set".into(),
            expected: "no value, because the operator sets it".into(),
        };
        assert_eq!(
            error.to_string(),
            "spec.config.listeners is set: expected no value, because the operator sets it"
        );
    }
}
