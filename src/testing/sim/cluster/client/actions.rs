//! The actions of the clients of a cluster.

use super::{Ask, Client, Context};
use crate::client::{SESSION, send_batch};
use crate::cluster::Bug;
use crate::cluster::model::{Bound, CopyId, Existence, Published, Queue, queue_name, queue_named};
use crate::cluster::world::{World, pick};
use crate::message::Message;
use crate::oracle::Checked;
use fairlead_engine::cluster::Replicate;
use fairlead_kernel::ConsumerId;
use fairlead_kernel::Value;
use fairlead_kernel::session::{Event, Outcome, Reply, Request, Unsettled};
use fairlead_kernel::settings::{Argument, QueueKind};
use fairlead_kernel::settings::{
    Binding, ConsumerSettings, Destination, Limits, MatchMode, Overflow, QueueSettings,
};
use std::ops::Range;

/// No more queues are declared while so many are there.
const QUEUES_MOST: usize = 8;
/// The number of binding keys.
const KEYS: u64 = 8;

fn is_replicated_by_default(queue: &Queue, replicate: Replicate) -> bool {
    queue.outlives_its_run()
        && (replicate == Replicate::Durable || (replicate == Replicate::Quorum && queue.quorum))
}

impl World {
    /// A client that waits for nothing, on a node that runs.
    fn free_client(&mut self) -> Option<u64> {
        let runs = |node: usize| self.machines[node].process.as_ref().is_some_and(|process| !process.paused);
        let free = self.clients.values().filter(|client| client.pending.is_none() && runs(client.node));
        pick(&mut self.random, free.map(|client| client.number))
    }

    /// Let a client come, go or do something. False if none can.
    pub fn act(&mut self) -> Checked<bool> {
        let node = self.random.below(self.plan.nodes as u64) as usize;
        let there = || self.clients.values().filter(|client| client.node == node).map(|client| client.number);
        if there().count() < 3 {
            self.connect(node)?;
        } else if self.random.one_in(40)
            && self.machines[node].process.as_ref().is_some_and(|process| !process.paused)
            && let Some(number) = pick(&mut self.random, there())
        {
            self.disconnect(number);
        }
        let Some(number) = self.free_client() else { return Ok(false) };
        self.with_client(number, Client::act).map(|()| true)
    }

    /// Use each binding at the moment when it is answered.
    pub fn publish_to_new_bindings(&mut self) -> Checked {
        while let Some(key) = self.model.new_bindings.pop() {
            if let Some(number) = self.free_client() {
                self.with_client(number, |client, context| client.publish(&[key], context))?;
            }
        }
        Ok(())
    }
}

impl Client {
    fn act(&mut self, context: &mut Context<'_>) -> Checked {
        let Some(queue) = self.pick_queue(context) else { return self.declare_new(context) };
        let name = queue_name(queue);
        match context.random.below(100) {
            0..8 => self.declare_new(context),
            8 => self.declare(queue, context),
            9 => {
                let existence = &mut context.model.queues[queue].existence;
                let was_there = std::mem::replace(existence, Existence::Unknown) == Existence::There;
                let request =
                    Request::DeleteQueue { name, if_unused: false, if_empty: false, if_drained: false };
                self.ask(Ask::Delete(queue, was_there), request, context)
            }
            10..19 => self.change_binding(queue, context),
            19..23 => self.subscribe(queue, context),
            23..26 => match pick(context.random, self.consumers.clone()) {
                Some((consumer, queue)) => {
                    self.ask(Ask::Unsubscribe(queue, consumer), Request::Unsubscribe { consumer }, context)
                }
                None => self.count(queue, context),
            },
            26..35 => self.get(queue, context),
            35 => {
                self.busy_until = context.witness.time.now() + context.random.below(2_000);
                Ok(())
            }
            36..40 if !lacks_groups(context.broker) => self.manage_branch(context),
            40..75 if !self.held.is_empty() => {
                let others = [
                    Outcome::Rejected,
                    Outcome::Rejected,
                    Outcome::Returned,
                    Outcome::Released { delivered: true },
                ];
                let outcome =
                    others.get(context.random.below(8) as usize).copied().unwrap_or(Outcome::Accepted);
                self.settle(1 + context.random.below(6) as usize, outcome, context);
                Ok(())
            }
            _ => {
                let keys = [name, format!("k{}", context.random.below(KEYS))];
                let keys: Vec<_> = (0..=context.random.below(3))
                    .filter_map(|_| pick(context.random, &keys).cloned())
                    .collect();
                self.publish(&keys, context)?;
                // A get that directly follows a publish has to wait for it.
                if self.pending.is_none() && !self.closed && context.random.one_in(10) {
                    self.get(queue, context)?;
                }
                Ok(())
            }
        }
    }

