//! Errors as they are reported to clients.

use crate::codec::DecodeError;
use crate::spec::{self, amqp_error, connection_error};
use fairlead_kernel::Refusal;
use fairlead_kernel::session::CloseReason;
use std::fmt::Display;

/// Descriptions are cut to this many bytes, so that an error fits into the smallest frame.
const MAX_DESCRIPTION: usize = 380;

/// An error condition of the standard, with an explanation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{condition}: {description}")]
pub struct Fault {
    pub(crate) condition: &'static str,
    pub(crate) description: String,
}

impl Fault {
    #[cold]
    pub(crate) fn new(condition: &'static str, description: impl Display) -> Fault {
        let mut description = description.to_string();
        description.truncate(description.floor_char_boundary(MAX_DESCRIPTION));
        Fault { condition, description }
    }

    pub(crate) fn invalid(description: impl Display) -> Fault {
        Fault::new(amqp_error::INVALID_FIELD, description)
    }

    pub(crate) fn limit(description: impl Display) -> Fault {
        Fault::new(amqp_error::RESOURCE_LIMIT_EXCEEDED, description)
    }

    pub(crate) fn settlement_timeout(milliseconds: u64) -> Fault {
        let text = format!("a delivery was not settled within the timeout of {milliseconds} ms");
        Fault::new(amqp_error::PRECONDITION_FAILED, text)
    }

    pub(crate) fn as_error(&self) -> spec::Error<'_> {
        spec::Error { condition: self.condition, description: Some(&self.description), info: None }
    }
}

impl From<DecodeError> for Fault {
    fn from(error: DecodeError) -> Fault {
        Fault::new(amqp_error::DECODE_ERROR, error)
    }
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Fault {
        let condition = match refusal {
            Refusal::NotFound(..) | Refusal::NoVirtualHost(_) => amqp_error::NOT_FOUND,
            Refusal::Locked(_) | Refusal::InExclusiveUse(_) | Refusal::InUse(..) => {
                amqp_error::RESOURCE_LOCKED
            }
            Refusal::QueueFull(_) | Refusal::TooMany { .. } => amqp_error::RESOURCE_LIMIT_EXCEEDED,
            Refusal::LoginRefused
            | Refusal::UserId { .. }
            | Refusal::Forbidden(_)
            | Refusal::ForbiddenHost(_)
            | Refusal::NoPermissions(_)
            | Refusal::DefaultExchange
            | Refusal::Internal(_) => amqp_error::UNAUTHORIZED_ACCESS,
            Refusal::Invalid(_) => amqp_error::INVALID_FIELD,
            Refusal::ShuttingDown | Refusal::Unavailable(_) => amqp_error::INTERNAL_ERROR,
            _ => amqp_error::PRECONDITION_FAILED,
        };
        Fault::new(condition, refusal)
    }
}

impl From<CloseReason> for Fault {
    fn from(reason: CloseReason) -> Fault {
        match reason {
            CloseReason::Shutdown => {
                Fault::new(connection_error::CONNECTION_FORCED, "the broker is shutting down")
            }
            CloseReason::Operator(text) | CloseReason::NodeLost(text) => {
                Fault::new(connection_error::CONNECTION_FORCED, text)
            }
            CloseReason::NotAllowed(text) => Fault::new(amqp_error::UNAUTHORIZED_ACCESS, text),
            CloseReason::Memory(text) => Fault::limit(text),
        }
    }
}
