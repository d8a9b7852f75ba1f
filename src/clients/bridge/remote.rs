//! The addresses and logins of other brokers, and the URLs that name them.
//!
//! No error repeats a URL, because it may contain a password.

use fairlead_client::url::{Url, parameters, parse_port};
use fairlead_kernel::Origin;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};
use std::fmt;
use std::path::PathBuf;

/// What is shown in place of a secret.
pub const MASK: &str = "****";
/// The most addresses of one remote.
const MAX_ENDPOINTS: usize = 16;
/// The longest heartbeat interval, in seconds.
pub const MAX_HEARTBEAT: u16 = 600;
const DEFAULT_HEARTBEAT: u16 = 10;
/// RabbitMQ's URL parameters that change nothing that a bridge relies on.
const HARMLESS: [&str; 5] =
    ["channel_max", "connection_timeout", "depth", "fail_if_no_peer_cert", "frame_max"];
const FORM: &str = "expected amqp[s]://[USER:PASSWORD@]HOST[:PORT][/VHOST]";

/// A password or a private key. It is masked when it is printed or serialised.
#[derive(Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(inline)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(MASK)
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(MASK)
    }
}

/// A password, certificate or key, given directly or as a file that is read at each connect.
#[derive(Clone, Debug, PartialEq)]
pub enum Material {
    /// The contents.
    Text(Secret),
    /// The path of the file.
    File(PathBuf),
}

/// Another broker or cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Remote {
    /// The protocol that it speaks.
    pub protocol: Origin,
    /// Its addresses, which are tried in turn. There is at least one.
    pub endpoints: Vec<Endpoint>,
    /// Whether the configuration file defines it, so that its hosts and files do not depend on a bridge's owner.
    pub is_configured: bool,
}

/// One address of a remote, with its login.
#[derive(Clone, Debug, PartialEq)]
pub struct Endpoint {
    /// A name, or an IP address without brackets. It is empty in a URL that means this broker.
    pub host: String,
    /// The TCP port.
    pub port: u16,
    /// The virtual host.
    pub vhost: String,
    /// Without a user, the login is the certificate's, or else `guest` in AMQP 0-9-1 and anonymous otherwise.
    pub user: Option<String>,
    /// The user's password.
    pub password: Option<Material>,
    /// `None` for an unencrypted connection.
    pub tls: Option<Tls>,
    /// The heartbeat interval in seconds.
    pub heartbeat: u16,
    /// Whether an address of this broker is refused, instead of becoming a local end.
    pub refuses_self: bool,
}

/// The TLS settings of an endpoint. The peer is always verified.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tls {
    /// The CAs to trust. `None` trusts those of the OS.
    pub authorities: Option<Material>,
    /// The client certificate.
    pub certificate: Option<Material>,
    /// The key of the client certificate, unless that has it too.
    pub key: Option<Material>,
    /// The name that the peer's certificate must have, if it is not the host.
    pub server_name: Option<String>,
}

impl Remote {
    /// Checks the number of addresses.
    ///
    /// # Errors
    /// There are none, there are too many, or one has no host.
    pub fn new(protocol: Origin, endpoints: Vec<Endpoint>) -> Result<Remote, String> {
        if !(1..=MAX_ENDPOINTS).contains(&endpoints.len()) {
            return Err(format!("{} URLs, expected 1 to {MAX_ENDPOINTS}", endpoints.len()));
        }
        if endpoints.iter().any(|endpoint| endpoint.host.is_empty()) {
            return Err(format!("a URL has no host, {FORM}"));
        }
        Ok(Remote { protocol, endpoints, is_configured: false })
    }
}

impl Endpoint {
    /// An unencrypted endpoint without a login.
    #[must_use]
    pub fn new(host: String, port: u16) -> Endpoint {
        let (vhost, heartbeat) = ("/".to_owned(), DEFAULT_HEARTBEAT);
        Endpoint { host, port, vhost, user: None, password: None, tls: None, heartbeat, refuses_self: false }
    }

    /// Reads a URL with RabbitMQ's parameters.
    ///
    /// # Errors
    /// The message names the wrong part.
    pub fn parse(url: &str) -> Result<Endpoint, String> {
        let Some(Url { is_secure, login, host, port, path, query }) = Url::split(url.trim()) else {
            return Err(match url.trim().split_once("://") {
                Some(("http" | "https", _)) => format!("HTTP targets are not supported, {FORM}"),
                _ => format!("a URL has an unknown scheme, {FORM}"),
            });
        };
        // Otherwise the end of a password that contains '/' or '?' would be shown as a virtual host or a parameter.
        if path.contains('@') || query.contains('@') {
            return Err(
                "a URL has '@' after its host, expected special characters to be percent-encoded".into()
            );
        }
        let port = Some(port.strip_prefix(':').unwrap_or(port)).filter(|port| !port.is_empty());
        let port = parse_port(port, is_secure)
            .map_err(|_| "a URL has an invalid port, expected a number from 1 to 65535");
        let mut endpoint = Endpoint::new(checked_host(host)?, port?);
        let (user, password) = login.unwrap_or_default();
        endpoint.user = Some(decoded(user)?).filter(|user| !user.is_empty());
        endpoint.password = password.map(decoded).transpose()?.map(|it| Material::Text(Secret(it)));
        endpoint.tls = is_secure.then(Tls::default);
        if !path.is_empty() {
            endpoint.vhost = decoded(path)?;
        }
        if endpoint.vhost.len() > 255 {
            return Err("a URL has a virtual host that is too long, expected at most 255 bytes".to_owned());
        }
        for (name, value) in parameters(query) {
            endpoint.set(name, decoded(value)?)?;
        }
        Ok(endpoint)
    }

