//! What the generated composite types have in common.

use super::{DecodeError, Encoded, List, Reader, Value, Writer, code};

/// A described list of fields.
pub trait Composite<'a>: Sized {
    /// The numeric descriptor.
    const DESCRIPTOR: u64;
    /// The name in the standard.
    const NAME: &'static str;

    /// Decodes the fields. Further fields are ignored.
    fn read_fields(fields: &mut Fields<'a>) -> Result<Self, DecodeError>;
    /// Encodes the fields.
    fn write_fields(&self, writer: &mut Writer<'_>);

    /// Encodes the value, for example to nest it in another one as [`Encoded`].
    fn to_bytes(&self) -> Vec<u8> {
        Writer::collect(|writer| writer.composite(self))
    }
}

/// The remaining fields of a composite value.
#[derive(Debug)]
pub struct Fields<'a> {
    count: u32,
    reader: Reader<'a>,
}

impl<'a> Fields<'a> {
    /// Starts at the first element of a list.
    #[inline]
    #[must_use]
    pub fn new(list: List<'a>) -> Self {
        Fields { count: list.count, reader: Reader::new(list.bytes) }
    }

    /// Reads the next field, unless it is null or omitted.
    #[inline]
    pub fn optional<T>(
        &mut self,
        read: impl FnOnce(&mut Reader<'a>) -> Result<T, DecodeError>,
    ) -> Result<Option<T>, DecodeError> {
        if self.count == 0 {
            return Ok(None);
        }
        self.count -= 1;
        if self.reader.take_code(code::NULL) { Ok(None) } else { read(&mut self.reader).map(Some) }
    }
}

/// A field that holds any number of symbols.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symbols<'a> {
    /// Symbols that were received.
    Encoded(Encoded<'a>),
    /// Symbols to send.
    Listed(&'a [&'a str]),
}

impl Default for Symbols<'_> {
    fn default() -> Self {
        Symbols::Listed(&[])
    }
}

impl<'a> Symbols<'a> {
    /// The symbols in order.
    #[must_use]
    pub fn to_vec(self) -> Vec<&'a str> {
        match self {
            Symbols::Listed(symbols) => symbols.to_vec(),
            Symbols::Encoded(encoded) => match encoded.value() {
                Value::Array(array) => array.filter_map(|element| element.as_text()).collect(),
                Value::List(list) => list.filter_map(|element| element.value().as_text()).collect(),
                single => single.as_text().into_iter().collect(),
            },
        }
    }

    /// Whether `symbol` is among them.
    #[must_use]
    pub fn contains(self, symbol: &str) -> bool {
        self.to_vec().contains(&symbol)
    }
}
