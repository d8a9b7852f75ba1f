//! The kinds of resources that declare an object in a broker. Each implements `Declared` for the generic controller.

pub mod bridge;
mod exchange;
mod policy;
mod queue;
pub mod user;
mod vhost;
