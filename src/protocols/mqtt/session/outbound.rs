//! Sends messages to the client within its Receive Maximum, and follows their acknowledgements.

use super::filters::Wanted;
use super::ledger::Change;
use super::{BROWSER, CONSUMER, MAIN, State};
use crate::codec::primitives::property;
use crate::codec::publish::{Outgoing, correct_payload_format};
use crate::codec::{Version, kind};
use crate::fault::reason;
use crate::message::Head;
use crate::topic;
use fairlead_amqp_0_9_1::translate::delivered_properties;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{Delivery, Outcome, Request, Unsettled};
use fairlead_kernel::{Message, MessageView, Time};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// The messages of a stored session's queue have ids up to this one, which follow from their sequences.
pub(crate) const LAST_STABLE_ID: u16 = 32_767;
/// With this many bytes in a buffer, no more messages are added to it.
const BUFFER: usize = 256 * 1024;
/// With this many bytes of waiting messages, the queues get no more credit. Thousands of sessions may each have that many.
const HOLD_FROM: usize = 16 * 1024;

/// The part of a delivery that is not its message.
#[derive(Clone, Copy, Debug)]
struct Envelope {
    delivery: Unsettled,
    acknowledge: bool,
    redelivered: bool,
    expires: Time,
}

impl Envelope {
    fn unsettled(self) -> Option<Unsettled> {
        self.acknowledge.then_some(self.delivery)
    }
}

/// What the broker waits for before a packet id is free again.
#[derive(Clone, Copy, Debug)]
enum Awaits {
    Acknowledgement(Option<Unsettled>),
    Receipt(Option<Unsettled>),
    /// The ledger is storing the client's last packet.
    Ledger(Option<Unsettled>),
    Completion,
}

#[derive(Debug, Default)]
pub(crate) struct Outbound {
    /// The most messages in flight.
    pub(crate) window: usize,
    in_flight: BTreeMap<u16, Awaits>,
    last_id: u16,
    /// The messages that cannot be sent yet. Live ones must not overtake retained ones, which may be older.
    retained: VecDeque<(Envelope, Arc<Message>)>,
    live: VecDeque<(Envelope, Arc<Message>)>,
    live_bytes: usize,
    /// Whether live messages wait for a CONNACK or a SUBACK.
    pub(crate) is_paused: bool,
    /// Whether the queues were told to stop delivering.
    is_holding: bool,
    /// Memory for the topic and the properties of a packet.
    scratch: Vec<u8>,
}

impl Outbound {
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    pub(crate) fn has_retained(&self) -> bool {
        !self.retained.is_empty()
    }

    /// For a stored session, whose other messages all have a delivery to settle.
    pub(crate) fn has_unacknowledged_retained(&self) -> bool {
        self.in_flight
            .range(LAST_STABLE_ID + 1..)
            .any(|(_, it)| matches!(it, Awaits::Acknowledgement(None) | Awaits::Receipt(None)))
    }

    /// The number of messages from the session's queue that wait here.
    pub(crate) fn backlog(&self) -> u64 {
        self.live.iter().filter(|(envelope, _)| envelope.delivery.consumer == Some(CONSUMER)).count() as u64
    }

    /// Continues an exchange that an earlier connection has left after its PUBREC.
    pub(crate) fn await_completion(&mut self, id: u16) {
        self.in_flight.insert(id, Awaits::Completion);
    }

    /// Takes the deliveries that the client may have seen.
    pub(crate) fn take_sent(&mut self) -> impl Iterator<Item = Unsettled> {
        std::mem::take(&mut self.in_flight).into_values().filter_map(|awaits| match awaits {
            Awaits::Acknowledgement(delivery) | Awaits::Receipt(delivery) | Awaits::Ledger(delivery) => {
                delivery
            }
            Awaits::Completion => None,
        })
    }

    /// Takes the deliveries that were never sent.
    pub(crate) fn take_unsent(&mut self) -> impl Iterator<Item = Unsettled> {
        self.live_bytes = 0;
        std::mem::take(&mut self.live).into_iter().filter_map(|(envelope, _)| envelope.unsettled())
    }

