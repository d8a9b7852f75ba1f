//! Reads the dead-letter history that a publisher has sent. Consumers that republish a message to retry it
//! later use this history to count their attempts.

use crate::codec::{Table, Value as Field};
use fairlead_kernel::ids::Time;
use fairlead_kernel::message::{Death, DeathReason, FIRST_DEATH, History};
use std::time::Duration;

/// At most this many records are kept, the latest ones. They take memory in addition to the message, whose
/// head contains them too.
const DEATHS_MAX: usize = 64;

/// At most this many routing keys of a record are kept. Consumers that count by them look at the first one.
const KEYS_MAX: usize = 16;

/// Reads the records from headers, in the form in which they are delivered. Incomplete ones are left out.
pub(super) fn history_of(headers: Table<'_>) -> History {
    let Some(items) = headers.get("x-death").and_then(|deaths| deaths.as_array()) else {
        return History::default();
    };
    let deaths: Vec<Death> =
        items.iter().filter_map(|item| death(item.as_table()?)).take(DEATHS_MAX).collect();
    if deaths.is_empty() {
        return History::default();
    }
    let [exchange, queue, why] = FIRST_DEATH;
    let first = || Some((text(headers, queue)?, reason(headers, why)?, text(headers, exchange)?));
    History { first_death: first(), deaths }
}

fn death(item: Table<'_>) -> Option<Death> {
    let keys = item.get("routing-keys").and_then(|keys| keys.as_array()).unwrap_or_default();
    let seconds = match item.get("time") {
        Some(Field::Timestamp(seconds)) => seconds,
        _ => 0,
    };
    let expiry = item.get("original-expiration").and_then(|expiry| expiry.as_str()?.parse().ok());
    Some(Death {
        count: item.get("count")?.as_integer().and_then(|count| u64::try_from(count).ok())?,
        reason: reason(item, "reason")?,
        queue: text(item, "queue")?,
        time: Time::default().after(Duration::from_secs(seconds)),
        exchange: text(item, "exchange")?,
        routing_keys: keys.iter().filter_map(|key| key.as_str().map(Into::into)).take(KEYS_MAX).collect(),
        original_expiry: expiry,
    })
}

fn text(table: Table<'_>, name: &str) -> Option<Box<str>> {
    table.get(name)?.as_str().map(Into::into)
}

fn reason(table: Table<'_>, name: &str) -> Option<DeathReason> {
    let given = table.get(name)?;
    DeathReason::ALL.into_iter().find(|reason| given.as_str() == Some(reason.name()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::TableWriter;
    use crate::spec::BasicProperties;
    use crate::translate::heads::HEAD_READER;
    use crate::translate::overlay::delivered_head;
    use fairlead_kernel::HeadReader;
    use fairlead_kernel::message::Overlay;

    fn make_death(queue: &str, reason: DeathReason, count: u64) -> Death {
        Death {
            count,
            reason,
            queue: queue.into(),
            time: Time(1_700_000_000_000_000_000),
            exchange: "x".into(),
            routing_keys: vec!["k".into(), "copy".into()],
            original_expiry: (reason == DeathReason::Expired).then_some(500),
        }
    }

    #[test]
    fn deaths_are_read_as_they_are_written() {
        let deaths: Vec<Death> =
            (1..).zip(DeathReason::ALL).map(|(count, reason)| make_death("q", reason, count)).collect();
        let first_death = Some(("first".into(), DeathReason::Rejected, "e".into()));
        let history = History { deaths, first_death };
        let History { deaths, first_death } = history.clone();
        let overlay = Overlay { deaths, first_death, ..Overlay::default() };
        let head = delivered_head(&[0, 0], Some(&overlay), None);
        assert_eq!(HEAD_READER.history(&head), history);
    }

    #[test]
    fn invalid_deaths_are_left_out_and_the_rest_are_limited() {
        let mut headers = TableWriter::new();
        headers.put_array("x-death", |items| {
            items.push_str("forged");
            items.push_table(|table| {
                table.put_str("queue", "q");
            });
            for _ in 0..DEATHS_MAX + 1 {
                items.push_table(|table| {
                    table.put_i64("count", 3).put_str("queue", "q").put_str("exchange", "");
                    table.put_str("reason", "expired");
                });
            }
        });
        let mut head = Vec::new();
        BasicProperties { headers: Some(headers.as_table()), ..Default::default() }.encode(&mut head);
        let history = HEAD_READER.history(&head);
        assert_eq!((history.deaths.len(), history.deaths[0].count), (DEATHS_MAX, 3));
        assert_eq!(history.first_death, None);
        assert_eq!(HEAD_READER.history(&[0, 0]), History::default());
    }
}
