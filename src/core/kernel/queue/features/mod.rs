//! Optional features of queues and consumers.
//!
//! - `delays.rs`: delayed delivery and retries.
//! - `extensions.rs`: state of queues with the settings in [`crate::extensions`], and when unused queues are
//!   deleted.
//! - `thresholds.rs`: flow control and alerts for queues that fill up.

pub(crate) mod delays;
pub(crate) mod extensions;
pub(crate) mod holding;
pub(crate) mod thresholds;