    fn free_id(&mut self) -> u16 {
        loop {
            self.last_id = if (LAST_STABLE_ID..u16::MAX).contains(&self.last_id) {
                self.last_id + 1
            } else {
                LAST_STABLE_ID + 1
            };
            if !self.in_flight.contains_key(&self.last_id) {
                return self.last_id;
            }
        }
    }
}

/// The bytes that a waiting message counts as.
fn size_of_message(message: &MessageView<'_>) -> usize {
    size_of::<Message>() + message.routing_key.len() + message.content_bytes()
}

/// Sends the messages of a session.
pub(crate) struct Sender<'s> {
    pub(crate) state: &'s mut State,
    pub(crate) readers: &'s HeadReaders,
}

impl Sender<'_> {
    /// Sends a consumer's delivery, or keeps it until it can be sent.
    #[inline]
    pub(crate) fn deliver(&mut self, delivery: &Delivery<'_>, output: &mut Output) {
        let Delivery { queue, sequence, consumer, acknowledge, redelivered, expires, ref message, .. } =
            *delivery;
        let envelope =
            Envelope { delivery: Unsettled { queue, sequence, consumer }, acknowledge, redelivered, expires };
        if consumer == Some(BROWSER) {
            return self.keep_retained(envelope, message);
        }
        if self.state.outbound.live.is_empty()
            && self.may_send_live()
            && self.try_send(envelope, message, output)
        {
            return;
        }
        if acknowledge || !self.state.is_closed {
            self.state.outbound.live_bytes += size_of_message(message);
            self.state.outbound.live.push_back((envelope, message.to_shared()));
            self.hold_queues();
        }
    }

    fn keep_retained(&mut self, envelope: Envelope, message: &MessageView<'_>) {
        let State { retained, outbound, .. } = self.state;
        retained.step =
            (retained.step.0 + 1, retained.step.1 + self.readers.of(message.origin).size(message));
        if retained.current.as_ref().is_some_and(|read| topic::matches(&read.key, message.routing_key)) {
            outbound.retained.push_back((
                Envelope { acknowledge: false, redelivered: false, ..envelope },
                message.to_shared(),
            ));
        }
    }

    /// Whether a retained value is newer than its subscription.
    fn arrives_live(&self, head: &Head<'_>) -> bool {
        let up_to = self.state.retained.current.as_ref().and_then(|read| read.up_to);
        head.position().zip(up_to).is_some_and(|(position, up_to)| position.is_after(up_to))
    }

    /// Drops the waiting messages that are not retained and match only `new` filters, which have no SUBACK yet. An older retained
    /// value would follow them.
    pub(crate) fn drop_early(&mut self, new: &BTreeSet<String>) {
        let State { outbound: Outbound { live, live_bytes, .. }, filters, requests, retained, .. } =
            self.state;
        let readers = self.readers;
        live.retain(|(envelope, message)| {
            let message = Message::view(message);
            let mut matching = filters.matching(message.routing_key).peekable();
            let is_early = envelope.delivery.consumer == Some(CONSUMER)
                && !envelope.redelivered
                && matching.peek().is_some()
                && matching.all(|key| new.contains(key))
                && !Head::read(&delivered_properties(&message, readers, None)).marks.retain;
            if is_early {
                *live_bytes -= size_of_message(&message);
                retained.passed += 1;
                envelope.unsettled().into_iter().for_each(|it| requests.settle(MAIN, Outcome::Accepted, it));
            }
            !is_early
        });
        requests.hurry();
        self.hold_queues();
    }

    #[inline]
    fn may_send_live(&self) -> bool {
        !self.state.outbound.is_paused && !self.state.retained.is_active() && !self.state.is_closed
    }

    /// Sends the waiting messages that can be sent now.
    #[inline]
    pub(crate) fn send_waiting(&mut self, output: &mut Output) {
        if !self.state.outbound.live.is_empty() || self.state.outbound.has_retained() {
            self.send_from_buffers(output);
        }
    }

    fn send_from_buffers(&mut self, output: &mut Output) {
        while output.pending() < BUFFER && !self.state.is_closed {
            let (outbound, is_retained) = (&self.state.outbound, self.state.outbound.has_retained());
            let next = outbound.retained.front().or(outbound.live.front().filter(|_| self.may_send_live()));
            let Some((envelope, message)) = next.cloned() else { break };
            if !self.try_send(envelope, &Message::view(&message), output) {
                break;
            }
            let outbound = &mut self.state.outbound;
            let buffer = if is_retained { &mut outbound.retained } else { &mut outbound.live };
            if buffer.pop_front().is_some() && buffer.is_empty() {
                *buffer = VecDeque::new();
            }
            outbound.live_bytes -= if is_retained { 0 } else { size_of_message(&Message::view(&message)) };
        }
        self.hold_queues();
    }

    /// Stops the deliveries of all queues while too many bytes wait here, and resumes them when none do.
    fn hold_queues(&mut self) {
        let State { outbound, filters, requests, .. } = self.state;
        let hold = outbound.live_bytes >= if outbound.is_holding { 1 } else { HOLD_FROM };
        if std::mem::replace(&mut outbound.is_holding, hold) != hold {
            for consumer in filters.shared().iter().filter_map(|it| it.consumer).chain([CONSUMER]) {
                requests.push(MAIN, Request::HoldOutput { consumer, hold });
            }
        }
    }

    /// Returns false if the message has to wait. Otherwise it is sent or settled.
    #[inline]
    fn try_send(&mut self, envelope: Envelope, message: &MessageView<'_>, output: &mut Output) -> bool {
        let mut scratch = std::mem::take(&mut self.state.outbound.scratch);
        let is_repeated = envelope.redelivered
            && self.state.ledger.as_ref().is_some_and(|it| it.was_received(envelope.delivery));
        let result = if is_repeated {
            Sent::Done(Outcome::Accepted)
        } else {
            self.encode(envelope, message, &mut scratch, output)
        };
        scratch.clear();
        scratch.shrink_to(1024);
        self.state.outbound.scratch = scratch;
        match result {
            Sent::Later => return false,
            Sent::Done(outcome) if envelope.acknowledge => {
                self.state.requests.settle(MAIN, outcome, envelope.delivery);
                self.state.requests.hurry();
            }
            Sent::Done(_) | Sent::InFlight => {}
        }
        self.state.retained.passed += u64::from(envelope.delivery.consumer == Some(CONSUMER));
        true
    }

    #[inline]
    fn encode(
        &mut self,
        envelope: Envelope,
        message: &MessageView<'_>,
        scratch: &mut Vec<u8>,
        output: &mut Output,
    ) -> Sent {
        let stored = delivered_properties(message, self.readers, None);
        let head = Head::read(&stored);
        if envelope.delivery.consumer == Some(BROWSER) && self.arrives_live(&head) {
            return Sent::Done(Outcome::Accepted);
        }
        let is_local = head.marks.publisher == Some(&*self.state.client_id);
        let (mut topic_length, mut wanted) = self.address(envelope, (message.routing_key, is_local), scratch);
        if !wanted.is_matched
            && let Some(key) = self.matching_extra_key(message)
        {
            (topic_length, wanted) = self.address(envelope, (&key, is_local), scratch);
        }
        let qos = match wanted.qos {
            Some(qos) => qos.min(head.marks.qos),
            None if wanted.is_matched => return Sent::Done(Outcome::Accepted),
            None => match self.qos_without_subscription(envelope, head.marks.qos) {
                Ok(qos) => qos,
                Err(outcome) => return Sent::Done(outcome),
            },
        };
        let has_properties = self.state.replies.version == Version::V5;
        if has_properties {
            let start = scratch.len();
            head.put_properties(head.reply_key(message, self.readers).as_deref(), scratch);
            correct_payload_format(&mut scratch[start..], message.body);
            if envelope.expires != Time(0) {
                let seconds = envelope.expires.since(self.state.now).as_millis().div_ceil(1000).max(1);
                scratch.push(property::MESSAGE_EXPIRY);
                scratch.extend(u32::try_from(seconds).unwrap_or(u32::MAX).to_be_bytes());
            }
        }
        let (topic, properties) = scratch.split_at(topic_length);
        let retain =
            envelope.delivery.consumer == Some(BROWSER) || (wanted.retain_as_published && head.marks.retain);
        let (is_duplicate, properties) = (envelope.redelivered, has_properties.then_some(properties));
        let mut packet = Outgoing {
            qos,
            retain,
            is_duplicate,
            id: 0,
            topic,
            properties,
            payload_size: message.body.len(),
        };
        if packet.size() > self.state.replies.max_size() {
            return Sent::Done(Outcome::Rejected);
        }
        if self.state.ledger.as_ref().is_some_and(|ledger| ledger.withheld.pending() >= BUFFER) {
            return Sent::Later;
        }
        let mut is_recorded = false;
        if qos > 0 {
            let Some(assigned) = self.assign_id(envelope, qos) else { return Sent::Later };
            (packet.id, packet.qos, is_recorded) = assigned;
        }
        let withheld = self.state.ledger.as_mut().filter(|ledger| is_recorded || ledger.withholds());
        let output = withheld.map_or(output, |ledger| &mut ledger.withheld);
        output.inline(|out| packet.write(out));
        output.put_body(message.body);
        if qos == 0 { Sent::Done(Outcome::Accepted) } else { Sent::InFlight }
    }

    /// Fills `scratch` with the topic and the subscription identifiers. Returns the length of the topic.
    #[inline]
    fn address(&self, envelope: Envelope, message: (&str, bool), scratch: &mut Vec<u8>) -> (usize, Wanted) {
        scratch.clear();
        topic::put_topic(scratch, message.0);
        (scratch.len(), self.wanted(envelope, message, scratch))
    }

    /// The key in the header CC or BCC that has led a message to the session.
    #[cold]
    fn matching_extra_key(&self, message: &MessageView<'_>) -> Option<String> {
        let mut keys = self.readers.of(message.origin).extra_keys(message.head, true).into_iter();
        keys.find(|key| {
            key.len() <= topic::MAX_KEY && self.state.filters.wanted(key, false, &mut Vec::new()).is_matched
        })
    }

    #[inline]
    fn wanted(&self, envelope: Envelope, message: (&str, bool), properties: &mut Vec<u8>) -> Wanted {
        let (State { filters, retained, .. }, mut wanted) = (&*self.state, Wanted::default());
        let found = match envelope.delivery.consumer {
            Some(CONSUMER) => return filters.wanted(message.0, message.1, properties),
            Some(BROWSER) => retained.current.as_ref().map(|read| (&read.key, read.options)),
            consumer => filters
                .shared()
                .iter()
                .find(|it| it.consumer == consumer)
                .map(|it| (&it.filter.key, it.options)),
        };
        if let Some((filter, options)) = found {
            wanted.add(filter, options, message, properties);
        }
        wanted
    }

    /// Decides about a message whose subscription has ended: its QoS, or the outcome if it is not sent.
    #[cold]
    fn qos_without_subscription(&self, envelope: Envelope, own: u8) -> Result<u8, Outcome> {
        match envelope.delivery.consumer {
            // A delivery that has begun is completed.
            Some(CONSUMER) if envelope.redelivered && own > 0 && !self.state.filters.has_withdrawn => Ok(1),
            Some(CONSUMER) => Err(Outcome::Rejected),
            // Another member of the group gets it.
            _ => Err(Outcome::Released { delivered: false }),
        }
    }

    /// Returns the packet id, the QoS, and whether the ledger has to store the id first. `None` if the message has to wait.
    fn assign_id(&mut self, envelope: Envelope, mut qos: u8) -> Option<(u16, u8, bool)> {
        let State { outbound, ledger, .. } = self.state;
        if outbound.in_flight.len() >= outbound.window {
            return None;
        }
        let is_stable = ledger.is_some() && envelope.delivery.consumer == Some(CONSUMER);
        let sequence = if is_stable { envelope.delivery.sequence.split_tag().0.0 } else { 0 };
        let id =
            if is_stable { (sequence % u64::from(LAST_STABLE_ID)) as u16 + 1 } else { outbound.free_id() };
        if outbound.in_flight.contains_key(&id) {
            return None;
        }
        let mut is_recorded = false;
        if let Some(ledger) = ledger {
            match ledger.record.sent.get(&id) {
                // The exchange continues as it began, even if the subscription has changed.
                Some(earlier) if is_stable && ledger.has_stable_sequences && *earlier == sequence => qos = 2,
                // That message may have left the queue. The client would take this one for its duplicate.
                Some(_) => {
                    ledger.changes.push(Change::Release(id, None));
                    outbound.in_flight.insert(id, Awaits::Ledger(None));
                    return None;
                }
                None => is_recorded = qos == 2,
            }
            ledger.changes.extend(is_recorded.then_some(Change::Send(id, sequence)));
        }
        let delivery = envelope.unsettled();
        outbound
            .in_flight
            .insert(id, if qos == 1 { Awaits::Acknowledgement(delivery) } else { Awaits::Receipt(delivery) });
        Some((id, qos, is_recorded))
    }
}

