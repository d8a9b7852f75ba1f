//! Draws the first steps of a plan. They build the states that its focuses are about, in the first queue. Steps in a
//! random order would rarely build such a state before they destroy it.

use super::Focus;
use super::steps::Drawer;
use crate::plan::{
    Action, Batch, Condition, Fault, Listeners, MIB, Order, Profile, Protocol, Publishing, Queue, Settling,
    Start, Step, User,
};

impl Drawer {
    pub(super) fn open(&mut self) {
        for queue in self.subscriptions() {
            self.subscribe(queue);
        }
        if self.plan.queues[0].pattern.is_some() && self.random.one_in(6) {
            self.add(Self::listen);
        }
        if self.plan.queues[0].copies > 100 && self.random.one_in(2) {
            self.recover_wide_transaction();
        }
        let focuses = self.mix.chosen.clone();
        let first = self.random.below(focuses.len().max(1) as u64) as usize;
        let count = if self.random.one_in(10) { 0 } else { self.pick(&[1, 1, 2]).min(focuses.len()) };
        focuses.iter().cycle().skip(first).take(count).for_each(|focus| self.open_for(*focus));
        if count == 0 {
            self.begin_plainly();
        }
        if focuses.contains(&Focus::Disk) {
            self.fill_disk();
        }
        if self.plan.queues.iter().any(|it| it.name == super::faults::CHURN) || self.random.one_in(5) {
            self.rebuild();
        } else if self.random.one_in(8) {
            self.add(Self::watch);
        }
    }

    fn open_for(&mut self, focus: Focus) {
        match focus {
            Focus::Access => self.lose_access(),
            Focus::Administration => self.administer(),
            Focus::Deduplication | Focus::DeadLetters
                if self.plan.queues[0].arguments.contains_key("x-last-value-key") =>
            {
                self.retry_old_values();
            }
            Focus::Deduplication if self.dead_letter_queue(0).is_some() && self.random.one_in(2) => {
                self.move_back_and_forth()
            }
            Focus::Deduplication if self.random.one_in(3) => self.reuse_ids(),
            Focus::Deduplication if self.random.one_in(2) => self.repeat_ids(),
            Focus::DeadLetters | Focus::Deduplication => self.make_dead_letters(),
            Focus::Delays if self.random.one_in(5) => self.await_due_messages(),
            Focus::Delays if self.random.one_in(40) => self.schedule_many(),
            Focus::Delays => self.schedule(),
            Focus::Bridges => {
                self.add_all(&[Self::bridge, Self::publish]);
                self.add_any(&[Self::bridge, Self::bridge, Self::fault, Self::operate]);
            }
            Focus::Neighbours => self.crowd_in(),
            Focus::Subscriptions | Focus::Transactions => self.interrupt_publisher(),
            Focus::Failover => self.fail_under_traffic(),
            Focus::FullTarget if self.random.one_in(4) => self.refuse_results(),
            Focus::FullTarget => self.hold_dead_letters(),
            Focus::Holding => self.hold_deliveries(),
            Focus::LocalQueues => self.lose_owner(),
            Focus::Memory => self.run_short(),
            Focus::Mqtt => self.reconnect_device(),
            Focus::RetryLoop => self.retry(),
            Focus::Streams => self.store_offsets(),
            Focus::Disk => self.begin_plainly(),
        }
    }

    /// Applications usually start their consumers first.
    fn begin_plainly(&mut self) {
        let first = self.random.below(2) as usize;
        self.add_all(&[Self::consume, Self::publish][first..]);
    }

    fn any_client(&mut self) -> usize {
        self.random.below(self.plan.clients.len() as u64) as usize
    }

    fn push_order(&mut self, queue: usize, action: Action) {
        let step = self.order(queue, action);
        self.push(step);
    }

    fn push_consumer(&mut self, client: usize, settlings: &[Settling]) {
        let settling = self.pick(settlings);
        let step = self.consume_as(client, 0, settling);
        self.push(step);
    }

