//! This node's end of the link to a group. To the rest of the engine it is a [`Peer`] that never closes.
//!
//! The source numbers its records, and keeps them until the group has committed them. A new leader says which
//! of them its log has. The source answers with its claims, and resends the others.

use super::ledger::{Ledger, expects_answer, only_gives_up, refusal_of};
use super::route::Route;
use crate::cluster::link::peer::{Peer, cost_of_copies};
use crate::cluster::link::responses::Responses;
use crate::cluster::link::{Fate, LinkScope};
use crate::cluster::settings::{NODE_TIMEOUT, REQUEST_TIMEOUT};
use crate::cluster::wire::calls::Call;
use crate::cluster::wire::group::{Claims, ToLeader, ToSource};
use crate::cluster::wire::step::Step;
use crate::cluster::wire::{FromGuest, Reader, Record, ToGuest};
use crate::store::group::Conversation;
use bytes::Bytes;
use fairlead_cluster_api::{LinkEnd, RunId, Unreadable};
use fairlead_kernel::effect::DeliveryBatch;
use fairlead_kernel::queue::DiscardReason;
use fairlead_kernel::session::{Publish, Request};
use fairlead_kernel::{ConnectionId, SessionId, Time};
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

pub(crate) struct Source {
    peer: Arc<Peer>,
    timeout: Option<Duration>,
    /// The incarnation whose clients the ledger describes.
    run: Option<RunId>,
    stage: Stage,
    /// The newest conversation that a leader has offered, and the way to that leader.
    conversation: (Conversation, Route),
    attachment: Option<Conversation>,
    completed_epoch: Option<u64>,
    ledger: Ledger,
    /// Requests that are committed and not answered.
    unanswered: VecDeque<Outgoing>,
    /// Records that are sent and not committed.
    sent: VecDeque<Outgoing>,
    unsent: VecDeque<Outgoing>,
    last_number: u64,
    acknowledged: u64,
    /// Credit that is not returned to publishers because a replica has an alarm.
    withheld: u64,
    /// When the node was last seen to be partitioned while the source had no leader.
    partitioned_at: Time,
    arrived: DeliveryBatch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// There has been no leader since this time.
    Detached(Time),
    /// A leader has announced itself, and the claims are to be sent.
    Announced,
    Claiming,
    Attached,
    /// The node is shutting down.
    Left,
}

struct Outgoing {
    record: Record,
    /// The frame that has the record, and the record's place in it.
    frame: Bytes,
    range: std::ops::Range<usize>,
    /// The bytes of credit that the record has taken.
    credit: u64,
    since: Time,
    number: u64,
    is_answered: bool,
    /// Whether the ledger has seen the record.
    is_noted: bool,
    /// Whether the record waits for a leader however long that takes.
    is_kept: bool,
}

/// A message for the leader, with its records.
pub(crate) type ForLeader = (Route, Conversation, ToLeader, Bytes);

impl Outgoing {
    /// The first and the last confirm number of a record's publishes.
    fn confirms(&self) -> Option<RangeInclusive<u64>> {
        let (Record::Publish(_), messages) = Reader::new(&self.frame[self.range.clone()]).record().ok()?
        else {
            return None;
        };
        messages
            .publishes(SessionId(0), false, |publishes| {
                let mut numbers = publishes.iter().filter_map(|publish| publish.confirm);
                numbers.next().map(|first| first..=numbers.next_back().unwrap_or(first))
            })
            .ok()?
    }

    /// The number of a record's publishes whose loss no nack would report.
    fn silent_publishes(&self) -> usize {
        let Ok((Record::Publish(_), messages)) = Reader::new(&self.frame[self.range.clone()]).record() else {
            return 0;
        };
        let count = |publishes: &[Publish<'_>]| publishes.iter().filter(|it| it.confirm.is_none()).count();
        messages.publishes(SessionId(0), false, count).unwrap_or(0)
    }

    fn is_request_of(&self, connection: ConnectionId, session: Option<SessionId>) -> bool {
        matches!(&self.record, Record::ToGuest(sender, ToGuest::Request { session: own, .. })
            if *sender == connection && session.is_none_or(|session| session == *own))
    }
}

impl Source {
    pub(crate) fn new(peer: Arc<Peer>, timeout: Option<Duration>, now: Time) -> Source {
        Source {
            peer,
            timeout,
            run: None,
            stage: Stage::Detached(now),
            conversation: (Conversation::default(), Route::Here),
            attachment: None,
            completed_epoch: None,
            ledger: Ledger::default(),
            unanswered: VecDeque::new(),
            sent: VecDeque::new(),
            unsent: VecDeque::new(),
            last_number: 0,
            acknowledged: 0,
            withheld: 0,
            partitioned_at: Time(0),
            arrived: DeliveryBatch::default(),
        }
    }

