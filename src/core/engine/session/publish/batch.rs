//! A batch of publishes that is being enqueued, and the returns for messages that no queue accepted.

use crate::queue::{BatchScratch, Group, Passage, QueueCell, QueueMap, recycle};
use crate::runtime::DiscardSite;
use crate::runtime::counters::Counter;
use crate::session::Role;
use crate::session::caller::Caller;
use crate::session::publish::side_effects::SideEffects;
use crate::store::group::SHARED_IN_LONG_ENTRIES;
use crate::topology::VirtualHost;
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::message::{Message, MessageView};
use fairlead_kernel::properties::MQTT_RETAIN;
use fairlead_kernel::queue::DiscardReason;
use fairlead_kernel::session::{Event, Publish, Verdict};
use fairlead_kernel::topology::Topology;
use fairlead_kernel::{QueueId, Refusal, SessionId, Time};
use std::ops::Range;
use std::sync::Arc;

/// Bodies above this many bytes that go to several queues are shared by them. Of a smaller one each queue has
/// a copy.
const SHARE_ABOVE: usize = 1024;
/// A batch that makes more copies than this shares short bodies too, because they would make a group's entry long.
const FEW_COPIES: usize = 1024;

/// The session of the publishes from another node that name none. No client publishes without confirms in this session.
pub(crate) const UNNAMED_SESSION: SessionId = SessionId(0);

/// A batch of one connection's publishes on its way into queues.
pub(crate) struct Batch<'b, 'p> {
    pub(crate) caller: &'b Caller,
    pub(crate) publishes: &'b [Publish<'p>],
    pub(crate) now: Time,
    pub(super) events: &'b mut Vec<Event>,
    /// The queues whose publishes this node holds back.
    pub(crate) closing: Passage,
    pub(super) topology: Arc<Topology>,
    pub(super) queues: Arc<QueueMap>,
    /// Steps that routing the batch has taken so far.
    pub(super) steps: u64,
    /// Messages that queues take instead of the publish's own, by the publish's index: large ones for several
    /// queues, and those that their exchange has changed.
    shares: Vec<(u32, Arc<Message>)>,
    /// Publishes to exchanges that remember messages, until they are placed.
    pub(super) postponed: Vec<u32>,
    /// The indexes that each refusal covers: the rest of its session's publishes, or one independent publish.
    ended: Vec<(SessionId, Range<usize>)>,
    pub(crate) side_effects: Option<Box<SideEffects>>,
}

