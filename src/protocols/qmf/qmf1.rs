//! QMF version 1, which consoles built on `qmf.console` still start with: binary requests that begin with
//! `AM2`.
//!
//! The opcode of a request is one letter: B asks for the broker, P for packages, Q for classes, S for the
//! schema of a class, G for objects, and M calls a method. A response uses the lower-case letter, and `z`
//! ends a sequence of responses.

use super::encode::{PACKAGE, map_body, object_name};
use super::message::{Fields, Outgoing, ReplyTo, Request};
use super::methods::Fault;
use super::objects::Object;
use super::schema::{Argument, Class, EventClass, Field, Kind, Property, SCHEMA};
use super::{Agent, AgentTask};
use fairlead_amqp_0_10::codec::writer::{
    put_map, put_str8, put_str16, put_uint8, put_uint16, put_uint32, put_uint64, put_uuid,
};
use fairlead_amqp_0_10::codec::{DecodeError, Map, Reader};
use fairlead_amqp_0_10::translate::{map_content, to_map};
use fairlead_engine::counters::Counter;
use fairlead_kernel::Value;

/// Every part of a body begins with these bytes.
const MAGIC: &[u8] = b"AM2";
/// The first half of all object ids: bank 1 and agent 0. The boot sequence is always 0, since ids do not
/// change with a restart.
const FIRST_OF_ID: u64 = 1 << 28;

fn header(out: &mut Vec<u8>, opcode: u8, sequence: u32) {
    out.extend_from_slice(MAGIC);
    put_uint8(out, opcode);
    put_uint32(out, sequence);
}

fn class_key(out: &mut Vec<u8>, name: &str, hash: [u8; 16]) {
    put_str8(out, PACKAGE);
    put_str8(out, name);
    put_uuid(out, hash);
}

fn complete(out: &mut Vec<u8>, sequence: u32, code: u32, text: &str) {
    header(out, b'z', sequence);
    put_uint32(out, code);
    put_str8(out, text);
}

/// Encodes an event. `values` is the body of a map.
pub fn event(class: &EventClass, now: u64, severity: u8, values: &[u8]) -> Vec<u8> {
    let values = Map::from_content(values.get(4..).unwrap_or_default());
    let values = Fields(to_map(values).unwrap_or_default());
    let mut out = Vec::new();
    header(&mut out, b'e', 0);
    class_key(&mut out, class.name, class.hash);
    put_uint64(&mut out, now);
    put_uint8(&mut out, severity);
    class.arguments.iter().for_each(|argument| put(&mut out, argument.kind, values.get(argument.name)));
    out
}

/// The second half of an object's id, which is all that consoles of version 1 know it by.
fn second_half_of_id(name: &str) -> u64 {
    // FNV-1a.
    name.bytes()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

fn number_of(value: Option<&Value>) -> u64 {
    match value {
        Some(Value::Boolean(flag)) => u64::from(*flag),
        Some(Value::UInt64(number)) => *number,
        Some(other) => other.as_integer().unwrap_or_default().cast_unsigned(),
        None => 0,
    }
}

/// Appends a value in the format of its type. A missing value, or one of another type, becomes zero or empty.
#[allow(
    clippy::cast_possible_truncation,
    reason = "a number that is wider than its type is cut, as everywhere in QMF"
)]
fn put(out: &mut Vec<u8>, kind: Kind, value: Option<&Value>) {
    let text = value.and_then(Value::as_bytes).map(String::from_utf8_lossy).unwrap_or_default();
    let number = number_of(value);
    match kind.0 {
        1 | 11 | 16 => put_uint8(out, number as u8),
        2 | 17 => put_uint16(out, number as u16),
        3 | 18 => put_uint32(out, number as u32),
        6 => put_str8(out, &text),
        7 => put_str16(out, &text),
        10 => {
            let name = match value {
                Some(Value::Map(entries)) => Fields(entries.clone()).text("_object_name").map(str::to_owned),
                _ => None,
            };
            put_uint64(out, if name.is_some() { FIRST_OF_ID } else { 0 });
            put_uint64(out, name.as_deref().map_or(0, second_half_of_id));
        }
        14 => {
            let bytes = value.and_then(Value::as_bytes).unwrap_or_default();
            put_uuid(out, bytes.try_into().unwrap_or_default());
        }
        15 => {
            let entries = if let Some(Value::Map(entries)) = value { entries.as_slice() } else { &[] };
            put_map(out, Map::from_content(&map_content(entries)));
        }
        _ => put_uint64(out, number),
    }
}

