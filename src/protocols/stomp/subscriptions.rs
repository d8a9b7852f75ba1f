//! The subscriptions of a connection with their unacknowledged messages, and its transactions.

use crate::Fault;
use crate::frame::{Head, flag, invalid_header, number};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::selector::{self, MessageProperties, Selector};
use fairlead_kernel::session::{
    CONSUMER_TIMEOUT, Delivery, Outcome, Request, Unsettled, UnsettledDeliveries, consumer_timeout,
};
use fairlead_kernel::settings::ConsumerSettings;
use fairlead_kernel::{ConsumerId, SessionId, Time, Value, stream};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum AckMode {
    #[default]
    Auto,
    Cumulative,
    Individual,
}

#[derive(Debug, Default)]
pub(crate) struct Subscription {
    /// The header `subscription` of its messages.
    pub(crate) id: Option<String>,
    /// The name under which it is registered.
    pub(crate) name: String,
    /// The queue that was declared for a subscription to an exchange.
    pub(crate) own_queue: Option<String>,
    /// The selector, if the queue serves only this subscription. A consumer's selector would leave the other messages in it
    /// forever, and a queue's filter could not change when a durable subscription is resumed.
    pub(crate) filter: Option<Selector>,
    pub(crate) mode: AckMode,
    pub(crate) timeout: Option<u64>,
    pub(crate) unsettled: UnsettledDeliveries,
}

impl Subscription {
    /// Reads a SUBSCRIBE frame. `max_unsettled` applies if the client sets no prefetch count.
    pub(crate) fn of(head: &Head<'_>, max_unsettled: u32) -> Result<(Subscription, ConsumerSettings), Fault> {
        let mode = match head.get("ack") {
            None | Some("auto") => AckMode::Auto,
            Some("client") => AckMode::Cumulative,
            Some("client-individual") => AckMode::Individual,
            Some(other) => return Err(invalid_header("ack", other, "auto, client or client-individual")),
        };
        let timeout = head.get(CONSUMER_TIMEOUT).map(|text| consumer_timeout(&Value::Text(text.to_owned())));
        let timeout = timeout
            .transpose()
            .map_err(|expected| format!("invalid header '{CONSUMER_TIMEOUT}', {expected}"))?;
        let (name, prefetch) =
            (name_of(head)?.to_owned(), head.number::<u32>("prefetch-count")?.filter(|count| *count > 0));
        let selectors = ["selector"]
            .into_iter()
            .chain(selector::ARGUMENTS)
            .filter_map(|name| Some((name, Ok(head.get(name)?))));
        let settings = ConsumerSettings {
            tag: name[..name.floor_char_boundary(255)].to_owned(),
            acknowledge: mode != AckMode::Auto,
            priority: head.number("x-priority")?.unwrap_or(0),
            window: (mode != AckMode::Auto).then(|| prefetch.unwrap_or(u32::MAX).min(max_unsettled)),
            lacks_prefetch: prefetch.is_none(),
            selector: Selector::only_of(selectors, Fault::from)?,
            arguments: stream_arguments(head)?,
            ..ConsumerSettings::default()
        };
        let id = head.get("id").map(str::to_owned);
        Ok((Subscription { id, name, mode, timeout, ..Subscription::default() }, settings))
    }

    /// Whether the filter drops a message. As with a queue's filter, one that exhausts the budget passes.
    pub(crate) fn drops(&self, delivery: &Delivery<'_>, readers: &HeadReaders) -> bool {
        let Some(filter) = &self.filter else { return false };
        let Delivery { message, redelivered, expires, .. } = *delivery;
        let mut budget = selector::COMPARISONS_MOST;
        !filter.selects_within(&MessageProperties { message, readers, redelivered, expires }, &mut budget)
            && budget > 0
    }
}

/// The name of a subscription: its id, or its destination in version 1.0.
pub(crate) fn name_of<'h>(head: &'h Head<'_>) -> Result<&'h str, Fault> {
    let name = head.get("id").or(head.get("destination")).map_or_else(|| head.require("id"), Ok)?;
    if name.len() > 1024 { Err(invalid_header("id", name, "at most 1024 bytes")) } else { Ok(name) }
}

