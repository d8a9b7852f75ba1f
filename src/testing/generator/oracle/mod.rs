//! The oracles. `access`, `content`, `memory` and `order` judge each event. The others run after the last step:
//!
//! - `truth` judges the broker while the last fault and the stalled clients are still there.
//! - `progress` then heals everything and drains the queues.
//! - `fate` accounts for every message.
//! - `reports` compares the losses with the broker's counts and previews.

pub mod access;
pub mod content;
pub mod fate;
pub mod memory;
pub mod order;
pub mod progress;
pub mod reports;
pub mod truth;
