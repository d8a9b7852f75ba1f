//! Carries out decisions. Each command passes these stages, and no command enters a stage before an earlier one:
//!
//! 1. Its message is stored, if it is retained.
//! 2. The message is routed. The command is answered when that is confirmed, even before earlier ones of other clients.
//! 3. The client's record is saved.
//! 4. The command is acknowledged.
//!
//! Every write has the command's ordered origin id. A queue therefore drops a repetition by the next owner, and a late write
//! of the previous one.

use crate::agent::token;
use crate::port::Port;
use bytes::Bytes;
use fairlead_adapter::Fate;
use fairlead_engine::{Broker, LogLimit, REPLY_PREFIX};
use fairlead_kernel::queue::{OriginId, Source};
use fairlead_kernel::session::OwnedPublish;
use fairlead_kernel::{Overlay, Time};
use fairlead_mqtt::owner::{
    Action, Answer, Command, Content, Decision, Encoded, Outcome, Position, RETAINED, SESSIONS, Sessions,
    envelope,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

/// After this time without a confirm, a message counts as refused. One subscriber's queue must not stop the owner.
const ROUTING_TIMEOUT: Duration = Duration::from_secs(20);
/// An answer is compared with this many messages that are on their way, and waits for all earlier ones.
const MAX_COMPARED: usize = 1024;
/// While this many bytes of messages wait to be routed, further commands stay in the inbox.
const MAX_WAITING_BYTES: usize = 4 << 20;
/// The most answers in one message.
const ANSWERS: usize = 1024;

/// The purpose of a publish, with the number of its job.
#[derive(Clone, Copy)]
pub(crate) enum Write {
    Store(u64),
    Route(u64),
    Save(u64),
    Answers,
    Command,
}

/// Where a command is in the inbox.
#[derive(Clone, Copy, Default)]
pub(crate) struct Place {
    /// For the client's record.
    pub(crate) position: Position,
    /// For retained values and their readers.
    pub(crate) stamp: Position,
    pub(crate) id: Option<OriginId>,
}

impl Place {
    fn mark(self, mut publish: OwnedPublish) -> OwnedPublish {
        Arc::make_mut(&mut publish.message).overlay = self.id.map(Overlay::of_origin);
        publish
    }
}

#[derive(Default)]
struct Job {
    place: Place,
    client: String,
    /// The answer and its agent.
    answer: Option<(u64, Answer)>,
    message: Option<Content>,
    /// The failure of a will is not that of its command.
    is_will: bool,
    /// Whether the message is routed even if it cannot be retained, because its publisher may never learn of a refusal.
    is_final: bool,
    /// Whether the message has had a delay. It was confirmed long ago, so the queues of subscribers must not refuse it.
    is_delayed: bool,
    /// Whether the message is only stored.
    is_copy: bool,
    /// What has become of the message.
    result: Outcome,
    record: Option<Bytes>,
    /// Whether the job waits for the confirm of its stored message or its record.
    is_writing: bool,
    routing_ends: Time,
    /// The answer waits until the messages of all jobs below this number are routed.
    follows: u64,
}

#[derive(Default)]
pub(crate) struct Pipeline {
    vhost: Arc<str>,
    jobs: VecDeque<Job>,
    /// The numbers of the first job, and of the next ones to be routed and to be saved.
    first: u64,
    to_route: u64,
    to_save: u64,
    /// The bytes of all [`Job::message`]s.
    waiting_bytes: usize,
    /// The next batch for the retained messages. If it overtook a write that has failed, the queue would drop the next owner's
    /// repetition of that write as late. It therefore waits for the previous batch, and for the end of the jobs that have failed.
    stores: Vec<(OwnedPublish, Write)>,
    unconfirmed_stores: usize,
    /// The last job that could not reach the retained messages.
    last_failed: Option<u64>,
    /// The jobs whose messages are not confirmed yet, with their routing keys.
    unrouted: BTreeMap<u64, String>,
    /// The jobs that may be answered, by [`Job::follows`].
    answerable: BTreeSet<(u64, u64)>,
    /// Each client's last unfinished job that has opened an epoch.
    openings: BTreeMap<String, u64>,
    last_opening: Option<u64>,
    /// The jobs whose records lack the postponed will of their client. The record with that will has their effects too.
    outdated: BTreeMap<String, Range<u64>>,
    /// By agent.
    answers: BTreeMap<u64, Vec<Answer>>,
    warnings: LogLimit,
}

impl Pipeline {
    pub(crate) fn new(vhost: &Arc<str>) -> Pipeline {
        Pipeline { vhost: Arc::clone(vhost), ..Pipeline::default() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.waiting_bytes >= MAX_WAITING_BYTES
    }

    fn index(&self, number: u64) -> usize {
        (number - self.first) as usize
    }

    fn job(&mut self, number: u64) -> &mut Job {
        let index = self.index(number);
        &mut self.jobs[index]
    }

    /// Adds a delivery that only has to be acknowledged.
    pub(crate) fn skip(&mut self) {
        self.jobs.push_back(Job::default());
    }

    pub(crate) fn send(&mut self, agent: u64, answer: Answer) {
        self.answers.entry(agent).or_default().push(answer);
    }

    pub(crate) fn push(&mut self, command: Command, decision: Decision, place: Place, now: Time) {
        let (Decision { mut outcome, message, record, .. }, number) =
            (decision, self.first + self.jobs.len() as u64);
        match (&command.action, &outcome) {
            (Action::Read { .. }, Outcome::Done) => outcome = Outcome::Routed { up_to: place.stamp },
            (_, Outcome::Opened { .. }) => {
                self.openings.insert(command.client.clone(), number);
                self.last_opening = Some(number);
            }
            _ => {}
        }
        let is_copy = matches!(command.action, Action::Copy { .. });
        let is_will = !is_copy && !matches!(command.action, Action::Retain { .. });
        let is_final = !matches!(command.action, Action::Retain { is_fenced: true, .. });
        let is_delayed = matches!(command.action, Action::Retain { .. }) && command.number == 0;
        let follows = if is_will && command.number != 0 { self.predecessors(&command) } else { 0 };
        match &message {
            Some(content) => drop(self.unrouted.insert(number, content.key.clone())),
            None => drop(self.answerable.insert((follows, number))),
        }
        self.waiting_bytes += message.as_ref().map_or(0, Content::size);
        // A reader skips a value with a later position, because it expects the value as a live message.
        let position = (!is_copy).then_some(place.stamp);
        let stored = message.as_ref().filter(|it| it.retain).and_then(|it| it.to_value(position, now));
        let (answer, is_writing) =
            (command.answer(outcome).map(|answer| (command.epoch.agent, answer)), stored.is_some());
        self.stores.extend(stored.map(|publish| (place.mark(publish), Write::Store(number))));
        self.jobs.push_back(Job {
            place,
            client: command.client,
            answer,
            message,
            is_will,
            is_final,
            is_delayed,
            is_copy,
            record,
            is_writing,
            follows,
            ..Job::default()
        });
    }

    /// See [`Job::follows`].
    fn predecessors(&self, command: &Command) -> u64 {
        let last = self.unrouted.iter().rev().enumerate().find(|(compared, (number, key))| {
            *compared == MAX_COMPARED || command.follows(&self.jobs[self.index(**number)].client, key)
        });
        last.map_or(0, |(_, (number, _))| number + 1)
    }

    /// Notes the fate of a publish. Fails if the owner's own state may be lost.
    pub(crate) fn conclude(&mut self, write: Write, fate: &Fate, broker: &Broker) -> Result<(), String> {
        match (write, fate) {
            (Write::Store(number), _) => {
                let size = self.job(number).message.as_ref().map_or(0, |it| it.payload.len() as u64);
                self.job(number).is_writing = false;
                self.unconfirmed_stores -= 1;
                // A queue that an operator has just deleted counts as deleted after the message.
                if fate.is_failure() && is_store_full(broker, &self.vhost, size) {
                    self.job(number).result = Outcome::Full;
                } else if fate.is_failure() {
                    self.job(number).result = Outcome::Unavailable;
                    self.last_failed = self.last_failed.max(Some(number));
                }
            }
            (Write::Route(number), Fate::Accepted) => self.end_routing(number, Outcome::Done),
            (Write::Route(number), Fate::Unroutable) => self.end_routing(number, Outcome::Unroutable),
            (Write::Route(number), _) => self.end_routing(number, Outcome::Nacked),
            (Write::Save(number), Fate::Accepted) => self.job(number).is_writing = false,
            // The connections of a lost answer time out.
            (Write::Command, Fate::Accepted) | (Write::Answers, _) => {}
            (Write::Save(_) | Write::Command, _) => {
                return Err("a record or command was not stored".to_owned());
            }
        }
        Ok(())
    }

    fn end_routing(&mut self, number: u64, result: Outcome) {
        if self.unrouted.remove(&number).is_some() {
            let job = self.job(number);
            if let Some((_, answer)) = job.answer.as_mut().filter(|_| !job.is_will) {
                answer.outcome = if job.result == Outcome::Done { result } else { job.result.clone() };
            }
            let follows = job.follows;
            self.answerable.insert((follows, number));
        }
    }

    /// Moves all jobs as far as they can go.
    pub(crate) fn advance(
        &mut self,
        port: &mut Port<Write>,
        sessions: &mut Sessions,
        context: &mut Context<'_>,
        now: Time,
    ) {
        // The will that an opening publishes is part of its own job.
        let is_awaited = self.last_opening >= Some(self.to_route);
        let (mut routes, room) = (Vec::new(), port.routing_room(is_awaited, context));
        while self
            .jobs
            .get(self.index(self.to_route))
            .is_some_and(|job| !job.is_writing && (routes.len() < room || job.message.is_none()))
        {
            let number = self.to_route;
            let source = if self.job(number).is_delayed { Source::ReleasedDelay } else { Source::Client };
            routes.extend(
                self.begin_routing(number, sessions, now).map(|it| (source, it, Write::Route(number))),
            );
            self.to_route += 1;
        }
        if room > 0 && routes.len() == room {
            context.waker().wake_by_ref();
        }
        port.route(routes, now);
        while let Some((&number, _)) = self.unrouted.range(..self.to_route).next()
            && self.job(number).routing_ends <= now
        {
            self.end_routing(number, Outcome::Nacked);
        }
        let routed = self.unrouted.first_key_value().map_or(self.to_route, |(number, _)| *number);
        self.answer(routed, port, now);
        self.save(routed, port, now);
        if self.unconfirmed_stores == 0 && self.last_failed < Some(self.first) {
            self.unconfirmed_stores = self.stores.len();
            port.publish(Some(RETAINED), std::mem::take(&mut self.stores), now);
        }
    }

    /// The publish for the subscribers, after the attempt to store the job's message.
    fn begin_routing(&mut self, number: u64, sessions: &mut Sessions, now: Time) -> Option<OwnedPublish> {
        let (index, end) = (self.index(number), self.first + self.jobs.len() as u64);
        let job = &mut self.jobs[index];
        let (content, result) = (job.message.take()?, job.result.clone());
        self.waiting_bytes -= content.size();
        if job.is_copy {
            self.end_routing(number, Outcome::Done);
            return None;
        }
        job.routing_ends = now.after(ROUTING_TIMEOUT);
        let publish = match result {
            Outcome::Done => content.to_publish(now),
            _ if !job.is_final => None,
            Outcome::Unavailable
                if job.is_will && self.openings.get(&job.client).is_none_or(|opening| *opening < number) =>
            {
                job.record = Some(sessions.postpone(&job.client, content, job.place.position, now));
                self.outdated.insert(job.client.clone(), number + 1..end);
                None
            }
            _ => {
                let cause = if result == Outcome::Full {
                    "has reached mqtt.retained_bytes"
                } else {
                    "is unavailable"
                };
                if let Some(withheld) = self.warnings.pass(now) {
                    let (vhost, client_id) = (&*self.vhost, &*job.client);
                    let kind = if job.is_will { "will" } else { "message" };
                    tracing::warn!(
                        vhost,
                        client_id,
                        withheld,
                        "the {kind} is only sent to current subscribers: queue '{RETAINED}' {cause}"
                    );
                }
                content.to_publish(now)
            }
        };
        let publish = publish.map(|publish| job.place.mark(publish));
        if publish.is_none() {
            self.end_routing(number, Outcome::Unavailable);
        }
        publish
    }

    /// Sends the answers that follow only jobs below `routed`.
    fn answer(&mut self, routed: u64, port: &mut Port<Write>, now: Time) {
        let later = self.answerable.split_off(&(routed + 1, 0));
        for (_, number) in std::mem::replace(&mut self.answerable, later) {
            if let Some((agent, answer)) = self.job(number).answer.take() {
                self.send(agent, answer);
            }
        }
        for (agent, answers) in std::mem::take(&mut self.answers) {
            let token = token(agent, &self.vhost);
            if port.broker.hosting().has_reply_address(&token) {
                let address = format!("{REPLY_PREFIX}{token}");
                let messages = answers
                    .chunks(ANSWERS)
                    .map(|some| (envelope(&address, &some.to_vec().encode(), false), Write::Answers));
                port.publish(None, messages, now);
            }
        }
    }

    /// Saves the records of the jobs below `routed`, and acknowledges those whose records are confirmed.
    fn save(&mut self, routed: u64, port: &mut Port<Write>, now: Time) {
        let mut records = Vec::new();
        for number in std::mem::replace(&mut self.to_save, routed)..routed {
            let index = self.index(number);
            let job = &mut self.jobs[index];
            if let Some(record) = job.record.take()
                && self.outdated.get(&job.client).is_none_or(|jobs| !jobs.contains(&number))
            {
                job.is_writing = true;
                records.push((job.place.mark(envelope(&job.client, &record, true)), Write::Save(number)));
            }
        }
        self.outdated.retain(|_, jobs| jobs.end > routed);
        port.publish(Some(SESSIONS), records, now);
        let before = self.first;
        while self.first < self.to_save
            && let Some(job) = self.jobs.pop_front_if(|job| !job.is_writing)
        {
            if self.openings.get(&job.client) == Some(&self.first) {
                self.openings.remove(&job.client);
            }
            self.first += 1;
        }
        port.acknowledge((self.first - before) as usize, now);
        if self.jobs.is_empty() {
            self.jobs.shrink_to(1024);
        }
    }
}

/// Whether the limit explains why a retained message of this size was refused. The statistics of another node are not current.
fn is_store_full(broker: &Broker, vhost: &str, size: u64) -> bool {
    broker.hosting().reaches(vhost, RETAINED)
        && (broker.bridging().node_of(vhost, RETAINED) == Some(None)
            || broker.bridging().limits_and_depth(vhost, RETAINED).is_some_and(|(limit, depth)| {
                depth.bytes + size >= limit.bytes / 2 || depth.messages >= limit.messages / 2
            }))
}
