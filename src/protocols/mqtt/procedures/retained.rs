//! Reads the retained messages for new subscriptions, in their order with the live ones.
//!
//! A subscription is bound first. The owner then names a position up to which all its values are in the session's queue. The
//! client gets that backlog, then the retained values up to the position, and then the further live messages.

use super::ledger::{is_replicated, locate};
use super::{Engine, owner};
use crate::Fault;
use crate::codec::control::Options;
use crate::fault::reason;
use crate::owner::{Action, Outcome, Position};
use crate::session::outbound::Sender;
use crate::session::queues::{self, INBOX, RETAINED};
use crate::session::reads::Read;
use crate::session::{BROWSER, OWN, State};
use crate::topic::{self, Filter};
use fairlead_kernel::session::Request;
use fairlead_kernel::settings::{ConsumerSettings, KEY_RANGE};
use fairlead_kernel::{ConnectionId, ConsumerId, Refusal, Value};
use std::collections::BTreeSet;
use std::time::Duration;

/// How often a backlog is measured while a read waits for it.
const MEASURE_EVERY: Duration = Duration::from_millis(500);
/// After this time, the node of an unreplicated inbox may have restarted with a new series of positions.
const VERIFY_AFTER: Duration = Duration::from_millis(100);
/// The consumer that tests whether the session's queue is available.
const PROBE: ConsumerId = ConsumerId(0);
/// The most messages and bytes that one step reads, apart from a last large message.
const STEP: (u32, u64) = (1024, 1 << 20);

pub(super) async fn ensure_queue(engine: &Engine) -> Result<(), Refusal> {
    engine
        .create_if_missing(RETAINED, || {
            queues::for_retained(engine.settings.retained_bytes, engine.settings.retained_messages)
        })
        .await
}

fn options_of(state: &State, key: &str) -> Option<Options> {
    state.filters.get(&Filter { key: key.to_owned(), shared_queue: None }).map(|it| it.options)
}

/// Schedules the reads for the subscriptions with these `keys`, of which some are `new`. Live messages must be paused.
pub(super) async fn schedule(
    engine: &Engine,
    keys: Vec<String>,
    new: &BTreeSet<String>,
) -> Result<(), Fault> {
    if keys.is_empty() || !engine.exists(RETAINED).await? {
        return Ok(());
    }
    let up_to = await_routing(engine, &keys).await?;
    let begins_at = end_of_backlog(engine).await?;
    engine.with(|state| {
        Sender { state, readers: &engine.settings.common.readers }.drop_early(new);
        for key in keys {
            let Some(options) = options_of(state, &key) else { continue };
            state.retained.waiting.retain(|other| other.key != key);
            state.retained.waiting.push_back(Read { key, options, up_to, verified: state.now, begins_at });
        }
    });
    Ok(())
}

/// Repeats the reads that an earlier connection has not finished.
pub(super) async fn resume(engine: &Engine, keys: Vec<String>) -> Result<(), Fault> {
    engine.with(|state| state.retained.remembered.extend(keys.iter().cloned()));
    schedule(engine, keys, &BTreeSet::new()).await
}

/// Waits until the owner has routed the stored values of these filters. `None` if there is no owner.
async fn await_routing(engine: &Engine, keys: &[String]) -> Result<Option<Position>, Fault> {
    if !owner::prepare(engine, false).await? {
        return Ok(None);
    }
    let read = engine.with(|state| {
        let is_stored = state.ledger.is_some() && state.owner.stage().is_some();
        let mut filters = std::mem::take(&mut state.retained.remembered);
        filters.extend(keys.iter().cloned());
        filters.retain(|key| options_of(state, key).is_some());
        if is_stored {
            state.retained.remembered.clone_from(&filters);
        }
        Action::Read { filters: filters.into_iter().collect(), is_stored }
    });
    match owner::ask(engine, read, owner::TIMEOUT).await {
        Outcome::Routed { up_to } => Ok(Some(up_to)),
        other => Err(owner::fault_of(&other)),
    }
}

/// Lets the owner forget the reads, if the client has all their messages.
pub(crate) fn report_if_finished(state: &mut State, connection: ConnectionId) {
    if state.has_finished_reads() {
        state.retained.remembered.clear();
        owner::tell(state, connection, Action::Read { filters: Vec::new(), is_stored: true });
    }
}

/// The number of messages that the connection has passed when it has sent all that the session has now. It may be too high.
async fn end_of_backlog(engine: &Engine) -> Result<u64, Refusal> {
    let Some(name) = engine.with(|state| Some(state.queue.as_ref()?.name.clone())) else { return Ok(0) };
    // A queue that is down is described with its last known length.
    let ready = if is_down(engine, &name).await? {
        u32::MAX.into()
    } else {
        engine.describe(&name).await?.map_or(0, |queue| queue.messages)
    };
    // No consumer has this number, but the reply follows the deliveries that have left the queue.
    engine.ask(Request::TakeCredit { consumer: ConsumerId(0) }).await?;
    Ok(engine.with(|state| {
        state.retained.measure_at = state.now.after(MEASURE_EVERY);
        state.retained.passed + state.outbound.backlog() + ready
    }))
}

