//! Writes values and messages as Python 2 prints them: `{u'n': 1, 'text': u'\xe9'}`. Some of Qpid's tools are
//! Python programs, and this gives the same output.
//!
//! In Python 2, the order of a dictionary follows from the hashes of its keys. [`order`] computes it, so that
//! our lines are equal to those of the original tools.

mod message;
mod order;

pub use message::{Made, Shown, content, reply_to};
pub use order::order;

use fairlead_kernel::Value;
use std::fmt::Write;

/// Whether a text is `unicode` in Python, like every text from the network, or a `str` of the program itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Texts {
    /// `u'text'`
    Unicode,
    /// `'text'`
    Bytes,
}

/// An entry of a dictionary: its key, whether that is unicode, and its value.
pub type Entry = (String, Texts, Value);

/// `repr(value)`.
pub fn repr(value: &Value, texts: Texts) -> String {
    match value {
        Value::Void => "None".to_owned(),
        Value::Boolean(true) => "True".to_owned(),
        Value::Boolean(false) => "False".to_owned(),
        Value::Int8(number) => number.to_string(),
        Value::UInt8(number) => number.to_string(),
        Value::Int16(number) => number.to_string(),
        Value::UInt16(number) => number.to_string(),
        Value::Int32(number) => number.to_string(),
        Value::UInt32(number) => number.to_string(),
        Value::Int64(number) => number.to_string(),
        Value::UInt64(number) if i64::try_from(*number).is_err() => format!("{number}L"),
        Value::UInt64(number) => number.to_string(),
        Value::Float32(number) => float(f64::from(*number)),
        Value::Float64(number) => float(*number),
        Value::Decimal { scale, mantissa } => format!("Decimal('{mantissa}E-{scale}')"),
        Value::Timestamp(seconds) => format!("timestamp({}.0)", seconds),
        Value::Text(text) => match texts {
            Texts::Unicode => unicode(text),
            Texts::Bytes => bytes(text.as_bytes()),
        },
        Value::Bytes(found) => bytes(found),
        Value::List(values) => {
            let values: Vec<String> = values.iter().map(|value| repr(value, texts)).collect();
            format!("[{}]", values.join(", "))
        }
        Value::Map(entries) => {
            let entries: Vec<Entry> =
                entries.iter().map(|(name, value)| (name.clone(), texts, value.clone())).collect();
            dictionary(&entries, texts)
        }
    }
}

/// `str(value)`, which leaves a text as it is.
pub fn text(value: &Value) -> Vec<u8> {
    match value {
        Value::Text(text) => text.clone().into_bytes(),
        Value::Bytes(bytes) => bytes.clone(),
        other => repr(other, Texts::Unicode).into_bytes(),
    }
}

/// `repr` of a dictionary with these entries, which were inserted in this order.
pub fn dictionary(entries: &[Entry], texts: Texts) -> String {
    let keys: Vec<&str> = entries.iter().map(|(name, ..)| &**name).collect();
    let shown: Vec<String> = order(&keys)
        .into_iter()
        .map(|at| {
            let (name, kind, value) = &entries[at];
            let name = if *kind == Texts::Unicode { unicode(name) } else { bytes(name.as_bytes()) };
            format!("{name}: {}", repr(value, texts))
        })
        .collect();
    format!("{{{}}}", shown.join(", "))
}

/// `repr` of a float: the shortest text that reads back as the same number. An exponent has a sign and two
/// digits.
fn float(number: f64) -> String {
    if number.is_nan() {
        return "nan".to_owned();
    }
    if number.is_infinite() {
        return if number > 0.0 { "inf" } else { "-inf" }.to_owned();
    }
    let size = number.abs();
    if size != 0.0 && !(1e-4..1e16).contains(&size) {
        let shown = format!("{number:e}");
        let (digits, exponent) = shown.split_once('e').unwrap_or((&shown, "0"));
        let (sign, exponent) = exponent.strip_prefix('-').map_or(('+', exponent), |rest| ('-', rest));
        return format!("{digits}e{sign}{exponent:0>2}");
    }
    format!("{number:?}")
}

/// The quote that Python chooses.
fn quote_for(has_single: bool, has_double: bool) -> char {
    if has_single && !has_double { '"' } else { '\'' }
}

/// `repr` of a `str`.
pub fn bytes(bytes: &[u8]) -> String {
    let quote = quote_for(bytes.contains(&b'\''), bytes.contains(&b'"'));
    let mut out = String::from(quote);
    for &byte in bytes {
        match byte {
            0x20..0x7f => put_plain(&mut out, char::from(byte), quote),
            other => put_escape(&mut out, other.into()),
        }
    }
    out.push(quote);
    out
}

/// `repr` of a `unicode`.
pub fn unicode(text: &str) -> String {
    let quote = quote_for(text.contains('\''), text.contains('"'));
    let mut out = format!("u{quote}");
    for found in text.chars() {
        match found {
            ' '..='~' => put_plain(&mut out, found, quote),
            other => put_escape(&mut out, other.into()),
        }
    }
    out.push(quote);
    out
}

fn put_plain(out: &mut String, found: char, quote: char) {
    if found == quote || found == '\\' {
        out.push('\\');
    }
    out.push(found);
}

fn put_escape(out: &mut String, number: u32) {
    let written = match number {
        0x09 => write!(out, "\\t"),
        0x0a => write!(out, "\\n"),
        0x0d => write!(out, "\\r"),
        0..0x100 => write!(out, "\\x{number:02x}"),
        0x100..0x1_0000 => write!(out, "\\u{number:04x}"),
        _ => write!(out, "\\U{number:08x}"),
    };
    debug_assert!(written.is_ok(), "a String takes all");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_written_as_python_2_writes_them() {
        let check = |value: Value, expected: &str| assert_eq!(repr(&value, Texts::Unicode), expected);
        check(Value::Text("\u{e9}\u{20ac}\u{1f600}'".to_owned()), r#"u"\xe9\u20ac\U0001f600'""#);
        check(Value::Bytes(b"a'\"\n\0".to_vec()), r#"'a\'"\n\x00'"#);
        check(Value::Float64(1e16), "1e+16");
        check(Value::Float64(1e-5), "1e-05");
        check(Value::Float64(123_456_789.0), "123456789.0");
        check(Value::UInt64(u64::MAX), "18446744073709551615L");
        check(Value::List(vec![Value::Void, Value::Boolean(true), Value::Int8(-1)]), "[None, True, -1]");
        let entry = |name: &str| (name.to_owned(), Value::Text(name.to_uppercase()));
        check(Value::Map(vec![entry("x-match"), entry("a")]), "{u'a': u'A', u'x-match': u'X-MATCH'}");
    }
}
