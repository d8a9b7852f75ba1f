//! The operations on a queue. Most files have one kind of step.
//!
//! - `control.rs`: consumers attach and get credit; the queue is purged, configured or deleted.
//! - `detaching.rs`: consumers detach, and the next single active consumer is chosen.
//! - `finish.rs`: the final phase of every step.
//! - `selection.rs`: ready messages that an operator or a browser picks.
//! - `stored_messages.rs`: messages that must come from the store first.
//! - `pending/`: settlements that are not carried out yet.

pub(crate) mod control;
pub(crate) mod deletion;
pub(crate) mod detaching;
pub(crate) mod expiry;
pub(crate) mod finish;
pub(crate) mod get;
pub(crate) mod limits;
pub(crate) mod modify;
pub(crate) mod pending;

pub(crate) mod selection;
pub(crate) mod settle;
pub(crate) mod stored_messages;
pub(crate) mod transaction;
