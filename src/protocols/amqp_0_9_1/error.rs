//! Errors of a peer and refusals of the engine, as reply codes and texts.
//!
//! ```text
//! codec::{FrameError, DecodeError} -+
//! kernel::Refusal ------------------+-> Fault (code, text) -> ProtocolError (where, which method)
//! our own checks -------------------+                          -> channel.close or connection.close
//! ```
//!
//! Texts follow RabbitMQ's wording where it has one, because client libraries test for it and people search
//! for it.

use crate::codec::{DecodeError, FrameError};
use crate::spec::ReplyCode;
use fairlead_arguments::declare::{inequivalent, locked};
use fairlead_kernel::refusal::{BadBinding, Bound, Refusal, Unavailable};
use fairlead_kernel::router::MAX_WEIGHT;

/// What an error closes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// One channel; the connection goes on.
    Channel(u16),
    /// The connection.
    Connection,
}

/// An error and where it happened, as channel.close or connection.close will report it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} - {text}", code.name())]
pub struct ProtocolError {
    /// What is closed.
    pub scope: Scope,
    /// Reply code. Spec: AMQP 0-9-1 reference, clause 1.2.
    pub code: ReplyCode,
    /// The part of the reply text after the code's name.
    pub text: String,
    /// The class id of the failed method, or 0.
    pub class_id: u16,
    /// The method id of the failed method, or 0.
    pub method_id: u16,
}

impl ProtocolError {
    /// Reports `fault` on `channel`, caused by the method with `id` (class id in the upper half). On channel
    /// 0 even a soft error closes the connection, since there is no channel to close.
    pub(crate) fn new(fault: Fault, channel: u16, id: u32) -> ProtocolError {
        let scope = if channel == 0 || fault.code.closes_connection() {
            Scope::Connection
        } else {
            Scope::Channel(channel)
        };
        ProtocolError {
            scope,
            code: fault.code,
            text: fault.text,
            class_id: (id >> 16) as u16,
            method_id: id as u16,
        }
    }

    /// The whole reply text: `NOT_FOUND - no queue 'q' in vhost '/'`.
    #[must_use]
    pub fn reply_text(&self) -> String {
        self.to_string()
    }
}

impl From<FrameError> for ProtocolError {
    fn from(error: FrameError) -> ProtocolError {
        ProtocolError::new(Fault::new(error.reply_code(), error.to_string()), 0, 0)
    }
}

/// A reply code and a text, before it is known which channel and method they belong to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) code: ReplyCode,
    pub(crate) text: String,
}

impl Fault {
    #[cold]
    pub(crate) fn new(code: ReplyCode, text: impl Into<String>) -> Fault {
        Fault { code, text: text.into() }
    }

    /// An error with code 406, for whatever a channel's state or an argument does not allow.
    #[cold]
    pub(crate) fn precondition(text: impl Into<String>) -> Fault {
        Fault::new(ReplyCode::PreconditionFailed, text)
    }
}

impl From<DecodeError> for Fault {
    fn from(error: DecodeError) -> Fault {
        Fault::new(error.reply_code(), error.to_string())
    }
}

const NO_REPLY_CONSUMER: &str = "fast reply consumer does not exist";
const ON_DEFAULT_EXCHANGE: &str = "operation not permitted on the default exchange";