/// Keeps the reads from waiting for messages that have left the queue in another way.
pub(crate) async fn measure_backlog(engine: Engine) -> Result<(), Fault> {
    let end = end_of_backlog(&engine).await?;
    engine.with(|state| {
        state.retained.waiting.iter_mut().for_each(|read| read.begins_at = read.begins_at.min(end))
    });
    Ok(())
}

/// Reads the next retained messages. The messages of the previous step have been sent.
pub(crate) async fn read_step(engine: Engine) -> Result<(), Fault> {
    let (is_reading, step) =
        engine.with(|state| (state.retained.current.is_some(), std::mem::take(&mut state.retained.step)));
    if is_reading && step.0 < STEP.0 && step.1 < STEP.1 {
        engine.ask(Request::Unsubscribe { consumer: BROWSER }).await?;
        engine.with(|state| state.retained.current = None);
        return Ok(());
    }
    if !is_reading && (renew_positions(&engine).await? || !begin_read(&engine).await?) {
        return Ok(());
    }
    // With this much credit, a step that has brought less than its share has found everything.
    let bytes = STEP.1 + 2 * u64::from(engine.settings.packet_size).max(engine.settings.common.message_size);
    engine.state.tell(OWN, Request::Grant { consumer: BROWSER, messages: Some(STEP.0), bytes: Some(bytes) });
    engine.ask(Request::Flush { consumer: BROWSER }).await?;
    Ok(())
}

/// Schedules the reads again whose positions cannot be compared with those of new values. Returns whether it has had to check.
async fn renew_positions(engine: &Engine) -> Result<bool, Fault> {
    let keys = engine.with(|state| {
        let waiting = &state.retained.waiting;
        let is_old = waiting.front().is_some_and(|it| state.now.since(it.verified) > VERIFY_AFTER);
        is_old.then(|| waiting.iter().map(|it| it.key.clone()).collect::<Vec<_>>())
    });
    let Some(keys) = keys else { return Ok(false) };
    if !is_on_one_other_node(engine, INBOX).await {
        return Ok(false);
    }
    let (up_to, begins_at) = (await_routing(engine, &keys).await?, end_of_backlog(engine).await?);
    engine.with(|state| {
        for read in &mut state.retained.waiting {
            read.verified = state.now;
            if read.up_to.map(|it| it.series) != up_to.map(|it| it.series) {
                (read.up_to, read.begins_at) = (up_to, begins_at);
            }
        }
    });
    Ok(true)
}

/// Whether a queue can be down or restart while this connection continues.
async fn is_on_one_other_node(engine: &Engine, queue: &str) -> bool {
    matches!(locate(engine, queue.to_owned()).await, Ok(Some(place)) if !is_replicated(&place))
}

async fn is_down(engine: &Engine, queue: &str) -> Result<bool, Refusal> {
    if !is_on_one_other_node(engine, queue).await {
        return Ok(false);
    }
    match engine.ask(browse(PROBE, queue, Vec::new())).await {
        Ok(_) => engine.ask(Request::Unsubscribe { consumer: PROBE }).await.map(|_| false),
        Err(refusal) => Ok(refusal.is_outage()),
    }
}

/// The request for a browser without credit. It is refused while its queue is down.
fn browse(consumer: ConsumerId, queue: &str, arguments: Vec<(String, Value)>) -> Request {
    let settings = ConsumerSettings {
        granted: true,
        browse: true,
        observer: true,
        arguments,
        ..ConsumerSettings::default()
    };
    Request::Subscribe { consumer, queue: queue.to_owned(), settings: Box::new(settings) }
}

/// Starts the browser for the next subscription. Returns false if there are no retained messages at all.
async fn begin_read(engine: &Engine) -> Result<bool, Fault> {
    let Some(Read { key: filter, .. }) = engine.with(|state| state.retained.waiting.front().cloned()) else {
        return Ok(false);
    };
    let arguments =
        vec![(KEY_RANGE.to_owned(), Value::List(topic::key_range(&filter).map(Value::Bytes).into()))];
    let result = engine.ask(browse(BROWSER, RETAINED, arguments)).await;
    engine.with(|state| {
        let reads = &mut state.retained;
        match result {
            Ok(_) => reads.current = reads.waiting.pop_front().map(Box::new),
            Err(Refusal::NotFound(..)) => reads.waiting.clear(),
            Err(refusal) => {
                return Err(Fault::new(
                    reason::SERVER_BUSY,
                    format!("cannot read the retained messages: {refusal}"),
                ));
            }
        }
        reads.waiting.shrink_to(2 * reads.waiting.len());
        Ok(reads.current.is_some())
    })
}
