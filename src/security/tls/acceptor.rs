//! The server side: builds rustls configurations from PEM files, reloads them, and accepts connections.

use crate::encrypted::Encrypted;
use crate::pem::PemFile;
use crate::verifier::Verifier;
use crate::{Stream, TlsError, UserFrom, chain, names, provider};
use parking_lot::Mutex;
use rustls::server::{NoServerSessionStorage, ServerConnection};
use rustls::{NamedGroup, ServerConfig};
use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io};
use tokio::net::TcpStream;

/// The bytes that a client may send in its handshake. A hello with a post-quantum key share and a chain of
/// four certificates with RSA of 4096 bits take about 8 KiB.
pub const HANDSHAKE_BYTES: usize = 10 * 1024;
/// The bytes that a client may send between handshake and login, with the 22 to 29 that TLS adds to each
/// record.
pub const LOGIN_BYTES: usize = 12 * 1024;

/// How a listener speaks TLS. All files are in PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The listener's certificate, followed by those of its intermediate authorities.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// CA certificates. Those between `certificate` and its root are sent with it.
    pub intermediates: Option<PathBuf>,
    /// The authorities that sign certificates of clients. `None`: clients are not asked for one.
    pub client_authorities: Option<PathBuf>,
    /// Whether AMQP clients without a certificate are turned away.
    pub require_client_certificate: bool,
    /// The most intermediate authorities between a client's certificate and one of `client_authorities`.
    pub max_intermediates: usize,
    /// Which name in a client's certificate is its user.
    pub user_from: UserFrom,
}

/// Accepts TLS connections with the last valid certificate and key.
pub struct Acceptor {
    settings: Settings,
    /// What was read last, usable or not. Contents are compared, since times and links can mislead.
    seen: Mutex<Result<Files, TlsError>>,
    configs: Mutex<Configs>,
}

impl Acceptor {
    /// Reads the files.
    ///
    /// # Errors
    /// A file cannot be used, or certificates of clients are required without authorities.
    pub fn new(settings: Settings) -> Result<Acceptor, TlsError> {
        if settings.require_client_certificate && settings.client_authorities.is_none() {
            return Err(TlsError::NoClientAuthorities);
        }
        let files = Files::read(&settings)?;
        let configs = Mutex::new(Configs::new(&files, &settings)?);
        Ok(Acceptor { settings, seen: Mutex::new(Ok(files)), configs })
    }

    /// Reads the files, which blocks. True if they have changed: new connections then get the new ones and
    /// resume no earlier session. Open connections stay.
    ///
    /// # Errors
    /// The files have changed and cannot be used, so the old ones stay. This is said once for each change.
    pub fn reload_if_changed(&self) -> Result<bool, TlsError> {
        let mut seen = self.seen.lock();
        let found = Files::read(&self.settings);
        // A swap between the reads of two files gives a pair that never was. The next call sees the real one.
        if found == *seen || found != Files::read(&self.settings) {
            return Ok(false);
        }
        *seen = found;
        let configs = Configs::new(seen.as_ref().map_err(TlsError::clone)?, &self.settings)?;
        *self.configs.lock() = configs;
        Ok(true)
    }

    /// When the first certificate of the chain in use expires, in seconds since 1970.
    pub fn expiry(&self) -> Option<i64> {
        self.configs.lock().expiry
    }

    /// Makes the handshake with an AMQP client, without a timeout. The client may then send [`LOGIN_BYTES`]
    /// until [`Stream::logged_in`].
    ///
    /// # Errors
    /// `InvalidData` for a fault of TLS or more than [`HANDSHAKE_BYTES`], `UnexpectedEof` if the client left,
    /// or the socket's error.
    pub async fn accept(&self, socket: TcpStream) -> io::Result<Stream> {
        let choice = curve_choice(&socket).await?;
        let config = Arc::clone(&self.configs.lock().amqp[choice]);
        let mut encrypted = handshake(socket, config).await?;
        encrypted.user =
            encrypted.peer_certificate().and_then(|der| names::user(der, self.settings.user_from));
        let mut stream = Stream::encrypted(encrypted);
        stream.allow_before_login(0);
        Ok(stream)
    }

