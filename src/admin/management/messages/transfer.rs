//! Moves messages to another queue, returns dead letters to the queues in which they failed, or discards messages.
//!
//! Each batch is found, acquired and published. A message is only removed from the source after the destination has
//! confirmed it. After a crash, a message may therefore be in both queues, but it is never lost.

use super::address::Addresser;
use super::filters::Filters;
use super::finder::{Finder, PAGE_TIME, WHOLE_MESSAGES};
use super::session::{BATCH_MESSAGES, Received, SESSION, Session};
use super::{Failure, QueueRequest};
use crate::answers::Fault;
use crate::api::fields::{Fields, FromFields};
use axum::Json;
use fairlead_engine::auth::needs::Right;
use fairlead_engine::operations::Operations;
use fairlead_engine::search::{self, Collect, Discarded, Found, Search};
use fairlead_kernel::message::{HeadEdit, Message};
use fairlead_kernel::queue::{Cursor, DelayEnd, EntryState, Source, Volume};
use fairlead_kernel::session::{Outcome, Publish};
use fairlead_kernel::settings::deduplication::MOVED_FROM;
use fairlead_kernel::topology::QueueUse;
use fairlead_kernel::{MessageView, Value};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// No batch begins after this time, so that the last one can be confirmed within the session's.
pub(super) const TIME: Duration = Duration::from_secs(15);
/// The most reasons for skipping that a response lists. They can contain routing keys.
const MAX_SKIP_REASONS: usize = 20;
/// The most messages that are discarded in one step of their queue.
pub(super) const DISCARD_BATCH: u64 = 4096;

/// The result of moving messages.
#[derive(Default, Serialize, JsonSchema)]
#[schemars(rename = "Moved")]
pub(crate) struct Report {
    /// The number of transferred or discarded messages.
    pub(super) moved: u64,
    /// Messages that cannot be transferred, or that a consumer took first.
    pub(super) skipped: u64,
    /// Why messages cannot be transferred, with their number. It has at most 20 reasons, and is omitted without any.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) skip_reasons: BTreeMap<String, u64>,
    /// Only for `deliver`: the scheduled messages that match the filters and keep waiting. Omitted if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) scheduled: Option<usize>,
    /// Why the request ended early.
    pub(super) stopped: Option<String>,
    /// Only with `paged`: the value of `after` for the next request, or null when the work is complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>", extend("nullable" = true))]
    pub(super) next: Option<serde_json::Value>,
}

impl Report {
    fn skip(&mut self, reason: String) {
        self.skipped += 1;
        if self.skip_reasons.len() < MAX_SKIP_REASONS || self.skip_reasons.contains_key(&reason) {
            *self.skip_reasons.entry(reason).or_default() += 1;
        }
    }
}

/// What happens to the selected messages.
enum Action {
    Move(String),
    Retry,
    Discard,
}

/// A request that takes messages from a queue.
pub(super) struct Transfer {
    pub(super) session: Session,
    finder: Finder,
    keeps_routing_key: Option<bool>,
    pub(super) report: Report,
}

/// The messages to move, and their destination.
#[derive(JsonSchema)]
pub(crate) struct Move {
    /// The name of a queue in the same virtual host.
    destination: String,
    /// By default, a message keeps its exchange and routing key, unless it would then be lost at its next failure. True
    /// always keeps them. False replaces them by the default exchange and the name of the destination.
    keep_routing_key: Option<bool>,
    #[serde(flatten)]
    selection: Selection,
}

impl FromFields for Move {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let selection = Selection::read(fields, &["destination", "keep_routing_key"])?;
        let keep_routing_key = fields.optional_flag("keep_routing_key")?;
        Ok(Move { destination: fields.needed_text("destination")?, keep_routing_key, selection })
    }
}

/// The dead letters to return to the queues in which they failed.
#[derive(JsonSchema)]
pub(crate) struct Retry {
    /// False replaces the original exchange and routing key by the default exchange and the name of the queue.
    keep_routing_key: Option<bool>,
    #[serde(flatten)]
    selection: Selection,
}

impl FromFields for Retry {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let selection = Selection::read(fields, &["keep_routing_key"])?;
        Ok(Retry { keep_routing_key: fields.optional_flag("keep_routing_key")?, selection })
    }
}

#[derive(JsonSchema)]
struct Selection {
    /// The maximum number of messages. The default is all.
    #[schemars(with = "Option<i64>")]
    count: u64,
    /// Work for about one second, and return `next`.
    #[serde(default)]
    paged: bool,
    #[serde(flatten)]
    filters: Filters,
}

impl Selection {
    fn read(fields: &Fields, others: &[&str]) -> Result<Self, Fault> {
        Ok(Selection {
            filters: Filters::read_among(fields, &[others, &["count", "paged"]].concat())?,
            count: fields.integer("count", 1, i64::MAX)?.map_or(u64::MAX, i64::unsigned_abs),
            paged: fields.flag("paged")?,
        })
    }
}