    /// The way to the leader that serves this source.
    pub(crate) fn leader(&self) -> Option<&Route> {
        (self.stage == Stage::Attached && !self.conversation.1.is_closed()).then_some(&self.conversation.1)
    }

    /// Since when the source has had no leader.
    pub(crate) fn detached_since(&self) -> Option<Time> {
        if let Stage::Detached(since) = self.stage { Some(since) } else { None }
    }

    /// Whether a leader is about to commit records of this source.
    pub(crate) fn is_committing(&self) -> bool {
        self.leader().is_some()
            && !(self.sent.is_empty()
                && self.unsent.is_empty()
                && self.peer.with(|state| state.frames.is_empty()) == Some(true))
    }

    pub(crate) fn has_left(&self) -> bool {
        self.stage == Stage::Left
    }

    /// Takes the clients' new records, and returns what to send to the leader. With `may_leave`, an idle
    /// source leaves.
    pub(crate) fn poll(
        &mut self,
        node: LinkScope<'_>,
        context: &mut Context<'_>,
        may_leave: bool,
        now: Time,
    ) -> Vec<ForLeader> {
        while let Poll::Ready(Some(frame)) = self.peer.poll_frame(context) {
            self.take_frame(&frame, now);
        }
        self.follow_run(node, now);
        if self.conversation.1.is_closed() {
            self.detach(now);
        }
        let mut messages = Vec::new();
        match self.stage {
            Stage::Announced => {
                self.absorb_unsent();
                let claims = Claims {
                    attachment: self.attachment,
                    completed_epoch: self.completed_epoch.take(),
                    guests: self.ledger.claims(),
                };
                messages.push((ToLeader::Claims(claims.into()), Bytes::new()));
                self.stage = Stage::Claiming;
            }
            Stage::Attached if may_leave && self.sent.is_empty() && self.unsent.is_empty() => {
                messages.push((ToLeader::Leaves, Bytes::new()));
                self.stage = Stage::Left;
            }
            Stage::Attached => messages.extend(std::iter::from_fn(|| self.next_input())),
            Stage::Detached(_) | Stage::Claiming | Stage::Left => {}
        }
        let (conversation, route) = &self.conversation;
        messages
            .into_iter()
            .map(|(message, records)| (route.clone(), *conversation, message, records))
            .collect()
    }

    fn take_frame(&mut self, frame: &Bytes, now: Time) {
        let (mut records, mut start) = (Reader::new(frame), 0);
        // This process has written the frame, so it can be read.
        while start < frame.len()
            && let Ok((record, messages)) = records.record()
        {
            let end = frame.len() - records.rest.len();
            let credit = if let Record::Publish(_) | Record::Call(..) = record {
                messages.rest.len() as u64 + cost_of_copies(&record)
            } else {
                0
            };
            self.unsent.push_back(Outgoing {
                record,
                frame: frame.clone(),
                range: start..end,
                credit,
                since: now,
                number: 0,
                is_answered: false,
                is_noted: false,
                is_kept: false,
            });
            start = end;
        }
    }

    /// Numbers the next records that are neighbours in one frame.
    fn next_input(&mut self) -> Option<(ToLeader, Bytes)> {
        let (frame, start) = self.unsent.front().map(|first| (first.frame.clone(), first.range.start))?;
        let (first, mut end) = (self.last_number + 1, start);
        while let Some(mut next) =
            self.unsent.pop_front_if(|next| next.frame.as_ptr() == frame.as_ptr() && next.range.start == end)
        {
            self.last_number += 1;
            (next.number, end) = (self.last_number, next.range.end);
            if std::mem::replace(&mut next.is_noted, true) || !self.ledger.absorb(&next.record) {
                self.sent.push_back(next);
            }
        }
        Some((ToLeader::Input { first, acknowledged: self.acknowledged }, frame.slice(start..end)))
    }

