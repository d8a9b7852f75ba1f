//! The rules for tenants that the BrokerCluster controller and the controllers of their resources share.
//!
//! - `confinement`: what their resources may name.
//! - `quotas`: waits for their limits, and reports those that are reached.

pub mod confinement;
pub mod quotas;
