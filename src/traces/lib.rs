//! Traces of messages, sent by OTLP.
