//! Draws the steps of operators.

use super::settings;
use super::steps::Drawer;
use crate::plan::{
    Action, Batch, Condition, Harm, MIB, Neglect, Order, Profile, Protocol, Revocation, Role, Settling, Step,
    User,
};
use fairlead_kernel::settings::Setting;
use serde_json::Value;

impl Drawer {
    /// Mostly by the administrator, and often with a preview.
    pub(super) fn order(&mut self, queue: usize, action: Action) -> Step {
        let others =
            [User::Reader, User::Writer, User::Contractor, User::Contractor, User::Neighbour, User::Stranger];
        let user = if self.random.one_in(8) { self.pick(&others) } else { User::Administrator };
        let step =
            if action.has_preview() && self.random.one_in(2) { Step::Preview } else { Step::Administer };
        step(Order { user, node: self.node(), queue, action })
    }

    pub(super) fn action(&mut self, queue: usize) -> Action {
        use Action::*;
        let condition = self.pick(&[Condition::Empty, Condition::Drained, Condition::Unused]);
        let mut actions =
            vec![Purge, Purge, Delete, Delete, DeleteIf(condition), Pause, Resume, CloseConnections];
        actions.extend([Discard, DiscardKey, Deliver, Browse, Summary, Get, Take, Reject]);
        let has_held = self.plan.batches().any(|it| it.is_held);
        actions.extend([DeleteDelayedExchange, DeleteDelayedExchange].into_iter().filter(|_| has_held));
        let queue = &self.plan.queues[queue];
        actions.extend(
            [Bind, Unbind, Unbind]
                .into_iter()
                .filter(|_| queue.pattern.is_some() && queue.role != Role::Copies),
        );
        actions.extend([Rewind, Rewind].into_iter().filter(|_| queue.is_stream()));
        actions
            .extend(std::iter::repeat_n(PurgeKey, 8).filter(|_| queue.arguments.contains_key("x-fair-key")));
        self.pick(&actions)
    }

    pub(super) fn operate(&mut self) -> Step {
        let queue = self.queue();
        let action = self.action(queue);
        self.order(queue, action)
    }

    /// A user who is no administrator uses the queue of an MQTT session.
    pub(super) fn intrude(&mut self) -> Step {
        let Some(queue) = self.plan.queues.iter().position(|it| it.role == Role::Session) else {
            return self.operate();
        };
        let is_other = |it: &Profile| it.user != User::Administrator && it.protocol != Protocol::Mqtt;
        match self.plan.clients.iter().position(is_other).filter(|_| self.random.one_in(2)) {
            Some(client) if self.random.one_in(3) => Step::Purge { client, queue },
            Some(client) if self.random.one_in(2) => {
                Step::Publish { client, batch: Batch::result(Some(queue)) }
            }
            Some(client) => self.consume_as(client, queue, Settling::Acknowledge),
            None => {
                let action = self.action(queue);
                Step::Administer(Order { user: User::Contractor, node: self.node(), queue, action })
            }
        }
    }

    /// Removes one of the queue's arguments. A key without its exchange would route dead letters elsewhere.
    pub(super) fn remove_argument(&mut self, queue: usize) -> Option<Action> {
        let names = self.plan.queues[queue].arguments.keys();
        let names: Vec<_> = names.filter(|name| *name != settings::ROUTING_KEY).cloned().collect();
        let name = (!names.is_empty()).then(|| self.pick(&names))?;
        let key = (name == settings::EXCHANGE).then(|| settings::ROUTING_KEY.to_owned());
        Some(Action::Update([name].into_iter().chain(key).map(|name| (name, Value::Null)).collect()))
    }

    /// Whether the last policy that was set for a queue is an operator policy, if there is one.
    fn last_policy(&self, queue: usize) -> Option<bool> {
        self.plan.steps.iter().rev().find_map(|step| match step {
            Step::Administer(it) | Step::Preview(it)
                if let Action::SetPolicy { is_operator, .. } = it.action =>
            {
                (it.queue == queue).then_some(is_operator)
            }
            _ => None,
        })
    }

