//! W3C trace context, read from and written to the encoded head of a message.
//!
//! An existing context is updated in place, so the head keeps its length, on which the byte credit of AMQP
//! 0-10 and the frames of AMQP 0-9-1 depend.

use fairlead_kernel::MessageView;
use fairlead_kernel::message::HeadReaders;
use opentelemetry::trace::{SpanContext, SpanId, TraceFlags, TraceId, TraceState};

const PARENT: &str = "traceparent";
const STATE: &str = "tracestate";
/// Where the id of the span begins in a `traceparent`.
const SPAN_ID_AT: usize = 36;
/// The longest `tracestate` that is copied into spans, in bytes.
const STATE_BYTES: usize = 512;
/// The most members of a `tracestate`.
const STATE_MEMBERS: usize = 32;
/// The longest head that gets a context added. It must still fit the smallest frame of 0-9-1, of 4096 bytes.
const HEAD_BYTES: usize = 3072;

/// What a message says about its trace.
pub(crate) enum Carried {
    /// It has no context, and room for one.
    Nothing,
    /// It passes as it is: its context is malformed or not sampled, or there is no room for one.
    Untraced,
    /// It is part of a sampled trace.
    Sampled(SpanContext),
}

pub(crate) fn read(readers: &HeadReaders, message: &MessageView<'_>) -> Carried {
    let reader = readers.of(message.origin);
    let Some(parent) = reader.text_header(message.head, PARENT) else {
        return if message.head.len() <= HEAD_BYTES { Carried::Nothing } else { Carried::Untraced };
    };
    let Some((trace, span)) = sampled_ids(parent) else { return Carried::Untraced };
    let state = reader.text_header(message.head, STATE).and_then(state).unwrap_or_default();
    Carried::Sampled(SpanContext::new(trace, span, TraceFlags::SAMPLED, true, state))
}

/// The head of `message` with `span` as the parent of what follows. `None` if the head cannot be read.
/// A head that may be signed is returned unchanged.
pub(crate) fn write(readers: &HeadReaders, message: &MessageView<'_>, span: &SpanContext) -> Option<Vec<u8>> {
    let reader = readers.of(message.origin);
    if reader.may_be_signed(message.head) {
        return Some(message.head.to_vec());
    }
    let id = span.span_id().to_string();
    let Some(parent) = reader.text_header(message.head, PARENT) else {
        let parent = format!("00-{}-{id}-01", span.trace_id());
        return reader.with_text_header(message.head, PARENT, &parent);
    };
    let at = message.head.element_offset(parent.get(SPAN_ID_AT)?)?;
    let mut head = message.head.to_vec();
    head.get_mut(at..at + id.len())?.copy_from_slice(id.as_bytes());
    Some(head)
}

/// Reads a `traceparent`. The SDK's reader also takes short ids, which cannot be changed in place.
fn sampled_ids(parent: &[u8]) -> Option<(TraceId, SpanId)> {
    let mut fields = parent.splitn(5, |byte| *byte == b'-');
    let mut number = |digits: usize| {
        let field = fields.next().filter(|field| field.len() == digits)?;
        field.iter().try_fold(0, |number: u128, byte| {
            let digit = char::from(*byte).to_digit(16).filter(|_| !byte.is_ascii_uppercase())?;
            Some((number << 4) | u128::from(digit))
        })
    };
    let (version, trace, span, flags) = (number(2)?, number(32)?, number(16)?, number(2)?);
    // Later versions may have more fields.
    let valid = version != 0xff && (version != 0 || fields.next().is_none()) && trace != 0 && span != 0;
    (valid && flags & 1 == 1).then_some((trace.into(), u64::try_from(span).ok()?.into()))
}

fn state(text: &[u8]) -> Option<TraceState> {
    if text.len() > STATE_BYTES || !text.is_ascii() {
        return None;
    }
    let members = str::from_utf8(text).ok()?.split(',').map(str::trim).filter(|member| !member.is_empty());
    let members: Option<Vec<_>> = members.take(STATE_MEMBERS).map(|member| member.split_once('=')).collect();
    TraceState::from_key_value(members?).ok()
}
