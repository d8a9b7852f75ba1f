//! Reads and writes the [ledger](crate::session::ledger) of a stored session.

use super::{Engine, Retries};
use crate::Fault;
use crate::codec::kind;
use crate::fault::reason;
use crate::session::ledger::{Change, Ledger, Record};
use crate::session::outbound::{self, LAST_STABLE_ID};
use crate::session::queues::{self, EXPIRES, HAS_LEDGER, Part};
use crate::session::{LEDGER_KEEPER, MAIN, OWN, State};
use fairlead_amqp_0_9_1::translate::checked_publish;
use fairlead_kernel::session::{Outcome, OwnedPublish, QueueLocation, Reply, Request, Unsettled};
use fairlead_kernel::settings::NODE_ARGUMENT;
use fairlead_kernel::{Body, MessageView, Origin, Refusal, Value};

/// The head of a persistent message without properties.
const HEAD: &[u8] = &[0x10, 0, 2];

fn with_ledger<R>(engine: &Engine, action: impl FnOnce(&mut Ledger) -> R) -> R {
    engine.with(|state| action(state.ledger.get_or_insert_default()))
}

fn message_of(engine: &Engine, record: &Record) -> Result<OwnedPublish, Fault> {
    let (queue, body) = (engine.name(Part::Ledger), record.encode());
    let message = MessageView {
        origin: Origin::Amqp091,
        publisher: engine.connection,
        routing_key: &queue,
        head: HEAD,
        body: Body::Slice(&body),
        ..MessageView::EMPTY
    };
    let publish = checked_publish(OWN, message, engine.with(|state| state.now));
    publish
        .map(|publish| OwnedPublish::of(&publish))
        .map_err(|text| Fault::new(reason::UNSPECIFIED_ERROR, text))
}

/// Takes the stored message from its queue, unless the connection holds it already. Returns its content.
///
/// The queue is empty while an earlier connection holds the message, or a commit that replaces it is undecided.
async fn hold(engine: &Engine) -> Result<Record, Fault> {
    let (queue, mut retries) = (engine.name(Part::Ledger), Retries::default());
    loop {
        if let Some((_, record)) = with_ledger(engine, |ledger| ledger.held.clone()) {
            return record.ok_or_else(|| {
                Fault::unavailable(&format!(
                    "queue '{queue}' has an unknown message; connect with a clean session"
                ))
            });
        }
        engine.state.tell(OWN, Request::Get { queue: queue.clone(), acknowledge: true });
        let is_held = |state: &State| state.ledger.as_ref().is_some_and(|ledger| ledger.held.is_some());
        if let Some(reply) = engine
            .state
            .until(|state| if is_held(state) { Some(None) } else { state.requests.take_reply().map(Some) })
            .await
        {
            reply?;
            retries
                .pause(
                    engine,
                    &format!(
                        "queue '{queue}' is empty; connect again, or with a clean session if it was purged"
                    ),
                )
                .await?;
        }
    }
}

pub(super) async fn locate(engine: &Engine, name: String) -> Result<Option<Box<QueueLocation>>, Refusal> {
    let reply = engine.ask(Request::LocateQueue { name }).await?;
    Ok(if let Reply::QueueLocated(location) = reply { location } else { None })
}

pub(super) fn is_replicated(place: &QueueLocation) -> bool {
    place.replicas.len() > 1
}

async fn open(engine: &Engine) -> Result<(), Refusal> {
    engine.keep(LEDGER_KEEPER, &engine.name(Part::Ledger)).await?;
    let places =
        [locate(engine, engine.name(Part::Ledger)).await?, locate(engine, engine.name(Part::Stored)).await?];
    let [is_ledger_replicated, is_session_replicated] =
        places.each_ref().map(|it| it.as_deref().is_some_and(is_replicated));
    with_ledger(engine, |ledger| {
        ledger.is_open = true;
        ledger.has_stable_sequences = places[0] == places[1] || is_session_replicated;
        ledger.is_with_session = ledger.has_stable_sequences || is_ledger_replicated;
    });
    Ok(())
}

/// Reads the ledger of a session that has used QoS 2.
pub(super) async fn load(engine: &Engine) -> Result<(), Fault> {
    match open(engine).await {
        // An operator has deleted it.
        Err(Refusal::NotFound(..)) => return Ok(engine.mark(HAS_LEDGER, false).await?),
        result => result?,
    }
    let record = hold(engine).await?;
    engine.with(|state| state.inbound.unreleased.clone_from(&record.accepted));
    with_ledger(engine, |ledger| ledger.record = record);
    Ok(())
}

/// Fails unless this connection may create the ledger. After a partition, its predecessor or successor may do so too.
async fn check_creation(engine: &Engine) -> Result<(), Fault> {
    let session = engine.describe(&engine.name(Part::Stored)).await?;
    let is_marked = session.is_some_and(|it| queues::argument_of(&it.settings, HAS_LEDGER).is_some());
    if is_marked || engine.with(|state| state.is_closed) {
        return Err(Fault::unavailable("another connection has changed the session; connect again"));
    }
    Ok(())
}

async fn create(engine: &Engine) -> Result<(), Fault> {
    let queue = engine.name(Part::Ledger);
    check_creation(engine).await?;
    // An earlier session, or an attempt that a crash has interrupted, may have left one.
    engine.delete(&queue, true).await?;
    check_creation(engine).await?;
    let mut settings = queues::for_ledger(engine.with(|state| state.expiry));
    // In the journal of the session's queue, a commit also makes the messages that it names durable.
    let node = locate(engine, engine.name(Part::Stored))
        .await?
        .filter(|it| !is_replicated(it))
        .and_then(|it| it.leader);
    settings
        .arguments
        .extend(node.map(|name| queues::argument(NODE_ARGUMENT, Value::Text(name.to_string()))));
    engine.ensure(&queue, settings).await?;
    open(engine).await?;
    engine.store(&queue, message_of(engine, &Record::default())?).await?;
    check_creation(engine).await?;
    // Without this mark, the next connection could not tell a new queue from one whose message is held.
    Ok(engine.mark(HAS_LEDGER, true).await?)
}

