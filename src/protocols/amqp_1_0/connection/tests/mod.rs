//! Tests of a connection through encoded frames, with a scripted engine and a simulated clock.

mod credit;
mod settlement;
mod test_client;
mod timers;
mod transactions;
mod transcript;
mod windows;