    /// Drops the waiting records that the claims can stand in for.
    fn absorb_unsent(&mut self) {
        let Source { unsent, ledger, .. } = self;
        unsent.retain_mut(|it| std::mem::replace(&mut it.is_noted, true) || !ledger.absorb(&it.record));
        unsent.retain(|it| !ledger.is_obsolete(&it.record));
    }

    fn detach(&mut self, now: Time) {
        if !matches!(self.stage, Stage::Detached(_) | Stage::Left) {
            self.stage = Stage::Detached(now);
        }
    }

    /// A new incarnation is a new source. The clients of the old one are being disconnected.
    fn follow_run(&mut self, node: LinkScope<'_>, now: Time) {
        let run = node.links.nodes().own_run();
        if std::mem::replace(&mut self.run, run).is_some_and(|before| Some(before) != run) {
            let messages: usize = self.sent.iter().chain(&self.unsent).map(Outgoing::silent_publishes).sum();
            if messages > 0 {
                node.services.runtime().discards().add(DiscardReason::Unavailable, messages as u64);
                tracing::warn!(
                    messages,
                    "publishes without confirms may be lost: the other nodes declared this one down before a group had committed them"
                );
            }
            self.give_up(node, |_| true, now);
            *self = Source {
                run,
                withheld: self.withheld,
                ..Source::new(Arc::clone(&self.peer), self.timeout, now)
            };
        }
    }

    /// Does the work that depends on time and on alarms.
    pub(crate) fn tick(&mut self, node: LinkScope<'_>, now: Time) {
        if let Stage::Detached(detached) = self.stage {
            self.absorb_unsent();
            // The publishers that a partition has blocked continue just before the group elects a leader, so
            // the timeout begins again for them.
            if node.links.nodes().is_cut_off() {
                self.partitioned_at = now;
            }
            let timeout_from = detached.max(self.partitioned_at);
            let timeout = self.timeout.unwrap_or(NODE_TIMEOUT);
            let is_overdue = |it: &Outgoing| {
                if only_gives_up(&it.record) {
                    // A client that is being closed for lack of a leader must not wait a second time.
                    now.since(detached.min(it.since)) >= REQUEST_TIMEOUT / 2
                } else if expects_answer(&it.record) {
                    now.since(it.since) >= REQUEST_TIMEOUT
                } else {
                    now.since(timeout_from.min(it.since)) >= timeout
                }
            };
            let holders = self.ledger.holders();
            // Settlements wait for the next leader, and so does the end of their guest, without which they would be
            // void. The deliveries that clients hold bound them.
            let waits = |it: &Outgoing| match &it.record {
                Record::ToGuest(_, ToGuest::Request { request, .. }) => {
                    matches!(request, Request::Settle { .. } | Request::Modify { .. })
                }
                Record::ToGuest(_, ToGuest::Receipt(_)) => true,
                Record::ToGuest(connection, ToGuest::End(_)) => holders.contains(connection),
                _ => it.is_kept,
            };
            self.keep_silent_publishes(node, is_overdue, now);
            self.give_up(node, |it| is_overdue(it) && !waits(it), now);
            // No message is available without a leader, and clients treat an unanswered drain as a failure.
            if now.since(detached) >= REQUEST_TIMEOUT / 2 {
                for response in self.ledger.ends_of_drains() {
                    // A response without messages cannot be unreadable.
                    let _ = self.take_response(node, response, Reader::new(&[]), now);
                }
            }
        }
        self.return_credit(node, now);
    }

    /// Keeps the overdue records with publishes that cannot be nacked. The credit bounds them. Other publishes in the
    /// same records are nacked, which allows them to arrive after all.
    fn keep_silent_publishes(
        &mut self,
        node: LinkScope<'_>,
        is_overdue: impl Fn(&Outgoing) -> bool,
        now: Time,
    ) {
        let mut nacked = Vec::new();
        for outgoing in
            self.sent.iter_mut().chain(&mut self.unsent).filter(|it| !it.is_kept && is_overdue(it))
        {
            outgoing.is_kept = outgoing.silent_publishes() > 0;
            nacked.extend(outgoing.confirms().filter(|_| outgoing.is_kept));
        }
        nacked
            .into_iter()
            .for_each(|numbers| self.conclude(node, numbers, Fate::Unknown(LinkEnd::Lost), now));
    }

