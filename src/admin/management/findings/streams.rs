//! The symptoms of the readers of streams.
//!
//! Statistics do not have the readers' positions, so the node that runs a stream is asked for them. A stream is asked
//! only if it has changed or has a reader that lags.

use super::kinds::{Code, MINUTE};
use super::tracker::{Object, Symptom};
use crate::AppState;
use fairlead_engine::report::QueueReport;
use fairlead_kernel::QueueId;
use fairlead_kernel::queue::{ReaderReport, StreamExtent, StreamReport};
use futures::future::join_all;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::time::timeout;

/// The most streams that one round asks. The others follow in later rounds.
const MAX_REQUESTS: usize = 64;
/// The most lagging readers of one stream that are watched.
const MAX_WATCHED: usize = 32;
/// The most readers that a finding names.
const MAX_NAMED: usize = 5;
const OVERTAKEN: &str = "The stream has removed messages before a consumer got to them.";
const START_READER: &str = "Start the reader. If it is gone for good, delete its stored offset, which `fairlead ctl queues offsets` lists.";

/// A reader that has messages to read.
struct Lagging {
    name: Arc<str>,
    offset: u64,
    is_attached: bool,
    /// When it was first seen at this offset, in milliseconds.
    since: u64,
    /// The end of the stream at that time.
    next_offset: u64,
}

struct Stream {
    object: Object,
    /// The number of the last scan that has seen it.
    scan: u64,
    extent: StreamExtent,
    consumers: u64,
    is_paused: bool,
    has_changed: bool,
    asked_at: u64,
    /// The value of [`StreamExtent::skipped`] that is not news.
    skipped: u64,
    has_answered: bool,
    lagging: Vec<Lagging>,
    lasting: Vec<Symptom>,
}

/// The streams that have had messages.
#[derive(Default)]
pub(super) struct Streams(HashMap<QueueId, Stream>);

impl Streams {
    /// Notes what a scan has seen of a queue. With `is_old`, its counters may be much older than this process.
    pub(super) fn note(&mut self, scan: u64, id: QueueId, report: &QueueReport, is_old: bool) {
        let Some(extent) = report.stream.filter(|it| it.next_offset > 0) else { return };
        let stream = self.0.entry(id).or_insert_with(|| Stream {
            object: Object::new("queue", &report.vhost, &report.name),
            scan,
            extent,
            consumers: 0,
            is_paused: false,
            has_changed: true,
            asked_at: 0,
            skipped: if is_old { extent.skipped } else { 0 },
            has_answered: false,
            lagging: Vec::new(),
            lasting: Vec::new(),
        });
        stream.has_changed |= (stream.extent, stream.consumers) != (extent, report.consumers);
        (stream.scan, stream.extent, stream.consumers) = (scan, extent, report.consumers);
        stream.is_paused = report.settings.is_paused;
    }

    pub(super) fn end_scan(&mut self, scan: u64) {
        self.0.retain(|_, stream| stream.scan == scan);
    }

    /// Asks streams concurrently. One that does not answer keeps its lasting symptoms.
    pub(super) async fn symptoms(&mut self, state: &AppState, now: u64) -> Vec<Symptom> {
        let mut due =
            Vec::from_iter(self.0.values_mut().filter(|it| it.has_changed || !it.lagging.is_empty()));
        due.sort_by_key(|it| it.asked_at);
        let requests = Vec::from_iter(due.into_iter().take(MAX_REQUESTS).map(|it| it.ask(state, now)));
        let events = join_all(requests).await;
        events.into_iter().flatten().chain(self.0.values().flat_map(|it| it.lasting.clone())).collect()
    }
}

/// The readers with the highest counts, as in `7 by "billing"`.
fn name_readers(mut readers: Vec<&ReaderReport>, count: fn(&ReaderReport) -> u64) -> String {
    readers.sort_by_key(|it| Reverse(count(it)));
    Vec::from_iter(readers.iter().take(MAX_NAMED).map(|it| format!("{} by {:?}", count(it), it.name)))
        .join(", ")
}

