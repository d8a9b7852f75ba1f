//! The owner's record of each client id, and its decision on each command.
//!
//! A decision depends only on the record and the command, so the next owner repeats it. A deadline therefore takes effect
//! through a command too.

use super::encoding::{Encoded, Trailing, encode_struct};
use super::{Action, Author, Command, Content, Epoch, Outcome, Position, Will, open_envelope};
use bytes::Bytes;
use fairlead_kernel::{MessageView, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The seconds after the loss of a node at which a will without a delay is published. Its subscribers may have to reconnect.
const AFTER_CRASH: u32 = 5;
/// The seconds after which a will that could not be retained is tried again.
const RETRY: u32 = 2;
/// The most replaced connections of one client that are told to end.
const MAX_EVICTED: usize = 16;
/// The limits on connections and queues bound the memory of wills up to this size.
const SMALL_WILL: usize = 512;
/// The most watched topics. A sender that gives up leaves its watch behind.
const MAX_WATCHED: usize = 1024;

/// The bytes with which a will counts towards the limit for large wills.
fn counted_bytes(will: Option<&Will>) -> u64 {
    will.map_or(0, |it| it.content.size().saturating_sub(SMALL_WILL) as u64)
}

fn after(time: Time, seconds: u32) -> Time {
    time.after(Duration::from_secs(seconds.into()))
}

#[derive(Debug, Default)]
struct Session {
    /// The last command that has changed the record.
    changed: Position,
    holder: Option<Epoch>,
    /// The replaced connections that have not ended.
    evicted: Vec<Epoch>,
    /// In seconds.
    expiry: u32,
    ends: Option<Time>,
    will: Option<Box<Will>>,
    will_due: Option<Time>,
    reads: Vec<String>,
    author: Trailing<Box<Author>>,
}

encode_struct!(Session: changed, holder, evicted, expiry, ends, will, will_due, reads, author);

/// Since when the stored session with this saved record has had no connection.
#[must_use]
pub fn offline_since(record: &MessageView<'_>) -> Option<Time> {
    let Session { ends, expiry, .. } = open_envelope(record)?;
    ends?.0.checked_sub(after(Time(0), expiry).0).map(Time)
}

/// What the owner has to do for a command.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Decision {
    /// The answer, unless a retained message fails.
    pub outcome: Outcome,
    /// The will or retained message to publish.
    pub message: Option<Content>,
    /// Who has left the will.
    pub author: Option<Box<Author>>,
    /// The client's new record, to be saved once the message is routed. An empty one removes the old.
    pub record: Option<Bytes>,
    /// Whether the queues of the session are to be deleted.
    pub ends_session: bool,
}

impl Session {
    fn deadline(&self) -> Option<Time> {
        self.will_due.into_iter().chain(self.ends).min()
    }

    fn epochs(&self) -> impl Iterator<Item = Epoch> {
        self.holder.iter().chain(&self.evicted).copied()
    }

    fn take_due_will(&mut self, now: Time) -> Option<Content> {
        self.will_due.take_if(|due| *due <= now).and_then(|_| self.will.take()).map(|will| will.content)
    }

    /// Begins an epoch. Returns the previous will, unless the new connection cancels it.
    fn open(&mut self, command: &Command, is_resumed: bool) -> Option<Content> {
        let is_continued = is_resumed && self.expiry > 0 && self.will_due.is_none_or(|due| command.at < due);
        self.evicted.extend(self.holder.replace(command.epoch));
        self.evicted.drain(..self.evicted.len().saturating_sub(MAX_EVICTED));
        self.reads.retain(|_| is_resumed);
        (self.ends, self.will_due) = (None, None);
        self.will.take().filter(|will| will.delay == 0 || !is_continued).map(|will| will.content)
    }

    /// Ends the current epoch. Returns its will if that is due. A will without a delay waits for `default_delay` seconds.
    fn close(&mut self, at: Time, default_delay: u32) -> Option<Content> {
        let delay = self.will.as_ref().map(|will| will.delay.min(self.expiry));
        self.will_due = delay.map(|delay| after(at, if delay == 0 { default_delay } else { delay }));
        (self.holder, self.ends) = (None, (self.expiry > 0).then(|| after(at, self.expiry)));
        self.take_due_will(at)
    }

