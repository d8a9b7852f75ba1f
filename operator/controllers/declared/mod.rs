//! The generic controller for resources that declare an object in a broker.
//!
//! - `kind`: the trait that each kind of resource implements.
//! - `controller`, `controller_context`: reconcile the resources of one kind.
//! - `deletion`: deletes an object in the broker before its resource is deleted.
//! - `deferral`: lets a step that can lose messages wait for the changes that were applied with it.
//! - `status_update`: writes the result into the resource's status.
//! - `turns`, `resync`: limit the work for each broker, and schedule the periodic checks.

pub mod controller;
pub mod controller_context;
pub mod deferral;
mod deletion;
pub mod kind;
mod resync;
mod status_update;
pub mod turns;
