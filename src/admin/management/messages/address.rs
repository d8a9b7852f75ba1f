//! The exchange and routing key that a transferred message has with `keep_routing_key`.

use fairlead_kernel::hops::PARKED_ADDRESS;
use fairlead_kernel::message::{Death, HeadReader, Message};
use fairlead_kernel::settings::is_parking_queue;

/// Gives a dead letter the address with which it failed in `destination`, and a parked message the one from its
/// bridge's source. Other messages keep their current address.
pub(super) fn restore(message: &mut Message, destination: &str, reader: &dyn HeadReader) {
    let recorded = before_death(message, destination, reader).or_else(|| before_parking(message, reader));
    // Publishers can write these headers, and no protocol can deliver a longer name.
    if let Some([exchange, key]) = recorded.filter(|names| names.iter().all(|name| name.len() <= 255)) {
        (message.exchange, message.routing_key) = (exchange, key);
    }
}

fn before_death(message: &Message, queue: &str, reader: &dyn HeadReader) -> Option<[Box<str>; 2]> {
    let find = |deaths: &[Death]| {
        let death = deaths.iter().find(|death| *death.queue == *queue)?;
        Some([death.exchange.clone(), death.routing_keys.first()?.clone()])
    };
    // A dead letter that was published again, for example by a bridge, has its history in its headers.
    message
        .overlay
        .as_ref()
        .and_then(|it| find(&it.deaths))
        .or_else(|| find(&reader.history(&message.head).deaths))
}

fn before_parking(message: &Message, reader: &dyn HeadReader) -> Option<[Box<str>; 2]> {
    if !is_parking_queue(&message.routing_key) {
        return None;
    }
    let [exchange, key] = PARKED_ADDRESS.map(|name| reader.header(&message.head, name));
    Some([exchange?.as_text()?.into(), key?.as_text()?.into()])
}