    /// Executes a command that may change the record.
    fn apply(&mut self, command: &Command) -> Decision {
        let (mut decision, is_current) = (Decision::default(), self.holder == Some(command.epoch));
        decision.author = self.will.as_ref().and_then(|_| self.author.0.clone());
        match &command.action {
            Action::Open { will, expiry, is_resumed, is_late, author, .. }
                if !is_late || self.holder.is_none() =>
            {
                // A will must not follow the CONNACK of its successor.
                decision.message = self.open(command, *is_resumed).filter(|_| !is_late);
                decision.outcome = Outcome::Opened { reads: self.reads.clone() };
                (self.will, self.expiry, self.author) = (will.clone(), *expiry, author.clone());
            }
            Action::Close { expiry, discards_will } if is_current => {
                self.will.take_if(|_| *discards_will);
                self.expiry = expiry.unwrap_or(self.expiry);
                decision.message = self.close(command.at, 0);
            }
            Action::Lose if is_current => decision.message = self.close(command.at, AFTER_CRASH),
            Action::Close { .. } | Action::Lose => {
                self.evicted.retain(|epoch| *epoch != command.epoch);
                decision.outcome = Outcome::Superseded;
            }
            Action::Expire => {
                decision.message = self.take_due_will(command.at);
                decision.ends_session = self.ends.take_if(|ends| *ends <= command.at).is_some();
            }
            Action::Read { filters, .. } if is_current => self.reads.clone_from(filters),
            _ => decision.outcome = Outcome::Superseded,
        }
        decision
    }
}

/// The records of a virtual host. A client has one while it is connected, or its will or stored session waits.
#[derive(Debug, Default)]
pub struct Sessions {
    by_client: BTreeMap<String, Session>,
    /// The deadlines for which no command was issued yet.
    deadlines: BTreeSet<(Time, String)>,
    /// The clients that have replaced connections.
    evicting: BTreeSet<String>,
    /// The agents of all epochs, and perhaps some more.
    agents: BTreeSet<u64>,
    /// The sum of [`counted_bytes`].
    will_bytes: u64,
    /// The topics that have not changed since a sender's [`Action::Watch`]. They are not saved, so the next owner refuses
    /// those copies.
    watched: BTreeMap<String, Epoch>,
}

impl Sessions {
    fn remove(&mut self, client: &str) -> Session {
        let session = self.by_client.remove(client).unwrap_or_default();
        if let Some(deadline) = session.deadline() {
            self.deadlines.remove(&(deadline, client.to_owned()));
        }
        self.evicting.remove(client);
        self.will_bytes -= counted_bytes(session.will.as_deref());
        session
    }

    /// Returns the stored form of the record.
    fn insert(&mut self, client: &str, session: Session) -> Bytes {
        if session.deadline().is_none() && session.epochs().next().is_none() {
            return Bytes::new();
        }
        self.deadlines.extend(session.deadline().map(|deadline| (deadline, client.to_owned())));
        self.evicting.extend((!session.evicted.is_empty()).then(|| client.to_owned()));
        self.agents.extend(session.epochs().map(|epoch| epoch.agent));
        self.will_bytes += counted_bytes(session.will.as_deref());
        self.by_client.entry(client.to_owned()).or_insert(session).encode()
    }

    /// Adds a saved record, whose routing key is its client id.
    pub fn load(&mut self, record: &MessageView<'_>) {
        self.remove(record.routing_key);
        self.insert(record.routing_key, open_envelope(record).unwrap_or_default());
    }

    /// Whether the client's record already has the effect of the command at this position.
    #[must_use]
    pub fn has_applied(&self, client: &str, position: Position) -> bool {
        self.by_client.get(client).is_some_and(|it| it.changed == position || it.changed.is_after(position))
    }

