//! A simple model of a queue, written without regard for speed. Tests compare the real queue with it.

pub(crate) mod against_model;
pub(crate) mod anything;
mod delays;
pub(crate) mod harness;
pub(crate) mod late;
pub(crate) mod orders;
mod pairs;
mod priorities;
mod snapshot;
mod stored;

use crate::ids::Time;
use crate::message::DeathReason;
use crate::queue::tests::model::harness::START;
use crate::session::Outcome;
use crate::settings::{Limits, Order, Overflow, QueueSettings};
use std::collections::{BTreeMap, VecDeque};

#[derive(Clone, Debug)]
struct Item {
    sequence: u64,
    body: String,
    expires: u64,
    level: u8,
    count: u32,
    redelivered: bool,
}

#[derive(Debug)]
struct Consumer {
    priority: i32,
    acknowledge: bool,
    credit: Option<u32>,
}

/// A delivery: sequence, body, redelivered, failed deliveries.
pub(super) type Given = (u64, String, bool, u32);

/// The result of one step.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Outcomes {
    pub(super) deliveries: BTreeMap<u32, Vec<Given>>,
    pub(super) got: Option<(Given, u64)>,
    pub(super) refused: Vec<u32>,
    pub(super) dead: Vec<(String, DeathReason)>,
    pub(super) purged: u64,
}

/// The model of a queue.
#[derive(Debug, Default)]
pub(super) struct Model {
    pub(super) now: Time,
    limits: Limits,
    levels: u16,
    /// This is subtracted from a priority to get its level.
    lowest: u8,
    /// For fairshare: how many messages each level may deliver in a row.
    shares: Vec<u32>,
    /// The level that has its turn, and how many messages it has delivered.
    turn: (u8, u32),
    next: u64,
    /// The next sequence when the time to live came into force, and that time.
    backlog: (u64, Time),
    ready: Vec<Item>,
    held: Vec<(Option<u32>, Item)>,
    leaving: Vec<Item>,
    consumers: BTreeMap<u32, Consumer>,
    /// The consumers of each priority, in the order of their turns.
    rings: BTreeMap<i32, VecDeque<u32>>,
    pub(super) outcomes: Outcomes,
}

impl Model {
    pub(super) fn new(settings: &QueueSettings) -> Self {
        let levels = if let Order::Priority { levels } = settings.order { levels } else { 1 };
        let extensions = settings.extensions.as_deref().cloned().unwrap_or_default();
        let centred = extensions.centred_levels && levels > 1;
        let half = levels.div_ceil(2);
        Model {
            now: START,
            limits: settings.limits.clone(),
            levels,
            lowest: if centred { 5 - u8::try_from(half.min(5)).expect("few levels") } else { 0 },
            shares: extensions.fairshare,
            turn: (u8::try_from(levels - 1).expect("few levels"), 0),
            next: 1,
            ..Model::default()
        }
    }

    pub(super) fn ready(&self) -> (u64, u64) {
        (self.ready.len() as u64, self.ready.iter().map(|item| item.body.len() as u64).sum())
    }

    pub(super) fn unsettled(&self) -> (u64, u64) {
        (self.held.len() as u64, self.held.iter().map(|(_, item)| item.body.len() as u64).sum())
    }

    pub(super) fn leaving(&self) -> u64 {
        self.leaving.len() as u64
    }

    /// Consumer and sequence of each held message.
    pub(super) fn held(&self) -> Vec<(Option<u32>, u64)> {
        self.held.iter().map(|(consumer, item)| (*consumer, item.sequence)).collect()
    }

    pub(super) fn consumers(&self) -> Vec<u32> {
        self.consumers.keys().copied().collect()
    }

    pub(super) fn publish(&mut self, messages: &[(String, Option<u64>, u8)]) {
        let refuses = (self.limits.max_messages.is_some() || self.limits.max_bytes.is_some())
            && matches!(self.limits.overflow, Some(Overflow::Reject | Overflow::RejectDeadLetter));
        let mut from = 0;
        while from < messages.len() {
            let mut until = messages.len();
            if refuses {
                until = from;
                let (mut count, mut bytes) = self.ready();
                while until < messages.len() {
                    count += 1;
                    bytes += messages[until].0.len() as u64;
                    if count > self.limits.max_messages.unwrap_or(u64::MAX)
                        || bytes > self.limits.max_bytes.unwrap_or(u64::MAX)
                    {
                        break;
                    }
                    until += 1;
                }
            }
            if until == from {
                for (index, (body, _, _)) in messages.iter().enumerate().skip(from) {
                    self.outcomes.refused.push(u32::try_from(index).expect("small"));
                    if self.limits.overflow == Some(Overflow::RejectDeadLetter)
                        && self.limits.dead_letter_exchange.is_some()
                    {
                        self.outcomes.dead.push((body.clone(), DeathReason::Displaced));
                    }
                }
                break;
            }
            for (body, ttl, priority) in &messages[from..until] {
                self.enqueue(body, *ttl, *priority);
            }
            self.dispatch();
            from = until;
        }
        self.finish();
    }