fn stream_arguments(head: &Head<'_>) -> Result<Vec<(String, Value)>, Fault> {
    let mut arguments = Vec::new();
    for name in [
        stream::OFFSET,
        stream::FILTER,
        stream::MATCH_UNFILTERED,
        stream::CONSUMER_NAME,
        stream::AUTOMATIC_TRACKING,
    ] {
        let Some(text) = head.get(name) else { continue };
        let value = match (name, text.split_once('=')) {
            (stream::OFFSET, Some(("offset", offset))) => Value::Int64(number(name, offset)?),
            (stream::OFFSET, Some(("timestamp", seconds))) => Value::Timestamp(number(name, seconds)?),
            (stream::FILTER, _) => {
                Value::List(text.split(',').map(|value| Value::Text(value.to_owned())).collect())
            }
            (stream::MATCH_UNFILTERED | stream::AUTOMATIC_TRACKING, _) => Value::Boolean(flag(name, text)?),
            _ => Value::Text(text.to_owned()),
        };
        arguments.push((name.to_owned(), value));
    }
    Ok(arguments)
}

/// A delivery that a client has acknowledged or rejected.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Taken {
    consumer: ConsumerId,
    tag: u64,
    sent: Time,
    pub(crate) delivery: Unsettled,
}

#[derive(Debug)]
pub(crate) struct Transaction {
    pub(crate) session: SessionId,
    pub(crate) settlements: Vec<(Outcome, Vec<Taken>)>,
    /// The declarations of the queues that its SEND frames have named.
    pub(crate) declared: BTreeMap<String, Arc<Request>>,
}

#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    /// This includes ended subscriptions for as long as their messages can be acknowledged.
    pub(crate) by_consumer: BTreeMap<ConsumerId, Subscription>,
    by_name: BTreeMap<String, ConsumerId>,
    last_consumer: u32,
}

impl Subscriptions {
    pub(crate) fn add(&mut self, subscription: Subscription, limit: u32) -> Result<ConsumerId, Fault> {
        if self.by_name.contains_key(&subscription.name) {
            return Err(format!("the subscription id '{:.100}' is in use", subscription.name).into());
        }
        if self.by_consumer.len() >= limit as usize {
            return Err(format!("the limit of {limit} subscriptions per connection is reached").into());
        }
        self.last_consumer = self.last_consumer.wrapping_add(1);
        let consumer = ConsumerId(self.last_consumer);
        self.by_name.insert(subscription.name.clone(), consumer);
        self.by_consumer.insert(consumer, subscription);
        Ok(consumer)
    }

    pub(crate) fn find(&self, name: &str) -> Option<ConsumerId> {
        self.by_name.get(name).copied()
    }

    /// Frees the name of a subscription that gets no more deliveries.
    pub(crate) fn end(&mut self, consumer: ConsumerId) {
        if let Some(subscription) = self.by_consumer.get(&consumer) {
            self.by_name.remove(&subscription.name);
        }
        self.forget_if_done(consumer);
    }

    fn forget_if_done(&mut self, consumer: ConsumerId) {
        if self
            .by_consumer
            .get(&consumer)
            .is_some_and(|it| it.unsettled.is_empty() && self.find(&it.name) != Some(consumer))
        {
            self.by_consumer.remove(&consumer);
        }
    }

    /// Removes the deliveries that an ACK or NACK with this id means, and passes each to `settle`.
    pub(crate) fn take(&mut self, id: &str, mut settle: impl FnMut(Taken)) -> Result<(), Fault> {
        let unknown = || Fault::from(format!("no unacknowledged message has the id '{id:.100}'"));
        let mut numbers = id.rsplit('@');
        let tag: u64 = numbers.next().and_then(|it| it.parse().ok()).ok_or_else(unknown)?;
        let consumer = ConsumerId(numbers.next().and_then(|it| it.parse().ok()).ok_or_else(unknown)?);
        let Subscription { mode, unsettled, .. } = self.by_consumer.get_mut(&consumer).ok_or_else(unknown)?;
        let (delivery, sent) = unsettled.take_with_time(tag).ok_or_else(unknown)?;
        let earlier: Vec<u64> =
            if *mode == AckMode::Cumulative { unsettled.tags_up_to(tag).collect() } else { Vec::new() };
        for tag in earlier {
            unsettled
                .take_with_time(tag)
                .into_iter()
                .for_each(|(delivery, sent)| settle(Taken { consumer, tag, sent, delivery }));
        }
        settle(Taken { consumer, tag, sent, delivery });
        self.forget_if_done(consumer);
        Ok(())
    }

    /// Undoes [`Subscriptions::take`]. Returns false if the subscription is gone.
    pub(crate) fn put_back(&mut self, taken: Taken) -> bool {
        let subscription = self.by_consumer.get_mut(&taken.consumer);
        subscription.map(|it| it.unsettled.put_back(taken.tag, taken.delivery, taken.sent)).is_some()
    }
}