    fn get(&mut self, queue: usize, context: &mut Context<'_>) -> Checked {
        let Queue { lossy, replicated, .. } = context.model.queues[queue];
        if context.witness.bug == Bug::GetOvertakes && replicated && !self.unconfirmed.is_empty() {
            self.expect(Ask::Get(queue), context);
            return self.on_event(Event::Reply { session: SESSION, result: Ok(Reply::Empty) }, context);
        }
        let acknowledge = !lossy || context.random.one_in(2);
        self.ask(Ask::Get(queue), Request::Get { queue: queue_name(queue), acknowledge }, context)
    }

    /// Mostly a queue that is there, and sometimes any that was ever asked for.
    pub fn pick_queue(&self, context: &mut Context<'_>) -> Option<usize> {
        let any = context.random.one_in(8);
        let fits =
            |queue: &Queue| (any || queue.is_there()) && queue.owner.is_none_or(|owner| owner == self.number);
        let queues = &context.model.queues;
        pick(context.random, (0..queues.len()).filter(|queue| fits(&queues[*queue])))
    }

    fn declare_new(&mut self, context: &mut Context<'_>) -> Checked {
        let (queues, random) = (&mut context.model.queues, &mut *context.random);
        // Two nodes race for one name.
        if queues.last().is_some_and(|last| last.existence == Existence::Asked && last.owner.is_none())
            && random.one_in(3)
        {
            return self.declare(queues.len() - 1, context);
        }
        if queues.iter().filter(|queue| queue.is_there()).count() >= QUEUES_MOST {
            return Ok(());
        }
        let at_least_once = random.one_in(3);
        let takes_letters = |queue: &Queue| {
            queue.is_there() && queue.dead_letters_to.is_none() && (at_least_once || !queue.limited)
        };
        let target = pick(random, (0..queues.len()).filter(|queue| takes_letters(&queues[*queue])));
        // The target may also be declared later, when the node of this queue is perhaps cut off.
        let target =
            if random.one_in(3) { Some(queues.len() + 1 + random.below(6) as usize) } else { target };
        let is_target = queues.iter().any(|queue| queue.dead_letters_to == Some(queues.len()));
        let mut queue = Queue {
            durable: !random.one_in(4),
            owner: random.one_in(6).then_some(self.number),
            dead_letters_to: target.filter(|_| !is_target && !random.one_in(4)),
            limited: !is_target && random.one_in(6),
            lossy: random.one_in(8),
            quorum: random.one_in(4),
            at_least_once,
            ..Queue::default()
        };
        // The model could not tell whether a message has expired before or after its target was declared.
        let has_target =
            queue.dead_letters_to.and_then(|target| queues.get(target)).is_some_and(Queue::is_there);
        queue.time_to_live = (has_target && random.one_in(3)).then(|| 1 + random.below(2_000));
        queue.replicated = is_replicated_by_default(&queue, context.plan.replicate)
            && !lacks_groups(context.broker)
            && !random.one_in(5);
        queues.push(queue);
        context.witness.note("queue", format_args!("{}, {:?}", queues.len() - 1, queues.last()));
        self.declare(queues.len() - 1, context)
    }

