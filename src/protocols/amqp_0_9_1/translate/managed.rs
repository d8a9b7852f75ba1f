//! Messages that management and other protocols publish or show. They get the same checks and headers as a client's messages.

use super::overlay::{delivered_head, needs_rewriting};
use super::{inspect, translated_head};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::queue::Source;
use fairlead_kernel::session::Publish;
use fairlead_kernel::{MessageView, Origin, SessionId, Time};
use std::borrow::Cow;

/// The publish that a message's head asks for, neither mandatory nor confirmed.
///
/// # Errors
/// A property is wrong. The text is the one that a client would get.
pub fn checked_publish(
    session: SessionId,
    message: MessageView<'_>,
    now: Time,
) -> Result<Publish<'_>, String> {
    let inspected = inspect(message.head, now).map_err(|fault| fault.text)?;
    if inspected.direct_reply {
        return Err("fast reply consumer does not exist".to_owned());
    }
    let facts = inspected.facts;
    Ok(Publish {
        session,
        message: MessageView { persistent: facts.persistent, ..message },
        time_to_live: facts.time_to_live,
        priority: facts.priority,
        mandatory: false,
        transacted: false,
        extra_keys: facts.extra_keys,
        due: facts.due,
        independent: false,
        source: Source::Client,
        user_id: facts.user_id,
        confirm: None,
    })
}

/// The encoded properties that a consumer would get.
#[must_use]
pub fn shown_head(message: &MessageView<'_>, readers: &HeadReaders, delivery_count: Option<u16>) -> Vec<u8> {
    delivered_head(&translated_head(message, readers), message.overlay, delivery_count)
}

/// Like [`shown_head`], without a copy if the stored properties need no change.
#[inline]
#[must_use]
pub fn delivered_properties<'a>(
    message: &MessageView<'a>,
    readers: &HeadReaders,
    delivery_count: Option<u16>,
) -> Cow<'a, [u8]> {
    if message.origin == Origin::Amqp091
        && !needs_rewriting(message.head, message.overlay, delivery_count.is_some())
    {
        Cow::Borrowed(message.head)
    } else {
        Cow::Owned(shown_head(message, readers, delivery_count))
    }
}
