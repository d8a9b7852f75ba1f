//! The encoding of records and messages.
//!
//! Numbers are big-endian. Bytes, strings and collections begin with a 32-bit count, options and enums with
//! an 8-bit tag. Fields follow each other without names, so a stored type never changes: it gets a new tag.

use std::collections::{BTreeMap, BTreeSet};

pub use bytes::Bytes;

use crate::Error;

/// A value that can be stored and sent.
pub trait Codec: Sized {
    /// Append the value.
    fn put(&self, out: &mut Vec<u8>);

    /// Take a value from the front.
    ///
    /// # Errors
    /// The bytes are no such value.
    fn get(input: &mut Bytes) -> Result<Self, Error>;

    /// The value alone.
    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        self.put(&mut out);
        out.into()
    }

    /// The value that is all of these bytes.
    ///
    /// # Errors
    /// The bytes are no such value, or more.
    fn decode(mut input: Bytes) -> Result<Self, Error> {
        let value = Self::get(&mut input)?;
        match input.len() {
            0 => Ok(value),
            left => Err(Error::Malformed(format!(
                "a cluster message or record has {left} unexpected trailing bytes"
            ))),
        }
    }
}

/// The error for a tag that this version does not know.
#[must_use]
pub fn unknown(what: &str, tag: u8) -> Error {
    Error::Malformed(format!("{what} has the unknown tag {tag}; a newer version may have written it"))
}

/// Implement [`Codec`] by listing the fields of a struct, or the tags and variants of an enum.
#[macro_export]
macro_rules! codec {
    (struct $name:ty { $($field:ident),* }) => {
        impl $crate::codec::Codec for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $($crate::codec::Codec::put(&self.$field, out);)*
            }

            fn get(input: &mut $crate::codec::Bytes) -> Result<Self, $crate::Error> {
                Ok(Self { $($field: $crate::codec::Codec::get(input)?),* })
            }
        }
    };
    (enum $name:ty {
        $($tag:literal => $variant:ident $(($($item:ident),*))? $({ $($field:ident),* })?),* $(,)?
    }) => {
        impl $crate::codec::Codec for $name {
            fn put(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$variant $(($($item),*))? $({ $($field),* })? => {
                        out.push($tag);
                        $($($crate::codec::Codec::put($item, out);)*)?
                        $($($crate::codec::Codec::put($field, out);)*)?
                    })*
                }
            }

            fn get(input: &mut $crate::codec::Bytes) -> Result<Self, $crate::Error> {
                match <u8 as $crate::codec::Codec>::get(input)? {
                    $($tag => {
                        $($(let $item = $crate::codec::Codec::get(input)?;)*)?
                        $($(let $field = $crate::codec::Codec::get(input)?;)*)?
                        Ok(Self::$variant $(($($item),*))? $({ $($field),* })?)
                    })*
                    tag => Err($crate::codec::unknown(stringify!($name), tag)),
                }
            }
        }
    };
}

fn too_short(input: &Bytes, wanted: usize) -> Error {
    Error::Malformed(format!(
        "a cluster message or record is truncated: {} bytes are left, expected {wanted}",
        input.len()
    ))
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl Codec for $number {
            fn put(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&self.to_be_bytes());
            }

            fn get(input: &mut Bytes) -> Result<Self, Error> {
                let bytes = *input.first_chunk().ok_or_else(|| too_short(input, size_of::<Self>()))?;
                bytes::Buf::advance(input, size_of::<Self>());
                Ok(Self::from_be_bytes(bytes))
            }
        }
    )*};
}

numbers!(u8, u32, u64);

/// A count of things that take at least a byte each.
fn count(input: &mut Bytes) -> Result<usize, Error> {
    let count = u32::get(input)? as usize;
    if count > input.len() { Err(too_short(input, count)) } else { Ok(count) }
}

impl Codec for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn get(input: &mut Bytes) -> Result<Self, Error> {
        match u8::get(input)? {
            0 => Ok(false),
            1 => Ok(true),
            tag => Err(unknown("a flag", tag)),
        }
    }
}

impl Codec for Bytes {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u32).put(out);
        out.extend_from_slice(self);
    }

    fn get(input: &mut Bytes) -> Result<Self, Error> {
        let length = count(input)?;
        Ok(input.split_to(length))
    }
}

impl Codec for String {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u32).put(out);
        out.extend_from_slice(self.as_bytes());
    }

    fn get(input: &mut Bytes) -> Result<Self, Error> {
        Self::from_utf8(Bytes::get(input)?.to_vec())
            .map_err(|_| Error::Malformed("a string in a cluster message or record is not UTF-8".into()))
    }
}

impl<T: Codec> Codec for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        if let Some(value) = self {
            value.put(out);
        }
    }

    fn get(input: &mut Bytes) -> Result<Self, Error> {
        bool::get(input)?.then(|| T::get(input)).transpose()
    }
}

impl<A: Codec, B: Codec> Codec for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, Error> {
        Ok((A::get(input)?, B::get(input)?))
    }
}

impl<T: Codec> Codec for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u32).put(out);
        self.iter().for_each(|item| item.put(out));
    }

    fn get(input: &mut Bytes) -> Result<Self, Error> {
        (0..count(input)?).map(|_| T::get(input)).collect()
    }
}

impl<T: Codec + Ord> Codec for BTreeSet<T> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u32).put(out);
        self.iter().for_each(|item| item.put(out));
    }

    fn get(input: &mut Bytes) -> Result<Self, Error> {
        Vec::get(input).map(Self::from_iter)
    }
}

impl<K: Codec + Ord, V: Codec> Codec for BTreeMap<K, V> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u32).put(out);
        for (key, value) in self {
            key.put(out);
            value.put(out);
        }
    }

    fn get(input: &mut Bytes) -> Result<Self, Error> {
        Vec::get(input).map(Self::from_iter)
    }
}