    fn declare(&mut self, number: usize, context: &mut Context<'_>) -> Checked {
        let queue = &mut context.model.queues[number];
        if !queue.replicated {
            queue.homes.insert(context.plan.place.filter(|_| queue.owner.is_none()).unwrap_or(self.node));
        } else if lacks_groups(context.broker) {
            // This node lags behind, and would declare a local queue.
            return Ok(());
        }
        queue.declarations += 1;
        if queue.existence == Existence::Gone {
            queue.existence = Existence::Unknown;
        }
        let limits = Limits {
            max_messages: queue.limited.then_some(5),
            overflow: queue.limited.then_some(Overflow::Reject),
            dead_letter_exchange: queue.dead_letters_to.map(|_| String::new()),
            dead_letter_key: queue.dead_letters_to.map(queue_name),
            message_ttl: queue.time_to_live,
            ..Limits::default()
        };
        let exclusive = queue.owner.map(|_| self.connection.id());
        let kind = if queue.quorum { QueueKind::Quorum } else { QueueKind::Classic };
        let strategy = Argument {
            name: "x-dead-letter-strategy".into(),
            value: Value::Text("at-least-once".into()),
            compared: false,
        };
        let single =
            Argument { name: "x-quorum-initial-group-size".into(), value: Value::Int32(1), compared: false };
        let stays_local = !queue.replicated && is_replicated_by_default(queue, context.plan.replicate);
        let arguments = queue
            .at_least_once
            .then_some(strategy)
            .into_iter()
            .chain(stays_local.then_some(single))
            .collect();
        let settings = QueueSettings {
            kind,
            durable: queue.durable,
            exclusive,
            limits,
            arguments,
            ..QueueSettings::default()
        };
        let request = Request::DeclareQueue { name: queue_name(number), settings: Some(Box::new(settings)) };
        self.ask(Ask::Declare(number), request, context)
    }

    pub fn count(&mut self, queue: usize, context: &mut Context<'_>) -> Checked {
        self.counted = None;
        self.ask(
            Ask::Count(queue),
            Request::DeclareQueue { name: queue_name(queue), settings: None },
            context,
        )
    }

    fn change_binding(&mut self, queue: usize, context: &mut Context<'_>) -> Checked {
        let key = format!("k{}", context.random.below(KEYS));
        let binding = Binding {
            source: context.plan.exchange.to_owned(),
            destination: Destination::Queue(queue_name(queue)),
            key: key.clone(),
            match_mode: MatchMode::All,
            arguments: Vec::new(),
        };
        let (ask, request) = match context.model.bindings.get(&(queue, key.clone())) {
            // A nack for a message with several queues would not say which of them has it.
            None if !context.model.queues[queue].limited => {
                (Ask::Bind(queue, key.clone()), Request::Bind(binding))
            }
            Some(Bound::Yes) => (Ask::Unbind(queue, key.clone()), Request::Unbind(binding)),
            None | Some(Bound::Perhaps | Bound::Until(_)) => return Ok(()),
        };
        context.model.bindings.insert((queue, key), Bound::Perhaps);
        self.ask(ask, request, context)
    }

    pub fn subscribe(&mut self, queue: usize, context: &mut Context<'_>) -> Checked {
        let consumer = ConsumerId(context.model.requests as u32 + 1);
        self.consumers.insert(consumer, queue);
        let acknowledge = !context.model.queues[queue].lossy || context.random.one_in(2);
        let window = [Some(2), Some(8), None][context.random.below(3) as usize];
        let settings = Box::new(ConsumerSettings { acknowledge, window, ..ConsumerSettings::default() });
        let request = Request::Subscribe { consumer, queue: queue_name(queue), settings };
        self.ask(Ask::Subscribe(queue, consumer), request, context)
    }

    fn take_held(
        &mut self,
        most: usize,
        outcome: Outcome,
        context: &mut Context<'_>,
    ) -> (Vec<CopyId>, Vec<Unsettled>) {
        let count = most.min(self.held.len());
        for (id, _) in &self.held[..count] {
            context.witness.note("settled", format_args!("client {}, {id:?}, {outcome:?}", self.number));
            let queues = &context.model.queues;
            let target = queues[id.queue].dead_letters_to.and_then(|target| queues.get(target));
            let copy = context.model.copies.entry(*id).or_default();
            copy.dropped |= outcome == Outcome::Rejected && !target.is_some_and(Queue::is_there);
            copy.holder.take_if(|holder| *holder == self.number);
            copy.rejected |= outcome == Outcome::Rejected;
        }
        self.held.drain(..count).unzip()
    }

