//! Parses an address: `name[/subject][; {key: value, ...}]`.
//!
//! Values are maps in braces, lists in brackets, quoted strings, numbers, `true`, `false` and words. A
//! backslash escapes the next character.

use super::options::{self, Direction, Options};
use fairlead_kernel::Value;
use std::str::FromStr;

/// How deep maps and lists may be nested.
const DEPTH_MAX: usize = 32;

/// A parsed address.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeAddress {
    /// A queue, or an exchange.
    pub name: String,
    /// The routing key, or what a receiver binds with.
    pub subject: Option<String>,
    pub(super) options: Vec<(String, Value)>,
}

/// Why a text is no address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeAddressError {
    /// The text is not of the form.
    #[error(
        "address `{address}`: {what} at character {at}; an address is NAME[/SUBJECT][; {{OPTION: VALUE}}]"
    )]
    Syntax {
        /// All of it.
        address: String,
        /// The fault.
        what: String,
        /// Where, from 1.
        at: usize,
    },
    /// An option that there is not, or not with that value.
    #[error("error in options: {option}: {what}")]
    Option {
        /// Its name, with those that it is in: `node.type`.
        option: String,
        /// The fault.
        what: String,
    },
}

impl NodeAddress {
    /// Whether its options say that it is an exchange.
    #[must_use]
    pub fn is_topic(&self) -> bool {
        let node = self.options.iter().find(|(name, _)| name == "node").map(|(_, value)| value);
        let Some(Value::Map(node)) = node else { return false };
        node.iter().any(|(name, value)| name == "type" && value.as_text() == Some("topic"))
    }

    /// What is not in the text: to send to, or to receive from, by the options.
    pub(super) fn options(&self, direction: Direction) -> Result<Options, NodeAddressError> {
        options::read(&self.options, direction)
    }
}

impl FromStr for NodeAddress {
    type Err = NodeAddressError;

    fn from_str(text: &str) -> Result<NodeAddress, NodeAddressError> {
        let mut parser = Parser { rest: text, text };
        let name = parser.name(&['/', ';'])?;
        if name.is_empty() {
            return Err(parser.fault("a name is missing"));
        }
        let subject = if parser.eat('/') { Some(parser.name(&[';'])?) } else { None };
        let options = if parser.eat(';') { parser.map(0)? } else { Vec::new() };
        parser.skip_space();
        if !parser.rest.is_empty() {
            return Err(parser.fault("unexpected text after the end"));
        }
        Ok(NodeAddress { name, subject, options })
    }
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
}

impl Parser<'_> {
    fn fault(&self, what: impl Into<String>) -> NodeAddressError {
        let at = self.text.chars().count() - self.rest.chars().count() + 1;
        NodeAddressError::Syntax { address: self.text.to_owned(), what: what.into(), at }
    }

    fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    fn next(&mut self) -> Option<char> {
        let found = self.peek()?;
        self.rest = &self.rest[found.len_utf8()..];
        Some(found)
    }

    fn skip_space(&mut self) {
        self.rest = self.rest.trim_start();
    }

    /// Takes that character, if it is next.
    fn eat(&mut self, wanted: char) -> bool {
        self.skip_space();
        let is = self.peek() == Some(wanted);
        if is {
            self.next();
        }
        is
    }

    /// A name or a subject: quoted, or all up to one of `ends`, without the space around it.
    fn name(&mut self, ends: &[char]) -> Result<String, NodeAddressError> {
        self.skip_space();
        if let Some(quote @ ('"' | '\'')) = self.peek() {
            let name = self.quoted(quote)?;
            self.skip_space();
            return Ok(name);
        }
        let mut name = String::new();
        while let Some(found) = self.peek().filter(|found| !ends.contains(found)) {
            self.next();
            name.push(if found == '\\' { self.escaped()? } else { found });
        }
        Ok(name.trim_end().to_owned())
    }

    /// What is behind a backslash: a character, or `x` or `u` with its number.
    fn escaped(&mut self) -> Result<char, NodeAddressError> {
        let digits = match self.next().ok_or_else(|| self.fault("a trailing backslash"))? {
            'x' => 2,
            'u' => 4,
            other => return Ok(other),
        };
        let number = self.rest.get(..digits).and_then(|digits| u32::from_str_radix(digits, 16).ok());
        let found = number.and_then(char::from_u32);
        let found = found.ok_or_else(|| self.fault(format!("{digits} hexadecimal digits are missing")))?;
        self.rest = &self.rest[digits..];
        Ok(found)
    }

    fn quoted(&mut self, quote: char) -> Result<String, NodeAddressError> {
        self.next();
        let mut text = String::new();
        loop {
            match self.next() {
                Some('\\') => text.push(self.escaped()?),
                Some(found) if found == quote => return Ok(text),
                Some(found) => text.push(found),
                None => return Err(self.fault(format!("a closing {quote} is missing"))),
            }
        }
    }

    fn map(&mut self, depth: usize) -> Result<Vec<(String, Value)>, NodeAddressError> {
        if !self.eat('{') {
            return Err(self.fault("`{` is missing"));
        }
        let mut entries = Vec::new();
        while !self.eat('}') {
            let key = self.key()?;
            if !self.eat(':') {
                return Err(self.fault(format!("`:` is missing after `{key}`")));
            }
            entries.push((key, self.value(depth + 1)?));
            if !self.eat(',') && self.peek() != Some('}') {
                return Err(self.fault("`,` or `}` is missing"));
            }
        }
        Ok(entries)
    }

    fn list(&mut self, depth: usize) -> Result<Vec<Value>, NodeAddressError> {
        self.eat('[');
        let mut values = Vec::new();
        while !self.eat(']') {
            values.push(self.value(depth + 1)?);
            if !self.eat(',') && self.peek() != Some(']') {
                return Err(self.fault("`,` or `]` is missing"));
            }
        }
        Ok(values)
    }

    fn key(&mut self) -> Result<String, NodeAddressError> {
        self.skip_space();
        match self.peek() {
            Some(quote @ ('"' | '\'')) => self.quoted(quote),
            _ => self.word(),
        }
    }

    fn value(&mut self, depth: usize) -> Result<Value, NodeAddressError> {
        if depth > DEPTH_MAX {
            return Err(self.fault(format!("values are nested deeper than {DEPTH_MAX}")));
        }
        self.skip_space();
        match self.peek() {
            Some('{') => self.map(depth).map(Value::Map),
            Some('[') => self.list(depth).map(Value::List),
            Some(quote @ ('"' | '\'')) => self.quoted(quote).map(Value::Text),
            _ => self.word().map(word_value),
        }
    }

    fn word(&mut self) -> Result<String, NodeAddressError> {
        let is_end = |found: char| found.is_whitespace() || "{}[]:,;\"'".contains(found);
        let length = self.rest.find(is_end).unwrap_or(self.rest.len());
        if length == 0 {
            return Err(self.fault("a name or a value is missing"));
        }
        let (word, rest) = self.rest.split_at(length);
        let word = word.to_owned();
        self.rest = rest;
        Ok(word)
    }
}

