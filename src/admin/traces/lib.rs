//! Traces of messages, sent by OTLP.
//!
//! [`start`] turns them on for the process. From then on each connection has a [`ConnectionTraces`], which
//! sits between its adapter and the engine.
//!
//! - `connection`: the spans of one connection, and when they begin and end.
//! - `context`: W3C trace context in the headers of messages.
//! - `tracer`: creates spans, named by OpenTelemetry's messaging conventions.
//! - `export`: the thread that sends them.

mod connection;
mod context;
mod export;
mod tracer;

pub use connection::ConnectionTraces;
pub use export::{Export, is_endpoint, lost_spans};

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
    let is_read = |name: &str| {
        name == "OTEL_RESOURCE_ATTRIBUTES" || name.starts_with("OTEL_SPAN_") && name.ends_with("_COUNT_LIMIT")
    };
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let ignored: Vec<_> = names.filter(|name| name.starts_with("OTEL_") && !is_read(name)).collect();
    if !ignored.is_empty() {
        tracing::warn!(
            variables = ignored.join(", "),
            "these environment variables are ignored: use the section `traces` of the configuration"
        );
    }
    if settings.endpoint.is_empty() {
        return Ok(None);
    }
    let (export, queue) = Export::start(settings)?;
    TRACER.get_or_init(|| Tracer::new(queue, settings.sample_one_in));
    Ok(Some(export))
}
