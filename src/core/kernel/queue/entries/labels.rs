//! Labels, the fields that consecutive messages share: publisher, exchange, routing key, protocol and
//! persistence.
//!
//! A publisher often sends many messages with the same names. Chunks and delivery batches keep such a label
//! once, and each message has only the number of its label.

use crate::ids::{ConnectionId, Origin};
use crate::message::{Body, MessageView};

#[derive(Clone, Copy, Debug, Default)]
struct Label {
    publisher: ConnectionId,
    /// Protocol, persistence and the lengths of both names in one number, so that one comparison finds most
    /// differences.
    shape: u64,
    /// Where the name of the exchange begins in `names`. The routing key follows it.
    names: u32,
}

/// Labels in the order in which they were first needed.
#[derive(Debug, Default)]
pub(crate) struct Labels {
    list: Vec<Label>,
    names: String,
}

const PERSISTENT: u64 = 1 << 63;

/// The value of [`Label::shape`] for a message.
#[inline]
fn shape(message: &MessageView<'_>) -> u64 {
    message.exchange.len() as u64
        | (message.routing_key.len() as u64) << 16
        | (message.origin as u64) << 32
        | if message.persistent { PERSISTENT } else { 0 }
}

impl Label {
    fn exchange(&self) -> std::ops::Range<usize> {
        let from = self.names as usize;
        from..from + (self.shape & 0xffff) as usize
    }

    fn routing_key(&self) -> std::ops::Range<usize> {
        let from = self.exchange().end;
        from..from + (self.shape >> 16 & 0xffff) as usize
    }

    fn origin(&self) -> Origin {
        Origin::from_byte((self.shape >> 32) as u8).unwrap_or_else(|| unreachable!("`shape` has an origin"))
    }
}

impl Labels {
    /// The number of the message's label. It is the last label if that one fits, else a new one.
    /// [`super::packed::lengths`] has checked that the names are short enough.
    #[inline]
    pub(crate) fn note(&mut self, message: &MessageView<'_>) -> u32 {
        if let Some(last) = self.list.last()
            && last.shape == shape(message)
            && last.publisher == message.publisher
            && self.same(last.routing_key(), message.routing_key)
            && self.same(last.exchange(), message.exchange)
        {
            return to_u32(self.list.len() - 1);
        }
        self.push(message)
    }

    /// Whether a known name equals `name`. Both must have the same length.
    #[inline]
    fn same(&self, range: std::ops::Range<usize>, name: &str) -> bool {
        self.names.as_bytes().get(range).is_some_and(|known| same_bytes(known, name.as_bytes()))
    }

    #[inline]
    fn push(&mut self, message: &MessageView<'_>) -> u32 {
        let names = to_u32(self.names.len());
        self.names.push_str(message.exchange);
        self.names.push_str(message.routing_key);
        if self.list.capacity() == 0 {
            // A quiet queue usually needs only one label.
            self.list.reserve_exact(1);
        }
        self.list.push(Label { publisher: message.publisher, shape: shape(message), names });
        to_u32(self.list.len() - 1)
    }

    /// The message with that label, head and body.
    #[inline(always)]
    pub(crate) fn view<'a>(&'a self, label: u32, head: &'a [u8], body: &'a [u8]) -> MessageView<'a> {
        let label = &self.list[label as usize];
        MessageView {
            origin: label.origin(),
            persistent: label.shape & PERSISTENT != 0,
            publisher: label.publisher,
            exchange: self.names.get(label.exchange()).unwrap_or_default(),
            routing_key: self.names.get(label.routing_key()).unwrap_or_default(),
            head,
            body: Body::Slice(body),
            overlay: None,
            shared: None,
        }
    }

    /// Move all labels of `other` to the end. Returns by how much their numbers have grown.
    pub(crate) fn append(&mut self, other: &mut Labels) -> u32 {
        let base = to_u32(self.list.len());
        let names = to_u32(self.names.len());
        self.names.push_str(&other.names);
        self.list.extend(other.list.drain(..).map(|label| Label { names: label.names + names, ..label }));
        other.names.clear();
        base
    }

    /// Remove all labels. Buffers larger than `keep` bytes are freed.
    pub(crate) fn clear(&mut self, keep: usize) {
        self.list.clear();
        self.names.clear();
        self.list.shrink_to(keep / size_of::<Label>());
        self.names.shrink_to(keep);
    }

    /// Bytes allocated.
    #[inline]
    pub(crate) fn memory(&self) -> usize {
        self.list.capacity() * size_of::<Label>() + self.names.capacity()
    }
}

/// Whether two slices of the same length are equal. Empty slices and slices of 8 to 16 bytes need no function
/// call: the default exchange has an empty name, and most keys have such a length.
#[inline]
fn same_bytes(left: &[u8], right: &[u8]) -> bool {
    match (left.first_chunk::<8>(), left.last_chunk::<8>(), right.first_chunk::<8>(), right.last_chunk::<8>())
    {
        (Some(left_first), Some(left_last), Some(right_first), Some(right_last)) if left.len() <= 16 => {
            left_first == right_first && left_last == right_last
        }
        _ => left.is_empty() || left == right,
    }
}

/// Labels and names belong to less than 4 GiB of messages.
#[inline]
fn to_u32(value: usize) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}
