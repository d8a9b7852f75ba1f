//! Optional features of queues and consumers.
//!
//! - `delays.rs`: delayed delivery and retries.
//! - `extensions.rs`: state of queues with the settings in [`crate::extensions`], and when unused queues are
//!   deleted.
//! - `fair.rs`: queues whose keys take turns.
//! - `groups.rs`, `group_state.rs`: message groups, and how an operator sees them.
//! - `last_value.rs`: queues that keep only the newest message of each key.
//! - `selectors.rs`: consumers that filter messages.
//! - `thresholds.rs`: flow control and alerts for queues that fill up.
//! - `throttle.rs`: pausing, the delivery rate, and the limit on messages in progress.

pub(crate) mod delays;
pub(crate) mod extensions;
pub(crate) mod fair;
pub(crate) mod group_state;
pub(crate) mod groups;
pub(crate) mod holding;
pub(crate) mod last_value;
pub(crate) mod selectors;
pub(crate) mod thresholds;
pub(crate) mod throttle;
