//! The sending end of a link: the outbound buffer for another node, and the requests that await its
//! responses.

use super::addresses::LinkAddresses;
use super::alarms::LinkAlarms;
use super::confirm::Confirm;
use super::departures::Departure;
use super::digests::LinkDigests;
use super::figures::SentFigures;
use super::handle::ClientHandle;
use super::mailbox::{Mailbox, Outcome};
use super::numbered::Numbered;
use super::silent::{SilentPublishes, SilentWindow};
use crate::cluster::wire::calls::{Call, Returned};
use crate::cluster::wire::frames::Frames;
use crate::cluster::wire::{Record, Writer};
use crate::model::Place;
use crate::runtime::{COPY_OVERHEAD, Charge, Holder, Memory, MemoryAccount, PausedReaders, budget};
use bytes::Bytes;
use fairlead_cluster_api::LinkEnd;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::Publish;
use fairlead_kernel::{ConnectionId, Refusal};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};
use tokio::sync::oneshot;

/// The fewest and the most bytes of publishes that may be on their way to a peer, depending on the memory limit. A
/// connection that sends more is not read.
const LEAST_CREDIT: u64 = 1 << 20;
pub(crate) const MOST_CREDIT: u64 = 4 << 20;
/// While this many bytes of any kind wait to be sent, the peer's clients on this node are not read.
const UNSENT: usize = 16 << 20;
/// A peer returns no less credit than this.
pub(crate) const CREDIT_BATCH: u64 = LEAST_CREDIT / 2;

/// The queue entries that a record's publishes become, beyond one for each.
pub(crate) fn further_copies(record: &Record) -> u64 {
    let Record::Publish(targets) = record else { return 0 };
    let ranges = || targets.iter().flat_map(|(_, ranges)| ranges);
    let publishes = ranges().map(|range| u64::from(range.end)).max().unwrap_or(0);
    ranges().map(|range| range.len() as u64).sum::<u64>().saturating_sub(publishes)
}

/// The credit that a group takes for publishes to several of its queues, because its entry has a record for each queue.
pub(crate) fn cost_of_copies(record: &Record) -> u64 {
    further_copies(record) * COPY_OVERHEAD
}

/// What waits for the confirm of one message.
#[derive(Debug)]
pub(crate) enum Unconfirmed {
    /// A client's publish, and whether one of its queues may outlive the peer's run.
    Publish(Confirm, bool),
    Departure(Box<Departure>),
}

/// The sending end of a link.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) place: Place,
    name: Arc<str>,
    /// `None` when the link is closed. Rank: above `alarms`.
    state: Mutex<Option<PeerState>>,
    /// Set before `state` is taken.
    end: OnceLock<LinkEnd>,
    /// Bytes of publishes for which the peer has not made room again.
    owed: AtomicU64,
    credit: u64,
    /// The bytes that all peers may owe.
    most_owed: u64,
    /// Counts what all peers owe.
    account: MemoryAccount,
    /// Rank: above `state`.
    pub(crate) figures: Mutex<SentFigures>,
    /// Rank: above `state`.
    pub(crate) addresses: Mutex<LinkAddresses>,
    /// Rank: above `state`.
    pub(crate) digests: Mutex<LinkDigests>,
    /// Rank: below `state`, above an outbox.
    pub(crate) alarms: Mutex<LinkAlarms>,
}

#[derive(Debug, Default)]
pub(crate) struct PeerState {
    pub(crate) frames: Frames,
    owed: Charge,
    /// The task that sends the frames.
    sender: Option<Waker>,
    /// The last number that a publish or a call got.
    pub(crate) number: u64,
    pub(crate) unconfirmed: Numbered<Unconfirmed>,
    pub(crate) calls: BTreeMap<u64, oneshot::Sender<Result<Returned, Refusal>>>,
    /// This node's connections that have a guest there.
    pub(crate) clients: BTreeMap<ConnectionId, Arc<ClientHandle>>,
    /// Connections that are not read until there is room.
    pub(crate) paused: PausedReaders,
    /// Guests of the peer's clients that have something to send.
    pub(crate) ready: VecDeque<ConnectionId>,
    /// The pings that are not answered.
    pub(crate) pings: VecDeque<Ping>,
    pub(crate) silent: SilentWindow,
}

/// What waits for the answer to a ping.
#[derive(Debug)]
pub(crate) enum Ping {
    Request(Arc<Mailbox>),
    SilentPublishes,
}

impl PeerState {
    fn ping(&mut self, ping: Ping) {
        self.pings.push_back(ping);
        self.frames.write(|_| Record::Ping);
    }
}

