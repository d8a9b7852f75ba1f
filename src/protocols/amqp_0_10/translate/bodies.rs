//! Converts map and list bodies between this protocol and AMQP 1.0.

use super::heads::message_properties;
use super::values::{put_value, to_value};
use crate::codec::{Reader, Value as Field};
use bytes::Bytes;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::properties::MAX_STRUCTURED_BODY;
use fairlead_kernel::{MessageView, Origin, Value};

/// The content types of structured bodies, and the type codes that they stand for.
const CONTENT_TYPES: [(&str, u8); 2] = [("amqp/map", 0xa8), ("amqp/list", 0xa9)];

/// A map or list of another protocol in the encoding of AMQP 0-10.
#[derive(Clone, Debug)]
pub(crate) struct ConvertedBody {
    pub(super) content_type: &'static str,
    pub(crate) bytes: Bytes,
}

/// See [`fairlead_kernel::HeadReader::structured_body`].
pub(super) fn structured_body(message: &MessageView<'_>) -> Option<Value> {
    let content_type = message_properties(message.head).content_type?;
    let (_, code) = CONTENT_TYPES.into_iter().find(|(name, _)| *name == content_type)?;
    let body = (message.body.len() <= MAX_STRUCTURED_BODY).then(|| message.body.contiguous())?;
    let mut reader = Reader::new(&body);
    let field = Field::read(code, &mut reader).ok().filter(|_| reader.is_empty())?;
    // Nested arrays of zero-width elements could otherwise expand to the square of the body's size.
    count_values(field, &mut { body.len() }, 0)?;
    to_value(field).ok()
}

/// Subtracts the number of values in `field` from `budget`. Returns `None` if there are too many, or one is malformed.
fn count_values(field: Field<'_>, budget: &mut usize, depth: usize) -> Option<()> {
    *budget = budget.checked_sub(1).filter(|_| depth < crate::codec::DEPTH_MAX)?;
    match field {
        Field::List(list) => list.values().try_for_each(|value| count_values(value.ok()?, budget, depth + 1)),
        Field::Array(array) => {
            array.values().try_for_each(|value| count_values(value.ok()?, budget, depth + 1))
        }
        Field::Map(map) => map.entries().try_for_each(|entry| count_values(entry.ok()?.1, budget, depth + 1)),
        _ => Some(()),
    }
}

/// The body that a consumer gets instead of the stored one, if they differ.
#[inline]
pub(crate) fn converted_body(message: &MessageView<'_>, readers: &HeadReaders) -> Option<ConvertedBody> {
    if message.origin != Origin::Amqp100 {
        return None;
    }
    let mut encoded = Vec::new();
    put_value(&mut encoded, &readers.of(Origin::Amqp100).structured_body(message)?);
    let (content_type, _) = CONTENT_TYPES.into_iter().find(|(_, code)| encoded.first() == Some(code))?;
    Some(ConvertedBody { content_type, bytes: Bytes::from(encoded).slice(1..) })
}
