//! The messages between protocol adapters and the engine, and the unsettled deliveries of a session.
//!
//! An adapter sends [`Publish`]es (borrowed, in batches) and [`Request`]s (owned, in order) to the engine.
//! The engine sends [`Event`]s and [`Delivery`]s to the adapter. Every request with a reply gets exactly one
//! `Event::Reply`, in order within its session. The reply may come later, because the log may have to be
//! written first.

mod event;
mod overdue;
mod publish;
mod reply;
mod request;
pub mod sasl;
mod transport;
mod unsettled;

pub use crate::delivery::{Delivery, Outcome};
pub use event::{CloseReason, Event, Verdict};
pub use overdue::{
    CONSUMER_TIMEOUT, NoBounds, Overdue, Overstepped, SetBy, SettlementBounds, Timeouts, consumer_timeout,
    look_every,
};
pub use publish::{OwnedPublish, Publish};
pub use reply::{BindingFound, QueueDescribed, QueueLocation, Reply};
pub use request::{ClaimMode, ClaimScope, ClientId, Mechanism, Request, ScramHash};
pub use transport::Transport;
pub use unsettled::{Unsettled, UnsettledDeliveries};

use crate::value::Value;
use serde::{Deserialize, Serialize};

/// How a session ended, by itself or with its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionEnd {
    /// The client closed the session or its connection, or the broker did so for a reason of its own: a shutdown, an
    /// administrator's action, or the failure of another node.
    InOrder,
    /// The connection was lost, or an error of the client ended the session. A message that the
    /// session held may be the cause, so each counts as a failed delivery.
    Broken,
}

impl SessionEnd {
    /// How a session ends because of a request's result.
    #[must_use]
    pub fn after<T>(result: &Result<T, crate::refusal::Refusal>) -> SessionEnd {
        if result.as_ref().is_err_and(crate::refusal::Refusal::is_outage) {
            SessionEnd::InOrder
        } else {
            SessionEnd::Broken
        }
    }
}

/// A list of names and values, for management. Client properties are one.
pub type Properties = Vec<(String, Value)>;