/// Reads a method's argument in the format of its type.
fn read(reader: &mut Reader<'_>, kind: Kind) -> Result<Value, DecodeError> {
    Ok(match kind.0 {
        1 => Value::UInt8(reader.uint8()?),
        11 => Value::Boolean(reader.uint8()? != 0),
        2 => Value::UInt16(reader.uint16()?),
        3 => Value::UInt32(reader.uint32()?),
        6 => Value::Text(reader.str8()?.to_owned()),
        7 => Value::Text(reader.str16()?.to_owned()),
        15 => Value::Map(to_map(reader.map()?)?),
        _ => Value::UInt64(reader.uint64()?),
    })
}

fn unit(entries: &mut Vec<(String, Value)>, unit: Option<&'static str>) {
    if let Some(unit) = unit {
        entries.push(("unit".to_owned(), Value::Text(unit.to_owned())));
    }
}

fn named(name: &str, kind: Kind) -> Vec<(String, Value)> {
    vec![
        ("name".to_owned(), Value::Text(name.to_owned())),
        ("type".to_owned(), Value::UInt8(kind.0)),
        ("desc".to_owned(), Value::Text(String::new())),
    ]
}

fn put_entries(out: &mut Vec<u8>, entries: &[(String, Value)]) {
    put_map(out, Map::from_content(&map_content(entries)));
}

fn put_property(out: &mut Vec<u8>, property: &Property) {
    let mut entries = named(property.name, property.kind);
    entries.push(("access".to_owned(), Value::UInt8(property.access)));
    entries.push(("index".to_owned(), Value::UInt8(property.index.into())));
    entries.push(("optional".to_owned(), Value::UInt8(property.optional.into())));
    unit(&mut entries, property.unit);
    put_entries(out, &entries);
}

fn put_field(out: &mut Vec<u8>, field: &Field) {
    let mut entries = named(field.name, field.kind);
    unit(&mut entries, field.unit);
    put_entries(out, &entries);
}

fn put_argument(out: &mut Vec<u8>, argument: &Argument) {
    let mut entries = named(argument.name, argument.kind);
    entries.push(("dir".to_owned(), Value::Text(argument.direction.to_owned())));
    put_entries(out, &entries);
}

fn put_count(out: &mut Vec<u8>, count: usize) {
    put_uint16(out, u16::try_from(count).unwrap_or(u16::MAX));
}

fn put_schema(out: &mut Vec<u8>, class: &Class) {
    put_uint8(out, 1);
    class_key(out, class.name, class.hash);
    put_count(out, class.properties.len());
    put_count(out, class.statistics.len());
    put_count(out, class.methods.len());
    class.properties.iter().for_each(|property| put_property(out, property));
    class.statistics.iter().for_each(|statistic| put_field(out, statistic));
    for method in &class.methods {
        let count = Value::UInt32(u32::try_from(method.arguments.len()).unwrap_or(u32::MAX));
        let text = |text: &str| Value::Text(text.to_owned());
        put_entries(
            out,
            &[
                ("name".to_owned(), text(method.name)),
                ("argCount".to_owned(), count),
                ("desc".to_owned(), text("")),
            ],
        );
        method.arguments.iter().for_each(|argument| put_argument(out, argument));
    }
}

fn put_event_schema(out: &mut Vec<u8>, event: &EventClass) {
    put_uint8(out, 2);
    class_key(out, event.name, event.hash);
    put_count(out, event.arguments.len());
    event.arguments.iter().for_each(|argument| put_field(out, argument));
}

