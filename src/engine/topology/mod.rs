//! Virtual hosts with their exchanges and bindings.
//!
//! - `virtual_host`: the topology, and how it changes
//! - `requests`, `queries`: what sessions change and ask
//! - `exchange_history`, `exchange_traffic`: what exchanges remember and count
//! - `skipped_policies`: names that a policy's pattern gives up on

pub(crate) mod exchange_history;
pub(crate) mod exchange_traffic;
pub(crate) mod queries;
pub(crate) mod requests;
pub(crate) mod setting_warnings;
pub(crate) mod skipped_policies;
pub(crate) mod virtual_host;
