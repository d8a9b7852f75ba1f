//! The work on all components at startup, in the background and at shutdown.

pub(crate) mod maintenance;
pub(crate) mod old_users;
pub(crate) mod shutdown;
mod startup;

pub(crate) use startup::Startup;
