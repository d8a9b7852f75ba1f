//! Sends spans that have ended to an OTLP receiver, as protobuf over HTTP.
//!
//! Connections put them into a queue and never wait. One thread sends them. What does not fit into the queue,
//! and what the receiver does not take, is lost, and the log says so.

use crate::Settings;
use opentelemetry::{Context, KeyValue};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use opentelemetry_proto::transform::trace::tonic::group_spans_by_resource_and_scope;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{Span, SpanData, SpanProcessor};
use prost::Message;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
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
    lost: Arc<AtomicUsize>,
}

impl SpanProcessor for Queue {
    fn on_start(&self, _: &mut Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        if self.spans.try_send(Box::new(span)).is_err() {
            self.lost.fetch_add(1, Relaxed);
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
        let mut client = Client::new(settings);
        let queue = Queue { spans, lost: Arc::clone(&client.lost) };
        std::thread::Builder::new().name("traces".to_owned()).spawn(move || {
            while stop.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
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
            tracing::warn!("the last spans are lost: their receiver has not answered");
        }
    }
}

struct Client {
    agent: Agent,
    url: String,
    resource: ResourceAttributesWithSchema,
    /// Spans that were lost since the last log line.
    lost: Arc<AtomicUsize>,
    /// Why a request failed since then, if one did.
    failure: Option<ureq::Error>,
    logged: Option<Instant>,
}

impl Client {
    fn new(settings: &Settings) -> Client {
        // Spans go to the configured address and to no other.
        let agent = Agent::config_builder().timeout_global(Some(TIMEOUT)).proxy(None).max_redirects(0);
        let resource = Resource::builder()
            .with_service_name(settings.service_name.clone())
            .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")));
        Client {
            agent: agent.build().into(),
            url: format!("{}{PATH}", settings.endpoint.trim_end_matches('/').trim_end_matches(PATH)),
            resource: (&resource.build()).into(),
            lost: Arc::default(),
            failure: None,
            logged: None,
        }
    }

    fn send_all(&mut self, queued: &Receiver<Box<SpanData>>) {
        loop {
            let spans: Vec<SpanData> = queued.try_iter().take(REQUEST_SPANS).map(|span| *span).collect();
            let count = spans.len();
            if count > 0
                && let Err(error) = self.send(spans)
            {
                self.lost.fetch_add(count, Relaxed);
                self.failure = Some(error);
            }
            self.log_losses();
            if count < REQUEST_SPANS {
                return;
            }
        }
    }

    fn send(&self, spans: Vec<SpanData>) -> Result<(), ureq::Error> {
        let resource_spans = group_spans_by_resource_and_scope(spans, &self.resource);
        let body = ExportTraceServiceRequest { resource_spans }.encode_to_vec();
        let mut answer = self.agent.post(&self.url).content_type("application/x-protobuf").send(&body[..])?;
        if !answer.status().is_success() {
            return Err(ureq::Error::StatusCode(answer.status().as_u16()));
        }
        // The connection is used again only if the answer was read.
        let _ = answer.body_mut().with_config().limit(ANSWER_BYTES).read_to_vec();
        Ok(())
    }

    fn log_losses(&mut self) {
        if self.lost.load(Relaxed) == 0 || self.logged.is_some_and(|logged| logged.elapsed() < LOG_EVERY) {
            return;
        }
        self.logged = Some(Instant::now());
        let spans = self.lost.swap(0, Relaxed);
        let why = self.failure.take().map_or_else(|| "too many wait".to_owned(), |error| error.to_string());
        tracing::warn!(spans, url = self.url, why, "spans are lost");
    }
}
