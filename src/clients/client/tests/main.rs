//! Tests of the clients against the real broker binary.

#![allow(clippy::unwrap_used, reason = "helpers of tests, outside test functions")]

mod amqp_0_10;
mod bad_input_0_10;
mod broker;
mod cutting_proxy;
mod raw;
mod resume_0_10;
