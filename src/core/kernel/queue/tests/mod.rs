//! Tests of queues: by feature, and with random operations against a model.

mod basics;
mod batches;
mod consumers;
mod control;
mod features;
mod flow;
mod limits;
mod memory;
mod model;
mod random_steps;
pub(crate) mod steps;
mod stored_messages;
