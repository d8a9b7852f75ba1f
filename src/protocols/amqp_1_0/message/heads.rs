//! Reads stored messages for the kernel and for the other protocols.

use super::addresses::exchange_and_key;
use super::changes::Changes;
use super::names::{self, header_name};
use super::parse::{long_time_to_live, time_to_live};
use super::sections::{Sections, entries};
use super::values::{Converter, elements, filter_value, short_text, to_value};
use super::{DEFAULT_PRIORITY, deaths};
use crate::codec::{Encoded, Reader, Value as Field, code};
use crate::spec::Properties;
use fairlead_kernel::message::{HeadEdit, History};
use fairlead_kernel::properties::{
    BodyKind, CommonProperties, Field as MessageField, GROUP_ID, GROUP_SEQUENCE, MAX_STRUCTURED_BODY,
    MESSAGE_ID, PROPERTY_PREFIX, SUBJECT, UUID_PREFIX, hyphenated,
};
use fairlead_kernel::{HeadReader, MessageView, Overlay, Value};
use std::collections::BTreeSet;

/// The headers that represent fields of the properties section.
const PROPERTY_HEADERS: [&str; 3] = [SUBJECT, GROUP_ID, GROUP_SEQUENCE];

/// Reads the heads of AMQP 1.0 messages.
#[derive(Clone, Copy, Debug)]
pub struct Heads;

/// The reader for [`fairlead_kernel::message::HeadReaders`].
pub static HEAD_READER: Heads = Heads;

impl HeadReader for Heads {
    fn header(&self, head: &[u8], name: &str) -> Option<Value> {
        let sections = Sections::split(head);
        let is_property = PROPERTY_HEADERS.contains(&name) || name.starts_with(PROPERTY_PREFIX);
        let property = is_property.then(|| property(&sections.read_properties(), name)).flatten();
        property.or_else(|| to_value(sections.find_header(name)?))
    }

    fn headers(&self, head: &[u8]) -> Vec<(String, Value)> {
        let sections = Sections::split(head);
        let properties = sections.read_properties();
        let fields =
            PROPERTY_HEADERS.into_iter().filter_map(|name| Some((name, property(&properties, name)?)));
        let application =
            entries(sections.application).filter_map(|(key, value)| Some((short_text(key)?, value)));
        let annotations = entries(sections.annotations)
            .filter_map(|(key, value)| Some((header_name(short_text(key)?)?, value)));
        let (mut converter, mut seen) = (Converter::new(head.len()), BTreeSet::new());
        fields
            .chain(deaths::header(&sections).map(|deaths| (names::DEATHS_HEADER, deaths)))
            .chain(
                application
                    .chain(annotations)
                    .filter_map(|(name, value)| Some((name, converter.convert(value)?))),
            )
            .filter(|(name, _)| seen.insert(*name))
            .map(|(name, value)| (name.to_owned(), value))
            .collect()
    }

    fn message_id(&self, head: &[u8]) -> Option<Value> {
        self.header(head, MESSAGE_ID)
    }

    fn time_to_live(&self, head: &[u8]) -> Option<u64> {
        let sections = Sections::split(head);
        time_to_live(&sections.read_header())
            .or_else(|| long_time_to_live(sections.annotation(names::LONG_TTL)?))
    }

    fn extra_keys(&self, head: &[u8], _hidden: bool) -> Vec<String> {
        let keys = Sections::split(head).annotation(names::EXTRA_KEYS).unwrap_or(Field::Null);
        elements(keys).filter_map(|key| key.as_text().map(str::to_owned)).collect()
    }

    fn priority(&self, head: &[u8]) -> u8 {
        Sections::split(head).read_header().priority.unwrap_or(DEFAULT_PRIORITY)
    }

    fn history(&self, head: &[u8]) -> History {
        deaths::history(&Sections::split(head))
    }

    fn without_trace(&self, head: &[u8]) -> Option<Vec<u8>> {
        let name = fairlead_kernel::extensions::TRACE_HEADER;
        Sections::split(head).find_header(name)?;
        self.edited(head, &HeadEdit { remove: vec![name.to_owned()], ..HeadEdit::default() })
    }

