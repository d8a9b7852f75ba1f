//! Mutual TLS between peers: each side uses one certificate for both roles, and requires a certificate from
//! the other side.

use crate::{Acceptor, ClientSettings, Connector, Identity, Settings, Stream, TlsError, UserFrom};
use parking_lot::Mutex;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::TcpStream;

/// Makes handshakes in both directions, with the last files that could be used.
#[derive(Debug)]
pub struct Mutual {
    acceptor: Arc<Acceptor>,
    client: ClientSettings,
    connector: Mutex<Connector>,
}

impl Mutual {
    /// Reads the files. Only these authorities are trusted, never those of the system.
    ///
    /// # Errors
    /// A file cannot be used.
    pub fn new(identity: Identity, authorities: PathBuf) -> Result<Mutual, TlsError> {
        let acceptor = Acceptor::new(Settings {
            certificate: identity.certificate.clone(),
            key: identity.key.clone(),
            intermediates: None,
            client_authorities: Some(authorities.clone()),
            require_client_certificate: true,
            max_intermediates: crate::MAX_INTERMEDIATES,
            user_from: UserFrom::CommonName,
        })?;
        let client = ClientSettings { authorities: Some(authorities), identity: Some(identity) };
        Ok(Mutual { acceptor: Arc::new(acceptor), connector: Mutex::new(Connector::new(&client)?), client })
    }

    /// The accepting side, which knows when the certificate expires.
    #[must_use]
    pub fn acceptor(&self) -> &Arc<Acceptor> {
        &self.acceptor
    }

    /// As [`Acceptor::reload_if_changed`], for both directions.
    ///
    /// # Errors
    /// The files have changed and cannot be used, so the old ones stay.
    pub fn reload_if_changed(&self) -> Result<bool, TlsError> {
        let changed = self.acceptor.reload_if_changed()?;
        if changed {
            let connector = Connector::new(&self.client)?;
            *self.connector.lock() = connector;
        }
        Ok(changed)
    }

    /// Makes the handshake with a peer that has connected. Its certificate is its login.
    ///
    /// # Errors
    /// Those of [`Acceptor::accept`].
    pub async fn accept(&self, socket: TcpStream) -> io::Result<Stream> {
        let mut stream = self.acceptor.accept(socket).await?;
        stream.logged_in();
        Ok(stream)
    }

    /// Makes the handshake with a peer whose certificate must be for `host`.
    ///
    /// # Errors
    /// Those of [`Connector::connect`].
    pub async fn connect(&self, host: &str, socket: TcpStream) -> io::Result<Stream> {
        let connector = self.connector.lock().clone();
        connector.connect(host, socket).await
    }
}
