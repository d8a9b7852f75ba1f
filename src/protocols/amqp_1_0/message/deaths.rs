//! The dead-letter history in RabbitMQ's annotations.

use super::changes::Changes;
use super::sections::{Sections, entries};
use super::values::{elements, short_text};
use super::{MILLISECOND, names};
use crate::codec::{Encoded, Map, Value as Field, Writer, code};
use fairlead_kernel::message::{Death, DeathReason, FIRST_DEATH, History, death_headers};
use fairlead_kernel::{Time, Value};

/// The most records that are read from a publisher's history. They take memory in addition to the head.
const MAX_DEATHS: usize = 64;
/// The most routing keys that are read from one record.
const MAX_KEYS: usize = 16;

/// Writes a history. It replaces the publisher's history, which it continues.
pub(super) fn annotate(
    changes: &mut Changes<'_>,
    deaths: &[Death],
    first: Option<&(Box<str>, DeathReason, Box<str>)>,
) {
    if deaths.is_empty() {
        return;
    }
    changes.remove_annotation(names::DEATHS_HEADER);
    changes.annotate(names::DEATHS, |writer| {
        writer.array(code::MAP_32, |array| {
            deaths.iter().for_each(|death| array.map(|map| put_death(map, death)))
        });
    });
    for (name, text) in death_headers(first, deaths) {
        changes.annotate(name, |writer| writer.string(text));
    }
}

/// RabbitMQ disconnects a message's AMQP 0-9-1 consumers unless it finds exactly these fields in this order.
fn put_death(map: &mut Writer<'_>, death: &Death) {
    if let Some(ttl) = death.original_expiry {
        map.symbol("ttl");
        map.uint(ttl.try_into().unwrap_or(u32::MAX));
    }
    map.symbol("queue");
    map.string(&death.queue);
    map.symbol("reason");
    map.symbol(death.reason.name());
    map.symbol("count");
    map.ulong(death.count);
    // A record has one time.
    for name in ["first-time", "last-time"] {
        map.symbol(name);
        map.timestamp((death.time.0 / MILLISECOND).cast_signed());
    }
    map.symbol("exchange");
    map.string(&death.exchange);
    map.symbol("routing-keys");
    map.array(code::STRING_32, |keys| death.routing_keys.iter().for_each(|key| keys.string(key)));
}

/// The history of a dead letter that was published again. Incomplete records are skipped.
pub(super) fn history(sections: &Sections<'_>) -> History {
    let records = elements(sections.annotation(names::DEATHS).unwrap_or(Field::Null));
    let deaths: Vec<_> = records.filter_map(read_death).take(MAX_DEATHS).collect();
    let (map, [exchange, queue, why]) = (entries(sections.annotations), FIRST_DEATH);
    let first_death =
        deaths.first().and_then(|_| Some((text(&map, queue)?, reason(&map, why)?, text(&map, exchange)?)));
    History { deaths, first_death }
}

fn read_death(record: Field<'_>) -> Option<Death> {
    let Field::Map(map) = record else { return None };
    let field = |name| map.get(name).map_or(Field::Null, Encoded::value);
    let number = |name| u64::try_from(field(name).as_integer()?).ok();
    let time = if let Field::Timestamp(time) = field("first-time") { time } else { 0 };
    Some(Death {
        count: number("count")?,
        reason: reason(&map, "reason")?,
        queue: text(&map, "queue")?,
        time: Time(0).after_milliseconds(time.try_into().unwrap_or(0)),
        exchange: text(&map, "exchange")?,
        routing_keys: elements(field("routing-keys"))
            .filter_map(|key| key.as_text().map(Into::into))
            .take(MAX_KEYS)
            .collect(),
        original_expiry: number("ttl"),
    })
}

fn text(map: &Map<'_>, name: &str) -> Option<Box<str>> {
    short_text(map.get(name)?).map(Into::into)
}

fn reason(map: &Map<'_>, name: &str) -> Option<DeathReason> {
    let given = short_text(map.get(name)?)?;
    DeathReason::ALL.into_iter().find(|reason| reason.name() == given)
}

/// The history in a head as the value of the header `x-death`, if there is one.
pub(super) fn header(sections: &Sections<'_>) -> Option<Value> {
    let text = |text: &str| Value::Text(text.to_owned());
    let record = |death: &Death| {
        let fields = [
            ("count", Value::Int64(death.count.cast_signed())),
            ("reason", text(death.reason.name())),
            ("queue", text(&death.queue)),
            ("time", Value::Timestamp(death.time.seconds())),
            ("exchange", text(&death.exchange)),
            ("routing-keys", Value::List(death.routing_keys.iter().map(|key| text(key)).collect())),
        ];
        let expiry = death.original_expiry.map(|ttl| ("original-expiration", Value::Text(ttl.to_string())));
        Value::Map(fields.into_iter().chain(expiry).map(|(name, value)| (name.to_owned(), value)).collect())
    };
    let deaths = history(sections).deaths;
    (!deaths.is_empty()).then(|| Value::List(deaths.iter().map(record).collect()))
}
