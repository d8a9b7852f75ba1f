//! Tests of the optional features of queues and consumers.

pub(crate) mod credit;
mod deduplication;
mod delays;
pub(crate) mod extensions;
mod fair;
pub(crate) mod groups;
mod links;
pub(crate) mod origins;
mod selectors;
mod streams;
mod throttle;
