//! The sending end of a link.

pub(super) mod addresses;
pub(super) mod alarms;
pub(super) mod departures;
pub(super) mod digests;
pub(super) mod handle;
pub(super) mod mailbox;
pub(super) mod peer;
pub(super) mod responses;