    fn text_header<'a>(&self, head: &'a [u8], name: &str) -> Option<&'a [u8]> {
        Some(match entries(Sections::split(head).application).get(name)?.value() {
            Field::Binary(bytes) => bytes,
            other => other.as_text().unwrap_or_default().as_bytes(),
        })
    }

    fn with_text_header(&self, head: &[u8], name: &str, text: &str) -> Option<Vec<u8>> {
        let set = vec![(name.to_owned(), Value::Text(text.to_owned()))];
        self.edited(head, &HeadEdit { set, ..HeadEdit::default() })
    }

    fn edited(&self, head: &[u8], edit: &HeadEdit) -> Option<Vec<u8>> {
        let mut changes = Changes::new(head);
        changes.edit(edit);
        Some(changes.to_head())
    }

    fn common(&self, head: &[u8]) -> CommonProperties {
        let sections = Sections::split(head);
        let (header, properties) = (sections.read_header(), sections.read_properties());
        let text = |text: Option<&str>| text.filter(|text| !text.is_empty()).map(str::to_owned);
        let annotation = |name| sections.annotation(name).unwrap_or(Field::Null);
        CommonProperties {
            content_type: text(properties.content_type)
                .or_else(|| sections.has_string_body().then(|| "text/plain".to_owned())),
            content_encoding: text(properties.content_encoding),
            correlation_id: properties.correlation_id.and_then(id_bytes),
            reply_to: reply_route(&sections, &properties),
            message_id: properties.message_id.and_then(id_bytes),
            message_uuid: if let Some(Field::Uuid(id)) = properties.message_id.map(Encoded::value) {
                Some(id)
            } else {
                None
            },
            user_id: properties.user_id.filter(|id| !id.is_empty()).map(<[u8]>::to_vec),
            app_id: entries(sections.annotations).get(names::APP_ID).and_then(id_bytes),
            kind: text(annotation(names::KIND).as_text()),
            timestamp: creation_time(&properties).map(|time| time / 1000),
            timestamp_milliseconds: creation_time(&properties),
            priority: header.priority,
            time_to_live: time_to_live(&header).or_else(|| long_time_to_live(annotation(names::LONG_TTL))),
            headers: self.headers(head),
        }
    }

    fn reply_route(&self, head: &[u8]) -> Option<(String, String)> {
        let sections = Sections::split(head);
        reply_route(&sections, &sections.read_properties())
    }

    fn field(&self, head: &[u8], field: MessageField<'_>) -> Option<Value> {
        let sections = Sections::split(head);
        let name = match field {
            MessageField::Priority => return sections.read_header().priority.map(Value::UInt8),
            MessageField::Application(name) => return filter_value(entries(sections.application).get(name)?),
            MessageField::Property(name) => name,
        };
        let (properties, text) =
            (sections.read_properties(), |text: Option<&str>| Some(Value::Text(text?.to_owned())));
        match name {
            "message_id" => filter_value(properties.message_id?),
            "user_id" => Some(Value::Bytes(properties.user_id?.to_vec())),
            "to" => text(properties.to),
            "subject" => text(properties.subject),
            "reply_to" => text(properties.reply_to),
            "correlation_id" => filter_value(properties.correlation_id?),
            "content_type" => text(properties.content_type),
            "content_encoding" => text(properties.content_encoding),
            "absolute_expiry_time" => properties.absolute_expiry_time.map(Value::Int64),
            "creation_time" => properties.creation_time.map(Value::Int64),
            "group_id" => text(properties.group_id),
            "group_sequence" => properties.group_sequence.map(Value::UInt32),
            "reply_to_group_id" => text(properties.reply_to_group_id),
            _ => None,
        }
    }

    fn may_be_signed(&self, head: &[u8]) -> bool {
        entries(Sections::split(head).footer).next().is_some()
    }

    fn body_kind(&self, message: &MessageView<'_>) -> BodyKind {
        match Sections::split(message.head).body_code() {
            None if !message.body.is_empty() => BodyKind::Sections,
            None | Some(code::NULL) => BodyKind::Missing,
            Some(_) => BodyKind::Bytes,
        }
    }

    fn structured_body(&self, message: &MessageView<'_>) -> Option<Value> {
        if message.body.len() > MAX_STRUCTURED_BODY || self.body_kind(message) != BodyKind::Sections {
            return None;
        }
        let body = message.body.contiguous();
        let mut reader = Reader::new(&body);
        let value = reader.descriptor().and_then(|_| reader.skip()).ok()?;
        let is_structured = matches!(value.value(), Field::Map(_) | Field::List(_) | Field::Array(_));
        (is_structured && reader.rest().is_empty()).then(|| to_value(value))?
    }

    fn annotations(&self, overlay: &Overlay) -> Vec<(String, Value)> {
        let short = overlay.annotations.iter().filter(|(name, _)| name.len() <= usize::from(u8::MAX));
        short
            .filter_map(|(name, value)| Some((header_name(name)?.to_owned(), to_value(Encoded(value))?)))
            .collect()
    }
}

/// The property that a header name stands for.
fn property(properties: &Properties<'_>, name: &str) -> Option<Value> {
    let text = |text: Option<&str>| text.map(|text| Value::Text(text.to_owned()));
    match name.strip_prefix(PROPERTY_PREFIX).unwrap_or(name) {
        SUBJECT => text(properties.subject),
        GROUP_ID => text(properties.group_id),
        // Proton sends 0 if the field is not set. JMS counts from 1, and requires an int.
        GROUP_SEQUENCE => properties
            .group_sequence
            .filter(|number| *number != 0)
            .map(|number| number.try_into().map_or(Value::UInt32(number), Value::Int32)),
        "message_id" => id_bytes(properties.message_id?).map(Value::text_or_bytes),
        "correlation_id" => id_bytes(properties.correlation_id?).map(Value::text_or_bytes),
        "timestamp" => creation_time(properties).map(|time| Value::Timestamp(time / 1000)),
        _ => None,
    }
}

fn reply_route(sections: &Sections<'_>, properties: &Properties<'_>) -> Option<(String, String)> {
    let address = properties.reply_to.filter(|address| !address.is_empty())?;
    let kind = sections.annotation(names::JMS_REPLY_TO).and_then(|kind| kind.as_integer());
    Some(exchange_and_key(address, matches!(kind, Some(1 | 3))))
}

fn creation_time(properties: &Properties<'_>) -> Option<u64> {
    properties.creation_time?.try_into().ok().filter(|time| *time != 0)
}

fn id_bytes(id: Encoded<'_>) -> Option<Vec<u8>> {
    Some(match id.value() {
        Field::Binary(bytes) => bytes.to_vec(),
        Field::String(text) | Field::Symbol(text) => text.into(),
        Field::Uuid(id) => format!("{UUID_PREFIX}{}", hyphenated(id)).into(),
        Field::ULong(number) => number.to_string().into(),
        other => other.as_integer()?.to_string().into(),
    })
}
