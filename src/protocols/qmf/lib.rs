//! Management inside AMQP 0-10: the QMF agent, which the qpid tools and consoles talk to.
//!
//! Requests are messages to `qmf.default.direct` with the key `broker` or the agent's name, or to
//! `qpid.management` in QMF version 1. They reach the agent's inbox, which the engine keeps bounded. One task
//! answers them in order, by publishing to the address that the request names.
//!
//! The agent also publishes unsolicited messages, but only if a queue is bound to receive them: [`events`]
//! publishes broker events, on the thread that raises them, and [`publications`] publishes the state of all
//! objects at an interval.
//!
//! The agent has the permissions of the requesting client. It declares, binds and deletes through a
//! connection of the engine. It serves only the default virtual host, and neither shows nor changes objects
//! of other virtual hosts.
//!
//! - `encode`: writes AMQP maps and lists.
//! - `federation`: the links and routes of `qpid-route`.
//! - `message`: requests and responses, independent of the protocol.
//! - `methods`: the methods that consoles call.
//! - `objects`: finds the objects that consoles see; `values` writes their properties.
//! - `queries`: answers queries for objects and classes.
//! - `qmf1`: the binary form of QMF version 1.
//! - `schema`: the classes and events, read from `schema.txt`.

mod encode;
mod events;
mod federation;
mod message;
mod methods;
mod objects;
mod publications;
mod qmf1;
mod queries;
mod schema;
mod values;

use encode::map_body;
use fairlead_bridge::Bridges;
use fairlead_engine::auth::needs::Right;
use fairlead_engine::counters::Counter;
use fairlead_engine::{Broker, Connection};
use fairlead_kernel::message::Message;
use fairlead_kernel::session::{Event, Reply};
use fairlead_kernel::{Refusal, SessionId, Time};
use federation::Federation;
use message::{Outgoing, ReplyTo, Request};
use publications::Publications;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// The exchange for requests.
const DIRECT_EXCHANGE: &str = "qmf.default.direct";
/// The exchange for events and for the search for agents.
const TOPIC_EXCHANGE: &str = "qmf.default.topic";
/// The exchange of QMF version 1.
const QMF1_EXCHANGE: &str = "qpid.management";
/// How long an answer waits in a queue, in milliseconds.
const ANSWER_LIVES: u64 = 600_000;
/// The session of the agent's own connection.
const SESSION: SessionId = SessionId(1);

/// Facts about the process and its machine that the agent publishes.
#[derive(Clone, Debug, Default)]
pub struct Node {
    /// Identifies this run of this broker.
    pub system_id: [u8; 16],
    /// The name of the operating system.
    pub os_name: String,
    /// The host name.
    pub host: String,
    /// The release of the operating system.
    pub release: String,
    /// The version of the operating system.
    pub os_version: String,
    /// The architecture of the machine.
    pub machine: String,
    /// The AMQP port.
    pub port: u16,
    /// The number of threads that serve connections.
    pub threads: u64,
    /// The folder where durable objects and messages are stored.
    pub data_dir: String,
    /// How often the agent publishes the state of all objects, in whole seconds. Zero means never.
    pub publish_interval: Duration,
}

/// Reads and sets the log level for consoles.
pub trait LogLevels: Send + Sync {
    /// The current log level.
    fn level(&self) -> String;
    /// Changes the log level.
    ///
    /// # Errors
    /// The text is no log level; the error says why.
    fn set_level(&self, level: &str) -> Result<(), String>;
}

/// Everything that is needed to answer requests and publish events.
pub struct Agent {
    logging: Arc<dyn LogLevels>,
    broker: Arc<Broker>,
    federation: Federation,
    vhost: Arc<str>,
    node: Node,
    /// `apache.org:qpidd:` and the system's id, which is the name that consoles look for.
    name: String,
    /// The start of the process, in nanoseconds since the Unix epoch.
    started: u64,
    /// Set when a queue was bound for objects and has not received them yet.
    new_subscribers: Arc<AtomicBool>,
}

impl Agent {
    fn new(
        broker: Arc<Broker>,
        bridges: &Arc<Bridges>,
        vhost: &str,
        node: Node,
        logging: Arc<dyn LogLevels>,
    ) -> Agent {
        let name = format!("apache.org:qpidd:{}", hyphenated(node.system_id));
        let started = broker.clock().started().0;
        Agent {
            logging,
            broker,
            federation: Federation::new(bridges, vhost),
            vhost: vhost.into(),
            node,
            name,
            started,
            new_subscribers: Arc::default(),
        }
    }

    /// The system's id as text.
    fn system_id_text(&self) -> String {
        hyphenated(self.node.system_id)
    }

    /// The agent's name in the form that routing keys need.
    fn name_in_keys(&self) -> String {
        self.name.replace('.', "_").replace(':', ".")
    }

    fn now(&self) -> Time {
        self.broker.clock().now()
    }

    /// Publishes an answer or an indication.
    fn send(&self, outgoing: Outgoing<'_>) {
        let message = outgoing.into_message();
        if self.broker.publish_own(&self.vhost, &message, Some(ANSWER_LIVES), self.now()) == 0 {
            let (exchange, key) = (&*message.exchange, &*message.routing_key);
            tracing::debug!(exchange, key, "a management response could not be routed to a queue");
        }
    }

