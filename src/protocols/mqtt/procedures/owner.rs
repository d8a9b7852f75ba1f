//! Sends commands to the [owner](crate::owner), and waits for its answers.
//!
//! A virtual host gets its owner with the first will, stored session or retained message. From then on, each connection
//! opens an epoch before its CONNACK.

use super::{Engine, retained};
use crate::Fault;
use crate::fault::reason;
use crate::owner::{self, Action, Command, Content, Epoch, INBOX, Outcome, SESSIONS};
use crate::session::registration::{Registration, Stage};
use crate::session::{State, Will, queues};
use fairlead_kernel::session::Request;
use fairlead_kernel::{ConnectionId, Refusal};
use std::sync::Arc;
use std::time::Duration;

/// How long a connection waits for an answer that it needs. A subscriber on a silent node delays it by `cluster.node_timeout`.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
/// How long a connection waits for an answer that it can do without.
const SHORT_TIMEOUT: Duration = Duration::from_secs(5);
/// A configuration that allows hardly any retained messages still has room for wills.
const LEAST_WILL_BYTES: u64 = 256 << 10;

/// The error for an outcome with which the connection cannot continue.
pub(super) fn fault_of(outcome: &Outcome) -> Fault {
    match outcome {
        Outcome::Superseded => {
            Fault::new(reason::TAKEN_OVER, "another connection has taken over the client id")
        }
        Outcome::Full => Fault::new(
            reason::QUOTA_EXCEEDED,
            "the wills of the virtual host have reached a quarter of mqtt.retained_bytes; use a smaller will",
        ),
        _ => Fault::unavailable(
            "the wills and retained messages (the queues amq.mqtt.*) are unavailable; connect again",
        ),
    }
}

/// Returns whether the virtual host has an owner. It gets one if that `is_needed`.
pub(super) async fn prepare(engine: &Engine, is_needed: bool) -> Result<bool, Refusal> {
    if !(is_needed || engine.exists(INBOX).await?) {
        return Ok(false);
    }
    engine.create_if_missing(SESSIONS, queues::for_sessions).await?;
    engine.create_if_missing(INBOX, queues::for_inbox).await.map(|()| true)
}

/// A command with the next number.
pub(super) fn command(state: &mut State, connection: ConnectionId, action: Action) -> Command {
    let owner = &mut state.owner;
    let unregistered = || Epoch { agent: owner.agent(), connection };
    let epoch = owner.registration.as_ref().map_or_else(unregistered, |it| it.epoch);
    owner.last_number += 1;
    Command { client: state.client_id.to_string(), epoch, number: owner.last_number, at: state.now, action }
}

fn submit(state: &State, command: Command) {
    if let Some(link) = &state.owner.link {
        link.submit(&state.vhost, command);
    }
}

/// Sends a command that needs no answer.
pub(super) fn tell(state: &mut State, connection: ConnectionId, action: Action) {
    let command = Command { number: 0, ..command(state, connection, action) };
    submit(state, command);
}

/// Waits for the answers with these numbers. Fails after the timeout, or when the connection closes if it `may_abandon` them.
pub(super) async fn await_answers(
    engine: &Engine,
    numbers: &[u64],
    timeout: Duration,
    may_abandon: bool,
) -> Option<Vec<Outcome>> {
    let (deadline, mut outcomes) =
        (engine.with(|state| *state.wake.insert(state.now.after(timeout))), Vec::new());
    let is_over = |state: &mut State| {
        outcomes
            .extend(numbers[outcomes.len()..].iter().map_while(|number| state.owner.answers.remove(number)));
        (outcomes.len() == numbers.len() || state.now >= deadline || (may_abandon && state.is_closed))
            .then_some(())
    };
    engine.state.until(is_over).await;
    engine.with(|state| (state.wake, state.owner.answers) = Default::default());
    (outcomes.len() == numbers.len()).then_some(outcomes)
}

pub(super) async fn ask(engine: &Engine, action: Action, timeout: Duration) -> Outcome {
    let (number, was_open) = engine.with(|state| {
        let command = command(state, engine.connection, action);
        submit(state, command);
        (state.owner.last_number, !state.is_closed)
    });
    await_answers(engine, &[number], timeout, was_open)
        .await
        .and_then(|mut it| it.pop())
        .unwrap_or(Outcome::Unavailable)
}

