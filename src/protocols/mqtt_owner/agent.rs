//! Passes the commands of this node's connections to the inbox, and the owner's answers back.
//!
//! The answers arrive at a direct reply address. It ends with the node's incarnation, which tells the owner that the agent's
//! connections are lost.

use crate::Submissions;
use crate::port::{Input, Port};
use fairlead_adapter::Fate;
use fairlead_kernel::session::{Event, Request};
use fairlead_kernel::{ConnectionId, ConsumerId, SessionId, Time};
use fairlead_mqtt::owner::{Action, Answer, Command, Encoded, INBOX, Outcome, envelope, open_envelope};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

const RETRY: Duration = Duration::from_secs(1);
/// With this many commands that are not stored, the agent takes only those that end an epoch.
const MAX_PENDING: usize = 65_536;

/// The token of an agent's reply address.
pub(crate) fn token(agent: u64, vhost: &str) -> String {
    format!("mqtt.{agent:x}.{:x}", xxh3_64(vhost.as_bytes()))
}

fn pass_on(submissions: &Submissions, answers: impl IntoIterator<Item = Answer>) {
    let broker = &submissions.broker;
    let mut by_connection = BTreeMap::<ConnectionId, Vec<Answer>>::new();
    for answer in answers.into_iter().filter_map(|it| submissions.answer_request(it)) {
        match answer.outcome {
            Outcome::Evicted { client } => {
                broker.hosting().notify(answer.connection, Event::NameLost { name: client })
            }
            _ => by_connection.entry(answer.connection).or_default().push(answer),
        }
    }
    for (connection, answers) in by_connection {
        let message = envelope("", &answers.encode(), false).message;
        broker.hosting().notify(connection, Event::Returned { session: SessionId(0), message });
    }
}

pub(crate) fn refuse(submissions: &Submissions, command: &Command) {
    pass_on(submissions, command.answer(Outcome::Unavailable));
}

fn is_close(command: &Command) -> bool {
    matches!(command.action, Action::Close { .. })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Address {
    Missing,
    Requested,
    Known,
}

pub(crate) struct Agent {
    port: Port<Command>,
    submissions: Arc<Submissions>,
    token: String,
    address: Address,
    waiting: Vec<Command>,
    /// The ends of epochs that the inbox has not taken.
    retries: Vec<Command>,
    retry_at: Time,
    /// The connections whose epochs may have begun.
    opened: BTreeSet<ConnectionId>,
    /// The commands that may not be durable yet. A local inbox delivers them earlier, so their answers wait here.
    unconfirmed: BTreeMap<(ConnectionId, u64), Option<Answer>>,
}

impl Agent {
    pub(crate) fn new(submissions: &Arc<Submissions>, vhost: &str, id: u64, now: Time) -> Option<Agent> {
        Some(Agent {
            port: Port::open(&submissions.broker, vhost, now)?,
            submissions: Arc::clone(submissions),
            token: token(id, vhost),
            address: Address::Missing,
            waiting: Vec::new(),
            retries: Vec::new(),
            retry_at: now,
            opened: BTreeSet::new(),
            unconfirmed: BTreeMap::new(),
        })
    }

    pub(crate) fn has_host(&self) -> bool {
        self.port.has_host()
    }

    pub(crate) fn has_input(&self, context: &mut Context<'_>) -> bool {
        self.port.has_input(context)
    }

    pub(crate) fn submit(&mut self, command: Command) {
        let pending = self.waiting.len() + self.retries.len() + self.port.unconfirmed();
        let is_taken = match command.action {
            Action::Close { .. } => self.opened.remove(&command.epoch.connection),
            _ if pending >= MAX_PENDING || self.port.broker.hosting().is_cut_off() => false,
            Action::Open { .. } => self.opened.insert(command.epoch.connection),
            _ => true,
        };
        if is_taken { self.waiting.push(command) } else { refuse(&self.submissions, &command) }
    }

    pub(crate) fn work(&mut self, may_publish: bool, now: Time) {
        self.receive(now);
        if !may_publish {
            return;
        }
        if self.retry_at <= now {
            self.retry_at = now.after(RETRY);
            self.waiting.splice(..0, std::mem::take(&mut self.retries));
            if self.address == Address::Missing {
                self.address = Address::Requested;
                let (token, tag) = (self.token.clone(), String::new());
                self.port.request(Request::SubscribeReplies { consumer: ConsumerId(1), token, tag }, now);
            }
        }
        if self.address == Address::Known {
            let commands = std::mem::take(&mut self.waiting);
            self.unconfirmed.extend(
                commands
                    .iter()
                    .filter(|it| it.number != 0)
                    .map(|it| ((it.epoch.connection, it.number), None)),
            );
            self.port.publish(Some(INBOX), commands.into_iter().map(|it| (it.to_publish(), it)), now);
        }
    }

    fn receive(&mut self, now: Time) {
        let mut answers = Vec::new();
        let inputs = self.port.receive(|delivery| {
            for answer in open_envelope::<Vec<Answer>>(&delivery.message).unwrap_or_default() {
                match self.unconfirmed.get_mut(&(answer.connection, answer.number)) {
                    Some(held) => _ = held.get_or_insert(answer),
                    None => answers.push(answer),
                }
            }
        });
        self.port.return_credit(now);
        for input in inputs {
            match input {
                Input::Reply(Ok(_)) => self.address = Address::Known,
                Input::Reply(Err(_)) | Input::Interrupted => self.address = Address::Missing,
                Input::Fate(command, fate) => {
                    let held = self.unconfirmed.remove(&(command.epoch.connection, command.number)).flatten();
                    answers.extend(if fate == Fate::Accepted {
                        held
                    } else {
                        command.answer(Outcome::Unavailable)
                    });
                    // Only this command is harmless if it arrives twice.
                    if fate.is_failure() && is_close(&command) {
                        self.retries.push(Command { number: 0, ..command });
                    }
                }
            }
        }
        pass_on(&self.submissions, answers);
    }
}
