//! One term of the owner: it becomes the only consumer of the inbox, loads the records, and executes commands.
//!
//! Any error ends the term. The unfinished commands return to the inbox, and the next term repeats them.

use crate::agent::token;
use crate::deletions::Deletions;
use crate::pipeline::{Pipeline, Place, Write};
use crate::port::{Input, Port};
use fairlead_engine::Broker;
use fairlead_kernel::queue::OriginId;
use fairlead_kernel::session::{Reply, Request};
use fairlead_kernel::settings::ConsumerSettings;
use fairlead_kernel::{ConsumerId, QueueId, Time};
use fairlead_mqtt::owner::{
    Action, Answer, Command, Decision, INBOX, Outcome, Position, SESSIONS, Sessions, open_envelope,
};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

const COMMANDS: ConsumerId = ConsumerId(1);
const RECORDS: ConsumerId = ConsumerId(2);
/// The most unfinished commands. All that follow a message for a silent node stay unfinished, although they are answered.
const WINDOW: u32 = 65_535;
/// How often the owner looks for lost agents, and tells replaced connections to end.
const CHECK: Duration = Duration::from_secs(1);

/// A delivery from the inbox.
struct Arrival {
    /// `None` if the message is not a command.
    command: Option<Command>,
    position: Position,
    id: Option<OriginId>,
    is_redelivered: bool,
}

pub(crate) struct Owner {
    vhost: Arc<str>,
    pub(crate) inbox: QueueId,
    port: Port<Write>,
    /// The requests that remain before the first command. `None` once they are all answered.
    startup: Option<VecDeque<Request>>,
    loaded: u64,
    is_replicated: bool,
    arrivals: Vec<Arrival>,
    last_id: Option<OriginId>,
    /// Whether the inbox has had another leader. The earlier commands finish first, or the next term could end at the same place.
    is_ending: bool,
    /// Whether the inbox gets no credit for further commands.
    is_held: bool,
    sessions: Sessions,
    pipeline: Pipeline,
    deletions: Deletions,
    next_check: Time,
    /// The agents that had no address at the last check. The address of a new one may not have reached this node yet.
    missing: BTreeSet<u64>,
}

fn startup_requests() -> VecDeque<Request> {
    let tagged = ConsumerSettings { tag: "mqtt-owner".to_owned(), ..ConsumerSettings::default() };
    let commands = ConsumerSettings {
        acknowledge: true,
        exclusive: true,
        origin_ids: true,
        window: Some(WINDOW),
        ..tagged.clone()
    };
    let records = ConsumerSettings { granted: true, browse: true, observer: true, ..tagged };
    VecDeque::from([
        Request::LocateQueue { name: INBOX.to_owned() },
        Request::Subscribe { consumer: COMMANDS, queue: INBOX.to_owned(), settings: Box::new(commands) },
        Request::Subscribe { consumer: RECORDS, queue: SESSIONS.to_owned(), settings: Box::new(records) },
        Request::Flush { consumer: RECORDS },
        Request::DescribeQueue { name: SESSIONS.to_owned() },
        Request::Unsubscribe { consumer: RECORDS },
    ])
}

impl Owner {
    pub(crate) fn new(broker: &Arc<Broker>, vhost: &Arc<str>, inbox: QueueId, now: Time) -> Option<Owner> {
        let mut owner = Owner {
            vhost: Arc::clone(vhost),
            inbox,
            port: Port::open(broker, vhost, now)?,
            startup: Some(startup_requests()),
            loaded: 0,
            is_replicated: false,
            arrivals: Vec::new(),
            last_id: None,
            is_ending: false,
            is_held: false,
            sessions: Sessions::default(),
            pipeline: Pipeline::new(vhost),
            deletions: Deletions::new(Port::open(broker, vhost, now)?),
            next_check: now,
            missing: BTreeSet::new(),
        };
        owner.continue_startup(now);
        Some(owner)
    }

    fn continue_startup(&mut self, now: Time) {
        let Some(request) = self.startup.as_mut().and_then(VecDeque::pop_front) else {
            self.startup = None;
            return;
        };
        match request {
            Request::Subscribe { consumer: RECORDS, .. } => self.hold_commands(true, now),
            Request::Flush { consumer } => {
                self.port.request(Request::Grant { consumer, messages: None, bytes: None }, now)
            }
            _ => {}
        }
        self.port.request(request, now);
    }

    fn hold_commands(&mut self, hold: bool, now: Time) {
        if std::mem::replace(&mut self.is_held, hold) != hold {
            self.port.request(Request::HoldOutput { consumer: COMMANDS, hold }, now);
        }
    }

    pub(crate) fn has_input(&self, context: &mut Context<'_>) -> bool {
        self.port.has_input(context) || self.deletions.has_input(context)
    }

    pub(crate) fn next_deadline(&self) -> Option<Time> {
        self.sessions.next_deadline().filter(|_| self.startup.is_none())
    }

