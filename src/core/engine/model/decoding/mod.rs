//! Decodes the MessagePack that [`super::encoding`] writes, from the journal, the Raft log and the links between nodes.
//!
//! rmp-serde's decoder offers every kind of value to every type, so the compiler instantiates each struct's decoding code
//! for inputs that never occur, such as a struct in a byte string. This decoder offers a type only the forms that the
//! encoder gives it, and reads the bytes in functions that are not generic. Decision 0033 has the measurements.

mod tokens;

#[cfg(test)]
mod tests;

use serde::de::{self, DeserializeOwned, DeserializeSeed, Deserializer, Visitor};
use serde::forward_to_deserialize_any;
use tokens::{Identifier, Token, Tokens};

/// The deepest nesting of arrays and maps. It bounds the stack that a peer can make a decoder use.
const MAX_DEPTH: u16 = 1024;

/// Why bytes are not a value of the expected type.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct DecodeError(Box<str>);

impl de::Error for DecodeError {
    #[cold]
    fn custom<T: std::fmt::Display>(message: T) -> DecodeError {
        DecodeError(message.to_string().into())
    }
}

type Result<T> = std::result::Result<T, DecodeError>;

/// Decodes the value at the start of `bytes`, and ignores any bytes after it.
pub(crate) fn decode<T: DeserializeOwned>(mut bytes: &[u8]) -> Result<T> {
    decode_next(&mut bytes)
}

/// Decodes the value at the start of `bytes`, and advances `bytes` past it.
pub(crate) fn decode_next<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T> {
    let mut decoder = Decoder { tokens: Tokens::new(bytes), depth: 0 };
    let value = T::deserialize(&mut decoder);
    *bytes = decoder.tokens.rest();
    value
}

struct Decoder<'de> {
    tokens: Tokens<'de>,
    depth: u16,
}

impl<'de> Decoder<'de> {
    fn enter(&mut self, length: u32) -> Result<Items<'_, 'de>> {
        if self.depth == MAX_DEPTH {
            return Err(de::Error::custom(format_args!("values are nested more than {MAX_DEPTH} deep")));
        }
        self.depth += 1;
        Ok(Items { decoder: self, left: length })
    }

    fn array<V: Visitor<'de>>(&mut self, length: u32, visitor: V) -> Result<V::Value> {
        let mut items = self.enter(length)?;
        let value = visitor.visit_seq(&mut items)?;
        items.finish()?;
        Ok(value)
    }

    fn map<V: Visitor<'de>>(&mut self, length: u32, visitor: V) -> Result<V::Value> {
        let mut items = self.enter(length)?;
        let value = visitor.visit_map(&mut items)?;
        items.finish()?;
        Ok(value)
    }
}

impl<'de> Deserializer<'de> for &mut Decoder<'de> {
    type Error = DecodeError;

    /// Only the few visitors of numbers, strings and ignored fields reach this method.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.tokens.next()? {
            Token::Nil => visitor.visit_unit(),
            Token::Bool(value) => visitor.visit_bool(value),
            Token::Unsigned(value) => visitor.visit_u64(value),
            Token::Signed(value) => visitor.visit_i64(value),
            Token::F32(value) => visitor.visit_f32(value),
            Token::F64(value) => visitor.visit_f64(value),
            Token::String(value) => visitor.visit_str(value),
            Token::Binary(value) => visitor.visit_bytes(value),
            Token::Array(length) => self.array(length, visitor),
            Token::Map(length) => self.map(length, visitor),
        }
    }

    forward_to_deserialize_any! {
        bool u8 u16 u32 u64 i8 i16 i32 i64 f32 f64 char str string bytes byte_buf unit ignored_any
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_u128(u128::from_be_bytes(self.tokens.wide_integer()?))
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_i128(i128::from_be_bytes(self.tokens.wide_integer()?))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.tokens.skip_nil() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value> {
        match self.tokens.next()? {
            Token::Nil | Token::Array(0) => visitor.visit_unit(),
            token => Err(token.unexpected(&visitor)),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let length = self.tokens.array(&visitor)?;
        self.array(length, visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(self, _: &str, _: usize, visitor: V) -> Result<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.tokens.next()? {
            Token::Map(length) => self.map(length, visitor),
            token => Err(token.unexpected(&visitor)),
        }
    }

    /// The fields of a struct are identified by name in a map, or by position in an array.
    fn deserialize_struct<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value> {
        match self.tokens.next()? {
            Token::Map(length) => self.map(length, visitor),
            Token::Array(length) => self.array(length, visitor),
            token => Err(token.unexpected(&visitor)),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value> {
        let has_content = self.tokens.skip_variant_map();
        visitor.visit_enum(Variant { decoder: self, has_content })
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.tokens.identifier()? {
            Identifier::Name(name) => visitor.visit_bytes(name),
            Identifier::Index(index) => visitor.visit_u64(index),
        }
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The remaining elements of an array, or entries of a map.
struct Items<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
    left: u32,
}

impl Items<'_, '_> {
    /// The announced length is not trusted: each item takes at least one byte.
    fn capacity(&self) -> Option<usize> {
        Some(self.decoder.tokens.rest().len().min(self.left as usize))
    }

    fn finish(self) -> Result<()> {
        self.decoder.depth -= 1;
        match self.left {
            0 => Ok(()),
            left => Err(de::Error::custom(format_args!("a value has {left} more items than expected"))),
        }
    }
}

impl<'de> de::SeqAccess<'de> for Items<'_, 'de> {
    type Error = DecodeError;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        Ok(Some(seed.deserialize(&mut *self.decoder)?))
    }

    fn size_hint(&self) -> Option<usize> {
        self.capacity()
    }
}

impl<'de> de::MapAccess<'de> for Items<'_, 'de> {
    type Error = DecodeError;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        seed.deserialize(&mut *self.decoder)
    }

    fn size_hint(&self) -> Option<usize> {
        self.capacity()
    }
}

/// A variant of an enum: its name alone, or a map from its name to its content.
struct Variant<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
    has_content: bool,
}

impl<'a, 'de> Variant<'a, 'de> {
    fn content(self) -> Result<&'a mut Decoder<'de>> {
        if self.has_content {
            Ok(self.decoder)
        } else {
            Err(de::Error::invalid_type(de::Unexpected::UnitVariant, &"a variant with content"))
        }
    }
}

impl<'de> de::EnumAccess<'de> for Variant<'_, 'de> {
    type Error = DecodeError;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        Ok((seed.deserialize(&mut *self.decoder)?, self))
    }
}

impl<'de> de::VariantAccess<'de> for Variant<'_, 'de> {
    type Error = DecodeError;

    fn unit_variant(self) -> Result<()> {
        if self.has_content { de::Deserialize::deserialize(self.decoder) } else { Ok(()) }
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self.content()?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.content()?.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.content()?.deserialize_struct("", fields, visitor)
    }
}
