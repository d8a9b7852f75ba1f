//! Tests of the optional features of queues and consumers.

pub(crate) mod credit;
mod delays;
pub(crate) mod extensions;
pub(crate) mod groups;
mod links;
pub(crate) mod origins;
mod selectors;
mod throttle;
