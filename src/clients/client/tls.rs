//! The TLS parameters of an address: `amqps://host?cacertfile=ca.pem&certfile=ann.pem&keyfile=ann.key`. The
//! parameters have RabbitMQ's names.

use fairlead_tls::{ClientSettings, Connector, Identity, Stream};
use percent_encoding::percent_decode_str;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use tokio::net::TcpStream;

/// The names of all parameters.
pub(crate) const PARAMETERS: [&str; 4] = ["cacertfile", "certfile", "keyfile", "server_name_indication"];

/// How a broker is reached by TLS. The files are read at the first connection, once for all clones.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    settings: ClientSettings,
    /// The name that the broker's certificate must have, if not the address's host.
    server_name: Option<String>,
    connector: Arc<OnceLock<Connector>>,
}

/// Why the parameters of an address cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParameterError {
    /// No parameter has this name.
    #[error("unknown address parameter `{0}`: expected one of {all}", all = PARAMETERS.join(", "))]
    Unknown(String),
    /// This parameter is empty, is not UTF-8, or is given twice.
    #[error("invalid parameter `{0}`: expected it once, with a UTF-8 value")]
    Value(String),
    /// A key without a certificate.
    #[error("`keyfile` is set without `certfile`: expected both")]
    KeyAlone,
}

impl Tls {
    /// TLS with these files.
    #[must_use]
    pub fn new(settings: ClientSettings) -> Tls {
        Tls { settings, ..Tls::default() }
    }

    /// Reads what follows the `?` of an address.
    pub(crate) fn from_query(query: &str) -> Result<Tls, ParameterError> {
        let mut values = PARAMETERS.map(|_| None);
        for (name, value) in crate::url::parameters(query) {
            let place = PARAMETERS.iter().position(|known| *known == name);
            let place = place.ok_or_else(|| ParameterError::Unknown(name.to_owned()))?;
            let value = percent_decode_str(value).decode_utf8().unwrap_or_default();
            if value.is_empty() || values[place].replace(value.into_owned()).is_some() {
                return Err(ParameterError::Value(name.to_owned()));
            }
        }
        let [authorities, certificate, key, server_name] = values;
        if key.is_some() && certificate.is_none() {
            return Err(ParameterError::KeyAlone);
        }
        let identity = certificate
            .map(|file| Identity { key: key.as_ref().unwrap_or(&file).into(), certificate: file.into() });
        let settings = ClientSettings { authorities: authorities.map(PathBuf::from), identity };
        Ok(Tls { server_name, ..Tls::new(settings) })
    }

    /// Whether the client has a certificate to show.
    pub(crate) fn has_certificate(&self) -> bool {
        self.settings.identity.is_some()
    }

    pub(crate) async fn connect(&self, host: &str, socket: TcpStream) -> io::Result<Stream> {
        let connector = match self.connector.get() {
            Some(connector) => connector,
            None => {
                let connector = Connector::new(&self.settings).map_err(io::Error::other)?;
                self.connector.get_or_init(|| connector)
            }
        };
        connector.connect(self.server_name.as_deref().unwrap_or(host), socket).await
    }
}

impl PartialEq for Tls {
    fn eq(&self, other: &Tls) -> bool {
        self.settings == other.settings && self.server_name == other.server_name
    }
}

impl Eq for Tls {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_name_files() {
        let tls = Tls::from_query("cacertfile=/a%20b&certfile=c&keyfile=k&server_name_indication=n").unwrap();
        assert_eq!(tls.settings.authorities, Some("/a b".into()));
        assert_eq!(tls.settings.identity, Some(Identity { certificate: "c".into(), key: "k".into() }));
        assert_eq!(tls.server_name.as_deref(), Some("n"));
        assert_eq!(Tls::from_query("certfile=c"), Tls::from_query("certfile=c&keyfile=c"));
    }

    #[test]
    fn faults_are_named() {
        assert_eq!(Tls::from_query("verify=verify_none"), Err(ParameterError::Unknown("verify".into())));
        assert_eq!(Tls::from_query("keyfile=k"), Err(ParameterError::KeyAlone));
        for query in ["certfile", "certfile=%ff", "certfile=a&certfile=b"] {
            assert_eq!(Tls::from_query(query), Err(ParameterError::Value("certfile".into())));
        }
    }
}
