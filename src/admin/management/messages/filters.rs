//! The filters of a request, and the opaque strings that name messages and positions.
//!
//! Each string is a letter for its kind and hexadecimal numbers, separated by dots. The first two numbers are the
//! queue's [`Epoch`].

use super::{check_names, selector};
use crate::answers::Fault;
use crate::api::fields::{Fields, FromFields};
use crate::openapi::schemas::one_of;
use fairlead_engine::search::{Epoch, Filter, MAX_HELD_RUNS};
use fairlead_kernel::message::DeathReason;
use fairlead_kernel::queue::{Cursor, EntryState};
use fairlead_kernel::selector::Selector;
use fairlead_kernel::{QueueId, Sequence, Time};
use schemars::{JsonSchema, Schema, SchemaGenerator};

const MAX_IDS: usize = 10_000;
const MAX_TEXT_BYTES: usize = 1024;
const NAMES: [&str; 11] = [
    "selector",
    "routing_key",
    "body_contains",
    "died_in",
    "reason",
    "ids",
    "until",
    "after",
    "state",
    "due_after",
    "due_before",
];
const STATES: [(&str, EntryState); 3] = [
    ("ready", EntryState::Ready),
    ("unacknowledged", EntryState::Unacknowledged),
    ("delayed", EntryState::Delayed),
];

fn state_schema(_: &mut SchemaGenerator) -> Schema {
    one_of(STATES.map(|(name, _)| name))
}

fn reason_schema(_: &mut SchemaGenerator) -> Schema {
    one_of(DeathReason::ALL.map(DeathReason::name))
}

#[derive(Default, JsonSchema)]
pub(super) struct Filters {
    /// A JMS message selector.
    #[schemars(with = "Option<String>")]
    selector: Option<Selector>,
    /// The exact routing key.
    routing_key: Option<String>,
    /// Text that the body contains, case-sensitive.
    body_contains: Option<String>,
    /// The queue that last dead-lettered the message.
    died_in: Option<String>,
    /// The reason for which the message was last dead-lettered.
    #[serde(default)]
    #[schemars(schema_with = "reason_schema")]
    reason: Option<DeathReason>,
    /// The ids of messages, from `browse`. An empty list matches nothing.
    ids: Option<Vec<String>>,
    /// The value of `until` in an earlier response. Messages that have arrived since do not match. A move, retry or discard
    /// also spares the messages that consumers held at that time.
    until: Option<String>,
    /// The value of `next` in the previous page.
    after: Option<String>,
    /// The default is `ready`, except for `deliver`. Not every request supports every state.
    #[serde(default)]
    #[schemars(schema_with = "state_schema")]
    state: Option<EntryState>,
    /// The earliest due time of a delayed message, in milliseconds since 1970.
    due_after: Option<i64>,
    /// A time before which a delayed message is due, in milliseconds since 1970.
    due_before: Option<i64>,
}

impl FromFields for Filters {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let (ids, text) = (fields.words("ids")?, fields.text("body_contains")?);
        if let Some(count) = ids.as_ref().map(Vec::len).filter(|count| *count > MAX_IDS) {
            return Err(Fault::Body(format!("ids has {count} items, expected at most {MAX_IDS}")));
        }
        if let Some(bytes) = text.as_ref().map(String::len).filter(|bytes| *bytes > MAX_TEXT_BYTES) {
            return Err(Fault::Body(format!(
                "body_contains has {bytes} bytes, expected at most {MAX_TEXT_BYTES}"
            )));
        }
        Ok(Filters {
            selector: selector(fields)?,
            routing_key: fields.text("routing_key")?,
            body_contains: text.filter(|text| !text.is_empty()),
            died_in: fields.text("died_in")?,
            reason: fields.choice("reason", &DeathReason::ALL.map(|reason| (reason.name(), reason)))?,
            ids,
            until: fields.text("until")?,
            after: fields.text("after")?,
            state: fields.choice("state", &STATES)?,
            due_after: fields.integer("due_after", 0, i64::MAX)?,
            due_before: fields.integer("due_before", 0, i64::MAX)?,
        })
    }
}

impl Filters {
    /// Reads the filters of a request that may also have the fields `others`.
    pub(super) fn read_among(fields: &Fields, others: &[&str]) -> Result<Filters, Fault> {
        check_names(fields, &[others, &NAMES].concat())?;
        Filters::read(fields)
    }

    /// Pairs the filters with their state, which must be one of `allowed`. The first of those is the default.
    pub(super) fn with_state(self, allowed: &[EntryState]) -> Result<(Filters, EntryState), Fault> {
        let state = self.state.unwrap_or(allowed[0]);
        if !allowed.contains(&state) {
            let names: Vec<_> = STATES.iter().filter(|it| allowed.contains(&it.1)).map(|it| it.0).collect();
            return Err(Fault::Body(format!(
                "this request does not support that state, expected {}",
                names.join(" or ")
            )));
        }
        if state != EntryState::Delayed && self.due_after.or(self.due_before).is_some() {
            return Err(Fault::Body("due_after and due_before require the state 'delayed'".to_owned()));
        }
        Ok((self, state))
    }

