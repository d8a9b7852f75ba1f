//! Generates values of any deserializable type, so that every variant and field appears in at least one of them.
//!
//! Samples written by hand would miss the variant that is added next.

use serde::de::value::Error;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer, MapAccess,
    SeqAccess, VariantAccess, Visitor,
};
use std::collections::BTreeMap;

type Names = &'static [&'static str];

/// The only kind of string that a `PasswordHash` accepts: 36 bytes in base64.
const PASSWORD_HASH: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8gISIj";

/// Samples of `T`. The first ones have every option and collection filled, the last ones have them empty.
pub(crate) fn samples<T: DeserializeOwned>() -> Vec<T> {
    let mut samples = Vec::new();
    for filled in [true, false] {
        let mut sampler = Sampler { filled, ..Sampler::default() };
        loop {
            let before = sampler.variants_seen();
            sampler.values = 0;
            let sample = T::deserialize(&mut sampler).expect("the sampler needs a rule for this type");
            if before == 0 || sampler.variants_seen() > before {
                samples.push(sample);
            }
            if sampler.visits.iter().all(|(variants, visits)| *visits >= variants.len()) {
                break;
            }
        }
    }
    samples
}

#[derive(Default)]
struct Sampler {
    filled: bool,
    /// How often each enum was visited. Each visit takes the next variant.
    visits: BTreeMap<Names, usize>,
    /// The enums that enclose the current value.
    enclosing: Vec<Names>,
    /// The name of the struct field that is being generated.
    field: &'static str,
    /// Counts the numbers and strings of one sample, so that they all differ.
    values: u8,
}

impl Sampler {
    fn variants_seen(&self) -> usize {
        self.visits.iter().map(|(variants, visits)| variants.len().min(*visits)).sum()
    }

    fn next_value(&mut self) -> u8 {
        self.values = self.values % 100 + 1;
        self.values
    }

    fn items(&mut self, left: usize) -> Items<'_> {
        Items { sampler: self, left, fields: &[] }
    }
}

/// Numbers lie near the end of their range, so that a change of their width changes the bytes.
macro_rules! numbers {
    ($($method:ident $visit:ident $number:expr,)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.$visit($number(self.next_value()))
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Sampler {
    type Error = Error;

    numbers! {
        deserialize_u8 visit_u8 |n| u8::MAX - n,
        deserialize_u16 visit_u16 |n| u16::MAX - u16::from(n),
        deserialize_u32 visit_u32 |n| u32::MAX - u32::from(n),
        deserialize_u64 visit_u64 |n| u64::MAX - u64::from(n),
        deserialize_u128 visit_u128 |n| u128::MAX - u128::from(n),
        deserialize_i8 visit_i8 |n| i8::MIN.saturating_add_unsigned(n),
        deserialize_i16 visit_i16 |n| i16::MIN + i16::from(n),
        deserialize_i32 visit_i32 |n| i32::MIN + i32::from(n),
        deserialize_i64 visit_i64 |n| i64::MIN + i64::from(n),
        deserialize_f32 visit_f32 |n| f32::from(n) + 0.5,
        deserialize_f64 visit_f64 |n| f64::from(n) + 0.5,
    }

    serde::forward_to_deserialize_any!(i128 char bytes unit_struct identifier ignored_any);

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        // The files of earlier formats have the other form of a selector, which is its text alone.
        if self.field == "selector" {
            let texts = serde_json::json!([format!("t{}", self.next_value()), ["p.subject = 'a'"]]);
            return texts.deserialize_any(visitor).map_err(Error::custom);
        }
        Err(Error::custom(format!("no sample for the type of field `{}`", self.field)))
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bool(self.filled)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.field {
            "hash" => visitor.visit_str(PASSWORD_HASH),
            _ => visitor.visit_string(format!("t{}", self.next_value())),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bytes(self.field.as_bytes())
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.filled { visitor.visit_some(self) } else { visitor.visit_none() }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(self.items(self.filled.into()))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(self.items(self.filled.into()))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(self.items(length))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(Items { sampler: self, left: fields.len(), fields })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        // An enum that contains itself, as `Value` does, ends with its first variant.
        let mut name = variants[0];
        if !self.enclosing.contains(&variants) {
            let visits = self.visits.entry(variants).or_default();
            name = variants[*visits % variants.len()];
            *visits += 1;
        }
        self.enclosing.push(variants);
        let value = visitor.visit_enum(Variant { sampler: self, name });
        self.enclosing.pop();
        value
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The elements of a collection or tuple, or the fields of a struct.
struct Items<'s> {
    sampler: &'s mut Sampler,
    left: usize,
    fields: Names,
}

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        self.sampler.field = self.fields.split_off_first().copied().unwrap_or_default();
        seed.deserialize(&mut *self.sampler).map(Some)
    }
}

impl<'de> MapAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.sampler)
    }
}

/// The chosen variant of an enum.
struct Variant<'s> {
    sampler: &'s mut Sampler,
    name: &'static str,
}

impl<'de> EnumAccess<'de> for Variant<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((seed.deserialize(IntoDeserializer::<Error>::into_deserializer(self.name))?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self.sampler)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        self.sampler.deserialize_tuple(length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Error> {
        self.sampler.deserialize_struct("", fields, visitor)
    }
}
