//! Virtual hosts with their exchanges and bindings.
//!
//! - `virtual_hosts`, `virtual_host`: all virtual hosts, and the topology of one
//! - `decide`: turns a request into topology commands
//! - `usage`: counters for the limits of a virtual host
//! - `exchange_history`, `exchange_traffic`: sequence numbers, last messages and counters of exchanges
//! - `skipped_policies`: names for which a policy's pattern has exceeded its step limit
//! - `setting_warnings`: warnings about settings without an effect

mod decide;
mod exchange_history;
mod exchange_traffic;
mod setting_warnings;
mod skipped_policies;
mod usage;
mod virtual_host;
mod virtual_hosts;

pub(crate) use decide::{Decider, Decision, declaration, is_declaration};
pub(crate) use exchange_history::LockedHistories;
pub(crate) use exchange_traffic::ExchangeCounters;
pub use exchange_traffic::ExchangeTraffic;
pub(crate) use setting_warnings::MAX_NAMES;
pub(crate) use usage::Usage;
pub(crate) use virtual_host::{Change, TopologyPair, VirtualHost};
pub(crate) use virtual_hosts::{Hosts, VirtualHosts};