    pub(super) fn configure(&mut self) -> Step {
        let (queue, is_operator) = (self.queue(), self.random.one_in(4));
        let has_route = self.dead_letter_queue(queue).is_some();
        let is_allowed = |it: &Setting| {
            (has_route || !it.name.starts_with("x-dead-letter-"))
                && if is_operator { it.is_for_operators } else { it.policy_key().is_some() }
        };
        let mut settings = settings::draw(&self.mix.settings, queue, is_allowed, &mut self.random);
        let action = match self.random.below(8) {
            // With a lower limit, messages would circle as fast as the broker can pass them on.
            _ if self.plan.queues[queue].is_retry_queue
                && let Some(removal) = self.remove_argument(queue) =>
            {
                removal
            }
            5 if let Some(removal) = self.remove_argument(queue) => removal,
            6 if has_route => Action::DeleteExchange,
            7 if !is_operator => Action::Overrule(settings),
            0 | 3 if let Some(is_operator) = self.last_policy(queue) => Action::DeletePolicy { is_operator },
            0..3 => Action::SetPolicy { is_operator, settings },
            _ => {
                settings
                    .values_mut()
                    .filter(|_| self.random.one_in(3))
                    .for_each(|value| *value = Value::Null);
                Action::Update(settings)
            }
        };
        self.order(queue, action)
    }

    pub(super) fn repair(&mut self) -> Step {
        let chain = self.chain();
        if chain.len() > 1 && !self.is_opening && self.random.one_in(6) {
            return self.order(chain[0], Action::Park);
        }
        let (queue, action) = (
            self.pick(&chain[1.min(chain.len() - 1)..]),
            self.pick(&[Action::Retry, Action::Retry, Action::Move, Action::Move, Action::Edit]),
        );
        self.order(queue, action)
    }

    pub(super) fn bridge(&mut self) -> Step {
        use Action::*;
        let chain = self.chain();
        let copies =
            self.plan.queues.iter().position(|it| it.role == Role::Copies).filter(|_| self.random.one_in(2));
        let queue = copies.unwrap_or_else(|| self.pick(&chain));
        let creates =
            |it: &Step| matches!(it, Step::Administer(it) if it.action == Bridge && it.queue == queue);
        let action = match self.plan.steps.iter().any(creates) || copies.is_some() {
            true => self.pick(&[PauseBridge, ResumeBridge, RestartBridge, DeleteBridge]),
            false => Bridge,
        };
        Step::Administer(Order { user: User::Administrator, node: self.node(), queue, action })
    }

    pub(super) fn replicate(&mut self) -> Step {
        let queue = self.queue();
        self.order(queue, Action::Replicate)
    }

    /// Declares the queue that was deleted last.
    pub(super) fn declare(&mut self) -> Step {
        let deleted = self.plan.steps.iter().rev().find_map(|step| match step {
            Step::Administer(it) | Step::Preview(it) if it.action == Action::Delete => Some(it.queue),
            _ => None,
        });
        deleted.map_or_else(|| self.operate(), Step::Declare)
    }

    pub(super) fn revoke(&mut self) -> Step {
        use Revocation::*;
        let kinds =
            [EmptyPatterns, EmptyReadPattern, EmptyTopicPatterns, DeletePermissions, DeleteUser, ReplaceUser];
        Step::Revoke(self.pick(&kinds))
    }

    /// A new client tries to harm a queue without the right to do so.
    pub(super) fn tamper(&mut self) -> Step {
        use Protocol::*;
        let session = self
            .plan
            .queues
            .iter()
            .position(|it| it.role == Role::Session)
            .filter(|_| !self.random.one_in(3));
        let protocol =
            self.pick(&[Amqp091, Amqp010, Amqp10, Stomp, if session.is_some() { Mqtt } else { Stomp }]);
        let user = if session.is_some() && protocol != Mqtt {
            User::Contractor
        } else {
            self.pick(&[User::Writer, User::Writer, User::Neighbour])
        };
        let (client, node) = (self.plan.clients.len(), self.node());
        self.plan.clients.push(Profile { protocol, user, ..Profile::administrator(node) });
        let harm = self.pick(&[Harm::Delete, Harm::Empty, Harm::Unbind]);
        Step::Tamper { client, queue: session.unwrap_or_else(|| self.queue()), harm }
    }

    pub(super) fn sweep(&mut self) -> Step {
        Step::Sweep { node: self.node(), queue: self.queue() }
    }

    pub(super) fn neglect(&mut self) -> Step {
        let response = (Neglect::Response(self.queue()), 12);
        let (part, count) = self.pick(&[(Neglect::Request, 300), (Neglect::Body, 40), response, response]);
        Step::Neglect { node: self.node(), count, part }
    }

    pub(super) fn limit(&mut self) -> Step {
        Step::Limit { is_stored: self.random.one_in(2), bytes: self.pick(&[1_000, 100_000, 20 * MIB]) }
    }
}
