//! The effects of an operator's actions. An action that is refused has none, and neither has a dry run.

use super::queue::Promise;
use super::{Address, Certainty, Entry, Model, Removal, Status};
use crate::os;
use crate::plan::{Action, Condition, Order, Protocol, Role, User};
use crate::report::record;

const EXCHANGE: &str = "x-dead-letter-exchange";
pub const LIMITS: [&str; 2] = ["x-max-length", "x-max-length-bytes"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    Done,
    Refused,
    /// The action may have had its effect, or may have it later.
    Unknown,
}

/// What the dry run of an action has announced.
#[derive(Clone, Copy, Debug)]
pub struct Preview {
    /// The most messages that would be lost or would expire.
    pub losses: u64,
    pub began: u64,
    /// When it was answered.
    pub at: u64,
}

/// An action that waits for its answer, with the state before it.
pub struct Change<'a> {
    queue: usize,
    action: &'a Action,
    preview: Option<Preview>,
    was_bound: Certainty,
    paused_since: Option<usize>,
    was_bridged: bool,
    began: u64,
    /// Whether the queue has a consumer that only the change could end.
    is_used: bool,
    ready: Vec<usize>,
    /// The number of messages so far, if the model knows that the queue loses none of them without the change.
    known: Option<usize>,
}

impl Model {
    /// Allows what clients may see before the operator has the answer.
    pub fn begin_change<'a>(
        &mut self,
        &Order { queue, ref action, user, .. }: &'a Order,
        preview: Option<Preview>,
    ) -> Change<'a> {
        // A preview announces only the losses that its change adds.
        let state = &self.queues[queue];
        let may_expire =
            state.has("x-message-ttl") || self.entries(queue).any(|(_, it, _)| it.time_to_live.is_some());
        let is_routed = |number| state.routed_since.is_some_and(|first| number >= first);
        let is_known = !LIMITS.iter().any(|name| state.has(name))
            && self
                .entries(queue)
                .all(|(number, it, _)| it.status.is_accepted() && (!may_expire || is_routed(number)));
        let (source, ready, known) =
            (self.source(queue), self.ready(queue), is_known.then_some(self.messages.len()));
        let is_used = self.has_steady_consumer(queue);
        let state = &mut self.queues[queue];
        let (was_bound, paused_since, was_bridged) = (state.is_bound, state.paused_since, state.is_bridged);
        state.is_changing = true;
        match action {
            Action::Bind | Action::Unbind => self.doubt_binding(queue),
            // The model lets these messages pass as those of a bridge do.
            Action::Bridge | Action::Park => {
                state.is_bridged = true;
                state.has_other_bridge |= user != User::Contractor || *action == Action::Park;
            }
            Action::DeleteBridge if state.queue.role == Role::Copies => state.may_be_gone = true,
            Action::ResumeBridge | Action::RestartBridge => state.buffered_since = None,
            Action::Get => state.gets += 1,
            Action::Replicate => state.is_moving = true,
            Action::Move => self.queues[source].was_moved = true,
            Action::Pause => state.was_paused = true,
            Action::Resume => state.paused_since = None,
            Action::Rewind => state.acknowledged.clear(),
            Action::CloseConnections if user == User::Administrator => {
                let is_certain = self.is_undisturbed();
                for connection in self.connections.iter_mut().filter(|it| it.profile.user == user) {
                    is_certain.then(|| connection.spare());
                    connection.doubt();
                }
            }
            _ => {}
        }
        Change {
            queue,
            action,
            preview,
            was_bound,
            paused_since,
            was_bridged,
            began: os::now(),
            is_used,
            ready,
            known,
        }
    }

    /// The messages that the broker has not routed yet may meet either state of the binding.
    fn doubt_binding(&mut self, queue: usize) {
        let state = &mut self.queues[queue];
        state.is_bound = Certainty::Maybe;
        for message in &mut self.messages {
            let is_open = message.status == Status::Unknown || message.is_held();
            if is_open && message.address.topic().is_some_and(|key| state.matches(key)) {
                match message.entry_mut(queue) {
                    Some(entry) => entry.excuse = Some(Entry::REBOUND),
                    None => message.entries.push(Entry::new(queue, Some(Entry::REBOUND))),
                }
            }
        }
    }

    /// `losses` is what the response has reported.
    pub fn end_change(&mut self, change: Change<'_>, answer: Answer, losses: Option<u64>) {
        let (queue, messages, source) = (change.queue, self.messages.len(), self.source(change.queue));
        let at = os::now();
        let (state, is_done) = (&mut self.queues[queue], answer == Answer::Done);
        state.is_changing = false;
        if answer != Answer::Refused && change.action.changes_settings() {
            let losses = change.preview.map(|preview| preview.losses).or(losses);
            state.promise = change.known.zip(losses).map(|(messages, losses)| Promise {
                losses,
                messages,
                at: change.began,
            });
        }
        match change.action {
            _ if answer == Answer::Refused => {
                (state.is_bound, state.paused_since) = (change.was_bound, change.paused_since);
                state.is_bridged = change.was_bridged;
            }
            Action::SetPolicy { is_operator: true, settings } => self.queues[queue].add_settings(settings),
            Action::SetPolicy { settings, .. } => {
                let has_route =
                    settings.contains_key(EXCHANGE) && ((is_done && !state.is_overruled) || state.routes[1]);
                self.change_route(queue, 1, has_route);
                self.queues[queue].add_settings(settings);
            }
            Action::Overrule(settings) => {
                let has_route = settings.contains_key(EXCHANGE) && (is_done || state.routes[1]);
                state.is_overruled = true;
                self.change_route(queue, 1, has_route);
                self.queues[queue].add_settings(settings);
            }
            Action::DeleteExchange => (state.has_lost_exchange, state.routed_since) = (true, None),
            Action::DeletePolicy { is_operator: false } => self.change_route(queue, 1, false),
            Action::Update(settings) => {
                if let Some(exchange) = settings.get(EXCHANGE) {
                    let has_route = !exchange.is_null() && (is_done || state.routes[0]);
                    self.change_route(queue, 0, has_route);
                }
                self.queues[queue].add_settings(settings);
            }
            Action::Purge | Action::PurgeKey | Action::Discard | Action::DiscardKey => {
                self.purge(&change, is_done)
            }
            Action::Take if !is_done => self.purge(&change, false),
            Action::Reject if !is_done => state.has_unseen_rejections = true,
            Action::Delete if is_done => {
                (state.may_be_gone, state.deleted_at) = (true, Some(at));
                self.note_purged(queue, &change.ready);
            }
            Action::DeleteIf(condition) if is_done => self.delete_if(*condition, &change),
            Action::Delete | Action::DeleteIf(_) => state.may_be_gone = true,
            Action::PauseBridge if is_done => _ = state.buffered_since.get_or_insert(at),
            Action::DeleteBridge => state.buffered_since = None,
            Action::DeleteDelayedExchange => {
                self.has_lost_delayed_exchange = true;
                self.excuse(Entry::LOST_EXCHANGE, |_, message, _| {
                    matches!(message.address, Address::Delayed(_))
                });
            }
            Action::Bind if is_done => state.is_bound = Certainty::Yes,
            Action::Unbind if is_done => state.is_bound = Certainty::No,
            Action::Pause if is_done => _ = state.paused_since.get_or_insert(messages),
            Action::Bridge | Action::RestartBridge | Action::ResumeBridge if queue != source => {
                self.queues[source].retries += 1
            }
            Action::Retry | Action::Move | Action::Edit => self.queues[source].retries += 1,
            _ => {}
        }
    }

    fn purge(&mut self, change: &Change<'_>, is_done: bool) {
        let key = matches!(change.action, Action::PurgeKey | Action::DiscardKey).then_some(0);
        let position = self.begin_purge(change.queue, key, change.began);
        // A confirmed purge spares the messages that have arrived after its preview.
        let until = change.preview.map_or_else(os::now, |preview| preview.at);
        let is_whole = *change.action == Action::Purge && change.preview.is_none();
        if is_done {
            self.end_purge((change.queue, position), until, if is_whole { &change.ready } else { &[] });
        }
    }

    /// Notes that a client declares a deleted queue again, which has none of its bindings.
    pub fn begin_declaration(&mut self, queue: usize) {
        self.doubt_binding(queue);
        self.queues[queue].last_used = os::now();
    }

    /// Notes that the queue and its bindings exist again.
    pub fn end_declaration(&mut self, queue: usize) {
        let (state, now) = (&mut self.queues[queue], os::now());
        state.removals.push(Removal { began: 0, until: now, key: None, deleted_at: state.deleted_at.take() });
        (state.may_be_gone, state.paused_since, state.promise) = (false, None, None);
        let has_route = state.queue.arguments.contains_key(EXCHANGE);
        self.change_route(queue, 0, has_route);
    }

    /// Notes that a client subscribes, which creates and binds the queue if that is necessary.
    pub fn begin_subscription(&mut self, queue: usize) {
        let state = &mut self.queues[queue];
        // A subscription whose binding an operator has removed may be replaced.
        state.may_be_gone |= state.is_declared && state.is_bound != Certainty::Yes;
        if state.may_be_gone || !state.is_declared {
            self.doubt_binding(queue);
        }
    }

    pub fn end_subscription(&mut self, queue: usize, protocol: Protocol) {
        let state = &mut self.queues[queue];
        // The model does not know the name of the queue of a temporary MQTT session.
        state.is_declared = protocol != Protocol::Mqtt || !state.queue.is_temporary();
        if !state.is_changing {
            state.is_bound = Certainty::Yes;
        }
    }

    /// A conditional deletion has succeeded, so its condition must have held.
    fn delete_if(&mut self, condition: Condition, change: &Change<'_>) {
        let has_delivered = self.all_consumers(change.queue).next().is_some();
        let state = &mut self.queues[change.queue];
        // Unacknowledged messages do not prevent a deletion if the queue only has to be empty.
        let counts_all = condition == Condition::Drained || (!has_delivered && !state.is_bridged);
        if condition == Condition::Unused && change.is_used {
            record("fate: a queue with a consumer is deleted as unused", change.queue);
        }
        state.empty_at = (condition != Condition::Unused && !state.may_be_gone && !state.is_stream())
            .then_some((change.began, counts_all));
        state.may_be_gone = true;
    }

    fn change_route(&mut self, queue: usize, origin: usize, has_route: bool) {
        let state = &mut self.queues[queue];
        state.routes[origin] = has_route;
        let since = state.routed_since.unwrap_or(self.messages.len());
        state.routed_since = (state.routes.contains(&true) && !state.has_lost_exchange).then_some(since);
    }
}
