//! Draws the plan of a seed. Each seed uses only a few settings and kinds of steps, because rare combinations are then
//! much more likely than in a plan that uses everything.

use crate::plan::{
    Action, Batch, Fault, MIB, Order, Plan, Profile, Protocol, Publishing, Queue, Role, Settling, Step, User,
};
use crate::settings;
use fairlead_journal::backend::simulated::Random;
use fairlead_kernel::settings::Setting;
use serde_json::{Value, json};
use std::collections::VecDeque;

const NAMES: [&str; 6] = ["orders", "a.b.c", "#", "*.x", "with space", "slash/%2F"];
const PATTERNS: [&str; 4] = ["#", "a.#", "*.b", "a.b"];
const TOPICS: [&str; 4] = ["a.b", "a.b", "a", "x.b"];
const DAY: u64 = 86_400_000;
/// The bytes that a plan may publish, as a multiple of its volume.
const BUDGET: f64 = 1.3;

pub fn pick<T: Clone>(random: &mut Random, items: &[T]) -> T {
    items[random.below(items.len() as u64) as usize].clone()
}

/// One of so many clients, queues or nodes. It is mostly the first, because most faults need several things in one place.
fn position(random: &mut Random, count: usize) -> usize {
    if random.one_in(2) { 0 } else { random.below(count as u64) as usize }
}

/// Some of the items, and at least one.
fn subset<T: Clone>(random: &mut Random, items: &[T]) -> Vec<T> {
    let mut chosen: Vec<T> = items.iter().filter(|_| random.one_in(3)).cloned().collect();
    chosen.push(pick(random, items));
    chosen
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Publish,
    FillMemory,
    FillVolume,
    EndTransaction,
    Consume,
    Purge,
    Configure,
    Operate,
    Repair,
    Confirm,
    LeakChannels,
    Stall,
    Leave,
    Revoke,
    Fault,
    Heal,
    Wait,
}

struct Drawer {
    random: Random,
    plan: Plan,
    bytes_left: u64,
    has_delays: bool,
    enabled: Vec<&'static Setting>,
    /// The number of queues with [`Role::Work`], which are the first ones.
    work_queues: usize,
}

/// The plan of a seed.
pub fn plan(seed: u64) -> Plan {
    let mut random = Random::new(seed);
    let nodes = pick(&mut random, &[1, 1, 3]);
    // These are the smallest limits that the manual supports, and filling larger ones would only take longer.
    let (memory_mib, volume_mib) = (if nodes == 1 { 64 } else { 128 }, 128);
    let enabled = enabled_settings(&mut random);
    let has_dead_letters = enabled.iter().any(|it| it.name.starts_with("x-dead-letter-"));
    let mut kinds = enabled_kinds(&mut random, nodes, has_dead_letters);
    let configures = kinds.contains(&Kind::Configure);
    let mut queues = work_queues(&mut random, nodes, &enabled, configures);
    let work_queues = queues.len();
    for source in (0..work_queues).filter(|_| has_dead_letters) {
        let (name, node, role) =
            (format!("dead.{source}"), position(&mut random, nodes), Role::DeadLetters { source });
        queues.push(Queue { name, node, arguments: [].into(), role, pattern: None });
    }
    let clients = (0..2 + random.below(4)).map(|_| profile(&mut random, nodes, &mut queues)).collect();
    let plan = Plan { seed, nodes, memory_mib, volume_mib, queues, clients, steps: Vec::new() };
    let (count, has_delays) = (4 + random.below(16) as usize, random.one_in(3));
    let bytes_left = ((volume_mib * MIB) as f64 * BUDGET) as u64;
    // Applications usually start their consumers first.
    let first = [Kind::Consume, Kind::Publish].into_iter().skip(usize::from(random.one_in(2)));
    let mut next: VecDeque<Kind> = first.collect();
    let mut drawer = Drawer { random, plan, bytes_left, has_delays, enabled, work_queues };
    while drawer.plan.steps.len() < count {
        let kind = next.pop_front().unwrap_or_else(|| pick(&mut drawer.random, &kinds));
        let step = drawer.step(kind);
        let ending = match step {
            Step::Preview(_) => {
                kinds.push(Kind::Confirm);
                Some(Step::Confirm)
            }
            Step::Publish { client, .. } => (drawer.plan.clients[client].publishing
                == Publishing::Transactions)
                .then_some(Step::Commit { client }),
            _ => None,
        };
        drawer.plan.steps.push(step);
        drawer.plan.steps.extend(ending.filter(|_| !drawer.random.one_in(3)));
    }
    drawer.plan
}