    /// Answers a request of QMF version 2.
    fn answer(&self, to: &ReplyTo, opcode: &str, body: Vec<u8>) {
        self.send(Outgoing {
            exchange: &to.exchange,
            key: &to.key,
            correlation_id: to.correlation_id.as_deref(),
            opcode,
            agent: "broker",
            method: "response",
            content_type: message::MAP,
            body,
            ..Outgoing::default()
        });
    }

    /// Describes the agent itself.
    fn about_itself(&self) -> Vec<u8> {
        let now = self.now().0;
        map_body(|map| {
            map.map("_values", |map| {
                map.text("_vendor", "apache.org");
                map.text("_product", "qpidd");
                map.text("_instance", &self.system_id_text());
                map.text("_name", &self.name);
                map.number("_timestamp", now);
                map.number32("_heartbeat_interval", self.node.publish_interval.as_secs());
                map.number32("_epoch", 1);
            });
        })
    }
}

/// Formats a UUID. RFC 9562, clause 4.
fn hyphenated(id: [u8; 16]) -> String {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    [&id[..4], &id[4..6], &id[6..8], &id[8..10], &id[10..]].map(hex).join("-")
}

/// Whether a message with this exchange and key is for the agent.
fn is_addressed(exchange: &str, key: &str) -> bool {
    match exchange {
        DIRECT_EXCHANGE => key == "broker" || key.starts_with("apache.org:qpidd:"),
        TOPIC_EXCHANGE => key == "console.request.agent_locate",
        QMF1_EXCHANGE => key == "broker" || key.starts_with("agent.1.0") || key.starts_with("schema."),
        _ => false,
    }
}

/// Starts publishing events. Returns the task that answers requests and publishes the state of objects; it is
/// to be polled as long as the broker lives.
///
/// # Errors
/// The virtual host does not exist, or has an agent already.
pub fn start(
    (broker, bridges): (&Arc<Broker>, &Arc<Bridges>),
    vhost: &str,
    node: Node,
    logging: Arc<dyn LogLevels>,
) -> Result<impl Future<Output = ()> + Send + 'static, Refusal> {
    let connection = broker.open_inner(vhost, is_addressed)?;
    let agent = Arc::new(Agent::new(Arc::clone(broker), bridges, vhost, node, logging));
    // Opening the connection above fails for a second agent, so no other event sink is set.
    let _ = broker.set_event_sink(Arc::new(events::EventPublisher::new(&agent)));
    let publications = Publications::new(Arc::clone(&agent));
    let requests = AgentTask { agent, connection, waiting: VecDeque::new() };
    Ok(async {
        tokio::join!(requests.run(), publications.run());
    })
}

/// The task that answers requests.
struct AgentTask {
    agent: Arc<Agent>,
    connection: Connection,
    /// Requests that wait for an answer.
    waiting: VecDeque<Arc<Message>>,
}

impl AgentTask {
    async fn run(mut self) {
        loop {
            let request = self.next().await;
            let request = Request::of(&request, self.agent.broker.readers());
            self.connection.act_for(request.from);
            self.agent.broker.figures_caught_up().await;
            self.handle(request).await;
            // Many requests of one console must not keep other connections waiting.
            tokio::task::yield_now().await;
        }
    }

    /// Waits for the next request.
    async fn next(&mut self) -> Arc<Message> {
        loop {
            if let Some(message) = self.waiting.pop_front() {
                return message;
            }
            self.connection.delivered(self.agent.now());
            self.filled().await;
            while self.take().is_some() {}
        }
    }

    async fn filled(&mut self) {
        let connection = &self.connection;
        poll_fn(|context| connection.poll_filled(context)).await;
    }

    /// Moves received requests to `waiting`. Returns an event if one comes before them.
    fn take(&mut self) -> Option<Event> {
        if let Some(event) = self.connection.next_event() {
            return Some(event);
        }
        let waiting = &mut self.waiting;
        self.connection.walk_deliveries(|delivery| {
            waiting.push_back(delivery.message.to_shared());
            ControlFlow::Continue(())
        });
        self.connection.next_event()
    }

    /// Has the engine carry out a request, and waits until it is done, and on disk if necessary.
    async fn ask(&mut self, request: fairlead_kernel::session::Request) -> Result<Reply, Refusal> {
        let mut event = self.connection.execute(SESSION, request, self.agent.now());
        loop {
            if let Some(Event::Reply { result, .. }) = event {
                return result;
            }
            self.filled().await;
            event = self.take();
        }
    }

    async fn handle(&mut self, request: Request) {
        // Otherwise a client could have the agent publish where the client may not.
        if let Some(to) =
            request.reply_to.as_ref().filter(|to| ![DIRECT_EXCHANGE, TOPIC_EXCHANGE].contains(&&*to.exchange))
            && let Err(refusal) =
                self.connection.caller().permit(&[Right::Write.topic(&to.exchange, &to.key)])
        {
            return self.agent.refuse(None, &refusal.into());
        }
        match (request.opcode.as_str(), &request.reply_to) {
            ("", Some(to)) => self.handle_qmf1(&request, to).await,
            ("_query_request", Some(to)) => self.agent.query(&request, to).await,
            ("_method_request", to) => self.method(&request, to.as_ref()).await,
            ("_agent_locate_request", Some(to)) => {
                self.agent.answer(to, "_agent_locate_response", self.agent.about_itself());
            }
            // This is an answer to somebody else, a question without an address for the answer, or an opcode
            // of later versions.
            (opcode, _) => {
                return tracing::debug!(opcode, "ignoring a management message that is not a request");
            }
        }
        self.agent.broker.counters().add(Counter::ManagementRequests, 1);
    }
}
