//! An engine connection without a client. It reports the fate of each publish with a tag that the caller has chosen.

use fairlead_adapter::Fate;
use fairlead_driver::PublishBudget;
use fairlead_engine::{Broker, Connection};
use fairlead_kernel::queue::Source;
use fairlead_kernel::session::{
    ClientId, Delivery, Event, Outcome, OwnedPublish, Publish, Reply, Request, SessionEnd, Unsettled, Verdict,
};
use fairlead_kernel::{Refusal, SessionId, Time};
use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::task::Context;

const SESSION: SessionId = SessionId(1);
/// The most publishes in one batch.
const BATCH: usize = 128;

/// What the engine reports, apart from deliveries.
pub(crate) enum Input<T> {
    Fate(T, Fate),
    Reply(Result<Reply, Refusal>),
    /// A consumer was cancelled, or the connection has lost another node.
    Interrupted,
}

pub(crate) struct Port<T> {
    pub(crate) broker: Arc<Broker>,
    connection: Connection,
    events: Vec<Event>,
    last_number: u64,
    unconfirmed: BTreeMap<u64, (T, Fate)>,
    unsettled: VecDeque<Unsettled>,
    budget: PublishBudget,
}

impl<T> Port<T> {
    /// `None` if there is no such virtual host.
    pub(crate) fn open(broker: &Arc<Broker>, vhost: &str, now: Time) -> Option<Port<T>> {
        let (mut connection, client) =
            (broker.hosting().connect(vhost)?, Arc::new(ClientId { name: "".into() }));
        // This gives access to reserved queues, and cannot fail.
        connection.execute(SESSION, Request::Identify { client, user: String::new() }, now);
        Some(Port {
            broker: Arc::clone(broker),
            connection,
            events: Vec::new(),
            last_number: 0,
            unconfirmed: BTreeMap::new(),
            unsettled: VecDeque::new(),
            budget: PublishBudget::default(),
        })
    }

    pub(crate) fn has_host(&self) -> bool {
        self.broker.hosting().has_host_of(&self.connection)
    }

    pub(crate) fn unconfirmed(&self) -> usize {
        self.unconfirmed.len()
    }

    pub(crate) fn request(&mut self, request: Request, now: Time) {
        self.events.extend(self.connection.execute(SESSION, request, now));
    }

    /// Acknowledges the oldest deliveries.
    pub(crate) fn acknowledge(&mut self, count: usize, now: Time) {
        if count > 0 {
            let deliveries = self.unsettled.drain(..count).collect();
            self.request(Request::Settle { outcome: Outcome::Accepted, deliveries }, now);
        }
    }

    /// How many messages [`Port::route`] takes now. It is 0 while a client would not be read, and the waker is woken afterwards.
    ///
    /// An alarm does not hold up messages behind which a client waits to connect, because that client may have to end it.
    pub(crate) fn routing_room(&mut self, is_awaited: bool, context: &mut Context<'_>) -> usize {
        if self.broker.is_node() {
            self.budget.limit_for_replication(self.connection.topology().map_or(0, |it| it.queue_count()));
        }
        let may_route = self.connection.poll_caught_up(context).is_ready()
            || (is_awaited && self.connection.remote_alarm().is_some());
        if may_route { self.budget.remaining(0) } else { 0 }
    }

    /// Routes messages, each of which may go to thousands of queues.
    pub(crate) fn route(&mut self, tagged: Vec<(Source, OwnedPublish, T)>, now: Time) {
        let (count, mut rest, mut enqueued) = (tagged.len(), tagged.into_iter().peekable(), 0);
        // All publishes of a batch must have the same source.
        while let Some(&(source, ..)) = rest.peek() {
            let alike = std::iter::from_fn(|| rest.next_if(|(next, ..)| *next == source));
            enqueued += self.publish_as(source, None, alike.map(|(_, publish, tag)| (publish, tag)), now);
        }
        if count > 0 {
            self.budget.begin_turn();
            self.budget.record(count, enqueued);
        }
    }

    /// Routes messages, or adds them to a `target` queue.
    pub(crate) fn publish(
        &mut self,
        target: Option<&str>,
        tagged: impl IntoIterator<Item = (OwnedPublish, T)>,
        now: Time,
    ) {
        self.publish_as(Source::Client, target, tagged, now);
    }

    /// Returns the number of entries that queues have received.
    fn publish_as(
        &mut self,
        source: Source,
        target: Option<&str>,
        tagged: impl IntoIterator<Item = (OwnedPublish, T)>,
        now: Time,
    ) -> usize {
        let (mut publishes, mut enqueued) = (Vec::new(), 0);
        for (mut publish, tag) in tagged {
            self.last_number += 1;
            self.unconfirmed.insert(self.last_number, (tag, Fate::Accepted));
            Arc::make_mut(&mut publish.message).publisher = self.connection.id();
            publishes.push(OwnedPublish {
                session: SESSION,
                independent: true,
                confirm: Some(self.last_number),
                ..publish
            });
        }
        if let Some(queue) = target.filter(|_| !publishes.is_empty()) {
            self.connection.set_target_queue(queue);
        }
        for batch in publishes.chunks(BATCH) {
            let batch: Vec<_> = batch.iter().map(|it| Publish { source, ..it.as_publish() }).collect();
            enqueued += self.connection.publish_batch(&batch, now, &mut self.events);
        }
        self.connection.tell_confirms(&mut self.events);
        self.connection.clear_target_queue();
        enqueued
    }

    /// If there is no input, the waker is woken when some arrives.
    pub(crate) fn has_input(&self, context: &mut Context<'_>) -> bool {
        !self.events.is_empty() || self.connection.poll_filled(context).is_ready()
    }

    /// Lets the queues replace the deliveries that were received.
    pub(crate) fn return_credit(&mut self, now: Time) {
        self.connection.delivered(now);
    }

    /// Passes on the deliveries that have arrived, and returns the other input.
    pub(crate) fn receive(&mut self, mut deliver: impl FnMut(&Delivery<'_>)) -> Vec<Input<T>> {
        let Port { connection, events, unsettled, unconfirmed, .. } = self;
        loop {
            events
                .extend(std::iter::from_fn(|| connection.next_urgent().or_else(|| connection.next_event())));
            let mut has_delivered = false;
            connection.walk_deliveries(|delivery| {
                let Delivery { queue, sequence, consumer, acknowledge, .. } = *delivery;
                unsettled.extend(acknowledge.then_some(Unsettled { queue, sequence, consumer }));
                deliver(delivery);
                has_delivered = true;
                ControlFlow::Continue(())
            });
            if !has_delivered {
                break;
            }
        }
        let mut inputs = Vec::new();
        for event in events.drain(..) {
            match event {
                Event::Reply { result, .. } => inputs.push(Input::Reply(result)),
                Event::Verdict { number, verdict: Verdict::Unroutable, .. } => {
                    unconfirmed.entry(number).and_modify(|(_, fate)| *fate = Fate::Unroutable);
                }
                Event::Confirmed { from, to, accepted, .. } => {
                    let confirmed = unconfirmed.extract_if(from..=to, |_, _| true);
                    inputs.extend(confirmed.map(|(_, (tag, fate))| {
                        Input::Fate(tag, if accepted { fate } else { Fate::Nacked })
                    }));
                }
                Event::Close { .. } | Event::ConsumerCancelled { .. } => inputs.push(Input::Interrupted),
                _ => {}
            }
        }
        inputs
    }
}

impl<T> Drop for Port<T> {
    fn drop(&mut self) {
        self.connection.end(self.unsettled.make_contiguous(), SessionEnd::InOrder, self.broker.clock().now());
    }
}