/// The messages to delete.
#[derive(JsonSchema)]
pub(crate) struct Discard {
    #[serde(flatten)]
    selection: Selection,
}

impl FromFields for Discard {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(Discard { selection: Selection::read(fields, &[])? })
    }
}

/// Moves ready messages to the queue `destination`.
pub(crate) async fn move_to(request: QueueRequest<Move>) -> Result<Json<Report>, Failure> {
    let QueueRequest { state, caller, vhost, queue, body: Move { destination, keep_routing_key, selection } } =
        request;
    if destination == queue {
        return Err(
            Fault::Body("destination is the source queue, expected a different queue".to_owned()).into()
        );
    }
    let session = Session::open(&state, &caller, vhost)?;
    state.reading_slots.run(run(session, queue, Action::Move(destination), selection, keep_routing_key)).await
}

/// Moves dead letters to the queues in which they failed.
pub(crate) async fn retry(request: QueueRequest<Retry>) -> Result<Json<Report>, Failure> {
    let QueueRequest { state, caller, vhost, queue, body: Retry { keep_routing_key, selection } } = request;
    state
        .reading_slots
        .run(run(Session::open(&state, &caller, vhost)?, queue, Action::Retry, selection, keep_routing_key))
        .await
}

/// Deletes ready or delayed messages without dead-lettering them.
pub(crate) async fn discard(request: QueueRequest<Discard>) -> Result<Json<Report>, Failure> {
    let QueueRequest { state, caller, vhost, queue, body: Discard { selection } } = request;
    state
        .reading_slots
        .run(run(Session::open(&state, &caller, vhost)?, queue, Action::Discard, selection, None))
        .await
}