enum Sent {
    Later,
    InFlight,
    Done(Outcome),
}

/// Handles PUBACK, PUBREC or PUBCOMP. One that does not fit the state of its id changes nothing.
#[inline]
pub(crate) fn acknowledged(state: &mut State, first: u8, id: u16, code: u8) {
    let is_refused = code >= reason::UNSPECIFIED_ERROR;
    match (first, state.outbound.in_flight.get(&id).copied()) {
        (kind::PUBACK, Some(Awaits::Acknowledgement(delivery))) => {
            state.outbound.in_flight.remove(&id);
            if let Some(delivery) = delivery {
                state.requests.settle(
                    MAIN,
                    if is_refused { Outcome::Rejected } else { Outcome::Accepted },
                    delivery,
                );
            }
        }
        (kind::PUBREC, Some(Awaits::Receipt(delivery))) => {
            state.outbound.in_flight.insert(id, Awaits::Ledger(delivery));
            request(
                state,
                if is_refused { Change::Finish(id, delivery) } else { Change::Release(id, delivery) },
            );
        }
        (kind::PUBCOMP, Some(Awaits::Completion)) => {
            state.outbound.in_flight.insert(id, Awaits::Ledger(None));
            request(state, Change::Finish(id, None));
        }
        (kind::PUBREC, Some(Awaits::Completion)) => {
            state.replies.acknowledge(kind::PUBREL, id, reason::SUCCESS)
        }
        (kind::PUBREC, None) if !is_refused => {
            state.replies.acknowledge(kind::PUBREL, id, reason::UNKNOWN_PACKET_ID)
        }
        _ => {}
    }
}