    fn set(&mut self, name: &str, value: String) -> Result<(), String> {
        let file = |path: String| Some(Material::File(path.into()));
        match (name, value.as_str(), &mut self.tls) {
            ("heartbeat", ..) => {
                let seconds =
                    value.parse::<u32>().map_err(|_| "heartbeat in a URL is not a number of seconds")?;
                // A silent peer must be noticed, so 0 does not turn heartbeats off.
                if seconds > 0 {
                    self.heartbeat = seconds.try_into().unwrap_or(u16::MAX).min(MAX_HEARTBEAT);
                }
            }
            ("auth_mechanism", "plain" | "amqplain", _) | ("verify", "verify_peer", _) => {}
            ("auth_mechanism", "external", Some(_)) => (self.user, self.password) = (None, None),
            // RabbitMQ's URLs for AMQP 1.0 have these two parameters.
            ("sasl", "plain", _) => {}
            ("sasl", "anon", _) | ("sasl", "external", Some(_)) => (self.user, self.password) = (None, None),
            ("sasl", ..) => {
                return Err("unsupported sasl, expected plain, anon, or external with amqps://".to_owned());
            }
            ("hostname", hostname, _) => {
                let vhost = hostname.strip_prefix("vhost:").filter(|vhost| (1..=255).contains(&vhost.len()));
                self.vhost = vhost.ok_or("unsupported hostname in a URL, expected vhost:NAME")?.to_owned();
            }
            ("verify", ..) => {
                return Err(
                    "verify=verify_none is not supported, expected cacertfile with the peer's CA".into()
                );
            }
            ("cacertfile", _, Some(tls)) => tls.authorities = file(value),
            ("certfile", _, Some(tls)) => tls.certificate = file(value),
            ("keyfile", _, Some(tls)) => tls.key = file(value),
            ("server_name_indication", _, Some(tls)) => tls.server_name = Some(value),
            ("auth_mechanism", ..) => {
                return Err(
                    "unsupported auth_mechanism, expected plain, or external with amqps://".to_owned()
                );
            }
            ("cacertfile" | "certfile" | "keyfile" | "server_name_indication", _, None) => {
                return Err(format!("the URL parameter {name} is for TLS, expected amqps://"));
            }
            _ if HARMLESS.contains(&name) => {}
            _ => return Err(format!("the URL parameter '{name:.40}' is not supported")),
        }
        Ok(())
    }

    /// The files that a connect reads.
    pub fn files(&self) -> impl Iterator<Item = &PathBuf> {
        let of_tls = self.tls.iter().flat_map(|tls| [&tls.authorities, &tls.certificate, &tls.key]).flatten();
        of_tls
            .chain(&self.password)
            .filter_map(|it| if let Material::File(path) = it { Some(path) } else { None })
    }
}

/// The URL without its login and parameters.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Endpoint { host, port, vhost, .. } = self;
        let scheme = if self.tls.is_some() { "amqps" } else { "amqp" };
        let (open, close) = if host.contains(':') { ("[", "]") } else { ("", "") };
        write!(f, "{scheme}://{open}{host}{close}:{port}/{}", encoded(vhost))
    }
}

/// Checks a name or an IP address without brackets, and returns it in lower case.
pub(crate) fn checked_host(host: &str) -> Result<String, String> {
    if host.len() > 253 || !host.chars().all(|it| it.is_ascii_alphanumeric() || "-._:".contains(it)) {
        return Err(format!("a URL has an invalid host, {FORM}"));
    }
    Ok(host.to_ascii_lowercase())
}

pub(crate) fn encoded(text: &str) -> impl fmt::Display + '_ {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED)
}

fn decoded(text: &str) -> Result<String, String> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded.map(Into::into).map_err(|_| "a URL is not UTF-8 after percent-decoding".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_shown_without_its_login() {
        for (url, shown) in [
            ("amqp://ann:s%2Fcret@MQ.example", "amqp://mq.example:5672/%2F"),
            ("amqps://ann:s/cret", "a URL has an invalid port, expected a number from 1 to 65535"),
            (" amqps://[::1]:7/a%20b?heartbeat=3&verify=verify_peer", "amqps://[::1]:7/a%20b"),
            ("amqp:///shop", "amqp://:5672/shop"),
        ] {
            assert_eq!(Endpoint::parse(url).map_or_else(|error| error, |it| it.to_string()), shown);
        }
        let endpoint = Endpoint::parse("amqp://ann:s%2Fcr@t@h?heartbeat=3").unwrap();
        assert_eq!(endpoint.password, Some(Material::Text(Secret("s/cr@t".to_owned()))));
        assert_eq!((endpoint.user.as_deref(), endpoint.heartbeat), (Some("ann"), 3));
    }

    #[test]
    fn no_error_repeats_a_password() {
        let urls = [
            "a:marker@h",
            "amqp://a:1/marker@h",
            "amqp://a:1?marker@h",
            "amqp://a:marker",
            "http://a:marker@h",
        ];
        for url in
            urls.into_iter().chain(["amqps://h?password=marker", "amqps://a:marker@h?verify=verify_none"])
        {
            let error = Endpoint::parse(url).unwrap_err();
            assert!(!error.contains("marker"), "{error}");
        }
    }
}
