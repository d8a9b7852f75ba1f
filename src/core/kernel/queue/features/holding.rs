//! The holding queue of a delayed exchange. Its messages wait in the schedule. When they are due, they return to the
//! exchange as at-least-once dead letters do. They carry origin ids, so their targets store them only once.

use crate::command::CommandLog;
use crate::delay::{EXCHANGE_DELAY, exchange_delay};
use crate::ids::{OriginId, Sequence, Time};
use crate::message::{HeadEdit, HeadReader, Message, MessageView};
use crate::properties::Field;
use crate::queue::entries::entry::earlier;
use crate::queue::{Cause, Queue, Turn};
use crate::value::Value;
use std::sync::Arc;

pub(crate) fn delay_of(message: &MessageView<'_>, reader: &dyn HeadReader) -> Option<u64> {
    exchange_delay(reader.header(message.head, EXCHANGE_DELAY)).ok().flatten()
}

/// The message with its delay negated, as RabbitMQ's plugin delivers it. No delayed exchange holds it again.
pub(crate) fn released(
    message: &MessageView<'_>,
    reader: &dyn HeadReader,
    id: Option<OriginId>,
) -> Arc<Message> {
    let delay = -i64::try_from(delay_of(message, reader).unwrap_or(0)).unwrap_or(i64::MAX);
    // Spring AMQP reads the header only if it has the type that it gives to the delay.
    let delay = match (reader.header(message.head, EXCHANGE_DELAY), i32::try_from(delay)) {
        (Some(Value::Int32(_)), Ok(delay)) => Value::Int32(delay),
        _ => Value::Int64(delay),
    };
    let edit = HeadEdit { set: vec![(EXCHANGE_DELAY.to_owned(), delay)], ..HeadEdit::default() };
    let mut message = Arc::unwrap_or_clone(message.to_shared());
    if let Some(head) = reader.edited(&message.head, &edit) {
        message.head = head.into();
    }
    if id.is_some() {
        message.overlay.get_or_insert_default().origin_id = id;
    }
    Arc::new(message)
}

/// When a message expires that is routed now. Its time to live only begins now, but an absolute time is not postponed.
pub(crate) fn expiry_of(message: &MessageView<'_>, reader: &dyn HeadReader, now: Time) -> Time {
    if message.overlay.is_some_and(|overlay| overlay.expiry_removed) {
        return Time(0);
    }
    let absolute =
        reader.field(message.head, Field::Property("absolute_expiry_time")).and_then(|it| it.as_count());
    let relative = reader.time_to_live(message.head).map_or(Time(0), |it| now.after_milliseconds(it));
    earlier(relative, Time(0).after_milliseconds(absolute.unwrap_or(0)))
}

impl Queue {
    /// The delayed exchange whose messages this queue holds.
    #[must_use]
    pub fn delayed_exchange(&self) -> Option<&Arc<str>> {
        self.extended.0.as_ref()?.settings.delayed_exchange.as_ref()
    }

    /// Whether due messages wait for [`Queue::name_generation`].
    #[must_use]
    pub fn needs_generation(&self) -> bool {
        self.delayed_exchange().is_some() && !self.origins.has_generation()
    }

    /// The sequence below which entries may be sent as letters. A due message waits until a crash cannot change its id.
    pub(crate) fn sendable_below(&mut self, log: &impl CommandLog) -> Sequence {
        // No later process or leader sends the messages of a deleted queue.
        if self.delayed_exchange().is_none() || self.check_usable().is_err() {
            return Sequence(u64::MAX);
        }
        self.origins.raise_floor(&self.state, log);
        self.origins.stable_below(&self.state, log)
    }

    /// Sends the next due messages to the delayed exchange.
    pub(crate) fn release_due<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        if self.delayed_exchange().is_none()
            || self.state.deleting
            || !self.gate.passage(&self.state, turn).admits(false)
        {
            return;
        }
        while self.state.may_send_more(1)
            && let Some(entry_index) = self.state.contents.next_ready()
        {
            self.send_entry(entry_index, Cause::Due, turn);
        }
    }
}
