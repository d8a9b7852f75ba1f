//! The client side: trusted CAs, the client's certificate, and the handshake.

use crate::encrypted::Encrypted;
use crate::pem::PemFile;
use crate::{Stream, TlsError, provider};
use rustls::client::{ClientConnection, Resumption};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::net::TcpStream;

/// The bytes that a server may send in its handshake.
const SERVER_HANDSHAKE_BYTES: usize = 256 * 1024;

/// How a client speaks TLS. All files are in PEM.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientSettings {
    /// The authorities to trust. `None`: those of the system, or of `SSL_CERT_FILE` and `SSL_CERT_DIR`.
    pub authorities: Option<PathBuf>,
    /// What is shown to a server that asks for a certificate.
    pub identity: Option<Identity>,
}

/// A client's certificate and key, which may be in one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The certificate, followed by those of its intermediate authorities.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// Makes handshakes with servers. Each is a full one: no session is resumed.
#[derive(Clone, Debug)]
pub struct Connector(Arc<ClientConfig>);

impl Connector {
    /// Reads the files.
    ///
    /// # Errors
    /// A file cannot be used, or there is no authority to trust.
    pub fn new(settings: &ClientSettings) -> Result<Connector, TlsError> {
        let authorities = settings.authorities.as_deref().map(PemFile::read).transpose()?;
        let read =
            |it: &Identity| Ok::<_, TlsError>((PemFile::read(&it.certificate)?, PemFile::read(&it.key)?));
        Connector::from_pem(authorities.as_ref(), settings.identity.as_ref().map(read).transpose()?.as_ref())
    }

    /// Like [`Connector::new`], with the contents of the files. `identity` is a certificate and its key.
    ///
    /// # Errors
    /// The contents cannot be used, or there is no authority to trust.
    pub fn from_pem(
        trusted_authorities: Option<&PemFile>,
        identity: Option<&(PemFile, PemFile)>,
    ) -> Result<Connector, TlsError> {
        let mut trusted = RootCertStore::empty();
        trusted.add_parsable_certificates(certificates_to_trust(trusted_authorities)?);
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(TlsError::setup)?
            .with_root_certificates(trusted);
        let mut config = match identity {
            Some((certificate, key)) => builder.with_client_cert_resolver(certificate.with_key(key)?),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        Ok(Connector(Arc::new(config)))
    }

    /// Makes the handshake with a server whose certificate must be for `host`: a name, or an IP address
    /// without brackets. In TLS 1.3, a server's refusal of our certificate comes with the first read.
    ///
    /// # Errors
    /// `InvalidData` for a fault of TLS, `InvalidInput` for a `host` that is none, or the socket's error.
    pub async fn connect(&self, host: &str, socket: TcpStream) -> io::Result<Stream> {
        let handshake = Encrypted::handshake(socket, self.session(host)?, SERVER_HANDSHAKE_BYTES);
        Box::pin(handshake).await.map(Stream::encrypted)
    }

    fn session(&self, host: &str) -> io::Result<ClientConnection> {
        let name = ServerName::try_from(host.to_owned()).map_err(|_| {
            let text =
                format!("`{host}` is not a valid TLS server name: expected a DNS name or an IP address");
            io::Error::new(io::ErrorKind::InvalidInput, text)
        })?;
        ClientConnection::new(self.0.clone(), name).map_err(io::Error::other)
    }
}

/// The certificates of the authorities in a file in PEM, or else of the system's: also for clients of HTTP,
/// which make their own handshakes.
///
/// # Errors
/// The file cannot be used, or there is no authority.
pub fn authorities(file: Option<&Path>) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    certificates_to_trust(file.map(PemFile::read).transpose()?.as_ref())
}

fn certificates_to_trust(file: Option<&PemFile>) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    if let Some(file) = file {
        return file.authorities().and_then(|_| file.certificates());
    }
    let found = rustls_native_certs::load_native_certs().certs;
    if found.is_empty() { Err(TlsError::NoSystemAuthorities) } else { Ok(found) }
}
