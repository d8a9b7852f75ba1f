//! A client connection on a cluster node. Its requests may have to wait for a Raft commit or for another
//! node's response.
//!
//! A connection has at most one pending operation, and later requests are queued after it. The outcome
//! arrives in the connection's mailbox, and its task continues the next time it polls its outbox.
//! - `dispatcher`: the interface that the session component calls
//! - `requests`: decides which node executes a request
//! - `changes`: requests that change the cluster metadata
//! - `visits`: the connection's forwarding state
//! - `publish`: publishes to queues on other nodes
//! - `transactions`: transactions on the queues of another node

use super::Cluster;
use crate::cluster::link::peer::Peer;
use crate::queue::Place;
use crate::runtime::outbox::Outbox;
use crate::session::{Answer, Connection, Dispatcher, Effect};
use fairlead_kernel::branch::Xid;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::{Event, Request, SessionEnd, Unsettled};
use fairlead_kernel::{SessionId, Time};
use mailbox::{Mailbox, Outcome};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use visits::Visit;
pub(crate) mod changes;
mod dispatcher;
pub(crate) mod mailbox;
pub(crate) mod publish;
mod requests;
mod transactions;
mod visits;

/// What a connection has only on a node. It is shared so that it can be used beside `&mut Connection`; only the
/// connection's task takes its lock, and never across a call of the connection.
pub(crate) struct Client {
    cluster: Arc<Cluster>,
    mailbox: Arc<Mailbox>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    waiting: Option<(Asked, Wait)>,
    behind: VecDeque<(SessionId, Request)>,

    visits: BTreeMap<Place, Visit>,
    /// Peers that the connection has published to since they last had room.
    published_to: BTreeMap<Place, Arc<Peer>>,
    /// Whether the home of exchanges may not have routed all publishes of the connection yet.
    has_relayed: bool,
    /// The sessions that work on a branch on another node.
    branches: BTreeMap<SessionId, (Place, Xid)>,
    /// For a guest: whether its request may create a queue.
    may_create: bool,
    /// For a guest: whether its request's queue is not here any more.
    moved_away: bool,
}

/// A request that is being carried out.
struct Asked {
    session: SessionId,
    request: Request,
    /// When it stops waiting for the cluster.
    until: Time,
}

/// What a request waits for.
enum Wait {
    /// Its own proposal.
    Proposal,
    /// Another change of the map. Then it begins again.
    Map,
    /// That the home of exchanges has routed the publishes before it. Then it begins.
    Relayed,
    /// That every node knows what this answer says, or that a new binding has brought its exchange's last message.
    Known(Answer),
    /// The answer of that node, which goes straight to the client.
    Node(Place),
    /// The answer of the last of these nodes. They are asked in turn, and their answers are joined to this one.
    Round(Vec<Place>, Answer),
    /// The answer of a task.
    Task,
}

/// A connection that ends when its last requests are done.
pub(super) type Ending = (Connection, Vec<Unsettled>, SessionEnd);

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

impl Client {
    pub(crate) fn new(cluster: &Arc<Cluster>, outbox: &Arc<Outbox>) -> Arc<Client> {
        let mailbox = Arc::new(Mailbox::new(outbox));
        Arc::new(Client { cluster: Arc::clone(cluster), mailbox, state: Mutex::default() })
    }

    fn is_waiting(&self) -> bool {
        self.state.lock().waiting.is_some()
    }

    fn wait(&self, asked: Asked, wait: Wait) -> Option<Event> {
        self.state.lock().waiting = Some((asked, wait));
        None
    }

    /// Answers a request with the result of a task, which goes on even if the client disconnects.
    fn wait_for_task(
        &self,
        asked: Asked,
        task: impl Future<Output = Answer> + Send + 'static,
    ) -> Option<Event> {
        let mailbox = Arc::clone(&self.mailbox);
        self.cluster.groups.spawn(Box::pin(async move { mailbox.put(Outcome::Answered(task.await)) }));
        self.wait(asked, Wait::Task)
    }

    /// Have the mailbox told when the home of exchanges has caught up with this node, and what it has sent has come.
    /// Returns false if there is nobody to wait for.
    fn ping_exchange_home(&self) -> bool {
        let nodes = self.cluster.nodes.load();
        nodes
            .exchange_home()
            .and_then(|home| nodes.peers.get(&home))
            .is_some_and(|peer| peer.ping(&self.mailbox))
    }

    fn go_on(
        &self,
        connection: &mut Connection,
        asked: Asked,
        wait: Wait,
        outcome: Outcome,
        now: Time,
    ) -> Option<Event> {
        match (wait, outcome) {
            (Wait::Node(node), outcome) => self.heard_from(connection, asked, node, outcome, now),
            (Wait::Round(nodes, so_far), outcome) => {
                self.go_on_in_round(connection, asked, nodes, so_far, outcome)
            }
            (Wait::Task, Outcome::Answered(answer)) => asked.reply(answer),
            (Wait::Relayed, _) => self.execute(connection, asked.session, asked.request, now),
            (Wait::Known(answer), outcome) => {
                changes::reply(connection, &asked, answer, !matches!(outcome, Outcome::NoMajority))
            }
            (Wait::Proposal, Outcome::Agreed(Some(pair))) => {
                self.complete_change(connection, asked, &Effect::Changed(pair), now)
            }
            (Wait::Proposal | Wait::Map, Outcome::Agreed(_) | Outcome::Again) if now < asked.until => {
                self.dispatch(connection, asked, now)
            }
            (Wait::Proposal | Wait::Map | Wait::Task, _) => asked.reply(Err(Unavailable::Majority.into())),
        }
    }

    /// Executes a request of another node's client, and puts the reply into the outbox.
    pub(crate) fn execute_forwarded(
        &self,
        connection: &mut Connection,
        session: SessionId,
        request: Request,
        may_create: bool,
        now: Time,
    ) {
        self.state.lock().may_create = may_create;
        reply_by_outbox(connection, |connection| self.execute(connection, session, request, now));
    }

    /// Whether a forwarded request must return to its node, because its queue is no longer here.
    pub(crate) fn take_moved_away(&self) -> bool {
        std::mem::take(&mut self.state.lock().moved_away)
    }
}

impl Asked {
    fn reply(&self, result: Answer) -> Option<Event> {
        Some(Event::Reply { session: self.session, result })
    }
}

impl Cluster {
    /// End the connections whose last requests are done by now. Returns whether that were all.
    pub(crate) fn end_connections(&self, now: Time) -> bool {
        let ready: Vec<_> = self
            .ending
            .lock()
            .extract_if(.., |(connection, ..)| connection.caller().outbox().take_nudge())
            .collect();
        ready.into_iter().for_each(|(mut connection, unsettled, end)| connection.end(&unsettled, end, now));
        self.ending.lock().is_empty()
    }
}

/// Puts the reply of `execute` into the outbox, before the deliveries that it has caused.
fn reply_by_outbox(connection: &mut Connection, execute: impl FnOnce(&mut Connection) -> Option<Event>) {
    let deliveries = connection.caller().outbox().deliveries();
    if let Some(event) = execute(connection) {
        connection.caller().outbox().send_behind(deliveries, event);
    }
}
