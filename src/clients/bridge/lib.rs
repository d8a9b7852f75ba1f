//! Bridges move or copy messages between this broker and another one, of which this broker is an ordinary client.
//!
//! ```text
//! file, HTTP, shovel, federation, QMF -> definition -> Route -> service: who may run it, and on which node
//! source End -> Pump -> target End      the source is settled only after the target has confirmed
//! ```
//!
//! - `definition`: converts what each interface accepts into a [`Route`].
//! - `route`, `remote`: what a bridge does, and the addresses of other brokers.
//! - `pump`: the state machine of one bridge. It has no sockets or timers, so the simulation can drive it.
//! - `ends`: connections to this broker's engine and to other brokers.
//! - `service`: stores definitions, starts and stops pumps, and reports their status.
//!
//! See docs/decisions/0029-bridges.md.

pub mod definition;
pub mod ends;
pub mod pump;
pub mod remote;
pub mod route;
pub mod service;

pub use route::Route;
pub use service::Bridges;

/// A short, stable digest for names and comparisons.
fn digest(data: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, data);
    digest.as_ref().iter().take(12).map(|byte| format!("{byte:02x}")).collect()
}
