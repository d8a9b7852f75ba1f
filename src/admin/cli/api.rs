//! A client of a running broker's HTTP API, for the commands.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use clap::Args;
use fairlead_api::ErrorBody;
use fairlead_tls::TlsError;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::ffi::OsString;
use std::io::Read;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;
use ureq::config::Config;
use ureq::http::{Response, StatusCode, Uri};
use ureq::tls::{Certificate, TlsConfig};
use ureq::typestate::WithBody;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{DefaultConnector, NextTimeout};
use ureq::{Agent, Body, RequestBuilder};

/// The default address of a broker on this machine.
pub const DEFAULT_URL: &str = "http://127.0.0.1:15672";
/// The timeout for an answer.
const TIMEOUT: Duration = Duration::from_secs(40);
/// The timeout for a connection, including its TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// The largest answer, in bytes.
const ANSWER_BYTES: u64 = 1 << 30;
/// The environment variable for the password, for users who do not want it on the command line.
const PASSWORD: &str = "FAIRLEAD_PASSWORD";

/// The broker's URL and the credentials for it.
#[derive(Args, Clone, Debug)]
pub struct Target {
    /// The broker's HTTP or HTTPS URL [default: http://127.0.0.1:15672, or the local socket if there is no user]
    #[allow(clippy::doc_markdown, rustdoc::bare_urls, reason = "this is the help text")]
    #[arg(
        long,
        value_name = "URL",
        default_value = "",
        hide_default_value = true,
        env = "FAIRLEAD_URL",
        hide_env_values = true,
        global = true
    )]
    pub url: String,
    /// Log in as this user; the password can also be set in FAIRLEAD_PASSWORD
    #[arg(
        long,
        value_name = "NAME[:PASSWORD]",
        env = "FAIRLEAD_USER",
        hide_env_values = true,
        global = true
    )]
    pub user: Option<String>,
    /// For https: a PEM file with the CA certificates to trust [default: those of the OS]
    #[arg(long, value_name = "FILE", env = "FAIRLEAD_CACERT", global = true)]
    pub cacert: Option<OsString>,
}

impl Target {
    /// Without a URL and a user, this prefers the socket of a broker on this machine, where it needs no login.
    pub(crate) fn connect(&self, find_socket: crate::FindSocket<'_>) -> Result<Api, CtlError> {
        let is_unnamed = self.url.is_empty() && self.user.as_ref().is_none_or(String::is_empty);
        let socket = is_unnamed.then(find_socket).flatten().filter(|path| UnixStream::connect(path).is_ok());
        socket.map_or_else(|| Api::new(self), |path| Ok(Api::over_socket(path, TIMEOUT)))
    }
}

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum CtlError {
    /// The backup of a cluster has failed, for this reason.
    #[error("cannot create the backup: {0}")]
    Backup(String),
    /// A step of the kubectl plugin has failed.
    #[error("cannot {operation}: {reason}")]
    Plugin {
        /// The step, such as "list pods".
        operation: String,
        /// The cause.
        reason: String,
    },
    /// A user was given without a password.
    #[error("no password for the user {0:?}, expected --user NAME:PASSWORD, or the password in {PASSWORD}")]
    NoPassword(String),
    /// There are no authorities to trust.
    #[error(transparent)]
    Authorities(#[from] TlsError),
    /// Authorities were given for an address without TLS, where the password would go in clear.
    #[error("{0}: --cacert is given for a URL without TLS, expected --url https://HOST:PORT")]
    NotHttps(String),
    /// The TLS handshake failed.
    #[error(
        "{url}: {source}; check that --url is the broker's HTTPS URL and that --cacert contains its CA \
         certificate"
    )]
    Handshake {
        /// The address.
        url: String,
        /// The reason.
        source: std::io::Error,
    },
    /// A node was removed, but declaring its queues again has failed. The text is for standard output.
    #[error("some queues or bindings were not declared again")]
    NotRedeclared(String),
    /// A file that was named cannot be used.
    #[error("{}: {reason}", file.display())]
    File {
        /// The path of the file.
        file: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The broker did not answer, or not in HTTP.
    #[error("{url}: {source}; check that the broker is running and that --url is its HTTP URL")]
    Unreachable {
        /// The address.
        url: String,
        /// The reason.
        source: ureq::Error,
    },
    /// The broker refused.
    #[error("{reason} ({status} from {url})")]
    Refused {
        /// The address of the request.
        url: String,
        /// The HTTP status.
        status: StatusCode,
        /// The broker's explanation.
        reason: String,
    },
    /// The broker has answered, but the result is not the wanted one.
    #[error("{reason}")]
    Unmet {
        /// What is printed all the same.
        output: String,
        /// What is wrong.
        reason: String,
    },
    /// The answer does not come from this API.
    #[error("{url}: invalid response, expected JSON from the broker's API: {reason}")]
    Unexpected {
        /// The address of the request.
        url: String,
        /// What is wrong with the answer.
        reason: String,
    },
}

