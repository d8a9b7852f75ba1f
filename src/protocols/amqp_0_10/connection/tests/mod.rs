//! Tests of the connection's state machine. Frames go in, and its output and its requests are checked.

mod branches;
mod login;
mod resume;
mod scoped;
mod sequences;
mod sessions;
mod settlements;
mod short_ways;
mod steps;
mod test_client;