impl Stream {
    async fn ask(&mut self, state: &AppState, now: u64) -> Option<Symptom> {
        self.asked_at = now;
        let operations = state.broker.operations();
        let request = operations.stream_report(self.object.vhost(), &self.object.name);
        let report = timeout(super::REQUEST_TIMEOUT, request).await.ok()?.ok()?;
        self.has_changed = false;
        let (attached, absent): (Vec<_>, Vec<_>) =
            self.standing_readers(&report, now).into_iter().partition(|it| it.consumers > 0);
        self.lasting =
            [attached, absent].into_iter().filter_map(|readers| self.standstill(readers)).collect();
        self.overtaken(&report)
    }

    /// The readers that have not moved for a minute, while the stream has grown.
    fn standing_readers<'r>(&mut self, report: &'r StreamReport, now: u64) -> Vec<&'r ReaderReport> {
        let mut readers = Vec::from_iter(report.stored.iter().chain(&report.unnamed).filter(|it| it.lag > 0));
        readers.sort_by_key(|it| (it.consumers == 0, it.offset));
        readers.truncate(MAX_WATCHED);
        let (earlier, end) = (std::mem::take(&mut self.lagging), report.extent.next_offset);
        readers.retain(|reader| {
            let (name, offset, is_attached) = (Arc::clone(&reader.name), reader.offset, reader.consumers > 0);
            let same = earlier
                .iter()
                .find(|it| (&it.name, it.offset, it.is_attached) == (&name, offset, is_attached));
            let (since, next_offset) = same.map_or((now, end), |it| (it.since, it.next_offset));
            self.lagging.push(Lagging { name, offset, is_attached, since, next_offset });
            now >= since + MINUTE * 1000 && end > next_offset
        });
        readers
    }

    /// Either all of these readers have a consumer, or none has.
    fn standstill(&self, readers: Vec<&ReaderReport>) -> Option<Symptom> {
        let worst = *readers.iter().max_by_key(|it| it.lag)?;
        let (code, cause, action) = match (self.is_paused, worst.consumers, worst.held_at) {
            (true, ..) => (Code::QueuePaused, "The stream is paused.", None),
            (_, 0, _) => {
                (Code::NoConsumers, "A stored offset of the stream has no consumer.", Some(START_READER))
            }
            (.., Some(_)) => (
                Code::ReaderStalled,
                "A reader has requeued a message, which its stored offset cannot pass.",
                None,
            ),
            _ => (Code::ReaderStalled, "A reader is connected, but its position does not move.", None),
        };
        let evidence = [("lag", worst.lag), ("readers", readers.len() as u64)];
        let summary = format!("{cause} Unprocessed messages: {}.", name_readers(readers, |it| it.lag));
        Some(Symptom::new(code, self.object.clone(), summary, &evidence).with_action(action))
    }

    fn overtaken(&mut self, report: &StreamReport) -> Option<Symptom> {
        let StreamExtent { skipped, first_offset, .. } = report.extent;
        // The counter restarts with a process or a leader. Only the stored offsets show what was missed before.
        let mut count = skipped.checked_sub(std::mem::replace(&mut self.skipped, skipped)).unwrap_or(skipped);
        if !std::mem::replace(&mut self.has_answered, true) {
            let passed = report.stored.iter().filter(|it| it.offset < first_offset);
            count = count.max(passed.map(|it| it.skipped).fold(0, u64::saturating_add));
        }
        let symptom = Symptom::event(Code::ReaderOvertaken, || self.object.clone(), OVERTAKEN, count)?;
        let readers = Vec::from_iter(report.stored.iter().chain(&report.unnamed).filter(|it| it.skipped > 0));
        let detail = (!readers.is_empty())
            .then(|| format!("Missed messages: {}.", name_readers(readers, |it| it.skipped)));
        Some(symptom.with_detail(detail))
    }
}
