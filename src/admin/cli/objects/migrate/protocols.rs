//! Chooses the protocol over which the messages of each queue move.
//!
//! RabbitMQ 4 converts a message for a consumer of another protocol, and loses something in each direction. It does not
//! tell how a message was published. A bridge with the protocol of a queue's consumers gets what they would have got.

use super::host::{Host, Objects, is_stream};
use super::sessions::is_session;
use super::{Migrate, count, text};
use crate::api::CtlError;
use crate::objects::bridges::name_of;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const OLD: &str = "0-9-1";
const NEW: &str = "1.0";
const OF_SESSIONS: &str = "RabbitMQ converts the queued messages of MQTT sessions: they can lose their retain flag, payload \
                           format, expiry and subscription ids, and their user properties and response topics can change";

/// What the old broker shows of its clients.
pub(super) struct Protocols<'a> {
    options: &'a Migrate,
    remote: &'a Value,
    /// Whether the old broker is a Fairlead, and whether it is a RabbitMQ that stores AMQP 1.0 messages.
    is_fairlead: bool,
    converts: bool,
    of_consumers: BTreeMap<String, BTreeSet<&'static str>>,
    in_use: BTreeSet<&'static str>,
}

fn published(queue: &Value) -> u64 {
    count(&queue["message_stats"], "publish")
}

/// The ready messages that RabbitMQ's counts of AMQP 0-9-1 explain. `None` if more have left than were counted.
fn explained(queue: &Value) -> Option<u64> {
    let stat = |name| count(&queue["message_stats"], name);
    (published(queue) + stat("redeliver")).checked_sub(stat("deliver_get"))
}

fn converts(old: &Host) -> bool {
    old.is_rabbitmq() && old.major_version() >= 4
}

/// Whether the counts of an old queue suggest messages of another protocol than its bridge's. Their publisher may have
/// connected only after the protocol was chosen.
pub(super) fn may_convert(old: &Host, queue: &Value, bridge: &Value) -> bool {
    let messages = count(bridge, "forwarded") + count(bridge, "backlog");
    let has_others = if bridge["definition"]["from"]["remote"]["protocol"] == NEW {
        published(queue) > 0
    } else {
        messages > published(queue) || explained(queue) != Some(count(queue, "messages_ready"))
    };
    messages > 0 && converts(old) && (has_others || is_session(name_of(queue)))
}