fn word_value(word: String) -> Value {
    match &*word {
        "true" | "True" => return Value::Boolean(true),
        "false" | "False" => return Value::Boolean(false),
        "None" => return Value::Void,
        _ => {}
    }
    let is_number = word.starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first));
    match (word.parse::<i64>(), word.parse::<f64>()) {
        (Ok(number), _) => Value::Int64(number),
        (_, Ok(number)) if is_number => Value::Float64(number),
        _ => Value::Text(word),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> NodeAddress {
        text.parse().unwrap()
    }

    fn text(text: &str) -> Value {
        Value::Text(text.to_owned())
    }

    #[test]
    fn names_subjects_and_options() {
        let check = |address: &str, name: &str, subject: Option<&str>| {
            let parsed = parse(address);
            assert_eq!((&*parsed.name, parsed.subject.as_deref()), (name, subject), "{address}");
        };
        check("my-queue", "my-queue", None);
        check("  amq.topic/usa.# ", "amq.topic", Some("usa.#"));
        check("amq.topic/a/b;{}", "amq.topic", Some("a/b"));
        check("a\\/b\\x41/\\u0042", "a/bA", Some("B"));
        check("'my queue'/'s;t' ; {create: always}", "my queue", Some("s;t"));
        check("q/", "q", Some(""));
        let options =
            parse("q; {create: always, node: {type: 'topic', 'x': [1, -2.5, true, None, \"a'b\"],},}");
        let list =
            vec![Value::Int64(1), Value::Float64(-2.5), Value::Boolean(true), Value::Void, text("a'b")];
        let node = Value::Map(vec![("type".to_owned(), text("topic")), ("x".to_owned(), Value::List(list))]);
        assert_eq!(options.options, [("create".to_owned(), text("always")), ("node".to_owned(), node)]);
    }

    #[test]
    fn faults_are_named_with_their_place() {
        let check = |address: &str, what: &str, at: usize| {
            let expected = NodeAddressError::Syntax { address: address.into(), what: what.into(), at };
            assert_eq!(address.parse::<NodeAddress>(), Err(expected));
        };
        check("", "a name is missing", 1);
        check("/x", "a name is missing", 1);
        check("q; create", "`{` is missing", 4);
        check("q; {create}", "`:` is missing after `create`", 11);
        check("q; {create: always", "`,` or `}` is missing", 19);
        check("q; {a: [1 2]}", "`,` or `]` is missing", 11);
        check("q; {a: 'b}", "a closing ' is missing", 11);
        check("q; {a: }", "a name or a value is missing", 8);
        check("q; {} x", "unexpected text after the end", 7);
        check("q\\x4", "2 hexadecimal digits are missing", 4);
        let deep = format!("q; {}", "{a:".repeat(40));
        assert!(deep.parse::<NodeAddress>().unwrap_err().to_string().contains("nested deeper than 32"));
    }
}
