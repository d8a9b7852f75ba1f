//! This node's replicas.

pub(super) mod host;
pub(super) mod leader;
pub(super) mod member;
pub(super) mod progress;
pub(super) mod replica;
pub(super) mod report;
pub(super) mod steering;
