//! Verifies client certificates with rustls, after checking a limit on the length of the chain.

use crate::{PemFile, Settings, TlsError, provider};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::sync::Arc;

/// The most certificates in a chain. rustls keeps also those that it has no use for, and a tiny one takes
/// many times more memory than bytes on the wire.
const CHAIN_MAX: usize = 8;
/// The most intermediate authorities that the library accepts in a chain.
pub const MAX_INTERMEDIATES: usize = 6;
/// The most bytes of authorities' names that clients are told. Each handshake keeps a copy of them. A client
/// that is told none may send any certificate.
const HINT_BYTES: usize = 2048;

/// Faults of home-made certificates that rustls tells only by a name, and what they mean.
const USUAL_FAULTS: [(&str, &str); 3] = [
    (
        "UnsupportedSignatureAlgorithm",
        "is signed by an algorithm that is not supported, such as ECDSA with SHA-512: expected ECDSA with SHA-256 or SHA-384, RSA with SHA-2, or Ed25519",
    ),
    (
        "UnsupportedCertVersion",
        "is X.509 version 1: expected version 3; reissue it with at least one extension",
    ),
    ("CaUsedAsEndEntity", "is a CA certificate: expected one with CA:FALSE"),
];

#[derive(Debug)]
pub struct Verifier {
    library: Arc<dyn ClientCertVerifier>,
    /// Many clients also send the authority's own certificate, which is not an intermediate one.
    authorities: Vec<CertificateDer<'static>>,
    max_intermediates: usize,
}

impl Verifier {
    pub fn new(file: &PemFile, settings: &Settings) -> Result<Verifier, TlsError> {
        let authorities = file.authorities()?;
        let hint_bytes: usize = authorities.roots.iter().map(|root| root.subject.len()).sum();
        let mut builder = WebPkiClientVerifier::builder_with_provider(Arc::new(authorities), provider());
        if hint_bytes > HINT_BYTES {
            builder = builder.clear_root_hint_subjects();
        }
        if !settings.require_client_certificate {
            builder = builder.allow_unauthenticated();
        }
        Ok(Verifier {
            library: builder.build().map_err(TlsError::setup)?,
            authorities: file.certificates()?,
            max_intermediates: settings.max_intermediates,
        })
    }
}

impl ClientCertVerifier for Verifier {
    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let count = intermediates.len() + 1;
        if count > CHAIN_MAX {
            return Err(Error::General(format!(
                "a chain of {count} certificates: expected at most {CHAIN_MAX}"
            )));
        }
        let count = intermediates.iter().filter(|it| !self.authorities.contains(it)).count();
        if count > self.max_intermediates {
            return Err(Error::General(format!(
                "a chain with {count} intermediate certificates: expected at most {} (tls.max_intermediates)",
                self.max_intermediates
            )));
        }
        self.library.verify_client_cert(own, intermediates, now).map_err(|error| {
            let text = error.to_string();
            let known = USUAL_FAULTS.iter().find(|(name, _)| text.contains(name));
            known.map_or(error, |(_, words)| Error::General(format!("the client's certificate {words}")))
        })
    }

    fn client_auth_mandatory(&self) -> bool {
        self.library.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.library.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.library.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.library.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.library.supported_verify_schemes()
    }
}
