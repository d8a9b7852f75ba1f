//! Creates spans, with the names and attributes of OpenTelemetry's messaging conventions.
//!
//! Spans have their own subscriber, so they are independent of logging. A span is never entered: it starts
//! when it is created, and ends when it is dropped.

use crate::export::Queue;
use fairlead_kernel::{HeadReader, MessageView};
use opentelemetry::Context;
use opentelemetry::trace::{SpanContext, Status, TraceContextExt, TracerProvider};
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use tracing::{Dispatch, Level, Span};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;

/// The most messages of all connections whose spans wait for a confirm or a settlement.
const WAITING_MAX: usize = 8192;
/// The most bytes of a message's id that a span takes.
const ID_BYTES: usize = 255;

/// What the broker does with a message.
#[derive(Clone, Copy)]
pub(crate) enum Step {
    Publish,
    Route,
    Store,
    Deliver,
    Settle,
}

pub(crate) struct Tracer {
    dispatch: Dispatch,
    sample_one_in: u64,
    /// Messages that came without a context.
    without_context: AtomicU64,
    /// The number of [`Place`]s.
    waiting: AtomicUsize,
}

/// The right of one message to have spans that wait.
pub(crate) struct Place(&'static AtomicUsize);

impl Drop for Place {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl Tracer {
    pub(crate) fn new(queue: Queue, sample_one_in: u32) -> Tracer {
        // Messages are sampled before they get a span.
        let provider =
            SdkTracerProvider::builder().with_sampler(Sampler::AlwaysOn).with_span_processor(queue);
        let layer = tracing_opentelemetry::layer()
            .with_tracer(provider.build().tracer("fairlead"))
            .with_location(false)
            .with_target(false)
            .with_threads(false)
            .with_tracked_inactivity(false);
        // Log lines are skipped early only if no subscriber wants their level. So spans have the rarest one.
        let only_ours = Targets::new().with_target(module_path!(), Level::ERROR);
        Tracer {
            dispatch: Dispatch::new(tracing_subscriber::registry().with(layer).with(only_ours)),
            sample_one_in: sample_one_in.into(),
            without_context: AtomicU64::new(0),
            waiting: AtomicUsize::new(0),
        }
    }

    /// Whether the next message without a context begins a trace.
    pub(crate) fn samples_next(&self) -> bool {
        self.sample_one_in != 0
            && self.without_context.fetch_add(1, Relaxed).is_multiple_of(self.sample_one_in)
    }

    pub(crate) fn place(&'static self) -> Option<Place> {
        let place = Place(&self.waiting);
        (self.waiting.fetch_add(1, Relaxed) < WAITING_MAX).then_some(place)
    }

    /// Begins a span. Without a parent it begins a trace.
    pub(crate) fn span(&self, step: Step, parent: Option<SpanContext>, message: &MessageView<'_>) -> Span {
        let (name, kind, operation) = match step {
            Step::Publish => ("publish", "consumer", Some("process")),
            Step::Route => ("route", "internal", None),
            Step::Store => ("store", "internal", None),
            Step::Deliver => ("deliver", "producer", Some("send")),
            Step::Settle => ("settle", "internal", Some("settle")),
        };
        let exchange = if message.exchange.is_empty() { "amq.default" } else { message.exchange };
        let span = tracing::dispatcher::with_default(&self.dispatch, || {
            tracing::error_span!(
                parent: None,
                "message",
                otel.name = format!("{name} {exchange}"),
                otel.kind = kind,
                messaging.system = "fairlead",
                messaging.operation.name = name,
                "messaging.operation.type" = operation,
                messaging.destination.name = exchange,
            )
        });
        if let Some(parent) = parent {
            // This fails only for a span whose context was asked for.
            let _ = span.set_parent(Context::new().with_remote_span_context(parent));
        }
        span
    }
}

pub(crate) fn context_of(span: &Span) -> SpanContext {
    span.context().span().span_context().clone()
}

pub(crate) fn describe_message(span: &Span, reader: &dyn HeadReader, message: &MessageView<'_>) {
    span.set_attribute("messaging.fairlead.destination.routing_key", message.routing_key.to_owned());
    set_count(span, "messaging.message.body.size", message.body.len());
    let properties = reader.common(message.head);
    let ids = [
        ("messaging.message.id", properties.message_id),
        ("messaging.message.conversation_id", properties.correlation_id),
    ];
    for (key, id) in ids {
        let Some(id) = id else { continue };
        span.set_attribute(key, String::from_utf8_lossy(&id[..id.len().min(ID_BYTES)]).into_owned());
    }
}

pub(crate) fn set_count(span: &Span, key: &'static str, count: usize) {
    span.set_attribute(key, i64::try_from(count).unwrap_or(i64::MAX));
}

pub(crate) fn set_outcome(span: &Span, outcome: &'static str) {
    span.set_attribute("messaging.fairlead.outcome", outcome);
}

pub(crate) fn set_error(span: &Span, error: &'static str) {
    span.set_attribute("error.type", error);
    span.set_status(Status::error(error));
}
