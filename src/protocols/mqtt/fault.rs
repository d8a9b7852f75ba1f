//! The reason codes of MQTT 5, and the errors that carry them.

use crate::session::queues::RETAINED;
use fairlead_adapter::Fate;
use fairlead_kernel::Refusal;

/// The reason codes that the broker uses. MQTT 5, clause 2.4.
pub(crate) mod reason {
    pub(crate) const SUCCESS: u8 = 0;
    pub(crate) const NO_MATCHING_SUBSCRIBERS: u8 = 0x10;
    pub(crate) const NO_SUBSCRIPTION_EXISTED: u8 = 0x11;
    /// This and all higher codes are failures.
    pub(crate) const UNSPECIFIED_ERROR: u8 = 0x80;
    pub(crate) const MALFORMED_PACKET: u8 = 0x81;
    pub(crate) const PROTOCOL_ERROR: u8 = 0x82;
    pub(crate) const IMPLEMENTATION_SPECIFIC: u8 = 0x83;
    pub(crate) const UNSUPPORTED_VERSION: u8 = 0x84;
    pub(crate) const INVALID_CLIENT_ID: u8 = 0x85;
    pub(crate) const BAD_LOGIN: u8 = 0x86;
    pub(crate) const NOT_AUTHORIZED: u8 = 0x87;
    pub(crate) const SERVER_UNAVAILABLE: u8 = 0x88;
    pub(crate) const SERVER_BUSY: u8 = 0x89;
    pub(crate) const SHUTTING_DOWN: u8 = 0x8B;
    pub(crate) const BAD_AUTHENTICATION_METHOD: u8 = 0x8C;
    pub(crate) const KEEP_ALIVE_TIMEOUT: u8 = 0x8D;
    pub(crate) const TAKEN_OVER: u8 = 0x8E;
    pub(crate) const INVALID_FILTER: u8 = 0x8F;
    pub(crate) const INVALID_TOPIC: u8 = 0x90;
    pub(crate) const UNKNOWN_PACKET_ID: u8 = 0x92;
    pub(crate) const RECEIVE_MAXIMUM_EXCEEDED: u8 = 0x93;
    pub(crate) const INVALID_TOPIC_ALIAS: u8 = 0x94;
    pub(crate) const PACKET_TOO_LARGE: u8 = 0x95;
    pub(crate) const QUOTA_EXCEEDED: u8 = 0x97;
    pub(crate) const ADMINISTRATIVE_ACTION: u8 = 0x98;
}

/// Why the broker refuses something, or closes the connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub(crate) reason: u8,
    pub(crate) text: Box<str>,
}

impl Fault {
    #[cold]
    pub(crate) fn new(reason: u8, text: impl Into<Box<str>>) -> Fault {
        Fault { reason, text: text.into() }
    }

    #[cold]
    pub(crate) fn malformed(cause: &str) -> Fault {
        Fault::new(reason::MALFORMED_PACKET, format!("malformed packet: {cause}"))
    }

    #[cold]
    pub(crate) fn protocol(cause: &str) -> Fault {
        Fault::new(reason::PROTOCOL_ERROR, format!("protocol error: {cause}"))
    }

    pub(crate) fn unavailable(text: &str) -> Fault {
        Fault::new(reason::SERVER_UNAVAILABLE, text)
    }

    /// The error of a publish that has failed.
    #[inline]
    pub(crate) fn of_fate(fate: Fate) -> Option<Fault> {
        match fate {
            Fate::Accepted | Fate::Unroutable => None,
            Fate::Nacked => Some(Fault::new(
                reason::QUOTA_EXCEEDED,
                "the message was not stored, because a queue is full or unavailable, or the disk has no room",
            )),
            Fate::Refused(refusal) => Some((*refusal).into()),
        }
    }
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Fault {
        if matches!(&refusal, Refusal::QueueFull(queue) if queue == RETAINED) {
            return Fault::new(
                reason::QUOTA_EXCEEDED,
                "the message cannot be retained: the queue has reached mqtt.retained_bytes",
            );
        }
        let code = match &refusal {
            Refusal::LoginRefused => reason::BAD_LOGIN,
            Refusal::Forbidden(_)
            | Refusal::ForbiddenHost(_)
            | Refusal::NoPermissions(_)
            | Refusal::NoVirtualHost(_)
            | Refusal::Locked(_) => reason::NOT_AUTHORIZED,
            // The usual text names a transaction, which a client with QoS 2 knows nothing about.
            Refusal::QueueFull(queue) => {
                return Fault::new(
                    reason::QUOTA_EXCEEDED,
                    format!("the message was not stored, because queue '{queue}' is full"),
                );
            }
            Refusal::TooMany { .. } => reason::QUOTA_EXCEEDED,
            _ if refusal.is_outage() => reason::SERVER_UNAVAILABLE,
            _ => reason::UNSPECIFIED_ERROR,
        };
        Fault::new(code, refusal.to_string())
    }
}
