//! A client of one node, and the events that it receives. Like an adapter, it does nothing while it waits for
//! a reply.

mod actions;
pub(super) mod branches;

use crate::client::SESSION;
use crate::cluster::Bug;
use crate::cluster::model::{Bound, CopyId, Existence, Model, NUMBERING, queue_named};
use crate::cluster::plan::Plan;
use crate::cluster::watch::Witness;
use crate::message::id_of;
use crate::oracle::cluster::{holders, once, order, placed, quorum, tokens, visible};
use crate::oracle::{Checked, violated};
use fairlead_engine::{Broker, Connection};
use fairlead_journal::backend::simulated::Random;
use fairlead_kernel::branch::{BranchStep, Xid};
use fairlead_kernel::message::{HeaderValue, Message};
use fairlead_kernel::refusal::Refusal;
use fairlead_kernel::session::{Event, Outcome, Reply, Request, SessionEnd, Unsettled};
use fairlead_kernel::{ConsumerId, Time};
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::task::Waker;

/// What a client works with.
pub(crate) struct Context<'a> {
    pub model: &'a mut Model,
    pub random: &'a mut Random,
    pub witness: &'a Witness,
    pub plan: &'a Plan,
    /// The client's node.
    pub broker: &'a Broker,
    /// The time by the clock of the client's node.
    pub now: Time,
}

/// A request, in the model's terms. The first field is the queue.
#[derive(Debug)]
pub(crate) enum Ask {
    Declare(usize),
    /// With whether the queue was there.
    Delete(usize, bool),
    Bind(usize, String),
    Unbind(usize, String),
    Get(usize),
    Count(usize),
    Subscribe(usize, ConsumerId),
    Unsubscribe(usize, ConsumerId),
    Commit {
        messages: Range<u64>,
        accepted: Vec<CopyId>,
    },
    /// The first field is the branch.
    Branch(usize, BranchStep),
    Recover,
}

