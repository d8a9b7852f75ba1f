//! The commands by name: queues, exchanges, bindings, subscriptions, settlement, transactions.

use super::{CommandNumber, Connection, Error, Session};
use fairlead_amqp_0_10::codec::{Map, SequenceSetBuffer};
use fairlead_amqp_0_10::spec::message::{AcceptMode, AcquireMode, CreditUnit, FlowMode, RejectCode};
use fairlead_amqp_0_10::spec::{exchange, message, queue, tx};
use fairlead_amqp_0_10::translate::{map_content, to_map};
use fairlead_kernel::Value;

/// Credit without end.
pub const UNLIMITED: u32 = u32::MAX;

type Arguments = Vec<(String, Value)>;

/// A queue to be declared.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Queue {
    /// Its name.
    pub name: String,
    /// The exchange for its rejected and orphaned messages.
    pub alternate_exchange: Option<String>,
    /// Only look whether it is there; 404 if not.
    pub passive: bool,
    /// It survives a restart.
    pub durable: bool,
    /// For this session only.
    pub exclusive: bool,
    /// It goes with its last subscription.
    pub auto_delete: bool,
    /// `qpid.` arguments.
    pub arguments: Arguments,
}

/// What a broker tells of a queue.
#[derive(Clone, Debug, PartialEq)]
pub struct QueueState {
    /// As it was declared.
    pub declared: Queue,
    /// Messages that nobody has acquired.
    pub messages: u32,
    /// Subscriptions.
    pub subscriptions: u32,
}

/// An exchange to be declared.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Exchange {
    /// Its name.
    pub name: String,
    /// `direct`, `topic`, ...
    pub kind: String,
    /// The exchange for messages that it cannot route.
    pub alternate_exchange: Option<String>,
    /// Only look whether it is there; 404 if not.
    pub passive: bool,
    /// It survives a restart.
    pub durable: bool,
    /// It goes with its last binding.
    pub auto_delete: bool,
    /// `qpid.` arguments.
    pub arguments: Arguments,
}

/// What a broker tells of an exchange.
#[derive(Clone, Debug, PartialEq)]
pub struct ExchangeState {
    /// `direct`, `topic`, ...
    pub kind: String,
    /// It survives a restart.
    pub durable: bool,
    /// Its arguments.
    pub arguments: Arguments,
}

/// A binding; its queue, exchange and key are its identity.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Binding {
    /// From which exchange.
    pub exchange: String,
    /// To which queue.
    pub queue: String,
    /// The binding key.
    pub key: String,
    /// `x-match` and headers, or others.
    pub arguments: Arguments,
}

/// What exchange.bound tells: what of it there is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BoundState {
    /// The exchange is there.
    pub exchange: bool,
    /// The queue is there.
    pub queue: bool,
    /// All of it is bound as asked.
    pub bound: bool,
}

/// A subscription. Its credit is 0 until it is granted.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Subscription {
    /// From which queue.
    pub queue: String,
    /// The name that its deliveries carry.
    pub destination: String,
    /// Deliveries are to be accepted, released or rejected.
    pub explicit: bool,
    /// Messages are looked at and stay.
    pub browse: bool,
    /// Nobody else may subscribe.
    pub exclusive: bool,
    /// Credit is given back when deliveries are complete.
    pub window: bool,
    /// Filters and others.
    pub arguments: Arguments,
}

/// Credit of a subscription, [`UNLIMITED`] or a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Credit {
    /// Messages.
    pub messages: u32,
    /// Bytes of messages.
    pub bytes: u32,
}

impl Connection {
    /// Creates a queue, or checks that it is as wanted.
    pub async fn declare_queue(&mut self, session: Session, queue: &Queue) -> Result<(), Error> {
        let arguments = map_content(&queue.arguments);
        let declare = queue::Declare {
            queue: Some(&queue.name),
            alternate_exchange: queue.alternate_exchange.as_deref(),
            passive: queue.passive,
            durable: queue.durable,
            exclusive: queue.exclusive,
            auto_delete: queue.auto_delete,
            arguments: (!queue.arguments.is_empty()).then(|| Map::from_content(&arguments)),
        };
        self.call(session, queue::Declare::NAME, &declare).await.map(drop)
    }