/// Passes a change to the ledger. Without a ledger, it takes effect at once.
pub(crate) fn request(state: &mut State, change: Change) {
    if let Some(ledger) = &mut state.ledger {
        return ledger.changes.push(change);
    }
    if let Some((outcome, delivery)) = change.settlement() {
        state.requests.settle(MAIN, outcome, delivery);
    }
    take_effect(state, change);
}

/// Continues an exchange after its change is stored, and its message settled.
pub(crate) fn take_effect(state: &mut State, change: Change) {
    match change {
        Change::Forget(id) => state.replies.acknowledge(kind::PUBCOMP, id, reason::SUCCESS),
        Change::Send(..) => {}
        Change::Release(id, delivery) => {
            if let Some((ledger, delivery)) = state.ledger.as_mut().zip(delivery) {
                ledger.note_received(delivery);
            }
            state.outbound.await_completion(id);
            state.replies.acknowledge(kind::PUBREL, id, reason::SUCCESS);
        }
        Change::Finish(id, _) => drop(state.outbound.in_flight.remove(&id)),
    }
}

/// Forgets the delivery of a change, because a commit has taken it over.
pub(crate) fn hand_over(state: &mut State, change: Change) {
    if let Change::Release(id, _) | Change::Finish(id, _) = change {
        state.outbound.in_flight.insert(id, Awaits::Ledger(None));
    }
}