/// Applies the session's expiry interval to its ledger.
pub(super) async fn set_expiry(engine: &Engine) -> Result<(), Refusal> {
    if !with_ledger(engine, |ledger| ledger.is_open) {
        return Ok(());
    }
    engine
        .update(&engine.name(Part::Ledger), queues::for_ledger(engine.with(|state| state.expiry)), &[EXPIRES])
        .await
}

/// Repeats the PUBREL packets of an earlier connection.
pub(super) fn continue_exchanges(state: &mut State) {
    let Some(Ledger { record, changes, .. }) = state.ledger.as_deref_mut() else { return };
    for id in &record.released {
        state.outbound.await_completion(*id);
        state.replies.acknowledge(kind::PUBREL, *id, reason::SUCCESS);
    }
    // Retained messages are not sent again, but the client has to forget their ids.
    changes.extend(record.sent.range(LAST_STABLE_ID + 1..).map(|(id, _)| Change::Release(*id, None)));
    for change in changes.clone() {
        outbound::hand_over(state, change);
    }
}

/// Changes the record in one transaction with these publishes and settlements.
///
/// The inner error is a refusal that has changed nothing. After the outer one, only the stored record can tell what has
/// happened, so the connection must end.
pub(super) async fn commit(
    engine: &Engine,
    change: impl FnOnce(&mut Record),
    mut publishes: Vec<OwnedPublish>,
    mut settlements: Vec<(Outcome, Vec<Unsettled>)>,
) -> Result<Result<(), Refusal>, Fault> {
    let mut record = prepare(engine).await?;
    record.generation += 1;
    change(&mut record);
    publishes.push(message_of(engine, &record)?);
    for publish in &mut publishes {
        (publish.transacted, publish.independent, publish.confirm) = (true, false, None);
    }
    settlements.extend(
        with_ledger(engine, |ledger| ledger.held.take())
            .map(|(delivery, _)| (Outcome::Accepted, vec![delivery])),
    );
    engine.with(|state| state.requests.push_batch(publishes));
    // The reply to any request comes after the refusal of an earlier publish.
    engine.ask(Request::LocateQueue { name: engine.name(Part::Ledger) }).await?;

    // A refused publish has closed the connection, and the rest must not be committed without it.
    if engine.with(|state| state.is_closed) {
        engine.ask(Request::Rollback).await?;
        settlements.into_iter().for_each(|(_, deliveries)| {
            engine.state.tell(OWN, Request::Settle { outcome: Outcome::Returned, deliveries })
        });
        return Err(Fault::unavailable("the connection is closed"));
    }
    match engine.ask(Request::Commit { settlements }).await {
        Ok(_) => with_ledger(engine, |ledger| ledger.record = record),
        Err(refusal) if refusal.is_outage() => return Err(refusal.into()),
        Err(refusal) => return Ok(Err(refusal)),
    }
    Ok(Ok(()))
}

/// Holds the stored message, and checks that it is the one that this connection knows.
async fn prepare(engine: &Engine) -> Result<Record, Fault> {
    if !with_ledger(engine, |ledger| ledger.is_open) {
        create(engine).await?;
    }
    let record = hold(engine).await?;
    if with_ledger(engine, |ledger| ledger.record != record) {
        return Err(Fault::new(reason::TAKEN_OVER, "another connection has changed the session"));
    }
    Ok(record)
}

/// Stores the changes that are waiting, and then sends the packets that depend on them.
pub(crate) async fn store_changes(engine: Engine) -> Result<(), Fault> {
    prepare(&engine).await?;
    let (changes, mut withheld, is_with_session) = with_ledger(&engine, |ledger| {
        ledger.is_committing = true;
        (std::mem::take(&mut ledger.changes), std::mem::take(&mut ledger.withheld), ledger.is_with_session)
    });
    let mut settlements: Vec<(Outcome, Vec<Unsettled>)> =
        vec![(Outcome::Accepted, Vec::new()), (Outcome::Rejected, Vec::new())];
    for (outcome, delivery) in changes.iter().filter_map(|change| change.settlement()) {
        settlements[usize::from(outcome == Outcome::Rejected)].1.push(delivery);
    }
    settlements.retain(|(_, deliveries)| !deliveries.is_empty());
    let transacted = if is_with_session { std::mem::take(&mut settlements) } else { Vec::new() };
    if is_with_session {
        engine.with(|state| changes.iter().for_each(|change| outbound::hand_over(state, *change)));
    }
    commit(&engine, |record| changes.iter().for_each(|change| record.apply(*change)), Vec::new(), transacted)
        .await??;
    settlements
        .into_iter()
        .for_each(|(outcome, deliveries)| engine.state.tell(MAIN, Request::Settle { outcome, deliveries }));
    engine.with(|state| {
        changes.iter().for_each(|change| outbound::take_effect(state, *change));
        let State { ledger, replies, .. } = state;
        let ledger = ledger.get_or_insert_default();
        ledger.is_committing = false;
        replies.output.append(&mut withheld);
        if ledger.changes.is_empty() {
            replies.output.append(&mut ledger.withheld);
        }
    });
    Ok(())
}
