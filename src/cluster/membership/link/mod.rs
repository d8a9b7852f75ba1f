//! Links between node incarnations. A link delivers frames exactly once and in order, even across
//! reconnections.
//!
//! The newer incarnation dials. On each new connection both sides report how many frames they have received,
//! and the remaining frames are resent. The links between two incarnations are numbered: a side that loses
//! its link moves to the next number, and the other side follows.

mod pump;
pub mod window;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use fairlead_consensus::codec::Codec;
use fairlead_consensus::unless;
use futures::future::{AbortHandle, AbortRegistration, Abortable};
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::net::dial::{self, MAX_PAUSE, MIN_PAUSE};
use crate::net::handshake::{self, Hello, Purpose, TIME_LIMIT};
use crate::net::{Failure, printable};
use crate::state::Shared;
use crate::{Application, Link, LinkEnd, NodeId, RunId, Stream};
use fairlead_consensus::codec;
use pump::Pump;
use window::Window;

/// Bytes of frames between this process and a node.
#[derive(Default)]
pub struct Traffic {
    pub sent: AtomicU64,
    pub received: AtomicU64,
}

/// The first message of each side.
pub struct Resume {
    pub from: RunId,
    pub to: RunId,
    pub generation: u64,
    pub received: u64,
}

codec!(struct Resume { from, to, generation, received });

type Connection = (Box<dyn Stream>, Resume);

/// The link to one run, as other tasks see it.
pub struct LinkHandle {
    node: NodeId,
    name: String,
    /// The application's end, unless it is closed. Locked during each call, so that none comes after `close`.
    gate: Mutex<Option<Arc<dyn Link>>>,
    accepted: mpsc::Sender<Connection>,
    task: AbortHandle,
    waker: AtomicWaker,
    flushing: AtomicBool,
    flushed: AtomicBool,
    pub connected: AtomicBool,
}

impl LinkHandle {
    /// Ask the peer to acknowledge all that the application has to send. True when it has.
    pub fn flush(&self) -> bool {
        if !self.flushing.swap(true, Ordering::AcqRel) {
            self.waker.wake();
        }
        self.flushed.load(Ordering::Acquire)
    }

    fn close(&self, end: LinkEnd) {
        let link = self.gate.lock().take();
        if let Some(link) = link {
            link.close(end);
        }
    }
}

/// A link that is open, and carries no frames yet.
pub struct LinkTask(Session, mpsc::Receiver<Connection>, AbortRegistration);

impl LinkTask {
    pub fn spawn(self) {
        let Self(session, accepted, abort) = self;
        let scope = Arc::clone(&session.shared.scope);
        scope.spawn(async move { Abortable::new(session.run(accepted), abort).await.unwrap_or_default() });
    }
}

/// Open the link to a run. The caller has the application's turn.
pub fn open(
    shared: &Arc<Shared>,
    application: &dyn Application,
    own: RunId,
    node: NodeId,
    peer: RunId,
) -> LinkTask {
    let gate = Mutex::new(Some(application.open_link(peer)));
    let ((accepted, receiver), (task, abort)) = (mpsc::channel(2), AbortHandle::new_pair());
    let mut state = shared.lock();
    let (name, traffic) = state
        .peers
        .get(&node)
        .map(|peer| (peer.contact.name.clone(), Arc::clone(&peer.traffic)))
        .unwrap_or_default();
    let (waker, flushing, flushed, connected) = Default::default();
    let handle =
        Arc::new(LinkHandle { node, name, gate, accepted, task, waker, flushing, flushed, connected });
    state.links.insert(peer, Arc::clone(&handle));
    let window = Window::new(shared.options.link_window);
    let session = Session {
        shared: Arc::clone(shared),
        handle,
        traffic,
        own,
        peer,
        generation: 0,
        window,
        received: 0,
        heard: state.now,
    };
    LinkTask(session, receiver, abort)
}

/// Close the link to a run for good. The caller has the application's turn.
pub fn close(shared: &Shared, peer: RunId, end: LinkEnd) {
    let Some(handle) = shared.lock().links.remove(&peer) else { return };
    handle.task.abort();
    handle.close(end);
    if end == LinkEnd::PeerEnded {
        tracing::info!(run = peer.0, "the incarnation of node {} has ended", handle.name);
    }
}

