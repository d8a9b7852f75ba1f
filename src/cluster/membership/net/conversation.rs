//! A connection on which the dialler sends heartbeats and requests, and the acceptor replies.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use fairlead_consensus::codec::Codec;
use fairlead_consensus::{Boxed, Error, Lane, Sender, unless};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::io::AsyncWrite;
use tokio::sync::{mpsc, oneshot};

use super::handshake::{Hello, Purpose};
use super::input::Input;
use super::messages::{Heartbeat, Message, Reply, Report, Request};
use super::{Failure, KEEP_ALIVE, MAX_SILENT_PERIODS, printable};
use crate::log::roster::Command;
use crate::state::{Peer, Shared};
use crate::{RunId, Stream, clocks, founding, groups, newer_data};

/// The most requests that wait to be sent, or to be answered.
pub const MAX_REQUESTS: usize = 64;
/// The most requests of queue groups that wait to be answered. They do not count towards `MAX_REQUESTS`, so that a
/// hanging disk of the engine cannot block the metadata group.
const MAX_GROUP_REQUESTS: usize = 1024;
const MAX_MESSAGE: usize = 128 << 10;
/// This bounds a snapshot, and a change.
const MAX_BULK_MESSAGE: usize = 1 << 30;
const HEADER: usize = 4;
/// Padding that fills a jumbo frame precedes the first heartbeat of a connection, and later ones at this interval. On a
/// path that loses large packets, heartbeats then stop as messages do, and the node counts as unreachable.
const PAD_EVERY: Duration = Duration::from_secs(5);
static PADDING: [u8; 9216] = [0; _];

pub enum Outgoing {
    Heartbeat { heartbeat: Heartbeat, report: Report, position: u64 },
    Request(Request, oneshot::Sender<Reply>),
}

pub struct Conversation<'a> {
    shared: &'a Arc<Shared>,
    peer: &'a Hello,
    stream: Box<dyn Stream>,
    input: Input,
    output: Vec<u8>,
    written: usize,
    /// Only the dialler has one.
    queue: Option<mpsc::Receiver<Outgoing>>,
    last_request: u64,
    asked: BTreeMap<u64, oneshot::Sender<Reply>>,
    answering: FuturesUnordered<Boxed<(u64, Result<Reply, Error>)>>,
    answering_groups: FuturesUnordered<Boxed<(u64, Bytes)>>,
    timer: Boxed<()>,
    heard: bool,
    silent_periods: u32,
    next_padding: Duration,
    has_messages: bool,
}

/// Use a connection for one request.
pub async fn call_once(
    shared: &Arc<Shared>,
    stream: Box<dyn Stream>,
    peer: &Hello,
    request: Request,
) -> Option<Reply> {
    let ((sender, queue), (reply_to, reply)) = (mpsc::channel(1), oneshot::channel());
    sender.try_send(Outgoing::Request(request, reply_to)).ok()?;
    unless(reply, Conversation::new(shared, stream, peer, Some(queue)).run()).await?.ok()
}

fn replaced() -> Failure {
    Failure::Broken("its process has ended".into())
}

impl<'a> Conversation<'a> {
    pub fn new(
        shared: &'a Arc<Shared>,
        stream: Box<dyn Stream>,
        peer: &'a Hello,
        queue: Option<mpsc::Receiver<Outgoing>>,
    ) -> Self {
        let is_bulk = peer.purpose == Purpose::Bulk && queue.is_none();
        Self {
            shared,
            peer,
            stream,
            input: Input::new(HEADER, if is_bulk { MAX_BULK_MESSAGE } else { MAX_MESSAGE }),
            output: Vec::new(),
            written: 0,
            queue,
            last_request: 0,
            asked: BTreeMap::new(),
            answering: FuturesUnordered::new(),
            answering_groups: FuturesUnordered::new(),
            timer: shared.runtime.sleep(KEEP_ALIVE),
            heard: false,
            silent_periods: 0,
            next_padding: Duration::ZERO,
            has_messages: false,
        }
    }

    pub async fn run(mut self) -> Failure {
        let is_call = self.peer.purpose == Purpose::Control && self.queue.is_none();
        if is_call {
            self.change_peer(|peer| peer.process.calls += 1);
        }
        let failure = poll_fn(|context| self.step(context).err().map_or(Poll::Pending, Poll::Ready)).await;
        if is_call {
            self.change_peer(|peer| {
                peer.process.calls = peer.process.calls.saturating_sub(1);
                peer.process.stalls_after_handshake =
                    matches!(failure, Failure::Silent) && !self.has_messages;
                peer.redial.notify_one();
            });
        }
        failure
    }

