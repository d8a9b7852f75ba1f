//! Chooses the kinds of steps that follow the opening of a plan in any order.

use super::{Focus, Mix, pick, position, subset};
use crate::plan::{MIB, Plan, Publishing, Queue, Role, Settling, Step};
use fairlead_journal::backend::simulated::Random;
use strum::VariantArray;

const DAY: u64 = 86_400_000;
/// The bytes that a plan may publish, as a multiple of its volume.
const BUDGET: f64 = 1.3;

/// Draws a step of one kind.
pub(super) type Kind = fn(&mut Drawer) -> Step;

pub(super) struct Drawer {
    pub random: Random,
    pub plan: Plan,
    pub mix: Mix,
    /// The kinds of the steps after the opening, each as often as its weight.
    kinds: Vec<Kind>,
    /// Whether all steps use the first queue.
    pub is_opening: bool,
    pub bytes_left: u64,
    /// The number of queues beside its own that a message may reach, plus one.
    pub fan_out: u64,
    /// The values from which messages get their delay, and their own time to live.
    pub delays: &'static [u64],
    pub lives: &'static [u64],
    /// What its consumers may do.
    pub settlings: Vec<Settling>,
    /// The number of queues with [`Role::Work`] at the beginning of the plan's list.
    pub work_queues: usize,
}

/// The kinds that a focus needs, and in one of how many other plans they occur.
fn kinds_of(focus: Focus, is_cluster: bool) -> (u64, &'static [Kind]) {
    use Drawer as D;
    match focus {
        Focus::Access => {
            (10, &[D::revoke, D::operate, D::configure, D::post, D::intrude, D::sweep, D::tamper, D::tamper])
        }
        Focus::Administration => (
            6,
            &[
                D::configure,
                D::configure,
                D::operate,
                D::operate,
                D::limit,
                D::declare,
                D::post,
                D::restore,
                D::sweep,
            ],
        ),
        Focus::Bridges => (60, &[D::bridge, D::bridge, D::operate, D::fault, D::wait]),
        Focus::Delays => (30, &[D::operate, D::wait, |_| Step::Count]),
        Focus::Failover if is_cluster => (2, &[D::fault, D::fault, D::heal]),
        Focus::Holding => (8, &[D::settle, D::settle, D::cancel, D::close]),
        Focus::Mqtt => (30, &[D::leave, D::roam, D::close, D::fault, D::limit]),
        Focus::Neighbours => (60, &[D::listen, D::neglect, D::fill_memory, D::retain]),
        Focus::Subscriptions => (60, &[D::consume, D::operate, D::configure, D::fault]),
        Focus::Transactions => (30, &[D::end_transaction, D::work, D::operate, D::fault]),
        Focus::Streams => (30, &[D::consume, D::leave, D::close, D::cancel, D::wait]),
        Focus::Memory => (
            30,
            &[
                D::fill_memory,
                D::fill_memory,
                D::fill_queue,
                D::crowd,
                D::leak_channels,
                D::stop_reading,
                D::operate,
                D::give_up,
            ],
        ),
        Focus::Disk => (30, &[D::fill_memory, D::fill_volume, D::purge, D::wait, D::give_up]),
        Focus::DeadLetters
        | Focus::Deduplication
        | Focus::Failover
        | Focus::FullTarget
        | Focus::LocalQueues
        | Focus::RetryLoop => (1, &[]),
    }
}

fn enabled_kinds(random: &mut Random, plan: &Plan, mix: &Mix) -> Vec<Kind> {
    use Drawer as D;
    let mut kinds: Vec<Kind> = vec![D::publish, D::publish, D::consume];
    let common: [Kind; 7] =
        [D::end_transaction, D::purge, D::stall, D::leave, |_| Step::Count, D::fault, D::wait];
    let rare: [Kind; 7] = [D::work, D::work, D::poll, D::cancel, D::close, D::roam, D::watch];
    kinds.extend(subset(random, &common));
    kinds.extend(rare.into_iter().filter(|_| random.one_in(8)));
    for &focus in Focus::VARIANTS {
        let (one_in, more) = kinds_of(focus, plan.nodes > 1);
        if !more.is_empty() && mix.has(focus, one_in, random) {
            kinds.extend([(); 3].map(|()| pick(random, more)));
        }
    }
    if plan.queues.iter().any(|it| matches!(it.role, Role::DeadLetters { .. })) {
        let repairs: [Kind; 4] = [D::repair, D::bridge, D::configure, D::wait];
        kinds.extend([pick(random, &repairs[..2]); 2]);
        kinds.push(pick(random, &repairs));
    }
    if plan.queues.iter().any(Queue::is_local) {
        kinds.push(D::replicate);
    }
    kinds
}