    /// Something that an operator, a client or a fault does to a state.
    fn disturb(&mut self) {
        if self.random.one_in(4) {
            return self.rebuild();
        }
        self.add_any(&[
            Self::operate,
            Self::operate,
            Self::configure,
            Self::configure,
            Self::fault,
            Self::publish,
            Self::wait,
        ]);
    }

    fn administer(&mut self) {
        self.add(Self::publish);
        if self.random.one_in(3) {
            let client = self.any_client();
            self.push_consumer(client, &[Settling::Never, Settling::Mixed]);
        }
        match self.random.below(5) {
            0 => self.add(Self::operate),
            4 => {
                let limit = [("x-max-length".to_owned(), self.pick(&[0, 3]).into())].into();
                self.push_order(0, Action::SetPolicy { is_operator: false, settings: limit });
            }
            1 => {
                self.push_order(0, Action::Delete);
                self.add_all(&[Self::declare, Self::publish]);
            }
            2 => self.add_all(&[Self::configure, Self::wait]),
            _ => self.add_all(&[Self::configure, Self::configure, Self::wait]),
        }
    }

    /// Only a queue that deduplicates without a window frees the id of a job.
    fn reuse_ids(&mut self) {
        if !self.plan.queues[0].is_stream() {
            let arguments = &mut self.plan.queues[0].arguments;
            arguments.remove("x-deduplication-window");
            arguments.insert("x-message-deduplication".to_owned(), true.into());
        }
        self.add_all(&[Self::publish, |it| it.work_as(Settling::Continue)]);
    }

    /// Messages leave a queue that remembers their ids, and return to it.
    fn move_back_and_forth(&mut self) {
        self.add(Self::publish);
        let (away, back) =
            (self.pick(&[Action::Bridge, Action::Park]), self.pick(&[Action::Bridge, Action::Move]));
        self.push_order(0, away);
        self.push(Step::Wait(1_000));
        self.push_order(0, Action::DeleteBridge);
        self.push_order(self.dead_letter_queue(0).unwrap_or(0), back);
        self.push(Step::Wait(1_000));
    }

    /// The same ids come again, after the first messages have met some fate.
    fn repeat_ids(&mut self) {
        let publish = |it: &mut Self| it.publish_with(|batch| (batch.keys, batch.count) = (3, 5));
        self.add(publish);
        self.add_any(&[
            Self::consume,
            Self::poll,
            Self::operate,
            Self::crash,
            Self::end_transaction,
            Self::configure,
        ]);
        self.add_all(&[|it| Step::Wait(it.pick(&[100, 3_000, 7_000])), publish]);
    }

    /// Publishes messages, and lets them die by a rejection or, five seconds later, by their own time to live.
    fn doom_messages(&mut self, is_rejected: bool) {
        let time_to_live = if is_rejected { 0 } else { 5_000 };
        let step = self.publish_with(|it| (it.delay, it.is_held, it.time_to_live) = (0, false, time_to_live));
        self.push(step);
        if is_rejected {
            self.reject();
        }
    }

    fn reject(&mut self) {
        let (client, count) = (self.any_client(), self.pick(&[3, 40, 40]));
        let settling = Settling::Reject;
        if self.random.one_in(4) {
            self.push(Step::Consume { client, queue: 0, prefetch: 0, settling, is_selective: false });
            self.push(Step::Close { client });
        } else {
            self.push(Step::Poll { client, queue: 0, count, settling });
        }
    }