async fn run(
    mut session: Session,
    source: String,
    action: Action,
    selection: Selection,
    keeps_routing_key: Option<bool>,
) -> Result<Json<Report>, Failure> {
    let Selection { count, paged: is_paged, filters } = selection;
    let (done, destination, collect) = match &action {
        Action::Move(destination) => ("moved", Some(destination.as_str()), WHOLE_MESSAGES),
        Action::Retry => ("retried", None, WHOLE_MESSAGES),
        Action::Discard => ("discarded", None, Collect::Sequences),
    };
    let filters = filters.with_state(match action {
        Action::Move(_) | Action::Retry => &[EntryState::Ready],
        Action::Discard => &[EntryState::Ready, EntryState::Delayed],
    })?;
    let time = if is_paged { PAGE_TIME } else { TIME };
    let mut finder = Finder::open(&session, &source, filters, collect, time)?;
    let wanted = if let Action::Discard = action { QueueUse::Purge } else { QueueUse::Move };
    Operations::check_use(&session.connection, &source, wanted)?;
    finder.spare_held();
    if !matches!(action, Action::Discard) {
        session.connection.caller().permit(&[Right::Write.exchange("")])?;
        destination.map(|destination| room(&session, destination)).transpose()?;
    }
    finder.verify(&mut session).await?;
    let mut transfer = Transfer::new(session, finder, keeps_routing_key);
    let mut stopped = transfer.all(&action, count).await.err().map(|failure| failure.to_string());
    let Transfer { session, finder, report, .. } = transfer;
    session.audit(done, &source, destination, report.moved);
    let is_complete = finder.has_ended || report.moved >= count;
    if !is_paged && !is_complete && stopped.is_none() {
        stopped = Some(format!(
            "the time limit of {} s was reached: repeat the request to move the remaining messages",
            TIME.as_secs()
        ));
    }
    let next = is_paged.then(|| finder.next(true).filter(|_| !is_complete).into());
    Ok(Json(Report { stopped, next, ..report }))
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
    pub(super) fn new(session: Session, finder: Finder, keeps_routing_key: Option<bool>) -> Transfer {
        Transfer { session, finder, keeps_routing_key, report: Report::default() }
    }

    /// Works until it has taken `count` messages, the queue has ended or the time is over.
    async fn all(&mut self, action: &Action, count: u64) -> Result<(), Failure> {
        if let (Action::Discard, u64::MAX, EntryState::Ready) =
            (action, count, self.finder.search.filter.state)
        {
            self.discard_in_bulk().await?;
        }
        loop {
            let (from, left) = (self.finder.search.from, count - self.report.moved);
            let result = match action {
                Action::Move(destination) => self.move_batch(Some(destination), left).await,
                Action::Retry => self.move_batch(None, left).await,
                Action::Discard => self.discard_batch(left).await,
            };
            result.inspect_err(|_| self.finder.rewind(from))?;
            if self.finder.has_ended || self.report.moved >= count || !self.finder.has_time() {
                return Ok(());
            }
        }
    }

    /// Without a filter, stored pages are dropped unread.
    async fn discard_in_bulk(&mut self) -> Result<(), Failure> {
        let Search { epoch, from, filter, .. } = &self.finder.search;
        let takes_all = *from == Cursor::START && filter.ids.is_none() && !filter.reads_messages();
        if let Some((epoch, until)) = epoch.zip(filter.first_excluded()).filter(|_| takes_all) {
            self.report.moved +=
                self.session.discard(search::Discard { epoch, messages: Discarded::Below(until) }).await?;
        }
        Ok(())
    }

    async fn discard_batch(&mut self, count: u64) -> Result<(), Failure> {
        let Found { epoch, sequences, .. } =
            self.finder.find(&mut self.session, count.min(DISCARD_BATCH)).await?;
        let wanted = sequences.len() as u64;
        if wanted == 0 {
            return Ok(());
        }
        let messages = match self.finder.search.filter.state {
            EntryState::Delayed => Discarded::Delayed(sequences, DelayEnd::Cancel),
            _ => Discarded::Listed(sequences),
        };
        let dropped = self.session.discard(search::Discard { epoch, messages }).await?;
        self.report.moved += dropped;
        if dropped < wanted {
            self.finder.verify(&mut self.session).await?;
            self.report.skipped += wanted - dropped;
        }
        Ok(())
    }

    /// Without a `destination`, each message goes to the queue in which it failed.
    async fn move_batch(&mut self, destination: Option<&str>, count: u64) -> Result<(), Failure> {
        let batch = self.finder.messages(&mut self.session, count.min(BATCH_MESSAGES)).await?;
        for (queue, messages) in self.address(batch, destination)? {
            self.send(&queue, messages).await?;
        }
        Ok(())
    }

    /// Groups messages by the queues that they go to, and skips those that must stay.
    fn address(
        &mut self,
        batch: Vec<Received>,
        destination: Option<&str>,
    ) -> Result<BTreeMap<String, Vec<Received>>, Failure> {
        let (session, source) = (&self.session, &self.finder.queue);
        let addresser = Addresser::new(session, source, self.keeps_routing_key)?;
        let address = |received: &mut Received| -> Result<String, Failure> {
            let queue = addresser.address(Arc::make_mut(&mut received.message), destination)?;
            if queue == *source {
                return Err(
                    Fault::Body("the message is already in the queue in which it failed".to_owned()).into()
                );
            }
            if destination.is_none() {
                room(session, &queue)?;
            }
            Ok(queue)
        };
        let mut by_queue = BTreeMap::<String, Vec<Received>>::new();
        for mut received in batch {
            match address(&mut received) {
                Ok(queue) => by_queue.entry(queue).or_default().push(received),
                Err(reason) => self.report.skip(reason.to_string()),
            }
        }
        Ok(by_queue)
    }

    /// Marks messages whose ids the source remembers, so that it stores them if a shovel or a client returns them.
    fn mark_source(&self, messages: &mut [Received]) {
        let (source, topology) = (self.finder.queue.to_string(), self.session.connection.topology());
        let retention =
            topology.and_then(|it| it.queue(&source)?.effective_limits().deduplication.as_ref()?.retention());
        if retention.is_none_or(|it| it.while_queued) {
            return;
        }
        let edit =
            HeadEdit { set: vec![(MOVED_FROM.to_owned(), Value::Text(source))], ..HeadEdit::default() };
        for message in messages.iter_mut().map(|it| Arc::make_mut(&mut it.message)) {
            let reader = self.session.broker.readers().of(message.origin);
            if let Some(head) =
                reader.edited(&message.head, &edit).filter(|_| !reader.may_be_signed(&message.head))
            {
                message.head = head.into();
            }
        }
    }

    /// Moves addressed messages to one queue and no other, as far as it has room.
    pub(super) async fn send(&mut self, queue: &str, mut messages: Vec<Received>) -> Result<(), Failure> {
        self.session.broker.figures_caught_up().await;
        self.session.connection.set_target_queue(queue);
        self.mark_source(&mut messages);
        let (room, readers) = (room(&self.session, queue)?, *self.session.broker.readers());
        let (wanted, mut taken) = (messages.len(), Volume::default());
        messages.retain(|it| {
            taken.messages += 1;
            taken.bytes += readers.of(it.message.origin).size(&Message::view(&it.message));
            taken.messages <= room.messages && taken.bytes <= room.bytes
        });
        let fitting = messages.len();
        let messages = self.session.acquire(messages).await?;
        if self.session.broker.is_node() {
            // If the queue's node has restarted since the search, these sequences may belong to other messages.
            self.finder.verify(&mut self.session).await?;
        }
        self.report.skipped += (fitting - messages.len()) as u64;
        let mut publishes: Vec<_> = messages.iter().map(|it| as_publish(&self.session, it)).collect();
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

fn as_publish<'a>(session: &Session, received: &'a Received) -> Publish<'a> {
    let message = MessageView { shared: None, ..Message::view(&received.message) };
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
        due: None,
        independent: false,
        source: Source::KeptTransfer,
        user_id: None,
        confirm: None,
    }
}
