//! A blocking socket, and the big-endian numbers and length prefixes that all binary protocols use.

use super::Refusal;
use crate::model::Value;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;

pub struct Socket(BufReader<TcpStream>);

impl Socket {
    pub fn connect(port: u16) -> Socket {
        let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(fairlead_tests::TIMEOUT)).unwrap();
        Socket(BufReader::new(stream))
    }

    pub fn local_address(&self) -> String {
        self.0.get_ref().local_addr().unwrap().to_string()
    }

    /// The broker may close the socket in the middle of a message that it refuses. The next read reports that.
    pub fn write(&mut self, bytes: &[u8]) {
        _ = self.0.get_mut().write_all(bytes);
    }

    pub fn read(&mut self, length: usize) -> Result<Vec<u8>, Refusal> {
        let mut bytes = vec![0; length];
        self.0.read_exact(&mut bytes).map_err(closed)?;
        Ok(bytes)
    }

    /// Reads a line, and drops its line feed.
    pub fn read_line(&mut self) -> Result<Vec<u8>, Refusal> {
        let mut line = Vec::new();
        self.0.read_until(b'\n', &mut line).map_err(closed)?;
        line.pop_if(|last| *last == b'\n').ok_or("the socket is closed")?;
        Ok(line)
    }
}

fn closed(error: std::io::Error) -> Refusal {
    assert!(!matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut), "the broker sends nothing");
    error.to_string()
}

/// A number of `width` bytes.
pub fn number(width: usize, value: usize) -> Vec<u8> {
    let bytes = value.to_be_bytes();
    let (high, low) = bytes.split_at(bytes.len() - width);
    assert!(high.iter().all(|byte| *byte == 0), "{value} fits into {width} bytes");
    low.to_vec()
}

/// Bytes after their length, which has `width` bytes.
pub fn sized(width: usize, bytes: impl AsRef<[u8]>) -> Vec<u8> {
    [&number(width, bytes.as_ref().len()), bytes.as_ref()].concat()
}

/// The bytes that remain to be decoded.
pub struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    pub fn take(&mut self, length: usize) -> &'a [u8] {
        self.0.split_off(..length).expect("a value ends within its container")
    }

    pub fn byte(&mut self) -> u8 {
        self.take(1)[0]
    }

    pub fn number(&mut self, width: usize) -> usize {
        self.take(width).iter().fold(0, |number, byte| number << 8 | usize::from(*byte))
    }

    pub fn sized(&mut self, width: usize) -> &'a [u8] {
        let length = self.number(width);
        self.take(length)
    }

    pub fn string(&mut self, width: usize) -> String {
        Value::text(self.sized(width)).string()
    }

    /// Decodes items up to the end.
    pub fn all<T>(mut self, mut item: impl FnMut(&mut Self) -> T) -> Vec<T> {
        std::iter::from_fn(|| (!self.0.is_empty()).then(|| item(&mut self))).collect()
    }

    pub fn end(self) {
        assert!(self.0.is_empty(), "{} bytes follow the last field", self.0.len());
    }
}

/// A decoded map. All three versions of AMQP forbid repeated keys, or leave their meaning undefined.
pub fn distinct_map(entries: Vec<(Value, Value)>) -> Value {
    for (index, (key, _)) in entries.iter().enumerate() {
        assert!(entries[..index].iter().all(|(other, _)| other != key), "a map repeats the key {key:?}");
    }
    Value::Map(entries)
}