    /// Deletes a queue with its messages.
    pub async fn delete_queue(
        &mut self,
        session: Session,
        name: &str,
        if_unused: bool,
        if_empty: bool,
    ) -> Result<(), Error> {
        let delete = queue::Delete { queue: Some(name), if_unused, if_empty };
        self.call(session, queue::Delete::NAME, &delete).await.map(drop)
    }

    /// Drops a queue's messages that nobody has acquired.
    pub async fn purge_queue(&mut self, session: Session, name: &str) -> Result<(), Error> {
        self.call(session, queue::Purge::NAME, &queue::Purge { queue: Some(name) }).await.map(drop)
    }

    /// What a queue is like; `None` if there is none.
    pub async fn query_queue(&mut self, session: Session, name: &str) -> Result<Option<QueueState>, Error> {
        let query = queue::Query { queue: Some(name) };
        let answer = self.query(session, queue::Query::NAME, &query).await?;
        expect_code(answer.code, queue::QueueQueryResult::CODE, queue::QueueQueryResult::NAME)?;
        let found = queue::QueueQueryResult::decode(&answer.fields)?;
        let Some(name) = found.queue else { return Ok(None) };
        let declared = Queue {
            name: name.to_owned(),
            alternate_exchange: found.alternate_exchange.map(str::to_owned),
            passive: false,
            durable: found.durable,
            exclusive: found.exclusive,
            auto_delete: found.auto_delete,
            arguments: to_map(found.arguments.unwrap_or_default())?,
        };
        let messages = found.message_count.unwrap_or_default();
        Ok(Some(QueueState { declared, messages, subscriptions: found.subscriber_count.unwrap_or_default() }))
    }

    /// Creates an exchange, or checks that it is as wanted.
    pub async fn declare_exchange(&mut self, session: Session, exchange: &Exchange) -> Result<(), Error> {
        let arguments = map_content(&exchange.arguments);
        let declare = exchange::Declare {
            exchange: Some(&exchange.name),
            type_: Some(&exchange.kind),
            alternate_exchange: exchange.alternate_exchange.as_deref(),
            passive: exchange.passive,
            durable: exchange.durable,
            auto_delete: exchange.auto_delete,
            arguments: (!exchange.arguments.is_empty()).then(|| Map::from_content(&arguments)),
        };
        self.call(session, exchange::Declare::NAME, &declare).await.map(drop)
    }

    /// Deletes an exchange.
    pub async fn delete_exchange(
        &mut self,
        session: Session,
        name: &str,
        if_unused: bool,
    ) -> Result<(), Error> {
        let delete = exchange::Delete { exchange: Some(name), if_unused };
        self.call(session, exchange::Delete::NAME, &delete).await.map(drop)
    }

    /// What an exchange is like; `None` if there is none.
    pub async fn query_exchange(
        &mut self,
        session: Session,
        name: &str,
    ) -> Result<Option<ExchangeState>, Error> {
        let query = exchange::Query { name: Some(name) };
        let answer = self.query(session, exchange::Query::NAME, &query).await?;
        expect_code(answer.code, exchange::ExchangeQueryResult::CODE, exchange::ExchangeQueryResult::NAME)?;
        let found = exchange::ExchangeQueryResult::decode(&answer.fields)?;
        if found.not_found {
            return Ok(None);
        }
        Ok(Some(ExchangeState {
            kind: found.type_.unwrap_or_default().to_owned(),
            durable: found.durable,
            arguments: to_map(found.arguments.unwrap_or_default())?,
        }))
    }

