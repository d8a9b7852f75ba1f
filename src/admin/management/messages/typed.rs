//! Header values as JSON that keeps their AMQP types and all their digits.

use crate::answers::Fault;
use crate::api::fields::{Arguments, Fields, wrong};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use fairlead_kernel::Value;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value as Json, json};
use std::borrow::Cow;
use std::str::FromStr;

/// How deep arrays and tables may be nested, as for values without types.
const DEPTH: usize = 16;
const TYPES: [&str; 18] = [
    "void",
    "bool",
    "i8",
    "u8",
    "i16",
    "u16",
    "i32",
    "u32",
    "i64",
    "u64",
    "f32",
    "f64",
    "decimal",
    "timestamp",
    "string",
    "bytes",
    "array",
    "table",
];

struct TypedValue;

impl JsonSchema for TypedValue {
    fn schema_name() -> Cow<'static, str> {
        "TypedValue".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "description": "A header value with its AMQP type. 64-bit numbers, timestamps and decimals are strings, \
                and bytes are base64. Arrays and tables contain typed values.",
            "type": "object",
            "properties": { "type": { "type": "string", "enum": TYPES }, "value": {} },
            "required": ["type", "value"],
        })
    }
}

/// The schema of headers that may have types.
pub(super) fn headers_schema(generator: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object", "additionalProperties": { "anyOf": [generator.subschema_for::<TypedValue>(), {}] } })
}

pub(super) fn table_to_json(table: &[(String, Value)]) -> Map<String, Json> {
    table.iter().map(|(name, value)| (name.clone(), to_json(value))).collect()
}

fn to_json(value: &Value) -> Json {
    let (kind, value) = match value {
        Value::Void => ("void", Json::Null),
        Value::Boolean(flag) => ("bool", json!(flag)),
        Value::Int8(number) => ("i8", json!(number)),
        Value::UInt8(number) => ("u8", json!(number)),
        Value::Int16(number) => ("i16", json!(number)),
        Value::UInt16(number) => ("u16", json!(number)),
        Value::Int32(number) => ("i32", json!(number)),
        Value::UInt32(number) => ("u32", json!(number)),
        Value::Int64(number) => ("i64", json!(number.to_string())),
        Value::UInt64(number) => ("u64", json!(number.to_string())),
        Value::Float32(number) => {
            // Widening would add digits, and JSON has no numbers for NaN and infinity.
            let text = format!("{number:?}");
            ("f32", text.parse().unwrap_or(Json::String(text)))
        }
        Value::Float64(number) => ("f64", json!(format!("{number:?}"))),
        Value::Decimal { scale, mantissa } => ("decimal", json!(format_decimal((*scale).into(), *mantissa))),
        Value::Timestamp(seconds) => ("timestamp", json!(seconds.to_string())),
        Value::Text(text) => ("string", json!(text)),
        Value::Bytes(bytes) => ("bytes", json!(BASE64.encode(bytes))),
        Value::List(items) => ("array", items.iter().map(to_json).collect()),
        Value::Map(table) => ("table", table_to_json(table).into()),
    };
    Json::from_iter([("type", kind.into()), ("value", value)])
}

fn format_decimal(scale: usize, mantissa: i32) -> String {
    let sign = if mantissa < 0 { "-" } else { "" };
    let mut text = format!("{sign}{:0width$}", mantissa.unsigned_abs(), width = scale + 1);
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    text
}

fn parse_decimal(text: &str) -> Option<Value> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let (scale, mantissa) = (fraction.len().try_into().ok()?, format!("{whole}{fraction}").parse().ok()?);
    fraction.bytes().all(|byte| byte.is_ascii_digit()).then_some(Value::Decimal { scale, mantissa })
}

/// Converts the headers of a request.
pub(super) fn read_headers(headers: &Fields, is_typed: bool) -> Result<Arguments, Fault> {
    if !is_typed {
        return headers.to_table();
    }
    headers.names().map(|name| Ok((name.to_owned(), from_json(name, headers.json(name), DEPTH)?))).collect()
}

fn number<T: FromStr>(value: &Json) -> Option<T> {
    match value {
        Json::String(text) => text.parse().ok(),
        Json::Number(number) => number.to_string().parse().ok(),
        _ => None,
    }
}

fn from_json(name: &str, typed: &Json, depth: usize) -> Result<Value, Fault> {
    if depth == 0 {
        return Err(Fault::Body(format!("{name} is nested too deeply, expected at most {DEPTH} levels")));
    }
    if !typed.is_object() {
        return Err(wrong(name, typed, "an object with 'type' and 'value'"));
    }
    let (kind, value) = (typed["type"].as_str().unwrap_or_default(), &typed["value"]);
    let inner = |item: &Json| from_json(name, item, depth - 1);
    let entry = |(key, item): (&String, &Json)| inner(item).map(|item| (key.clone(), item));
    let converted = match kind {
        "void" => value.is_null().then_some(Value::Void),
        "bool" => value.as_bool().or_else(|| value.as_str()?.parse().ok()).map(Value::Boolean),
        "i8" => number(value).map(Value::Int8),
        "u8" => number(value).map(Value::UInt8),
        "i16" => number(value).map(Value::Int16),
        "u16" => number(value).map(Value::UInt16),
        "i32" => number(value).map(Value::Int32),
        "u32" => number(value).map(Value::UInt32),
        "i64" => number(value).map(Value::Int64),
        "u64" => number(value).map(Value::UInt64),
        "f32" => number(value).map(Value::Float32),
        "f64" => number(value).map(Value::Float64),
        "decimal" => number::<String>(value).and_then(|text| parse_decimal(&text)),
        "timestamp" => number(value).map(Value::Timestamp),
        "string" => value.as_str().map(|text| Value::Text(text.to_owned())),
        "bytes" => value.as_str().and_then(|text| BASE64.decode(text).ok()).map(Value::Bytes),
        "array" => value
            .as_array()
            .map(|items| items.iter().map(inner).collect::<Result<_, _>>())
            .transpose()?
            .map(Value::List),
        "table" => value
            .as_object()
            .map(|table| table.iter().map(entry).collect::<Result<_, _>>())
            .transpose()?
            .map(Value::Map),
        _ => {
            return Err(wrong(
                &format!("the type of {name}"),
                &typed["type"],
                &format!("one of {}", TYPES.join(", ")),
            ));
        }
    };
    converted.ok_or_else(|| match kind {
        "bytes" => wrong(name, value, "base64"),
        "timestamp" => wrong(name, value, "whole seconds since 1970"),
        _ => wrong(name, value, &format!("a value that fits the type {kind}")),
    })
}
