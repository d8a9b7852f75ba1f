//! Tests of the steps that remove a message from a queue, or delete the queue.

pub(crate) mod backlog;
pub(crate) mod copying;
pub(crate) mod dead_letter;
pub(crate) mod deletion;
pub(crate) mod expiry;
pub(crate) mod outbound;
pub(crate) mod replicas;
pub(crate) mod timeouts;
pub(crate) mod transactions;
