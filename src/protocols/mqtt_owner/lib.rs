//! Runs the owner of each virtual host's MQTT wills and retained messages. docs/internals/mqtt.md has the design.
//!
//! - `port`: an engine connection without a client.
//! - `agent`: passes the commands of this node's connections to the inbox, and the answers back.
//! - `pipeline`: stores, routes and answers each command, in the order of the inbox.
//! - `owner`: takes over the inbox on the node that leads it, and watches deadlines and lost nodes.
//! - `deletions`: deletes the queues of expired sessions.

mod agent;
mod deletions;
mod owner;
mod pipeline;
mod port;

use agent::Agent;
use fairlead_engine::Broker;
use fairlead_kernel::{ConnectionId, QueueId, Time};
use fairlead_mqtt::owner::Author;
use fairlead_mqtt::owner::{
    Action, Answer, Command, Epoch, INBOX, Link, Outcome, RETAINED, Requests, SESSIONS,
};
use owner::Owner;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::sync::oneshot;

/// How often a node checks whether it leads an inbox that has no owner. Nothing else reports a change of leader.
const ELECTION_CHECK: Duration = Duration::from_millis(250);
/// The most iterations before the task yields. A command that needs no disk is answered within them.
const ITERATIONS: usize = 4;

/// The commands that the connections of this node have submitted.
#[derive(Debug)]
pub struct Submissions {
    broker: Arc<Broker>,
    started: Time,
    /// Rank: leaf.
    waiting: Mutex<Waiting>,
    /// The HTTP requests that wait for an answer. Rank: leaf.
    requests: Mutex<BTreeMap<(ConnectionId, u64), oneshot::Sender<Outcome>>>,
}

#[derive(Debug, Default)]
struct Waiting {
    /// Each with its virtual host.
    commands: Vec<(String, Command)>,
    waker: Option<Waker>,
}

impl Submissions {
    /// Nothing is passed on until a [`Service`] runs.
    #[must_use]
    pub fn new(broker: &Arc<Broker>) -> Arc<Submissions> {
        Arc::new(Submissions {
            broker: Arc::clone(broker),
            started: broker.clock().now(),
            waiting: Mutex::default(),
            requests: Mutex::default(),
        })
    }

    /// `None` while the node is not a part of its cluster.
    fn agent_id(&self) -> Option<u64> {
        Some(self.started.0 + u64::from(self.broker.bridging().incarnation()?))
    }

    /// Returns the answer unless it is for an HTTP request.
    fn answer_request(&self, answer: Answer) -> Option<Answer> {
        let Some(request) = self.requests.lock().remove(&(answer.connection, answer.number)) else {
            return Some(answer);
        };
        // The request may have timed out.
        let _ = request.send(answer.outcome);
        None
    }
}

impl Requests for Submissions {
    fn ask(
        &self,
        vhost: &str,
        (connection, number): (ConnectionId, u64),
        action: Action,
    ) -> Pin<Box<dyn Future<Output = Outcome> + Send>> {
        let (sender, receiver) = oneshot::channel();
        let mut requests = self.requests.lock();
        requests.retain(|_, request| !request.is_closed());
        requests.insert((connection, number), sender);
        drop(requests);
        let epoch = Epoch { agent: self.agent(), connection };
        self.submit(vhost, Command { client: String::new(), epoch, number, at: Time(0), action });
        Box::pin(async { receiver.await.unwrap_or(Outcome::Unavailable) })
    }
}

impl Link for Submissions {
    fn agent(&self) -> u64 {
        self.agent_id().unwrap_or(0)
    }

    fn has_ample_room(&self, vhost: &str, bytes: u64) -> bool {
        self.broker.hosting().reaches(vhost, RETAINED)
            && self.broker.bridging().limits_and_depth(vhost, RETAINED).is_none_or(|(limit, depth)| {
                depth.bytes + bytes < limit.bytes / 4 * 3 && depth.messages < limit.messages / 4 * 3
            })
    }

    fn room_for_delayed(&self, vhost: &str) -> u64 {
        let bridging = self.broker.bridging();
        let limit = bridging.limits_and_depth(vhost, RETAINED).map_or(u64::MAX, |(limit, _)| limit.bytes);
        limit.saturating_sub(bridging.limits_and_depth(vhost, INBOX).map_or(0, |(_, depth)| depth.bytes))
    }

    fn submit(&self, vhost: &str, mut command: Command) {
        if let Action::Open { will: Some(_), author, .. } = &mut command.action {
            let user = self.broker.hosting().user_of(command.epoch.connection);
            author.0 = user.map(|(user, id)| Box::new(Author { user: user.to_string(), id }));
        }
        let submitted = (vhost.to_owned(), Command { at: self.broker.clock().now(), ..command });
        let mut waiting = self.waiting.lock();
        waiting.commands.push(submitted);
        let waker = waiting.waker.take();
        drop(waiting);
        waker.into_iter().for_each(Waker::wake);
    }
}