fn enabled_kinds(random: &mut Random, nodes: usize, has_dead_letters: bool) -> Vec<Kind> {
    let mut kinds = vec![Kind::Publish, Kind::Publish, Kind::Consume];
    kinds.extend(has_dead_letters.then_some(Kind::Repair));
    kinds.extend(subset(random, &[Kind::EndTransaction, Kind::Purge, Kind::Stall, Kind::Leave]));
    kinds.extend([Kind::Configure, Kind::Operate].into_iter().filter(|_| random.one_in(3)));
    kinds.extend(subset(random, &[Kind::Revoke, Kind::Fault, Kind::Wait]));
    if nodes > 1 {
        kinds.extend([Kind::Fault, Kind::Heal]);
    }
    if random.one_in(if nodes == 1 { 3 } else { 12 }) {
        let heavy =
            subset(random, &[Kind::FillMemory, Kind::FillMemory, Kind::FillVolume, Kind::LeakChannels]);
        kinds.extend(heavy.repeat(2));
    }
    kinds
}

fn enabled_settings(random: &mut Random) -> Vec<&'static Setting> {
    let named = |names: &[&str]| names.iter().copied().filter_map(Setting::of_argument).collect::<Vec<_>>();
    // Most applications use only the settings that remove messages, and a route for those.
    let removing =
        named(&["x-max-length", "x-max-length-bytes", "x-message-ttl", "x-expires", "x-delivery-limit"]);
    let tables = [&removing, &settings::modelled()];
    let mut enabled: Vec<_> =
        tables.iter().cycle().take(random.below(7) as usize).map(|rows| pick(random, rows)).collect();
    if random.one_in(3) {
        enabled.extend(named(&["x-dead-letter-exchange"; 2]));
    }
    enabled
}

