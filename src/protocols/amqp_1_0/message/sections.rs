//! Splits a stored head into its sections.

use super::names::annotation_name;
use crate::codec::{Encoded, Map, Reader, Value, Writer, code};
use crate::spec::{Header, Properties, descriptor};

/// The parts of a head, each with its descriptor. An absent part is empty.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sections<'a> {
    pub(super) header: &'a [u8],
    pub(super) annotations: &'a [u8],
    pub(super) properties: &'a [u8],
    pub(super) application: &'a [u8],
    pub(super) footer: &'a [u8],
    /// The bytes of the body section before its payload.
    pub(super) body_prefix: &'a [u8],
}

impl<'a> Sections<'a> {
    #[inline]
    pub(super) fn split(head: &'a [u8]) -> Self {
        let (mut sections, mut reader) = (Sections::default(), Reader::new(head));
        while let start @ [_, ..] = reader.rest() {
            match reader.descriptor() {
                Ok(descriptor::DATA | descriptor::AMQP_VALUE) => {
                    return Sections { body_prefix: start, ..sections };
                }
                Ok(kind) if reader.skip().is_ok() => {
                    sections.set(kind, &start[..start.len() - reader.rest().len()])
                }
                _ => break,
            }
        }
        sections
    }

    /// Records a section. Delivery annotations are meant only for this broker, so they are ignored.
    #[inline]
    fn set(&mut self, kind: u64, section: &'a [u8]) {
        match kind {
            descriptor::HEADER => self.header = section,
            descriptor::MESSAGE_ANNOTATIONS => self.annotations = section,
            descriptor::PROPERTIES => self.properties = section,
            descriptor::APPLICATION_PROPERTIES => self.application = section,
            descriptor::FOOTER => self.footer = section,
            _ => {}
        }
    }

    pub(super) fn to_head(self) -> Vec<u8> {
        [self.header, self.annotations, self.properties, self.application, self.footer, self.body_prefix]
            .concat()
    }

    /// Appends the part of the bare message that precedes the stored body.
    #[inline]
    pub(super) fn put_bare(&self, out: &mut Vec<u8>) {
        for part in [self.properties, self.application, self.body_prefix] {
            if !part.is_empty() {
                out.extend_from_slice(part);
            }
        }
    }

    #[inline]
    pub(super) fn read_header(&self) -> Header {
        if self.header.is_empty() {
            Header::default()
        } else {
            Encoded(self.header).decode().unwrap_or_default()
        }
    }

    pub(super) fn read_properties(&self) -> Properties<'a> {
        Encoded(self.properties).decode().unwrap_or_default()
    }

    pub(super) fn annotation(&self, name: &str) -> Option<Value<'a>> {
        entries(self.annotations).get(name).map(Encoded::value)
    }

    /// The application property or annotation that the other protocols see as this header.
    pub(super) fn find_header(&self, name: &str) -> Option<Encoded<'a>> {
        entries(self.application).get(name).or_else(|| entries(self.annotations).get(&annotation_name(name)))
    }

    /// The format code of a body that is stored as a bare payload.
    pub(super) fn body_code(&self) -> Option<u8> {
        content(self.body_prefix).0.first().copied()
    }

    pub(super) fn has_string_body(&self) -> bool {
        matches!(self.body_code(), Some(code::STRING_8 | code::STRING_32))
    }
}

/// A section without its descriptor.
fn content(section: &[u8]) -> Encoded<'_> {
    let mut reader = Reader::new(section);
    Encoded(if reader.descriptor().is_ok() { reader.rest() } else { &[] })
}

/// The entries of a section that is a map.
#[inline]
pub(super) fn entries(section: &[u8]) -> Map<'_> {
    if section.is_empty() { Map::default() } else { content(section).entries() }
}

/// The bytes of a body section before a payload of this length.
pub(super) fn body_prefix(kind: u64, short_code: u8, length: usize) -> Vec<u8> {
    Writer::collect(|writer| {
        writer.descriptor(kind);
        writer.length_prefix(short_code, length);
    })
}
