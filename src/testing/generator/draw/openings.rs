//! Draws the first steps of a plan. They build the state that one of its focuses is about, in the first queue. Steps in a
//! random order would rarely build such a state before they destroy it.

use super::steps::{Drawer, Kind};
use super::{Focus, pick, position};
use crate::plan::{Action, Batch, Condition, Fault, Order, Settling, Start, Step, User};
use serde_json::Value;

impl Drawer<'_> {
    pub(super) fn open(&mut self) {
        let focuses = &self.mix.focuses;
        let focus = (!focuses.is_empty() && !self.random.one_in(4)).then(|| pick(&mut self.random, focuses));
        match focus {
            Some(Focus::Access) => self.lose_access(),
            Some(Focus::Administration) => self.add_all(&[Kind::Publish, Kind::Configure, Kind::Wait]),
            Some(Focus::DeadLetters) => self.make_dead_letters(),
            Some(Focus::Deduplication) if self.random.one_in(3) => self.reuse_ids(),
            Some(Focus::Deduplication) => self.make_dead_letters(),
            Some(Focus::Failover) => self.fail_under_traffic(),
            Some(Focus::FullTarget) => self.hold_dead_letters(),
            Some(Focus::LocalQueues) => self.lose_owner(),
            Some(Focus::Memory) => self.add(Kind::FillMemory),
            Some(Focus::Streams) => self.store_offsets(),
            // Applications usually start their consumers first.
            Some(Focus::Disk | Focus::Mqtt) | None if self.random.one_in(2) => {
                self.add_all(&[Kind::Consume, Kind::Publish])
            }
            Some(Focus::Disk | Focus::Mqtt) | None => self.add(Kind::Publish),
        }
        if focuses.contains(&Focus::Disk) {
            self.add(Kind::FillVolume);
        }
    }

    fn add_all(&mut self, kinds: &[Kind]) {
        kinds.iter().for_each(|kind| self.add(*kind));
    }

    fn any_client(&mut self) -> usize {
        self.random.below(self.plan.clients.len() as u64) as usize
    }

    /// Only a queue that deduplicates without a window frees the id of a job.
    fn reuse_ids(&mut self) {
        if !self.plan.queues[0].is_stream() {
            let arguments = &mut self.plan.queues[0].arguments;
            arguments.remove("x-deduplication-window");
            arguments.insert("x-message-deduplication".to_owned(), true.into());
        }
        self.add(Kind::Publish);
        let (client, prefetch) = (self.any_client(), pick(&mut self.random, &[0, 1, 50]));
        self.push(Step::Consume { client, queue: 0, prefetch, settling: Settling::Continue });
    }

    fn operate(&mut self, action: Action) {
        let node = position(&mut self.random, self.plan.nodes);
        let step = self.order(node, 0, action);
        self.push(step);
    }

    /// Publishes messages, and lets them die by a rejection or, five seconds later, by their own time to live.
    fn doom_messages(&mut self, is_rejected: bool) {
        let mut step = self.step(Kind::Publish);
        if let Step::Publish { batch, .. } = &mut step {
            *batch = Batch {
                delay: 0,
                is_held: false,
                time_to_live: if is_rejected { 0 } else { 5_000 },
                ..batch.clone()
            };
        }
        self.push(step);
        if is_rejected {
            let (client, count) = (self.any_client(), pick(&mut self.random, &[3, 40]));
            self.push(Step::Poll { client, queue: 0, count, settling: Settling::Reject });
        }
    }

    fn make_dead_letters(&mut self) {
        let declared: Vec<_> = self.plan.queues[0].arguments.keys().cloned().collect();
        match self.random.below(3) {
            0 => self.add_all(&[Kind::Publish, Kind::Bridge, Kind::Wait, Kind::Bridge]),
            1 if !declared.is_empty() => {
                self.doom_messages(false);
                let removal = [(pick(&mut self.random, &declared), Value::Null)];
                self.operate(Action::Update(removal.into()));
                self.push(Step::Wait(6_000));
            }
            _ => {
                self.doom_messages(true);
                let repair = pick(&mut self.random, &[Kind::Repair, Kind::Repair, Kind::Bridge]);
                self.add(repair);
            }
        }
    }

    /// Dead letters wait in their source, which every guard must count.
    fn hold_dead_letters(&mut self) {
        self.doom_messages(true);
        match self.random.below(4) {
            0 => self.operate(Action::DeleteIf(Condition::Empty)),
            1 => self.add(Kind::Operate),
            2 => self.add(Kind::Fault),
            _ => self.push(Step::Wait(6_000)),
        }
    }

    /// The first client is mostly the contractor. It may be unable to hear of its revocation, and so may its node.
    fn lose_access(&mut self) {
        let revocation = self.step(Kind::Revoke);
        if self.plan.nodes > 1 && self.random.one_in(2) {
            let action =
                pick(&mut self.random, &[Action::Delete, Action::Unbind, Action::Pause, Action::Purge]);
            let order = Order { user: User::Contractor, node: 0, queue: 0, action };
            let partition = Step::Fault { node: 0, fault: Fault::Partition };
            return self.plan.steps.extend([
                partition,
                revocation,
                Step::ReconnectIn(1_000),
                Step::Administer(order),
            ]);
        }
        self.push(Step::Consume { client: 0, queue: 0, prefetch: 0, settling: Settling::Acknowledge });
        self.plan.steps.extend(self.random.one_in(2).then_some(Step::Stall { client: 0 }));
        self.push(revocation);
        let step = self.publish(1, 0, 5, 200);
        self.push(step);
    }

    fn crash(&mut self) {
        use Fault::*;
        let crashes = [Kill, PowerCut, Restart, FailingMachine, FailingMachine];
        let fault = pick(&mut self.random, &crashes[..if self.plan.nodes == 1 { 3 } else { 5 }]);
        self.push(Step::Fault { node: self.plan.queues[0].node, fault });
    }

    fn fail_under_traffic(&mut self) {
        self.add(Kind::Consume);
        if self.random.one_in(2) {
            return self.add(Kind::Fault);
        }
        self.add_traffic();
        self.crash();
    }

    /// The node of a local queue is unavailable for long enough to be declared down, or for ever.
    fn lose_owner(&mut self) {
        if self.plan.queues[0].is_local() && !self.random.one_in(4) {
            let node = self.plan.queues[0].node;
            self.add_traffic();
            self.plan.steps.extend([Step::Fault { node, fault: Fault::Partition }, Step::Wait(20_000)]);
        } else {
            let node = self.plan.queues.iter().rfind(|it| it.is_local()).map_or(0, |it| it.node);
            self.push(Step::Fault { node, fault: Fault::Kill });
            self.doom_messages(true);
            let (is_replaced, redeclares) = (self.random.one_in(2), !self.random.one_in(4));
            self.push(Step::Forget { node, is_replaced, redeclares });
        }
    }

    /// The second reader stands by for the first.
    fn store_offsets(&mut self) {
        for _ in 0..2 * usize::from(self.plan.queues[0].is_stream()) {
            let (client, start) =
                (self.any_client(), pick(&mut self.random, &[Start::StoredOrFirst, Start::StoredOrNext]));
            self.push(Step::Read { client, queue: 0, start });
        }
        self.add_all(&[Kind::Publish, Kind::Wait]);
        self.crash();
    }
}