impl Peer {
    pub(crate) fn new(place: Place, name: Arc<str>, memory: &Memory) -> Peer {
        Peer {
            place,
            name,
            state: Mutex::new(Some(PeerState::default())),
            end: OnceLock::new(),
            owed: AtomicU64::new(0),
            credit: memory.share(budget::LINK_CREDIT).clamp(LEAST_CREDIT, MOST_CREDIT),
            most_owed: memory.share(budget::MOST_FORWARDING).min(64 * MOST_CREDIT),
            account: memory.account(Holder::Forwarding).clone(),
            figures: Mutex::default(),
            addresses: Mutex::default(),
            digests: Mutex::default(),
            alarms: Mutex::default(),
        }
    }

    /// The name of the other node.
    pub(crate) fn name(&self) -> Arc<str> {
        Arc::clone(&self.name)
    }

    /// The refusal for what needs this peer when its link is closed.
    pub(crate) fn away(&self) -> Refusal {
        match self.place {
            Place::Node(_) => Unavailable::Node(self.name.to_string()).into(),
            Place::Group(_) => Unavailable::Leader.into(),
        }
    }

    /// Use the state, unless the link is closed.
    pub(crate) fn with<R>(&self, look: impl FnOnce(&mut PeerState) -> R) -> Option<R> {
        self.state.lock().as_mut().map(look)
    }

    /// Change the state unless the link is closed, and wake the task that sends.
    pub(crate) fn wake_with<R>(&self, change: impl FnOnce(&mut PeerState) -> R) -> Option<R> {
        let (result, sender) = self.with(|state| (change(state), state.sender.take()))?;
        sender.into_iter().for_each(Waker::wake);
        Some(result)
    }

    pub(crate) fn close(&self, end: LinkEnd) -> Option<PeerState> {
        self.end.get_or_init(|| end);
        self.state.lock().take()
    }

    /// Why the link has ended, if it is closed.
    pub(crate) fn end(&self) -> Option<LinkEnd> {
        self.end.get().copied()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().is_none()
    }

    /// Send a record without messages. Returns false if the link is closed.
    pub(crate) fn send(&self, record: Record) -> bool {
        self.write(|_| record)
    }

