//! The openings that make a broker short of memory or disk space.

use crate::draw::steps::Drawer;
use crate::plan::{Batch, Listeners, MIB, Profile, Protocol, Publishing, Queue, Step};

impl Drawer {
    /// Other applications are there first, or come when there is a backlog.
    pub(super) fn crowd_in(&mut self) {
        if self.random.one_in(3) {
            let client = self.client();
            let batch =
                Batch { delay: 0, is_held: false, time_to_live: 0, ..self.batch(client, 24, 500_000) };
            self.push(Step::Publish { client, batch });
            return self.add(Self::neglect);
        }
        match self.random.below(12) {
            0 if self.plan.nodes == 1 => self.push(Step::LeaveWills { node: 0, count: 10_000 }),
            1..4 => self.read_retained_slowly(),
            _ => {
                self.add(Self::listen);
                self.add_any(&[Self::publish, Self::fill_memory, Self::retain, Self::retain]);
            }
        }
    }

    /// Devices subscribe to large retained messages, and do not read them.
    fn read_retained_slowly(&mut self) {
        let [mut retain, mut listen] = [self.retain(), self.listen()];
        if let (Step::Publish { batch, .. }, Step::Listen(listeners)) = (&mut retain, &mut listen) {
            (batch.count, batch.size, batch.padding, batch.is_spread) =
                (6, 500_000, 0, self.dead_letter_queue(0).is_none());
            *listeners = Listeners {
                protocol: Protocol::Mqtt,
                connections: 40,
                subscriptions: 1,
                stalls: true,
                ..*listeners
            };
        }
        self.plan.steps.extend([retain, listen]);
    }

    /// The broker starts again with a transaction that has reached many queues.
    pub(super) fn recover_wide_transaction(&mut self) {
        let client = self.plan.clients.len();
        self.plan.clients.push(Profile { publishing: Publishing::Transactions, ..Profile::administrator(0) });
        let (size, topic) = (self.pick(&[1_000, 4_000, 4_000]), Some("a.b".to_owned()));
        let batch = Batch { topic, count: 150, size, is_persistent: true, ..Batch::default() };
        self.push(Step::Publish { client, batch });
        let crash = self.crash();
        self.push(crash);
    }

    /// The volume fills with messages, or with their dead letters.
    pub(super) fn fill_disk(&mut self) {
        let Some(target) = self.dead_letter_queue(0).filter(|_| !self.random.one_in(3)) else {
            return self.add(Self::fill_volume);
        };
        if let Some(&node) = self.plan.roomy_nodes.first().filter(|_| !self.plan.queues[0].is_stream()) {
            return self.overfill_other_nodes(node);
        }
        let is_small = self.plan.queues[target].copies > 0;
        let mut step = if is_small { self.fill_memory() } else { self.fill_volume() };
        if let Step::Publish { batch, .. } = &mut step {
            (batch.time_to_live, batch.is_persistent) = (5_000, true);
        }
        self.push(step);
        self.push(Step::Wait(6_000));
    }

    /// A roomy node has more dead letters than fit on the fullest one.
    fn overfill_other_nodes(&mut self, node: usize) {
        let (client, size) = (self.plan.clients.len(), self.pick(&[100_000, 1_000_000]));
        self.plan.queues[0].node = node;
        self.plan.queues[0].arguments.insert(Queue::GROUP_SIZE.to_owned(), 1.into());
        self.plan.clients.push(Profile::administrator(node));
        let count = std::mem::take(&mut self.bytes_left).min(self.plan.volume_mib * MIB) / size;
        let batch = Batch {
            queues: vec![0],
            count,
            size,
            time_to_live: 5_000,
            is_persistent: true,
            ..Batch::default()
        };
        self.plan.steps.extend([Step::Publish { client, batch }, Step::Wait(8_000)]);
    }

    /// Clients may have begun before memory runs short.
    pub(super) fn run_short(&mut self) {
        if self.random.one_in(2) {
            self.add(Self::consume);
            self.random.one_in(2).then(|| self.add_any(&[Self::stall, Self::stop_reading]));
        }
        self.add(Self::fill_memory);
    }
}