    /// Whether the client is connected, or has a session that has not expired.
    #[must_use]
    pub fn has_session(&self, client: &str) -> bool {
        self.by_client.get(client).is_some_and(|it| it.holder.is_some() || it.ends.is_some())
    }

    /// Whether a will may replace that of a session.
    fn has_room(&self, session: Option<&Session>, will: &Will, limit: u64) -> bool {
        let (old, new) =
            (counted_bytes(session.and_then(|it| it.will.as_deref())), counted_bytes(Some(will)));
        new <= old || self.will_bytes - old + new <= limit
    }

    /// Decides on the next command of the inbox.
    pub fn apply(&mut self, command: &Command, position: Position) -> Decision {
        let decision = self.decide(command, position);
        if let Some(value) = decision.message.as_ref().filter(|it| it.retain) {
            self.watched.remove(&value.key);
        }
        decision
    }

    fn decide(&mut self, command: &Command, position: Position) -> Decision {
        let session = self.by_client.get(&command.client);
        let outcome = match &command.action {
            Action::Retain { is_fenced: true, .. }
                if session.and_then(|it| it.holder) != Some(command.epoch) =>
            {
                Outcome::Superseded
            }
            Action::Watch { key } => {
                if self.watched.len() >= MAX_WATCHED {
                    self.watched.clear();
                }
                self.watched.insert(key.clone(), command.epoch);
                Outcome::Done
            }
            Action::Copy { content } if self.watched.get(&content.key) != Some(&command.epoch) => {
                Outcome::Superseded
            }
            Action::Retain { content, .. } | Action::Copy { content } => {
                return Decision { message: Some(content.clone()), ..Decision::default() };
            }
            Action::Open { will: Some(will), will_bytes, .. }
                if !self.has_room(session, will, *will_bytes) =>
            {
                Outcome::Full
            }
            Action::Inspect => Outcome::Inspected {
                will_key: session.and_then(|it| Some(it.will.as_ref()?.content.key.clone())),
            },
            Action::Read { is_stored: false, .. } => Outcome::Done,
            _ => {
                let mut session = Session { changed: position, ..self.remove(&command.client) };
                let decision = session.apply(command);
                return Decision { record: Some(self.insert(&command.client, session)), ..decision };
            }
        };
        Decision { outcome, ..Decision::default() }
    }

    /// Takes back a will that could not be retained, and returns the new record. The client must not have connected since.
    pub fn postpone(&mut self, client: &str, content: Content, position: Position, now: Time) -> Bytes {
        let (will, will_due) = (Some(Box::new(Will { delay: 0, content })), Some(after(now, RETRY)));
        let session = Session { changed: position, will, will_due, ..self.remove(client) };
        self.insert(client, session)
    }

    /// When [`Sessions::pop_due`] has its next command.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Time> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// The command for a deadline that has passed.
    pub fn pop_due(&mut self, now: Time) -> Option<Command> {
        self.next_deadline().filter(|deadline| *deadline <= now)?;
        let (_, client) = self.deadlines.pop_first()?;
        Some(Command { client, epoch: Epoch::default(), number: 0, at: now, action: Action::Expire })
    }

    /// The agents that may have connections.
    pub fn agents(&self) -> impl Iterator<Item = u64> {
        self.agents.iter().copied()
    }

    /// The commands that end the epochs of an agent that has stopped.
    pub fn lose_agent(&mut self, agent: u64, now: Time) -> impl Iterator<Item = Command> {
        self.agents.remove(&agent);
        self.by_client.iter().flat_map(move |(client, session)| {
            let lost = session.epochs().filter(move |epoch| epoch.agent == agent);
            lost.map(move |epoch| Command {
                client: client.clone(),
                epoch,
                number: 0,
                at: now,
                action: Action::Lose,
            })
        })
    }

    /// The replaced connections that have not ended, with their client ids.
    pub fn evicted(&self) -> impl Iterator<Item = (&String, Epoch)> {
        let sessions = self.evicting.iter().filter_map(|client| self.by_client.get_key_value(client));
        sessions.flat_map(|(client, session)| session.evicted.iter().map(move |epoch| (client, *epoch)))
    }
}
