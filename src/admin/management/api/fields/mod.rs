//! Reads the JSON object in a request body, field by field.
//!
//! An error names the field, its value and the expected value. As in RabbitMQ, booleans and numbers may be given as
//! strings, an empty body counts as an empty object, and unknown fields are ignored.

mod body;
pub(crate) mod json_size;

pub(crate) use body::{Body, FromFields, LargeBody};

use self::json_size::JsonSize;
use crate::answers::Fault;
use crate::port::request_body::RequestBody;
use fairlead_kernel::Value;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::Serialize;
use serde_json::{Map, Value as Json};

/// The largest body that is read, in bytes.
pub(crate) const BODY_BYTES: usize = 1 << 20;
/// A string of a request is in memory this often: as sent, parsed, and twice converted.
const COPIES: usize = 4;
/// How deep objects and lists may be nested in arguments. The limit for AMQP clients is the same.
const DEPTH: usize = 16;
/// At most this many characters of a wrong value are repeated in an error.
const SHOWN: usize = 200;

/// A JSON object.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Fields(Map<String, Json>);

/// Named AMQP values, in the form that the engine takes.
pub(crate) type Arguments = Vec<(String, Value)>;

/// The schema of a field that [`Fields::words`] reads.
pub(crate) fn words_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "anyOf": [{ "type": "array", "items": { "type": "string" } }, { "type": "string" }] })
}

impl From<Map<String, Json>> for Fields {
    fn from(fields: Map<String, Json>) -> Fields {
        Fields(fields)
    }
}

impl Fields {
    /// Reads a request of at most `max_bytes`. Only one string in it may exceed [`BODY_BYTES`].
    pub(crate) async fn read(body: &RequestBody, max_bytes: usize) -> Result<Fields, Fault> {
        let json = body.read(max_bytes, COPIES).await?;
        let size = JsonSize::of(&json);
        let rest = size.bytes - size.longest_string;
        if rest > BODY_BYTES {
            return Err(Fault::Body(format!(
                "the body has {rest} bytes excluding the payload, expected at most {BODY_BYTES}"
            )));
        }
        size.check()?;
        body.reserve(size.structure_bytes())?;
        let fields = Fields::parse(&json)?;
        crate::preview::refuse_in_body(fields.names())?;
        Ok(fields)
    }

    /// Parses JSON whose [`JsonSize`] was checked.
    pub(crate) fn parse(body: &[u8]) -> Result<Fields, Fault> {
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
        if body.is_empty() {
            return Ok(Fields::default());
        }
        match serde_json::from_slice(body) {
            Ok(Json::Object(fields)) => Ok(Fields(fields)),
            Ok(other) => Err(Fault::Body(format!("the body is {}, expected an object", kind_of(&other)))),
            Err(error) => Err(Fault::Body(format!("the body is not valid JSON: {error}"))),
        }
    }

    /// The value of a field. `None` if it is missing or null.
    fn get(&self, name: &str) -> Option<&Json> {
        self.0.get(name).filter(|value| !value.is_null())
    }

    /// A field that may be any JSON; null if it is missing.
    pub(crate) fn json(&self, name: &str) -> &Json {
        self.0.get(name).unwrap_or(&Json::Null)
    }

    /// The names of all fields.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Reads a text.
    pub(crate) fn text(&self, name: &str) -> Result<Option<String>, Fault> {
        let text = |value: &Json| match value {
            Json::String(text) => Ok(text.clone()),
            other => Err(wrong(name, other, "a string")),
        };
        self.get(name).map(text).transpose()
    }

    /// Reads a secret text. An error does not repeat its value.
    pub(crate) fn secret(&self, name: &str) -> Result<Option<String>, Fault> {
        self.text(name).map_err(|_| Fault::Body(format!("{name} is not a string")))
    }

    /// Reads a text that must be there.
    pub(crate) fn needed_text(&self, name: &str) -> Result<String, Fault> {
        self.text(name)?.ok_or_else(|| Fault::Body(format!("{name} is missing, expected a string")))
    }