    /// Nothing happens if the peer is forgotten, or has a later process.
    fn change_peer(&self, change: impl FnOnce(&mut Peer)) -> Option<()> {
        let Hello { id, process, .. } = self.peer;
        self.shared.change(|state| {
            state.peers.get_mut(id).filter(|peer| peer.process.number == *process).map(change)
        })
    }

    fn note_report(&self, Report { durable, unheard }: Report) {
        let (own, now) = (self.shared.lock().id, self.shared.runtime.now());
        self.change_peer(|peer| {
            let since = peer.process.unheard_since.unwrap_or(now);
            peer.process.unheard_since = unheard.contains(&own).then_some(since);
            (peer.durable, peer.process.unheard) = (peer.durable.max(durable), Some(unheard));
        });
    }

    fn step(&mut self, context: &mut Context<'_>) -> Result<(), Failure> {
        while let Poll::Ready(frame) = self.input.poll_frame(context, &mut *self.stream, &mut self.heard)? {
            let body = Bytes::copy_from_slice(&frame[HEADER..]);
            self.input.consume(HEADER + body.len());
            self.has_messages = true;
            self.take(Message::decode(body)?)?;
            if self.queue.is_none() && self.output.len() > MAX_MESSAGE {
                return Err(Failure::Broken("it does not read its replies".into()));
            }
        }
        while let Poll::Ready(Some((id, reply))) = self.answering.poll_next_unpin(context) {
            match reply {
                Err(error @ Error::Malformed(_)) => return Err(error.into()),
                reply => self.put(&Message::Reply(id, reply.unwrap_or(Reply::Failed))),
            }
        }
        while let Poll::Ready(Some((id, reply))) = self.answering_groups.poll_next_unpin(context) {
            self.put(&Message::Reply(id, Reply::Raft(reply)));
        }
        while self.timer.as_mut().poll(context).is_ready() {
            self.timer = self.shared.runtime.sleep(KEEP_ALIVE);
            self.silent_periods = if std::mem::take(&mut self.heard) { 0 } else { self.silent_periods + 1 };
            if self.silent_periods >= MAX_SILENT_PERIODS {
                return Err(Failure::Silent);
            }
            self.asked.retain(|_, reply| !reply.is_closed());
            if self.output.is_empty() {
                self.put(&Message::Alive);
            }
        }
        while self.poll_write(context)?.is_ready() && self.fill(context)? {}
        Ok(())
    }

    /// Move what waits into the output. False if there is nothing.
    fn fill(&mut self, context: &mut Context<'_>) -> Result<bool, Failure> {
        while self.output.len() < MAX_MESSAGE
            && let Some(Poll::Ready(outgoing)) = self.queue.as_mut().map(|queue| queue.poll_recv(context))
        {
            match outgoing.ok_or_else(replaced)? {
                Outgoing::Heartbeat { heartbeat, report, position } => {
                    self.pad_if_due();
                    if self.peer.formats.1.min(*self.shared.options.formats.end()) >= clocks::READINGS_FROM {
                        self.put(&Message::Clock(clocks::own_reading(self.shared)));
                    }
                    self.put(&Message::Position(position));
                    self.put(&Message::Report(report));
                    self.put(&Message::Heartbeat(heartbeat));
                }
                Outgoing::Request(request, reply) => {
                    self.last_request += 1;
                    self.asked.insert(self.last_request, reply);
                    self.put(&Message::Request(self.last_request, request));
                }
            }
        }
        Ok(!self.output.is_empty())
    }

    fn pad_if_due(&mut self) {
        let now = self.shared.runtime.now();
        if now >= self.next_padding {
            self.next_padding = now + PAD_EVERY;
            // No request has the number 0, so nodes of every format ignore this.
            self.put(&Message::Reply(0, Reply::Raft(Bytes::from_static(&PADDING))));
        }
    }

