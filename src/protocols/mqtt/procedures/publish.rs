//! Publishes the messages that have to wait for something: a retained one passes through the owner, and one with
//! QoS 2 of a stored session is committed together with its packet id.

use super::{Engine, ledger, owner, retained};
use crate::Fault;
use crate::owner::{Action, Command, Content, INBOX, Outcome, RETAINED};
use crate::session::OWN;
use crate::session::inbound::Staged;
use crate::session::ledger::Record;
use fairlead_adapter::{Fate, OwnedBatch};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::OwnedPublish;
use fairlead_kernel::{Message, Refusal};
use std::sync::Arc;

pub(crate) async fn publish_staged(engine: Engine) -> Result<(), Fault> {
    let mut staged =
        permitted(&engine, engine.with(|state| std::mem::take(&mut state.inbound.staged))).await?;
    let now = engine.with(|state| state.now);
    let waits_in_inbox =
        |message: &Staged| message.retain && message.publish.due.is_some_and(|due| due > now);
    let kind = |message: &Staged| (message.retain, waits_in_inbox(message), message.recorded_id.is_some());
    let batches: Vec<_> = staged.chunk_by_mut(|left, right| kind(left) == kind(right)).collect();
    for batch in batches {
        if waits_in_inbox(&batch[0]) {
            retain_later(&engine, batch).await?;
        } else if batch[0].retain {
            retain(&engine, batch).await?;
        } else if batch[0].recorded_id.is_none() {
            engine.with(|state| {
                state.owner.has_bypassed = true;
                state.requests.push_batch(batch.iter().map(|it| it.publish.clone()).collect());
            });
        } else if !publish_recorded(&engine, batch).await? {
            for message in batch.chunks(1) {
                publish_recorded(&engine, message).await?;
            }
        }
    }
    Ok(())
}

/// Refuses the messages with a recorded id that the user may not publish. Each would fail its whole transaction.
async fn permitted(engine: &Engine, staged: Vec<Staged>) -> Result<Vec<Staged>, Fault> {
    let (mut kept, mut last_key) = (Vec::with_capacity(staged.len()), None);
    for message in staged {
        let key = &message.publish.message.routing_key;
        if message.recorded_id.is_some() && last_key.as_ref() != Some(key) {
            if let Err(refusal) = engine.check_publish(key).await {
                decide(engine, &message, Fate::Refused(Box::new(refusal)))?;
                continue;
            }
            last_key = Some(key.clone());
        }
        kept.push(message);
    }
    Ok(kept)
}

/// The number of a retained message's answer, and its publish to the inbox. A delayed message has no answer.
fn to_command(engine: &Engine, publish: &OwnedPublish, is_atomic: bool) -> (u64, OwnedPublish) {
    let (command, due) = engine.with(|state| {
        let due = publish.due.filter(|due| *due > state.now);
        let (content, is_fenced) = (Content::new(&publish.message, true), due.is_none() && !is_atomic);
        (owner::command(state, engine.connection, Action::Retain { content, is_fenced }), due)
    });
    let number = if due.is_some() { 0 } else { command.number };
    let mut envelope = OwnedPublish { due, ..Command { number, ..command }.to_publish() };
    let message = Arc::make_mut(&mut envelope.message);
    message.publisher = engine.connection;
    if !is_atomic {
        // The engine checks the permission for these. A transaction cannot have a target queue, and keeps the inbox as its key.
        (message.exchange, message.routing_key) =
            (publish.message.exchange.clone(), publish.message.routing_key.clone());
    }
    (number, envelope)
}

fn size(staged: &Staged) -> u64 {
    Message::view(&staged.publish.message).content_bytes() as u64
}

/// Passes delayed messages to the inbox as far as it has room for them, and refuses the rest.
async fn retain_later(engine: &Engine, messages: &mut [Staged]) -> Result<(), Fault> {
    retained::ensure_queue(engine).await?;
    let room =
        engine.with(|state| state.owner.link.as_ref().map_or(0, |link| link.room_for_delayed(&state.vhost)));
    let mut bytes = 0;
    let exceeds = |message: &Staged| {
        bytes += size(message);
        bytes > room
    };
    let count = messages.iter().position(exceeds).unwrap_or(messages.len());
    let (admitted, refused) = messages.split_at_mut(count);
    if !admitted.is_empty() {
        retain(engine, admitted).await?;
    }
    let full = Fate::Refused(Box::new(Refusal::QueueFull(INBOX.to_owned())));
    refused.iter().try_for_each(|message| decide(engine, message, full.clone()))
}

/// Whether retained messages are committed together with their packet ids. If the owner may refuse them, the ids follow its
/// answer instead. A crash then repeats a message, rather than turning its refusal into a success.
fn are_atomic(engine: &Engine, messages: &[Staged]) -> bool {
    messages[0].recorded_id.is_some()
        && engine.with(|state| {
            let bytes = messages.iter().map(size).sum();
            state.owner.link.as_ref().is_some_and(|link| link.has_ample_room(&state.vhost, bytes))
        })
}

