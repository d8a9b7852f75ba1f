//! Virtual hosts with their exchanges and bindings.
//!
//! - `virtual_hosts`, `virtual_host`: all virtual hosts, and the topology of one
//! - `decide`: turns a request into topology commands
//! - `usage`: counters for the limits of a virtual host
//! - `exchange_history`, `exchange_traffic`: sequence numbers, last messages and counters of exchanges
//! - `skipped_policies`: names for which a policy's pattern has exceeded its step limit
//! - `setting_warnings`: warnings about settings without an effect

pub(crate) mod decide;
pub(crate) mod exchange_history;
pub(crate) mod exchange_traffic;
pub(crate) mod setting_warnings;
pub(crate) mod skipped_policies;
pub(crate) mod usage;
pub(crate) mod virtual_host;
pub(crate) mod virtual_hosts;
