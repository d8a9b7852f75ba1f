//! Consumers: subscriptions, credit, settlement and acknowledgement timeouts.

pub(crate) mod acknowledgement_timeouts;
pub(crate) mod credit;
pub(crate) mod held_requeues;
pub(crate) mod reply_to;
pub(crate) mod session_window;
pub(crate) mod settle;
pub(crate) mod subscriptions;
