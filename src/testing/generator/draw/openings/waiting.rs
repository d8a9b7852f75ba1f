//! The openings for messages that wait: dead letters, retries and delays.

use crate::draw::steps::Drawer;
use crate::plan::{Action, Batch, Condition, Profile, Protocol, Settling, Step};

impl Drawer {
    /// Publishes messages, and lets them die by a rejection or, five seconds later, by their own time to live.
    pub(super) fn doom_messages(&mut self, is_rejected: bool) {
        let time_to_live = if is_rejected { 0 } else { 5_000 };
        let step = self.publish_with(|it| (it.delay, it.is_held, it.time_to_live) = (0, false, time_to_live));
        self.push(step);
        if is_rejected {
            self.reject();
        }
    }

    pub(super) fn reject(&mut self) {
        let (client, count) = (self.any_client(), self.pick(&[3, 40, 40]));
        let settling = Settling::Reject;
        if self.random.one_in(4) {
            self.push(Step::Consume { client, queue: 0, prefetch: 0, settling, is_selective: false });
            self.push(Step::Close { client });
        } else {
            self.push(Step::Poll { client, queue: 0, count, settling });
        }
    }

    pub(super) fn make_dead_letters(&mut self) {
        match self.random.below(6) {
            0 => self.add_all(&[Self::publish, Self::bridge, Self::wait, Self::bridge]),
            5 => self.add_all(&[Self::publish, |it| it.order(0, Action::Park), Self::repair]),
            1 if let Some(removal) = self.remove_argument(0) => {
                self.doom_messages(false);
                let removal = self.pick(&[removal.clone(), removal, Action::DeleteExchange]);
                self.push_order(0, removal);
                self.push(Step::Wait(6_000));
            }
            2 if let Some(target) = self.dead_letter_queue(0) => {
                self.push_order(target, Action::Delete);
                self.doom_messages(true);
                self.add_any(&[Self::watch, Self::wait, Self::operate, Self::crash]);
                self.push(Step::Declare(target));
            }
            _ => {
                self.doom_messages(true);
                self.random.one_in(2).then(|| self.add(Self::publish));
                self.add_any(&[Self::repair, Self::repair, Self::bridge]);
                self.random.one_in(2).then(|| self.reject());
            }
        }
    }

    /// Rejected messages wait in a queue that returns them, and fail again.
    pub(super) fn retry(&mut self) {
        self.doom_messages(true);
        match self.dead_letter_queue(0).and_then(|it| Some((it, self.remove_argument(it)?))) {
            Some((queue, removal)) if self.random.one_in(3) => self.push_order(queue, removal),
            _ if self.random.one_in(2) => self.add(Self::repair),
            _ => self.disturb(),
        }
        for _ in 0..self.random.below(3) {
            self.push(Step::Wait(6_000));
            self.reject();
        }
        self.push(Step::Wait(6_000));
    }

    /// Dead letters wait in their source, which every guard must count.
    pub(super) fn hold_dead_letters(&mut self) {
        self.doom_messages(true);
        match self.random.below(5) {
            0 => self.push_order(0, Action::DeleteIf(Condition::Empty)),
            1 => self.push(Step::Wait(6_000)),
            2 => self.add_any(&[Self::repair, Self::bridge]),
            _ => self.disturb(),
        }
    }

    pub(super) fn schedule(&mut self) {
        let delay = self.pick(&self.delays[2..]);
        let is_held = self.random.one_in(2);
        let mut step =
            self.publish_with(|it| (it.delay, it.is_held) = (delay, is_held && it.topic.is_some()));
        if let Step::Publish { client, batch } = &mut step {
            batch.is_held &= self.plan.clients[*client].protocol != Protocol::Mqtt;
        }
        self.push(step);
        self.disturb();
        self.push(Step::Wait(7_000));
    }

    /// So many messages wait that their entries leave memory too.
    pub(super) fn schedule_many(&mut self) {
        let (client, delay) = (self.plan.clients.len(), self.pick(&self.delays[2..]));
        self.plan.clients.push(Profile::administrator(0));
        let count = if self.plan.nodes == 1 && self.fan_out == 1 { 70_000 } else { 3_000 };
        let batch = Batch { queues: vec![0], count, size: 8, delay, is_persistent: true, ..Batch::default() };
        self.push(Step::Publish { client, batch });
        self.disturb();
    }

    /// A consumer waits for delayed messages that cannot wait for it.
    pub(super) fn await_due_messages(&mut self) {
        if !self.plan.queues[0].is_stream() {
            self.plan.queues[0].arguments.insert("x-message-ttl".to_owned(), 0.into());
        }
        let (client, settling) = (self.plan.clients.len(), Settling::Acknowledge);
        self.plan.clients.push(Profile::administrator(0));
        self.push(Step::Consume { client, queue: 0, prefetch: 0, settling, is_selective: false });
        let (client, is_paced) = (self.client(), self.random.one_in(2));
        let batch = Batch { delay: 5_000, time_to_live: 0, is_paced, ..self.batch(client, 30, 8) };
        self.push(Step::Publish { client, batch: batch.clone() });
        // Other messages arrive while these become due.
        self.plan.steps.push(Step::After(4_990));
        self.push(Step::Publish {
            client,
            batch: Batch { delay: 0, is_held: false, is_paced: true, ..batch },
        });
        self.push(Step::Wait(3_000));
    }

    /// Dead letters return after their keys have got newer values.
    pub(super) fn retry_old_values(&mut self) {
        let publish = |it: &mut Self| {
            it.publish_with(|batch| (batch.keys, batch.count, batch.delay, batch.is_held) = (3, 9, 0, false))
        };
        self.add(publish);
        self.reject();
        self.add_all(&[publish, Self::repair]);
    }
}