    /// Makes the handshake with an HTTP client, which is not asked for a certificate and not bounded afterwards.
    ///
    /// # Errors
    /// Those of [`Acceptor::accept`].
    pub async fn accept_http(&self, socket: TcpStream) -> io::Result<Stream> {
        let choice = curve_choice(&socket).await?;
        let config = Arc::clone(&self.configs.lock().http[choice]);
        handshake(socket, config).await.map(Stream::encrypted)
    }
}

impl fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acceptor").field("settings", &self.settings).finish_non_exhaustive()
    }
}

/// The index of the configuration for a client: 1 if its hello offers neither X25519 nor P-256, and 0 otherwise.
///
/// rustls would choose P-384 whenever it may and a client knows it, which costs one more round trip and a millisecond.
async fn curve_choice(socket: &TcpStream) -> io::Result<usize> {
    socket.readable().await?;
    // A hello without post-quantum key shares fits, and comes in one segment.
    let mut bytes = vec![0; 1024];
    let length = socket.peek(&mut bytes).await?;
    let mut reader = rustls::server::Acceptor::default();
    let accepted = reader.read_tls(&mut &bytes[..length]).ok().and_then(|_| reader.accept().ok()?);
    let is_rare = |groups: &[NamedGroup]| {
        !groups.contains(&NamedGroup::X25519) && !groups.contains(&NamedGroup::secp256r1)
    };
    Ok(accepted.is_some_and(|accepted| accepted.client_hello().named_groups().is_some_and(is_rare)).into())
}

async fn handshake(socket: TcpStream, config: Arc<ServerConfig>) -> io::Result<Box<Encrypted>> {
    let session = ServerConnection::new(config).map_err(io::Error::other)?;
    // The box keeps the futures of all connections small.
    Box::pin(Encrypted::handshake(socket, session, HANDSHAKE_BYTES)).await
}

#[derive(PartialEq, Eq)]
struct Files {
    certificate: PemFile,
    key: PemFile,
    intermediates: Option<PemFile>,
    authorities: Option<PemFile>,
}

impl Files {
    fn read(settings: &Settings) -> Result<Files, TlsError> {
        Ok(Files {
            certificate: PemFile::read(&settings.certificate)?,
            key: PemFile::read(&settings.key)?,
            intermediates: settings.intermediates.as_deref().map(PemFile::read).transpose()?,
            authorities: settings.client_authorities.as_deref().map(PemFile::read).transpose()?,
        })
    }
}

/// Each pair has a configuration without P-384 and one with it.
struct Configs {
    amqp: [Arc<ServerConfig>; 2],
    http: [Arc<ServerConfig>; 2],
    expiry: Option<i64>,
}

impl Configs {
    fn new(files: &Files, settings: &Settings) -> Result<Configs, TlsError> {
        let mut chain = files.certificate.certificates()?;
        if let Some(file) = &files.intermediates {
            chain::complete(&mut chain, &file.certificates()?);
        }
        let expiry = chain.iter().filter_map(|der| names::expiry(der)).min();
        let pair = files.certificate.chain_with_key(chain, &files.key)?;
        let verifier = |authorities: &PemFile| Verifier::new(authorities, settings).map(Arc::new);
        let verifier = files.authorities.as_ref().map(verifier).transpose()?;
        let config = |has_p384: bool, verifier: Option<&Arc<Verifier>>| {
            let mut provider = Arc::unwrap_or_clone(provider());
            provider.kx_groups.retain(|group| has_p384 || group.name() != NamedGroup::secp384r1);
            let builder = ServerConfig::builder_with_provider(Arc::new(provider))
                .with_safe_default_protocol_versions()
                .map_err(TlsError::setup)?;
            let builder = match verifier {
                Some(verifier) => builder.with_client_cert_verifier(verifier.clone()),
                None => builder.with_no_client_auth(),
            };
            let mut config = builder.with_cert_resolver(pair.clone());
            config.ignore_client_order = true;

            if verifier.is_some() {
                // A resumed session's certificate is not checked again, so it could outlive its expiry.
                config.session_storage = Arc::new(NoServerSessionStorage {});
                config.send_tls13_tickets = 0;
            }
            Ok::<_, TlsError>(Arc::new(config))
        };
        let http = [config(false, None)?, config(true, None)?];
        let amqp = match verifier.as_ref() {
            None => http.clone(),
            some => [config(false, some)?, config(true, some)?],
        };
        Ok(Configs { amqp, http, expiry })
    }
}