impl<'a> Protocols<'a> {
    pub(super) fn read(
        options: &'a Migrate,
        remote: &'a Value,
        old: Option<&Host>,
        queues: &Objects,
    ) -> Result<Protocols<'a>, CtlError> {
        let (mut of_consumers, mut in_use) = (BTreeMap::<_, BTreeSet<_>>::new(), BTreeSet::new());
        let converting = old.filter(|old| converts(old));
        if let Some(old) = converting {
            let connections = old.connections()?;
            let protocol = |it| if text(it, "protocol").contains("AMQP 1") { NEW } else { OLD };
            let by_name: BTreeMap<_, _> = connections.iter().map(|it| (name_of(it), protocol(it))).collect();
            in_use.extend(by_name.values());
            // RabbitMQ counts only the publishes of AMQP 0-9-1.
            in_use.extend(
                (!old.has_statistics() || queues.values().any(|it| published(it) > 0)).then_some(OLD),
            );
            for consumer in
                old.consumers()?.iter().filter(|it| !text(it, "consumer_tag").starts_with("bridge.migrate."))
            {
                // The consumers of AMQP 1.0 have no channel.
                let known = by_name.get(text(&consumer["channel_details"], "connection_name")).copied();
                let protocol = known.or(in_use.contains(NEW).then_some(NEW));
                of_consumers.entry(name_of(&consumer["queue"]).to_owned()).or_default().extend(protocol);
            }
        }
        let is_fairlead = old.is_some_and(|old| !old.is_rabbitmq());
        Ok(Protocols { options, remote, is_fairlead, converts: converting.is_some(), of_consumers, in_use })
    }

    /// The best protocol for a queue of RabbitMQ 4, and whether nothing suggests the other one.
    fn suggest(&self, queue: &Value) -> (&'static str, bool) {
        let consumers =
            self.of_consumers.get(name_of(queue)).filter(|it| it.len() == 1).and_then(BTreeSet::first);
        let (messages, counted) = (count(queue, "messages"), published(queue));
        match consumers {
            // A stream stores every message as AMQP 1.0, but its AMQP 0-9-1 consumers expect RabbitMQ's conversion.
            // The count proves nothing alone, because it omits dead letters and begins again at a restart.
            _ if is_stream(queue) => (NEW, counted == 0 && consumers == Some(&NEW)),
            Some(protocol) => (*protocol, true),
            None if counted == 0 && messages > 0 && (self.in_use.contains(NEW) || self.in_use.is_empty()) => {
                (NEW, false)
            }
            None if self.in_use.iter().eq([&NEW]) => (NEW, true),
            // The old queue shows nothing of the messages that return to it.
            None if self.options.abandon || self.in_use.contains(NEW) => (OLD, false),
            None => (OLD, messages == 0 || explained(queue) == Some(messages)),
        }
    }

    fn with(&self, protocol: Option<&str>) -> Value {
        let mut remote = self.remote.clone();
        if let Some(protocol) = protocol.filter(|_| remote.is_object()) {
            remote["protocol"] = json!(protocol);
        }
        remote
    }

    /// The remote for a queue of the old broker, and a warning if its messages may change. An existing bridge keeps the
    /// protocol of its `current` remote, because the clients may have moved since.
    pub(super) fn for_queue(&self, name: &str, queue: &Value, current: &Value) -> (Value, Option<String>) {
        let own =
            self.options.queue_protocol.iter().rfind(|(queue, _)| queue == name).map(|(_, it)| it.as_str());
        let kept = current.is_object().then(|| current["protocol"].as_str().unwrap_or(OLD));
        let given = own.or(self.options.protocol.as_deref()).or(kept);
        if is_session(name) && !self.is_fairlead && queue["reserved_for"].is_null() {
            return (self.with(given), Some(OF_SESSIONS.to_owned()));
        }
        if !self.converts {
            // Fairlead lets only this protocol take the messages of a session.
            let required = (!queue["reserved_for"].is_null()).then_some(NEW);
            let remote = self.with(required.or(given).or(self.is_fairlead.then_some(NEW)));
            let warning =
                (self.is_fairlead && required.is_none()).then(|| translation_warning(&remote).to_owned());
            return (remote, warning);
        }
        let (suggested, is_certain) = self.suggest(queue);
        let chosen = given.unwrap_or(suggested);
        let warning = if !self.remote.is_object() {
            (suggested == NEW || !is_certain).then(|| {
                format!("queue {name:?} may have AMQP 1.0 messages, which change unless the remote has that protocol")
            })
        } else {
            (chosen != suggested || !is_certain).then(|| {
                format!(
                    "queue {name:?} moves over AMQP {chosen}, so {}; --queue-protocol changes that",
                    loss_over(chosen)
                )
            })
        };
        (self.with(Some(chosen)), warning)
    }

    /// The remote for the copies of exchanges.
    pub(super) fn for_exchange(&self, current: &Value) -> Value {
        let kept = current.is_object().then(|| current["protocol"].as_str().unwrap_or(OLD));
        self.with(self.options.protocol.as_deref().or(kept).or(self.is_fairlead.then_some(NEW)))
    }

    pub(super) fn warning_for_exchanges(&self) -> Option<String> {
        (self.in_use.contains(NEW) && self.options.protocol.is_none())
            .then(|| format!("temporary queues get their copies over AMQP {OLD}, so {}", loss_over(OLD)))
    }
}

/// Fairlead loses little, but does not show with which protocols the messages of a queue were published.
fn translation_warning(remote: &Value) -> &'static str {
    match text(remote, "protocol") {
        NEW => {
            "over AMQP 1.0, AMQP 0-9-1 messages lose cluster-id, content types and encodings that are not ASCII, and the \
             headers x-exchange and x-routing-key; binary ids move into headers, headers such as x-basic-type become \
             properties, decimals become doubles, and timestamps that are not in seconds change; a missing delivery \
             mode becomes 1, a queue's time to live becomes an expiration, and a stream drops expirations; \
             --queue-protocol QUEUE=0-9-1 avoids that"
        }
        OLD => {
            "over AMQP 0-9-1, AMQP 1.0 messages lose their address, footer, milliseconds, some annotations, and the types \
             of ids and values; --queue-protocol QUEUE=1.0 avoids that"
        }
        _ => {
            "messages that were published over another protocol than the bridges' are translated, which can change them"
        }
    }
}

fn loss_over(protocol: &str) -> &'static str {
    if protocol == NEW {
        "AMQP 0-9-1 messages can lose their app id and their headers with lists or tables"
    } else {
        "AMQP 1.0 messages can lose their subject, group, address, types of ids and milliseconds"
    }
}