/// Give a connection to its link, as soon as this node knows the run that dials.
pub async fn accept(shared: &Shared, mut stream: Box<dyn Stream>, hello: &Hello) -> Result<(), Failure> {
    let resume = Resume::decode(handshake::receive(&mut *stream).await?)?;
    let handle = shared.wait_for(|state| state.links.get(&resume.from).cloned()).await;
    if handle.node == hello.id && resume.from > resume.to {
        drop(handle.accepted.send((stream, resume)).await);
    }
    Ok(())
}

/// What outlives the connections of a link.
struct Session {
    shared: Arc<Shared>,
    handle: Arc<LinkHandle>,
    traffic: Arc<Traffic>,
    own: RunId,
    peer: RunId,
    generation: u64,
    window: Window,
    /// The number of frames that the application has got.
    received: u64,
    heard: Duration,
}

impl Session {
    async fn run(mut self, mut accepted: mpsc::Receiver<Connection>) {
        let mut next = None;
        loop {
            let Some(connection) = next.take() else {
                next = self.connect(&mut accepted).await;
                continue;
            };
            // A newer connection means that the dialler has given this one up.
            let failure = unless(self.carry(connection), async { next = accepted.recv().await }).await;
            self.handle.connected.store(false, Ordering::Release);
            if let Some(Err(Failure::Rejected(reason))) = failure {
                self.lose(&printable(&reason));
            }
            if self.own > self.peer {
                self.shared.runtime.sleep(MIN_PAUSE).await;
            }
        }
    }

    fn is_open(&self) -> bool {
        self.handle.gate.lock().is_some()
    }

    /// The next connection, unless the link is lost first.
    async fn connect(&mut self, accepted: &mut mpsc::Receiver<Connection>) -> Option<Connection> {
        let timeout = self.shared.options.node_timeout;
        let connection =
            async { if self.own > self.peer { Some(self.dial().await) } else { accepted.recv().await } };
        if !self.is_open() {
            return connection.await;
        }
        let connection =
            unless(connection, self.shared.runtime.sleep_until(self.heard.saturating_add(timeout))).await;
        if connection.is_none() {
            self.lose(&format!("it sent nothing for {timeout:?}"));
        }
        connection.flatten()
    }

    async fn dial(&self) -> Connection {
        let mut wait = MIN_PAUSE;
        loop {
            if let Ok(connection) = self.dial_once().await {
                return connection;
            }
            self.shared.runtime.sleep(wait).await;
            wait = (wait * 2).min(MAX_PAUSE);
        }
    }

    async fn dial_once(&self) -> Result<Connection, Failure> {
        let (mut stream, _) = dial::connect(&self.shared, self.handle.node, Purpose::Link).await?;
        self.send_resume(&mut *stream).await?;
        let resume = self.shared.runtime.within(TIME_LIMIT, handshake::receive(&mut *stream)).await;
        Ok((stream, Resume::decode(resume.ok_or(Failure::Silent)??)?))
    }

    async fn send_resume(&self, stream: &mut dyn Stream) -> Result<(), Failure> {
        let resume =
            Resume { from: self.own, to: self.peer, generation: self.generation, received: self.received };
        self.shared
            .runtime
            .within(TIME_LIMIT, handshake::send(stream, resume.encode()))
            .await
            .ok_or(Failure::Silent)?
    }

    async fn carry(&mut self, (mut stream, resume): Connection) -> Result<(), Failure> {
        if (resume.from, resume.to) != (self.peer, self.own) {
            return Ok(());
        }
        if resume.generation > self.generation {
            self.lose("it has closed the link");
            self.generation = resume.generation;
        }
        let received = if resume.generation == self.generation { resume.received } else { 0 };
        // An attempt that the dialler has given up can arrive late, with an old count.
        if !self.window.rewind(received)? {
            return Ok(());
        }
        if self.own < self.peer {
            self.send_resume(&mut *stream).await?;
        }
        self.reopen();
        self.heard = self.shared.runtime.now();
        self.handle.connected.store(true, Ordering::Release);
        Err(Pump::new(self, stream).run().await)
    }

    fn reopen(&self) {
        if !self.is_open() {
            let application = self.shared.turn.lock();
            if !self.handle.task.is_aborted() {
                let link = application.open_link(self.peer);
                *self.handle.gate.lock() = Some(link);
            }
        }
    }

    fn lose(&mut self, reason: &str) {
        if self.is_open() {
            self.shared.warn(format!("lost the link to node {}: {reason}", self.handle.name));
            let _turn = self.shared.turn.lock();
            self.handle.close(LinkEnd::Lost);
            self.generation = self.generation.saturating_add(1);
            (self.window, self.received) = (Window::new(self.shared.options.link_window), 0);
        }
    }
}
