//! Parses and writes frames. The three versions differ in how they escape headers.

use crate::Fault;
use memchr::{memchr, memchr2};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::str::FromStr;

/// The most bytes of a frame's command and headers.
pub(crate) const MAX_HEAD: usize = 64 * 1024;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Version {
    /// It has no escapes, so it also describes CONNECT and CONNECTED in every version.
    #[default]
    V1_0,
    V1_1,
    V1_2,
}

impl Version {
    pub(crate) const ALL: [Version; 3] = [Version::V1_0, Version::V1_1, Version::V1_2];

    pub(crate) fn protocol(self) -> &'static str {
        ["STOMP 1.0", "STOMP 1.1", "STOMP 1.2"][self as usize]
    }

    pub(crate) fn number(self) -> &'static str {
        self.protocol().trim_start_matches("STOMP ")
    }
}

/// A frame's command and headers.
#[derive(Debug)]
pub(crate) struct Head<'a> {
    pub(crate) command: &'a str,
    pub(crate) headers: SmallVec<(Cow<'a, str>, Cow<'a, str>), 8>,
    /// The number of bytes in front of the body.
    pub(crate) length: usize,
}

impl<'a> Head<'a> {
    /// Parses the head at the start of `bytes`. Returns `None` if it is incomplete.
    pub(crate) fn parse(bytes: &'a [u8], version: Version) -> Result<Option<Head<'a>>, Fault> {
        let (mut head, allowed) =
            (Head { command: "", headers: SmallVec::new(), length: 0 }, &bytes[..bytes.len().min(MAX_HEAD)]);
        while let Some(end) = memchr2(b'\n', 0, &allowed[head.length..]) {
            let line = &allowed[head.length..][..end];
            if allowed[head.length + end] == 0 {
                return Err("malformed frame: NUL in the command or the headers, expected an empty line in front of the body".into());
            }
            head.length += end + 1;
            let line = str::from_utf8(line.strip_suffix(b"\r").unwrap_or(line))
                .map_err(|_| "malformed frame: expected a command and headers in UTF-8")?;
            if line.is_empty() {
                return Ok(Some(head));
            } else if head.command.is_empty() {
                head.command = line;
            } else {
                let (name, value) = line
                    .split_once(':')
                    .ok_or_else(|| format!("malformed header '{line:.100}', expected NAME:VALUE"))?;
                head.headers.push((unescape(name, version)?, unescape(value, version)?));
            }
        }
        if bytes.len() >= MAX_HEAD {
            Err(format!("the headers of a frame exceed {MAX_HEAD} bytes").into())
        } else {
            Ok(None)
        }
    }

    /// The first header of this name.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(found, _)| found == name).map(|(_, value)| &**value)
    }

    pub(crate) fn require(&self, name: &str) -> Result<&str, Fault> {
        self.get(name).ok_or_else(|| format!("{} needs the header '{name}'", self.command).into())
    }

    pub(crate) fn number<T: Integer>(&self, name: &str) -> Result<Option<T>, Fault> {
        self.get(name).map(|text| number(name, text)).transpose()
    }

    pub(crate) fn flag(&self, name: &str) -> Result<Option<bool>, Fault> {
        self.get(name).map(|text| flag(name, text)).transpose()
    }
}

/// The type of a numeric header, whose range an error states.
pub(crate) trait Integer: FromStr + std::fmt::Display {
    const RANGE: (Self, Self);
}

macro_rules! integers {
    ($($type:ty),*) => {
        $(impl Integer for $type {
            const RANGE: (Self, Self) = (Self::MIN, Self::MAX);
        })*
    };
}
integers!(u8, i32, u32, i64, u64, usize);

pub(crate) fn number<T: Integer>(name: &str, text: &str) -> Result<T, Fault> {
    text.trim().parse().map_err(|_| {
        invalid_header(name, text, &format!("a whole number from {} to {}", T::RANGE.0, T::RANGE.1))
    })
}

pub(crate) fn flag(name: &str, text: &str) -> Result<bool, Fault> {
    let known = [("true", true), ("false", false)]
        .into_iter()
        .find(|(word, _)| text.trim().eq_ignore_ascii_case(word));
    known.map(|(_, flag)| flag).ok_or_else(|| invalid_header(name, text, "true or false"))
}

pub(crate) fn invalid_header(name: &str, text: &str, expected: &str) -> Fault {
    format!("invalid header '{name}': '{text:.100}', expected {expected}").into()
}

fn unescape(text: &str, version: Version) -> Result<Cow<'_, str>, Fault> {
    if version == Version::V1_0 || !text.contains('\\') {
        return Ok(Cow::Borrowed(text));
    }
    let (mut plain, mut characters) = (String::with_capacity(text.len()), text.chars());
    while let Some(character) = characters.next() {
        plain.push(match (character == '\\').then(|| characters.next()) {
            None => character,
            Some(Some('n')) => '\n',
            Some(Some('r')) => '\r',
            Some(Some('c')) => ':',
            Some(Some('\\')) => '\\',
            Some(_) => {
                return Err(format!(
                    r"invalid escape in the header '{text:.100}', expected \n, \r, \c or \\"
                )
                .into());
            }
        });
    }
    Ok(Cow::Owned(plain))
}