    /// Reads a boolean; false if it is missing.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, Fault> {
        Ok(self.optional_flag(name)?.unwrap_or(false))
    }

    /// Reads a boolean that may be missing.
    pub(crate) fn optional_flag(&self, name: &str) -> Result<Option<bool>, Fault> {
        match self.get(name) {
            None => Ok(None),
            Some(Json::Bool(flag)) => Ok(Some(*flag)),
            Some(Json::String(text)) if text == "true" => Ok(Some(true)),
            Some(Json::String(text)) if text == "false" => Ok(Some(false)),
            Some(other) => Err(wrong(name, other, "true or false")),
        }
    }

    /// Reads a whole number from `least` to `most`.
    pub(crate) fn integer(&self, name: &str, least: i64, most: i64) -> Result<Option<i64>, Fault> {
        let integer = |value: &Json| {
            let number = match value {
                Json::String(text) => text.parse().ok(),
                other => other.as_i64(),
            };
            let number = number.filter(|number| (least..=most).contains(number));
            number.ok_or_else(|| wrong(name, value, &format!("a whole number from {least} to {most}")))
        };
        self.get(name).map(integer).transpose()
    }

    /// Reads one of these words, and returns what it stands for.
    pub(crate) fn choice<T: Copy>(&self, name: &str, choices: &[(&str, T)]) -> Result<Option<T>, Fault> {
        let choice = |value: &Json| {
            let found = choices.iter().find(|(word, _)| value.as_str() == Some(word));
            let words = || choices.iter().map(|(word, _)| *word).collect::<Vec<_>>().join(", ");
            found.map(|(_, choice)| *choice).ok_or_else(|| wrong(name, value, &format!("one of {}", words())))
        };
        self.get(name).map(choice).transpose()
    }

    /// Reads a list of words. It may also be one text with commas between them.
    pub(crate) fn words(&self, name: &str) -> Result<Option<Vec<String>>, Fault> {
        const EXPECTED: &str = "a list of strings, or a comma-separated string";
        let word =
            |value: &Json| value.as_str().map(str::to_owned).ok_or_else(|| wrong(name, value, "a string"));
        let words = |value: &Json| match value {
            Json::Array(items) => items.iter().map(word).collect(),
            Json::String(text) => {
                let words = text.split(',').map(str::trim).filter(|word| !word.is_empty());
                Ok(words.map(str::to_owned).collect())
            }
            other => Err(wrong(name, other, EXPECTED)),
        };
        self.get(name).map(words).transpose()
    }

    /// Reads a nested object; an empty one if it is missing.
    pub(crate) fn object(&self, name: &str) -> Result<Fields, Fault> {
        match self.get(name) {
            None => Ok(Fields::default()),
            Some(Json::Object(fields)) => Ok(Fields(fields.clone())),
            // Clients whose language has no separate type for objects send an empty one as a list.
            Some(Json::Array(items)) if items.is_empty() => Ok(Fields::default()),
            Some(other) => Err(wrong(name, other, "an object")),
        }
    }

    /// Reads a field as an AMQP value.
    pub(crate) fn value(&self, name: &str) -> Result<Value, Fault> {
        to_value(name, self.json(name), DEPTH)
    }

    /// The object as JSON, with its fields sorted by name.
    pub(crate) fn canonical(&self) -> String {
        serde_json::to_string(&self.0).unwrap_or_default()
    }

    /// Reads the arguments of a declaration, as an AMQP 0-9-1 client would send them.
    pub(crate) fn arguments(&self) -> Result<Arguments, Fault> {
        self.object("arguments")?.to_table()
    }

    /// Converts this object to an AMQP 0-9-1 field table.
    pub(crate) fn to_table(&self) -> Result<Arguments, Fault> {
        self.0.iter().map(|(name, value)| Ok((name.clone(), to_value(name, value, DEPTH)?))).collect()
    }
}

/// Converts JSON to an AMQP value. Whole numbers become 64 bits wide.
fn to_value(name: &str, value: &Json, depth: usize) -> Result<Value, Fault> {
    if depth == 0 {
        return Err(Fault::Body(format!("{name} is nested too deeply, expected at most {DEPTH} levels")));
    }
    match value {
        Json::Null => Ok(Value::Void),
        Json::Bool(value) => Ok(Value::Boolean(*value)),
        Json::Number(number) => match (number.as_i64(), number.as_f64()) {
            (Some(number), _) => Ok(Value::Int64(number)),
            (None, Some(float)) if !number.is_u64() => Ok(Value::Float64(float)),
            _ => Err(wrong(name, value, "a signed 64-bit integer")),
        },
        Json::String(text) => Ok(Value::Text(text.clone())),
        Json::Array(items) => items
            .iter()
            .map(|item| to_value(name, item, depth - 1))
            .collect::<Result<_, _>>()
            .map(Value::List),
        Json::Object(fields) => {
            let fields =
                fields.iter().map(|(key, value)| Ok((key.clone(), to_value(name, value, depth - 1)?)));
            fields.collect::<Result<_, _>>().map(Value::Map)
        }
    }
}

