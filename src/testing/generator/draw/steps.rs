//! Draws the steps of a plan, which follow its opening in any order.

use super::{Focus, Mix, pick, position, settings, subset};
use crate::plan::{
    Action, Batch, Condition, Fault, MIB, Order, Plan, Protocol, Publishing, Queue, Revocation, Role,
    Settling, Start, Step, User,
};
use fairlead_journal::backend::simulated::Random;
use fairlead_kernel::settings::Setting;
use serde_json::Value;

const TOPICS: [&str; 4] = ["a.b", "a.b", "a", "x.b"];
const DAY: u64 = 86_400_000;
/// The bytes that a plan may publish, as a multiple of its volume.
const BUDGET: f64 = 1.3;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Publish,
    FillMemory,
    FillVolume,
    FillQueue,
    EndTransaction,
    Consume,
    Work,
    Poll,
    Cancel,
    Watch,
    Purge,
    Configure,
    Operate,
    Replicate,
    Repair,
    Bridge,
    Confirm,
    Count,
    Crowd,
    LeakChannels,
    Stall,
    Leave,
    GiveUp,
    Revoke,
    Limit,
    Restore,
    Fault,
    Heal,
    Wait,
}

pub(super) struct Drawer<'a> {
    pub random: Random,
    pub plan: &'a mut Plan,
    pub mix: &'a Mix,
    /// The kinds of the steps after the opening, each as often as its weight.
    kinds: Vec<Kind>,
    /// Whether all steps use the first queue.
    is_opening: bool,
    bytes_left: u64,
    /// The values from which messages get their delay, and their own time to live.
    delays: &'static [u64],
    lives: &'static [u64],
    /// What its consumers may do.
    settlings: Vec<Settling>,
    /// The number of queues with [`Role::Work`], which are the first ones.
    work_queues: usize,
}

fn enabled_kinds(random: &mut Random, plan: &Plan, mix: &Mix) -> Vec<Kind> {
    use Kind::*;
    let mut kinds = vec![Publish, Publish, Consume];
    kinds.extend(subset(random, &[EndTransaction, Purge, Stall, Leave, Count, Fault, Wait]));
    kinds.extend([Work, Work, Poll, Cancel, Watch].into_iter().filter(|_| random.one_in(8)));
    for (focus, one_in, more) in [
        (Focus::Access, 10, &[Revoke, Operate, Configure][..]),
        (Focus::Administration, 6, &[Configure, Configure, Operate, Operate, Limit, Restore]),
        (Focus::Failover, 2, &[Fault, Fault, Heal][..3 * usize::from(plan.nodes > 1)]),
        (Focus::Mqtt, 30, &[Leave, Leave, Fault, Limit]),
        (Focus::Streams, 30, &[Consume, Leave, Wait]),
        (Focus::Memory, 30, &[FillMemory, FillMemory, FillQueue, Crowd, LeakChannels]),
        (Focus::Disk, 30, &[FillMemory, FillVolume, Purge, Wait]),
    ] {
        if !more.is_empty() && mix.has(focus, one_in, random) {
            kinds.extend([pick(random, more), pick(random, more), pick(random, more)]);
        }
    }
    if kinds.contains(&FillMemory) || mix.focuses.contains(&Focus::Disk) {
        kinds.extend(random.one_in(2).then_some(GiveUp));
    }
    if plan.queues.iter().any(|it| matches!(it.role, Role::DeadLetters { .. })) {
        kinds.extend([pick(random, &[Repair, Bridge]); 2]);
        kinds.push(pick(random, &[Repair, Bridge, Configure, Wait]));
    }
    // A minute of heartbeats costs more than the rest of a plan.
    kinds.retain(|kind| *kind != Watch || plan.nodes == 1);
    if plan.queues.iter().any(Queue::is_local) {
        kinds.push(Replicate);
    }
    kinds.retain(|kind| *kind != if plan.nodes == 1 { Heal } else { Restore });
    kinds
}