    fn make_dead_letters(&mut self) {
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
    fn retry(&mut self) {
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
    fn hold_dead_letters(&mut self) {
        self.doom_messages(true);
        match self.random.below(5) {
            0 => self.push_order(0, Action::DeleteIf(Condition::Empty)),
            1 => self.push(Step::Wait(6_000)),
            2 => self.add_any(&[Self::repair, Self::bridge]),
            _ => self.disturb(),
        }
    }

    /// A worker publishes its results to a queue that soon refuses them.
    fn refuse_results(&mut self) {
        let results = self.work_queues - 1;
        if results > 0 && !self.plan.queues[results].is_stream() {
            let limit =
                [("x-max-length".to_owned(), 3.into()), ("x-overflow".to_owned(), "reject-publish".into())];
            self.plan.queues[results].arguments.extend(limit);
        }
        let step = self.publish_with(|batch| batch.queues = vec![0]);
        self.push(step);
        let step = self.work_as(Settling::Work { results: Some(results) });
        self.push(step);
    }

    /// A consumer keeps its deliveries for a while.
    fn hold_deliveries(&mut self) {
        self.add(Self::publish);
        let client = self.any_client();
        self.push_consumer(client, &[Settling::Never, Settling::Never, Settling::Mixed]);
        if self.random.one_in(3) {
            return self.add_any(&[Self::close, Self::crash, |it| it.order(0, Action::CloseConnections)]);
        }
        self.disturb();
        if self.plan.queues[0].arguments.contains_key("x-consumer-timeout") {
            self.push(Step::Wait(6_000));
        }
        self.add_all(&[Self::publish, Self::settle]);
    }

    fn schedule(&mut self) {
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
    fn schedule_many(&mut self) {
        let (client, delay) = (self.plan.clients.len(), self.pick(&self.delays[2..]));
        self.plan.clients.push(Profile::administrator(0));
        let count = if self.plan.nodes == 1 && self.fan_out == 1 { 70_000 } else { 3_000 };
        let batch = Batch { queues: vec![0], count, size: 8, delay, is_persistent: true, ..Batch::default() };
        self.push(Step::Publish { client, batch });
        self.disturb();
    }

    /// A consumer waits for delayed messages that cannot wait for it.
    fn await_due_messages(&mut self) {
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
    fn retry_old_values(&mut self) {
        let publish = |it: &mut Self| {
            it.publish_with(|batch| (batch.keys, batch.count, batch.delay, batch.is_held) = (3, 9, 0, false))
        };
        self.add(publish);
        self.reject();
        self.add_all(&[publish, Self::repair]);
    }

    fn subscribe(&mut self, queue: usize) {
        let (client, settling) =
            (self.any_client(), self.pick(&[Settling::Acknowledge, Settling::Acknowledge, Settling::Never]));
        let step = self.consume_as(client, queue, settling);
        self.push(step);
    }

    fn interrupt_publisher(&mut self) {
        // Something may happen between the publishes of a transaction and its commit.
        let step = self.publish();
        if let (Step::Publish { client, .. }, true) = (&step, self.random.one_in(2)) {
            let commit = self.commit(*client);
            self.plan.steps.push(step);
            self.add_any(&[Self::operate, Self::configure, Self::fault, |it| it.order(0, Action::Delete)]);
            return self.plan.steps.push(commit);
        }
        self.push(step);
        self.random.one_in(3).then(|| self.add(Self::work));
        self.disturb();
        self.add_any(&[Self::publish, Self::consume]);
    }

    /// Other applications are there first, or come when there is a backlog.
    fn crowd_in(&mut self) {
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
    fn recover_wide_transaction(&mut self) {
        let client = self.plan.clients.len();
        self.plan.clients.push(Profile { publishing: Publishing::Transactions, ..Profile::administrator(0) });
        let (size, topic) = (self.pick(&[1_000, 4_000, 4_000]), Some("a.b".to_owned()));
        let batch = Batch { topic, count: 150, size, is_persistent: true, ..Batch::default() };
        self.push(Step::Publish { client, batch });
        let crash = self.crash();
        self.push(crash);
    }

    /// The volume fills with messages, or with their dead letters.
    fn fill_disk(&mut self) {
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
    fn run_short(&mut self) {
        if self.random.one_in(2) {
            self.add(Self::consume);
            self.random.one_in(2).then(|| self.add_any(&[Self::stall, Self::stop_reading]));
        }
        self.add(Self::fill_memory);
    }

    /// The first client is mostly the contractor. It may be unable to hear of its revocation, and so may its node.
    fn lose_access(&mut self) {
        let revocation = self.revoke();
        let as_contractor =
            |action| Step::Administer(Order { user: User::Contractor, node: 0, queue: 0, action });
        match self.random.below(7) {
            0..3 if self.plan.nodes > 1 => {
                let action = self.pick(&[Action::Delete, Action::Unbind, Action::Pause, Action::Purge]);
                let partition = Step::Fault { node: 0, fault: Fault::Partition };
                return self.plan.steps.extend([
                    partition,
                    revocation,
                    Step::ReconnectIn(1_000),
                    as_contractor(action),
                ]);
            }
            0 => return self.add_all(&[Self::publish, Self::intrude, Self::intrude]),
            5 => {
                return self.add_all(&[
                    Self::publish,
                    Self::tamper,
                    Self::tamper,
                    Self::tamper,
                    Self::publish,
                ]);
            }
            1 | 3 if self.dead_letter_queue(0).is_some() => {
                self.plan.steps.extend([as_contractor(Action::Bridge), revocation, Step::Wait(3_000)]);
            }
            2 | 4 => {
                let [before, after] = [(); 2].map(|()| self.publish_as(0, 5, 200));
                let action = self.action(0);
                [before, revocation, after, as_contractor(action)]
                    .into_iter()
                    .for_each(|step| self.push(step));
            }
            _ => {
                self.push_consumer(0, &[Settling::Acknowledge, Settling::Automatic]);
                self.plan.steps.extend(self.random.one_in(3).then_some(Step::Stall { client: 0 }));
                self.push(revocation);
            }
        }
        let step = self.publish_as(1, 5, 200);
        self.push(step);
    }

    /// A device loses its connection in the middle of its exchanges, and returns.
    fn reconnect_device(&mut self) {
        let Some(client) = self.plan.clients.iter().position(|it| it.session.is_some()) else {
            return self.begin_plainly();
        };
        self.push_consumer(client, &[Settling::Acknowledge, Settling::Acknowledge, Settling::Never]);
        for _ in 0..1 + self.random.below(2) {
            self.add_traffic();
            let (node, fault) = (
                self.plan.clients[client].node,
                self.pick(&[Fault::Kill, Fault::Restart, Fault::Pause(20_000)]),
            );
            let roam = Step::Roam { client, node: self.random.below(self.plan.nodes as u64) as usize };
            let ending = self.pick(&[
                Step::Leave { client },
                Step::Close { client },
                Step::Fault { node, fault },
                roam.clone(),
            ]);
            self.push(ending);
            self.plan.steps.extend((!self.random.one_in(3)).then_some(roam));
        }
    }

    fn fail_under_traffic(&mut self) {
        if self.random.one_in(5) {
            self.add(Self::work);
        } else {
            let client = self.any_client();
            self.push_consumer(
                client,
                &[Settling::Acknowledge, Settling::Automatic, Settling::Automatic, Settling::Mixed],
            );
        }
        self.add_any(&[Self::fault, Self::crash]);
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
            let ending = self.pick(&[Step::Forget { node, is_replaced, redeclares }, Step::Wait(8_000)]);
            self.push(ending);
        }
    }

    /// The second reader stands by for the first.
    fn store_offsets(&mut self) {
        for _ in 0..2 * usize::from(self.plan.queues[0].is_stream()) {
            let (client, start) =
                (self.any_client(), self.pick(&[Start::StoredOrFirst, Start::StoredOrNext]));
            let settling = self.pick(&[Settling::Acknowledge, Settling::Acknowledge, Settling::Mixed]);
            self.push(Step::Read { client, queue: 0, start, settling });
        }
        self.add_all(&[Self::publish, Self::wait]);
        self.add_any(&[Self::crash, Self::crash, Self::restore, Self::close, Self::cancel]);
        self.add(Self::consume);
    }
}
