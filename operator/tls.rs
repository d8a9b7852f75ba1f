//! Verifies a broker's certificate against the Secret that `spec.tls` names.
//!
//! The operator connects to a pod's IP address, but the certificate may list only public names. The operator
//! therefore accepts the exact certificate in the Secret, regardless of its names. After a rotation, the
//! broker presents the previous certificate for a short time. That certificate is accepted if it is signed by
//! the Secret's `ca.crt` and is valid for the Service's name.

use crate::error::Error;
use crate::fields::text;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::sync::Arc;

/// The public part of a Secret of type `kubernetes.io/tls`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificates {
    /// The broker's certificate.
    pub own: CertificateDer<'static>,
    /// The further certificates of `tls.crt`.
    pub intermediates: Vec<CertificateDer<'static>>,
    /// `ca.crt`, in PEM. Secrets from public authorities have none.
    pub authority: Option<String>,
}

/// Whether a client that trusts only `ca.crt` accepts the broker's certificate.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trust {
    /// None of its authorities has issued the certificate.
    Never,
    /// The authority's own certificate expires then.
    Until(Timestamp),
    /// There is no `ca.crt`, or the certificate has a problem that other checks report or that some clients tolerate.
    Unknown,
}

impl Certificates {
    /// Reads a Secret.
    ///
    /// # Errors
    /// It does not exist, or lacks certificate or key. Both may pass: cert-manager may still be at work.
    pub async fn read(client: &Client, namespace: &str, name: &str) -> Result<Self, Error> {
        let missing = |what| Error::Missing(format!("Secret '{name}' (spec.tls.secretName) {what}"));
        let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
        let secret = secrets.get_opt(name).await?.ok_or_else(|| missing("does not exist"))?;
        let pem = text(&secret, "tls.crt").unwrap_or_default();
        let mut chain = CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok);
        let own = chain
            .next()
            .filter(|_| text(&secret, "tls.key").is_some())
            .ok_or_else(|| missing("is incomplete: expected tls.crt and tls.key in PEM format"))?;
        Ok(Self { own, intermediates: chain.collect(), authority: text(&secret, "ca.crt") })
    }

    /// The best result of all authorities in `ca.crt`, which has several during a rotation.
    pub fn trust(&self) -> Trust {
        let Some(pem) = self.authority.as_ref().filter(|pem| !pem.is_empty()) else { return Trust::Unknown };
        let authorities = CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok);
        authorities.map(|it| self.trust_of(&it).unwrap_or(Trust::Unknown)).max().unwrap_or(Trust::Never)
    }

    fn trust_of(&self, authority: &CertificateDer<'_>) -> Option<Trust> {
        let (own, mut roots) = (ParsedCertificate::try_from(&self.own).ok()?, RootCertStore::empty());
        roots.add(authority.clone()).ok()?;
        let algorithms = provider().signature_verification_algorithms.all;
        match verify_server_cert_signed_by_trust_anchor(
            &own,
            &roots,
            &self.intermediates,
            UnixTime::now(),
            algorithms,
        ) {
            // rustls ignores the expiry of an authority, but OpenSSL and Go do not.
            Ok(()) => {
                let (_, parsed) = x509_parser::parse_x509_certificate(authority).ok()?;
                Timestamp::from_second(parsed.validity().not_after.timestamp()).ok().map(Trust::Until)
            }
            Err(rustls::Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            )) => Some(Trust::Never),
            Err(_) => None,
        }
    }

    /// The configuration of a client for the broker whose Service has the name `host`.
    ///
    /// # Errors
    /// `host` is no name for DNS.
    pub fn client_config(&self, host: &str) -> Result<ClientConfig, Error> {
        let provider = provider();
        let mut authorities = RootCertStore::empty();
        let pem = self.authority.as_deref().unwrap_or_default().as_bytes();
        authorities.add_parsable_certificates(CertificateDer::pem_slice_iter(pem).map_while(Result::ok));
        let verifier = Verifier {
            own: self.own.clone(),
            authorities,
            host: host
                .to_owned()
                .try_into()
                .map_err(|error| Error::Unreadable(format!("{host}: {error}")))?,
            algorithms: provider.signature_verification_algorithms,
        };
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| Error::Unreadable(error.to_string()))?;
        Ok(config.dangerous().with_custom_certificate_verifier(Arc::new(verifier)).with_no_client_auth())
    }
}