    /// Send a record with the messages that `write` writes. Returns false if the link is closed.
    pub(crate) fn write<'m>(&self, write: impl FnOnce(&mut Writer<'_, 'm>) -> Record) -> bool {
        self.wake_with(|state| state.frames.write(write)).is_some()
    }

    /// Send a record with publishes, each with what waits for it. Returns those if the link is closed. With
    /// `names_sessions`, the peer reports the publishes without confirms that it refuses for its own shortage.
    pub(crate) fn publish<'m>(
        &self,
        mut publishes: impl Iterator<Item = (Publish<'m>, Option<Unconfirmed>)>,
        record: Record,
        names_sessions: bool,
    ) -> Vec<Unconfirmed> {
        self.wake_with(|PeerState { frames, number, unconfirmed, owed, .. }| {
            let (first, mut added) = (*number + 1, Vec::new());
            let copies = if let Place::Group(_) = self.place { cost_of_copies(&record) } else { 0 };
            let bytes = copies
                + frames.write(|writer| {
                    for (publish, waiting) in publishes.by_ref() {
                        let confirm = waiting.map(|waiting| {
                            *number += 1;
                            added.push(waiting);
                            *number
                        });
                        writer.publish_with(
                            &Publish { confirm, ..publish },
                            names_sessions && confirm.is_none(),
                        );
                    }
                    record
                });
            unconfirmed.insert(first, added);
            self.change_owed(owed, |owed| owed + bytes);
        });
        publishes.filter_map(|(_, waiting)| waiting).collect()
    }

    /// Changes the credit that the peer owes, under the lock of `charge`. An idle peer keeps its last incomplete batch, so
    /// that is not charged, or large messages would wait for it for ever.
    fn change_owed(&self, charge: &mut Charge, change: impl FnOnce(u64) -> u64) {
        let owed = change(self.owed.load(Ordering::Relaxed));
        self.owed.store(owed, Ordering::Relaxed);
        charge.set(&self.account, owed.saturating_sub(CREDIT_BATCH));
    }

    /// Send a ping. The mailbox hears of its answer, or of the link's end. Returns false if the link is closed.
    pub(crate) fn ping(&self, mailbox: &Arc<Mailbox>) -> bool {
        self.wake_with(|state| state.ping(Ping::Request(Arc::clone(mailbox)))).is_some()
    }

    /// Remembers publishes that were just sent until they have arrived. Returns them if the link is closed.
    pub(crate) fn watch(&self, sent: SilentPublishes) -> Option<SilentPublishes> {
        let mut sent = Some(sent);
        self.wake_with(|state| state.silent.add(sent.take()?).then(|| state.ping(Ping::SilentPublishes)));
        sent
    }

    /// Handles the answer to the oldest ping.
    pub(crate) fn take_pong(&self) {
        match self.with(|state| state.pings.pop_front()).flatten() {
            Some(Ping::Request(mailbox)) => mailbox.put(Outcome::Again),
            Some(Ping::SilentPublishes) => {
                self.wake_with(|state| state.silent.advance().then(|| state.ping(Ping::SilentPublishes)));
            }
            None => {}
        }
    }

    /// Send a call now. The future has its result.
    pub(crate) fn call(&self, call: Call) -> impl Future<Output = Result<Returned, Refusal>> + use<> {
        self.call_with(call, &[])
    }

    /// Like [`Peer::call`], for a call that carries messages.
    pub(crate) fn call_with(
        &self,
        call: Call,
        publishes: &[Publish<'_>],
    ) -> impl Future<Output = Result<Returned, Refusal>> + use<> {
        let (sender, returned) = oneshot::channel();
        self.wake_with(|state| {
            state.number += 1;
            state.calls.insert(state.number, sender);
            let bytes = state.frames.write(|writer| {
                writer.publishes(publishes);
                Record::Call(state.number, call)
            });
            self.change_owed(&mut state.owed, |owed| owed + bytes);
        });
        let away = self.away();
        async { returned.await.unwrap_or(Err(away)) }
    }

    /// Passes the responses of a connection's guest to this handle.
    pub(crate) fn add_client(&self, connection: ConnectionId, client: &Arc<ClientHandle>) {
        self.with(|state| state.clients.insert(connection, Arc::clone(client)));
    }

    pub(crate) fn remove_client(&self, connection: ConnectionId) {
        self.with(|state| (state.clients.remove(&connection), state.paused.remove(connection)));
        self.stop_reporting_alarm_to(connection);
    }

    pub(crate) fn has_credit(&self) -> bool {
        self.owed.load(Ordering::Relaxed) < self.credit
    }

    pub(crate) fn has_confirmed_all(&self) -> bool {
        self.with(|state| state.unconfirmed.first().is_none()) == Some(true)
    }

    /// Each connection can send one batch beyond the credit. If they add up to this much, all publishers are stopped.
    pub(crate) fn is_far_behind(&self) -> bool {
        !self.has_credit() && self.account.bytes() > self.most_owed
    }

    /// Whether a connection may send more. If not, it is woken when that may have changed.
    pub(crate) fn has_room(&self, connection: ConnectionId, publishes: bool, waker: &Waker) -> bool {
        self.with(|state| {
            let room = state.frames.full_bytes() < UNSENT
                && (!publishes || (self.has_credit() && self.alarm().is_none()));
            if !room {
                state.paused.add(connection, waker);
            }
            room
        })
        .unwrap_or(true)
    }

    /// Wakes a connection when the credit or the alarm changes.
    pub(crate) fn wake_at_change(&self, connection: ConnectionId, waker: &Waker) {
        self.with(|state| state.paused.add(connection, waker));
    }

    /// Removes the publishes with these record numbers from those that await their confirms.
    pub(crate) fn take_unconfirmed(&self, numbers: RangeInclusive<u64>) -> Vec<Unconfirmed> {
        self.with(|state| state.unconfirmed.take(numbers)).unwrap_or_default()
    }

    /// Take credit for publishes back, and wake the connections that wait.
    pub(crate) fn make_room(&self, bytes: u64) {
        let paused = self.with(|state| {
            self.change_owed(&mut state.owed, |owed| owed.saturating_sub(bytes));
            std::mem::take(&mut state.paused)
        });
        paused.unwrap_or_default().wake_all();
    }

    /// The next frame; `None` if there is none, but a guest is ready.
    pub(crate) fn poll_frame(&self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        let mut was_full = false;
        let polled = self.with(|state| {
            was_full = state.frames.full_bytes() >= UNSENT;
            let frame = state.frames.take();
            if frame.is_some() || !state.ready.is_empty() {
                return Poll::Ready(frame);
            }
            state.sender = Some(context.waker().clone());
            Poll::Pending
        });
        if was_full {
            self.make_room(0);
        }
        polled.unwrap_or(Poll::Pending)
    }
}