    fn enqueue(&mut self, body: &str, ttl: Option<u64>, priority: u8) {
        let ttl = [ttl, self.limits.message_ttl].into_iter().flatten().min();
        self.ready.push(Item {
            sequence: self.next,
            body: body.to_owned(),
            expires: ttl.map_or(0, |ttl| self.now.after_milliseconds(ttl).0),
            level: priority
                .saturating_sub(self.lowest)
                .min(u8::try_from(self.levels - 1).expect("few levels")),
            count: 0,
            redelivered: false,
        });
        self.next += 1;
    }

    /// The index of the first ready item.
    fn head(&self) -> Option<usize> {
        let key = |item: &Item| (std::cmp::Reverse(item.level), item.sequence);
        (0..self.ready.len()).min_by_key(|at| key(&self.ready[*at]))
    }

    /// The index of the ready item to deliver next.
    fn next(&self) -> Option<usize> {
        if self.shares.is_empty() {
            return self.head();
        }
        let above = |item: &Item| item.level > self.turn.0;
        let key = |item: &Item| (above(item), std::cmp::Reverse(item.level), item.sequence);
        (0..self.ready.len()).min_by_key(|at| key(&self.ready[*at]))
    }

    /// Note that a message of that level was delivered. The turn ends when the level has had its share.
    fn served(&mut self, level: u8) {
        if self.shares.is_empty() {
            return;
        }
        if self.turn.0 != level {
            self.turn = (level, 0);
        }
        self.turn.1 += 1;
        let share = self.shares[usize::from(level)];
        if share > 0 && self.turn.1 == share {
            let highest = u8::try_from(self.levels - 1).expect("few levels");
            self.turn = (if level == 0 { highest } else { level - 1 }, 0);
        }
    }

    /// The index of the ready item that is dropped if there are too many.
    fn victim(&self) -> Option<usize> {
        match self.limits.overflow {
            Some(Overflow::DropLowest) => {
                (0..self.ready.len()).min_by_key(|at| (self.ready[*at].level, self.ready[*at].sequence))
            }
            _ => self.head(),
        }
    }

    fn is_old(&self, at: usize) -> bool {
        let end = self.limits.message_ttl.map(|time| self.backlog.1.after_milliseconds(time));
        self.ready[at].sequence < self.backlog.0 && end.is_some_and(|end| end <= self.now)
    }

    fn dispatch(&mut self) {
        while self.rings.values().any(|ring| !ring.is_empty()) {
            let Some(at) = self.next() else { return };
            if self.is_old(at) || self.ready[at].expires != 0 && self.ready[at].expires < self.now.0 {
                self.dead_letter(at, DeathReason::Expired);
                continue;
            }
            let item = self.ready.remove(at);
            self.served(item.level);
            let mut rings = self.rings.values_mut().rev();
            let ring = rings.find(|ring| !ring.is_empty()).expect("there is one");
            let index = ring.pop_front().expect("it is not empty");
            let consumer = self.consumers.get_mut(&index).expect("rings hold the attached");
            if let Some(credit) = &mut consumer.credit {
                *credit -= 1;
            }
            if consumer.credit != Some(0) {
                ring.push_back(index);
            }
            let given = (item.sequence, item.body.clone(), item.redelivered, item.count);
            self.outcomes.deliveries.entry(index).or_default().push(given);
            if consumer.acknowledge {
                self.held.push((Some(index), item));
            }
        }
    }

    fn dead_letter(&mut self, at: usize, reason: DeathReason) {
        let item = self.ready.remove(at);
        self.die(item, reason);
    }

    fn die(&mut self, item: Item, reason: DeathReason) {
        if self.limits.dead_letter_exchange.is_some() {
            self.outcomes.dead.push((item.body.clone(), reason));
            self.leaving.push(item);
        }
    }