/// Reads the head of a request: its opcode and its sequence number.
fn head<'a>(reader: &mut Reader<'a>) -> Result<(u8, u32), DecodeError> {
    if reader.take(MAGIC.len())? != MAGIC {
        return Err(DecodeError::Truncated);
    }
    Ok((reader.uint8()?, reader.uint32()?))
}

impl Agent {
    fn answer_qmf1(&self, to: &ReplyTo, body: Vec<u8>) {
        self.send(Outgoing {
            exchange: &to.exchange,
            key: &to.key,
            correlation_id: to.correlation_id.as_deref(),
            agent: "broker",
            body,
            ..Outgoing::default()
        });
    }

    fn schema_answer(&self, reader: &mut Reader<'_>, sequence: u32) -> Result<Vec<u8>, DecodeError> {
        let (package, name) = (reader.str8()?, reader.str8()?);
        let mut out = Vec::new();
        let (class, event) = (SCHEMA.class(name), SCHEMA.event(name));
        match (class, event) {
            (Some(class), _) if package == PACKAGE => {
                header(&mut out, b's', sequence);
                put_schema(&mut out, class);
            }
            (None, Some(event)) if package == PACKAGE => {
                header(&mut out, b's', sequence);
                put_event_schema(&mut out, event);
            }
            _ => complete(&mut out, sequence, 1, "no such class"),
        }
        Ok(out)
    }

    fn classes_answer(&self, to: &ReplyTo, package: &str, sequence: u32) {
        if package != PACKAGE {
            let mut out = Vec::new();
            complete(&mut out, sequence, 1, "no such package");
            return self.answer_qmf1(to, out);
        }
        let classes = SCHEMA.classes.iter().map(|class| (1, class.name, class.hash));
        let events = SCHEMA.events.iter().map(|event| (2, event.name, event.hash));
        let mut out = Vec::new();
        for (kind, name, hash) in classes.chain(events) {
            header(&mut out, b'q', sequence);
            put_uint8(&mut out, kind);
            class_key(&mut out, name, hash);
        }
        self.answer_qmf1(to, out);
        let mut out = Vec::new();
        complete(&mut out, sequence, 0, "OK");
        self.answer_qmf1(to, out);
    }

    fn put_object(&self, out: &mut Vec<u8>, object: &Object, sequence: u32) {
        let class = object.class;
        let body = map_body(|map| object.write(self, map));
        let values = Map::from_content(body.get(4..).unwrap_or_default());
        let values = Fields(to_map(values).unwrap_or_default());
        header(out, b'g', sequence);
        class_key(out, class.name, class.hash);
        put_uint64(out, self.now().0);
        put_uint64(out, object.created);
        put_uint64(out, 0);
        put_uint64(out, FIRST_OF_ID);
        put_uint64(out, second_half_of_id(&object_name(class.name, &object.key)));
        let optional: Vec<bool> = class
            .properties
            .iter()
            .filter(|property| property.optional)
            .map(|property| values.get(property.name).is_some())
            .collect();
        for mask in optional.chunks(8) {
            let bits = mask.iter().zip(0..).map(|(present, bit)| u8::from(*present) << bit);
            put_uint8(out, bits.sum());
        }
        for property in &class.properties {
            let value = values.get(property.name);
            if !property.optional || value.is_some() {
                put(out, property.kind, value);
            }
        }
        class.statistics.iter().for_each(|it| put(out, it.kind, values.get(it.name)));
    }

    async fn objects_answer(&self, to: &ReplyTo, query: &Fields, sequence: u32) {
        let class = query.text("_class").unwrap_or_default();
        let objects = match query.text("_objectid").and_then(|id| id.rsplit('-').next()?.parse::<u64>().ok())
        {
            None => self.objects(class, None).await,
            Some(id) => self.object_numbered(None, id).await.into_iter().collect(),
        };
        for object in &objects {
            let mut out = Vec::new();
            self.put_object(&mut out, object, sequence);
            self.answer_qmf1(to, out);
        }
        let mut out = Vec::new();
        complete(&mut out, sequence, 0, "OK");
        self.answer_qmf1(to, out);
    }