/// The length of the first frame or heartbeat in the broker's own output, if its head is complete.
#[must_use]
pub fn frame_length(bytes: &[u8]) -> Option<usize> {
    const LENGTH: &[u8] = b"\ncontent-length:";
    if *bytes.first()? == b'\n' {
        return Some(1);
    }
    let head = &bytes[..memchr::memmem::find(bytes, b"\n\n")? + 2];
    let given = memchr::memmem::find(head, LENGTH).and_then(|start| {
        let digits = &head[start + LENGTH.len()..];
        str::from_utf8(&digits[..memchr(b'\n', digits)?]).ok()?.parse().ok()
    });
    Some(head.len() + given.unwrap_or(0) + 1)
}

/// Writes the head of a frame.
pub(crate) struct Writer<'o> {
    out: &'o mut Vec<u8>,
    version: Version,
}

impl<'o> Writer<'o> {
    pub(crate) fn new(out: &'o mut Vec<u8>, command: &str, version: Version) -> Writer<'o> {
        out.extend_from_slice(command.as_bytes());
        out.push(b'\n');
        Writer { out, version }
    }

    /// Writes a header, unless it contains NUL, for which there is no escape.
    pub(crate) fn header(&mut self, name: &str, value: &str) -> &mut Self {
        let start = self.out.len();
        if !(self.text(name, b':') && self.text(value, b'\n')) {
            self.out.truncate(start);
        }
        self
    }

    /// Writes a header from parts that need no escapes.
    pub(crate) fn plain(&mut self, name: &str, write: impl FnOnce(&mut Vec<u8>)) -> &mut Self {
        self.out.extend_from_slice(name.as_bytes());
        self.out.push(b':');
        write(self.out);
        self.out.push(b'\n');
        self
    }

    pub(crate) fn number(&mut self, name: &str, number: u64) -> &mut Self {
        self.plain(name, |out| put_number(out, number))
    }

    /// Version 1.0 has no escapes, but a raw line end, or a colon in a name, would let a publisher forge headers.
    fn text(&mut self, text: &str, end: u8) -> bool {
        let has_escapes = self.version > Version::V1_0;
        for piece in text.as_bytes().split_inclusive(|byte| matches!(byte, 0 | b'\n' | b'\r' | b':' | b'\\'))
        {
            let Some((last, plain)) = piece.split_last() else { continue };
            self.out.extend_from_slice(plain);
            self.out.extend_from_slice(match last {
                0 => return false,
                b'\n' => br"\n",
                b'\r' if self.version == Version::V1_2 => br"\r",
                b':' if has_escapes || end == b':' => br"\c",
                b'\\' if has_escapes => br"\\",
                _ => std::slice::from_ref(last),
            });
        }
        self.out.push(end);
        true
    }

    /// Ends the head. The caller adds the body and NUL.
    pub(crate) fn begin_body(&mut self, length: usize) {
        self.number("content-length", length as u64).out.push(b'\n');
    }

    pub(crate) fn end(&mut self) {
        self.out.extend_from_slice(b"\n\0");
    }
}

/// Appends a decimal number. The formatting machinery would take a tenth of a small delivery's time.
pub(crate) fn put_number(out: &mut Vec<u8>, mut number: u64) {
    let start = out.len();
    loop {
        out.push(b'0' + (number % 10) as u8);
        number /= 10;
        if number == 0 {
            return out[start..].reverse();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(version: Version, name: &str, value: &str) -> Vec<u8> {
        let mut out = Vec::new();
        Writer::new(&mut out, "MESSAGE", version).header(name, value).end();
        out
    }

    #[test]
    fn a_header_is_read_as_it_was_written() {
        for version in [Version::V1_1, Version::V1_2] {
            let bytes = written(version, "a:\\b", "c\r\n:\\n é");
            let head = Head::parse(&bytes, version).unwrap().unwrap();
            assert_eq!((head.get("a:\\b"), head.length), (Some("c\r\n:\\n é"), bytes.len() - 1));
            assert!((0..head.length).all(|end| matches!(Head::parse(&bytes[..end], version), Ok(None))));
        }
    }

    #[test]
    fn no_text_can_forge_a_header_or_end_the_frame() {
        for version in Version::ALL {
            for (name, value) in [
                ("a", "b\ncontent-length:9"),
                ("content-length:9\na", "b"),
                ("content-length:9", ""),
                ("a", "\0"),
            ] {
                let bytes = written(version, name, value);
                assert_eq!(Head::parse(&bytes, version).unwrap().unwrap().get("content-length"), None);
                assert_eq!(frame_length(&bytes), Some(bytes.len()));
            }
        }
    }
}
