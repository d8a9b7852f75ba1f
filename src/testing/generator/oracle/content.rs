//! Content: a delivery has exactly the body that was published, and its routing key and properties.

use crate::client::Properties;
use crate::model::Model;
use crate::report::{Checked, record, violation};

/// The body of a message: its number, again and again.
pub fn body(number: usize, size: u64) -> Vec<u8> {
    let mut body = (number as u64).to_be_bytes().repeat((size as usize).div_ceil(8));
    body.truncate(size as usize);
    body
}

/// The number of the message with this body.
pub fn identify(model: &Model, received: &[u8]) -> Checked<usize> {
    let number = received.first_chunk().map(|first| u64::from_be_bytes(*first) as usize);
    let is_intact =
        |number: &usize| model.messages.get(*number).is_some_and(|it| body(*number, it.size) == received);
    number.filter(is_intact).map_or_else(
        || {
            violation(
                "content: a body was never published",
                format_args!("{number:?}, {} bytes", received.len()),
            )
        },
        Ok,
    )
}

/// A retry restores the routing key. A dead letter may have another one, and so may a message after a move or a bridge.
pub fn check_key(model: &Model, number: usize, (connection, consumer): (usize, usize), key: &str) {
    let queue = model.connections[connection].consumers[consumer].queue;
    let is_rerouted = model.queues[queue].was_moved
        || model.has_retry_loop(queue)
        || model.chain(queue).any(|it| model.queues[it].is_bridged);
    if queue == model.source(queue) && !is_rerouted && key != model.route(&model.messages[number].address).1 {
        record("content: a routing key has changed", format_args!("message {number} has {key:?}"));
    }
}

/// No protocol, queue or operator changes these.
pub fn check_properties(model: &Model, number: usize, found: &Properties) {
    let message = &model.messages[number];
    let connection = &model.connections[message.connection];
    let has_headers = !connection.profile.is_mqtt_3 && connection.will != Some(number);
    let key = has_headers.then(|| message.key.to_string());
    // The default priority differs between the protocols.
    let priority = if message.priority == 0 { found.priority } else { message.priority };
    if *found != (Properties { key, padding: message.padding, priority }) {
        record("content: a property has changed", format_args!("message {number} has {found:?}"));
    }
}
