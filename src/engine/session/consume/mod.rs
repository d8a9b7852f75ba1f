//! Consumers: subscriptions, credit, settlement and acknowledgement timeouts.

pub(crate) mod credit;
pub(crate) mod held_requeues;
pub(crate) mod leaving;
pub(crate) mod settle;
pub(crate) mod subscriptions;
