//! A broker's address with credentials, as Qpid's tools write it:
//! `[amqp://] [user [/password] @] host [:port]`. With `amqps://` or `amqp:ssl:` it uses TLS, and may end
//! with the parameters of [`Tls`].

use crate::tls::{PARAMETERS, ParameterError, Tls};
use crate::url::{parse_port, split_host};
use std::fmt;
use std::str::FromStr;

const FORM: &str = "expected [amqps://][user/password@]host[:port]";

/// User name and password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    /// The user.
    pub user: String,
    /// Its password, which may be empty.
    pub password: String,
}

/// A broker's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// Host name or IP address, without brackets.
    pub host: String,
    /// TCP port.
    pub port: u16,
    /// For SASL PLAIN; without them the login is EXTERNAL if there is a certificate, else ANONYMOUS.
    pub credentials: Option<Credentials>,
    /// `None` for a plain connection.
    pub tls: Option<Tls>,
}

/// Why a text is no broker's address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// Another scheme than `amqp` and `amqps`.
    #[error("`{0}://` is not supported by this client: {FORM}")]
    Scheme(String),
    /// No host.
    #[error("`{0}` names no host: {FORM}")]
    NoHost(String),
    /// The port is not a number from 1 to 65535.
    #[error("`{0}` is not a port: expected a number from 1 to 65535")]
    Port(String),
    /// Parameters in a plain address.
    #[error("the address has TLS parameters: expected the scheme amqps://")]
    Tls,
    /// The parameters of TLS.
    #[error(transparent)]
    Parameter(#[from] ParameterError),
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let (text, query) = split_query(text);
        // The C++ tools write `amqp:tcp:host:port`, `amqp:ssl:host:port` and `amqp:host:port`.
        let (rest, secure) = match text.split_once("://") {
            Some((scheme @ ("amqp" | "amqps"), rest)) => (rest.trim_end_matches('/'), scheme == "amqps"),
            Some((scheme, _)) => return Err(AddressError::Scheme(scheme.to_owned())),
            None => match text.strip_prefix("amqp:ssl:") {
                Some(rest) => (rest, true),
                None => (text.strip_prefix("amqp:").unwrap_or(text), false),
            },
        };
        if !secure && !query.is_empty() {
            return Err(AddressError::Tls);
        }
        let tls = secure.then(|| Tls::from_query(query)).transpose()?;
        let rest = rest.strip_prefix("tcp:").unwrap_or(rest);
        let (credentials, place) = match rest.rsplit_once('@') {
            Some((credentials, place)) => (Some(credentials_of(credentials)), place),
            None => (None, rest),
        };
        let (host, port) = split_host(place);
        let port = parse_port(port.strip_prefix(':'), secure).map_err(AddressError::Port)?;
        if host.is_empty() {
            return Err(AddressError::NoHost(text.to_owned()));
        }
        Ok(Self { host: host.to_owned(), port, credentials, tls })
    }
}

/// The address without its password, for people.
impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.tls.is_some() {
            f.write_str("amqps://")?;
        }
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// Splits off the parameters. Passwords are not encoded here, so a `?` before an `@` may be part of one.
fn split_query(text: &str) -> (&str, &str) {
    let is_query = |query: &str| {
        !query.contains('@') || query.split_once('=').is_some_and(|(name, _)| PARAMETERS.contains(&name))
    };
    text.rsplit_once('?').filter(|(_, query)| is_query(query)).unwrap_or((text, ""))
}

/// `user/password`, and `user:password` as in other addresses.
fn credentials_of(text: &str) -> Credentials {
    let (user, password) = text.split_once(['/', ':']).unwrap_or((text, ""));
    Credentials { user: user.to_owned(), password: password.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_the_tools_write_them() {
        let check = |text: &str, host: &str, port: u16, credentials: Option<(&str, &str)>| {
            let credentials = credentials
                .map(|(user, password)| Credentials { user: user.into(), password: password.into() });
            assert_eq!(
                text.parse(),
                Ok(Address { host: host.into(), port, credentials, tls: None }),
                "{text}"
            );
        };
        check("localhost", "localhost", 5672, None);
        check("10.1.1.7:10000", "10.1.1.7", 10000, None);
        check("guest/secret@broker-host:10000", "broker-host", 10000, Some(("guest", "secret")));
        check("guest@h", "h", 5672, Some(("guest", "")));
        check("amqp://u:p@h:1/", "h", 1, Some(("u", "p")));
        check("amqp:tcp:127.0.0.1:5671", "127.0.0.1", 5671, None);
        check("[::1]:5674", "::1", 5674, None);
    }

    #[test]
    fn tls_has_its_own_port_and_parameters() {
        for (text, query, password) in [
            ("amqp:ssl:h", "", None),
            ("amqps://u/a?b@h", "", Some("a?b")),
            ("amqps://u/a?b@h/?certfile=/c@d", "certfile=/c@d", Some("a?b")),
        ] {
            let address: Address = text.parse().unwrap();
            assert_eq!(address.to_string(), "amqps://h:5671");
            assert_eq!(address.tls, Tls::from_query(query).ok());
            assert_eq!(address.credentials.map(|given| given.password).as_deref(), password);
        }
    }

    #[test]
    fn faults_are_named() {
        let check = |text: &str, error: AddressError| assert_eq!(text.parse::<Address>(), Err(error));
        check("http://h", AddressError::Scheme("http".into()));
        check("h?cacertfile=a", AddressError::Tls);
        check("u/p@", AddressError::NoHost("u/p@".into()));
        check("h:0", AddressError::Port("0".into()));
        check("h:x", AddressError::Port("x".into()));
    }
}
