//! The HTTP client for object_store. It blocks the calling thread, which has nothing else to do.
//!
//! An error response becomes a [`Refusal`] without its body, because servers repeat keys and tokens there.

use crate::api::read_bytes;
use crate::backup::manifest::OBJECT_BYTES;
use http_body_util::BodyExt;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use std::time::Duration;
use ureq::Agent;
use ureq::http::{Method, Request, Response, StatusCode};
use ureq::tls::TlsConfig;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a server may be silent, or accept no data.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
const ERROR_BYTES: u64 = 64 << 10;
/// The only error code that means that an object does not exist.
pub(super) const NO_SUCH_KEY: &str = "NoSuchKey";

/// A response that is not a success.
#[derive(Debug, thiserror::Error)]
#[error("{host} responded with {status}{}", code.as_ref().map(|code| format!(" ({code})")).unwrap_or_default())]
pub(super) struct Refusal {
    host: String,
    pub(super) status: StatusCode,
    /// The error code of S3 or STS, such as `NoSuchBucket`.
    pub(super) code: Option<String>,
}

/// A request without a complete response.
#[derive(Debug, thiserror::Error)]
#[error("{host}: {cause}")]
pub(super) struct NoResponse {
    host: String,
    pub(super) cause: ureq::Error,
}

#[derive(Debug)]
pub(super) struct Connector(pub(super) TlsConfig);

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allows_http =
            options.get_config_value(&ClientConfigKey::AllowHttp).is_some_and(|it| it == "true");
        let config = Agent::config_builder()
            .https_only(!allows_http)
            .tls_config(self.0.clone())
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false)
            .timeout_resolve(Some(CONNECT_TIMEOUT))
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .timeout_per_read(Some(STALL_TIMEOUT))
            .timeout_per_write(Some(STALL_TIMEOUT))
            .timeout_global(Some(REQUEST_TIMEOUT));
        Ok(HttpClient::new(Client(config.build().new_agent())))
    }
}

#[derive(Debug)]
struct Client(Agent);

#[async_trait::async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let host = head.uri.host().unwrap_or_default().to_owned();
        let response = match head.method {
            Method::GET | Method::HEAD | Method::DELETE => self.0.run(Request::from_parts(head, ())),
            _ => self.0.run(Request::from_parts(head, &body[..])),
        };
        let no_response = |cause| {
            let is_permanent = match &cause {
                ureq::Error::Io(error) => error.kind() == std::io::ErrorKind::InvalidData,
                other => matches!(other, ureq::Error::BodyExceedsLimit(_) | ureq::Error::Rustls(_)),
            };
            HttpError::new(kind(!is_permanent), NoResponse { host: host.clone(), cause })
        };
        let (head, mut body) = response.map_err(no_response)?.into_parts();
        let status = head.status;
        if status.is_success() {
            return Ok(Response::from_parts(
                head,
                read_bytes(&mut body, OBJECT_BYTES).map_err(no_response)?.into(),
            ));
        }
        let code =
            error_code(&String::from_utf8_lossy(&read_bytes(&mut body, ERROR_BYTES).unwrap_or_default()));
        let is_transient = matches!(status.as_u16(), 408 | 409 | 429 | 500 | 502..=504)
            || code.as_deref() == Some("RequestTimeout")
            // A proxy without a route to the server also responds with 404.
            || (status == StatusCode::NOT_FOUND && !matches!(code.as_deref(), Some(NO_SUCH_KEY | "NoSuchBucket")));
        Err(HttpError::new(kind(is_transient), Refusal { host, status, code }))
    }
}

/// object_store repeats a request after an error of the kind `Request`. All requests of a backup may be repeated.
fn kind(is_transient: bool) -> HttpErrorKind {
    if is_transient { HttpErrorKind::Request } else { HttpErrorKind::Unknown }
}

fn error_code(body: &str) -> Option<String> {
    let (code, _) = body.split_once("<Code>")?.1.split_once("</Code>")?;
    (code.len() <= 64 && code.chars().all(|it| it.is_ascii_alphanumeric() || it == '.'))
        .then(|| code.to_owned())
}