    /// Binds a queue to an exchange.
    pub async fn bind(&mut self, session: Session, binding: &Binding) -> Result<(), Error> {
        let arguments = map_content(&binding.arguments);
        let bind = exchange::Bind {
            queue: Some(&binding.queue),
            exchange: Some(&binding.exchange),
            binding_key: Some(&binding.key),
            arguments: (!binding.arguments.is_empty()).then(|| Map::from_content(&arguments)),
        };
        self.call(session, exchange::Bind::NAME, &bind).await.map(drop)
    }

    /// Takes a binding away; its arguments do not matter.
    pub async fn unbind(&mut self, session: Session, binding: &Binding) -> Result<(), Error> {
        let unbind = exchange::Unbind {
            queue: Some(&binding.queue),
            exchange: Some(&binding.exchange),
            binding_key: Some(&binding.key),
        };
        self.call(session, exchange::Unbind::NAME, &unbind).await.map(drop)
    }

    /// Whether a binding is there.
    pub async fn bound(&mut self, session: Session, binding: &Binding) -> Result<BoundState, Error> {
        let arguments = map_content(&binding.arguments);
        let bound = exchange::Bound {
            exchange: Some(&binding.exchange),
            queue: Some(&binding.queue),
            binding_key: Some(&binding.key),
            arguments: (!binding.arguments.is_empty()).then(|| Map::from_content(&arguments)),
        };
        let answer = self.query(session, exchange::Bound::NAME, &bound).await?;
        expect_code(answer.code, exchange::ExchangeBoundResult::CODE, exchange::ExchangeBoundResult::NAME)?;
        let found = exchange::ExchangeBoundResult::decode(&answer.fields)?;
        Ok(BoundState {
            exchange: !found.exchange_not_found,
            queue: !found.queue_not_found,
            bound: found == exchange::ExchangeBoundResult::default(),
        })
    }

    /// Subscribes to a queue, without credit.
    pub async fn subscribe(&mut self, session: Session, subscription: &Subscription) -> Result<(), Error> {
        let arguments = map_content(&subscription.arguments);
        let destination = Some(&*subscription.destination);
        let subscribe = message::Subscribe {
            queue: Some(&subscription.queue),
            destination,
            accept_mode: Some(if subscription.explicit { AcceptMode::EXPLICIT } else { AcceptMode::NONE }),
            acquire_mode: Some(if subscription.browse {
                AcquireMode::NOT_ACQUIRED
            } else {
                AcquireMode::PRE_ACQUIRED
            }),
            exclusive: subscription.exclusive,
            arguments: (!subscription.arguments.is_empty()).then(|| Map::from_content(&arguments)),
            ..message::Subscribe::default()
        };
        self.send(session, message::Subscribe::NAME, &subscribe, false).await?;
        let mode = if subscription.window { FlowMode::WINDOW } else { FlowMode::CREDIT };
        let set = message::SetFlowMode { destination, flow_mode: Some(mode) };
        self.call(session, message::SetFlowMode::NAME, &set).await.map(drop)
    }

    /// Grants credit, on top of what is left of earlier credit.
    pub async fn grant(&mut self, session: Session, destination: &str, credit: Credit) -> Result<(), Error> {
        for (unit, value) in [(CreditUnit::MESSAGE, credit.messages), (CreditUnit::BYTE, credit.bytes)] {
            let flow = message::Flow { destination: Some(destination), unit: Some(unit), value: Some(value) };
            self.send(session, message::Flow::NAME, &flow, false).await?;
        }
        Ok(())
    }

    /// Has the broker deliver what there is while credit lasts, and take the credit back; waits for it.
    pub async fn drain(&mut self, session: Session, destination: &str) -> Result<(), Error> {
        let flush = message::Flush { destination: Some(destination) };
        self.call(session, message::Flush::NAME, &flush).await.map(drop)
    }

