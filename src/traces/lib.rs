//! Traces of messages, sent by OTLP.
//!
//! [`start`] turns them on for the process. From then on each connection has a [`ConnectionTraces`], which
//! stands between its adapter and the engine.
//!
//! - `connection`: the spans of one connection, and when they begin and end.
//! - `context`: W3C trace context in the headers of messages.
//! - `tracer`: makes spans, and names them by the conventions for messaging.
//! - `export`: the thread that sends them.

mod connection;
mod context;
mod export;
mod tracer;

pub use connection::{ConnectionTraces, Encoder};
pub use export::{Export, is_endpoint};

use std::io;
use std::sync::OnceLock;
use tracer::Tracer;

/// The tracer of this process, if traces are on.
static TRACER: OnceLock<Tracer> = OnceLock::new();

/// Where traces go, and how many.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The address of an OTLP receiver over HTTP; empty if traces are off.
    pub endpoint: String,
    /// Of so many messages without a context, one begins a trace; 0 is none.
    pub sample_one_in: u32,
    /// The broker's name in traces.
    pub service_name: String,
}

/// Turns traces on, if `settings` have an endpoint. A process calls this once.
///
/// # Errors
/// The system cannot start a thread.
pub fn start(settings: &Settings) -> io::Result<Option<Export>> {
    if settings.endpoint.is_empty() {
        return Ok(None);
    }
    let (export, queue) = Export::start(settings)?;
    TRACER.get_or_init(|| Tracer::new(queue, settings.sample_one_in));
    Ok(Some(export))
}