/// The agents and owners of this node, by virtual host.
pub struct Service {
    submissions: Arc<Submissions>,
    agent_id: Option<u64>,
    agents: BTreeMap<String, Agent>,
    owners: BTreeMap<Arc<str>, Owner>,
    election_check: Time,
}

impl Service {
    /// Creates the service, which works in [`Service::run`] or [`Service::poll`].
    #[must_use]
    pub fn new(submissions: Arc<Submissions>) -> Service {
        Service {
            submissions,
            agent_id: None,
            agents: BTreeMap::new(),
            owners: BTreeMap::new(),
            election_check: Time(0),
        }
    }

    /// Works until the future is dropped.
    pub async fn run(mut self) {
        let (broker, mut timer) =
            (Arc::clone(&self.submissions.broker), pin!(tokio::time::sleep(Duration::ZERO)));
        poll_fn(|context| {
            let now = broker.clock().now();
            timer.as_mut().reset(tokio::time::Instant::now() + self.poll(context, now).since(now));
            if timer.as_mut().poll(context).is_ready() {
                context.waker().wake_by_ref();
            }
            Poll::Pending
        })
        .await
    }

    /// Does some of the work. Call it again when the waker is woken, or at the returned time.
    pub fn poll(&mut self, context: &mut Context<'_>, now: Time) -> Time {
        let (broker, agent_id) = (Arc::clone(&self.submissions.broker), self.submissions.agent_id());
        if std::mem::replace(&mut self.agent_id, agent_id) != agent_id {
            self.agents.clear();
            self.owners.clear();
        }
        self.agents.retain(|_, agent| agent.has_host());
        self.take_submissions(context, now);
        if self.election_check <= now {
            self.election_check = now.after(ELECTION_CHECK);
            self.start_owners(&broker, now);
        }
        // A partitioned node refuses all publishes, so its owners wait until it has a lease or has lost the inbox.
        let may_publish = !broker.hosting().is_cut_off();
        self.owners.retain(|vhost, owner| led_inbox(&broker, vhost) == Some(owner.inbox));
        if (0..ITERATIONS).all(|_| self.iterate(context, may_publish, now)) {
            context.waker().wake_by_ref();
        }
        self.owners
            .values()
            .filter(|_| may_publish)
            .filter_map(Owner::next_deadline)
            .fold(self.election_check, Time::min)
    }

    fn take_submissions(&mut self, context: &Context<'_>, now: Time) {
        let submissions = &self.submissions;
        let next = Waiting { commands: Vec::new(), waker: Some(context.waker().clone()) };
        let commands = std::mem::replace(&mut *submissions.waiting.lock(), next).commands;
        for (vhost, command) in commands {
            if !self.agents.contains_key(&vhost)
                && let Some(agent) = self.agent_id.and_then(|id| Agent::new(submissions, &vhost, id, now))
            {
                self.agents.insert(vhost.clone(), agent);
                // The inbox may be new.
                self.election_check = now;
            }
            match self.agents.get_mut(&vhost).filter(|_| self.agent_id == Some(command.epoch.agent)) {
                Some(agent) => agent.submit(command),
                None => agent::refuse(submissions, &command),
            }
        }
    }

    fn start_owners(&mut self, broker: &Arc<Broker>, now: Time) {
        for vhost in broker.hosting().hosts_with(&[INBOX, SESSIONS]) {
            if self.agent_id.is_some()
                && !self.owners.contains_key(&vhost)
                && let Some(inbox) = led_inbox(broker, &vhost)
                && let Some(owner) = Owner::new(broker, &vhost, inbox, now)
            {
                self.owners.insert(vhost, owner);
            }
        }
    }

    /// Returns whether there is more work.
    fn iterate(&mut self, context: &mut Context<'_>, may_publish: bool, now: Time) -> bool {
        self.agents.values_mut().for_each(|agent| agent.work(may_publish, now));
        self.owners.retain(|vhost, owner| {
            let result = if may_publish { owner.work(context, now) } else { Ok(()) };
            result
                .inspect_err(|cause| tracing::debug!(vhost = &**vhost, cause, "the MQTT owner starts again"))
                .is_ok()
        });
        self.agents.values().any(|agent| agent.has_input(context))
            || (may_publish && self.owners.values().any(|owner| owner.has_input(context)))
    }
}

/// The id of the inbox, if this node leads it. A move into a group changes the id, and leaves the consumer behind.
fn led_inbox(broker: &Broker, vhost: &str) -> Option<QueueId> {
    let id = broker.bridging().topology(vhost)?.queue(INBOX)?.id();
    (broker.bridging().node_of(vhost, INBOX) == Some(None)).then_some(id)
}