    /// Tells the senders of the selected records that their outcome is unknown, and forgets the records.
    fn give_up(&mut self, node: LinkScope<'_>, selects: impl Fn(&Outgoing) -> bool, now: Time) {
        let mut overdue = Vec::new();
        for list in [&mut self.unanswered, &mut self.sent, &mut self.unsent] {
            if list.iter().any(&selects) {
                let (selected, kept): (Vec<_>, Vec<_>) = std::mem::take(list).into_iter().partition(&selects);
                *list = kept.into();
                overdue.extend(selected);
            }
        }
        for outgoing in overdue {
            // Its deliveries may now be missing from the claims.
            self.completed_epoch = None;
            self.withheld += outgoing.credit;
            if let Some(numbers) = outgoing.confirms() {
                self.conclude(node, numbers, Fate::Unknown(LinkEnd::Lost), now);
            } else if !expects_answer(&outgoing.record) {
                self.ledger.committed(&outgoing.record);
            } else if let Some(response) = refusal_of(&outgoing.record).filter(|_| !outgoing.is_answered) {
                self.unanswered.push_front(outgoing);
                // A response without messages cannot be unreadable.
                let _ = self.take_response(node, response, Reader::new(&[]), now);
            }
        }
    }

    fn conclude(&self, node: LinkScope<'_>, numbers: RangeInclusive<u64>, fate: Fate, now: Time) {
        node.links.conclude(node.services, self.peer.take_unconfirmed(numbers), fate, now);
    }

    fn return_credit(&mut self, node: LinkScope<'_>, now: Time) {
        if self.withheld > 0 && self.peer.alarm().is_none() {
            let had_credit = self.peer.has_credit();
            self.peer.make_room(std::mem::take(&mut self.withheld));
            if !had_credit {
                node.links.departures.send(node.links, node.services, now);
            }
        }
    }

    /// Takes a leader's message. Returns whether the source has something to send now.
    pub(crate) fn receive(
        &mut self,
        node: LinkScope<'_>,
        (conversation, route): (Conversation, Route),
        message: ToSource,
        records: Reader<'_>,
    ) -> Result<bool, Unreadable> {
        let now = node.services.clock().now();
        self.follow_run(node, now);
        let is_current = conversation == self.conversation.0 && !matches!(self.stage, Stage::Detached(_));
        match message {
            _ if self.stage == Stage::Left || self.run.is_none() => {}
            ToSource::Leads(last) if conversation > self.conversation.0 => {
                self.conversation = (conversation, route);
                self.take_responses(node, records, now)?;
                self.resume(node, last, now);
                return Ok(true);
            }
            ToSource::Restored(attachment) if is_current => {
                if self.attachment.replace(attachment) != Some(attachment) {
                    self.ledger.void_deliveries();
                }
                self.stage = Stage::Attached;
                return Ok(true);
            }
            ToSource::Output(committed) if is_current => {
                self.take_responses(node, records, now)?;
                self.acknowledge(node, committed, now);
            }
            ToSource::Closed { complete } if is_current => {
                self.completed_epoch =
                    (complete && self.stage == Stage::Attached).then_some(conversation.epoch);
                self.detach(now);
            }
            ToSource::Leads(_) | ToSource::Restored(_) | ToSource::Output(_) | ToSource::Closed { .. } => {}
        }
        Ok(false)
    }

    fn acknowledge(&mut self, node: LinkScope<'_>, committed: u64, now: Time) {
        self.acknowledged = self.acknowledged.max(committed);
        while let Some(outgoing) = self.sent.pop_front_if(|it| it.number <= committed) {
            self.withheld += outgoing.credit;
            self.ledger.committed(&outgoing.record);
            if expects_answer(&outgoing.record) && !outgoing.is_answered {
                self.unanswered.push_back(outgoing);
            }
        }
        self.return_credit(node, now);
    }

