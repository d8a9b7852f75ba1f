//! Draws the first steps of a plan. They build the states that its focuses are about, in the first queue. Steps in a
//! random order would rarely build such a state before they destroy it.

mod shortage;
mod waiting;

use super::Focus;
use super::steps::Drawer;
use crate::plan::{Action, Fault, Order, Settling, Start, Step, User};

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
