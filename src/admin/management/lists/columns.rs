//! A serde serialiser that writes JSON and skips the fields that `columns` does not select.
//!
//! A skipped field is never serialised, so it costs almost nothing. Filtering a `serde_json::Value` instead would
//! allocate a tree for each of ten thousand queues.

use crate::answers::Fault;
use serde::ser::{self, Impossible, Serialize, Serializer};
use serde_json::Error;

/// The maximum number of columns in a request.
const COLUMNS: usize = 100;
/// The maximum number of parts in a column name. Further dots belong to the last part.
pub(super) const DEPTH: usize = 8;

/// The selected fields of an object, each with its own selected fields. An empty list selects all fields.
#[derive(Debug, Default)]
pub(crate) struct Columns(Vec<(String, Columns)>);

impl Columns {
    /// Parses a list such as `name,message_stats.publish`.
    pub(crate) fn parse(list: &str) -> Result<Columns, Fault> {
        let names = list.split(',').filter(|name| !name.is_empty());
        let count = names.clone().count();
        if count > COLUMNS {
            return Err(Fault::Address(format!("{count} columns are named, expected at most {COLUMNS}")));
        }
        let mut columns = Columns::default();
        names.for_each(|name| columns.add(&name.splitn(DEPTH, '.').collect::<Vec<_>>()));
        Ok(columns)
    }

    fn add(&mut self, path: &[&str]) {
        let Some((first, rest)) = path.split_first() else { return self.0.clear() };
        match self.0.iter_mut().find(|(name, _)| name == first) {
            Some((_, whole)) if whole.0.is_empty() => {}
            Some((_, inner)) => inner.add(rest),
            None => {
                let mut inner = Columns::default();
                inner.add(rest);
                self.0.push(((*first).to_owned(), inner));
            }
        }
    }

    /// The selection inside a field, or `None` if the field is not selected.
    fn select(&self, field: &str) -> Option<&Columns> {
        if self.0.is_empty() {
            return Some(self);
        }
        self.0.iter().find(|(name, _)| name == field).map(|(_, inner)| inner)
    }

    /// Appends the selected columns of `value` to `json`.
    pub(crate) fn write(&self, value: &impl Serialize, json: &mut Vec<u8>) -> Result<(), Fault> {
        value.serialize(Writer { json, columns: self }).map_err(Fault::Serialise)
    }
}

/// Writes one value. It also serves as the state of an open array or struct.
struct Writer<'a> {
    json: &'a mut Vec<u8>,
    columns: &'a Columns,
}

impl Writer<'_> {
    /// Writes a comma unless the array or object has just been opened.
    fn separate(&mut self) {
        if !matches!(self.json.last(), Some(b'{' | b'[')) {
            self.json.push(b',');
        }
    }

    fn close(self, bracket: u8) -> Result<(), Error> {
        self.json.push(bracket);
        Ok(())
    }
}

fn unsupported<T>() -> Result<T, Error> {
    Err(ser::Error::custom("tuple structs and tagged enum variants with data are not supported"))
}

macro_rules! scalars {
    ($($method:ident($type:ty)),*) => {$(
        fn $method(self, value: $type) -> Result<(), Error> {
            serde_json::Serializer::new(self.json).$method(value)
        }
    )*};
}