    fn put(&mut self, message: &Message) {
        let start = self.output.len();
        self.output.extend([0; HEADER]);
        message.put(&mut self.output);
        let length = (self.output.len() - start - HEADER) as u32;
        self.output[start..start + HEADER].copy_from_slice(&length.to_be_bytes());
    }

    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.output.len() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.output[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        self.output.clear();
        self.written = 0;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn take(&mut self, message: Message) -> Result<(), Failure> {
        let is_acceptor = self.queue.is_none();
        match message {
            Message::Alive => {}
            Message::Reply(id, reply) => drop(self.asked.remove(&id).map(|asker| asker.send(reply))),
            Message::Heartbeat(heartbeat) if self.peer.purpose == Purpose::Control => {
                self.hear(heartbeat).ok_or_else(replaced)?
            }
            Message::Report(report) if self.peer.purpose == Purpose::Control => self.note_report(report),
            Message::Position(position) if self.peer.purpose == Purpose::Control => {
                // No task waits for this, so none is woken.
                let mut state = self.shared.lock();
                if let Some(peer) =
                    state.peers.get_mut(&self.peer.id).filter(|it| it.process.number == self.peer.process)
                {
                    peer.position = peer.position.max(position);
                }
            }
            Message::Clock(reading) if self.peer.purpose == Purpose::Control => {
                let state = &mut *self.shared.lock();
                state.clocks.note(self.peer.id, reading, state.now);
            }
            Message::Request(id, request) if is_acceptor => {
                if let Some(reply) = self.answer(id, request)? {
                    self.put(&Message::Reply(id, reply));
                }
            }
            Message::Heartbeat(_)
            | Message::Report(_)
            | Message::Position(_)
            | Message::Clock(_)
            | Message::Request(..) => {
                return Err(Failure::Rejected(
                    "it has sent a message type that is not valid on this connection".into(),
                ));
            }
        }
        Ok(())
    }

    fn hear(&self, heartbeat: Heartbeat) -> Option<()> {
        {
            // After a pause of this process, the others get their time to be heard too.
            let mut state = self.shared.lock();
            if !state.has_majority() {
                state.watching_since = state.now;
            }
        }
        let now = self.shared.runtime.now();
        self.change_peer(|peer| {
            // An older connection may deliver late.
            if peer.process.said_goodbye || heartbeat.sent < peer.process.heartbeat.sent {
                return;
            }
            (peer.process.heartbeat, peer.process.heard) = (heartbeat, Some(now));
            peer.process.stalls_after_handshake = false;
            (peer.lost, peer.refused_run) = (false, RunId::NONE);
            if peer.process.unheard_since.is_none() && peer.process.dial_problem.is_none() {
                peer.last_sign = now;
            }
            if let Some(grant) = heartbeat.grant {
                peer.process.held.add(grant);
            }
        })
    }

    /// The reply, unless it comes later.
    fn answer(&mut self, id: u64, request: Request) -> Result<Option<Reply>, Failure> {
        let (shared, peer) = (self.shared, self.peer);
        let room = match peer.purpose {
            Purpose::Control => MAX_REQUESTS,
            Purpose::Bulk => 1,
            Purpose::Introduction | Purpose::Link | Purpose::Log | Purpose::Snapshot => 0,
        };
        match (request, shared.group.get().filter(|_| self.answering.len() < room)) {
            (Request::Introduce(names), _) => {
                let reply = shared.change(|state| founding::answer(shared, state, peer, &names));
                if let Reply::Refused(reason) = &reply {
                    shared.warn(format!("refused node {}: {}", peer.contact, printable(reason)));
                }
                return Ok(Some(reply));
            }
            (Request::Goodbye, _) => {
                self.change_peer(|peer| (peer.process.said_goodbye, peer.process.heard) = (true, None));
                return Ok(Some(Reply::Done));
            }
            (Request::HasNewerData, _) => {
                shared.change(|state| newer_data::note(state, peer.id));
                return Ok(Some(Reply::Done));
            }
            (Request::Group(request), _) => {
                let has_room =
                    peer.purpose == Purpose::Control && self.answering_groups.len() < MAX_GROUP_REQUESTS;
                if !has_room || !groups::may_talk_to(&shared.lock(), peer.id) {
                    return Ok(Some(Reply::Failed));
                }
                let sender = Sender { node: peer.id, process: peer.process };
                let reply = shared.replicas.session(sender, Lane::Control).answer(request)?;
                self.answering_groups.push(Box::pin(async move { (id, reply.await) }));
            }
            (Request::Raft(_) | Request::Propose(_), None) => return Ok(Some(Reply::Failed)),
            (Request::Raft(request), Some(group)) => {
                let reaches_leader = shared.lock().leader().is_some();
                let answer = group.answer(request, reaches_leader);
                self.answering.push(Box::pin(async move { (id, answer.await.map(Reply::Raft)) }));
            }
            (Request::Propose(entry), Some(group)) => {
                // An entry that cannot be read would stop every node.
                Vec::<Command>::decode(entry.clone())?;
                let index = group.propose(entry);
                self.answering.push(Box::pin(async move { (id, index.await.map(Reply::Applied)) }));
            }
        }
        Ok(None)
    }
}
