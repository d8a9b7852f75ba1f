//! What an operator sees of a broker: reloads, who closed a connection and why, and what is kept on the disk.
#![allow(
    missing_docs,
    clippy::expect_used,
    clippy::unwrap_used,
    reason = "a failed test is what these are for"
)]

mod administration;
mod closing;
mod ctl;
mod dashboard;
mod folder;
mod http;
mod journal;
mod names;
mod open_files;
mod reload;
mod socket;
mod tls;
mod unread_log;
mod volume;

/// The configuration of a cluster of one node. Nobody dials its address.
const LONE_NODE: &str = "cluster: {name: a, listen: '127.0.0.1:0', peers: {a: '127.0.0.1:1'}}";