/// Keeps the owner's next messages from overtaking those that the connection has routed itself.
pub(super) async fn await_bypassed(engine: &Engine) -> Result<(), Refusal> {
    if engine.with(|state| std::mem::take(&mut state.owner.has_bypassed)) {
        engine.ask(Request::AwaitPublishes).await?;
    }
    Ok(())
}

fn stored_form(will: &Will) -> Box<owner::Will> {
    Box::new(owner::Will { delay: will.delay, content: Content::new(&will.publish.message, will.retain) })
}

/// Sends an [`Action::Open`]. Returns the filters whose retained messages the session has not received.
async fn register(engine: &Engine, open: Action, timeout: Duration) -> Result<Vec<String>, Outcome> {
    engine.with(|state| {
        let (vhost, client) = (state.vhost.clone(), Arc::clone(&state.client_id));
        let epoch = Epoch { agent: state.owner.agent(), connection: engine.connection };
        state.owner.registration = state
            .owner
            .link
            .clone()
            .map(|link| Box::new(Registration { link, vhost, client, epoch, stage: Stage::Uncertain }));
    });
    match ask(engine, open, timeout).await {
        Outcome::Opened { reads } => {
            engine.with(|state| state.owner.set_stage(Stage::Open));
            Ok(reads)
        }
        other => Err(other),
    }
}

/// Opens the epoch of a new connection, if there is an owner. See [`register`] for the result.
pub(super) async fn open(
    engine: &Engine,
    will: Option<&Will>,
    is_resumed: bool,
) -> Result<Vec<String>, Fault> {
    let expiry = engine.with(|state| state.expiry);
    let is_needed = will.is_some() || expiry > 0 || is_resumed;
    if will.is_some_and(|will| will.retain) {
        retained::ensure_queue(engine).await?;
    }
    // A connection that has lost its id meanwhile must not replace its successor.
    if !prepare(engine, is_needed).await? || engine.with(|state| state.is_closed) {
        return Ok(Vec::new());
    }
    // The inbox, the owner and its record each have a copy of a will.
    let will_bytes = (engine.settings.retained_bytes / 4).max(LEAST_WILL_BYTES);
    let open = Action::Open {
        will: will.map(stored_form),
        expiry,
        is_resumed,
        is_late: false,
        will_bytes,
        author: Default::default(),
    };
    match register(engine, open, if is_needed { TIMEOUT } else { SHORT_TIMEOUT }).await {
        Err(outcome) if is_needed => Err(fault_of(&outcome)),
        result => Ok(result.unwrap_or_default()),
    }
}

/// Makes sure that the connection has an epoch, even if it was accepted before the owner existed.
pub(super) async fn ensure_epoch(engine: &Engine) -> Result<(), Fault> {
    prepare(engine, true).await?;
    match engine.with(|state| state.owner.stage()) {
        Some(Stage::Open) => return Ok(()),
        // The epoch could begin after that of the client's next connection.
        Some(_) => return Err(fault_of(&Outcome::Unavailable)),
        None => {}
    }
    let expiry = engine.with(|state| state.expiry);
    let open = Action::Open {
        will: None,
        expiry,
        is_resumed: true,
        is_late: true,
        will_bytes: u64::MAX,
        author: Default::default(),
    };
    register(engine, open, TIMEOUT).await.map(drop).map_err(|outcome| fault_of(&outcome))
}

/// Ends the epoch. Returns false if another connection has the client id by now.
pub(super) async fn close(engine: &Engine, expiry: u32, discards_will: bool) -> Result<bool, Refusal> {
    if engine.with(|state| state.has_will) && !discards_will {
        await_bypassed(engine).await?;
    }
    engine.with(|state| state.owner.set_stage(Stage::Closed));
    Ok(ask(engine, Action::Close { expiry: Some(expiry), discards_will }, SHORT_TIMEOUT).await
        != Outcome::Superseded)
}

/// The routing key of the will that an earlier connection has left with the owner.
pub(super) async fn earlier_will_key(engine: &Engine) -> Result<Option<String>, Fault> {
    if !prepare(engine, false).await? {
        return Ok(None);
    }
    match ask(engine, Action::Inspect, TIMEOUT).await {
        Outcome::Inspected { will_key } => Ok(will_key),
        other => Err(fault_of(&other)),
    }
}