/// Has the owner store and route messages, and waits for that, so that no later message overtakes them.
async fn retain(engine: &Engine, messages: &mut [Staged]) -> Result<(), Fault> {
    retained::ensure_queue(engine).await?;
    owner::ensure_epoch(engine).await?;
    owner::await_bypassed(engine).await?;
    let is_atomic = are_atomic(engine, messages);
    let (numbers, publishes): (Vec<u64>, Vec<_>) =
        messages.iter().map(|it| to_command(engine, &it.publish, is_atomic)).unzip();
    // The inbox has its own copies, and can move them to disk while the connection waits.
    messages.iter_mut().for_each(|it| drop(std::mem::take(&mut Arc::make_mut(&mut it.publish.message).body)));
    let mut fates = if is_atomic {
        commit(engine, messages, publishes)
            .await?
            .unwrap_or_else(|refusal| vec![Fate::Refused(Box::new(refusal)); messages.len()])
    } else {
        engine.state.publish(OwnedBatch { target: Some(INBOX.to_owned()), publishes }).await
    };
    // Such a command may still be executed, so the connection could not keep its order. A delayed one has no order.
    let breaks_order =
        |(fate, number): (&Fate, &u64)| *fate == Fate::Unroutable || (*fate == Fate::Nacked && *number != 0);
    if fates.iter().zip(&numbers).any(breaks_order) {
        return Err(owner::fault_of(&Outcome::Unavailable));
    }
    let (indexes, numbers): (Vec<usize>, Vec<u64>) = numbers
        .into_iter()
        .enumerate()
        .filter(|(index, number)| *number != 0 && !fates[*index].is_failure())
        .unzip();
    let outcomes = owner::await_answers(engine, &numbers, owner::TIMEOUT, !is_atomic).await;
    for (index, outcome) in
        indexes.into_iter().zip(outcomes.ok_or_else(|| owner::fault_of(&Outcome::Unavailable))?)
    {
        fates[index] = match outcome {
            Outcome::Done => Fate::Accepted,
            Outcome::Unroutable => Fate::Unroutable,
            Outcome::Nacked => Fate::Nacked,
            Outcome::Full => Fate::Refused(Box::new(Refusal::QueueFull(RETAINED.to_owned()))),
            Outcome::Unavailable => Fate::Refused(Box::new(Unavailable::Leader.into())),
            other => return Err(owner::fault_of(&other)),
        };
    }
    // The ledger has these ids although their messages were refused, or lacks them although they were accepted.
    let wrong = messages.iter().zip(&fates).filter(|(_, fate)| fate.is_failure() == is_atomic);
    let ids: Vec<_> = wrong.filter_map(|(message, _)| message.recorded_id).collect();
    if !ids.is_empty() {
        let correct = |record: &mut Record| {
            if is_atomic {
                record.accepted.retain(|id| !ids.contains(id))
            } else {
                record.accepted.extend(&ids)
            }
        };
        ledger::commit(engine, correct, Vec::new(), Vec::new()).await??;
    }
    messages.iter().zip(fates).try_for_each(|(message, fate)| decide(engine, message, fate))
}

/// Reports the result of a publish. Fails if it has QoS 0, and so no acknowledgement for a refusal.
fn decide(engine: &Engine, message: &Staged, fate: Fate) -> Result<(), Fault> {
    match message.publish.confirm {
        Some(number) => engine.with(|state| state.inbound.unanswered.decide(number, fate)),
        None => return Fault::of_fate(fate).map_or(Ok(()), Err),
    }
    Ok(())
}

/// Routes messages with QoS 2. Returns false if there are several, and one of them was refused.
async fn publish_recorded(engine: &Engine, messages: &[Staged]) -> Result<bool, Fault> {
    let publishes = messages.iter().map(|it| OwnedPublish { session: OWN, ..it.publish.clone() }).collect();
    let fates = match commit(engine, messages, publishes).await? {
        Ok(fates) => fates,
        Err(_) if messages.len() > 1 => return Ok(false),
        Err(refusal) => vec![Fate::Refused(Box::new(refusal))],
    };
    messages.iter().zip(fates).try_for_each(|(message, fate)| decide(engine, message, fate)).map(|()| true)
}

/// Commits a publish for each message, together with its packet id. See [`ledger::commit`] for the errors.
async fn commit(
    engine: &Engine,
    messages: &[Staged],
    publishes: Vec<OwnedPublish>,
) -> Result<Result<Vec<Fate>, Refusal>, Fault> {
    let ids: Vec<u16> = messages.iter().filter_map(|it| it.recorded_id).collect();
    match ledger::commit(engine, |record| record.accepted.extend(&ids), publishes.clone(), Vec::new()).await?
    {
        // A cluster without groups has no transactions across nodes. A crash between these two steps repeats a message.
        Err(Refusal::SeveralNodes) => {
            let fates = engine.state.publish(OwnedBatch { target: None, publishes }).await;
            let accepted = ids.iter().zip(&fates).filter(|(_, fate)| !fate.is_failure()).map(|(id, _)| *id);
            ledger::commit(engine, |record| record.accepted.extend(accepted), Vec::new(), Vec::new())
                .await??;
            Ok(Ok(fates))
        }
        result => Ok(result.map(|()| vec![Fate::Accepted; messages.len()])),
    }
}
