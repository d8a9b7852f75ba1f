//! Moves messages to another queue, or returns dead letters to the queues that dead-lettered them.
//!
//! Each batch is browsed, acquired and published. A message is only removed from the source after the destination has
//! confirmed it. After a crash, a message may therefore be in both queues, but it is never lost.

use super::session::{Received, SESSION, Session};
use super::{Failure, QueueRequest, check_names, selector};
use crate::AppState;
use crate::answers::Fault;
use crate::api::fields::{Fields, FromFields};
use axum::Json;
use fairlead_engine::auth::needs::Right;
use fairlead_kernel::MessageView;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::Volume;
use fairlead_kernel::selector::Selector;
use fairlead_kernel::session::{Outcome, Publish};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// No batch begins after this time, so that the last one can be confirmed within the session's.
const TIME: Duration = Duration::from_secs(15);
/// A request stops when it has skipped this many bytes. The queue has read them into memory.
const SKIPPED_BYTES: usize = 64 << 20;

/// The result of moving messages.
#[derive(Default, Serialize, JsonSchema)]
#[schemars(rename = "Moved")]
pub(crate) struct Report {
    moved: u64,
    /// Messages that have no destination queue, or that a consumer took first.
    skipped: u64,
    /// Why the request ended early.
    stopped: Option<String>,
}

struct Transfer {
    session: Session,
    source: String,
    /// `None` sends each message to where it died.
    destination: Option<String>,
    selects: bool,
    skipped_bytes: usize,
    report: Report,
}

/// The messages to move, and their destination.
#[derive(JsonSchema)]
pub(crate) struct Move {
    /// The name of a queue in the same virtual host.
    destination: String,
    #[serde(flatten)]
    selection: Selection,
}

impl FromFields for Move {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        check_names(fields, &["destination", "count", "selector"])?;
        Ok(Move { destination: fields.needed_text("destination")?, selection: Selection::read(fields)? })
    }
}

/// The dead letters to return to the queues that dead-lettered them.
#[derive(JsonSchema)]
pub(crate) struct Retry {
    #[serde(flatten)]
    selection: Selection,
}

impl FromFields for Retry {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        check_names(fields, &["count", "selector"])?;
        Ok(Retry { selection: Selection::read(fields)? })
    }
}

#[derive(JsonSchema)]
struct Selection {
    /// The maximum number of messages. The default is all.
    #[schemars(with = "Option<i64>")]
    count: u64,
    /// A JMS message selector.
    #[schemars(with = "Option<String>")]
    selector: Option<Selector>,
}

impl FromFields for Selection {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(Selection {
            count: fields.integer("count", 1, i64::MAX)?.map_or(u64::MAX, i64::unsigned_abs),
            selector: selector(fields)?,
        })
    }
}

/// Moves ready messages to the queue `destination`.
pub(crate) async fn move_to(request: QueueRequest<Move>) -> Result<Json<Report>, Failure> {
    let QueueRequest { state, manager, vhost, queue, body: Move { destination, selection } } = request;
    if destination == queue {
        return Err(
            Fault::Body("destination is the source queue, expected a different queue".to_owned()).into()
        );
    }
    run(&state, Session::open(&state, &manager, vhost)?, queue, Some(destination), selection).await
}

/// Moves dead letters to the queues that last dead-lettered them.
pub(crate) async fn retry(request: QueueRequest<Retry>) -> Result<Json<Report>, Failure> {
    let QueueRequest { state, manager, vhost, queue, body: Retry { selection } } = request;
    run(&state, Session::open(&state, &manager, vhost)?, queue, None, selection).await
}

async fn run(
    state: &AppState,
    mut session: Session,
    source: String,
    destination: Option<String>,
    Selection { count, selector }: Selection,
) -> Result<Json<Report>, Failure> {
    session.connection.caller().permit(&[Right::Write.exchange("")])?;
    if let Some(destination) = &destination {
        room(&session, destination)?;
    }
    let (slot, selects) = (state.reading_slots.take().await?, selector.is_some());
    let ready = session.begin_browsing(&source, selector).await?;
    let mut transfer =
        Transfer { session, source, destination, selects, skipped_bytes: 0, report: Report::default() };
    // A task of its own goes on if the client goes away. To end between publish and confirm would double a batch.
    let task = tokio::spawn(async move {
        let stopped = transfer.all(count, ready).await.err().map(|failure| failure.to_string());
        let Transfer { session, source, destination, report, .. } = transfer;
        let done = if destination.is_some() { "moved" } else { "retried" };
        session.audit(done, &source, destination.as_deref(), report.moved);
        drop(slot);
        Json(Report { stopped, ..report })
    });
    Ok(task.await.map_err(|_| Fault::Ending)?)
}

