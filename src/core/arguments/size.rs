//! Limits the arguments of a queue, an exchange or a binding to what an import of definitions can read.
//!
//! An import refuses the whole file for one object of more than 1 MiB, 20,000 JSON values or 2,000 JSON objects. The
//! limits here leave space for the object's other fields. An export changes the types of numbers and of bytes, so the
//! arguments are measured as indented JSON, which gives the same result before and after it.

use fairlead_kernel::Value;

const MAX_BYTES: usize = 1_000_000;
const MAX_VALUES: usize = 19_900;
const MAX_TABLES: usize = 1_998;
const MAX_DEPTH: usize = 16;
/// The longest JSON of a number.
const SCALAR_BYTES: usize = 24;

#[derive(Default)]
struct Size {
    bytes: usize,
    values: usize,
    tables: usize,
    depth: usize,
    has_huge_integer: bool,
}

impl Size {
    fn add(&mut self, name: &str, value: &Value, depth: usize) {
        // The arguments are at the fourth level of the file, and each level is indented by two spaces.
        let line = 2 * (depth + 3) + ": ,\n".len();
        self.values += 1;
        self.depth = self.depth.max(depth);
        self.bytes += line + string_bytes(name.as_bytes());
        match value {
            Value::Text(text) => self.bytes += string_bytes(text.as_bytes()),
            Value::Bytes(bytes) => self.bytes += string_bytes(bytes),
            Value::List(items) => {
                self.add_brackets(line, items.is_empty());
                items.iter().for_each(|item| self.add("", item, depth + 1));
            }
            Value::Map(entries) => {
                self.tables += 1;
                self.add_brackets(line, entries.is_empty());
                entries.iter().for_each(|(name, item)| self.add(name, item, depth + 1));
            }
            Value::UInt64(number) | Value::Timestamp(number) if i64::try_from(*number).is_err() => {
                self.has_huge_integer = true;
            }
            _ => self.bytes += SCALAR_BYTES,
        }
    }

    /// An import counts commas and opening brackets, so an empty pair counts as another value.
    fn add_brackets(&mut self, line: usize, is_empty: bool) {
        self.bytes += line;
        self.values += usize::from(is_empty);
    }
}

/// The length of a JSON string. Bytes that are not UTF-8 are exported in base64.
fn string_bytes(bytes: &[u8]) -> usize {
    let escaped = |byte: &u8| match byte {
        0..0x20 => 6,
        b'"' | b'\\' => 2,
        _ => 1,
    };
    let is_text = str::from_utf8(bytes).is_ok();
    2 + if is_text { bytes.iter().map(escaped).sum::<usize>() } else { bytes.len().div_ceil(3) * 4 }
}

/// Checks that these arguments can be exported and imported again.
///
/// # Errors
/// The limit that they exceed, as text for people.
pub fn check_arguments<'a>(arguments: impl Iterator<Item = (&'a String, &'a Value)>) -> Result<(), String> {
    let mut size = Size::default();
    // An export can add the queue's type, which must not take the arguments beyond a limit.
    let is_added = |name: &str, value: &Value| name == "x-queue-type" && value.as_text() == Some("classic");
    arguments
        .filter(|(name, value)| !is_added(name, value))
        .for_each(|(name, value)| size.add(name, value, 1));
    if size.has_huge_integer {
        return Err(format!("the arguments have an integer above {}", i64::MAX));
    }
    for (what, found, max) in [
        ("levels of nesting", size.depth, MAX_DEPTH),
        ("tables", size.tables, MAX_TABLES),
        ("values", size.values, MAX_VALUES),
        ("bytes as JSON", size.bytes, MAX_BYTES),
    ] {
        if found > max {
            return Err(format!("the arguments have {found} {what}, expected at most {max}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(value: Value) -> Result<(), String> {
        check_arguments([(&"a".to_owned(), &value)].into_iter())
    }

    #[test]
    fn arguments_that_an_import_would_refuse_are_refused() {
        let list = |item: Value, count: usize| Value::List(vec![item; count]);
        let nested = |levels: usize| (1..levels).fold(Value::Void, |inner, _| list(inner, 1));
        let text = |character: &str, count: usize| Value::Text(character.repeat(count));
        for (accepted, refused, reason) in [
            (text("x", 999_000), text("x", 1_000_000), "bytes as JSON"),
            (text("\0", 160_000), text("\0", 170_000), "bytes as JSON"),
            (Value::Bytes(vec![255; 740_000]), Value::Bytes(vec![255; 750_000]), "bytes as JSON"),
            (list(Value::Void, 19_899), list(Value::Void, 19_900), "19901 values"),
            (list(list(Value::Void, 0), 9_949), list(list(Value::Void, 0), 9_950), "19901 values"),
            (list(Value::Map(Vec::new()), 1_998), list(Value::Map(Vec::new()), 1_999), "1999 tables"),
            (nested(16), nested(17), "17 levels"),
            (Value::UInt64(u64::MAX >> 1), Value::Timestamp(1 << 63), "an integer above"),
        ] {
            assert_eq!(check(accepted), Ok(()), "{reason}");
            assert!(check(refused).unwrap_err().contains(reason), "{reason}");
        }
    }
}