fn work_queues(
    random: &mut Random,
    nodes: usize,
    enabled: &[&'static Setting],
    configures: bool,
) -> Vec<Queue> {
    let (first, count) = (random.below(NAMES.len() as u64) as usize, 1 + random.below(3) as usize);
    let has_topics = random.one_in(3);
    let queue = |(number, name): (usize, &&str)| {
        let mut arguments = settings::draw(enabled, number, |_| true, random);
        if arguments.contains_key("x-delivery-limit") {
            arguments.insert("x-queue-type".to_owned(), json!("quorum"));
        }
        // It then gets its settings only from policies and updates.
        if configures && random.one_in(2) {
            arguments.clear();
        }
        let pattern = has_topics.then(|| pick(random, &PATTERNS).to_owned());
        Queue {
            name: (*name).to_owned(),
            node: position(random, nodes),
            arguments,
            role: Role::Work,
            pattern,
        }
    };
    NAMES.iter().cycle().skip(first).take(count).enumerate().map(queue).collect()
}

/// An MQTT client binds the first queue, because it can publish only to topics. It may add the queue of its session.
fn profile(random: &mut Random, nodes: usize, queues: &mut Vec<Queue>) -> Profile {
    use Protocol::*;
    let protocol = pick(random, &[Amqp091, Amqp091, Amqp091, Amqp010, Amqp10, Mqtt, Stomp]);
    let transactions =
        if matches!(protocol, Amqp10 | Mqtt) { Publishing::Confirms } else { Publishing::Transactions };
    let user = if random.one_in(5) {
        pick(random, &[User::Contractor, User::Contractor, User::Reader])
    } else {
        User::Administrator
    };
    let node = position(random, nodes);
    if protocol == Mqtt {
        queues[0].pattern.get_or_insert_with(|| pick(random, &PATTERNS).to_owned());
    }
    let session = (protocol == Mqtt && user == User::Administrator).then(|| {
        let name = format!("mqtt-subscription-device{}qos1", queues.len());
        let arguments = [("x-max-length-bytes".to_owned(), json!(64 * MIB))].into();
        let pattern = Some(pick(random, &PATTERNS).to_owned());
        queues.push(Queue { name, node, arguments, role: Role::Session, pattern });
        queues.len() - 1
    });
    Profile {
        protocol,
        node,
        user,
        session,
        publishing: pick(random, &[Publishing::Plain, Publishing::Confirms, transactions]),
        has_heartbeats: random.one_in(2),
    }
}

impl Drawer {
    fn step(&mut self, kind: Kind) -> Step {
        let Drawer { random, plan, work_queues, .. } = self;
        let [client, queue, node] =
            [plan.clients.len(), *work_queues, plan.nodes].map(|count| position(random, count));
        let dead_letters = plan.queues.iter().position(|it| it.role == Role::DeadLetters { source: queue });
        let either = dead_letters.filter(|_| random.one_in(4)).unwrap_or(queue);
        let (memory, volume) = (plan.memory_mib * MIB, plan.volume_mib * MIB);
        match kind {
            Kind::Publish => {
                let (count, size) = (pick(random, &[1, 5, 30, 300]), pick(random, &[8, 200, 5_000]));
                self.publish(client, queue, count, size)
            }
            Kind::FillMemory => {
                let largest = memory / if plan.nodes == 1 { 4 } else { 16 };
                let size = pick(random, &[20_000, 100_000, 1_000_000, largest]);
                let bytes = memory * (5 + random.below(50)) / 100;
                self.publish(client, queue, (bytes / size).max(1), size)
            }
            Kind::FillVolume => {
                let (size, bytes) =
                    (pick(random, &[50_000, 500_000]), volume * (40 + random.below(70)) / 100);
                self.publish(client, queue, bytes / size, size)
            }
            Kind::EndTransaction if random.one_in(4) => Step::Rollback { client },
            Kind::EndTransaction => Step::Commit { client },
            Kind::Consume => {
                use Settling::*;
                let settling = pick(random, &[Acknowledge, Automatic, RequeueOnce, Reject, Never]);
                Step::Consume { client, queue: either, prefetch: pick(random, &[0, 0, 1, 50]), settling }
            }
            Kind::Purge => Step::Purge { client, queue: either },
            Kind::Configure => {
                let action = self.change_of_settings(queue);
                self.order(node, queue, action)
            }
            Kind::Operate => {
                let action = operation(random, &plan.queues[queue]);
                self.order(node, queue, action)
            }
            Kind::Repair => {
                let action = pick(
                    random,
                    &[Action::Retry, Action::Retry, Action::Move, Action::Purge, Action::Browse],
                );
                self.order(node, dead_letters.unwrap_or(queue), action)
            }
            Kind::Confirm => Step::Confirm,
            Kind::LeakChannels => Step::LeakChannels {
                node,
                connections: 1 + random.below(60),
                channels: pick(random, &[500, 2_000]),
            },
            Kind::Stall => Step::Stall { client },
            Kind::Leave => Step::Leave { client },
            Kind::Revoke => Step::Revoke,
            Kind::Fault => Step::Fault { node, fault: fault(random, plan.nodes) },
            Kind::Heal if random.one_in(10) => Step::Forget { node },
            Kind::Heal => Step::Heal,
            Kind::Wait => {
                Step::Wait(pick(random, &[100, 2_000, 20_000, if plan.nodes == 1 { 70_000 } else { 6_000 }]))
            }
        }
    }

    fn change_of_settings(&mut self, queue: usize) -> Action {
        let Drawer { random, enabled, .. } = self;
        let is_operator = random.one_in(4);
        let is_allowed = if is_operator {
            |it: &Setting| it.is_for_operators
        } else {
            |it: &Setting| it.policy_key().is_some()
        };
        let mut settings = settings::draw(enabled, queue, is_allowed, random);
        match random.below(5) {
            0 => Action::DeletePolicy { is_operator },
            1 | 2 => Action::SetPolicy { is_operator, settings },
            _ => {
                settings.values_mut().filter(|_| random.one_in(4)).for_each(|value| *value = Value::Null);
                Action::Update(settings)
            }
        }
    }

    fn order(&mut self, node: usize, queue: usize, action: Action) -> Step {
        let user = if self.random.one_in(8) { User::Reader } else { User::Administrator };
        let step =
            if action.has_preview() && self.random.one_in(2) { Step::Preview } else { Step::Administer };
        step(Order { user, node, queue, action })
    }

    fn publish(&mut self, client: usize, queue: usize, count: u64, size: u64) -> Step {
        let Drawer { random, plan, bytes_left, has_delays, work_queues, .. } = self;
        let count = count.min(*bytes_left / size);
        *bytes_left -= count * size;
        let others = (0..pick(random, &[0, 0, 1, 2, 4])).map(|_| random.below(*work_queues as u64) as usize);
        let queues = std::iter::once(queue).chain(others).collect();
        let has_bindings = plan.queues.iter().any(|queue| queue.pattern.is_some());
        let has_topic = plan.clients[client].protocol == Protocol::Mqtt || (has_bindings && random.one_in(2));
        let batch = Batch {
            queues,
            topic: has_topic.then(|| pick(random, &TOPICS).to_owned()),
            count,
            size,
            is_persistent: !random.one_in(4),
            delay: if *has_delays { pick(random, &[0, 0, 5_000, DAY]) } else { 0 },
            keys: pick(random, &[0, 0, 3]),
        };
        Step::Publish { client, batch, overlaps: random.one_in(4) }
    }
}

fn operation(random: &mut Random, queue: &Queue) -> Action {
    use Action::*;
    let mut actions =
        vec![Purge, Purge, Delete, Pause, Resume, Discard, Deliver, Browse, Get, CloseConnections];
    actions.extend(queue.pattern.iter().flat_map(|_| [Bind, Unbind, Unbind]));
    pick(random, &actions)
}

fn fault(random: &mut Random, nodes: usize) -> Fault {
    let pause = Fault::Pause(pick(random, &[1_000, 10_000, 10_000, 20_000]));
    if nodes == 1 {
        // A single broker follows its clock, as the manual says.
        return pick(random, &[Fault::Kill, Fault::PowerCut, pause]);
    }
    let clock = Fault::ClockAhead(pick(random, &[240_000, 2 * DAY]));
    pick(
        random,
        &[Fault::Kill, Fault::PowerCut, pause, pause, Fault::Drain, Fault::Partition, Fault::WrongMtu, clock],
    )
}