    /// Takes all credit back; waits for it.
    pub async fn stop(&mut self, session: Session, destination: &str) -> Result<(), Error> {
        let stop = message::Stop { destination: Some(destination) };
        self.call(session, message::Stop::NAME, &stop).await.map(drop)
    }

    /// Ends a subscription. What was delivered before can still be received.
    pub async fn cancel(&mut self, session: Session, destination: &str) -> Result<(), Error> {
        let cancel = message::Cancel { destination: Some(destination) };
        self.call(session, message::Cancel::NAME, &cancel).await.map(drop)
    }

    /// Accepts deliveries, and completes them; does not wait.
    pub async fn accept(
        &mut self,
        session: Session,
        numbers: &[CommandNumber],
    ) -> Result<CommandNumber, Error> {
        self.complete(session, numbers).await?;
        let set = set_of(numbers);
        let accept = message::Accept { transfers: Some(set.as_set()) };
        self.send(session, message::Accept::NAME, &accept, false).await
    }

    /// Gives deliveries back, and completes them; does not wait.
    pub async fn release(
        &mut self,
        session: Session,
        numbers: &[CommandNumber],
        set_redelivered: bool,
    ) -> Result<CommandNumber, Error> {
        self.complete(session, numbers).await?;
        let set = set_of(numbers);
        let release = message::Release { transfers: Some(set.as_set()), set_redelivered };
        self.send(session, message::Release::NAME, &release, false).await
    }

    /// Rejects deliveries, and completes them; does not wait.
    pub async fn reject(
        &mut self,
        session: Session,
        numbers: &[CommandNumber],
        text: &str,
    ) -> Result<CommandNumber, Error> {
        self.complete(session, numbers).await?;
        let set = set_of(numbers);
        let code = Some(RejectCode::UNSPECIFIED);
        let reject = message::Reject { transfers: Some(set.as_set()), code, text: Some(text) };
        self.send(session, message::Reject::NAME, &reject, false).await
    }

    /// Acquires deliveries that were browsed; gives the numbers of those that it got.
    pub async fn acquire(&mut self, session: Session, numbers: &[CommandNumber]) -> Result<Vec<u32>, Error> {
        let set = set_of(numbers);
        let acquire = message::Acquire { transfers: Some(set.as_set()) };
        let answer = self.query(session, message::Acquire::NAME, &acquire).await?;
        expect_code(answer.code, message::Acquired::CODE, message::Acquired::NAME)?;
        let acquired = message::Acquired::decode(&answer.fields)?.transfers.unwrap_or_default();
        let count = numbers.len();
        Ok(acquired.ranges().flat_map(|(first, last)| first..=last).take(count).collect())
    }

    /// Makes the session transactional.
    pub async fn select_transactions(&mut self, session: Session) -> Result<(), Error> {
        self.call(session, tx::Select::NAME, &tx::Select).await.map(drop)
    }

    /// Commits the transaction.
    pub async fn commit(&mut self, session: Session) -> Result<(), Error> {
        self.call(session, tx::Commit::NAME, &tx::Commit).await.map(drop)
    }

    /// Rolls the transaction back.
    pub async fn roll_back(&mut self, session: Session) -> Result<(), Error> {
        self.call(session, tx::Rollback::NAME, &tx::Rollback).await.map(drop)
    }
}

/// The numbers as a set, neighbours in one range.
#[must_use]
pub fn set_of(numbers: &[CommandNumber]) -> SequenceSetBuffer {
    let mut set = SequenceSetBuffer::default();
    for range in numbers.chunk_by(|one, next| one.0 + 1 == next.0) {
        if let [first, ..] = range {
            set.push(first.0 as u32, (first.0 + range.len() as u64 - 1) as u32);
        }
    }
    set
}

fn expect_code(found: u16, code: u16, name: &'static str) -> Result<(), Error> {
    if found == code {
        return Ok(());
    }
    Err(Error::Unexpected { found: format!("a result with code {found:#x}"), expected: name })
}