#[allow(deprecated, reason = "ring has no post-quantum key exchange, but it is the provider that we ship")]
fn provider() -> Arc<crypto::CryptoProvider> {
    Arc::new(crypto::ring::default_provider())
}

#[derive(Debug)]
struct Verifier {
    own: CertificateDer<'static>,
    authorities: RootCertStore,
    host: ServerName<'static>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _address: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if shown.as_ref() != self.own.as_ref() {
            let (shown, all) = (ParsedCertificate::try_from(shown)?, self.algorithms.all);
            verify_server_cert_signed_by_trust_anchor(&shown, &self.authorities, intermediates, now, all)?;
            verify_server_name(&shown, &self.host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, shown, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, shown, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker_client::BrokerClient;
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
    use rustls::{ServerConfig, ServerConnection, StreamOwned};
    use std::io::{BufRead, BufReader, Write};

    const HOST: &str = "broker.shop.svc";

    /// Whether the operator, knowing `secret`, gets an answer from a server with this certificate.
    async fn reaches(secret: &Certificates, shown: &CertificateDer<'static>, key: &KeyPair) -> bool {
        let key = key.serialize_der().try_into().unwrap();
        let config = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
        let config = config.unwrap().with_no_client_auth().with_single_cert(vec![shown.clone()], key);
        let connection = ServerConnection::new(Arc::new(config.unwrap())).unwrap();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            let mut stream = StreamOwned::new(connection, listener.accept().unwrap().0);
            if BufReader::new(&mut stream).lines().map_while(Result::ok).any(|line| line.is_empty()) {
                stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").unwrap();
            }
        });
        let client = BrokerClient::new(address, "a", "b").unwrap();
        client.with_tls(secret.client_config(HOST).unwrap()).delete("/api/users/a").await.is_ok()
    }

    #[test]
    fn trust_ends_with_the_authority_that_issued_the_certificate() {
        let [expired, other] = [2001, 3001].map(|year| {
            let mut params = CertificateParams::default();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params.not_after = rcgen::date_time_ymd(year, 1, 1);
            CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
        });
        let own = CertificateParams::default().signed_by(&KeyPair::generate().unwrap(), &expired).unwrap();
        let trust =
            |authority| Certificates { own: own.der().clone(), intermediates: Vec::new(), authority }.trust();
        assert_eq!(trust(None), Trust::Unknown);
        assert_eq!(trust(Some(other.pem())), Trust::Never);
        assert_eq!(
            trust(Some(other.pem() + &expired.pem())),
            Trust::Until("2001-01-01T00:00Z".parse().unwrap())
        );
    }

    #[tokio::test]
    async fn a_broker_has_the_secrets_certificate_or_one_of_its_authority_for_the_service() {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let key = KeyPair::generate().unwrap();
        let named = |name: &str| CertificateParams::new([name.to_owned()]).unwrap();
        let signed = |name| named(name).signed_by(&key, &authority).unwrap().der().clone();

        let mut secret =
            Certificates { own: signed("shop.example"), intermediates: Vec::new(), authority: None };
        assert!(reaches(&secret, &secret.own, &key).await);
        assert!(!reaches(&secret, &signed(HOST), &key).await);
        secret.authority = Some(authority.pem());
        assert!(reaches(&secret, &signed(HOST), &key).await);
        assert!(!reaches(&secret, &signed("other.shop.svc"), &key).await);
        assert!(!reaches(&secret, named(HOST).self_signed(&key).unwrap().der(), &key).await);
    }
}