/// Encodes a name as one segment of an address, even if it contains a `/`.
pub fn segment(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// The method of a change, with its body.
#[derive(Clone, Copy)]
pub enum Method<'a> {
    Put(&'a Value),
    Patch(&'a Value),
    Post(&'a Value),
    Delete,
}

/// The HTTP API of one broker.
#[derive(Clone)]
pub struct Api {
    agent: Agent,
    base: String,
    /// The header `Authorization`, if there is a login.
    login: Option<String>,
}

impl Api {
    /// Creates a client for the broker at this URL. `http://` may be left out, and an empty URL counts as not
    /// given.
    ///
    /// # Errors
    /// There is a user without a password, or the authorities cannot be used.
    pub fn new(target: &Target) -> Result<Api, CtlError> {
        let password = std::env::var(PASSWORD).ok();
        let mut base = base(&target.url);
        let of_url = take_login(&mut base);
        let login = target.user.as_deref().filter(|user| !user.is_empty()).or(of_url.as_deref());
        let login = login.map(|user| authorization(user, password)).transpose()?;
        let cacert = target.cacert.as_ref().filter(|file| !file.is_empty()).map(Path::new);
        let authorities = if base.to_ascii_lowercase().starts_with("https://") {
            fairlead_tls::authorities(cacert)?
        } else if cacert.is_some() {
            return Err(CtlError::NotHttps(base));
        } else {
            Vec::new()
        };
        let config = Agent::config_builder()
            .timeout_global(Some(TIMEOUT))
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .http_status_as_error(false)
            .proxy(None)
            .tls_config(tls_config(&authorities));
        Ok(Api { agent: config.build().new_agent(), base, login })
    }

    /// A client for the broker behind a Unix socket.
    pub(crate) fn over_socket(path: PathBuf, timeout: Duration) -> Api {
        let config =
            Agent::config_builder().timeout_global(Some(timeout)).http_status_as_error(false).proxy(None);
        let agent = Agent::with_parts(
            config.build(),
            crate::socket::SocketConnector(path),
            DefaultResolver::default(),
        );
        Api { agent, base: base("127.0.0.1"), login: None }
    }

    /// The same client with another login.
    pub(crate) fn as_user(&self, name: &str, password: &str) -> Api {
        Api { login: authorization(&format!("{name}:{password}"), None).ok(), ..self.clone() }
    }

    /// The host and port of the broker's URL.
    pub(crate) fn authority(&self) -> &str {
        self.base.split('/').nth(2).unwrap_or_default()
    }

    /// The broker's URL with another host.
    pub(crate) fn url_on(&self, host: &str) -> String {
        let port = self.base.parse::<Uri>().ok().and_then(|uri| uri.port_u16());
        let authority = port.map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
        let url = self.base.strip_suffix("/api/").unwrap_or(&self.base);
        url.replacen(&format!("//{}", self.authority()), &format!("//{authority}"), 1)
    }

    /// A client for another broker, with the same login and CAs.
    pub(crate) fn at(&self, url: &str) -> Api {
        let mut base = base(url);
        take_login(&mut base);
        Api { base, ..self.clone() }
    }

    /// A client that connects to another host, but expects a certificate for the host of its URL.
    pub(crate) fn through(&self, host: &str) -> Api {
        let resolver = FixedHost(self.url_on(host));
        let agent = Agent::with_parts(self.agent.config().clone(), DefaultConnector::new(), resolver);
        Api { agent, ..self.clone() }
    }

    /// Reads a response of at most `most` bytes that is not JSON.
    pub(crate) fn get_bytes(&self, path: &str, most: u64) -> Result<Vec<u8>, CtlError> {
        let url = format!("{}{path}", self.base);
        let mut answer = accepted(&url, self.logged_in(self.agent.get(&url)).call())?;
        read_bytes(answer.body_mut(), most).map_err(|source| CtlError::Unreachable { url, source })
    }

    fn logged_in<T>(&self, request: RequestBuilder<T>) -> RequestBuilder<T> {
        match &self.login {
            Some(login) => request.header("authorization", login),
            None => request,
        }
    }

    /// Reads a list or an object.
    ///
    /// # Errors
    /// See [`CtlError`].
    pub fn get(&self, path: &str) -> Result<Value, CtlError> {
        let url = format!("{}{path}", self.base);
        let answer = read(&url, accepted(&url, self.logged_in(self.agent.get(&url)).call())?)?;
        if answer.is_array() || answer.is_object() {
            return Ok(answer);
        }
        Err(CtlError::Unexpected { url, reason: "a list was expected".to_owned() })
    }

    /// Reads a list from all nodes of a Fairlead cluster. Also returns the names of the nodes that did not respond.
    pub(crate) fn list_on_all_nodes(&self, path: &str) -> Result<(Vec<Value>, Option<String>), CtlError> {
        let url = format!("{}{path}?scope=cluster", self.base);
        let response = accepted(&url, self.logged_in(self.agent.get(&url)).call())?;
        let missing = response.headers().get("x-fairlead-missing-nodes");
        let missing = missing.map(|names| String::from_utf8_lossy(names.as_bytes()).into_owned());
        match read(&url, response)? {
            Value::Array(rows) => Ok((rows, missing)),
            _ => Err(CtlError::Unexpected { url, reason: "a list was expected".to_owned() }),
        }
    }

    /// Deletes something. Returns the broker's answer; null if it is empty.
    ///
    /// # Errors
    /// See [`CtlError`].
    pub fn delete(&self, path: &str) -> Result<Value, CtlError> {
        let url = format!("{}{path}", self.base);
        let answer = accepted(&url, self.logged_in(self.agent.delete(&url)).call())?;
        if answer.status() == StatusCode::NO_CONTENT { Ok(Value::Null) } else { read(&url, answer) }
    }

    /// Posts a request, and returns the broker's answer.
    ///
    /// # Errors
    /// See [`CtlError`].
    pub fn post(&self, path: &str, body: &Value) -> Result<Value, CtlError> {
        let url = format!("{}{path}", self.base);
        let request = self.logged_in(self.agent.post(&url)).header("content-type", "application/json");
        let response = accepted(&url, request.send(body.to_string()))?;
        if response.status() == StatusCode::NO_CONTENT { Ok(Value::Null) } else { read(&url, response) }
    }

    /// Starts a long operation, and returns its last state. `watch` sees each state while the operation runs.
    pub(crate) fn run_to_end(
        &self,
        path: &str,
        request: &Value,
        mut watch: impl FnMut(&Value),
    ) -> Result<Value, CtlError> {
        const POLL_EVERY: Duration = Duration::from_millis(100);
        let mut state = self.post(path, request)?;
        while state["state"] == "running" {
            watch(&state);
            std::thread::sleep(POLL_EVERY);
            state = self.get(path)?;
        }
        Ok(state)
    }

    /// Creates or changes something. Returns whether it is new.
    ///
    /// # Errors
    /// See [`CtlError`].
    pub fn put(&self, path: &str, body: &Value) -> Result<bool, CtlError> {
        let url = format!("{}{path}", self.base);
        let request = self.logged_in(self.agent.put(&url)).header("content-type", "application/json");
        Ok(accepted(&url, request.send(body.to_string()))?.status() == StatusCode::CREATED)
    }

    /// Sends a `PATCH`.
    pub(crate) fn patch(&self, path: &str, body: &Value) -> Result<Value, CtlError> {
        self.change(Method::Patch(body), path).map(|(_, response)| response)
    }

    /// Sends a change that has a preview, and asks for that preview. Returns the status and the response, which is null
    /// if it is empty.
    pub(crate) fn change(&self, method: Method<'_>, path: &str) -> Result<(StatusCode, Value), CtlError> {
        const PREFERENCE: &str = "return=representation";
        let url = format!("{}{path}", self.base);
        let send = |request: RequestBuilder<WithBody>, body: &Value| {
            let request = self.logged_in(request).header("prefer", PREFERENCE);
            request.header("content-type", "application/json").send(body.to_string())
        };
        let response = match method {
            Method::Put(body) => send(self.agent.put(&url), body),
            Method::Patch(body) => send(self.agent.patch(&url), body),
            Method::Post(body) => send(self.agent.post(&url), body),
            Method::Delete => self.logged_in(self.agent.delete(&url)).header("prefer", PREFERENCE).call(),
        };
        let response = accepted(&url, response)?;
        let status = response.status();
        Ok((status, if status == StatusCode::NO_CONTENT { Value::Null } else { read(&url, response)? }))
    }

    /// Reads a response as `T`. The caller keeps the JSON, so that `--json` also prints the fields that `T` lacks.
    pub(crate) fn parse<T: DeserializeOwned>(&self, response: &Value) -> Result<T, CtlError> {
        T::deserialize(response).map_err(|error| self.unexpected(&error.to_string()))
    }

    /// The error for an answer that does not come from this API.
    pub fn unexpected(&self, reason: &str) -> CtlError {
        CtlError::Unexpected { url: self.base.clone(), reason: reason.to_owned() }
    }
}

/// Resolves every URL as if it were this one.
#[derive(Debug)]
struct FixedHost(String);

impl Resolver for FixedHost {
    fn resolve(
        &self,
        _: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let uri = self.0.parse().map_err(|_| ureq::Error::BadUri(self.0.clone()))?;
        DefaultResolver::default().resolve(&uri, config, timeout)
    }
}

/// TLS that trusts these CA certificates.
pub(crate) fn tls_config(authorities: &[impl AsRef<[u8]>]) -> TlsConfig {
    TlsConfig::builder()
        .unversioned_rustls_crypto_provider(fairlead_tls::provider())
        .root_certs(authorities.iter().map(|der| Certificate::from_der(der.as_ref()).to_owned()).into())
        .build()
}

/// Reads a body of at most `most` bytes, and allocates no more than its length if that is known.
pub(crate) fn read_bytes(body: &mut Body, most: u64) -> Result<Vec<u8>, ureq::Error> {
    let mut bytes = Vec::with_capacity(body.content_length().unwrap_or(0).min(most) as usize);
    // The reader fails as soon as it reaches its limit, even at the end of the body.
    body.with_config().limit(most + 1).reader().read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The beginning of all addresses of the API.
fn base(url: &str) -> String {
    let url = match url.trim_end_matches('/') {
        "" => DEFAULT_URL.to_owned(),
        url if url.contains("://") => url.to_owned(),
        address => format!("http://{address}"),
    };
    format!("{url}/api/")
}

/// Takes `NAME:PASSWORD@` out of an address, because errors repeat the address.
fn take_login(url: &mut String) -> Option<String> {
    let (scheme, rest) = url.split_once("://")?;
    let (login, _) = rest.split('/').next()?.rsplit_once('@')?;
    let login = login.to_owned();
    *url = format!("{scheme}://{}", &rest[login.len() + 1..]);
    Some(login)
}

/// The header for the login `NAME[:PASSWORD]`. Spec: RFC 7617, clause 2.
fn authorization(user: &str, password: Option<String>) -> Result<String, CtlError> {
    let login = match (user.contains(':'), password) {
        (true, _) => user.to_owned(),
        (false, Some(password)) => format!("{user}:{password}"),
        (false, None) => return Err(CtlError::NoPassword(user.to_owned())),
    };
    Ok(format!("Basic {}", BASE64.encode(login)))
}

/// Reads the JSON of an answer.
fn read(url: &str, mut answer: Response<Body>) -> Result<Value, CtlError> {
    let unexpected = |reason: String| CtlError::Unexpected { url: url.to_owned(), reason };
    let text = answer.body_mut().with_config().limit(ANSWER_BYTES).read_to_string();
    let text = text.map_err(|error| unexpected(error.to_string()))?;
    if text.is_empty() && answer.status() == StatusCode::CREATED {
        return Ok(Value::Null);
    }
    serde_json::from_str(&text).map_err(|error| unexpected(error.to_string()))
}

/// Returns the answer, or the broker's refusal as an error.
fn accepted(url: &str, answer: Result<Response<Body>, ureq::Error>) -> Result<Response<Body>, CtlError> {
    let mut answer = answer.map_err(|error| match error {
        ureq::Error::Io(source) if source.kind() == std::io::ErrorKind::InvalidData => {
            CtlError::Handshake { url: url.to_owned(), source }
        }
        source => CtlError::Unreachable { url: url.to_owned(), source },
    })?;
    let status = answer.status();
    if status.is_success() {
        return Ok(answer);
    }
    let text = answer.body_mut().with_config().limit(64 * 1024).read_to_string().unwrap_or_default();
    let mut reason = serde_json::from_str::<ErrorBody>(&text).map_or(text, |body| body.reason);
    if status == StatusCode::UNAUTHORIZED {
        reason += "; set the credentials with --user or FAIRLEAD_USER";
    }
    Err(CtlError::Refused { url: url.to_owned(), status, reason })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_without_a_scheme_is_of_http_and_an_empty_one_is_not_given() {
        for (url, base) in [
            ("", "http://127.0.0.1:15672/api/"),
            ("/", "http://127.0.0.1:15672/api/"),
            ("broker:8080", "http://broker:8080/api/"),
            ("[::1]:15672/", "http://[::1]:15672/api/"),
            ("http://broker/", "http://broker/api/"),
            ("https://broker", "https://broker/api/"),
        ] {
            assert_eq!(super::base(url), base, "{url}");
        }
    }

    #[test]
    fn another_host_gets_the_scheme_port_and_path_of_the_url() {
        for (url, expected) in [
            ("http://ann:secret@mq:15672", "http://[::1]:15672"),
            ("[::2]:8080", "http://[::1]:8080"),
            ("http://mq/prefix/", "http://[::1]/prefix"),
        ] {
            let api = Api::new(&Target { url: url.into(), user: None, cacert: None }).unwrap();
            assert_eq!(api.url_on("[::1]"), expected);
        }
    }

    #[test]
    fn authorities_need_https_and_a_file() {
        let api = |url: &str, file: &str| {
            Api::new(&Target { url: url.into(), user: None, cacert: Some(file.into()) })
        };
        assert!(matches!(api("broker:15671", "ca.pem"), Err(CtlError::NotHttps(_))));
        assert!(matches!(api("https://broker", "missing.pem"), Err(CtlError::Authorities(_))));
        assert!(api("broker", "").is_ok());
    }

    #[test]
    fn a_password_may_come_from_elsewhere_but_is_required() {
        let header = |user, password: Option<&str>| authorization(user, password.map(str::to_owned));
        assert_eq!(header("ann:a:b", None).unwrap(), "Basic YW5uOmE6Yg==");
        assert_eq!(header("ann:a:b", Some("other")).unwrap(), "Basic YW5uOmE6Yg==");
        assert_eq!(header("ann", Some("a:b")).unwrap(), "Basic YW5uOmE6Yg==");
        assert!(header("ann", None).unwrap_err().to_string().contains("FAIRLEAD_PASSWORD"));
    }
}
