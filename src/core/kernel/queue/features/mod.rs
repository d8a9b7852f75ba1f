//! Optional features of queues and consumers.
//!
//! - `delays.rs`: delayed delivery and retries.
//! - `extensions.rs`: state of queues with the settings in [`crate::extensions`], and when unused queues are
//!   deleted.
//! - `groups.rs`, `group_state.rs`: message groups, and how an operator sees them.
//! - `last_value.rs`: queues that keep only the newest message of each key.
//! - `selectors.rs`: consumers that filter messages.
//! - `thresholds.rs`: flow control and alerts for queues that fill up.

pub(crate) mod delays;
pub(crate) mod extensions;
pub(crate) mod group_state;
pub(crate) mod groups;
pub(crate) mod last_value;
pub(crate) mod selectors;
pub(crate) mod thresholds;
