//! The messages that a connection publishes, and their confirms.

use super::Task;
use super::protocol::Command;
use super::session::Session;
use crate::model::{Address, Model, Status};
use crate::oracle::{content, service};
use crate::os;
use crate::plan::{Batch, Publishing};
use crate::report::reach;
use std::collections::VecDeque;

impl Session {
    pub(super) fn can_begin(&mut self, task: &Task, model: &mut Model) -> bool {
        let Task::Publish(batch) = task else {
            return !matches!(task, Task::Commit | Task::Rollback) || self.codec.is_ready();
        };
        if batch.is_paced && self.last_publish == os::now() {
            return false;
        }
        let Some(address) = next_address(batch, model) else { return true };
        // In AMQP 1.0, the link to a missing queue is refused before the first message.
        model.connections[self.connection].has_published = true;
        self.codec.can_publish(model.route(&address), &mut self.socket.output)
    }

    /// Sends the next message of a batch, and puts the rest back.
    pub(super) fn publish(&mut self, mut batch: Batch, tasks: &mut VecDeque<Task>, model: &mut Model) {
        if batch.count == 0 {
            if batch.closes {
                tasks.push_front(Task::Close);
            } else if !self.unanswered.is_empty() {
                tasks.push_front(Task::RoundTrip);
            }
            return;
        }
        let address = next_address(&batch, model);
        (batch.count, self.last_publish) = (batch.count - 1, os::now());
        if let Some(address) = address {
            let number = model.publish(self.connection, &batch, address, os::now());
            self.send_message(number, model);
        }
        tasks.push_front(Task::Publish(batch));
    }

    pub(super) fn send_message(&mut self, number: usize, model: &mut Model) {
        let message = &model.messages[number];
        let (route, body) = (model.route(&message.address), &content::body(number, message.size));
        self.codec.send(Command::Publish { number, message, route, body }, &mut self.socket.output);
        match self.profile.publishing {
            Publishing::Plain => self.unanswered.push(number),
            Publishing::Confirms | Publishing::ExactlyOnce => self.unconfirmed += 1,
            Publishing::Transactions => model.connections[self.connection].uncommitted.push(number),
        }
    }

    pub(super) fn on_confirm(&mut self, numbers: Vec<usize>, is_accepted: bool, model: &mut Model) {
        // An MQTT client also finishes the publishes of its earlier connections.
        self.unconfirmed -=
            numbers.iter().filter(|it| model.messages[**it].connection == self.connection).count();
        reach(format!("confirm: {is_accepted}"));
        numbers.first().filter(|_| !is_accepted).into_iter().for_each(|it| service::check_nack(model, *it));
        for number in numbers {
            let status = if is_accepted { Status::Confirmed } else { after_nack(model, number) };
            model.set_status(&[number], status);
        }
    }
}

/// Where the next message of a batch goes. One for a queue whose declaration was refused is skipped.
pub fn next_address(batch: &Batch, model: &Model) -> Option<Address> {
    let left = batch.count.checked_sub(1)? as usize;
    match batch.topic.clone() {
        Some(key) if batch.is_spread => Some(Address::Topic(format!("{key}.{left}"))),
        Some(key) if batch.is_held => Some(Address::Delayed(key)),
        Some(key) => Some(Address::Topic(key)),
        None => Some(batch.queues[left % batch.queues.len()])
            .filter(|it| model.queues[*it].is_declared)
            .map(Address::Queue),
    }
}

/// A nacked message may be in its other queues, in a queue of another node, or among the dead letters.
fn after_nack(model: &Model, number: usize) -> Status {
    match &model.messages[number].entries[..] {
        [entry]
            if !model.is_cluster
                && !model.messages[number].is_retained
                && model.copies(entry) == 1
                && !model.queues[entry.queue].dead_letters_refusals() =>
        {
            Status::NACKED
        }
        _ => Status::Unknown,
    }
}
