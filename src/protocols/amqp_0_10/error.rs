//! Errors of a peer and refusals of the engine, as codes and texts.
//!
//! ```text
//! codec::DecodeError --+
//! kernel::Refusal -----+-> Fault (code, text) -> ProtocolError (where, which command)
//! our own checks ------+        -> execution.exception and session.detach, or connection.close
//! ```

use crate::codec::DecodeError;
use crate::spec::connection::CloseCode;
use crate::spec::execution::ErrorCode;
use fairlead_kernel::branch::BranchFault;
use fairlead_kernel::refusal::{BadBinding, Difference, Refusal};

/// What an error ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The session attached to that channel; the connection goes on.
    Session(u16),
    /// The connection.
    Connection,
}

/// An error, and where it happened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code} - {text}")]
pub struct ProtocolError {
    /// What is ended.
    pub scope: Scope,
    /// The code, from domain `execution.error-code` or `connection.close-code`.
    pub code: u16,
    /// The explanation for people.
    pub text: String,
    /// The number of the failed command, if there is one.
    pub command: Option<u32>,
    /// The class code and code of the failed command or control, or 0.
    pub what: u16,
}

impl ProtocolError {
    /// An error that closes the connection.
    pub(crate) fn connection(code: CloseCode, text: impl Into<String>) -> ProtocolError {
        ProtocolError { scope: Scope::Connection, code: code.0, text: text.into(), command: None, what: 0 }
    }

    /// An error that ends a session.
    pub(crate) fn session(channel: u16, fault: Fault, command: Option<u32>, what: u16) -> ProtocolError {
        ProtocolError { scope: Scope::Session(channel), code: fault.code.0, text: fault.text, command, what }
    }

    /// The text for the peer.
    #[must_use]
    pub fn reply_text(&self) -> String {
        self.to_string()
    }
}

/// Invalid frames and controls close the connection.
impl From<DecodeError> for ProtocolError {
    fn from(error: DecodeError) -> ProtocolError {
        ProtocolError::connection(CloseCode::FRAMING_ERROR, error.to_string())
    }
}

/// A code and a text, before it is known which session and command they belong to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) code: ErrorCode,
    pub(crate) text: String,
}

impl Fault {
    #[cold]
    pub(crate) fn new(code: ErrorCode, text: impl Into<String>) -> Fault {
        Fault { code, text: text.into() }
    }

    /// An error with code 542, for an invalid argument.
    #[cold]
    pub(crate) fn invalid(text: impl Into<String>) -> Fault {
        Fault::new(ErrorCode::INVALID_ARGUMENT, text)
    }
}

impl From<DecodeError> for Fault {
    fn from(error: DecodeError) -> Fault {
        let code = match error {
            DecodeError::UnknownCode(_) => ErrorCode::NOT_IMPLEMENTED,
            _ => ErrorCode::INVALID_ARGUMENT,
        };
        Fault::new(code, error.to_string())
    }
}

/// What a refusal is in this protocol. The codes are those of Apache qpidd, which its suites ask for.
pub(crate) fn of_refusal(refusal: &Refusal) -> Fault {
    use ErrorCode as Code;
    let code = match refusal {
        Refusal::NotFound(..) | Refusal::NoVirtualHost(_) => Code::NOT_FOUND,
        Refusal::Inequivalent { difference, .. } => match difference {
            Difference::Kind { .. } | Difference::Flag { .. } | Difference::Argument { .. } => {
                Code::NOT_ALLOWED
            }
        },
        Refusal::Locked(_) | Refusal::InExclusiveUse(_) => Code::RESOURCE_LOCKED,
        Refusal::InUse(..)
        | Refusal::NotEmpty(_)
        | Refusal::NoReplyConsumer
        | Refusal::UnknownNode(_)
        | Refusal::NeedsQuorum(_)
        | Refusal::Invalid(_) => Code::PRECONDITION_FAILED,
        Refusal::QueueFull(_) | Refusal::TooMany { .. } => Code::RESOURCE_LIMIT_EXCEEDED,
        Refusal::SystemExchange(_) | Refusal::Internal(_) => Code::NOT_ALLOWED,
        Refusal::DefaultExchange
        | Refusal::BadBinding(BadBinding::Weight(_) | BadBinding::Selector(_) | BadBinding::Observer) => {
            Code::INVALID_ARGUMENT
        }
        Refusal::BadBinding(BadBinding::OtherArguments(_)) => Code::INTERNAL_ERROR,
        Refusal::LoginRefused
        | Refusal::Forbidden(_)
        | Refusal::ForbiddenHost(_)
        | Refusal::NoPermissions(_)
        | Refusal::UserId { .. } => Code::UNAUTHORIZED_ACCESS,
        Refusal::SessionWindow(_) | Refusal::Unsupported(_) => Code::NOT_IMPLEMENTED,
        Refusal::Branch(fault) => match fault {
            BranchFault::Unknown => Code::NOT_FOUND,
            BranchFault::Known => Code::NOT_ALLOWED,
            BranchFault::OtherBranch | BranchFault::NotSuspended => Code::COMMAND_INVALID,
            BranchFault::NotAssociated
            | BranchFault::StillAssociated
            | BranchFault::IsPrepared
            | BranchFault::NotPrepared
            | BranchFault::Busy
            | BranchFault::NotHeuristic => Code::ILLEGAL_STATE,
            BranchFault::TimeoutTooLong { .. } => Code::INVALID_ARGUMENT,
        },
        Refusal::ShuttingDown | Refusal::Unavailable(_) => Code::INTERNAL_ERROR,
        Refusal::SeveralNodes => Code::NOT_IMPLEMENTED,
    };
    Fault::new(code, refusal.to_string())
}
