//! A client for the part of the broker's HTTP API that the operator uses. Responses are typed, and have a
//! timeout and a size limit.
//!
//! `found` has the types of the responses, apart from those in `fairlead_api` that have no free-form fields.

mod found;

pub use found::*;

use crate::error::Error;
use crate::silence::Silence;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use fairlead_api::ErrorBody;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{Builder, Client};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard, OnceCell};
use tokio::time::Instant;

/// The longest time for a request and its answer.
const TIMEOUT: Duration = Duration::from_secs(10);
/// A request that fails after so long has met silence, and not a refusal.
const SILENT_AFTER: Duration = Duration::from_secs(2);
/// The largest answer, in bytes. If a list is longer, its objects are read one by one.
const ANSWER_BYTES: usize = 4 << 20;
/// Only one answer of each broker at a time is read beyond this many bytes.
const SMALL_ANSWER_BYTES: usize = 256 << 10;
/// The characters that are not escaped in an address. All others are, even the `/` in a name.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// A client of a broker's HTTP API, with its login.
#[derive(Clone)]
pub struct BrokerClient {
    silence: Arc<Silence>,
    transport: Transport,
    address: String,
    login: HeaderValue,
    /// Set once the broker has reported a supported version.
    supported: Arc<OnceCell<()>>,
    locks: Arc<Locks>,
}

/// The locks that all clients of one BrokerCluster share. They are granted in the order of arrival, and every request
/// has a timeout, so no caller waits for ever.
#[derive(Default)]
pub struct Locks {
    removal: Mutex<()>,
    large_answer: Mutex<()>,
}

#[derive(Clone)]
enum Transport {
    Plain(Client<HttpConnector, Full<Bytes>>),
    Tls(Client<HttpsConnector<HttpConnector>, Full<Bytes>>),
}

/// The result of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteResult {
    /// The object was created.
    Created,
    /// The object existed, and now is as requested.
    Updated,
}

/// The result of a read.
#[derive(Debug)]
pub enum ReadResult<T> {
    /// The object or list.
    Found(T),
    /// The object does not exist.
    Missing,
    /// The object or list is too large for one answer.
    TooLarge,
}

#[derive(Deserialize)]
struct Previewed {
    preview: FoundPreview,
}

#[derive(Deserialize)]
struct Page<T> {
    items: Vec<T>,
    page_count: usize,
}

/// Joins parts to a path. Each part may contain any character.
pub fn path(parts: &[&str]) -> String {
    parts.iter().map(|part| format!("/{}", utf8_percent_encode(part, ESCAPED))).collect()
}

/// Appends `NAME=VALUE` to a path that may already have a query.
pub fn with_parameter(path: &str, parameter: &str) -> String {
    format!("{path}{}{parameter}", if path.contains('?') { '&' } else { '?' })
}

impl BrokerClient {
    /// Creates a client for the broker at HOST:PORT.
    ///
    /// # Errors
    /// None in practice: a login in base64 always fits a header.
    pub fn new(address: String, user: &str, password: &str) -> Result<Self, Error> {
        let login = format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")));
        let mut login = HeaderValue::try_from(login).map_err(|error| Error::Login(error.to_string()))?;
        login.set_sensitive(true);
        Ok(Self {
            transport: Transport::Plain(pool().build(connector())),
            address,
            login,
            silence: Arc::default(),
            supported: Arc::default(),
            locks: Arc::default(),
        })
    }

    /// Shares what is known about its address with earlier clients.
    pub fn with_silence(self, silence: Arc<Silence>) -> Self {
        Self { silence, ..self }
    }

    /// Shares its locks with the other clients of the same cluster.
    pub fn with_locks(self, locks: Arc<Locks>) -> Self {
        Self { locks, ..self }
    }