    fn finish(&mut self) {
        self.expire_heads();
        if matches!(self.limits.overflow, None | Some(Overflow::DropHead | Overflow::DropLowest)) {
            let most = self.limits.max_messages.unwrap_or(u64::MAX);
            let bytes = self.limits.max_bytes.unwrap_or(u64::MAX);
            while self.ready().0 > most || self.ready().1 > bytes {
                let at = self.victim().expect("there is too much");
                self.dead_letter(at, DeathReason::Displaced);
            }
        }
        self.expire_heads();
    }

    fn expire_heads(&mut self) {
        for level in (0..self.levels).rev() {
            let head = |model: &Model| {
                let of_level = |at: &usize| u16::from(model.ready[*at].level) == level;
                (0..model.ready.len()).filter(of_level).min_by_key(|at| model.ready[*at].sequence)
            };
            while let Some(at) = head(self) {
                if !self.is_old(at) && (self.ready[at].expires == 0 || self.ready[at].expires > self.now.0) {
                    break;
                }
                self.dead_letter(at, DeathReason::Expired);
            }
        }
    }

    pub(super) fn attach(&mut self, index: u32, priority: i32, window: Option<u32>, acknowledge: bool) {
        let credit = window.filter(|_| acknowledge);
        self.consumers.insert(index, Consumer { priority, acknowledge, credit });
        if credit != Some(0) {
            self.rings.entry(priority).or_default().push_back(index);
        }
        self.dispatch();
        self.finish();
    }

    pub(super) fn detach(&mut self, index: u32) {
        self.consumers.remove(&index);
        self.rings.values_mut().for_each(|ring| ring.retain(|member| *member != index));
        self.dispatch();
        self.finish();
    }

    pub(super) fn settle(&mut self, at: usize, outcome: Outcome) {
        let (consumer, mut item) = self.held.remove(at);
        if let Some(index) = consumer
            && let Some(consumer) = self.consumers.get_mut(&index)
            && let Some(credit) = &mut consumer.credit
        {
            *credit += 1;
            let ring = self.rings.entry(consumer.priority).or_default();
            if !ring.contains(&index) {
                ring.push_back(index);
            }
        }
        match outcome {
            Outcome::Accepted => {}
            Outcome::Rejected => self.die(item, DeathReason::Rejected),
            Outcome::Released { delivered: false } => self.ready.push(item),
            Outcome::Returned | Outcome::Requeued => {
                item.redelivered = true;
                self.ready.push(item);
            }
            Outcome::Released { delivered: true } | Outcome::Nacked | Outcome::TimedOut => {
                if self.limits.delivery_limit.is_some_and(|limit| item.count >= limit) {
                    self.die(item, DeathReason::DeliveryLimit);
                } else {
                    item.count += 1;
                    item.redelivered = true;
                    self.ready.push(item);
                }
            }
        }
        self.dispatch();
        self.finish();
    }

    pub(super) fn get(&mut self, acknowledge: bool) {
        while let Some(at) = self.next() {
            if self.is_old(at) || self.ready[at].expires != 0 && self.ready[at].expires <= self.now.0 {
                self.dead_letter(at, DeathReason::Expired);
                continue;
            }
            let item = self.ready.remove(at);
            self.served(item.level);
            let given = (item.sequence, item.body.clone(), item.redelivered, item.count);
            self.outcomes.got = Some((given, self.ready.len() as u64));
            if acknowledge {
                self.held.push((None, item));
            }
            break;
        }
        self.finish();
    }

    pub(super) fn purge(&mut self) {
        self.outcomes.purged = self.ready.len() as u64;
        self.ready.clear();
        self.finish();
    }

    pub(super) fn tick(&mut self, now: Time) {
        self.now = now;
        self.dispatch();
        self.finish();
    }

    /// Note that the target queues have the dead letters.
    pub(super) fn depart(&mut self) {
        self.leaving.clear();
        self.finish();
    }

    /// Lose the leadership and win it again.
    pub(super) fn lead_again(&mut self) {
        self.consumers.clear();
        self.rings.clear();
        self.ready.extend(self.held.drain(..).map(|(_, item)| item).chain(self.leaving.drain(..)));
        self.ready.iter_mut().for_each(|item| item.redelivered = true);
        self.finish();
    }

    pub(super) fn reconfigure(&mut self, limits: &Limits) {
        if self.limits.message_ttl != limits.message_ttl {
            self.backlog = (self.next, self.now);
        }
        self.limits = limits.clone();
        self.dispatch();
        self.finish();
    }
}