    /// Finds the object with this number, in one class or in all.
    async fn object_numbered(&self, class: Option<&str>, id: u64) -> Option<Object> {
        for known in SCHEMA.classes.iter().filter(|known| class.is_none_or(|class| known.name == class)) {
            let objects = self.objects(known.name, None).await;
            let is = |object: &Object| second_half_of_id(&object_name(known.name, &object.key)) == id;
            if let Some(object) = objects.into_iter().find(is) {
                return Some(object);
            }
        }
        None
    }
}

impl AgentTask {
    /// Answers a request. One that cannot be read gets no answer, since it is not known which request an
    /// answer would belong to.
    pub async fn handle_qmf1(&mut self, request: &Request, to: &ReplyTo) {
        let body = request.body.as_deref().unwrap_or_default();
        if let Err(error) = self.try_qmf1(body, to).await {
            tracing::debug!(%error, "cannot decode a management request");
        }
    }

    async fn try_qmf1(&mut self, body: &[u8], to: &ReplyTo) -> Result<(), DecodeError> {
        let mut reader = Reader::new(body);
        let (opcode, sequence) = head(&mut reader)?;
        let mut out = Vec::new();
        match opcode {
            b'B' => {
                header(&mut out, b'b', sequence);
                put_uuid(&mut out, self.agent.node.system_id);
            }
            b'P' => {
                header(&mut out, b'p', sequence);
                put_str8(&mut out, PACKAGE);
                complete(&mut out, sequence, 0, "OK");
            }
            b'Q' => {
                self.agent.classes_answer(to, reader.str8()?, sequence);
                return Ok(());
            }
            b'S' => out = self.agent.schema_answer(&mut reader, sequence)?,
            b'G' => {
                let query = Fields(to_map(reader.map()?)?);
                self.agent.objects_answer(to, &query, sequence).await;
                return Ok(());
            }
            b'M' => out = self.qmf1_method(&mut reader, sequence).await?,
            other => {
                tracing::debug!(opcode = %char::from(other), "unknown type of management request");
                return Ok(());
            }
        }
        self.agent.answer_qmf1(to, out);
        Ok(())
    }

    async fn qmf1_method(&mut self, reader: &mut Reader<'_>, sequence: u32) -> Result<Vec<u8>, DecodeError> {
        let (_, id) = (reader.uint64()?, reader.uint64()?);
        let (_, class, _) = (reader.str8()?, reader.str8()?, reader.uuid()?);
        let name = reader.str8()?;
        let mut out = Vec::new();
        header(&mut out, b'm', sequence);
        let known =
            SCHEMA.class(class).and_then(|class| class.methods.iter().find(|method| method.name == name));
        let object = self.agent.object_numbered(Some(class), id).await;
        let outcome = match (object, known) {
            (None, _) => Err(Fault { code: 1, text: format!("No object found: {class}") }),
            (_, None) => Err(Fault { code: 2, text: format!("{class} has no method {name}") }),
            (Some(object), Some(method)) => {
                let mut arguments = Fields::default();
                for argument in method.arguments.iter().filter(|it| it.direction.contains('I')) {
                    arguments.0.push((argument.name.to_owned(), read(reader, argument.kind)?));
                }
                self.carry_out(&object, method, arguments).await.map(|values| (method, Fields(values)))
            }
        };
        match outcome {
            Err(fault) => {
                self.agent.broker.counters().add(Counter::ManagementRefused, 1);
                put_uint32(&mut out, fault.code);
                put_str16(&mut out, &fault.text);
            }
            Ok((method, values)) => {
                put_uint32(&mut out, 0);
                put_str16(&mut out, "OK");
                let outs = method.arguments.iter().filter(|it| it.direction.contains('O'));
                outs.for_each(|argument| put(&mut out, argument.kind, values.get(argument.name)));
            }
        }
        Ok(out)
    }
}