pub(super) fn draw(plan: &mut Plan, mix: &Mix, mut random: Random) {
    let kinds = enabled_kinds(&mut random, plan, mix);
    let has_delays = mix.has(Focus::Memory, 3, &mut random) && !random.one_in(3);
    let has_only_route = mix.settings.iter().all(|it| it.name.starts_with("x-dead-letter-"));
    let has_lives = mix.has(Focus::DeadLetters, 4, &mut random) && (has_only_route || random.one_in(3));
    let settlings = {
        use Settling::*;
        subset(&mut random, &[Acknowledge, Automatic, Automatic, RequeueOnce, Reject, Never])
    };
    let delays: &[u64] = if has_delays { &[0, 0, 5_000, DAY] } else { &[0] };
    let lives: &[u64] = if has_lives { &[0, 1_000, 5_000, 5_000] } else { &[0] };
    let bytes_left = ((plan.volume_mib * MIB) as f64 * BUDGET) as u64;
    let work_queues = plan.queues.iter().filter(|it| it.role == Role::Work).count();
    let mut drawer = Drawer {
        random,
        plan,
        mix,
        kinds,
        bytes_left,
        delays,
        lives,
        settlings,
        work_queues,
        is_opening: true,
    };
    drawer.open();
    drawer.is_opening = false;
    // In a short plan, no later step excuses the loss that an earlier one has caused.
    let longest = pick(&mut drawer.random, &[3, 20, 20]);
    for _ in 0..drawer.random.below(longest) {
        let kind = pick(&mut drawer.random, &drawer.kinds);
        drawer.add(kind);
    }
}

