//! Converts AMQP 0-9-1 message properties to and from JSON, using RabbitMQ's field names.

use super::typed;
use crate::answers::Fault;
use crate::api::fields::{Fields, FromFields};
use crate::model::Table;
use crate::to_json;
use fairlead_amqp_0_9_1::codec::TableWriter;
use fairlead_amqp_0_9_1::spec::BasicProperties;
use fairlead_amqp_0_9_1::translate::{HEAD_READER, put_value, table_of, to_value};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::{HeadReader, MessageView, Origin};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// Most bytes of all properties. They have to fit into one frame.
pub(super) const HEAD_BYTES: usize = 64 << 10;

/// The message properties of AMQP 0-9-1.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Properties {
    /// If the request has `typed`, each value is a `TypedValue`.
    #[schemars(with = "Option<Table>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    headers: Option<Fields>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delivery_mode: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<u8>,
    /// Seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_encoding: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    correlation_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reply_to: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expiration: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    message_id: Option<String>,
    #[serde(rename = "type")]
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    app_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster_id: Option<String>,
}

/// Checks that a text fits into a short string.
pub(super) fn check_short(what: &str, text: &str) -> Result<(), Fault> {
    match text.len() {
        ..=255 => Ok(()),
        length => Err(Fault::Body(format!("{what} has {length} bytes, expected at most 255"))),
    }
}

fn check_header_names(value: &Value) -> Result<(), Fault> {
    for (name, inner) in value.as_object().into_iter().flatten() {
        check_short("the name of a header", name)?;
        check_header_names(inner)?;
    }
    value.as_array().into_iter().flatten().try_for_each(check_header_names)
}

impl FromFields for Properties {
    /// Unknown properties are ignored, as in RabbitMQ.
    fn read(fields: &Fields) -> Result<Self, Fault> {
        check_header_names(fields.json("headers"))?;
        let short = |name| {
            let text = fields.text(name)?;
            check_short(name, text.as_deref().unwrap_or_default()).map(|()| text)
        };
        Ok(Properties {
            headers: (!fields.json("headers").is_null()).then(|| fields.object("headers")).transpose()?,
            delivery_mode: fields.integer("delivery_mode", 1, 2)?.map(|mode| mode as u8),
            priority: fields.integer("priority", 0, 255)?.map(|priority| priority as u8),
            timestamp: fields.integer("timestamp", 0, i64::MAX)?.map(i64::unsigned_abs),
            content_type: short("content_type")?,
            content_encoding: short("content_encoding")?,
            correlation_id: short("correlation_id")?,
            reply_to: short("reply_to")?,
            expiration: short("expiration")?,
            message_id: short("message_id")?,
            kind: short("type")?,
            user_id: short("user_id")?,
            app_id: short("app_id")?,
            cluster_id: short("cluster_id")?,
        })
    }
}

impl Properties {
    /// Encodes the properties for a content header frame.
    pub(super) fn encode(self, is_typed: bool) -> Result<Vec<u8>, Fault> {
        let (has_headers, mut table) = (self.headers.is_some(), TableWriter::new());
        let headers = typed::read_headers(&self.headers.unwrap_or_default(), is_typed)?;
        headers.iter().for_each(|(name, value)| put_value(&mut table, name, value));
        let properties = BasicProperties {
            headers: has_headers.then(|| table.as_table()),
            delivery_mode: self.delivery_mode,
            priority: self.priority,
            timestamp: self.timestamp,
            content_type: self.content_type.as_deref().map(str::as_bytes),
            content_encoding: self.content_encoding.as_deref().map(str::as_bytes),
            correlation_id: self.correlation_id.as_deref().map(str::as_bytes),
            reply_to: self.reply_to.as_deref().map(str::as_bytes),
            expiration: self.expiration.as_deref().map(str::as_bytes),
            message_id: self.message_id.as_deref().map(str::as_bytes),
            type_: self.kind.as_deref().map(str::as_bytes),
            user_id: self.user_id.as_deref().map(str::as_bytes),
            app_id: self.app_id.as_deref().map(str::as_bytes),
            reserved: self.cluster_id.as_deref().map(str::as_bytes),
        };
        let mut head = Vec::new();
        properties.encode(&mut head);
        match head.len() {
            ..=HEAD_BYTES => Ok(head),
            length => {
                Err(Fault::Body(format!("properties have {length} bytes, expected at most {HEAD_BYTES}")))
            }
        }
    }

    /// Like [`Properties::decode`], with typed headers. `head` is what a consumer would get of `message`.
    pub(super) fn decode_typed(head: &[u8], message: &MessageView<'_>, readers: &HeadReaders) -> Properties {
        let (mut properties, mut headers) = (Properties::decode(head), HEAD_READER.headers(head));
        if message.origin != Origin::Amqp091 {
            // The translation to AMQP 0-9-1 has replaced the types that this protocol lacks.
            let mut own = BTreeMap::from_iter(readers.of(message.origin).headers(message.head));
            for (name, value) in &mut headers {
                let is_source = |own: &fairlead_kernel::Value| {
                    table_of(&[(String::new(), own.clone())]).as_table().get("").map(to_value).as_ref()
                        == Some(&*value)
                };
                if let Some(own) = own.remove(name).filter(is_source) {
                    *value = own;
                }
            }
        }
        properties.headers = properties.headers.map(|_| typed::table_to_json(&headers).into());
        properties
    }

    /// The properties that are set in an encoded content header.
    pub(super) fn decode(head: &[u8]) -> Properties {
        let properties = BasicProperties::decode(head).unwrap_or_default();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Properties {
            headers: properties.headers.map(|_| to_json::map(&HEAD_READER.headers(head)).into()),
            delivery_mode: properties.delivery_mode,
            priority: properties.priority,
            timestamp: properties.timestamp,
            content_type: properties.content_type.map(text),
            content_encoding: properties.content_encoding.map(text),
            correlation_id: properties.correlation_id.map(text),
            reply_to: properties.reply_to.map(text),
            expiration: properties.expiration.map(text),
            message_id: properties.message_id.map(text),
            kind: properties.type_.map(text),
            user_id: properties.user_id.map(text),
            app_id: properties.app_id.map(text),
            cluster_id: properties.reserved.map(text),
        }
    }
}
