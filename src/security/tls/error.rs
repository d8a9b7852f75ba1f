//! Errors in setting up TLS. Errors on a connection are `io::Error`s of the kind `InvalidData`.

use std::path::PathBuf;

/// Why TLS cannot be set up. It never has anything of a file's content.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be used.
    #[error("`{}` {fault}: expected {expected}", path.display())]
    File {
        /// Which file.
        path: PathBuf,
        /// What is wrong with it.
        fault: String,
        /// What it should be.
        expected: &'static str,
    },
    /// Certificates of clients are required, and nobody is trusted to sign them.
    #[error("require_client_certificate is set without authorities: expected a file in client_authorities")]
    NoClientAuthorities,
    /// The system's store is missing or empty.
    #[error("the OS has no trusted CA certificates: expected a PEM file with the CAs to trust")]
    NoSystemAuthorities,
    /// rustls refuses the setup.
    #[error("cannot set up TLS: {0}")]
    Setup(String),
}

impl TlsError {
    pub(crate) fn setup(error: impl std::error::Error) -> TlsError {
        TlsError::Setup(error.to_string())
    }
}
