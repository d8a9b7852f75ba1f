//! Traces of messages, sent by OTLP.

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
