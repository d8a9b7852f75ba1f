//! Order: the only consumer of a queue gets the messages of one publisher in the order in which they were sent.

use crate::model::Model;
use crate::plan::Publishing;
use crate::report::record;
use std::collections::BTreeMap;

/// The settings that choose another order.
const REORDERING: [&str; 3] = ["x-fair-key", "x-group-key", "x-max-priority"];

/// The last message that has arrived, by queue and publisher.
#[derive(Debug, Default)]
pub struct Order(BTreeMap<(usize, usize), usize>);

impl Order {
    /// Judges a delivery that is not flagged as redelivered.
    pub fn check(&mut self, model: &Model, number: usize, queue: usize) {
        let (message, state) = (&model.messages[number], &model.queues[queue]);
        if message.delay > 0
            || model.connections[message.connection].will == Some(number)
            || state.is_stream()
            || (state.is_bridged && !model.is_undisturbed())
            || model.dead_letter_queue(model.source(queue)).is_some()
            || REORDERING.iter().any(|name| state.has(name))
            || model.all_consumers(queue).count() > 1
        {
            return;
        }
        if let Some(last) = self.0.insert((queue, message.connection), number).filter(|last| *last > number) {
            let publisher = &model.connections[message.connection];
            let is_repeated = publisher.has_ended && publisher.profile.publishing == Publishing::ExactlyOnce;
            let what = if is_repeated && model.has_failed_over {
                "an MQTT publish that is repeated after a failover"
            } else {
                "a message"
            };
            record(
                format!("order: {what} is overtaken"),
                format_args!("{number} after {last} in queue {queue}"),
            );
        }
    }
}
