//! The effects of an operator's actions. An action that is refused has none, and neither has a dry run.

use super::queue::Promise;
use super::{Address, Certainty, Entry, Model, Status};
use crate::plan::{Action, Settings};

const EXCHANGE: &str = "x-dead-letter-exchange";
/// The settings by which a queue removes waiting messages.
const LIMITS: [&str; 3] = ["x-max-length", "x-max-length-bytes", "x-message-ttl"];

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
    /// The number of messages that had been published when it was answered.
    pub messages: usize,
}

/// An action that waits for its answer, with the state before it.
pub struct Change<'a> {
    queue: usize,
    action: &'a Action,
    preview: Option<Preview>,
    was_bound: Certainty,
    paused_since: Option<usize>,
    ready: Vec<usize>,
    promise: Option<Promise>,
}

impl Model {
    /// Allows what clients may see before the operator has the answer.
    pub fn begin_change<'a>(
        &mut self,
        queue: usize,
        action: &'a Action,
        preview: Option<Preview>,
    ) -> Change<'a> {
        let is_known = !LIMITS.iter().any(|name| self.queues[queue].has(name))
            && self.entries(queue).all(|(_, message, _)| message.status == Status::Confirmed);
        let (ready, messages) = (self.ready(queue), self.messages.len());
        let promise = preview.filter(|_| is_known).map(|Preview { losses, .. }| Promise { losses, messages });
        let state = &mut self.queues[queue];
        let (was_bound, paused_since) = (state.is_bound, state.paused_since);
        state.is_changing = true;
        match action {
            Action::Bind | Action::Unbind => self.doubt_binding(queue),
            Action::Resume => state.paused_since = None,
            Action::CloseConnections => self.connections.iter_mut().for_each(|it| it.is_doubtful = true),
            _ => {}
        }
        Change { queue, action, preview, was_bound, paused_since, ready, promise }
    }

    /// The messages that the broker has not routed yet may meet either state of the binding.
    fn doubt_binding(&mut self, queue: usize) {
        let state = &mut self.queues[queue];
        state.is_bound = Certainty::Maybe;
        for message in self.messages.iter_mut().filter(|message| message.status == Status::Unknown) {
            if matches!(&message.address, Address::Topic(key) if state.matches(key)) {
                match message.entry_mut(queue) {
                    Some(entry) => entry.excuse = Some(Entry::REBOUND),
                    None => message.entries.push(Entry::new(queue, Some(Entry::REBOUND))),
                }
            }
        }
    }

    pub fn end_change(&mut self, change: Change<'_>, answer: Answer) {
        let (queue, messages, source) = (change.queue, self.messages.len(), self.source(change.queue));
        let (state, is_done) = (&mut self.queues[queue], answer == Answer::Done);
        state.is_changing = false;
        match change.action {
            _ if answer == Answer::Refused => {
                (state.is_bound, state.paused_since) = (change.was_bound, change.paused_since);
            }
            Action::SetPolicy { is_operator: true, settings } => self.change_settings(&change, settings),
            Action::SetPolicy { settings, .. } => {
                let has_route = settings.contains_key(EXCHANGE) && (is_done || state.routes[1]);
                self.change_route(queue, 1, has_route);
                self.change_settings(&change, settings);
            }
            Action::DeletePolicy { is_operator: false } => self.change_route(queue, 1, false),
            Action::Update(settings) => {
                if let Some(exchange) = settings.get(EXCHANGE) {
                    let has_route = !exchange.is_null() && (is_done || state.routes[0]);
                    self.change_route(queue, 0, has_route);
                }
                self.change_settings(&change, settings);
            }
            Action::Purge | Action::Discard if !is_done => self.begin_purge(queue),
            Action::Purge | Action::Discard => {
                // A confirmed purge spares the messages that have arrived after its preview.
                let end = change.preview.map_or(messages, |preview| preview.messages);
                self.excuse(Entry::PURGED, |number, _, queue| queue == source && number < end);
                if *change.action == Action::Purge && change.preview.is_none() {
                    self.note_purged(queue, &change.ready);
                }
            }
            Action::Delete => state.may_be_gone = true,
            Action::Bind if is_done => state.is_bound = Certainty::Yes,
            Action::Unbind if is_done => state.is_bound = Certainty::No,
            Action::Pause if is_done => _ = state.paused_since.get_or_insert(messages),
            Action::Retry | Action::Move => self.queues[source].retries += 1,
            _ => {}
        }
    }

    fn change_settings(&mut self, change: &Change<'_>, settings: &Settings) {
        let state = &mut self.queues[change.queue];
        state.promise = change.promise;
        state.add_settings(settings);
    }

    fn change_route(&mut self, queue: usize, origin: usize, has_route: bool) {
        let state = &mut self.queues[queue];
        state.routes[origin] = has_route;
        state.promise = None;
        let since = state.routed_since.unwrap_or(self.messages.len());
        state.routed_since = state.routes.contains(&true).then_some(since);
    }
}
