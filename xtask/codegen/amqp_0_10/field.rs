//! The types of fields, and how each is declared, decoded and encoded in Rust.

use super::super::source::{pascal_case, snake_case};

/// The type of a field, followed through its domains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FieldType {
    Bit,
    Uint8,
    Uint16,
    Uint32,
    Uint64,
    Str8,
    Str16,
    Vbin8,
    Vbin16,
    Vbin32,
    Uuid,
    Map,
    Array,
    SequenceSet,
    ByteRanges,
    Struct32,
    Enum { class: String, name: String, width: u8 },
    Struct { class: String, name: String },
}

impl FieldType {
    /// Spec: the primitive types that fields of 0-10 use.
    pub fn elementary(name: &str) -> Option<FieldType> {
        Some(match name {
            "bit" => FieldType::Bit,
            "uint8" => FieldType::Uint8,
            "uint16" => FieldType::Uint16,
            "uint32" | "sequence-no" => FieldType::Uint32,
            "uint64" | "datetime" => FieldType::Uint64,
            "str8" => FieldType::Str8,
            "str16" => FieldType::Str16,
            "vbin8" => FieldType::Vbin8,
            "vbin16" => FieldType::Vbin16,
            "vbin32" => FieldType::Vbin32,
            "uuid" => FieldType::Uuid,
            "map" => FieldType::Map,
            "array" => FieldType::Array,
            "sequence-set" => FieldType::SequenceSet,
            "byte-ranges" => FieldType::ByteRanges,
            "struct32" => FieldType::Struct32,
            _ => return None,
        })
    }

    /// Whether a value borrows from what it was decoded from. Structs are only nested where they do.
    pub fn borrows(&self) -> bool {
        match self {
            FieldType::Bit
            | FieldType::Uint8
            | FieldType::Uint16
            | FieldType::Uint32
            | FieldType::Uint64
            | FieldType::Uuid
            | FieldType::Enum { .. } => false,
            FieldType::Str8
            | FieldType::Str16
            | FieldType::Vbin8
            | FieldType::Vbin16
            | FieldType::Vbin32
            | FieldType::Map
            | FieldType::Array
            | FieldType::SequenceSet
            | FieldType::ByteRanges
            | FieldType::Struct32
            | FieldType::Struct { .. } => true,
        }
    }

    /// What is imported from `crate::codec` for it.
    pub fn import(&self) -> Option<&'static str> {
        match self {
            FieldType::Map => Some("Map"),
            FieldType::Array => Some("Array"),
            FieldType::SequenceSet => Some("SequenceSet"),
            FieldType::Struct32 => Some("Struct32"),
            _ => None,
        }
    }

    pub fn rust_type(&self, inside: &str) -> String {
        match self {
            FieldType::Bit => "bool".to_owned(),
            FieldType::Uint8 => "u8".to_owned(),
            FieldType::Uint16 => "u16".to_owned(),
            FieldType::Uint32 => "u32".to_owned(),
            FieldType::Uint64 => "u64".to_owned(),
            FieldType::Uuid => "[u8; 16]".to_owned(),
            FieldType::Str8 | FieldType::Str16 => "&'a str".to_owned(),
            FieldType::Vbin8 | FieldType::Vbin16 | FieldType::Vbin32 | FieldType::ByteRanges => {
                "&'a [u8]".to_owned()
            }
            FieldType::Map => "Map<'a>".to_owned(),
            FieldType::Array => "Array<'a>".to_owned(),
            FieldType::SequenceSet => "SequenceSet<'a>".to_owned(),
            FieldType::Struct32 => "Struct32<'a>".to_owned(),
            FieldType::Enum { class, name, .. } => path(class, name, inside),
            FieldType::Struct { class, name } => path(class, name, inside) + "<'a>",
        }
    }

    /// An expression that reads one, from `reader`.
    pub fn read(&self, inside: &str) -> String {
        match self {
            FieldType::Enum { class, name, width } => {
                format!("{}(reader.uint{}()?)", path(class, name, inside), 8 * width)
            }
            FieldType::Struct { class, name } => format!("{}::read(&mut reader)?", path(class, name, inside)),
            other => format!("reader.{}()?", other.name()),
        }
    }

    /// A statement that puts `value` to `out`.
    pub fn put(&self) -> String {
        match self {
            FieldType::Enum { width, .. } => format!("put_uint{}(out, value.0);", 8 * width),
            FieldType::Struct { .. } => "value.put(out);".to_owned(),
            other => format!("put_{}(out, value);", other.name()),
        }
    }

    fn name(&self) -> &'static str {
        match self {
            FieldType::Bit => "bit",
            FieldType::Uint8 => "uint8",
            FieldType::Uint16 => "uint16",
            FieldType::Uint32 => "uint32",
            FieldType::Uint64 => "uint64",
            FieldType::Str8 => "str8",
            FieldType::Str16 => "str16",
            FieldType::Vbin8 => "vbin8",
            FieldType::Vbin16 => "vbin16",
            FieldType::Vbin32 => "vbin32",
            FieldType::Uuid => "uuid",
            FieldType::Map => "map",
            FieldType::Array => "array",
            FieldType::SequenceSet => "sequence_set",
            FieldType::ByteRanges => "byte_ranges",
            FieldType::Struct32 => "struct32",
            FieldType::Enum { .. } => "enum",
            FieldType::Struct { .. } => "struct",
        }
    }
}

fn path(class: &str, name: &str, inside: &str) -> String {
    if class == inside {
        pascal_case(name)
    } else {
        format!("super::{}::{}", snake_case(class), pascal_case(name))
    }
}
