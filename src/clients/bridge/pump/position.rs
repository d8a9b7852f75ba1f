//! Whether the source of a bridge is a stream, and where its next consumer starts.
//!
//! A queue redelivers what a consumer has not taken, but a stream starts a consumer wherever it asks. After a reconnect,
//! the bridge asks for its last message again, because the stream may have been restored or replaced.

use super::end::{Depth, Event, Failure, Product};
use super::stamp::fingerprint::Fingerprint;
use super::{Job, copy, fitted};
use crate::route::{Arguments, Place, Source};
use fairlead_engine::{Broker, explain};
use fairlead_kernel::message::HeaderValue;
use fairlead_kernel::settings::ConsumerSettings;
use fairlead_kernel::stream::{CONSUMER_NAME, OFFSET, TIMESTAMP, has_consumer_name};
use fairlead_kernel::{Message, Refusal, Value};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

/// A stream that has messages, and delivers none during this many inspections, has not reached the requested offset.
const MAX_SILENT_INSPECTIONS: u8 = 4;

/// The answer of a local stream, which may run on another node.
enum Answer {
    LastCopy(Option<(u64, Fingerprint)>),
    Backlog(Depth),
}

type Query = Pin<Box<dyn Future<Output = Result<Answer, Failure>> + Send>>;

pub(super) struct Position {
    broker: Arc<Broker>,
    job: Arc<Job>,
    /// `None` until a delivery lacks an offset, or the broker has reported the kind. An offset proves nothing, because
    /// the message may have been moved from a stream.
    is_stream: Option<bool>,
    /// Whether the stream itself stores the position.
    is_stored: bool,
    /// The name under which the target of a copy knows the source.
    copy_name: Option<String>,
    /// The offset and the fingerprint of the last message that was taken.
    last: Option<(u64, Fingerprint)>,
    /// The deliveries since then whose offsets are unreadable.
    unreadable: u64,
    /// The number of inspections for which the repeat of the last message has been awaited.
    awaited: Option<u8>,
    /// The number of gaps between the offsets that this connection has delivered.
    gaps: u64,
    /// The offsets in the gaps of all connections.
    pub(super) missed: u64,
    source: Option<Product>,
    query: Option<Query>,
    /// Why the bridge cannot continue. It lasts across connections, until the stream delivers the expected message.
    pub(super) conflict: Option<String>,
}

impl Position {
    pub(super) fn new(broker: Arc<Broker>, job: Arc<Job>) -> Position {
        let route = &job.route;
        Position {
            is_stream: match route.source {
                Source::Address(_) => Some(false),
                _ => route.copy_stream.then_some(true),
            },
            is_stored: has_default_name(&job) || has_given_name(&job),
            copy_name: route.copy_stream.then(|| copy::source_name(&job.key, &job.source_queue())),
            last: None,
            unreadable: 0,
            awaited: None,
            gaps: 0,
            missed: 0,
            source: None,
            query: None,
            conflict: None,
            broker,
            job,
        }
    }

    pub(super) fn is_stream(&self) -> bool {
        self.is_stream == Some(true)
    }

    /// Whether the broker must be asked for the kind of the source. A held delivery may have had an offset.
    pub(super) fn is_in_doubt(&self, has_held: bool) -> bool {
        self.is_stream.is_none() && (self.last.is_some() || has_held)
    }

    pub(super) fn set_kind(&mut self, is_stream: bool) {
        self.is_stream = Some(is_stream);
        if !is_stream {
            self.continue_after(None);
        }
    }

    /// Whether a new consumer would continue without a gap.
    pub(super) fn is_known(&self) -> bool {
        self.last.is_some()
    }

    /// Whether a new connection would continue without a gap.
    pub(super) fn can_resume(&self) -> bool {
        self.is_known() || self.is_stored || self.copy_name.is_some()
    }

    /// Whether the position moves past held deliveries, so that a new connection does not get them again.
    pub(super) fn passes_held(&self) -> bool {
        self.is_stream() && !self.is_stored
    }

    /// The offset of the last delivery. For an unreadable one, this assumes that no gap precedes it.
    pub(super) fn last_offset(&self) -> Option<u64> {
        self.next().checked_sub(1)
    }

    pub(super) fn is_querying(&self) -> bool {
        self.query.is_some()
    }

    /// Whether the depths that this type returns are what the bridge has yet to take.
    pub(super) fn knows_backlog(&self) -> bool {
        !self.is_stream() || has_default_name(&self.job)
    }