/// The error for a refusal of the engine. `vhost` is the connection's virtual host, `user` its user.
pub(crate) fn of_refusal(refusal: &Refusal, vhost: &str, user: &str) -> Fault {
    let refused_host = |name: &str| format!("access to vhost '{name}' refused for user '{user}'");
    use ReplyCode as Code;
    let (code, text) = match refusal {
        Refusal::NotFound(resource, name) => {
            (Code::NotFound, format!("no {resource} '{name}' in vhost '{vhost}'"))
        }
        Refusal::Inequivalent { resource, name, difference } => {
            (Code::PreconditionFailed, inequivalent(*resource, name, difference, vhost))
        }
        Refusal::Locked(name) => (Code::ResourceLocked, locked(name, vhost)),
        Refusal::InExclusiveUse(name) => {
            (Code::AccessRefused, format!("queue '{name}' in vhost '{vhost}' in exclusive use"))
        }
        Refusal::InUse(resource, name) => {
            (Code::PreconditionFailed, format!("{resource} '{name}' in vhost '{vhost}' in use"))
        }
        Refusal::NotEmpty(name) => {
            (Code::PreconditionFailed, format!("queue '{name}' in vhost '{vhost}' not empty"))
        }
        Refusal::QueueFull(name) => (
            Code::PreconditionFailed,
            format!("queue '{name}' in vhost '{vhost}' is full, the transaction was rolled back"),
        ),
        Refusal::SystemExchange(name) => (
            Code::AccessRefused,
            format!("deletion of system exchange '{name}' in vhost '{vhost}' not allowed"),
        ),
        Refusal::DefaultExchange => (Code::AccessRefused, ON_DEFAULT_EXCHANGE.to_owned()),
        Refusal::Internal(name) => {
            (Code::AccessRefused, format!("cannot publish to internal exchange '{name}' in vhost '{vhost}'"))
        }
        Refusal::BadBinding(BadBinding::Weight(key)) => (Code::PreconditionFailed, bad_weight(key)),
        Refusal::BadBinding(
            BadBinding::OtherArguments(_) | BadBinding::Selector(_) | BadBinding::Observer,
        )
        | Refusal::Unavailable(Unavailable::Format(_))
        | Refusal::SeveralNodes
        | Refusal::UnknownNode(_) => (Code::PreconditionFailed, refusal.to_string()),
        Refusal::NoVirtualHost(name) => (Code::NotAllowed, format!("vhost {name} not found")),
        Refusal::LoginRefused => (Code::AccessRefused, refused_host(vhost)),
        Refusal::Forbidden(what) => {
            (Code::AccessRefused, format!("{what} in vhost '{vhost}' refused for user '{user}'"))
        }
        Refusal::NoPermissions(name) => (Code::NotAllowed, format!("{}: {refusal}", refused_host(name))),
        Refusal::ForbiddenHost(name) => (Code::NotAllowed, refused_host(name)),
        Refusal::UserId { claimed, user } => (
            Code::PreconditionFailed,
            format!("user_id property set to '{claimed}' but authenticated user was '{user}'"),
        ),
        Refusal::NoReplyConsumer => (Code::PreconditionFailed, NO_REPLY_CONSUMER.to_owned()),
        Refusal::SessionWindow(name) => {
            (Code::NotImplemented, format!("queue '{name}' in vhost '{vhost}' does not support global qos"))
        }
        // No request of this protocol is about a distributed transaction.
        Refusal::Branch(fault) => (Code::NotImplemented, fault.to_string()),
        Refusal::TooMany { bound, limit } => too_many(*bound, *limit, vhost, user),
        Refusal::Unavailable(Unavailable::Node(_)) => (Code::NotFound, refusal.to_string()),
        Refusal::NeedsQuorum(text) => (Code::PreconditionFailed, text.clone()),
        // This is how `NeedsQuorum` arrives from another node.
        Refusal::Invalid(text) if text.ends_with("rabbit_classic_queue") => {
            (Code::PreconditionFailed, text.clone())
        }
        Refusal::Invalid(text) => (Code::PreconditionFailed, format!("{text} in vhost '{vhost}'")),
        Refusal::Unsupported(text) => (Code::NotImplemented, format!("{text} in vhost '{vhost}'")),
        Refusal::Unavailable(Unavailable::Drained) => (Code::ConnectionForced, forced_closure("drained")),
        Refusal::Unavailable(Unavailable::Moving) => (Code::ConnectionForced, forced_closure("queue moved")),
        Refusal::Unavailable(_) => (Code::ResourceError, refusal.to_string()),
        Refusal::ShuttingDown => (Code::ConnectionForced, forced_closure("shutdown")),
    };
    Fault::new(code, text)
}

/// The text of an error with code 320. Client libraries that reconnect look for its first words.
pub(crate) fn forced_closure(reason: &str) -> String {
    format!("broker forced connection closure with reason '{reason}'")
}

/// Explains why the binding key of a consistent-hash exchange, which is a weight, is wrong.
fn bad_weight(key: &str) -> String {
    match key.parse::<i64>() {
        Ok(weight) if weight <= 0 => "The binding key must be greater than 0".to_owned(),
        Ok(_) => format!("The binding key must not be greater than {MAX_WEIGHT}"),
        Err(_) => format!("The binding key must be an integer: <<\"{key}\">>"),
    }
}

fn too_many(bound: Bound, limit: u64, vhost: &str, user: &str) -> (ReplyCode, String) {
    use ReplyCode as Code;
    match bound {
        Bound::Queues => (
            Code::PreconditionFailed,
            format!("cannot declare queue: queue limit in vhost '{vhost}' ({limit}) is reached"),
        ),
        Bound::Exchanges => (
            Code::PreconditionFailed,
            format!("cannot declare exchange: exchange limit in vhost '{vhost}' ({limit}) is reached"),
        ),
        Bound::Bindings => (
            Code::PreconditionFailed,
            format!("cannot bind: binding limit in vhost '{vhost}' ({limit}) is reached"),
        ),
        Bound::Consumers => (Code::NotAllowed, format!("reached maximum ({limit}) of consumers per channel")),
        Bound::Connections => {
            (Code::NotAllowed, format!("connection refused: connection limit ({limit}) is reached"))
        }
        Bound::UserConnections => (
            Code::NotAllowed,
            format!("connection refused for user '{user}': user connection limit ({limit}) is reached"),
        ),
        Bound::HostConnections => (
            Code::NotAllowed,
            format!("access to vhost '{vhost}' refused: connection limit ({limit}) is reached"),
        ),
        Bound::HostBytes => (
            Code::PreconditionFailed,
            format!("cannot publish: byte limit in vhost '{vhost}' ({limit}) is reached"),
        ),
        Bound::Memory => (
            Code::ResourceError,
            format!("the broker has nearly reached its memory limit ({limit} bytes); try again later"),
        ),
        Bound::Disk => (
            Code::PreconditionFailed,
            format!("cannot publish: the disk has room for only {limit} more bytes"),
        ),
        Bound::DelayMemory => (
            Code::PreconditionFailed,
            format!(
                "cannot publish: delayed messages use all of their share of the broker's memory ({limit} bytes)"
            ),
        ),
        Bound::TransactionMemory => (
            Code::PreconditionFailed,
            format!("all open transactions together exceed their share of the memory limit ({limit} bytes)"),
        ),
        Bound::RoutingSteps => (
            Code::PreconditionFailed,
            format!(
                "message needs more than {limit} steps to be routed: its keys partially match too many \
                 bindings"
            ),
        ),
        Bound::Branches | Bound::BranchBytes => (
            Code::PreconditionFailed,
            format!("limit of distributed transactions in vhost '{vhost}' ({limit}) is reached"),
        ),
        Bound::Transaction => {
            (Code::PreconditionFailed, format!("transaction holds more than the limit of {limit} bytes"))
        }
    }
}
