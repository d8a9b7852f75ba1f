//! TLS for listeners and clients, by rustls.
