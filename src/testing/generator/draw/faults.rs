//! Draws faults, and the sequences of them that make a broker rebuild its state.

use super::steps::Drawer;
use crate::plan::{Batch, Fault, Profile, Queue, Settling, Step};

const TWO_DAYS: u64 = 172_800_000;
/// The name of the queue whose messages only pass through the journal.
pub(super) const CHURN: &str = "churn";

impl Drawer {
    pub(super) fn fault(&mut self) -> Step {
        use Fault::*;
        let (pause, after) = (Pause(self.pick(&[1_000, 10_000, 10_000, 20_000])), self.random.below(12));
        let mut faults = vec![
            Kill,
            PowerCut,
            Restart,
            pause,
            self.pick(&[FailingSync(after), LatePowerCut(after), HungDisk]),
        ];
        // A single broker follows its clock, as the manual says.
        if self.plan.nodes > 1 {
            let clock = ClockAhead(self.pick(&[240_000, TWO_DAYS]));
            faults.extend([
                pause,
                Outage,
                LostMajority,
                Drain,
                Partition,
                CutLink(8_000),
                FailingMachine,
                FailingMachine,
            ]);
            faults.extend([BrokenLinks, Rebalance, WrongMtu, clock]);
        }
        Step::Fault { node: self.node(), fault: self.pick(&faults) }
    }

    /// Ends the process that runs the first queue.
    pub(super) fn crash(&mut self) -> Step {
        use Fault::*;
        let crashes = [Kill, PowerCut, Restart, FailingMachine, FailingMachine];
        Step::Fault {
            node: self.plan.queues[0].node,
            fault: self.pick(&crashes[..if self.plan.nodes == 1 { 3 } else { 5 }]),
        }
    }

    pub(super) fn heal(&mut self) -> Step {
        if !self.random.one_in(10) {
            return Step::Heal;
        }
        Step::Forget {
            node: self.node(),
            is_replaced: self.random.one_in(2),
            redeclares: self.random.one_in(2),
        }
    }

    pub(super) fn restore(&mut self) -> Step {
        if self.plan.nodes == 1 { Step::Restore } else { self.crash() }
    }

    /// Lets so much pass through another queue that a journal compacts its first segments, and a dead replica falls behind.
    fn churn(&mut self) {
        let Some(queue) = self.plan.queues.iter().position(|it| it.name == CHURN) else { return };
        let (client, count) = (self.plan.clients.len(), if self.plan.nodes == 1 { 250 } else { 60 });
        self.plan.clients.extend([Profile::administrator(self.plan.nodes - 1); 2]);
        let batch =
            Batch { queues: vec![queue], count, size: 400_000, is_persistent: true, ..Batch::default() };
        let settling = Settling::Acknowledge;
        self.push(Step::Consume { client, queue, prefetch: 50, settling, is_selective: false });
        self.push(Step::Publish { client: client + 1, batch });
    }

    /// Makes the broker rebuild the first queue from what it has stored or replicated, where it may have forgotten a detail.
    pub(super) fn rebuild(&mut self) {
        let Queue { node, .. } = self.plan.queues[0];
        let (next, is_local) = ((node + 1) % self.plan.nodes, self.plan.queues[0].is_local());
        match self.random.below(6) {
            _ if self.plan.nodes == 1 => {
                self.churn();
                return self.add_any(&[Drawer::crash, Drawer::crash, Drawer::restore]);
            }
            0 | 1 if is_local => self.add(Drawer::replicate),
            0 => self.push(Step::Forget { node, is_replaced: true, redeclares: true }),
            1 | 2 => {
                self.push(Step::Fault { node: next, fault: Fault::Kill });
                self.churn();
            }
            3 => return self.push(Step::Fault { node, fault: Fault::Outage }),
            _ => return self.add(Drawer::crash),
        }
        // Each node leads the queue once.
        let fault = self.pick(&[Fault::Restart, Fault::Kill]);
        self.plan.steps.extend((0..3).map(|it| Step::Fault { node: (node + 2 * it) % 3, fault }));
        self.push(Step::Heal);
    }
}
