//! TLS 1.2 and 1.3 for listeners and clients, based on rustls.
//!
//! ```text
//! Settings       -> files in PEM -> Acceptor  -> accept(socket)  -> Stream -> certificate_user, logged_in
//! ClientSettings -> files in PEM -> Connector -> connect(socket) -> Stream
//! socket                                                         -> Stream, plain
//! ```

mod acceptor;
mod chain;
mod connector;
mod encrypted;
mod error;
mod mutual;
mod names;
mod pem;
mod stream;
mod verifier;

pub use acceptor::{Acceptor, HANDSHAKE_BYTES, LOGIN_BYTES, Settings};
pub use connector::{ClientSettings, Connector, Identity, authorities};
pub use error::TlsError;
pub use mutual::Mutual;
pub use names::UserFrom;
pub use pem::PemFile;
pub use stream::Stream;
pub use verifier::MAX_INTERMEDIATES;

use rustls::crypto::{CryptoProvider, ring};
use rustls::{CipherSuite, NamedGroup};
use std::sync::Arc;

/// The algorithms of ring. AES-128-GCM and X25519 come first, since they are the fastest on processors for servers.
pub fn provider() -> Arc<CryptoProvider> {
    const FIRST: [CipherSuite; 3] = [
        CipherSuite::TLS13_AES_128_GCM_SHA256,
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
        CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
    ];
    #[allow(deprecated, reason = "ring has no post-quantum key exchange; that would take aws-lc")]
    let mut provider = ring::default_provider();
    provider.cipher_suites.sort_by_key(|suite| !FIRST.contains(&suite.suite()));
    provider.kx_groups.sort_by_key(|group| group.name() != NamedGroup::X25519);
    Arc::new(provider)
}