pub(super) fn draw(plan: Plan, mix: Mix, mut random: Random) -> Plan {
    let kinds = enabled_kinds(&mut random, &plan, &mix);
    let has_delays =
        mix.focuses.contains(&Focus::Delays) || (mix.has(Focus::Memory, 4, &mut random) && !random.one_in(3));
    let has_only_route = mix.settings.iter().all(|it| it.name.starts_with("x-dead-letter-"));
    let has_lives = mix.has(Focus::DeadLetters, 4, &mut random) && (has_only_route || random.one_in(3));
    let settlings = {
        use Settling::*;
        subset(&mut random, &[Acknowledge, Automatic, Automatic, RequeueOnce, Fail, Reject, Never, Mixed])
    };
    let delays: &[u64] = if has_delays { &[0, 0, 5_000, DAY] } else { &[0] };
    let lives: &[u64] = if has_lives { &[0, 1_000, 5_000, 5_000] } else { &[0] };
    let bytes_left = ((plan.volume_mib * MIB) as f64 * BUDGET) as u64;
    let fan_out = 1 + plan.queues.iter().map(|it| it.copies).sum::<u64>();
    let work_queues = plan.queues.iter().take_while(|it| it.role == Role::Work).count();
    let mut drawer = Drawer {
        random,
        plan,
        mix,
        kinds,
        bytes_left,
        fan_out,
        delays,
        lives,
        settlings,
        work_queues,
        is_opening: true,
    };
    drawer.open();
    drawer.is_opening = false;
    // In a short plan, no later step excuses the loss that an earlier one has caused.
    let longest = pick(&mut drawer.random, &[1, 1, 3, 8, 20]);
    for _ in 0..drawer.random.below(longest) {
        let kind = pick(&mut drawer.random, &drawer.kinds);
        drawer.add(kind);
    }
    drawer.plan
}

impl Drawer {
    pub(super) fn add(&mut self, kind: Kind) {
        let step = kind(self);
        // Most faults of clients and machines matter only while messages are in transit.
        let interrupts = matches!(
            step,
            Step::Fault { .. }
                | Step::Leave { .. }
                | Step::Close { .. }
                | Step::Roam { .. }
                | Step::Revoke(_)
        );
        if interrupts && !self.random.one_in(3) {
            self.add_traffic();
        } else if self.random.one_in(8) {
            self.plan.steps.push(Step::After(1 + self.random.below(16)));
        }
        self.push(step);
    }

    pub(super) fn add_all(&mut self, kinds: &[Kind]) {
        kinds.iter().for_each(|kind| self.add(*kind));
    }

    pub(super) fn add_any(&mut self, kinds: &[Kind]) {
        let kind = self.pick(kinds);
        self.add(kind);
    }

    /// Adds a step, and mostly the one that completes it.
    pub(super) fn push(&mut self, step: Step) {
        let ending = match step {
            Step::Preview(_) => {
                self.kinds.push(|_| Step::Confirm);
                Some(Step::Confirm)
            }
            Step::Publish { client, .. } => (self.plan.clients[client].publishing
                == Publishing::Transactions)
                .then(|| self.commit(client)),
            _ => None,
        };
        self.plan.steps.push(step);
        // An operator takes some time to read a preview.
        if ending == Some(Step::Confirm) && self.random.one_in(3) {
            self.add(Drawer::publish);
        }
        self.plan.steps.extend(ending.filter(|_| self.is_opening || !self.random.one_in(3)));
    }

    pub(super) fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        pick(&mut self.random, items)
    }

    pub(super) fn client(&mut self) -> usize {
        position(&mut self.random, self.plan.clients.len())
    }

    pub(super) fn node(&mut self) -> usize {
        position(&mut self.random, self.plan.nodes)
    }

    pub(super) fn work_queue(&mut self) -> usize {
        if self.is_opening { 0 } else { position(&mut self.random, self.work_queues) }
    }

    pub(super) fn dead_letter_queue(&self, source: usize) -> Option<usize> {
        self.plan.queues.iter().position(|it| it.role == Role::DeadLetters { source })
    }

    /// A work queue, and those that take its dead letters.
    pub(super) fn chain(&mut self) -> Vec<usize> {
        std::iter::successors(Some(self.work_queue()), |it| self.dead_letter_queue(*it)).collect()
    }

    /// The queues of subscriptions, and those for the copies of a bridge.
    pub(super) fn subscriptions(&self) -> Vec<usize> {
        (0..self.plan.queues.len())
            .filter(|it| matches!(self.plan.queues[*it].role, Role::Subscription(_) | Role::Copies))
            .collect()
    }

    /// Mostly a work queue, and otherwise one for its dead letters or that of a subscription.
    pub(super) fn queue(&mut self) -> usize {
        if let subscriptions @ [_, ..] = &self.subscriptions()[..]
            && self.random.one_in(2)
        {
            return self.pick(subscriptions);
        }
        let chain = self.chain();
        if self.random.one_in(3) { self.pick(&chain) } else { chain[0] }
    }

    pub(super) fn wait(&mut self) -> Step {
        Step::Wait(self.pick(&[100, 3_000, 6_000, 20_000, if self.plan.nodes == 1 { 70_000 } else { 6_000 }]))
    }

    /// In a cluster, a minute of heartbeats costs more than the rest of a plan.
    pub(super) fn watch(&mut self) -> Step {
        if self.plan.nodes == 1 || self.random.one_in(8) { Step::Watch } else { Step::Count }
    }
}
