//! The commands that need replies from the engine. No frame is read while one of them runs.

use crate::Fault;
use crate::subscriptions::{Subscriptions, Transaction};
use fairlead_adapter::{Lent, OwnedBatch, Requests};
use fairlead_amqp_0_9_1::translate::checked_publish;
use fairlead_kernel::session::{Outcome, OwnedPublish, Reply, Request, SessionEnd};
use fairlead_kernel::{ConsumerId, Message, Refusal, SessionId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The session of everything but transactions.
pub(crate) const SESSION: SessionId = SessionId(1);

/// The part of a connection that procedures change.
#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) requests: Requests,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) transactions: BTreeMap<String, Transaction>,
    pub(crate) user: Option<String>,
    pub(crate) vhost: String,
    /// The declarations of the queues that SEND has named.
    pub(crate) declared: BTreeMap<String, Arc<Request>>,
    /// The queues behind `/temp-queue/` addresses.
    pub(crate) reply_queues: BTreeMap<String, String>,
    /// Messages outside transactions whose queue was deleted after this connection had declared it.
    pub(crate) returned: Vec<Arc<Message>>,
    /// Whether a commit was refused. That has counted the failure of its deliveries, and the others have not failed.
    pub(crate) has_refused_commit: bool,
    /// A queue that was deleted between the last check of a transaction's queues and its commit.
    pub(crate) deleted_during_commit: Option<String>,
}

impl AsMut<Requests> for State {
    fn as_mut(&mut self) -> &mut Requests {
        &mut self.requests
    }
}

pub(crate) type Engine = Lent<State>;

pub(crate) async fn connect(engine: Engine, login: Request, host: String) -> Result<(), Fault> {
    let Reply::Authenticated { user } = engine.ask(SessionId(0), login).await? else {
        return Err(Refusal::LoginRefused.into());
    };
    let open = |name: &str| engine.ask(SessionId(0), Request::OpenVirtualHost { name: name.to_owned() });
    let vhost = match open(&host).await {
        // Many clients send the broker's address.
        Err(Refusal::NoVirtualHost(_)) => open("/").await.map(|_| "/".to_owned())?,
        result => result.map(|_| host)?,
    };
    engine.tell(SESSION, Request::OpenSession);
    engine.with(|state| (state.user, state.vhost) = (Some(user), vhost));
    Ok(())
}

/// Sends requests in order, until one is refused.
pub(crate) async fn ask_all(engine: Engine, requests: Vec<Request>) -> Result<(), Fault> {
    for request in requests {
        engine.ask(SESSION, request).await?;
    }
    Ok(())
}

pub(crate) async fn unsubscribe(
    engine: Engine,
    consumer: ConsumerId,
    durable_queue: Option<String>,
) -> Result<(), Fault> {
    engine.ask(SESSION, Request::Unsubscribe { consumer }).await?;
    engine.with(|state| state.subscriptions.end(consumer));
    if let Some(name) = durable_queue {
        engine
            .ask(SESSION, Request::DeleteQueue { name, if_unused: false, if_empty: false, if_drained: false })
            .await?;
    }
    Ok(())
}

pub(crate) fn unknown_transaction(name: &str) -> Fault {
    format!("no open transaction has the name '{name:.100}'").into()
}

/// Declares the queues of a transaction again that have expired or were deleted. The check restarts the expiry of the others.
async fn restore_queues(engine: &Engine, transaction: &str) -> Result<(), Fault> {
    let declared = engine
        .with(|state| state.transactions.get_mut(transaction).map(|it| std::mem::take(&mut it.declared)));
    for (name, declaration) in declared.unwrap_or_default() {
        match engine.ask(SESSION, Request::DeclareQueue { name, settings: None }).await {
            // A queue that is exclusive to another connection still accepts messages.
            Ok(_) | Err(Refusal::Locked(_)) => {}
            Err(Refusal::NotFound(..)) => drop(engine.ask(SESSION, Request::clone(&declaration)).await?),
            Err(refusal) => return Err(refusal.into()),
        }
    }
    Ok(())
}

pub(crate) async fn end_transaction(engine: Engine, name: String, commits: bool) -> Result<(), Fault> {
    if commits {
        // The transaction is still open, so that the end of the connection would requeue its deliveries.
        restore_queues(&engine, &name).await?;
    }
    let Transaction { session, settlements, .. } =
        engine.with(|state| state.transactions.remove(&name)).ok_or_else(|| unknown_transaction(&name))?;
    if commits {
        let settlements = settlements
            .into_iter()
            .map(|(outcome, taken)| (outcome, taken.iter().map(|it| it.delivery).collect()));
        let result = engine.ask(session, Request::Commit { settlements: settlements.collect() }).await;
        result.inspect_err(|_| engine.with(|state| state.has_refused_commit = true))?;
    } else {
        engine.with(|state| {
            for taken in settlements.into_iter().flat_map(|(_, taken)| taken) {
                if !state.subscriptions.put_back(taken) {
                    state.requests.settle(SESSION, Outcome::Returned, taken.delivery);
                }
            }
        });
    }
    engine.ask(session, Request::CloseSession { end: SessionEnd::InOrder, unsettled: Vec::new() }).await?;
    // Sending these messages again could store only some of them, so they count as deleted with their queue.
    engine.with(|state| state.deleted_during_commit.take()).map_or(Ok(()), |queue| {
        Err(format!("the transaction was committed, but queue '{queue}' was deleted with its messages")
            .into())
    })
}

/// Declares the queues of the returned messages again, and sends the messages once more.
pub(crate) async fn resend(engine: Engine, now: Time) -> Result<(), Fault> {
    let messages = engine.with(|state| std::mem::take(&mut state.returned));
    let mut publishes = Vec::new();
    for of_queue in messages.chunk_by(|left, right| left.routing_key == right.routing_key) {
        let name = &*of_queue[0].routing_key;
        let declaration = engine.with(|state| state.declared.get(name).map(|it| Request::clone(it)));
        engine.ask(SESSION, declaration.ok_or_else(|| format!("queue '{name}' was deleted"))?).await?;
        for message in of_queue {
            publishes.push(OwnedPublish::of(&checked_publish(SESSION, Message::view(message), now)?));
        }
    }
    let fates = engine.publish(OwnedBatch { target: None, publishes }).await;
    if fates.iter().all(|fate| *fate == fairlead_adapter::Fate::Accepted) {
        Ok(())
    } else {
        Err(NOT_STORED.into())
    }
}

pub(crate) const NOT_STORED: &str =
    "the message was not stored, because a queue is full or unavailable, or the disk has no room";
