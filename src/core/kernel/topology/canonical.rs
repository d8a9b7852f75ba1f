//! Encodes values so that equal content gives equal bytes, and different content different bytes.
//!
//! The bytes identify bindings and are part of the state hash. They are never written to disk or sent to
//! other nodes.

use crate::extensions::{Alerts, Extensions, Hysteresis, Marks};
use crate::settings::{Argument, Limits, MatchMode, Overflow};
use crate::value::Value;

pub(crate) fn number(out: &mut Vec<u8>, number: u64) {
    out.extend_from_slice(&number.to_le_bytes());
}

pub(crate) fn bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

pub(crate) fn text(out: &mut Vec<u8>, text: &str) {
    bytes(out, text.as_bytes());
}

pub(crate) fn flag(out: &mut Vec<u8>, flag: bool) {
    out.push(flag.into());
}

/// Write `None` as one byte, anything else as one byte and what `write` writes.
pub(crate) fn option<T>(out: &mut Vec<u8>, option: Option<T>, write: impl FnOnce(&mut Vec<u8>, T)) {
    flag(out, option.is_some());
    if let Some(some) = option {
        write(out, some);
    }
}

/// A value with its type.
pub(crate) fn value(out: &mut Vec<u8>, value: &Value) {
    let mut plain = |tag: u8, bytes: &[u8]| {
        out.push(tag);
        out.extend_from_slice(bytes);
    };
    match value {
        Value::Void => plain(0, &[]),
        Value::Boolean(v) => plain(1, &[u8::from(*v)]),
        Value::Int8(v) => plain(2, &v.to_le_bytes()),
        Value::UInt8(v) => plain(3, &v.to_le_bytes()),
        Value::Int16(v) => plain(4, &v.to_le_bytes()),
        Value::UInt16(v) => plain(5, &v.to_le_bytes()),
        Value::Int32(v) => plain(6, &v.to_le_bytes()),
        Value::UInt32(v) => plain(7, &v.to_le_bytes()),
        Value::Int64(v) => plain(8, &v.to_le_bytes()),
        Value::UInt64(v) => plain(9, &v.to_le_bytes()),
        Value::Float32(v) => plain(10, &v.to_bits().to_le_bytes()),
        Value::Float64(v) => plain(11, &v.to_bits().to_le_bytes()),
        Value::Decimal { scale, mantissa } => {
            plain(12, &[*scale]);
            out.extend_from_slice(&mantissa.to_le_bytes());
        }
        Value::Timestamp(v) => plain(13, &v.to_le_bytes()),
        Value::Text(v) => {
            plain(14, &[]);
            text(out, v);
        }
        Value::Bytes(v) => {
            plain(15, &[]);
            bytes(out, v);
        }
        Value::List(values) => {
            plain(16, &[]);
            number(out, values.len() as u64);
            values.iter().for_each(|item| self::value(out, item));
        }
        Value::Map(pairs) => {
            plain(17, &[]);
            self::pairs(out, pairs.iter());
        }
    }
}

/// Write names with values, in order.
pub(crate) fn pairs<'a>(out: &mut Vec<u8>, pairs: impl ExactSizeIterator<Item = &'a (String, Value)>) {
    number(out, pairs.len() as u64);
    for (name, item) in pairs {
        text(out, name);
        value(out, item);
    }
}

/// What distinguishes two bindings with the same source, destination and key: the match mode, and the
/// arguments in any order. Empty for a binding without either, so that most bindings need no memory for it.
pub(crate) fn binding_identity(mode: MatchMode, arguments: &[(String, Value)]) -> Vec<u8> {
    if mode == MatchMode::All && arguments.is_empty() {
        return Vec::new();
    }
    let mut sorted: Vec<_> = arguments.iter().collect();
    sorted.sort_by(|(left, _), (right, _)| left.cmp(right));
    let mut out = vec![mode as u8];
    pairs(&mut out, sorted.into_iter());
    out
}

pub(crate) fn arguments(out: &mut Vec<u8>, arguments: &[Argument]) {
    number(out, arguments.len() as u64);
    for Argument { name, value: item, compared } in arguments {
        text(out, name);
        value(out, item);
        flag(out, *compared);
    }
}

pub(crate) fn limits(out: &mut Vec<u8>, limits: &Limits) {
    let Limits {
        max_messages,
        max_bytes,
        overflow,
        message_ttl,
        expires,
        dead_letter_exchange,
        dead_letter_key,
        delivery_limit,
        consumer_timeout,
        // These follow from arguments and policy keys, which are hashed themselves.
        dead_letters_at_least_once: _,
        requeue_at_tail: _,
        delays: _,
        delivery: _,
        timeout_action: _,
        deduplication: _,
        retention: _,
        ceiling: _,
    } = limits;
    for limit in [*max_messages, *max_bytes, *message_ttl, *expires, delivery_limit.map(u64::from)] {
        option(out, limit, number);
    }
    option(out, *overflow, |out, overflow| {
        out.push(match overflow {
            Overflow::DropHead => 0,
            Overflow::Reject => 1,
            Overflow::RejectDeadLetter => 2,
            Overflow::DropLowest => 3,
            Overflow::SelfDestruct => 4,
        });
    });
    option(out, dead_letter_exchange.as_deref(), text);
    option(out, dead_letter_key.as_deref(), text);
    // Written only if set, so that older digests stay valid.
    consumer_timeout.iter().for_each(|timeout| number(out, *timeout));
}

pub(crate) fn extensions(out: &mut Vec<u8>, extensions: &Extensions) {
    let Extensions {
        centred_levels,
        fairshare,
        no_local,
        sequence_header,
        auto_delete_delay,
        default_group,
        whole_sizes,
        limits_count_held,
        flow,
        alerts: Alerts { marks, repeat_gap },
        trace_id,
        trace_exclude,
        filter,
        spares_messages,
        fair_key,
        max_fair_keys,
        delayed_exchange,
    } = extensions;
    [*centred_levels, *no_local, *whole_sizes, *limits_count_held].iter().for_each(|set| flag(out, *set));
    number(out, fairshare.len() as u64);
    fairshare.iter().for_each(|share| number(out, (*share).into()));
    [sequence_header, default_group].iter().for_each(|name| option(out, name.as_deref(), text));
    number(out, *auto_delete_delay);
    option(out, *repeat_gap, number);
    for Hysteresis { messages, bytes } in [flow, marks] {
        for marks in [messages, bytes] {
            option(out, *marks, |out, Marks { up, down }| {
                number(out, up);
                number(out, down);
            });
        }
    }
    // Written only if set, so that older digests stay valid.
    trace_id.iter().chain(trace_exclude).for_each(|name| text(out, name));
    if !trace_exclude.is_empty() {
        number(out, trace_exclude.len() as u64);
    }
    filter.iter().for_each(|filter| text(out, filter));
    if *spares_messages {
        flag(out, true);
    }
    fair_key.iter().for_each(|header| text(out, header));
    max_fair_keys.iter().for_each(|most| number(out, *most));
    delayed_exchange.iter().for_each(|exchange| text(out, exchange));
}
