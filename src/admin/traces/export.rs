//! Sends finished spans to an OTLP receiver, as protobuf over HTTP.
//!
//! Connections put spans into a queue and never wait. One thread sends them, and retries transient failures
//! for a while. Spans that do not fit into the queue or that the receiver rejects are dropped and counted.

use crate::Settings;
use opentelemetry::{Context, KeyValue};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use opentelemetry_proto::transform::trace::tonic::group_spans_by_resource_and_scope;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{Span, SpanData, SpanProcessor};
use prost::Message;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, SyncSender};
use std::time::{Duration, Instant};
use ureq::Agent;
use ureq::http::Uri;

/// Where a receiver takes traces, below its address.
const PATH: &str = "/v1/traces";
/// The most spans that wait to be sent.
const QUEUE_SPANS: usize = 8192;
/// The most spans in a request.
const REQUEST_SPANS: usize = 512;
/// How long spans collect after the queue was empty.
const PAUSE: Duration = Duration::from_millis(200);
/// How long a request may take.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The most bytes of an answer that are read.
const ANSWER_BYTES: u64 = 64 * 1024;
/// How long a process that ends waits for its last spans.
const PATIENCE: Duration = Duration::from_secs(1);
/// The least time between two log lines about lost spans.
const LOG_EVERY: Duration = Duration::from_secs(60);

/// How long a request is repeated, and the first pause. The pause doubles unless the receiver names one.
const RETRY_TIME: Duration = Duration::from_secs(30);
const FIRST_RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The statuses after which a request is repeated. Spec: OTLP, "Retryable Response Codes".
const RETRYABLE: [u16; 4] = [429, 502, 503, 504];

/// Spans that were lost since the process started.
static LOST: AtomicU64 = AtomicU64::new(0);

/// The number of spans that were lost since the process started.
pub fn lost_spans() -> u64 {
    LOST.load(Relaxed)
}

/// Whether `text` has the form `http://HOST[:PORT][/PATH]`.
#[must_use]
pub fn is_endpoint(text: &str) -> bool {
    let Ok(uri) = text.parse::<Uri>() else { return false };
    let Some(authority) = uri.authority() else { return false };
    uri.scheme_str() == Some("http")
        && !text.contains(['@', '?', '#'])
        && !authority.host().is_empty()
        && (authority.as_str() == authority.host() || authority.port_u16().is_some_and(|port| port != 0))
}

/// Takes the spans that end.
#[derive(Debug)]
pub(crate) struct Queue {
    spans: SyncSender<Box<SpanData>>,
}

impl SpanProcessor for Queue {
    fn on_start(&self, _: &mut Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        if self.spans.try_send(Box::new(span)).is_err() {
            LOST.fetch_add(1, Relaxed);
        }
    }

    // The SDK's provider lives as long as the process, and calls neither of these: see `Export::finish`.
    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

/// The thread that sends spans.
#[derive(Debug)]
pub struct Export {
    /// The thread stops when this is dropped.
    running: Sender<()>,
    /// The thread drops the other end when it has stopped.
    stopped: Receiver<()>,
}

impl Export {
    pub(crate) fn start(settings: &Settings) -> io::Result<(Export, Queue)> {
        let (spans, queued) = mpsc::sync_channel(QUEUE_SPANS);
        let ((running, stop), (alive, stopped)) = (mpsc::channel(), mpsc::channel());
        let mut client = Client::new(settings, stop);
        let queue = Queue { spans };
        std::thread::Builder::new().name("traces".to_owned()).spawn(move || {
            while client.pause(PAUSE) {
                client.send_all(&queued);
            }
            client.send_all(&queued);
            drop(alive);
        })?;
        Ok((Export { running, stopped }, queue))
    }

    /// Sends the spans that have ended, and waits at most a second for that.
    pub fn finish(self) {
        drop(self.running);
        if self.stopped.recv_timeout(PATIENCE) == Err(RecvTimeoutError::Timeout) {
            tracing::warn!("the last spans were dropped: the trace receiver did not respond");
        }
    }
}

/// Why spans were not taken.
struct Failure {
    reason: String,
    /// The number of rejected spans, if the receiver has taken the others.
    rejected: Option<u64>,
    is_retryable: bool,
    retry_after: Option<Duration>,
}

struct Client {
    agent: Agent,
    url: String,
    resource: ResourceAttributesWithSchema,
    stop: Receiver<()>,
    /// The number of lost spans that the log has told.
    logged_losses: u64,
    /// Why a request failed since the last log line, if one did.
    failure: Option<String>,
    logged: Option<Instant>,
}

/// The attributes of `OTEL_RESOURCE_ATTRIBUTES`. The SDK reads them too, but does not decode them.
fn attributes_of_environment() -> Vec<KeyValue> {
    let text = std::env::var("OTEL_RESOURCE_ATTRIBUTES").unwrap_or_default();
    let decoded =
        |text: &str| percent_encoding::percent_decode_str(text.trim()).decode_utf8_lossy().into_owned();
    text.split(',')
        .filter_map(|pair| pair.split_once('='))
        .map(|(key, value)| KeyValue::new(key.trim().to_owned(), decoded(value)))
        .collect()
}

impl Client {
    fn new(settings: &Settings, stop: Receiver<()>) -> Client {
        // Spans go to the configured address and to no other.
        let agent = Agent::config_builder()
            .timeout_global(Some(TIMEOUT))
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false);
        let resource = Resource::builder()
            .with_attributes(attributes_of_environment())
            .with_service_name(settings.service_name.clone())
            .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")));
        Client {
            agent: agent.build().into(),
            url: format!("{}{PATH}", settings.endpoint.trim_end_matches('/').trim_end_matches(PATH)),
            resource: (&resource.build()).into(),
            stop,
            logged_losses: 0,
            failure: None,
            logged: None,
        }
    }

