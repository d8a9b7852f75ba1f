//! A broker's address with credentials: `amqp://user:password@host:port/vhost`, or `amqps://` with the
//! parameters of [`Tls`].

use crate::url::{Url, parse_port};
use crate::{Error, ParameterError, Tls, socket};
use fairlead_tls::Stream;
use percent_encoding::percent_decode_str;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// A broker's address with credentials. What the URL leaves out is `guest`, `guest`, port 5672 (5671 with TLS)
/// and vhost `/`. With a certificate, a user that is left out stays empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// Host name or IP address, without brackets.
    pub host: String,
    /// TCP port.
    pub port: u16,
    /// User for SASL PLAIN. If it is empty and there is a certificate, the login is EXTERNAL.
    pub user: String,
    /// Password for SASL PLAIN.
    pub password: String,
    /// Virtual host.
    pub vhost: String,
    /// `None` for a plain connection.
    pub tls: Option<Tls>,
}

impl Address {
    /// Connects, from the `source` address if one is given, and says nothing in AMQP yet.
    pub async fn connect(&self, source: Option<IpAddr>) -> Result<Stream, Error> {
        let connected = socket::connect(&self.host, self.port, self.tls.as_ref(), source).await;
        connected.map_err(|source| Error::Connect { address: self.to_string(), source })
    }

    /// The SASL mechanism to log in with, and its response.
    #[must_use]
    pub fn login(&self) -> (&'static str, String) {
        if self.user.is_empty() && self.tls.as_ref().is_some_and(Tls::has_certificate) {
            ("EXTERNAL", String::new())
        } else {
            ("PLAIN", format!("\0{}\0{}", self.user, self.password))
        }
    }
}

/// Why a text is no broker's address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// Neither `amqp://` nor `amqps://`.
    #[error("`{0}` is not an AMQP address: expected amqp://user:password@host:port/vhost")]
    Scheme(String),
    /// Parameters of TLS in a plain address.
    #[error("the address has TLS parameters: expected the scheme amqps://")]
    Tls,
    /// The parameters of TLS.
    #[error(transparent)]
    Parameter(#[from] ParameterError),
    /// No host between `//` (or `@`) and the port or path.
    #[error("`{0}` names no host: expected amqp://user:password@host:port/vhost")]
    NoHost(String),
    /// The port is not a number from 1 to 65535.
    #[error("`{0}` is not a port: expected a number from 1 to 65535")]
    Port(String),
    /// `%xx` sequences that are not UTF-8.
    #[error("`{0}` is not UTF-8 after percent decoding")]
    Encoding(String),
    /// Another `?query` in a plain address.
    #[error("`?{0}` is not supported: addresses without TLS take no options")]
    Query(String),
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let Url { is_secure, login, host, port, path, query } =
            Url::split(text).ok_or_else(|| AddressError::Scheme(text.to_owned()))?;
        let tls = match Tls::from_query(query) {
            tls if is_secure => Some(tls?),
            _ if query.is_empty() => None,
            Ok(_) => return Err(AddressError::Tls),
            Err(_) => return Err(AddressError::Query(query.to_owned())),
        };
        let (user, password) = match login {
            Some((user, password)) => (decoded(user)?, decoded(password.unwrap_or_default())?),
            None if tls.as_ref().is_some_and(Tls::has_certificate) => (String::new(), String::new()),
            None => ("guest".to_owned(), "guest".to_owned()),
        };
        let port = parse_port(port.strip_prefix(':'), is_secure).map_err(AddressError::Port)?;
        if host.is_empty() {
            return Err(AddressError::NoHost(text.to_owned()));
        }
        let vhost = if path.is_empty() { "/".to_owned() } else { decoded(path)? };
        Ok(Self { host: decoded(host)?, port, user, password, vhost, tls })
    }
}

/// The address without its password, for people.
impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.tls.is_some() { "amqps" } else { "amqp" };
        if self.host.contains(':') {
            write!(f, "{scheme}://[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{scheme}://{}:{}", self.host, self.port)
        }
    }
}

fn decoded(text: &str) -> Result<String, AddressError> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded.map(Into::into).map_err(|_| AddressError::Encoding(text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: Result<(&str, u16, &str, &str, &str), AddressError>) {
        let expected = expected.map(|(host, port, user, password, vhost)| Address {
            host: host.into(),
            port,
            user: user.into(),
            password: password.into(),
            vhost: vhost.into(),
            tls: None,
        });
        assert_eq!(text.parse(), expected, "{text}");
    }

    #[test]
    fn addresses_are_read_with_defaults() {
        check("amqp://broker", Ok(("broker", 5672, "guest", "guest", "/")));
        check("amqp://broker/", Ok(("broker", 5672, "guest", "guest", "/")));
        check("amqp://a:b@127.0.0.1:5673", Ok(("127.0.0.1", 5673, "a", "b", "/")));
        check("amqp://a%40b:c%2Fd@h/%2f", Ok(("h", 5672, "a@b", "c/d", "/")));
        check("amqp://a@h/prod", Ok(("h", 5672, "a", "", "prod")));
        check("amqp://[::1]:5674", Ok(("::1", 5674, "guest", "guest", "/")));
        check("amqp://[::1]", Ok(("::1", 5672, "guest", "guest", "/")));
    }

    #[test]
    fn with_tls_a_certificate_logs_in_unless_there_is_a_user() {
        for (text, mechanism) in [
            ("amqps://h", "PLAIN"),
            ("amqps://h/v?certfile=/a@b", "EXTERNAL"),
            ("amqps://u:p@h?certfile=a", "PLAIN"),
        ] {
            let address: Address = text.parse().unwrap();
            assert_eq!((address.to_string().as_str(), address.login().0), ("amqps://h:5671", mechanism));
        }
    }

    #[test]
    fn faults_are_named() {
        check("http://h", Err(AddressError::Scheme("http://h".into())));
        check("amqp://h?cacertfile=a", Err(AddressError::Tls));
        check("amqp://", Err(AddressError::NoHost("amqp://".into())));
        check("amqp://h:0", Err(AddressError::Port("0".into())));
        check("amqp://h:99999", Err(AddressError::Port("99999".into())));
        check("amqp://h:", Err(AddressError::Port(String::new())));
        check("amqp://%ff@h", Err(AddressError::Encoding("%ff".into())));
        check("amqp://h?heartbeat=5", Err(AddressError::Query("heartbeat=5".into())));
    }

    #[test]
    fn the_shown_address_has_no_password() {
        let address: Address = "amqp://a:secret@[::1]:5673".parse().unwrap();
        assert_eq!(address.to_string(), "amqp://[::1]:5673");
    }
}