    /// Call this for each new connection.
    pub(super) fn begin(&mut self, source: Option<Product>) {
        self.continue_after(self.last.filter(|_| !self.is_stored));
        (self.query, self.gaps, self.source) = (None, 0, source);
        if self.copy_name.is_some() {
            let (broker, job) = (Arc::clone(&self.broker), Arc::clone(&self.job));
            self.query = Some(Box::pin(async move {
                let last = copy::last_copy(&broker, &job).await;
                last.map(Answer::LastCopy).map_err(|it| failure("the copy into the target cannot begin", &it))
            }));
        } else if let Place::Local(vhost) = &self.job.route.from {
            let is_stream = self.broker.reports().is_stream(vhost, &self.job.source_queue());
            self.set_kind(is_stream);
        }
    }

    fn continue_after(&mut self, last: Option<(u64, Fingerprint)>) {
        (self.last, self.awaited, self.unreadable) = (last, last.map(|_| 0), 0);
        self.conflict.take_if(|_| last.is_none());
    }

    /// Completes a query. Returns the depth that [`Position::inspected`] has withheld.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Depth>, Failure>> {
        let Some(query) = &mut self.query else { return Poll::Pending };
        let answer = std::task::ready!(query.as_mut().poll(context));
        self.query = None;
        Poll::Ready(answer.map(|answer| match answer {
            Answer::LastCopy(last) => {
                self.continue_after(last);
                None
            }
            Answer::Backlog(depth) => Some(depth),
        }))
    }

    /// The arguments of the next consumer.
    pub(super) fn consumer_arguments(&self) -> Arguments {
        let mut arguments = self.job.route.consumer_arguments.clone();
        if !self.is_stream() {
            return arguments;
        }
        if has_default_name(&self.job) {
            if !arguments.iter().any(|(name, _)| name == OFFSET || name == TIMESTAMP) {
                arguments.push((OFFSET.to_owned(), Value::Text("first".to_owned())));
            }
            arguments.push((CONSUMER_NAME.to_owned(), Value::Text(default_name(&self.job))));
        } else if self.last.is_some() || self.copy_name.is_some() {
            arguments.retain(|(name, _)| name != OFFSET && name != TIMESTAMP);
            let offset = self.next() - u64::from(self.awaited.is_some());
            arguments.push((OFFSET.to_owned(), Value::Int64(offset.cast_signed())));
        }
        arguments
    }

    fn next(&self) -> u64 {
        self.last.map_or(0, |(offset, _)| offset.saturating_add(1 + self.unreadable))
    }

    /// Takes the result of an inspection, and returns it unless the backlog must be queried first. `is_reading` says
    /// whether a delivery could have arrived.
    pub(super) fn inspected(&mut self, depth: Depth, is_reading: bool) -> Result<Option<Depth>, Failure> {
        if depth.is_stream {
            self.set_kind(true);
        }
        if !self.is_stream() {
            return Ok(Some(depth));
        }
        self.awaited = self.awaited.map(|count| if is_reading && depth.messages > 0 { count + 1 } else { 0 });
        if self.awaited >= Some(MAX_SILENT_INSPECTIONS) {
            return Err(self.report_conflict("delivers no message", "paused, restored or replaced"));
        }
        let (Place::Local(vhost), true) = (&self.job.route.from, has_default_name(&self.job)) else {
            return Ok(Some(depth));
        };
        let (broker, job, vhost) = (Arc::clone(&self.broker), Arc::clone(&self.job), vhost.clone());
        self.query = Some(Box::pin(async move {
            let report = broker.operations().stream_report(&vhost, &job.source_queue()).await;
            let stored = report.map_err(|it| failure("cannot read the stored offset", &it))?.stored;
            let name = default_name(&job);
            let lag = stored.iter().find(|it| *it.name == name).map_or(u64::MAX, |it| it.lag);
            Ok(Answer::Backlog(Depth { messages: lag.min(depth.messages), ..depth }))
        }));
        Ok(None)
    }

    /// Follows an event of the source. Returns false for the repeat of the last message, which must not be forwarded.
    pub(super) fn advance(&mut self, event: &mut Event) -> Result<bool, Failure> {
        let reason = match event {
            _ if self.is_stream == Some(false) => return Ok(true),
            Event::Delivery(message) => return self.take(message),
            Event::Malformed(_, reason) => *reason,
            Event::Held(reason) => reason.as_str(),
            _ => return Ok(true),
        };
        self.refuse_in_copy(reason)?;
        (self.unreadable, self.awaited) = (self.unreadable + 1, None);
        Ok(true)
    }

    /// A copy must not pass a message, so its connection ends.
    fn refuse_in_copy(&self, reason: &str) -> Result<(), Failure> {
        match self.copy_name {
            Some(_) => Err(Failure::other(format!("the copy stops at offset {}: {reason}", self.next()))),
            None => Ok(()),
        }
    }

    fn take(&mut self, message: &mut Arc<Message>) -> Result<bool, Failure> {
        let Some(offset) = self.offset_of(message) else {
            self.refuse_in_copy("the source is not a stream")?;
            self.set_kind(false);
            return Ok(true);
        };
        let print = Fingerprint::of_body(message, self.broker.readers().of(message.origin));
        if let Some((last, expected)) = self.awaited.take().and(self.last) {
            if offset < last || (offset == last && print.contradicts(expected)) {
                return Err(self.report_conflict("has another message", "restored or replaced"));
            }
            self.conflict = None;
            if offset == last {
                return Ok(false);
            }
        }
        if offset < self.next() {
            self.refuse_in_copy("the source is not a stream")?;
        } else if offset > self.next() && self.last.is_some() {
            self.report_gap(offset);
        }
        if let Some(name) = &self.copy_name {
            copy::identify(message, name, offset, self.last.map(|(previous, _)| previous));
        }
        (self.last, self.unreadable) = (Some((offset, print)), 0);
        Ok(true)
    }

    fn offset_of(&self, message: &Message) -> Option<u64> {
        // A local source has the offset in the overlay.
        let added =
            message.overlay.as_ref().and_then(|it| it.headers.iter().find(|(name, _)| &**name == OFFSET));
        if let Some((_, HeaderValue::Number(offset))) = added {
            return Some(*offset);
        }
        self.broker.readers().of(message.origin).header(&message.head, OFFSET)?.as_integer()?.try_into().ok()
    }

    fn report_conflict(&mut self, finding: &str, causes: &str) -> Failure {
        let remedy = match self.copy_name {
            Some(_) => "to copy it from its start, delete the target or give the bridge a new name",
            None => "to continue without that position, restart the bridge",
        };
        let text = format!(
            "the stream {finding} at offset {}, which the bridge read last, so it was probably {causes}; {remedy}",
            self.next() - 1
        );
        self.conflict = Some(format!("source: {text}"));
        Failure::other(text)
    }

    /// The missed messages cannot be fetched, so a gap is no error. Later ones are logged less often.
    fn report_gap(&mut self, offset: u64) {
        // A filter leaves gaps on purpose.
        if !self.is_stream() || !self.job.route.consumer_arguments.is_empty() {
            return;
        }
        let length = offset - self.next();
        // RabbitMQ begins each segment with a record of its own.
        if length == 1 && self.source == Some(Product::RabbitMq) {
            return;
        }
        (self.gaps, self.missed) = (self.gaps + 1, self.missed.saturating_add(length));
        if self.gaps.is_power_of_two() {
            let (vhost, bridge) = (&*self.job.key.0, &*self.job.key.1);
            let (first, last, gaps) = (self.next(), offset - 1, self.gaps);
            tracing::warn!(
                vhost,
                bridge,
                first,
                last,
                gaps,
                "the source stream has no messages at these offsets; its retention may have removed them before they were copied, or they are compressed batches"
            );
        }
    }
}

/// Whether a source stream stores the offset under [`default_name`], so that a stopped bridge misses nothing.
fn has_default_name(job: &Job) -> bool {
    job.route.from.remote().is_none() && !job.route.copy_stream && !has_given_name(job)
}

/// Bridges in different virtual hosts may have the same name and read the same stream.
fn default_name(job: &Job) -> String {
    match &job.route.from {
        Place::Local(vhost) if **vhost != *job.key.0 => {
            fitted(format!("{}@{}", job.consumer_tag(), job.key.0))
        }
        _ => job.consumer_tag(),
    }
}

/// Whether the route's own consumer arguments ask for a stored offset.
fn has_given_name(job: &Job) -> bool {
    let (tag, arguments) = (job.consumer_tag(), job.route.consumer_arguments.clone());
    has_consumer_name(&ConsumerSettings { tag, arguments, ..ConsumerSettings::default() })
}

fn failure(operation: &str, refusal: &Refusal) -> Failure {
    Failure::other(format!("{operation}: {}", explain(refusal)))
}
