//! The encoded messages of a publisher with confirms.

use crate::wire::Template;
use fairlead_bench::typical::{self, MESSAGES_PER_WRITE, Message};
use std::rc::Rc;

/// Bytes of the number in front of a body, big-endian. No body is smaller.
pub const NUMBER_SIZE: usize = 8;

/// An endless sequence of publishes.
pub trait Messages: std::fmt::Debug {
    /// Encodes up to `count` publishes, beginning with the number `first`. Returns their bytes and their count.
    fn encode(&mut self, first: u64, count: usize) -> (&mut [u8], usize);
}

/// Equal messages. Each body begins with its number, so that a receiver can distinguish a loss from a duplicate.
#[derive(Debug)]
pub struct NumberedMessages {
    batch: Vec<u8>,
    /// The size of a publish.
    each: usize,
    /// The offset of the number in a publish.
    number_at: usize,
}

impl NumberedMessages {
    /// Up to `window` messages are encoded at once.
    pub fn new(template: &Template, body_size: usize, window: usize) -> Self {
        let mut publish = Vec::new();
        template.encode(&vec![b'.'; body_size], &mut publish);
        Self { batch: publish.repeat(window), each: publish.len(), number_at: template.body_at() }
    }
}

impl Messages for NumberedMessages {
    fn encode(&mut self, first: u64, count: usize) -> (&mut [u8], usize) {
        let publishes = &mut self.batch[..count * self.each];
        for (number, publish) in (first..).zip(publishes.chunks_exact_mut(self.each)) {
            publish[self.number_at..][..NUMBER_SIZE].copy_from_slice(&number.to_be_bytes());
        }
        (publishes, count)
    }
}

/// A typical message that is encoded up to its body.
#[derive(Debug)]
pub struct PreparedMessage {
    template: Template,
    id_at: usize,
    body_size: usize,
}

impl PreparedMessage {
    /// Returns `None` if the template does not contain the message's id.
    pub fn new(message: &Message, template: Template) -> Option<Self> {
        let mut publish = Vec::new();
        template.encode(&vec![0; message.body_size], &mut publish);
        let id_at = publish.windows(message.id.len()).position(|bytes| bytes == message.id)?;
        Some(Self { template, id_at, body_size: message.body_size })
    }
}

/// One publisher's cycle through typical messages, in which each gets a new id.
#[derive(Debug)]
pub struct TypicalMessages {
    cycle: Rc<[PreparedMessage]>,
    /// Gives each publisher its own ids, and its own position in the cycle.
    offset: u64,
    body: Vec<u8>,
    batch: Vec<u8>,
}

impl TypicalMessages {
    pub fn new(cycle: Rc<[PreparedMessage]>, publisher: usize) -> Self {
        let body = vec![b'.'; cycle.iter().map(|it| it.body_size).max().unwrap_or_default()];
        Self { cycle, offset: (publisher as u64) << 48, body, batch: Vec::new() }
    }

    /// From now on, each body begins with `stamp`.
    pub fn stamp(&mut self, stamp: u64) {
        self.body[..NUMBER_SIZE].copy_from_slice(&stamp.to_be_bytes());
    }
}

impl Messages for TypicalMessages {
    fn encode(&mut self, first: u64, count: usize) -> (&mut [u8], usize) {
        let count = count.min(MESSAGES_PER_WRITE);
        self.batch.clear();
        for number in (self.offset + first..).take(count) {
            let message = &self.cycle[(number % self.cycle.len() as u64) as usize];
            let (id, id_at) = (typical::id(number), self.batch.len() + message.id_at);
            message.template.encode(&self.body[..message.body_size], &mut self.batch);
            self.batch[id_at..][..id.len()].copy_from_slice(&id);
        }
        (&mut self.batch, count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_id_changes_between_cycles_and_publishers() {
        let message = Message::new(0);
        let template = |message: &Message| Template::Amqp091(message.publish("events", false, 4096));
        let cycle: Rc<[_]> = Rc::new([PreparedMessage::new(&message, template(&message)).unwrap()]);
        let mut expected = Vec::new();
        for number in [7, 8] {
            let renamed = Message { id: typical::id((3 << 48) + number), ..message.clone() };
            template(&renamed).encode(&vec![b'.'; message.body_size], &mut expected);
        }
        assert_eq!(TypicalMessages::new(cycle, 3).encode(7, 2), (&mut expected[..], 2));
    }
}
