//! Reuses the encoded sections of a delivery for the similar deliveries that follow it.

use super::encode_delivery;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::session::Delivery;
use fairlead_kernel::{Body, Origin, Time};

/// Longer heads usually contain an id, and so do not repeat.
const MAX_HEAD: usize = 128;

/// The sections before the body of an earlier delivery.
#[derive(Debug, Default)]
pub(crate) struct RepeatedPrefix {
    head: Vec<u8>,
    persistent: bool,
    encoded: Vec<u8>,
}

impl RepeatedPrefix {
    /// Must see every delivery of the connection, because [`Delivery::alike`] refers to the previous one.
    #[inline]
    pub(crate) fn observe(&mut self, delivery: &Delivery<'_>) {
        if !delivery.alike {
            self.encoded.clear();
        }
    }

    /// Gives the same result as [`encode_delivery`].
    #[inline]
    pub(crate) fn encode<'a>(
        &mut self,
        delivery: &Delivery<'a>,
        readers: &HeadReaders,
        now: Time,
        prefix: &mut Vec<u8>,
    ) -> (Body<'a>, &'a [u8]) {
        let message = &delivery.message;
        let is_plain = message.origin == Origin::Amqp100
            && message.overlay.is_none()
            && matches!(delivery, Delivery { redelivered: false, delivery_count: 0, expires: Time(0), .. });
        if is_plain
            && !self.encoded.is_empty()
            && self.persistent == message.persistent
            && self.head == message.head
        {
            prefix.extend_from_slice(&self.encoded);
            return (message.body, &[]);
        }
        let start = prefix.len();
        let (body, footer) = encode_delivery(delivery, readers, now, prefix);
        if is_plain
            && delivery.alike
            && self.encoded.is_empty()
            && footer.is_empty()
            && message.head.len() <= MAX_HEAD
        {
            message.head.clone_into(&mut self.head);
            self.persistent = message.persistent;
            self.encoded.extend_from_slice(&prefix[start..]);
        }
        (body, footer)
    }
}