impl<'b, 'p> Batch<'b, 'p> {
    pub(crate) fn new(
        caller: &'b Caller,
        publishes: &'b [Publish<'p>],
        now: Time,
        events: &'b mut Vec<Event>,
    ) -> Option<Self> {
        let closing = caller.services.queues().closing().enter();
        let topology = arc_swap::Guard::into_inner(caller.host()?.topology());
        let queues = arc_swap::Guard::into_inner(caller.registry().load());
        let (shares, postponed, ended) = (Vec::new(), Vec::new(), Vec::new());
        Some(Batch {
            caller,
            publishes,
            now,
            events,
            closing,
            topology,
            queues,
            steps: 0,
            shares,
            postponed,
            ended,
            side_effects: None,
        })
    }

    pub(crate) fn refuse(&mut self, index: usize, refusal: Refusal) {
        let Publish { session, independent, confirm, .. } = self.publishes[index];
        let Some(number) = confirm.filter(|_| independent) else {
            self.ended.push((session, index..usize::MAX));
            return self.events.push(Event::PublishRefused { session, refusal });
        };
        match self.ended.last_mut() {
            Some((last, indexes)) if *last == session && indexes.end == index => indexes.end += 1,
            _ => self.ended.push((session, index..index + 1)),
        }
        self.events.push(Event::Verdict { session, number, verdict: Verdict::Refused(refusal) });
        self.events.push(Event::Confirmed { session, from: number, to: number, accepted: false });
    }

    /// How many publishes were not refused, and come behind no refused one.
    #[inline]
    pub(crate) fn not_refused(&self) -> usize {
        if self.ended.is_empty() {
            return self.publishes.len();
        }
        self.publishes
            .iter()
            .enumerate()
            .filter(|(index, it)| !self.comes_after_refusal(*index, it.session))
            .count()
    }

    /// Refuse the first publish of each session, and every independent one.
    #[cold]
    pub(crate) fn refuse_all(&mut self, refusal: &Refusal) {
        for (index, publish) in self.publishes.iter().enumerate() {
            if !self.comes_after_refusal(index, publish.session) {
                self.refuse(index, refusal.clone());
            }
        }
    }

    /// Continues with the newest topology.
    pub(super) fn refresh(&mut self, host: &VirtualHost) {
        self.topology = arc_swap::Guard::into_inner(host.topology());
        self.queues = arc_swap::Guard::into_inner(self.caller.registry().load());
    }

    /// Fail with the first refusal, which decides for a whole transaction.
    pub(crate) fn first_refusal(&self) -> Result<(), Refusal> {
        let refused = self.events.iter().find_map(|event| match event {
            Event::PublishRefused { refusal, .. } => Some(refusal.clone()),
            _ => None,
        });
        refused.map_or(Ok(()), Err)
    }

    /// Whether this publish was refused, or an earlier refusal has ended its session. It then counts as never sent.
    pub(crate) fn comes_after_refusal(&self, index: usize, session: SessionId) -> bool {
        !self.ended.is_empty()
            && self.ended.iter().any(|(ended, indexes)| *ended == session && indexes.contains(&index))
    }

    /// The publish at `index`, and the following ones that have its route and need no checks of their own.
    #[inline]
    pub(super) fn run_from(&self, index: usize) -> Range<usize> {
        let first = &self.publishes[index];
        let follows = |next: &&Publish<'_>| {
            // Adapters repeat equal names as the same slices. Other equal names are found by the route cache.
            std::ptr::eq(first.message.routing_key, next.message.routing_key)
                && std::ptr::eq(first.message.exchange, next.message.exchange)
                && (next.transacted, next.user_id) == (first.transacted, first.user_id)
                && !next.extra_keys
                && next.due.is_none()
        };
        let rest = if self.ended.is_empty() { &self.publishes[index + 1..] } else { &[] };
        index..index + 1 + rest.iter().take_while(follows).count()
    }

    /// The publish in the form in which a queue takes it.
    #[inline]
    pub(crate) fn entry<'e>(&'e self, index: u32) -> NewEntry<'e>
    where
        'p: 'e,
    {
        let publish = &self.publishes[index as usize];
        let message = match self.shared_message(index) {
            // The queues need the origin id to admit the message, and then keep the shared one.
            Some(shared) if Message::view(shared).origin_id() != publish.message.origin_id() => {
                MessageView { overlay: publish.message.overlay, ..Message::view(shared) }
            }
            Some(shared) => Message::view(shared),
            None => publish.message,
        };
        NewEntry { message, ..publish.entry(self.now) }
    }

    /// The queue of a group, the end of its publishes in the list of ordered ones, where they begin at
    /// `from`, and the publishes themselves. [`recycle`] takes back their memory.
    #[inline]
    pub(crate) fn group_entries<'e>(
        &'e self,
        lists: &mut BatchScratch,
        group: usize,
        from: usize,
    ) -> (Arc<QueueCell>, usize, Vec<NewEntry<'e>>)
    where
        'p: 'e,
    {
        let Group { cell, count } = &lists.groups[group];
        let (cell, to) = (Arc::clone(cell), from + *count as usize);
        let mut entries = recycle(std::mem::take(&mut lists.entries));
        let (indexes, publishes, now) = (lists.ordered[from..to].iter(), self.publishes, self.now);
        if self.shares.is_empty() {
            entries.extend(indexes.map(|index| publishes[*index as usize].entry(now)));
        } else {
            entries.extend(indexes.map(|index| self.entry(*index)));
        }
        (cell, to, entries)
    }

    #[inline]
    fn shared_message(&self, index: u32) -> Option<&Arc<Message>> {
        if self.shares.is_empty() {
            return None;
        }
        let at = self.shares.binary_search_by_key(&index, |(index, _)| *index).ok()?;
        Some(&self.shares[at].1)
    }

    /// Shares a large body that goes to this many queues, so that it is in memory once.
    #[inline]
    pub(crate) fn share_if_large(&mut self, index: usize, queues: usize) {
        let least = match queues {
            ..=1 => return,
            _ if queues * self.publishes.len() > FEW_COPIES => SHARED_IN_LONG_ENTRIES,
            _ => SHARE_ABOVE + 1,
        };
        let message = &self.publishes[index].message;
        if (message.body.len() >= least || message.head.len() > SHARE_ABOVE)
            && (message.shared.is_none() || message.origin_id().is_some())
        {
            self.shares.push((index as u32, message.to_shared_without_origin()));
        }
    }

    /// The same for a whole batch that another node has routed to this many queues.
    pub(crate) fn share_routed(&mut self, queues: usize) {
        if queues > 1 {
            (0..self.publishes.len()).for_each(|index| self.share_if_large(index, queues));
        }
    }

    /// Have queues take `message` instead of the publish's own.
    pub(crate) fn replace_message(&mut self, index: u32, message: Arc<Message>) {
        match self.shares.binary_search_by_key(&index, |(index, _)| *index) {
            Ok(at) => self.shares[at].1 = message,
            Err(at) => self.shares.insert(at, (index, message)),
        }
    }

    fn side_effects(&mut self) -> Option<&mut SideEffects> {
        let host = self.caller.host()?;
        Some(self.side_effects.get_or_insert_with(|| Box::new(SideEffects::new(host))))
    }

    /// Notes the queues that get a copy of a publish without being on its route.
    #[cold]
    pub(super) fn observe(&mut self, index: usize, observers: &[QueueId]) {
        let entry = self.publishes[index].entry(self.now);
        if let Some(effects) = self.side_effects() {
            effects.add_copy(observers, &entry);
        }
    }

    /// Counts a publish that cannot be passed on to its queues, unless a nack notifies its publisher.
    pub(crate) fn count_if_silent(&self, publish: &Publish<'_>, reason: DiscardReason) {
        if let (None, Some(host)) = (publish.confirm, self.caller.host()) {
            let exchange = (DiscardSite::Exchange, publish.message.exchange);
            host.count_discarded(self.caller.services.runtime(), exchange, reason, 1);
        }
    }

    /// Whether neither a nack nor a failed commit would report the loss of a publish.
    pub(crate) fn is_silent(&self, index: usize) -> bool {
        self.publishes[index].confirm.is_none() && !self.publishes[index].transacted
    }

    /// Only MQTT clients identify themselves, and their QoS 0 permits the loss of a silent publish.
    pub(crate) fn loss_ends_session(&self) -> bool {
        matches!(self.caller.role, Role::Client) && self.caller.client.is_none()
    }

    /// Ends the session of a lost publish if it is silent. The session's other publishes in the batch still reach their
    /// queues.
    fn end_session_if_silent(&mut self, index: usize, refusal: Refusal) {
        let session = self.publishes[index].session;
        let ends_it =
            |event: &Event| matches!(event, Event::PublishRefused { session: it, .. } if *it == session);
        // Another node names the session of a publish only if its loss ends the session.
        let loss_ends_it =
            self.loss_ends_session() || (self.caller.role.is_forwarded() && session != UNNAMED_SESSION);
        if self.is_silent(index) && loss_ends_it && !self.events.iter().any(ends_it) {
            self.events.push(Event::PublishRefused { session, refusal });
        }
    }

    /// Makes sure that the publisher learns of a publish that no queue gets, for a shortage or an outage. A nack is not
    /// enough for an independent publish, because AMQP 1.0 ignores the nack of a pre-settled message.
    pub(crate) fn report_refusal(&mut self, index: usize, refusal: Refusal) {
        let Publish { session, confirm, independent, .. } = self.publishes[index];
        match confirm {
            None => self.end_session_if_silent(index, refusal),
            // The node of the client decides about a forwarded publish.
            Some(number) if (independent && self.loss_ends_session()) || self.caller.role.is_forwarded() => {
                self.events.push(Event::Verdict { session, number, verdict: Verdict::Refused(refusal) });
            }
            Some(_) => {}
        }
    }

    /// Reports that a queue has dropped a publish as a duplicate, if the connection has asked for that.
    #[cold]
    pub(super) fn report_duplicate(&mut self, index: u32) {
        let Publish { session, confirm, .. } = self.publishes[index as usize];
        if let Some(number) = confirm.filter(|_| self.caller.reports_duplicates) {
            self.events.push(Event::Verdict { session, number, verdict: Verdict::Duplicate });
        }
    }

    /// Whether an MQTT adapter has stored this publish for later subscribers, so that it needs no queue now.
    #[cold]
    pub(crate) fn is_retained(&self, index: usize) -> bool {
        let (message, readers) = (&self.publishes[index].message, self.caller.services.readers());
        self.caller.client.is_some() && readers.of(message.origin).header(message.head, MQTT_RETAIN).is_some()
    }

    pub(crate) fn unroutable(&mut self, index: usize) {
        let publish = &self.publishes[index];
        if publish.mandatory {
            self.caller.services.counters().add(Counter::UnroutableReturned, 1);
            let message = publish.message.to_shared();
            self.events.push(Event::Returned { session: publish.session, message });
        } else {
            let is_lost = !self.is_retained(index);
            self.caller.services.counters().add(Counter::UnroutableDropped, is_lost.into());
            if let Some(number) = publish.confirm.filter(|_| publish.independent) {
                self.events.push(Event::Verdict {
                    session: publish.session,
                    number,
                    verdict: Verdict::Unroutable,
                });
            } else if is_lost && let Some(effects) = self.side_effects() {
                effects.add_unroutable(publish.message.exchange);
            }
        }
    }
}
