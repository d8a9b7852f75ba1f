//! The stored form of commands and sessions: fields in their order, big-endian numbers, and a length before each list.
//!
//! Later releases must read it, so a tag never changes its meaning, and a new field needs a new tag or is [`Trailing`].

use bytes::{Buf, Bytes};
use fairlead_kernel::{ConnectionId, Time};

/// A value with a stored form.
pub trait Encoded: Sized {
    /// Appends the value.
    fn put(&self, out: &mut Vec<u8>);

    /// Removes a value from the start of `bytes`. `None` if there is no valid one.
    fn take_from(bytes: &mut Bytes) -> Option<Self>;

    /// The value alone.
    fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(192);
        self.put(&mut out);
        out.into()
    }
}

macro_rules! encode_numbers {
    ($($number:ty: $read:ident),*) => {$(
        impl Encoded for $number {
            fn put(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&self.to_be_bytes());
            }

            fn take_from(bytes: &mut Bytes) -> Option<Self> {
                bytes.$read().ok()
            }
        }
    )*};
}

macro_rules! encode_struct {
    ($name:ident: $($field:tt),*) => {
        impl Encoded for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $(self.$field.put(out);)*
            }

            #[allow(clippy::init_numbered_fields, reason = "the macro also serves tuple structs")]
            fn take_from(bytes: &mut Bytes) -> Option<Self> {
                Some($name { $($field: Encoded::take_from(bytes)?),* })
            }
        }
    };
}

macro_rules! encode_enum {
    ($name:ident: $($tag:literal => $variant:ident $({ $($field:ident),* })?,)*) => {
        impl Encoded for $name {
            fn put(&self, out: &mut Vec<u8>) {
                match self {
                    $($name::$variant $({ $($field),* })? => {
                        out.push($tag);
                        $($($field.put(out);)*)?
                    })*
                }
            }

            fn take_from(bytes: &mut Bytes) -> Option<Self> {
                match u8::take_from(bytes)? {
                    $($tag => Some($name::$variant $({ $($field: Encoded::take_from(bytes)?),* })?),)*
                    _ => None,
                }
            }
        }
    };
}

pub(super) use {encode_enum, encode_struct};

encode_numbers!(u8: try_get_u8, u32: try_get_u32, u64: try_get_u64);
encode_struct!(Time: 0);
encode_struct!(ConnectionId: 0);

fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    (bytes.len() as u32).put(out);
    out.extend_from_slice(bytes);
}

impl Encoded for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push((*self).into());
    }

    fn take_from(bytes: &mut Bytes) -> Option<Self> {
        Some(u8::take_from(bytes)? != 0)
    }
}

impl Encoded for Bytes {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(self, out);
    }

    fn take_from(bytes: &mut Bytes) -> Option<Self> {
        let length = u32::take_from(bytes)? as usize;
        (length <= bytes.len()).then(|| bytes.split_to(length))
    }
}

impl Encoded for String {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(self.as_bytes(), out);
    }

    fn take_from(bytes: &mut Bytes) -> Option<Self> {
        str::from_utf8(&Bytes::take_from(bytes)?).ok().map(str::to_owned)
    }
}

impl<T: Encoded> Encoded for Box<T> {
    fn put(&self, out: &mut Vec<u8>) {
        (**self).put(out);
    }

    fn take_from(bytes: &mut Bytes) -> Option<Self> {
        T::take_from(bytes).map(Box::new)
    }
}

impl<T: Encoded> Encoded for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        self.iter().for_each(|value| value.put(out));
    }

    fn take_from(bytes: &mut Bytes) -> Option<Self> {
        if bool::take_from(bytes)? { T::take_from(bytes).map(Some) } else { Some(None) }
    }
}

/// An optional last field of a whole message. A reader that does not know it ignores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trailing<T>(pub Option<T>);

impl<T> Default for Trailing<T> {
    fn default() -> Self {
        Trailing(None)
    }
}

impl<T: Encoded> Encoded for Trailing<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.iter().for_each(|value| value.put(out));
    }

    fn take_from(bytes: &mut Bytes) -> Option<Self> {
        Some(Trailing(if bytes.is_empty() { None } else { Some(T::take_from(bytes)?) }))
    }
}

impl<T: Encoded> Encoded for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u32).put(out);
        self.iter().for_each(|item| item.put(out));
    }

    fn take_from(bytes: &mut Bytes) -> Option<Self> {
        (0..u32::take_from(bytes)?).map(|_| T::take_from(bytes)).collect()
    }
}
