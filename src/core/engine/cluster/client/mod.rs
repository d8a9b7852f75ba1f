//! A client connection on a cluster node. Its requests may have to wait for a Raft commit or for another
//! node's response.
//!
//! A session has at most one pending operation, and its later requests are queued after it. The outcome
//! arrives in the operation's mailbox, and the connection's task continues the next time it polls its outbox.
//! Sessions wait independently, but take turns in asking the same place.
//!
//! - `context`: what all connections share
//! - `dispatcher`: the interface that the session component calls
//! - `requests`: decides which node executes a request
//! - `changes`: requests that change the cluster metadata
//! - `visits`: the connection's forwarding state
//! - `forwarded`: the other end, at which a forwarded request arrives
//! - `absent_owner`: requests for a queue whose owner node is unavailable
//! - `remote_consumers`: suspends and resumes the consumers of such a queue
//! - `stale_deliveries`: ignores the settlements of deliveries from a lost link
//! - `moved_queues`: requests and consumers whose queue moves into a group
//! - `publish`: publishes to queues on other nodes
//! - `copy_window`: slows down a connection whose publishes go to many queues
//! - `lost_publishes`: reports those without confirms that do not arrive
//! - `transactions`: decides where a transaction ends
//! - `coordinated`: transactions in a group or over several places

mod absent_owner;
mod changes;
pub(super) mod context;
mod coordinated;
mod copy_window;
mod dispatcher;
pub(super) mod forwarded;
mod lost_publishes;
mod moved_queues;
mod publish;
mod remote_consumers;
mod requests;
mod stale_deliveries;
mod transactions;
mod visits;

use crate::cluster::context::Cluster;
use crate::cluster::link::handle::ClientHandle;
use crate::cluster::link::mailbox::{Mailbox, Outcome};
use crate::cluster::request::follows_publishes;
use crate::cluster::settings::REQUEST_TIMEOUT;
use crate::model::Place;
use crate::runtime::outbox::Outbox;
use crate::session::{Answer, Caller, Connection, Effect, Role};
use context::ClientContext;
use fairlead_kernel::branch::Xid;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::{Event, Request, SessionEnd};
use fairlead_kernel::{SessionId, Time};
use forwarded::Returns;
use parking_lot::Mutex;
use publish::Publishing;
use remote_consumers::RemoteConsumers;
use std::cell::OnceCell;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use visits::Visits;

/// What a connection has only on a node. It is shared so that it can be used beside `&mut Connection`; only the
/// connection's task takes its locks, and never across a call of the connection.
pub(crate) struct Client {
    cluster: Arc<Cluster>,
    context: Arc<ClientContext>,
    handle: Arc<ClientHandle>,
    state: Mutex<State>,
    visits: Visits,
    consumers: RemoteConsumers,
    publishing: Publishing,
    /// Only the connection of a guest has this.
    returns: Option<Returns>,
    /// How many queues had moved when the consumers were last checked.
    known_moves: AtomicU64,
}

#[derive(Default)]
struct State {
    waiting: BTreeMap<SessionId, (Asked, Wait)>,
    /// The requests that follow the pending operation of their session, each with its `Asked::may_create`.
    behind: BTreeMap<SessionId, VecDeque<(Request, bool)>>,
    /// The sessions that work on a branch on another node.
    branches: BTreeMap<SessionId, (Place, Xid)>,
}

/// A request that is being carried out.
struct Asked {
    session: SessionId,
    request: Request,
    /// Whether the client's node has chosen this node to create the queue of a forwarded declaration.
    may_create: bool,
    /// When it stops waiting for the cluster.
    until: Time,
    /// Created on first use, because most requests never wait.
    mailbox: OnceCell<Arc<Mailbox>>,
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
    /// The outcome of a commit that this node coordinates. Its returned messages are sent if it succeeds.
    Commit(Vec<Event>),
    /// The groups' answer about prepared branches. These nodes are asked afterwards.
    Groups(Vec<Place>),
}

