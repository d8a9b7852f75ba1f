//! Parses arbitrary strings as the SQL filters of AMQP 1.0, and uses them as names and values of a property filter. The
//! parser must not panic, evaluation must stay within its budget, and no name or value may change the meaning of a filter.

use fairlead_kernel::properties::Field;
use fairlead_kernel::selector::{COMPARISONS_MOST, Operand, Properties, Selector, condition_on};
use fairlead_kernel::{Time, Value};

/// A message with one given property. The type of its other fields depends on the first letter of their name.
struct Message<'a>(&'a str, &'a str);

impl Properties for Message<'_> {
    fn property(&self, _: &str) -> Option<Operand<'_>> {
        None
    }

    fn field(&self, field: Field<'_>) -> Option<Value> {
        let (Field::Application(name) | Field::Property(name)) = field else { return Some(Value::UInt8(4)) };
        Some(match name.as_bytes().first() {
            _ if name == self.0 => Value::Text(self.1.to_owned()),
            Some(b'b') => Value::Boolean(true),
            Some(b'n') => Value::Int64(i64::MIN),
            Some(b'z') => Value::Int64(0),
            Some(b'f') => Value::Float64(f64::NAN),
            Some(b'u') => Value::Bytes(self.1.into()),
            _ => return None,
        })
    }

    fn effort(&self) -> usize {
        1
    }
}

pub fn run(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if let Ok(selector) = Selector::with_filter(None, &text) {
        let mut spent = 0;
        selector.selects_at(&Message("t", &text), Time(u64::MAX), &mut spent);
        assert!(spent <= COMPARISONS_MOST);
    }
    let Some((name, value)) = text.split_once(' ').filter(|_| text.len() < 200) else { return };
    for pattern in [format!("&p:{value}"), format!("&s:{value}")] {
        let filter =
            condition_on(Field::Application(name), &Value::Text(pattern)).expect("a text is a simple value");
        let selector = Selector::with_filter(None, &filter).expect("a generated filter is valid");
        assert!(selector.selects(&Message(name, value), &mut 0), "{filter}");
        assert_eq!(selector.selects(&Message(name, ""), &mut 0), value.is_empty(), "{filter}");
    }
}
