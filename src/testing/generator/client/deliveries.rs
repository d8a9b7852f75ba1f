//! What a connection does with its deliveries: it settles them at once or later, or works on them as jobs.

use super::Task;
use super::protocol::{Command, Details};
use super::session::Session;
use crate::bug::Bug;
use crate::model::{Address, Consumer, Delivery, Job, Model, Outcome};
use crate::oracle::{access, content, effects, fate, streams};
use crate::os;
use crate::plan::{Batch, Protocol, Publishing, Settling};
use crate::report::{Checked, note, record, violation};
use std::collections::VecDeque;

/// The most jobs of a worker between two commits or round trips.
const JOBS_AT_ONCE: usize = 5;

/// `earlier` is the number of the message's earlier deliveries.
fn outcome(settling: Settling, number: usize, is_flagged: bool, earlier: usize) -> Outcome {
    match (settling, number % 7) {
        (Settling::Never | Settling::Work { .. } | Settling::Continue, _) | (Settling::Mixed, 1) => {
            Outcome::Held
        }
        (Settling::RequeueOnce, _) | (Settling::Mixed, 3) if !is_flagged => Outcome::Requeued,
        (Settling::Fail, _) if earlier < 3 => Outcome::Requeued,
        (Settling::Reject, _) | (Settling::Mixed, 4) => Outcome::Rejected,
        _ => Outcome::Consumed,
    }
}

impl Session {
    pub(super) fn on_delivery(
        &mut self,
        (position, tag): (usize, String),
        (number, is_flagged): (usize, bool),
        Details { properties, key, offset }: Details,
        model: &mut Model,
    ) -> Checked {
        let connection = self.connection;
        let consumer = model.connections[connection].consumers.get(position);
        let is_routed = |it: &&Consumer| model.messages[number].entry(model.source(it.queue)).is_some();
        let Some(&Consumer { queue, settling, is_selective, reader, .. }) = consumer.filter(is_routed) else {
            return violation("fate: a message reaches the wrong consumer", format_args!("message {number}"));
        };
        let is_settled = settling == Settling::Automatic || tag.is_empty();
        let earlier = model.messages[number].entry(model.source(queue)).map_or(0, |it| it.deliveries.len());
        let outcome = match outcome(settling, number, is_flagged, earlier) {
            _ if is_settled => Outcome::Consumed,
            _ if self.is_closed || model.connections[connection].is_closing => Outcome::Held,
            outcome => outcome,
        };
        note(format_args!(
            "connection {connection} gets message {number} from queue {queue}, flagged {is_flagged}: {outcome:?}"
        ));
        if !is_settled && outcome != Outcome::Held && !Bug::AcksForgotten.is_planted() {
            self.codec.send(Command::Settle { tag: &tag, outcome }, &mut self.socket.output);
        }
        let at = os::now();
        access::check_delivery(model, self.profile, number)?;
        fate::check_delivery(model, number, queue, at);
        effects::check_delivery(model, number, (connection, position));
        if is_selective && !model.messages[number].key.is_multiple_of(10) {
            record("fate: a message does not match its consumer's selector", number);
        }
        if !is_flagged {
            self.order.check(model, number, queue);
        }
        properties.iter().for_each(|it| content::check_properties(model, number, it));
        key.iter().for_each(|key| content::check_key(model, number, (connection, position), key));
        offset.iter().for_each(|it| streams::check_read(model, (connection, position), *it, number, outcome));
        let job =
            model.deliver(number, Delivery { connection, at, settled_at: at, is_flagged, queue, outcome });
        let waiting = if settling.is_worker() { &mut self.jobs } else { &mut self.held };
        waiting.extend(job.filter(|_| outcome == Outcome::Held && reader.is_none()).map(|job| (job, tag)));
        Ok(())
    }

    pub(super) fn settle_held(&mut self, settling: Settling, model: &mut Model) {
        let settling = if self.profile.protocol == Protocol::Mqtt { Settling::Acknowledge } else { settling };
        let has_reader = model.connections[self.connection].consumers.iter().any(|it| it.reader.is_some());
        let is_done = self.held.back().is_some_and(|(_, tag)| {
            settling == Settling::Acknowledge
                && !has_reader
                && self.codec.send(Command::AcknowledgeAll(tag), &mut self.socket.output)
        });
        for (job, tag) in std::mem::take(&mut self.held) {
            let outcome = outcome(settling, job.message, false, 0);
            if outcome == Outcome::Held {
                self.held.push_back((job, tag));
                continue;
            }
            if !is_done {
                self.codec.send(Command::Settle { tag: &tag, outcome }, &mut self.socket.output);
            }
            model.settle(job, outcome);
        }
    }

    /// Publishes the results of some jobs, and acknowledges each job at once.
    pub(super) fn work(&mut self, tasks: &mut VecDeque<Task>, model: &mut Model) {
        let Consumer { queue, settling, .. } = model.connections[self.connection].consumers[0];
        let results = if let Settling::Work { results } = settling { results } else { Some(queue) };
        let address = results.map_or(Address::MissingExchange, Address::Queue);
        let is_declared =
            results.is_none_or(|queue| model.queues[queue].is_declared && model.source(queue) == queue);
        if !self.codec.is_ready()
            || is_declared && !self.codec.can_publish(model.route(&address), &mut self.socket.output)
        {
            return;
        }
        // Libraries for AMQP 1.0 send their transfers before their dispositions.
        let settles_first = settling == Settling::Continue && self.profile.protocol != Protocol::Amqp10;
        for _ in 0..if self.profile.protocol == Protocol::Amqp10 { 1 } else { JOBS_AT_ONCE } {
            let Some((job, tag)) = self.jobs.pop_front() else { break };
            let mut settle = Some(Command::Settle { tag: &tag, outcome: Outcome::Consumed });
            settle.take_if(|_| settles_first).map(|it| self.codec.send(it, &mut self.socket.output));
            if is_declared && model.messages[job.message].job.is_none() {
                let result =
                    model.publish(self.connection, &Batch::result(results), address.clone(), os::now());
                model.messages[result].job = Some(job.message);
                match settling {
                    Settling::Continue => model.messages[result].key = model.messages[job.message].key,
                    _ => model.jobs.push(Job { result, ..job }),
                }
                self.send_message(result, model);
            }
            settle.map(|it| self.codec.send(it, &mut self.socket.output));
            model.settle(job, Outcome::Consumed);
        }
        let transacts = self.profile.publishing == Publishing::Transactions;
        self.begin(if transacts { Task::Commit } else { Task::RoundTrip }, tasks, model);
    }
}