    /// [`Filters::with_state`] for a request that only reads.
    pub(super) fn with_any_state(self) -> Result<(Filters, EntryState), Fault> {
        self.with_state(&STATES.map(|(_, state)| state))
    }

    pub(super) fn has_ids(&self) -> bool {
        self.ids.is_some()
    }

    pub(super) fn for_id(id: String) -> Filters {
        Filters { ids: Some(vec![id]), ..Filters::default() }
    }

    /// The filter, the position to begin at, and their epoch. `None` if a string is invalid or the epochs differ.
    pub(super) fn decode(self, state: EntryState) -> Option<(Filter, Cursor, Option<Epoch>)> {
        let Filters {
            selector,
            routing_key,
            body_contains,
            died_in,
            reason,
            ids,
            until,
            after,
            due_after,
            due_before,
            state: _,
        } = self;
        let time = |milliseconds: i64| Time(milliseconds.unsigned_abs().saturating_mul(1_000_000));
        let due = due_after
            .or(due_before)
            .map(|_| (time(due_after.unwrap_or(0)), time(due_before.unwrap_or(i64::MAX))));
        let mut filter =
            Filter { state, selector, routing_key, body_contains, died_in, reason, due, ..Filter::default() };
        let (mut from, mut epoch) = (Cursor::START, None);
        if let Some(ids) = ids {
            filter.ids =
                Some(ids.iter().map(|id| position(decode('m', id, &mut epoch)?)).collect::<Option<_>>()?);
        }
        if let Some(until) = until {
            let (until, held) = decode_until(&until, &mut epoch)?;
            (filter.until, filter.spared) = (Some(until), held);
        }
        if let Some(after) = after {
            let [level, sequence, until] = decode('c', &after, &mut epoch)?;
            from = position([level, sequence])?;
            filter.until = Some(Sequence(filter.until.map_or(until, |given| given.0.min(until))));
        }
        Some((filter, from, epoch))
    }
}

fn position([level, sequence]: [u64; 2]) -> Option<Cursor> {
    Some(Cursor { level: level.try_into().ok()?, sequence: Sequence(sequence) })
}

/// The numbers after the epoch. The first string of a request sets `expected`.
fn decode<const N: usize>(kind: char, text: &str, expected: &mut Option<Epoch>) -> Option<[u64; N]> {
    let mut numbers = text.strip_prefix(kind)?.splitn(N + 2, '.').map(|it| u64::from_str_radix(it, 16).ok());
    let epoch = Epoch { process: numbers.next()??, queue: QueueId(numbers.next()??) };
    let rest = numbers.collect::<Option<Vec<_>>>()?.try_into().ok()?;
    (*expected.get_or_insert(epoch) == epoch).then_some(rest)
}

fn encode(kind: char, epoch: Epoch, numbers: &[u64]) -> String {
    let numbers: Vec<_> =
        [epoch.process, epoch.queue.0].iter().chain(numbers).map(|it| format!("{it:x}")).collect();
    format!("{kind}{}", numbers.join("."))
}

pub(super) fn encode_id(epoch: Epoch, position: Cursor) -> String {
    encode('m', epoch, &[position.level.into(), position.sequence.0])
}

/// Each run of held messages follows a hyphen, as its level, its distance from `until` and its length.
pub(crate) fn encode_until(epoch: Epoch, until: Sequence, held: &[(Cursor, Cursor)]) -> String {
    let run = |(first, last): &(Cursor, Cursor)| {
        let start = first.sequence.0;
        format!(
            "-{:x}.{:x}.{:x}",
            first.level,
            until.0.wrapping_sub(start),
            last.sequence.0.wrapping_sub(start)
        )
    };
    std::iter::once(encode('u', epoch, &[until.0])).chain(held.iter().map(run)).collect()
}

/// The reverse of [`encode_until`]. `None` if the text is invalid, or is not of the `expected` epoch.
pub(crate) fn decode_until(
    text: &str,
    expected: &mut Option<Epoch>,
) -> Option<(Sequence, Vec<(Cursor, Cursor)>)> {
    let mut parts = text.splitn(MAX_HELD_RUNS + 1, '-');
    let [until] = decode('u', parts.next()?, expected)?;
    let run = |part: &str| {
        let mut numbers = part.splitn(3, '.').map(|it| u64::from_str_radix(it, 16).ok());
        let (level, start) = (numbers.next()??, until.wrapping_sub(numbers.next()??));
        position([level, start]).zip(position([level, start.checked_add(numbers.next()??)?]))
    };
    Some((Sequence(until), parts.map(run).collect::<Option<_>>()?))
}

/// With `until`, the later pages exclude the messages from that sequence on.
pub(super) fn encode_cursor(epoch: Epoch, next: Cursor, until: Option<Sequence>) -> String {
    encode('c', epoch, &[next.level.into(), next.sequence.0, until.map_or(u64::MAX, |until| until.0)])
}