impl Drawer<'_> {
    pub(super) fn add(&mut self, kind: Kind) {
        // Most faults of clients and machines matter only while messages are in transit.
        if matches!(kind, Kind::Fault | Kind::Leave | Kind::Revoke) && !self.random.one_in(3) {
            self.add_traffic();
        } else if self.random.one_in(8) {
            self.plan.steps.push(Step::After(1 + self.random.below(16)));
        }
        let step = self.step(kind);
        self.push(step);
    }

    /// Adds a step, and mostly the one that completes it.
    pub(super) fn push(&mut self, step: Step) {
        let ending = match step {
            Step::Preview(_) => {
                self.kinds.push(Kind::Confirm);
                Some(Step::Confirm)
            }
            Step::Publish { client, .. } => (self.plan.clients[client].publishing
                == Publishing::Transactions)
                .then_some(Step::Commit { client }),
            _ => None,
        };
        self.plan.steps.push(step);
        self.plan.steps.extend(ending.filter(|_| self.is_opening || !self.random.one_in(3)));
    }

    pub(super) fn step(&mut self, kind: Kind) -> Step {
        let Drawer { random, plan, work_queues, settlings, .. } = self;
        let [client, queue, node] =
            [plan.clients.len(), *work_queues, plan.nodes].map(|count| position(random, count));
        let queue = if self.is_opening { 0 } else { queue };
        let next = |source| plan.queues.iter().position(|it| it.role == Role::DeadLetters { source });
        let chain: Vec<usize> = std::iter::successors(Some(queue), |it| next(*it)).collect();
        let (any, last) = (
            pick(random, &chain),
            pick(random, chain.get(1..).filter(|it| !it.is_empty()).unwrap_or(&chain)),
        );
        let either = if random.one_in(3) { any } else { queue };
        match kind {
            Kind::Publish | Kind::FillMemory | Kind::FillVolume | Kind::FillQueue => {
                let (count, size) = self.amount(kind);
                self.publish(client, queue, count, size)
            }
            Kind::Crowd => self.crowd(client, queue),
            Kind::EndTransaction if random.one_in(4) => Step::Rollback { client },
            Kind::EndTransaction => Step::Commit { client },
            Kind::Work => self.work(client, queue),
            Kind::Poll => Step::Poll {
                client,
                queue: either,
                count: pick(random, &[3, 40]),
                settling: pick(random, settlings),
            },
            Kind::Consume => self.consume(client, either),
            Kind::Purge => Step::Purge { client, queue: either },
            Kind::Configure => {
                let action = self.change_of_settings(queue);
                self.order(node, queue, action)
            }
            Kind::Operate => {
                let action = operation(random, plan.queues[queue].pattern.is_some());
                self.order(node, queue, action)
            }
            Kind::Repair => {
                let action = pick(random, &[Action::Retry, Action::Move]);
                self.order(node, last, action)
            }
            Kind::Bridge => self.bridge(node, any),
            Kind::Replicate => self.order(node, any, Action::Replicate),
            _ => self.step_without_queue(kind, client, node),
        }
    }

    fn step_without_queue(&mut self, kind: Kind, client: usize, node: usize) -> Step {
        let Drawer { random, plan, .. } = self;
        match kind {
            Kind::Confirm => Step::Confirm,
            Kind::Count => Step::Count,
            Kind::Watch => Step::Watch,
            Kind::LeakChannels => Step::LeakChannels {
                node,
                connections: 1 + random.below(60),
                channels: pick(random, &[500, 2_000]),
            },
            Kind::GiveUp => Step::GiveUp,
            Kind::Cancel => Step::Cancel { client },
            Kind::Stall => Step::Stall { client },
            Kind::Leave => Step::Leave { client },
            Kind::Revoke => {
                use Revocation::*;
                Step::Revoke(pick(random, &[EmptyPatterns, DeletePermissions, DeleteUser, ReplaceUser]))
            }
            Kind::Limit => {
                Step::Limit { is_stored: random.one_in(2), bytes: pick(random, &[1_000, 100_000, 20 * MIB]) }
            }
            Kind::Restore => Step::Restore,
            Kind::Fault => Step::Fault { node, fault: fault(random, plan.nodes) },
            Kind::Heal if random.one_in(10) => {
                Step::Forget { node, is_replaced: random.one_in(2), redeclares: random.one_in(2) }
            }
            Kind::Heal => Step::Heal,
            _ => Step::Wait(pick(
                random,
                &[100, 3_000, 6_000, 20_000, if plan.nodes == 1 { 70_000 } else { 6_000 }],
            )),
        }
    }

    /// A client begins to publish steadily, also for the newest consumer, and the next step comes in between.
    pub(super) fn add_traffic(&mut self) {
        let mut step = self.step(Kind::Publish);
        if let Step::Publish { batch, .. } = &mut step {
            (batch.count, batch.is_paced) = (60, true);
            batch.queues.extend(self.plan.steps.iter().rev().find_map(|step| match step {
                Step::Consume { queue, .. } if *queue < self.work_queues => Some(*queue),
                _ => None,
            }));
        }
        self.plan.steps.extend([step, Step::After(10 + self.random.below(40))]);
    }

    /// The number and the size of messages.
    fn amount(&mut self, kind: Kind) -> (u64, u64) {
        let Drawer { random, plan, .. } = self;
        let (memory, volume) = (plan.memory_mib * MIB, plan.volume_mib * MIB);
        let largest = memory / if plan.nodes == 1 { 4 } else { 16 };
        let (size, bytes) = match kind {
            Kind::FillMemory => {
                (pick(random, &[20_000, 100_000, 1_000_000, largest]), memory * (5 + random.below(50)) / 100)
            }
            Kind::FillVolume => {
                (pick(random, &[50_000, 50_000, 500_000, largest]), volume * (40 + random.below(70)) / 100)
            }
            Kind::FillQueue => return (pick(random, &[3_000, 12_000]), pick(random, &[8, 1_000])),
            _ => return (pick(random, &[1, 5, 30, 300]), pick(random, &[8, 200, 5_000])),
        };
        ((bytes / size).max(1), size)
    }

    pub(super) fn publish(&mut self, client: usize, queue: usize, count: u64, size: u64) -> Step {
        let Drawer { random, plan, bytes_left, work_queues, .. } = self;
        let count = count.min(*bytes_left / size);
        *bytes_left -= count * size;
        let others = (0..pick(random, &[0, 0, 1, 2, 4])).map(|_| random.below(*work_queues as u64) as usize);
        let queues = std::iter::once(queue).chain(others).collect();
        let has_bindings = plan.queues.iter().any(|queue| queue.pattern.is_some());
        let is_mqtt = plan.clients[client].protocol == Protocol::Mqtt;
        let has_topic = is_mqtt || (has_bindings && random.one_in(2));
        let delay = pick(random, self.delays);
        let batch = Batch {
            queues,
            topic: has_topic.then(|| pick(random, &TOPICS).to_owned()),
            count,
            size,
            is_persistent: !random.one_in(if delay > 0 { 2 } else { 4 }),
            delay,
            is_held: has_topic && !is_mqtt && delay > 0 && random.one_in(2),
            is_retained: false,
            is_paced: false,
            time_to_live: pick(random, self.lives),
            keys: if count > 1_000 { 0 } else { pick(random, &[0, 0, 3]) },
        };
        Step::Publish { client, batch }
    }

    fn consume(&mut self, client: usize, queue: usize) -> Step {
        if self.plan.queues[queue].is_stream() && !self.random.one_in(4) {
            let start = pick(
                &mut self.random,
                &[Start::First, Start::StoredOrFirst, Start::StoredOrFirst, Start::StoredOrNext],
            );
            return Step::Read { client, queue, start };
        }
        let settling = pick(&mut self.random, &self.settlings);
        Step::Consume { client, queue, prefetch: pick(&mut self.random, &[0, 0, 1, 50]), settling }
    }

    fn work(&mut self, client: usize, queue: usize) -> Step {
        let Drawer { random, work_queues, .. } = self;
        let results = (!random.one_in(6)).then(|| random.below(*work_queues as u64) as usize);
        let settling = if random.one_in(4) { Settling::Continue } else { Settling::Work { results } };
        Step::Consume { client, queue, prefetch: pick(random, &[0, 1, 50]), settling }
    }

    fn bridge(&mut self, node: usize, queue: usize) -> Step {
        use Action::*;
        let creates =
            |it: &Step| matches!(it, Step::Administer(it) if it.action == Bridge && it.queue == queue);
        let action = match self.plan.steps.iter().any(creates) {
            true => pick(&mut self.random, &[PauseBridge, ResumeBridge, DeleteBridge]),
            false => Bridge,
        };
        Step::Administer(Order { user: User::Administrator, node, queue, action })
    }

    fn crowd(&mut self, client: usize, queue: usize) -> Step {
        let (count, stalls) = (pick(&mut self.random, &[20, 150]), self.random.one_in(2));
        let size = pick(&mut self.random, &[5_000, 300_000]);
        let step = if self.random.one_in(2) || self.bytes_left < 2 * count * size {
            self.consume(client, queue)
        } else {
            self.bytes_left -= 2 * (count - 1) * size;
            self.publish(client, queue, 2, size)
        };
        Step::Crowd { count, step: Box::new(step), stalls }
    }

    fn change_of_settings(&mut self, queue: usize) -> Action {
        let Drawer { random, mix, plan, .. } = self;
        let declared: Vec<_> = plan.queues[queue].arguments.keys().cloned().collect();
        let is_operator = random.one_in(4);
        let is_allowed = if is_operator {
            |it: &Setting| it.is_for_operators
        } else {
            |it: &Setting| it.policy_key().is_some()
        };
        let mut settings = settings::draw(&mix.settings, queue, is_allowed, random);
        match random.below(6) {
            5 if !declared.is_empty() => Action::Update([(pick(random, &declared), Value::Null)].into()),
            0 => Action::DeletePolicy { is_operator },
            1 | 2 => Action::SetPolicy { is_operator, settings },
            _ => {
                settings.values_mut().filter(|_| random.one_in(3)).for_each(|value| *value = Value::Null);
                Action::Update(settings)
            }
        }
    }

    pub(super) fn order(&mut self, node: usize, queue: usize, action: Action) -> Step {
        let others = [User::Reader, User::Contractor, User::Contractor, User::Stranger];
        let user = if self.random.one_in(6) { pick(&mut self.random, &others) } else { User::Administrator };
        let step =
            if action.has_preview() && self.random.one_in(2) { Step::Preview } else { Step::Administer };
        step(Order { user, node, queue, action })
    }
}