/// How much a queue takes without dropping anything.
fn room(session: &Session, queue: &str) -> Result<Volume, Failure> {
    let why = "may drop the moved messages because it has a filter or a time to live of 0";
    Ok(session
        .connection
        .queries()
        .room_in(queue)?
        .ok_or_else(|| Fault::Body(format!("queue '{queue}' {why}")))?)
}

impl Transfer {
    /// Moves `count` messages at most, and looks at no more than were `ready` at the beginning.
    async fn all(&mut self, count: u64, mut ready: u64) -> Result<(), Failure> {
        let began = Instant::now();
        loop {
            let batch = self.session.browse(ready.min(count - self.report.moved)).await?;
            if batch.is_empty() {
                return Ok(());
            }
            if began.elapsed() > TIME {
                return Err(Failure::Unavailable(format!(
                    "the time limit of {} s was reached: repeat the request to move the remaining messages",
                    TIME.as_secs()
                )));
            }
            if self.skipped_bytes > SKIPPED_BYTES {
                return Err(Failure::Unavailable(
                    "too many messages were skipped: use a selector".to_owned(),
                ));
            }
            ready = ready.saturating_sub(batch.len() as u64);
            let mut by_queue = BTreeMap::<String, Vec<Received>>::new();
            for received in batch {
                if let Some(queue) = self.destination_of(&received.message) {
                    by_queue.entry(queue).or_default().push(received);
                } else {
                    self.report.skipped += 1;
                    self.skipped_bytes +=
                        received.message.head.len() + Message::view(&received.message).body.len();
                }
            }
            for (queue, messages) in by_queue {
                self.send(&queue, messages).await?;
            }
            tokio::task::yield_now().await;
        }
    }

    fn destination_of(&self, message: &Message) -> Option<String> {
        let death = message.overlay.as_ref().and_then(|overlay| overlay.deaths.first());
        // With a selector, the number of ready messages does not keep out those that were sent and have died again.
        if self.selects && death.is_some() && message.publisher == self.session.connection.id() {
            return None;
        }
        if self.destination.is_some() {
            return self.destination.clone();
        }
        // A dead letter that a client has published again has its history in its headers.
        let of_head = || {
            self.session.broker.readers().of(message.origin).history(&message.head).deaths.into_iter().next()
        };
        let queue = String::from(death.cloned().or_else(of_head)?.queue);
        (queue != self.source && room(&self.session, &queue).is_ok()).then_some(queue)
    }

    /// Moves browsed messages to one queue, as far as it has room.
    async fn send(&mut self, queue: &str, mut messages: Vec<Received>) -> Result<(), Failure> {
        self.session.broker.figures_caught_up().await;
        let (room, readers) = (room(&self.session, queue)?, *self.session.broker.readers());
        let (wanted, mut taken) = (messages.len(), Volume::default());
        messages.retain(|it| {
            taken.messages += 1;
            taken.bytes += readers.of(it.message.origin).size(&Message::view(&it.message));
            taken.messages <= room.messages && taken.bytes <= room.bytes
        });
        let fitting = messages.len();
        let messages = self.session.acquire(messages).await?;
        self.report.skipped += (fitting - messages.len()) as u64;
        let mut publishes: Vec<_> = messages.iter().map(|it| publish_to(&self.session, queue, it)).collect();
        let published = self.session.publish(&mut publishes).await?;
        if published.returned {
            return Err(Failure::Unavailable(format!("queue '{queue}' no longer exists")));
        }
        self.session.settle(Outcome::Accepted, |index| published.accepted.get(index) == Some(&true));
        self.report.moved += published.accepted.iter().filter(|accepted| **accepted).count() as u64;
        if fitting < wanted || published.accepted.contains(&false) {
            // A nack does not say why.
            let may_be_away = fitting == wanted && self.session.broker.is_node();
            let or_away = if may_be_away { ", or its node is unavailable" } else { "" };
            return Err(Failure::Unavailable(format!("queue '{queue}' is full{or_away}")));
        }
        Ok(())
    }
}

/// The message as it goes through the default exchange to this queue and no other.
fn publish_to<'a>(session: &Session, queue: &'a str, received: &'a Received) -> Publish<'a> {
    let message =
        MessageView { exchange: "", routing_key: queue, shared: None, ..Message::view(&received.message) };
    let reader = session.broker.readers().of(message.origin);
    // Its own time to live begins again. That of the source does not follow it.
    let expires = message.overlay.is_none_or(|overlay| !overlay.expiry_removed);
    Publish {
        session: SESSION,
        message,
        time_to_live: reader.time_to_live(message.head).filter(|_| expires),
        priority: reader.priority(message.head),
        mandatory: true,
        transacted: false,
        extra_keys: false,
        user_id: None,
        confirm: None,
    }
}