/// The kind of a value, for errors that must not repeat it.
pub(crate) fn kind_of(value: &Json) -> &'static str {
    match value {
        Json::Null => "null",
        Json::Bool(_) => "a boolean",
        Json::Number(_) => "a number",
        Json::String(_) => "a string",
        Json::Array(_) => "a list",
        Json::Object(_) => "an object",
    }
}

/// An error that says what is wrong with a field. Lists and objects are not repeated, because they may contain passwords.
pub(crate) fn wrong(name: &str, value: &Json, expected: &str) -> Fault {
    let mut shown =
        if value.is_array() || value.is_object() { kind_of(value).to_owned() } else { value.to_string() };
    if let Some((end, _)) = shown.char_indices().nth(SHOWN) {
        shown.truncate(end);
        shown.push_str("...");
    }
    Fault::Body(format!("{name} is {shown}, expected {expected}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn fields(json: Json) -> Fields {
        Fields::parse(json.to_string().as_bytes()).unwrap()
    }

    #[test]
    fn texts_are_accepted_as_booleans_and_numbers_like_in_rabbitmq() {
        let given = fields(json!({
            "a": "true", "b": false, "n": "7", "m": -1, "null": null, "tags": "one, two,", "list": ["one"],
        }));
        assert_eq!(
            (given.flag("a").unwrap(), given.flag("b").unwrap(), given.flag("none").unwrap()),
            (true, false, false)
        );
        assert_eq!(
            (given.integer("n", 0, 9).unwrap(), given.integer("m", -1, 9).unwrap()),
            (Some(7), Some(-1))
        );
        assert_eq!(given.text("null").unwrap(), None);
        assert_eq!(given.words("tags").unwrap().unwrap(), ["one", "two"]);
        assert_eq!(given.words("list").unwrap().unwrap(), ["one"]);
        assert_eq!(Fields::parse(b"").unwrap(), Fields::default());
    }

    #[test]
    fn a_wrong_field_is_reported_with_what_was_expected() {
        let given = fields(json!({ "a": [1], "n": 10, "long": "x".repeat(1000) }));
        let faults = [
            (given.flag("a").unwrap_err(), "a is a list, expected true or false"),
            (given.integer("n", 0, 9).unwrap_err(), "n is 10, expected a whole number from 0 to 9"),
            (given.text("a").unwrap_err(), "a is a list, expected a string"),
            (given.needed_text("b").unwrap_err(), "b is missing, expected a string"),
            (given.choice("n", &[("x", 1), ("y", 2)]).unwrap_err(), "n is 10, expected one of x, y"),
            (Fields::parse(b"[]").unwrap_err(), "the body is a list, expected an object"),
        ];
        for (fault, expected) in faults {
            assert_eq!(fault.to_string(), expected);
        }
        assert!(given.flag("long").unwrap_err().to_string().len() < 300);
        assert!(
            Fields::parse(b"{\"a\"").unwrap_err().to_string().starts_with("the body is not valid JSON: ")
        );
    }

    #[test]
    fn arguments_are_amqp_values() {
        let given =
            fields(json!({ "arguments": { "i": 7, "f": 0.5, "l": [true, null], "m": { "t": "x" } } }));
        let list = Value::List(vec![Value::Boolean(true), Value::Void]);
        let map = Value::Map(vec![("t".to_owned(), Value::Text("x".to_owned()))]);
        let expected = [("f", Value::Float64(0.5)), ("i", Value::Int64(7)), ("l", list), ("m", map)];
        assert_eq!(given.arguments().unwrap(), expected.map(|(name, value)| (name.to_owned(), value)));
        let deep = (0..20).fold(json!(1), |inner, _| json!([inner]));
        for wrong in [json!({ "n": u64::MAX }), json!({ "n": deep })] {
            let fault = fields(json!({ "arguments": wrong })).arguments().unwrap_err();
            assert!(fault.to_string().starts_with("n is "), "{fault}");
        }
    }
}