    /// Settle the oldest deliveries.
    pub fn settle(&mut self, most: usize, outcome: Outcome, context: &mut Context<'_>) {
        let (ids, deliveries) = self.take_held(most, outcome, context);
        for id in ids.into_iter().filter(|_| outcome == Outcome::Accepted) {
            context.model.copies.entry(id).or_default().accepted = true;
        }
        self.connection.execute(SESSION, Request::Settle { outcome, deliveries }, context.now);
    }

    /// Publish one message for each key, which is a binding key or the name of a queue.
    pub fn publish(&mut self, keys: &[String], context: &mut Context<'_>) -> Checked {
        if !self.may_publish() {
            context.witness.note("blocked", format_args!("client {}", self.number));
            return Ok(());
        }
        let messages = self.send(keys, (self.number, self.transacted), context)?;
        if !self.transacted {
            return Ok(());
        }
        let (accepted, deliveries) = self.accept_in_transaction(context);
        messages
            .clone()
            .for_each(|message| context.model.messages[message as usize].accepted.clone_from(&accepted));
        let request = Request::Commit { settlements: vec![(Outcome::Accepted, deliveries)] };
        self.ask(Ask::Commit { messages, accepted }, request, context)
    }

    /// Chooses some deliveries for a transaction to accept.
    pub fn accept_in_transaction(&mut self, context: &mut Context<'_>) -> (Vec<CopyId>, Vec<Unsettled>) {
        let (accepted, deliveries) =
            self.take_held(context.random.below(3) as usize, Outcome::Accepted, context);
        accepted.iter().for_each(|id| context.model.copies.entry(*id).or_default().in_commits += 1);
        (accepted, deliveries)
    }

    /// Sends one message for each key, and returns their numbers.
    pub fn send(
        &mut self,
        keys: &[String],
        (producer, transacted): (u64, bool),
        context: &mut Context<'_>,
    ) -> Checked<Range<u64>> {
        let first = context.model.next_message();
        let numbers = first..first + keys.len() as u64;
        let (mut messages, mut confirms) = (Vec::new(), Vec::new());
        for (id, key) in numbers.clone().zip(keys) {
            let longest = if context.random.one_in(20) { 20_000 } else { 200 };
            let message = Message {
                id,
                producer,
                exchange: if queue_named(key).is_some() { "" } else { context.plan.exchange }.to_owned(),
                key: key.clone(),
                persistent: !context.random.one_in(3),
                time_to_live: None,
                priority: 0,
                length: context.random.below(longest) as usize,
            };
            let (targets, persistent) = (context.model.targets(&message), message.persistent);
            context.witness.note(
                "published",
                format_args!(
                    "client {} on node {}, message {id}, {key}, {targets:?}, persistent {persistent}",
                    self.number, self.node
                ),
            );
            confirms.push((!transacted && !context.random.one_in(8)).then(|| {
                self.last_confirm += 1;
                self.unconfirmed.insert(self.last_confirm, id);
                self.last_confirm
            }));
            messages.push(message.clone());
            let transaction = if transacted { numbers.clone() } else { 0..0 };
            context.model.messages.push(Published {
                message,
                time: context.witness.time.now(),
                targets,
                confirmed: false,
                refused: false,
                transaction,
                accepted: Vec::new(),
                is_inferred: false,
            });
        }
        if context.witness.bug == Bug::BatchReversed && transacted {
            messages.reverse();
        }
        let mut events = send_batch(&mut self.connection, &messages, &confirms, context.now, |publishes| {
            publishes.iter_mut().for_each(|it| (it.mandatory, it.transacted) = (true, transacted));
        });
        self.connection.tell_confirms(&mut events);
        events.into_iter().try_for_each(|event| self.on_event(event, context))?;
        Ok(numbers)
    }

    /// For [`Bug::LateCommitAccepted`]: one message of an unanswered commit reaches its queues after all.
    pub fn commit_late(&mut self, context: &mut Context<'_>) {
        let unanswered = context.model.messages.iter().filter(|it| !it.confirmed && !it.refused);
        for published in unanswered.filter(|it| it.transaction.end > it.message.id + 1) {
            send_batch(
                &mut self.connection,
                std::slice::from_ref(&published.message),
                &[None],
                context.now,
                |_| (),
            );
        }
    }
}

fn lacks_groups(broker: &fairlead_engine::Broker) -> bool {
    broker.node().is_none_or(|node| node.groups().is_empty())
}