    pub(crate) fn work(&mut self, context: &mut Context<'_>, now: Time) -> Result<(), String> {
        self.receive(now)?;
        if self.startup.is_some() {
            self.port.return_credit(now);
            return Ok(());
        }
        for arrival in std::mem::take(&mut self.arrivals) {
            self.execute(arrival, now);
        }
        let mut commands: Vec<_> = std::iter::from_fn(|| self.sessions.pop_due(now)).collect();
        if self.next_check <= now {
            self.next_check = now.after(CHECK);
            self.check_connections(&mut commands, now);
        }
        self.port.publish(Some(INBOX), commands.iter().map(|it| (it.to_publish(), Write::Command)), now);
        self.pipeline.advance(&mut self.port, &mut self.sessions, context, now);
        self.hold_commands(self.pipeline.is_full(), now);
        self.port.return_credit(now);
        if self.is_ending && self.pipeline.is_empty() {
            return Err("the inbox has had another leader".to_owned());
        }
        self.deletions.work(&self.sessions, now)
    }

    fn receive(&mut self, now: Time) -> Result<(), String> {
        let inputs = self.port.receive(|delivery| {
            if delivery.consumer == Some(RECORDS) {
                self.loaded += 1;
                return self.sessions.load(&delivery.message);
            }
            self.arrivals.push(Arrival {
                command: open_envelope(&delivery.message),
                position: Position { series: delivery.queue.0, sequence: delivery.sequence.split_tag().0.0 },
                id: delivery
                    .message
                    .origin_id()
                    .map(|id| OriginId { generation: id.generation.ordered(), ..id }),
                is_redelivered: delivery.redelivered,
            });
        });
        for input in inputs {
            match input {
                Input::Fate(write, fate) => self.pipeline.conclude(write, &fate, &self.port.broker)?,
                Input::Interrupted => return Err("a queue was deleted, or its node was lost".to_owned()),
                Input::Reply(reply) => {
                    match reply.map_err(|refusal| refusal.to_string())? {
                        // A queue on this node has no location.
                        Reply::QueueLocated(location) => self.is_replicated = location.is_some(),
                        Reply::QueueDescribed(Some(queue)) if queue.messages > self.loaded => {
                            return Err("some records were not delivered".to_owned());
                        }
                        _ => {}
                    }
                    self.continue_startup(now);
                }
            }
        }
        Ok(())
    }

    fn execute(&mut self, Arrival { command, position, id, is_redelivered }: Arrival, now: Time) {
        let is_next = match (self.last_id, id) {
            // A new leader gives ids only after a new subscription. A very old command may have lost its id.
            (_, None) => is_redelivered,
            (None, Some(_)) => true,
            // Delayed commands leave gaps. Another owner leaves a gap and a new generation.
            (Some(last), Some(id)) => {
                id.sequence.0 == last.sequence.0 + 1
                    || (id.sequence > last.sequence && id.generation == last.generation)
            }
        };
        if !is_next || self.is_ending {
            self.is_ending = true;
            return;
        }
        self.last_id = id;
        let Some(mut command) = command else {
            tracing::warn!(
                vhost = &*self.vhost,
                queue = INBOX,
                "a message that is not a command is discarded"
            );
            self.pipeline.skip();
            return;
        };
        command.set_arrival(now, is_redelivered);
        // A repeated watch would miss the values of the commands that are skipped here.
        let is_watch = matches!(command.action, Action::Watch { .. });
        let mut decision =
            if is_redelivered && (is_watch || self.sessions.has_applied(&command.client, position)) {
                Decision { outcome: Outcome::Unavailable, ..Decision::default() }
            } else {
                self.sessions.apply(&command, position)
            };
        // Its position may be from before a restart, and could not be compared with those of new values.
        if is_redelivered && !self.is_replicated && matches!(command.action, Action::Read { .. }) {
            decision.outcome = Outcome::Unavailable;
        }
        self.drop_forbidden_will(&command.client, &mut decision);
        if decision.ends_session {
            self.deletions.add(&command.client);
        }
        // After a crash, a local queue may use a sequence again, but not within one generation.
        let series = id.filter(|_| !self.is_replicated).map_or(position.series, |id| id.generation.1);
        self.pipeline.push(
            command,
            decision,
            Place { position, stamp: Position { series, ..position }, id },
            now,
        );
    }

    fn drop_forbidden_will(&self, client_id: &str, decision: &mut Decision) {
        let Some((author, will)) = decision.author.as_ref().zip(decision.message.as_ref()) else { return };
        let (hosting, user) = (self.port.broker.hosting(), &*author.user);
        if !hosting.may_publish((user, author.id, client_id), &self.vhost, (&will.exchange, &will.key)) {
            let vhost = &*self.vhost;
            tracing::warn!(target: "audit", audit = "refusal", user, vhost, client_id, "a will is discarded: its user may no longer publish it");
            decision.message = None;
        }
    }

    fn check_connections(&mut self, commands: &mut Vec<Command>, now: Time) {
        let hosting = self.port.broker.hosting();
        let missing: BTreeSet<_> = self
            .sessions
            .agents()
            .filter(|it| !hosting.has_reply_address(&token(*it, &self.vhost)))
            .collect();
        for agent in missing.intersection(&self.missing) {
            commands.extend(self.sessions.lose_agent(*agent, now));
        }
        self.missing = missing;
        for (client, epoch) in self.sessions.evicted() {
            let outcome = Outcome::Evicted { client: client.clone() };
            self.pipeline.send(epoch.agent, Answer { connection: epoch.connection, number: 0, outcome });
        }
    }
}
