//! Translates the filters on properties into SQL, and RabbitMQ's stream filters into the arguments of a consumer.

use crate::codec::{Encoded, Value as Field};
use crate::error::Fault;
use crate::message::{filter_value, to_value};
use fairlead_kernel::properties::Field as MessageField;
use fairlead_kernel::selector::condition_on;
use fairlead_kernel::{Value, stream};

/// The SQL that selects the messages which match all entries of a filter's map.
pub(super) fn conditions(map: Encoded<'_>, are_properties: bool) -> Result<String, Fault> {
    if !matches!(map.value(), Field::Map(_)) {
        return Err(Fault::invalid("expected a map in a filter on properties"));
    }
    let conditions = map.entries().map(|(key, value)| {
        let key =
            key.value().as_text().ok_or_else(|| Fault::invalid("expected names as the keys of a filter"))?;
        let property = key.replace('-', "_");
        let field =
            if are_properties { MessageField::Property(&property) } else { MessageField::Application(key) };
        filter_value(value).and_then(|value| condition_on(field, &value)).ok_or_else(|| {
            Fault::invalid(format_args!(
                "invalid filter on {key:?}: expected a known field, and a simple value"
            ))
        })
    });
    let conditions: Vec<String> = conditions.collect::<Result<_, _>>()?;
    Ok(if conditions.is_empty() { "TRUE".to_owned() } else { conditions.join(" AND ") })
}

/// The consumer argument for a stream filter. The stream checks its value.
pub(super) fn stream_argument(name: &str, value: Encoded<'_>) -> (String, Value) {
    match value.value() {
        Field::Timestamp(time) if name == stream::OFFSET => {
            (stream::TIMESTAMP.to_owned(), Value::Int64(time))
        }
        _ => (name.to_owned(), to_value(value).unwrap_or(Value::Void)),
    }
}
