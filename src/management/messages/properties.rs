//! The properties of AMQP 0-9-1 as JSON, by RabbitMQ's names.

use crate::answers::Fault;
use crate::api::Fields;
use crate::to_json;
use fairlead_amqp_0_9_1::codec::TableWriter;
use fairlead_amqp_0_9_1::spec::BasicProperties;
use fairlead_amqp_0_9_1::translate::{HEAD_READER, put_value};
use fairlead_kernel::HeadReader;
use serde_json::{Map, Value};

/// Most bytes of all properties. They have to fit into one frame.
const HEAD_BYTES: usize = 64 << 10;

/// The properties that are texts.
fn texts<'p, 'a>(it: &'p mut BasicProperties<'a>) -> [(&'static str, &'p mut Option<&'a [u8]>); 10] {
    [
        ("content_type", &mut it.content_type),
        ("content_encoding", &mut it.content_encoding),
        ("correlation_id", &mut it.correlation_id),
        ("reply_to", &mut it.reply_to),
        ("expiration", &mut it.expiration),
        ("message_id", &mut it.message_id),
        ("type", &mut it.type_),
        ("user_id", &mut it.user_id),
        ("app_id", &mut it.app_id),
        ("cluster_id", &mut it.reserved),
    ]
}

/// Checks that a text fits into a short string.
pub(super) fn check_short(what: &str, text: &str) -> Result<(), Fault> {
    match text.len() {
        ..=255 => Ok(()),
        length => Err(Fault::Body(format!("{what} has {length} bytes, expected 255 at most"))),
    }
}

fn check_header_names(value: &Value) -> Result<(), Fault> {
    for (name, inner) in value.as_object().into_iter().flatten() {
        check_short("the name of a header", name)?;
        check_header_names(inner)?;
    }
    value.as_array().into_iter().flatten().try_for_each(check_header_names)
}

/// Encodes properties. Unknown ones are ignored, as by RabbitMQ.
pub(super) fn encode(fields: &Fields) -> Result<Vec<u8>, Fault> {
    check_header_names(fields.json("headers"))?;
    let headers = fields.table("headers")?;
    let mut table = TableWriter::new();
    headers.iter().for_each(|(name, value)| put_value(&mut table, name, value));
    let mut properties = BasicProperties {
        headers: (!fields.json("headers").is_null()).then(|| table.as_table()),
        delivery_mode: fields.integer("delivery_mode", 1, 2)?.map(|mode| mode as u8),
        priority: fields.integer("priority", 0, 255)?.map(|priority| priority as u8),
        timestamp: fields.integer("timestamp", 0, i64::MAX)?.map(i64::unsigned_abs),
        ..BasicProperties::default()
    };
    for (name, property) in texts(&mut properties) {
        check_short(name, &fields.text(name)?.unwrap_or_default())?;
        *property = fields.json(name).as_str().map(str::as_bytes);
    }
    let mut head = Vec::new();
    properties.encode(&mut head);
    match head.len() {
        ..=HEAD_BYTES => Ok(head),
        length => Err(Fault::Body(format!("properties have {length} bytes, expected {HEAD_BYTES} at most"))),
    }
}

/// The properties that are set in a head.
pub(super) fn decode(head: &[u8]) -> Map<String, Value> {
    let mut properties = BasicProperties::decode(head).unwrap_or_default();
    let others = [
        ("headers", properties.headers.map(|_| to_json::map(&HEAD_READER.headers(head)))),
        ("delivery_mode", properties.delivery_mode.map(Value::from)),
        ("priority", properties.priority.map(Value::from)),
        ("timestamp", properties.timestamp.map(Value::from)),
    ];
    let texts = texts(&mut properties)
        .map(|(name, text)| (name, text.map(|text| String::from_utf8_lossy(text).into())));
    others.into_iter().chain(texts).filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}