impl<'a> Serializer for Writer<'a> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeStruct = Self;
    type SerializeMap = MapWriter<'a>;
    type SerializeTupleStruct = Impossible<(), Error>;
    type SerializeTupleVariant = Impossible<(), Error>;
    type SerializeStructVariant = Impossible<(), Error>;

    scalars!(serialize_i8(i8), serialize_i16(i16), serialize_i32(i32), serialize_i64(i64));
    scalars!(serialize_u8(u8), serialize_u16(u16), serialize_u32(u32), serialize_u64(u64));
    scalars!(serialize_f32(f32), serialize_bool(bool), serialize_char(char));
    scalars!(serialize_str(&str), serialize_bytes(&[u8]), serialize_unit_struct(&'static str));

    fn serialize_f64(self, value: f64) -> Result<(), Error> {
        // Most rates in a long list are 0, and formatting a float is comparatively slow.
        if value.to_bits() == 0 {
            self.json.extend_from_slice(b"0.0");
            return Ok(());
        }
        serde_json::Serializer::new(self.json).serialize_f64(value)
    }

    fn serialize_unit(self) -> Result<(), Error> {
        self.json.extend_from_slice(b"null");
        Ok(())
    }

    fn serialize_none(self) -> Result<(), Error> {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_unit_variant(self, _: &str, _: u32, variant: &str) -> Result<(), Error> {
        self.serialize_str(variant)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self, Error> {
        self.json.push(b'[');
        Ok(self)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, Error> {
        self.serialize_seq(None)
    }

    fn serialize_struct(self, _: &str, _: usize) -> Result<Self, Error> {
        self.json.push(b'{');
        Ok(self)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<MapWriter<'a>, Error> {
        self.json.push(b'{');
        Ok(MapWriter { object: self, selected: None })
    }

    fn serialize_newtype_variant<T: ?Sized>(self, _: &str, _: u32, _: &str, _: &T) -> Result<(), Error> {
        unsupported()
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<Impossible<(), Error>, Error> {
        unsupported()
    }

    fn serialize_tuple_variant(
        self,
        _: &str,
        _: u32,
        _: &str,
        _: usize,
    ) -> Result<Impossible<(), Error>, Error> {
        unsupported()
    }

    fn serialize_struct_variant(
        self,
        _: &str,
        _: u32,
        _: &str,
        _: usize,
    ) -> Result<Impossible<(), Error>, Error> {
        unsupported()
    }
}

impl ser::SerializeSeq for Writer<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.separate();
        value.serialize(Writer { json: self.json, columns: self.columns })
    }

    fn end(self) -> Result<(), Error> {
        self.close(b']')
    }
}

impl ser::SerializeTuple for Writer<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        ser::SerializeSeq::serialize_element(self, value)
    }

    fn end(self) -> Result<(), Error> {
        self.close(b']')
    }
}

impl ser::SerializeStruct for Writer<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<(), Error> {
        let Some(columns) = self.columns.select(name) else { return Ok(()) };
        self.separate();
        // Field names are most of a long list. They come from the source code, so they need no escaping.
        self.json.push(b'"');
        self.json.extend_from_slice(name.as_bytes());
        self.json.extend_from_slice(b"\":");
        value.serialize(Writer { json: self.json, columns })
    }

    fn end(self) -> Result<(), Error> {
        self.close(b'}')
    }
}

/// An open object with arbitrary keys.
struct MapWriter<'a> {
    object: Writer<'a>,
    /// The selection inside the value of the last key, or `None` if that key is skipped.
    selected: Option<&'a Columns>,
}

impl ser::SerializeMap for MapWriter<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        let columns = self.object.columns;
        self.selected = if columns.0.is_empty() {
            Some(columns)
        } else {
            serde_json::to_value(key)?.as_str().and_then(|key| columns.select(key))
        };
        if self.selected.is_some() {
            self.object.separate();
            serde_json::to_writer(&mut *self.object.json, key)?;
            self.object.json.push(b':');
        }
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.selected.map_or(Ok(()), |columns| value.serialize(Writer { json: self.object.json, columns }))
    }

    fn end(self) -> Result<(), Error> {
        self.object.close(b'}')
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn written(columns: &str, value: &impl Serialize) -> Value {
        let mut json = Vec::new();
        Columns::parse(columns).unwrap().write(value, &mut json).unwrap();
        serde_json::from_slice(&json).unwrap()
    }

    #[test]
    fn columns_reach_into_objects_and_lists() {
        let all = json!({ "a\"": "{", "b": { "c": 1, "d": 2 }, "l": [{ "c": 1, "d": 2 }, [3], 4] });
        for (columns, expected) in [
            ("", all.clone()),
            ("a\",none", json!({ "a\"": "{" })),
            ("b.c,l.d", json!({ "b": { "c": 1 }, "l": [{ "d": 2 }, [3], 4] })),
            ("b.c,b", json!({ "b": all["b"] })),
            ("b,b.c", json!({ "b": all["b"] })),
        ] {
            assert_eq!(written(columns, &all), expected, "{columns}");
        }
    }

    #[test]
    fn a_field_that_is_not_selected_is_not_serialised() {
        struct Expensive;
        impl Serialize for Expensive {
            fn serialize<S: Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
                panic!("the field was serialised");
            }
        }
        #[derive(serde::Serialize)]
        struct Object {
            skipped: Expensive,
            pair: [Option<f64>; 2],
        }
        let object = Object { skipped: Expensive, pair: [Some(0.5), None] };
        assert_eq!(written("pair", &object), json!({ "pair": [0.5, null] }));
    }
}
