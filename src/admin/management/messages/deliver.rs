//! Makes delayed messages ready now, in the order in which they would have become due.
//!
//! A delayed message is either a retry, which has been delivered before, or a scheduled message, which has not.

use super::filters::Filters;
use super::finder::Finder;
use super::session::Session;
use super::transfer::{DISCARD_BATCH, Report, TIME};
use super::{Failure, QueueRequest};
use crate::answers::Fault;
use crate::api::fields::{Fields, FromFields};
use axum::Json;
use fairlead_engine::Broker;
use fairlead_engine::auth::needs::Right;
use fairlead_engine::search::{Collect, Discard, Discarded};
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::{DelayEnd, EntryState, Volume};
use fairlead_kernel::{Sequence, Time};
use schemars::JsonSchema;

/// The delayed messages to make ready.
#[derive(JsonSchema)]
pub(crate) struct Deliver {
    /// The maximum number of messages, which are those with the earliest due times. The default is all.
    #[schemars(with = "Option<i64>")]
    count: usize,
    /// Also deliver the messages that their publishers have scheduled, and not only retries. The default is true with
    /// `ids`, and false otherwise.
    #[schemars(with = "Option<bool>")]
    include_scheduled: bool,
    /// Accepted as for `discard`. There is only one page.
    #[serde(default)]
    paged: bool,
    #[serde(flatten)]
    filters: Filters,
}

impl FromFields for Deliver {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let filters = Filters::read_among(fields, &["count", "include_scheduled", "paged"])?;
        Ok(Deliver {
            include_scheduled: fields.optional_flag("include_scheduled")?.unwrap_or(filters.has_ids()),
            filters,
            count: fields.integer("count", 1, i64::MAX)?.map_or(usize::MAX, |count| count as usize),
            paged: fields.flag("paged")?,
        })
    }
}

/// A selected message. The order of the fields is that of delivery.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Waiting {
    due: Option<Time>,
    sequence: Sequence,
    bytes: u64,
    is_retry: bool,
}

/// Makes delayed messages ready now, as far as their queue has room.
pub(crate) async fn deliver(request: QueueRequest<Deliver>) -> Result<Json<Report>, Failure> {
    let QueueRequest {
        state,
        caller,
        vhost,
        queue,
        body: Deliver { count, include_scheduled, paged, filters },
    } = request;
    let mut session = Session::open(&state, &caller, vhost.clone())?;
    let work = async move {
        let (filters, heads) =
            (filters.with_state(&[EntryState::Delayed])?, Collect::Messages { offset: 0, length: 0 });
        let mut finder = Finder::open(&session, &queue, filters, heads, TIME)?;
        session.connection.caller().permit(&[Right::Read.queue(&queue), Right::Write.exchange("")])?;
        finder.spare_held();
        let mut waiting = find_all(&mut session, &mut finder).await?;
        let matching = waiting.len();
        waiting.retain(|it| it.is_retry || include_scheduled);
        let scheduled = Some(matching - waiting.len()).filter(|count| *count > 0);
        waiting.sort_unstable();
        waiting.truncate(count);
        session.broker.figures_caught_up().await;
        let room = room(&session.broker, &vhost, &queue)?;
        let mut report =
            Report { scheduled, next: paged.then_some(serde_json::Value::Null), ..Report::default() };
        report.stopped = release(&mut session, &mut finder, &waiting, room, &mut report)
            .await
            .err()
            .map(|it| it.to_string());
        session.audit("made ready", &queue, None, report.moved);
        Ok(Json(report))
    };
    state.reading_slots.run(work).await
}

async fn find_all(session: &mut Session, finder: &mut Finder) -> Result<Vec<Waiting>, Failure> {
    let (mut waiting, readers) = (Vec::new(), *session.broker.readers());
    while !finder.has_ended {
        if !finder.has_time() {
            let seconds = TIME.as_secs();
            return Err(Failure::Unavailable(format!(
                "finding the messages took more than {seconds} s: select fewer with due_before"
            )));
        }
        waiting.extend(finder.find(session, DISCARD_BATCH).await?.messages.iter().map(|it| Waiting {
            due: it.delay.map(|(due, _)| due),
            sequence: it.position.sequence,
            bytes: readers.of(it.message.origin).size(&Message::view(&it.message)) + it.body_bytes as u64,
            is_retry: it.redelivered,
        }));
    }
    Ok(waiting)
}

/// What the queue takes without dropping anything. Unlike for a move, the delayed messages must not count as used.
fn room(broker: &Broker, vhost: &str, queue: &str) -> Result<Volume, Fault> {
    let topology = broker.bridging().topology(vhost).ok_or(Fault::StaleCursor)?;
    let (record, used) =
        topology.queue(queue).zip(broker.reports().queue(vhost, queue)).ok_or(Fault::StaleCursor)?;
    let limits = record.effective_limits();
    if limits.message_ttl == Some(0) {
        return Err(Fault::Body(format!(
            "queue '{queue}' may drop the messages because it has a time to live of 0"
        )));
    }
    Ok(Volume {
        messages: limits.max_messages.unwrap_or(u64::MAX).saturating_sub(used.ready + used.unacknowledged),
        bytes: limits.max_bytes.unwrap_or(u64::MAX).saturating_sub(used.bytes),
    })
}

/// Stops at the queue's limit, because a schedule that would have passed through the queue gradually may not fit at once.
async fn release(
    session: &mut Session,
    finder: &mut Finder,
    waiting: &[Waiting],
    room: Volume,
    report: &mut Report,
) -> Result<(), Failure> {
    let epoch = finder.search.epoch.ok_or(Fault::StaleCursor)?;
    let mut bytes = 0;
    let fits = |(message, number): &(&Waiting, u64)| {
        bytes += message.bytes;
        *number <= room.messages && bytes <= room.bytes
    };
    let fitting = waiting.iter().zip(1..).take_while(fits).count();
    for batch in waiting[..fitting].chunks(DISCARD_BATCH as usize) {
        let messages = Discarded::Delayed(batch.iter().map(|it| it.sequence).collect(), DelayEnd::Deliver);
        let released = session.discard(Discard { epoch, messages }).await?;
        report.moved += released;
        if released < batch.len() as u64 {
            finder.verify(session).await?;
            report.skipped += batch.len() as u64 - released;
        }
    }
    if fitting < waiting.len() {
        return Err(Failure::Unavailable(format!(
            "queue '{}' is full, so the other messages keep waiting",
            finder.queue
        )));
    }
    Ok(())
}
