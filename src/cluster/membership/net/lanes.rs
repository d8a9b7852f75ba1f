//! Log and snapshot connections. The dialler sends the requests of queue groups, and the acceptor replies in any order.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use fairlead_consensus::{Boxed, Connection, Lane, Sender, Session};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::{mpsc, oneshot};

use super::frames::Frames;
use super::handshake::{Hello, Purpose};
use super::{Failure, dial};
use crate::state::{Shared, State};
use crate::{NodeId, Stream, groups};

/// The maximum number of requests whose replies have not been written. It exceeds the windows of 256 groups.
const MAX_UNANSWERED: usize = 1 << 16;

type Call = (Vec<Bytes>, oneshot::Sender<Bytes>);

/// The dialler's handle of a connection. The callers' windows limit its queue.
#[derive(Clone)]
pub struct Caller(mpsc::UnboundedSender<Call>);

impl Caller {
    /// Dials in the background. The connection closes when the last handle is dropped.
    pub fn open(shared: &Arc<Shared>, node: NodeId, purpose: Purpose) -> Self {
        let ((sender, calls), task_shared) = (mpsc::unbounded_channel(), Arc::clone(shared));
        shared.scope.spawn(async move {
            let shared = task_shared;
            let Ok((stream, hello)) = dial::connect(&shared, node, purpose).await else { return };
            let frames = Frames::new(Arc::clone(&shared.runtime), stream);
            let mut dialler =
                Dialler { frames, calls, last_number: 0, waiting: BTreeMap::new(), gathering: None };
            if let Failure::Rejected(reason) = run(&shared, &hello, |context| dialler.step(context)).await {
                shared.warn(format!("closed a replication connection to node {}: {reason}", hello.contact));
            }
        });
        Self(sender)
    }
}

impl Connection for Caller {
    fn call(&self, request: Vec<Bytes>) -> Boxed<Option<Bytes>> {
        let (reply_to, reply) = oneshot::channel();
        // If the connection is closed, this drops `reply_to`.
        drop(self.0.send((request, reply_to)));
        Box::pin(async { reply.await.ok() })
    }

    fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

/// Answers a connection that a peer has dialled.
pub async fn serve(shared: &Arc<Shared>, stream: Box<dyn Stream>, peer: &Hello, lane: Lane) -> Failure {
    if !groups::may_talk_to(&shared.lock(), peer.id) {
        return Failure::Broken("this node does not replicate with it yet".into());
    }
    let mut acceptor = Acceptor {
        frames: Frames::new(Arc::clone(&shared.runtime), stream),
        session: shared.replicas.session(Sender { node: peer.id, process: peer.process }, lane),
        answering: FuturesUnordered::new(),
    };
    run(shared, peer, |context| acceptor.step(context)).await
}

/// Drives a connection until it fails, or until the peer is removed or has a newer process.
async fn run(
    shared: &Shared,
    peer: &Hello,
    mut step: impl FnMut(&mut Context<'_>) -> Result<bool, Failure>,
) -> Failure {
    let is_current =
        |state: &State| state.peers.get(&peer.id).is_some_and(|it| it.process.number == peer.process);
    let ended = || Failure::Broken("its process has ended".into());
    poll_fn(|context| match step(context) {
        // The node's state is only locked once per keep-alive period, because this is the path of every entry.
        Ok(period_has_ended) if period_has_ended && !is_current(&shared.lock()) => Poll::Ready(ended()),
        Ok(_) => Poll::Pending,
        Err(failure) => Poll::Ready(failure),
    })
    .await
}

struct Dialler {
    frames: Frames,
    calls: mpsc::UnboundedReceiver<Call>,
    last_number: u64,
    waiting: BTreeMap<u64, oneshot::Sender<Bytes>>,
    gathering: Option<Boxed<()>>,
}

impl Dialler {
    /// On a busy connection, lets the tasks that are ready run first, so that the requests of their groups share a write.
    fn poll_gathered(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if !self.calls.is_empty() && !self.waiting.is_empty() {
            let gathering = self.gathering.get_or_insert_with(|| Box::pin(tokio::task::yield_now()));
            ready!(gathering.as_mut().poll(context));
        }
        self.gathering = None;
        Poll::Ready(())
    }

    /// Returns whether a keep-alive period has ended.
    fn step(&mut self, context: &mut Context<'_>) -> Result<bool, Failure> {
        while let Poll::Ready((number, reply)) = self.frames.poll_frame(context)? {
            drop(self.waiting.remove(&number).map(|caller| caller.send(reply)));
        }
        let period_has_ended = self.frames.keep_alive(context)?;
        if period_has_ended {
            self.waiting.retain(|_, caller| !caller.is_closed());
        }
        if self.poll_gathered(context).is_pending() {
            return Ok(period_has_ended);
        }
        loop {
            while !self.frames.is_full()
                && let Poll::Ready(call) = self.calls.poll_recv(context)
            {
                let (request, caller) =
                    call.ok_or_else(|| Failure::Broken("it is no longer needed".into()))?;
                if !caller.is_closed() {
                    self.last_number += 1;
                    self.frames.push(self.last_number, request)?;
                    self.waiting.insert(self.last_number, caller);
                }
            }
            let has_more = self.frames.is_full();
            if self.frames.poll_write(context)?.is_pending() || !has_more {
                return Ok(period_has_ended);
            }
        }
    }
}

struct Acceptor {
    frames: Frames,
    session: Session,
    answering: FuturesUnordered<Boxed<(u64, Bytes)>>,
}

impl Acceptor {
    /// Returns whether a keep-alive period has ended.
    fn step(&mut self, context: &mut Context<'_>) -> Result<bool, Failure> {
        while let Poll::Ready((number, request)) = self.frames.poll_frame(context)? {
            if self.answering.len() >= MAX_UNANSWERED {
                return Err(Failure::Rejected(format!(
                    "it has more than {MAX_UNANSWERED} requests in flight"
                )));
            }
            let reply = self.session.answer(request)?;
            self.answering.push(Box::pin(async move { (number, reply.await) }));
        }
        let period_has_ended = self.frames.keep_alive(context)?;
        loop {
            while !self.frames.is_full()
                && let Poll::Ready(Some((number, reply))) = self.answering.poll_next_unpin(context)
            {
                self.frames.push(number, vec![reply])?;
            }
            let has_more = self.frames.is_full();
            if self.frames.poll_write(context)?.is_pending() || !has_more {
                return Ok(period_has_ended);
            }
        }
    }
}