impl State {
    /// Removes the first pending operation after that of `previous` whose outcome has arrived.
    fn take_finished(&mut self, previous: Option<SessionId>) -> Option<(Asked, Wait, Outcome)> {
        let mut later =
            self.waiting.range((previous.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        let (session, outcome) =
            later.find_map(|(session, (asked, _))| Some((*session, asked.mailbox.get()?.take()?)))?;
        let (asked, wait) = self.waiting.remove(&session)?;
        if self.waiting.is_empty() {
            // An emptied map keeps its first node, which would take 3.5 KB of each idle connection.
            self.waiting = BTreeMap::new();
        }
        Some((asked, wait, outcome))
    }

    /// Removes the next queued request of a session, unless the session is waiting.
    fn next_request(&mut self, session: SessionId) -> Option<(Request, bool)> {
        if self.waiting.contains_key(&session) {
            return None;
        }
        let next = self.behind.get_mut(&session)?.pop_front();
        if next.is_none() {
            self.behind.remove(&session);
        }
        next
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

impl Client {
    pub(crate) fn new(
        context: &Arc<ClientContext>,
        outbox: &Arc<Outbox>,
        returns: Option<Returns>,
    ) -> Arc<Client> {
        let handle = Arc::new(ClientHandle::new(outbox));
        Arc::new(Client {
            cluster: Arc::clone(&context.cluster),
            context: Arc::clone(context),
            visits: Visits::new(&context.cluster, &handle),
            consumers: RemoteConsumers::new(context, &handle),
            publishing: Publishing::new(context, &handle),
            returns,
            handle,
            state: Mutex::default(),
            known_moves: AtomicU64::new(0),
        })
    }

    fn is_waiting(&self, session: SessionId) -> bool {
        self.state.lock().waiting.contains_key(&session)
    }

    /// The mailbox that receives the outcome of a request's wait.
    fn mailbox(&self, asked: &Asked) -> Arc<Mailbox> {
        Arc::clone(asked.mailbox.get_or_init(|| self.handle.new_mailbox()))
    }

    fn wait(&self, asked: Asked, wait: Wait) -> Option<Event> {
        self.state.lock().waiting.insert(asked.session, (asked, wait));
        None
    }

    /// Puts the result of a task into a request's mailbox. The task goes on even if the client disconnects.
    fn start_task(&self, asked: &Asked, task: impl Future<Output = Answer> + Send + 'static) {
        /// A node that is stopping drops its tasks, and the request must not wait forever.
        struct Unanswered(Option<Arc<Mailbox>>);
        impl Drop for Unanswered {
            fn drop(&mut self) {
                self.0
                    .iter()
                    .for_each(|mailbox| mailbox.put(Outcome::Answered(Err(Unavailable::Leader.into()))));
            }
        }
        let mut unanswered = Unanswered(Some(self.mailbox(asked)));
        self.cluster.tasks.spawn(Box::pin(async move {
            let (answer, unanswered) = (task.await, &mut unanswered);
            unanswered.0.take().inspect(|mailbox| mailbox.put(Outcome::Answered(answer)));
        }));
    }

    /// Have the mailbox told when the home of exchanges has caught up with this node, and what it has sent has come.
    /// Returns false if there is nobody to wait for.
    fn ping_exchange_home(&self, asked: &Asked) -> bool {
        let nodes = self.cluster.nodes();
        nodes
            .exchange_home()
            .and_then(|home| nodes.peers.get(&home))
            .is_some_and(|peer| peer.ping(&self.mailbox(asked)))
    }

    /// Dispatches a request for the first time.
    fn begin(&self, connection: &mut Connection, mut asked: Asked, now: Time) -> Option<Event> {
        self.remove_lost_visits(connection);
        if let Err(refusal) = self.remove_stale_deliveries(connection, &mut asked, now) {
            // The refusal follows the event that closes the connection, so the client does not take it as final.
            connection.caller().send_later(Event::Reply { session: asked.session, result: Err(refusal) });
            return None;
        }
        self.dispatch(connection, asked, now)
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
            (Wait::Commit(returned), Outcome::Answered(answer)) => {
                self.conclude_commit(connection, &asked, returned, answer, now)
            }
            (Wait::Groups(nodes), Outcome::Answered(answer)) => {
                self.heard_from_groups(connection, asked, nodes, answer)
            }
            (Wait::Relayed, _) => {
                self.begin(connection, Asked { until: now.after(REQUEST_TIMEOUT), ..asked }, now)
            }
            (Wait::Known(answer), outcome) => {
                changes::reply(connection, &asked, answer, !matches!(outcome, Outcome::NoMajority))
            }
            (Wait::Proposal, Outcome::Agreed(Some(pair))) => {
                self.complete_change(connection, asked, &Effect::Changed(pair), now)
            }
            (Wait::Proposal | Wait::Map, Outcome::Agreed(_) | Outcome::Again) if now < asked.until => {
                match connection.permit_again(asked.session, &asked.request, now) {
                    Ok(()) => self.dispatch(connection, asked, now),
                    Err(refusal) => asked.reply(Err(refusal)),
                }
            }
            (Wait::Map, _) => {
                let refusal = self.cause_of_timeout(connection, &asked.request);
                self.refuse(connection, &asked, refusal, now)
            }
            (Wait::Proposal | Wait::Task | Wait::Commit(_) | Wait::Groups(_), _) => {
                asked.reply(Err(Unavailable::Majority.into()))
            }
        }
    }

    /// Forgets the guests whose links have closed. Their deliveries become stale, and their consumers are suspended.
    pub(super) fn remove_lost_visits(&self, connection: &mut Connection) {
        if !self.handle.take_loss() {
            return;
        }
        for (place, visit) in self.visits.take_lost() {
            let why = visit.peer.away();
            // The link may not have reported its end to this client yet.
            self.handle.lose(place, &why);
            let has_tag = self.handle.next_generation(place);
            if !(self.consumers.suspend(connection, place) && has_tag) {
                self.handle.disconnect(&why);
            }
        }
    }

    /// Ends all guests. They return what they have delivered.
    fn end_visits(&self, caller: &Caller, end: SessionEnd) {
        self.visits.end_all(caller, end);
        self.publishing.used.lock().values().for_each(|peer| peer.remove_client(caller.id()));
    }

    /// Whether the sequencer node may not have routed all publishes yet. If so, the caller must ping it.
    fn take_relayed(&self) -> bool {
        self.publishing.has_relayed.swap(false, Ordering::Relaxed)
            || self.state.lock().waiting.values().any(|(_, wait)| matches!(wait, Wait::Relayed))
    }

    /// Begins a request, or queues it behind the pending operation of its session.
    fn submit(
        &self,
        connection: &mut Connection,
        session: SessionId,
        (request, may_create): (Request, bool),
        now: Time,
    ) -> Option<Event> {
        if self.is_waiting(session) {
            self.state.lock().behind.entry(session).or_default().push_back((request, may_create));
            return None;
        }
        let until = now.after(REQUEST_TIMEOUT);
        let asked = Asked { session, request, may_create, until, mailbox: OnceCell::new() };
        if follows_publishes(&asked.request) && self.take_relayed() && self.ping_exchange_home(&asked) {
            return self.wait(asked, Wait::Relayed);
        }
        self.begin(connection, asked, now)
    }
}

impl Asked {
    fn reply(&self, result: Answer) -> Option<Event> {
        Some(Event::Reply { session: self.session, result })
    }
}

/// Whether a connection's consumers and deliveries at a place are handled by `remote_consumers` and
/// `stale_deliveries` if the link is lost. Other connections are closed: an HTTP request must fail instead of waiting,
/// and a detached session has no task that could resume its consumers.
fn outlasts_link(caller: &Caller, place: Place) -> bool {
    matches!((caller.role(), place), (Role::Client, Place::Node(_)))
}

/// Puts the reply of `execute` into the outbox, before the deliveries that it has caused.
fn reply_by_outbox(connection: &mut Connection, execute: impl FnOnce(&mut Connection) -> Option<Event>) {
    let deliveries = connection.caller().outbox().deliveries();
    if let Some(event) = execute(connection) {
        connection.caller().outbox().send_behind(deliveries, event);
    }
}