fn operation(random: &mut Random, has_pattern: bool) -> Action {
    use Action::*;
    let mut actions =
        vec![Purge, Purge, Delete, Pause, Resume, Discard, Deliver, Browse, Get, CloseConnections];
    actions.extend([
        DeleteIf(pick(random, &[Condition::Empty, Condition::Drained, Condition::Unused])),
        Deliver,
    ]);
    actions.extend([Bind, Unbind, Unbind].into_iter().filter(|_| has_pattern));
    pick(random, &actions)
}

fn fault(random: &mut Random, nodes: usize) -> Fault {
    use Fault::*;
    let (pause, after) = (Pause(pick(random, &[1_000, 10_000, 10_000, 20_000])), random.below(12));
    let mut faults = vec![
        Kill,
        PowerCut,
        Restart,
        pause,
        pick(random, &[FailingSync(after), LatePowerCut(after), HungDisk]),
    ];
    // A single broker follows its clock, as the manual says.
    if nodes > 1 {
        let clock = ClockAhead(pick(random, &[240_000, 2 * DAY]));
        faults.extend([
            pause,
            pause,
            Outage,
            Drain,
            Partition,
            CutLink(8_000),
            FailingMachine,
            FailingMachine,
            BrokenLinks,
            WrongMtu,
            clock,
        ]);
    }
    pick(random, &faults)
}