    /// Continues with a new leader, whose log has the records up to `last`.
    fn resume(&mut self, node: LinkScope<'_>, last: u64, now: Time) {
        self.acknowledge(node, last, now);
        // A move or a purge that is repeated would take other messages.
        self.give_up(
            node,
            |it| {
                it.number != 0 && it.number <= last && matches!(it.record, Record::Call(_, Call::Operate(..)))
            },
            now,
        );
        let again = self.unanswered.drain(..).chain(self.sent.drain(..)).filter(|it| !it.is_answered);
        self.unsent = again.map(|it| Outgoing { number: 0, ..it }).chain(self.unsent.drain(..)).collect();
        (self.last_number, self.acknowledged, self.stage) = (last, last, Stage::Announced);

        // The kept responses had every nack. So each publish that is neither confirmed nor to be resent has
        // succeeded.
        let written = self
            .peer
            .with(|state| (Vec::from_iter(std::iter::from_fn(|| state.frames.take())), state.number));
        let (frames, highest) = written.unwrap_or_default();
        frames.iter().for_each(|frame| self.take_frame(frame, now));
        let last_done =
            self.unsent.iter().find_map(Outgoing::confirms).map_or(highest, |numbers| numbers.start() - 1);
        self.conclude(node, 0..=last_done, Fate::Taken, now);
    }

    fn take_responses(
        &mut self,
        node: LinkScope<'_>,
        mut records: Reader<'_>,
        now: Time,
    ) -> Result<(), Unreadable> {
        while !records.rest.is_empty() {
            let (record, messages) = records.record()?;
            self.take_response(node, record, messages, now)?;
        }
        Ok(())
    }

    fn take_response(
        &mut self,
        node: LinkScope<'_>,
        response: Record,
        messages: Reader<'_>,
        now: Time,
    ) -> Result<(), Unreadable> {
        let LinkScope { services, links } = node;
        match &response {
            // The source returns the credit itself, because it outlives the leader.
            Record::Room(_) => return Ok(()),
            Record::FromGuest(connection, FromGuest::Reply(session, answer)) => {
                self.answer(
                    |it| it.is_request_of(*connection, Some(*session)),
                    |ledger, asked| {
                        if let (Record::ToGuest(_, ToGuest::Request { request, .. }), Ok(reply)) =
                            (asked, answer)
                        {
                            ledger.answered(services, (*connection, *session), request, reply);
                        }
                    },
                );
            }
            Record::FromGuest(connection, FromGuest::Again) => {
                self.answer(|it| it.is_request_of(*connection, None), |_, _| ())
            }
            Record::FromGuest(
                connection,
                message @ (FromGuest::Deliveries(run) | FromGuest::DeliveriesForReceipt(run)),
            ) => {
                let needs_receipt = matches!(message, FromGuest::DeliveriesForReceipt(_));
                if run.consumer.is_none() {
                    self.answer(|it| it.is_request_of(*connection, Some(run.session)), |_, _| ());
                }
                let note = self.ledger.delivered(services, *connection, *run, needs_receipt);
                return Responses { services, links, peer: &self.peer, arrived: &mut self.arrived }.deliver(
                    (*connection, *run),
                    needs_receipt,
                    messages,
                    now,
                    note,
                );
            }
            Record::FromGuest(connection, FromGuest::Cancelled(_, consumer)) => {
                self.ledger.cancelled(*connection, *consumer)
            }
            Record::FromGuest(connection, FromGuest::Drained(_, consumer)) => {
                self.ledger.drained(*connection, *consumer)
            }
            Record::Return(number, _) => {
                self.answer(
                    |it| matches!(it.record, Record::Call(own, _) if own == *number),
                    |ledger, asked| {
                        // From here on, the group keeps these deliveries with the transaction.
                        if let Record::Call(_, Call::Transaction(Step::Prepare(part))) = asked {
                            ledger.let_go(part.client, &part.accepted);
                        }
                    },
                )
            }
            _ => {}
        }
        Responses { services, links, peer: &self.peer, arrived: &mut self.arrived }
            .take(response, messages, now)
    }

    /// Marks the oldest selected request as answered, and shows it to `note`.
    fn answer(&mut self, selects: impl Fn(&Outgoing) -> bool, note: impl FnOnce(&mut Ledger, &Record)) {
        let is_open = |it: &Outgoing| !it.is_answered && selects(it) && expects_answer(&it.record);
        if let Some(outgoing) =
            self.unanswered.iter().position(is_open).and_then(|at| self.unanswered.remove(at))
        {
            note(&mut self.ledger, &outgoing.record);
        } else if let Some(outgoing) = self.sent.iter_mut().find(|it| is_open(it)) {
            outgoing.is_answered = true;
            note(&mut self.ledger, &outgoing.record);
        }
    }
}