impl Ask {
    fn queue(&self) -> Option<usize> {
        match self {
            Ask::Declare(queue)
            | Ask::Delete(queue, _)
            | Ask::Bind(queue, _)
            | Ask::Unbind(queue, _)
            | Ask::Get(queue)
            | Ask::Count(queue)
            | Ask::Subscribe(queue, _)
            | Ask::Unsubscribe(queue, _) => Some(*queue),
            Ask::Commit { .. } | Ask::Branch(..) | Ask::Recover => None,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Pending {
    ask: Ask,
    request: u64,
    /// The node had to know the queue when it was asked.
    known: bool,
}

struct Received {
    unsettled: Unsettled,
    message: Checked<u64>,
    died_in: Option<usize>,
    /// The number that its exchange has given it.
    number: Option<u64>,
    acknowledge: bool,
    redelivered: bool,
}

pub(crate) struct Client {
    pub number: u64,
    pub node: usize,
    pub connection: Connection,
    /// It publishes in transactions, not with confirms.
    pub transacted: bool,
    pub closed: bool,
    /// It reads nothing before this time.
    pub busy_until: u64,
    pub pending: Option<Pending>,
    pub held: Vec<(CopyId, Unsettled)>,
    /// The queue of each consumer. A consumer has the number of its request.
    pub consumers: BTreeMap<ConsumerId, usize>,
    /// Messages by the numbers of their confirms.
    pub unconfirmed: BTreeMap<u64, u64>,
    pub last_confirm: u64,
    /// The consumers that the last count has found.
    pub counted: Option<u32>,
    /// The prepared branches that the last recovery has found.
    pub recovered: Vec<Xid>,
    order: order::Order,
}

/// A group that has no leader disconnects the clients whose commits it leaves unanswered.
fn may_disconnect(context: &Context<'_>) -> bool {
    context.model.has_losses() || (context.plan.is_harsh() && context.plan.replicates())
}

/// Whether a queue has to serve throughout, because it is replicated and at most one node restarts at a time.
fn stays_available(model: &Model, plan: &Plan, queue: usize) -> bool {
    !plan.is_harsh() && model.queues[queue].replicated && model.queues[queue].is_there()
}

impl Client {
    pub fn new(number: u64, node: usize, connection: Connection, transacted: bool) -> Client {
        Client {
            number,
            node,
            connection,
            transacted,
            closed: false,
            busy_until: 0,
            pending: None,
            held: Vec::new(),
            consumers: BTreeMap::new(),
            unconfirmed: BTreeMap::new(),
            last_confirm: 0,
            counted: None,
            recovered: Vec::new(),
            order: order::Order::default(),
        }
    }

    /// Whether the connection would be woken, and its peer reads.
    pub fn reads_at(&self, time: u64) -> bool {
        let context = &mut std::task::Context::from_waker(Waker::noop());
        self.busy_until <= time
            && (self.connection.poll_filled(context).is_ready()
                || self.connection.poll_urgent(context).is_ready())
    }

    pub fn may_publish(&mut self) -> bool {
        let context = &mut std::task::Context::from_waker(Waker::noop());
        self.connection.blocked().is_none() && self.connection.poll_caught_up(context).is_ready()
    }

    pub fn end(mut self, in_order: bool, now: Time) {
        let held: Vec<Unsettled> = self.held.iter().map(|(_, unsettled)| *unsettled).collect();
        self.connection.end(&held, if in_order { SessionEnd::InOrder } else { SessionEnd::Broken }, now);
    }

    /// The queues from which deliveries may be on their way.
    pub fn queues_in_use(&self) -> impl Iterator<Item = usize> {
        let asked = self.pending.as_ref().filter(|pending| matches!(pending.ask, Ask::Get(_)));
        self.consumers.values().copied().chain(asked.and_then(|pending| pending.ask.queue()))
    }

    /// Begins to wait for a reply.
    pub fn expect(&mut self, ask: Ask, context: &mut Context<'_>) {
        context.witness.note("asked", format_args!("client {} on node {}, {ask:?}", self.number, self.node));
        context.model.requests += 1;
        let is_there = ask.queue().is_some_and(|queue| context.model.queues[queue].is_there());
        let known = is_there && self.connection.blocked().is_none();
        self.pending = Some(Pending { ask, request: context.model.requests, known });
    }

    pub fn ask(&mut self, ask: Ask, request: Request, context: &mut Context<'_>) -> Checked {
        self.expect(ask, context);
        let event = self.connection.execute(SESSION, request, context.now);
        event.map_or(Ok(()), |event| self.on_event(event, context))
    }

    /// Take all events and deliveries that wait.
    pub fn receive(&mut self, context: &mut Context<'_>) -> Checked {
        while !self.closed {
            if let Some(event) = self.connection.next_urgent().or_else(|| self.connection.next_event()) {
                self.on_event(event, context)?;
                continue;
            }
            let mut received = Vec::new();
            self.connection.walk_deliveries(|delivery| {
                let death = delivery.message.overlay.and_then(|overlay| overlay.deaths.first());
                received.push(Received {
                    unsettled: Unsettled {
                        queue: delivery.queue,
                        sequence: delivery.sequence,
                        consumer: delivery.consumer,
                    },
                    message: once::identify(context.model, &delivery.message),
                    died_in: death.and_then(|death| queue_named(&death.queue)),
                    number: match delivery.message.overlay.and_then(|overlay| overlay.headers.first()) {
                        Some((_, HeaderValue::Number(number))) => Some(*number),
                        _ => None,
                    },
                    acknowledge: delivery.acknowledge,
                    redelivered: delivery.redelivered,
                });
                ControlFlow::Continue(())
            });
            self.connection.delivered(context.now);
            if received.is_empty() {
                break;
            }
            received.into_iter().try_for_each(|received| self.on_delivery(received, context))?;
        }
        Ok(())
    }

    pub fn unexpected(&self, what: impl std::fmt::Debug) -> Checked {
        Err(violated(
            "service",
            format!("client {} on node {} does not expect {what:?}", self.number, self.node),
        ))
    }

    fn on_delivery(&mut self, received: Received, context: &mut Context<'_>) -> Checked {
        let Received { unsettled, message, died_in, number, acknowledge, mut redelivered } = received;
        let asked = match unsettled.consumer {
            Some(consumer) => self.consumers.get(&consumer).map(|queue| (*queue, consumer.0.into())),
            None => match self.pending.take() {
                Some(Pending { ask: Ask::Get(queue), request, .. }) => Some((queue, request)),
                _ => None,
            },
        };
        let Some((queue, request)) = asked else { return self.unexpected(unsettled) };
        let (id, model) = (CopyId { queue, message: message?, died_in }, &mut *context.model);
        let (is_replicated, disks) = (model.queues[queue].replicated, &context.witness.queue_disks);
        if context.witness.bug == Bug::UnreadableDropped
            && is_replicated
            && disks.iter().any(|disk| disk.lock().unreadable.contains(&id.message))
        {
            let request = Request::Settle { outcome: Outcome::Accepted, deliveries: vec![unsettled] };
            self.connection.execute(SESSION, request, context.now);
            return Ok(());
        }
        let is_remote = !model.queues[queue].homes.contains(&self.node);
        redelivered &= !(is_remote && context.witness.bug == Bug::FlagLost);
        let kind = match died_in {
            Some(_) => "dead letter",
            None if is_replicated => "replicated delivery",
            None if is_remote => "remote delivery",
            None => "delivery",
        };
        let (sequence, _) = unsettled.sequence.split_tag();
        context
            .witness
            .note(kind, format_args!("client {}, {id:?}, {sequence:?}, flagged {redelivered}", self.number));
        visible::delivered(model, id)?;
        tokens::delivered(model, id, model.at_peace || (is_replicated && died_in.is_none()))?;
        once::delivered(model, id, sequence)?;
        placed::delivered(model, id, unsettled.queue)?;
        quorum::delivered(model, disks, id)?;
        holders::delivered(model, id, redelivered, (self.node, request))?;
        if redelivered && !context.plan.is_harsh() {
            holders::flagged_without_failover(model, id)?;
        }
        if !redelivered {
            visible::first_delivery(model, id, request)?;
            self.order.delivered(model, id, unsettled.consumer, number, context.plan.replicates())?;
        }
        let copy = model.copies.entry(id).or_default();
        copy.sequence = Some(sequence);
        copy.seen_unflagged |= !redelivered;
        copy.receivers.insert(self.node);
        if acknowledge {
            copy.holder = Some(self.number);
            self.held.push((id, unsettled));
        } else {
            copy.accepted = true;
        }
        Ok(())
    }

    pub fn on_event(&mut self, event: Event, context: &mut Context<'_>) -> Checked {
        match event {
            Event::Reply { result, .. } => match (self.pending.take(), result) {
                (Some(Pending { ask: Ask::Branch(branch, step), .. }), answer) => {
                    self.on_branch_answer((branch, step), answer, context)
                }
                (Some(pending), Ok(reply)) => self.on_reply(pending.ask, &reply, context),
                (Some(pending), Err(refusal)) => self.on_refusal(&pending, &refusal, context),
                (None, result) => self.unexpected(result),
            },
            Event::Confirmed { from, to, accepted, .. } => {
                (from..=to).try_for_each(|number| self.on_confirm(number, accepted, context))
            }
            Event::Returned { message, .. } => match id_of(Message::view(&message).head) {
                Some(message) => visible::returned(context.model, message),
                None => self.unexpected(message),
            },
            Event::ConsumerCancelled { consumer, .. } => match self.consumers.remove(&consumer) {
                Some(queue) if context.model.queues[queue].is_there() => self.unexpected(event),
                _ => Ok(()),
            },
            Event::Blocked { .. } | Event::Unblocked => Ok(()),
            // A real client would lose its channel. This one goes on, because the engine leaves that to the adapter.
            Event::PublishRefused { refusal: Refusal::Unavailable(_), .. } if !context.model.at_peace => {
                context.witness.note("told of a lost publish", format_args!("client {}", self.number));
                Ok(())
            }
            Event::Close { reason } if may_disconnect(context) && !context.model.at_peace => {
                context.witness.note("closed", format_args!("client {}, {reason:?}", self.number));
                self.closed = true;
                Ok(())
            }
            Event::Close { .. }
            | Event::PublishRefused { .. }
            | Event::SettlementTimeout { .. }
            | Event::Verdict { .. }
            | Event::Drained { .. }
            | Event::NameLost { .. } => self.unexpected(event),
        }
    }

    fn on_reply(&mut self, ask: Ask, reply: &Reply, context: &mut Context<'_>) -> Checked {
        let kind = if matches!(ask, Ask::Commit { .. }) { "committed" } else { "answered" };
        context.witness.note(kind, format_args!("client {}, {ask:?}, {reply:?}", self.number));
        let model = &mut *context.model;
        match ask {
            Ask::Declare(queue) if model.queues[queue].existence == Existence::Asked => {
                model.queues[queue].existence = Existence::There;
            }
            Ask::Delete(queue, true) if model.queues[queue].declarations == 1 => {
                model.queues[queue].existence = Existence::Gone;
            }
            Ask::Bind(queue, key) => {
                model.new_bindings.push(key.clone());
                model.bindings.insert((queue, key), Bound::Yes);
            }
            Ask::Unbind(queue, key) => {
                model.bindings.insert((queue, key), Bound::Until(model.next_message()));
            }
            Ask::Unsubscribe(_, consumer) => drop(self.consumers.remove(&consumer)),
            Ask::Count(_) => {
                let Reply::Queue { consumers, .. } = reply else { return self.unexpected(reply) };
                self.counted = Some(*consumers);
            }
            Ask::Commit { mut messages, accepted } => {
                tokens::committed(model, messages.clone(), &accepted);
                messages.try_for_each(|message| {
                    quorum::confirmed(model, &context.witness.queue_disks, message)
                })?;
            }
            Ask::Recover => {
                let Reply::Branches(xids) = reply else { return self.unexpected(reply) };
                self.recovered.clone_from(xids);
            }
            Ask::Get(queue) => {
                let found = (self.number, model.next_message(), model.requests);
                model.queues[queue].found_empty.push(found);
            }
            Ask::Declare(_) | Ask::Delete(..) | Ask::Subscribe(..) | Ask::Branch(..) => {}
        }
        Ok(())
    }

    fn on_refusal(&mut self, pending: &Pending, refusal: &Refusal, context: &mut Context<'_>) -> Checked {
        context
            .witness
            .note("refused", format_args!("client {}, {:?}, {refusal:?}", self.number, pending.ask));
        let model = &mut *context.model;
        if let Ask::Subscribe(_, consumer) = &pending.ask {
            self.consumers.remove(consumer);
        }
        match (refusal, &pending.ask) {
            (Refusal::SeveralNodes | Refusal::QueueFull(_), Ask::Commit { messages, accepted }) => {
                tokens::rolled_back(model, messages.clone(), accepted)
            }
            (Refusal::NotFound(..), ask) => {
                visible::not_found(model, self.node, ask.queue().filter(|_| pending.known))
            }
            (_, Ask::Get(queue) | Ask::Count(queue) | Ask::Subscribe(queue, _))
                if stays_available(model, context.plan, *queue) =>
            {
                self.unexpected((pending, refusal))
            }
            (Refusal::Unavailable { .. }, _) if !context.plan.is_mild() && !model.at_peace => Ok(()),
            _ => self.unexpected((pending, refusal)),
        }
    }

    fn on_confirm(&mut self, number: u64, accepted: bool, context: &mut Context<'_>) -> Checked {
        let Some(message) = self.unconfirmed.remove(&number) else {
            return self.unexpected(("confirm", number));
        };
        let (model, witness) = (&mut *context.model, context.witness);
        witness.note(if accepted { "confirmed" } else { "nacked" }, format_args!("message {message}"));
        let sent = &model.published(message).message;
        let may_be_full = queue_named(&sent.key).is_some_and(|queue| model.queues[queue].limited);
        // The home of an exchange cannot return a message whose last queue has gone meanwhile.
        let may_find_none = sent.exchange == NUMBERING && model.lasting_targets(message).is_empty();
        // A home that is cut off nacks what is on its way to it, also if no link is lost.
        let may_be_cut_off = sent.exchange == NUMBERING && !context.plan.is_mild();
        // A group may have been without a leader for too long, also if no link is lost.
        let may_be_unknown =
            model.has_losses() || may_be_cut_off || (context.plan.is_harsh() && context.plan.replicates());
        let is_certain =
            queue_named(&sent.key).is_some_and(|queue| stays_available(model, context.plan, queue));
        if accepted || (witness.bug == Bug::LossConfirmed && !may_be_full && !sent.persistent) {
            model.confirm(message);
            quorum::confirmed(model, &witness.queue_disks, message)
        } else if may_be_unknown && !is_certain && !model.at_peace {
            Ok(())
        } else if may_be_full || may_find_none {
            once::refused(model, message)
        } else {
            self.unexpected(("nack", message))
        }
    }
}
