//! Tests of the connection's state machine, with encoded frames of a client and an engine that answers from a
//! script.
//!
//! Most tests check behaviour that client libraries depend on. `random_sequences` tries any order of frames
//! and events.

mod confirms_and_flow_control;
mod consumers_and_acknowledgements;
mod content;
mod engine;
mod exchanges_and_bindings;
mod frames_and_channels;
mod handshake;
mod message_properties;
mod names;
mod queues;
mod random_sequences;
mod shutdown;
mod test_client;
mod timers;

use test_client::TestClient;

/// Lets a client with an open channel 1 send something. `expect` is everything that it receives, one line for
/// each frame.
#[track_caller]
fn check(input: impl FnOnce(&mut TestClient), expect: &[&str]) {
    check_in(TestClient::open(), input, expect);
}

/// Like [`check`], but with a client that has done something already.
#[track_caller]
fn check_in(mut client: TestClient, input: impl FnOnce(&mut TestClient), expect: &[&str]) {
    input(&mut client);
    assert_eq!(client.received(), expect);
}