    /// Waits. Returns false if the process is ending.
    fn pause(&self, time: Duration) -> bool {
        self.stop.recv_timeout(time) == Err(RecvTimeoutError::Timeout)
    }

    fn send_all(&mut self, queued: &Receiver<Box<SpanData>>) {
        loop {
            let spans: Vec<SpanData> = queued.try_iter().take(REQUEST_SPANS).map(|span| *span).collect();
            let count = spans.len();
            if count > 0
                && let Err(failure) = self.send_with_retries(spans)
            {
                LOST.fetch_add(failure.rejected.unwrap_or(u64::MAX).min(count as u64), Relaxed);
                self.failure = Some(failure.reason);
                // Encoding the other spans for an unavailable receiver would only delay the shutdown.
                if failure.is_retryable && !self.pause(Duration::ZERO) {
                    LOST.fetch_add(queued.try_iter().count() as u64, Relaxed);
                }
            }
            self.log_losses();
            if count < REQUEST_SPANS {
                return;
            }
        }
    }

    fn send_with_retries(&mut self, spans: Vec<SpanData>) -> Result<(), Failure> {
        let resource_spans = group_spans_by_resource_and_scope(spans, &self.resource);
        let body = ExportTraceServiceRequest { resource_spans }.encode_to_vec();
        let (began, mut backoff) = (Instant::now(), FIRST_RETRY_PAUSE);
        loop {
            let Err(failure) = self.send(&body) else { return Ok(()) };
            let pause = failure.retry_after.unwrap_or(backoff).max(FIRST_RETRY_PAUSE);
            if !failure.is_retryable
                || pause > RETRY_TIME.saturating_sub(began.elapsed())
                || !self.pause(pause)
            {
                return Err(failure);
            }
            // The queue may overflow meanwhile.
            self.failure = Some(failure.reason);
            self.log_losses();
            backoff = (backoff * 2).min(TIMEOUT);
        }
    }

    fn send(&self, body: &[u8]) -> Result<(), Failure> {
        let failure =
            |reason, is_retryable| Failure { reason, rejected: None, is_retryable, retry_after: None };
        let answer = self.agent.post(&self.url).content_type("application/x-protobuf").send(body);
        let mut answer = answer.map_err(|error| failure(error.to_string(), true))?;
        // The connection is used again only if the answer was read.
        let content = answer.body_mut().with_config().limit(ANSWER_BYTES).read_to_vec().unwrap_or_default();
        let status = answer.status();
        if !status.is_success() {
            let seconds = answer.headers().get("retry-after").and_then(|it| it.to_str().ok()?.parse().ok());
            let reason = format!("http status: {}", status.as_u16());
            return Err(Failure {
                retry_after: seconds.map(Duration::from_secs),
                ..failure(reason, RETRYABLE.contains(&status.as_u16()))
            });
        }
        let partial = ExportTraceServiceResponse::decode(&content[..]).ok().and_then(|it| it.partial_success);
        partial.filter(|it| it.rejected_spans > 0).map_or(Ok(()), |it| {
            let reason = format!("the trace receiver rejected the spans: {:.300}", it.error_message);
            Err(Failure { rejected: Some(it.rejected_spans.unsigned_abs()), ..failure(reason, false) })
        })
    }

    fn log_losses(&mut self) {
        let spans = lost_spans() - self.logged_losses;
        if spans == 0 || self.logged.is_some_and(|logged| logged.elapsed() < LOG_EVERY) {
            return;
        }
        (self.logged, self.logged_losses) = (Some(Instant::now()), self.logged_losses + spans);
        let why = self.failure.take().unwrap_or_else(|| "the export queue is full".to_owned());
        tracing::warn!(spans, url = self.url, why, "spans were dropped");
    }
}
