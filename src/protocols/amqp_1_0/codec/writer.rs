//! Encodes values, each in its shortest form.

use super::{Composite, Encoded, List, Symbols, code};

/// Appends values to a buffer, and counts them for the enclosing list or map.
#[derive(Debug)]
pub struct Writer<'a> {
    bytes: &'a mut Vec<u8>,
    count: u32,
    /// Absent fields of a composite value. They are written as nulls only if another field follows.
    omitted: u32,
}

impl<'a> Writer<'a> {
    /// Appends to `bytes`.
    #[inline]
    pub fn new(bytes: &'a mut Vec<u8>) -> Self {
        Writer { bytes, count: 0, omitted: 0 }
    }

    /// Returns what `write` writes.
    pub fn collect(write: impl FnOnce(&mut Writer<'_>)) -> Vec<u8> {
        let mut bytes = Vec::new();
        write(&mut Writer::new(&mut bytes));
        bytes
    }

    #[inline]
    fn put(&mut self, code: u8, payload: &[u8]) {
        self.count += 1;
        self.bytes.push(code);
        self.bytes.extend_from_slice(payload);
    }

    /// The format code and size of a binary, string or symbol, whose bytes the caller appends. `code` is that of the
    /// short form.
    #[inline]
    pub fn length_prefix(&mut self, code: u8, length: usize) {
        match u8::try_from(length) {
            Ok(length) => self.put(code, &[length]),
            Err(_) => self.put(code | 0x10, &(length as u32).to_be_bytes()),
        }
    }

    /// A value that is already encoded.
    #[inline]
    pub fn encoded(&mut self, value: Encoded<'_>) {
        self.elements(&List { count: 1, bytes: value.0 });
    }

    /// All elements of an encoded list or map.
    #[inline]
    pub fn elements(&mut self, list: &List<'_>) {
        self.count += list.count;
        self.bytes.extend_from_slice(list.bytes);
    }

    /// The descriptor of the next value.
    #[inline]
    pub fn descriptor(&mut self, descriptor: u64) {
        self.bytes.push(code::DESCRIBED);
        Writer::new(self.bytes).ulong(descriptor);
    }

    /// A `null`.
    #[inline]
    pub fn null(&mut self) {
        self.put(code::NULL, &[]);
    }

    /// A `boolean`.
    #[inline]
    pub fn boolean(&mut self, value: bool) {
        self.put(if value { code::TRUE } else { code::FALSE }, &[]);
    }

    /// A `uuid`.
    pub fn uuid(&mut self, value: [u8; 16]) {
        self.put(code::UUID, &value);
    }

    /// A `ubyte`.
    #[inline]
    pub fn ubyte(&mut self, value: u8) {
        self.put(code::UBYTE, &value.to_be_bytes());
    }

    /// A `ushort`.
    #[inline]
    pub fn ushort(&mut self, value: u16) {
        self.put(code::USHORT, &value.to_be_bytes());
    }

    /// A `byte`.
    #[inline]
    pub fn byte(&mut self, value: i8) {
        self.put(code::BYTE, &value.to_be_bytes());
    }

    /// A `short`.
    #[inline]
    pub fn short(&mut self, value: i16) {
        self.put(code::SHORT, &value.to_be_bytes());
    }

    /// A `float`.
    #[inline]
    pub fn float(&mut self, value: f32) {
        self.put(code::FLOAT, &value.to_be_bytes());
    }

    /// A `double`.
    #[inline]
    pub fn double(&mut self, value: f64) {
        self.put(code::DOUBLE, &value.to_be_bytes());
    }

    /// A `timestamp`.
    #[inline]
    pub fn timestamp(&mut self, value: i64) {
        self.put(code::TIMESTAMP, &value.to_be_bytes());
    }

    /// A `uint`.
    #[inline]
    pub fn uint(&mut self, value: u32) {
        match u8::try_from(value) {
            Ok(0) => self.put(code::UINT_0, &[]),
            Ok(small) => self.put(code::SMALL_UINT, &small.to_be_bytes()),
            Err(_) => self.put(code::UINT, &value.to_be_bytes()),
        }
    }

    /// A `ulong`.
    #[inline]
    pub fn ulong(&mut self, value: u64) {
        match u8::try_from(value) {
            Ok(0) => self.put(code::ULONG_0, &[]),
            Ok(small) => self.put(code::SMALL_ULONG, &small.to_be_bytes()),
            Err(_) => self.put(code::ULONG, &value.to_be_bytes()),
        }
    }

    /// An `int`.
    #[inline]
    pub fn int(&mut self, value: i32) {
        match i8::try_from(value) {
            Ok(small) => self.put(code::SMALL_INT, &small.to_be_bytes()),
            Err(_) => self.put(code::INT, &value.to_be_bytes()),
        }
    }

    /// A `long`.
    #[inline]
    pub fn long(&mut self, value: i64) {
        match i8::try_from(value) {
            Ok(small) => self.put(code::SMALL_LONG, &small.to_be_bytes()),
            Err(_) => self.put(code::LONG, &value.to_be_bytes()),
        }
    }

    /// A `binary`.
    #[inline]
    pub fn binary(&mut self, value: &[u8]) {
        self.length_prefix(code::BINARY_8, value.len());
        self.bytes.extend_from_slice(value);
    }

    /// A `string`.
    #[inline]
    pub fn string(&mut self, value: &str) {
        self.length_prefix(code::STRING_8, value.len());
        self.bytes.extend_from_slice(value.as_bytes());
    }

    /// A `symbol`.
    #[inline]
    pub fn symbol(&mut self, value: &str) {
        self.length_prefix(code::SYMBOL_8, value.len());
        self.bytes.extend_from_slice(value.as_bytes());
    }

    /// A list of the values that `write` writes.
    #[inline]
    pub fn list(&mut self, write: impl FnOnce(&mut Writer<'_>)) {
        self.compound(code::LIST_8, write);
    }

    /// A map. `write` writes keys and values alternately.
    #[inline]
    pub fn map(&mut self, write: impl FnOnce(&mut Writer<'_>)) {
        self.compound(code::MAP_8, write);
    }

    /// An array of the values that `write` writes. They must be all strings, all symbols, all binaries or all maps.
    /// `code` is the format code of that type's long form, such as [`code::STRING_32`].
    pub fn array(&mut self, code: u8, write: impl FnOnce(&mut Writer<'_>)) {
        let elements = Writer::collect(write);
        self.compound(code::ARRAY_8, |array| {
            array.bytes.push(code);
            for element in (List { count: u32::MAX, bytes: &elements }) {
                array.count += 1;
                let (header, rest): (&[u32], _) = match element.0 {
                    [found, rest @ ..] if *found == code => (&[], rest),
                    [code::MAP_8, size, count, rest @ ..] => {
                        (&[u32::from(*size) + 3, u32::from(*count)], rest)
                    }
                    [_, size, rest @ ..] => (&[u32::from(*size)], rest),
                    _ => (&[0], &[][..]),
                };
                array.bytes.extend(header.iter().flat_map(|number| number.to_be_bytes()));
                array.bytes.extend_from_slice(rest);
            }
        });
    }

    /// An array of symbols.
    pub fn symbols(&mut self, symbols: Symbols<'_>) {
        self.array(code::SYMBOL_32, |array| {
            symbols.to_vec().into_iter().for_each(|symbol| array.symbol(symbol))
        });
    }

    /// A composite value with its descriptor.
    #[inline]
    pub fn composite<'v, T: Composite<'v>>(&mut self, value: &T) {
        self.descriptor(T::DESCRIPTOR);
        self.list(|fields| value.write_fields(fields));
    }

    /// The next field of a composite value.
    #[inline]
    pub fn field<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut Self, T)) {
        let Some(value) = value else { return self.omitted += 1 };
        for _ in 0..std::mem::take(&mut self.omitted) {
            self.null();
        }
        write(self, value);
    }

    #[inline]
    fn compound(&mut self, code: u8, write: impl FnOnce(&mut Writer<'_>)) {
        let start = self.bytes.len();
        self.put(code, &[0, 0]);
        let mut inner = Writer::new(self.bytes);
        write(&mut inner);
        let count = inner.count;
        self.finish_compound(start, count);
    }

    /// Fills in the size and the count, and changes to another form if the short one does not fit.
    fn finish_compound(&mut self, start: usize, count: u32) {
        let size = self.bytes.len() - start - 2;
        if count == 0 && self.bytes[start] == code::LIST_8 {
            self.bytes.truncate(start);
            self.bytes.push(code::LIST_0);
        } else if let Ok(size) = u8::try_from(size) {
            self.bytes[start + 1..start + 3].copy_from_slice(&[size, count as u8]);
        } else {
            self.bytes[start] |= 0x10;
            let header = (size as u64 + 3) << 32 | u64::from(count);
            self.bytes.splice(start + 1..start + 3, header.to_be_bytes());
        }
    }
}