    /// Excludes the other changes that may remove messages, until the result is dropped.
    pub async fn lock_removals(&self) -> MutexGuard<'_, ()> {
        self.locks.removal.lock().await
    }

    /// Lets it speak https.
    pub fn with_tls(self, config: rustls::ClientConfig) -> Self {
        let mut connector = connector();
        connector.enforce_http(false);
        Self { transport: Transport::Tls(pool().build(HttpsConnector::from((connector, config)))), ..self }
    }

    /// Reads an object or a list.
    ///
    /// # Errors
    /// When the broker does not answer, refuses, or answers something else than `T`.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<ReadResult<T>, Error> {
        let (status, body) = match self.send(Method::GET, path, None).await {
            Ok(Some(answer)) => answer,
            Ok(None) => return Ok(ReadResult::TooLarge),
            Err(error) => return Err(error),
        };
        match self.check_status(status, &body) {
            Ok(_) => serde_json::from_slice(&body)
                .map(ReadResult::Found)
                .map_err(|error| self.unreachable(format!("unexpected response from {path}: {error}"))),
            Err(Error::Missing(_)) => Ok(ReadResult::Missing),
            Err(error) => Err(error),
        }
    }

    /// Reads a list of everybody's objects. Returns `None` if it is missing, too long or unreadable. Callers then ask for
    /// single objects, so that one unusual object does not affect the others.
    ///
    /// # Errors
    /// When the broker does not answer, or refuses.
    pub async fn shared_list<T: DeserializeOwned>(&self, path: &str) -> Result<Option<Vec<T>>, Error> {
        let Some((status, body)) = self.send(Method::GET, path, None).await? else { return Ok(None) };
        match self.check_status(status, &body) {
            Ok(_) => Ok(serde_json::from_slice(&body)
                .inspect_err(
                    |error| tracing::warn!(%error, address = %self.address, path, "cannot read a list"),
                )
                .ok()),
            Err(Error::Missing(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads a list, which is empty if it does not exist.
    ///
    /// # Errors
    /// Those of [`Self::get`], or the list is too long.
    pub async fn list<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>, Error> {
        Ok(self.find(path).await?.unwrap_or_default())
    }

    /// Reads the wanted items of a list of any length.
    ///
    /// # Errors
    /// Those of [`Self::get`].
    pub async fn search<T: DeserializeOwned>(
        &self,
        path: &str,
        is_wanted: impl Fn(&T) -> bool,
    ) -> Result<Vec<T>, Error> {
        let mut found = Vec::new();
        for number in 1.. {
            let path = with_parameter(path, &format!("page={number}&page_size=500"));
            let Some(Page { items, page_count }) = self.find(&path).await? else { break };
            found.extend(items.into_iter().filter(&is_wanted));
            if number >= page_count {
                break;
            }
        }
        Ok(found)
    }

    /// Reads an object, if it exists.
    ///
    /// # Errors
    /// Those of [`Self::get`], or the object is too large.
    pub async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Error> {
        match self.get(path).await? {
            ReadResult::Found(found) => Ok(Some(found)),
            ReadResult::Missing => Ok(None),
            ReadResult::TooLarge => {
                Err(Error::Refused(format!("cannot read {path}: the response is too large")))
            }
        }
    }

    /// Reads the result of a health check, whether it has passed or not. Returns `None` for any other response.
    ///
    /// # Errors
    /// When the broker does not answer.
    pub async fn check<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Error> {
        let answer = self.send(Method::GET, path, None).await?;
        let result =
            answer.filter(|(status, _)| matches!(*status, StatusCode::OK | StatusCode::SERVICE_UNAVAILABLE));
        Ok(result.and_then(|(_, body)| serde_json::from_slice(&body).ok()))
    }

    /// Creates or changes an object.
    ///
    /// # Errors
    /// When the broker does not answer, or refuses.
    pub async fn put(&self, path: &str, body: &Value) -> Result<WriteResult, Error> {
        self.write(Method::PUT, path, Some(body)).await
    }

    /// Changes a part of an object.
    ///
    /// # Errors
    /// When the broker does not answer, or refuses.
    pub async fn patch(&self, path: &str, body: &Value) -> Result<(), Error> {
        self.write(Method::PATCH, path, Some(body)).await.map(drop)
    }

    /// Adds an object.
    ///
    /// # Errors
    /// When the broker does not answer, or refuses.
    pub async fn post(&self, path: &str, body: &Value) -> Result<WriteResult, Error> {
        self.write(Method::POST, path, Some(body)).await
    }

    /// Requests an action that has no body, such as pausing a bridge.
    ///
    /// # Errors
    /// When the broker does not answer, or refuses.
    pub async fn trigger(&self, path: &str) -> Result<(), Error> {
        self.write(Method::POST, path, None).await.map(drop)
    }

    /// Deletes an object. It is no error if it does not exist.
    ///
    /// # Errors
    /// When the broker does not answer, or refuses.
    pub async fn delete(&self, path: &str) -> Result<(), Error> {
        match self.write(Method::DELETE, path, None).await {
            Ok(_) | Err(Error::Missing(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Previews a request.
    ///
    /// # Errors
    /// When the broker does not answer, or refuses.
    pub async fn dry_run(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<FoundPreview, Error> {
        self.supported.get_or_try_init(|| self.check_version()).await?;
        let answer = self.send(method, &with_parameter(path, "dry_run=true"), body).await?;
        let (status, body) =
            answer.ok_or_else(|| Error::Refused(format!("the preview of {path} is too large")))?;
        self.check_status(status, &body)?;
        serde_json::from_slice(&body)
            .map(|Previewed { preview }| preview)
            .map_err(|error| Error::Refused(format!("invalid preview of {path}: {error}")))
    }

    /// Refuses an unsupported broker, which may ignore `dry_run` and execute the request.
    async fn check_version(&self) -> Result<(), Error> {
        match self.find("/api/overview").await? {
            Some(Overview { product_version }) if product_version.starts_with("0.") => {
                Err(Error::Refused(format!(
                    "the broker's version {product_version} is not supported; update spec.image of its BrokerCluster"
                )))
            }
            _ => Ok(()),
        }
    }

    async fn write(&self, method: Method, path: &str, body: Option<&Value>) -> Result<WriteResult, Error> {
        let answer = self.send(method, path, body).await?;
        let (status, body) =
            answer.ok_or_else(|| self.unreachable(format!("the response from {path} is too large")))?;
        self.check_status(status, &body)
    }

    /// Sends a request, unless the broker is known to be silent.
    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Option<(StatusCode, Bytes)>, Error> {
        if let Some(reason) = self.silence.reason() {
            return Err(self.unreachable(reason));
        }
        let began = Instant::now();
        let answer = self.exchange(method, path, body).await;
        if let Err(Error::Unreachable { words, .. }) = &answer
            && began.elapsed() >= SILENT_AFTER
        {
            let client = self.clone();
            self.silence.begin(words.clone(), move || client.clone().times_out());
        }
        answer
    }

    async fn times_out(self) -> bool {
        let began = Instant::now();
        self.exchange(Method::GET, "/health/live", None).await.is_err() && began.elapsed() >= SILENT_AFTER
    }

    /// Sends a request and reads the answer; `None` if the answer is too long.
    async fn exchange(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Option<(StatusCode, Bytes)>, Error> {
        let content = body.map(|body| Bytes::from(body.to_string())).unwrap_or_default();
        let scheme = match self.transport {
            Transport::Plain(_) => "http",
            Transport::Tls(_) => "https",
        };
        let request = Request::builder()
            .method(method)
            .uri(format!("{scheme}://{}{path}", self.address))
            .header(AUTHORIZATION, self.login.clone())
            .header(CONTENT_TYPE, HeaderValue::from_static("application/json"))
            .body(Full::new(content))
            .map_err(|error| self.unreachable(error.to_string()))?;
        let exchange = async {
            let answer = match &self.transport {
                Transport::Plain(client) => client.request(request),
                Transport::Tls(client) => client.request(request),
            };
            let answer = answer.await.map_err(|error| self.unreachable(chain(&error)))?;
            let status = answer.status();
            let mut body = Limited::new(answer.into_body(), ANSWER_BYTES);
            let (mut text, mut turn) = (Vec::new(), None);
            while let Some(frame) = body.frame().await {
                match frame {
                    Ok(frame) => text.extend_from_slice(&frame.into_data().unwrap_or_default()),
                    Err(error) if error.is::<http_body_util::LengthLimitError>() => return Ok(None),
                    Err(error) => return Err(self.unreachable(error.to_string())),
                }
                // Callers parse the text before they yield, so large texts cannot pile up.
                if text.len() > SMALL_ANSWER_BYTES && turn.is_none() {
                    turn = Some(self.locks.large_answer.lock().await);
                }
            }
            Ok(Some((status, Bytes::from(text))))
        };
        match tokio::time::timeout(TIMEOUT, exchange).await {
            Ok(answer) => answer,
            Err(_) => {
                Err(self.unreachable(format!("no response from {path} within {} s", TIMEOUT.as_secs())))
            }
        }
    }

    fn check_status(&self, status: StatusCode, body: &[u8]) -> Result<WriteResult, Error> {
        let reason = || match serde_json::from_slice::<ErrorBody>(body) {
            Ok(refusal) => refusal.reason,
            Err(_) => status.to_string(),
        };
        match status {
            StatusCode::CREATED => Ok(WriteResult::Created),
            status if status.is_success() => Ok(WriteResult::Updated),
            // The broker answers with "too many requests" after too many wrong logins.
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::TOO_MANY_REQUESTS => {
                Err(Error::Login(reason()))
            }
            StatusCode::NOT_FOUND => Err(Error::Missing(reason())),
            status if status.is_client_error() => Err(Error::Refused(reason())),
            _ if serde_json::from_slice::<ErrorBody>(body).is_ok_and(|it| it.error == "unavailable") => {
                Err(Error::Unavailable(reason()))
            }
            _ => Err(self.unreachable(reason())),
        }
    }

    fn unreachable(&self, words: String) -> Error {
        Error::Unreachable { address: self.address.clone(), words }
    }
}

fn connector() -> HttpConnector {
    let mut connector = HttpConnector::new();
    connector.set_connect_timeout(Some(TIMEOUT / 4));
    connector
}

fn pool() -> Builder {
    let mut builder = Client::builder(TokioExecutor::new());
    builder.pool_timer(TokioTimer::new()).pool_idle_timeout(TIMEOUT * 6).pool_max_idle_per_host(4);
    builder
}

/// The last cause of an error. The error itself often says only "client error".
fn chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.last().map_or_else(|| error.to_string(), ToString::to_string)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_unsupported_broker_gets_no_dry_run() {
        let router = axum::Router::new().fallback(async |uri: http::Uri| {
            assert_eq!(uri.path(), "/api/overview");
            r#"{"product_version": "0.1.0"}"#
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = BrokerClient::new(listener.local_addr().unwrap().to_string(), "a", "b").unwrap();
        tokio::spawn(async { axum::serve(listener, router).await.unwrap() });
        let error = client.dry_run(Method::DELETE, "/api/queues/%2F/q", None).await.err().unwrap();
        assert!(error.to_string().contains("version 0.1.0 is not supported"), "{error}");
    }

    #[test]
    fn names_are_escaped_and_their_slashes_too() {
        assert_eq!(path(&["api", "queues", "/", "a b/ü~"]), "/api/queues/%2F/a%20b%2F%C3%BC~");
    }
}
