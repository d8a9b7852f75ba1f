//! The list of a cluster's nodes that clients use to fail over: `known-hosts` and the exchange `amq.failover`.
//!
//! The exchange is not part of any topology. Its bindings belong to sessions, so they need neither the journal
//! nor the cluster metadata, and lists of exchanges do not change. The broker implements [`Failover`].

use crate::codec::writer::{put_sized32, put_str8, put_uint8};
use crate::codec::{Composite, Map, array_of_str16, map_of};
use crate::spec::message::{DeliveryProperties, MessageProperties};
use crate::translate::put_header_struct;
use fairlead_kernel::message::Message;
use fairlead_kernel::{ConnectionId, Origin};
use std::fmt::Debug;
use std::sync::Arc;

/// The name of the exchange, of its type, and of the header in its messages.
pub const EXCHANGE: &str = "amq.failover";

/// The type code of an array.
const ARRAY: u8 = 0xaa;

/// The bytes of a connection.open-ok frame besides its URLs: frame header, code, packing flags, array header.
const OPEN_OK_OVERHEAD: usize = 12 + 2 + 2 + 9;

/// Knows the nodes of a cluster, and sends their list to queues.
pub trait Failover: Debug + Send + Sync {
    /// One URL for each node, such as `amqp:tcp:mq1:5672,ssl:mq1:5671`.
    fn known_hosts(&self) -> Arc<[String]>;

    /// Sends the list to a queue soon, and again after each change until the result is dropped.
    fn bind(self: Arc<Self>, vhost: &str, queue: &str) -> Box<dyn FailoverBinding>;
}

/// A queue's binding to `amq.failover`. Dropping it removes the binding.
pub trait FailoverBinding: Debug + Send + Sync {
    /// Whether the queue still exists.
    fn has_queue(&self) -> bool;
}

/// Encodes the field `known-hosts`, or returns `None` if there are no URLs. The list is cut where
/// connection.open-ok would exceed one frame, so that no client has to reassemble a control.
pub(crate) fn known_hosts(urls: &[String], frame_max: u16) -> Option<Vec<u8>> {
    let mut size = OPEN_OK_OVERHEAD;
    let fitting = urls.iter().take_while(|url| {
        size += size_of::<u16>() + url.len();
        size <= usize::from(frame_max)
    });
    let count = fitting.count();
    (count > 0).then(|| url_array(&urls[..count]))
}

/// Encodes URLs as the content of an array.
fn url_array(urls: &[String]) -> Vec<u8> {
    array_of_str16(&urls.iter().map(String::as_str).collect::<Vec<_>>())
}

/// The empty message that carries `urls` to a queue through the default exchange.
#[must_use]
pub fn update_message(queue: &str, urls: &[String]) -> Arc<Message> {
    let headers = map_of(1, |out| {
        put_str8(out, EXCHANGE);
        put_uint8(out, ARRAY);
        put_sized32(out, |out| out.extend_from_slice(&url_array(urls)));
    });
    let properties = MessageProperties {
        content_length: Some(0),
        application_headers: Some(Map::from_content(&headers)),
        ..MessageProperties::default()
    };
    let delivery = DeliveryProperties { routing_key: Some(queue), ..DeliveryProperties::default() };
    let mut head = Vec::new();
    put_header_struct(&mut head, DeliveryProperties::CODE, |out| delivery.encode(out));
    put_header_struct(&mut head, MessageProperties::CODE, |out| properties.encode(out));
    Arc::new(Message {
        origin: Origin::Amqp010,
        persistent: false,
        publisher: ConnectionId(0),
        exchange: "".into(),
        routing_key: queue.into(),
        head: head.into(),
        body: Vec::new(),
        overlay: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Array;
    use crate::codec::frame::put_control;
    use crate::spec::connection::OpenOk;

    #[test]
    fn known_hosts_fill_at_most_one_frame() {
        let urls = vec!["h".repeat(98); 64];
        for (frame_max, expected) in [(4125, 4125), (4124, 4025)] {
            let hosts = known_hosts(&urls, frame_max).unwrap();
            let mut frame = Vec::new();
            put_control(&mut frame, 0, u16::MAX, &OpenOk { known_hosts: Some(Array::from_content(&hosts)) });
            assert_eq!(frame.len(), expected);
        }
        assert_eq!(known_hosts(&[], 4096), None);
    }
}
