//! Builds a changed copy of a head. Sections and map entries that do not change keep their bytes.

use super::names::{self, annotation_name};
use super::parse::is_body;
use super::sections::{Sections, body_prefix, entries};
use super::values::put_value;
use crate::codec::{Composite, Encoded, Writer, code};
use crate::spec::{Header, Properties, descriptor};
use fairlead_kernel::Value;
use fairlead_kernel::message::HeadEdit;
use fairlead_kernel::properties::{GROUP_ID, GROUP_SEQUENCE, SUBJECT};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The new encoded values of map entries. `None` removes an entry.
type MapChanges<'a> = BTreeMap<Cow<'a, str>, Option<Vec<u8>>>;

/// A head with pending changes.
pub(super) struct Changes<'a> {
    original: Sections<'a>,
    pub(super) header: Header,
    pub(super) properties: Properties<'a>,
    pub(super) body_prefix: Cow<'a, [u8]>,
    annotations: MapChanges<'a>,
    application: MapChanges<'a>,
}

impl<'a> Changes<'a> {
    pub(super) fn new(head: &'a [u8]) -> Self {
        let original = Sections::split(head);
        Changes {
            original,
            header: original.read_header(),
            properties: original.read_properties(),
            body_prefix: original.body_prefix.into(),
            annotations: MapChanges::new(),
            application: MapChanges::new(),
        }
    }

    pub(super) fn annotate(&mut self, name: impl Into<Cow<'a, str>>, write: impl FnOnce(&mut Writer<'_>)) {
        self.annotations.insert(name.into(), Some(Writer::collect(write)));
    }

    pub(super) fn remove_annotation(&mut self, name: impl Into<Cow<'a, str>>) {
        self.annotations.insert(name.into(), None);
    }

    /// Removes whatever the other protocols see as this header.
    pub(super) fn remove_header(&mut self, name: &'a str) {
        match name {
            SUBJECT => self.properties.subject = None,
            GROUP_ID => self.properties.group_id = None,
            GROUP_SEQUENCE => self.properties.group_sequence = None,
            _ => {}
        }
        self.application.insert(name.into(), None);
        self.remove_annotation(annotation_name(name));
    }

    /// Adds a header as a property, an annotation or an application property, depending on its name and type.
    pub(super) fn add_header(&mut self, name: &'a str, value: &'a Value) {
        let text = || str::from_utf8(value.as_bytes()?).ok();
        let sequence = || u32::try_from(value.as_integer()?).ok();
        let is_nested = matches!(value, Value::List(_) | Value::Map(_));
        let is_annotation =
            is_nested || name.starts_with("x-") && entries(self.original.application).get(name).is_none();
        match name {
            SUBJECT if text().is_some() => self.properties.subject = text(),
            GROUP_ID if text().is_some() => self.properties.group_id = text(),
            GROUP_SEQUENCE if sequence().is_some() => self.properties.group_sequence = sequence(),
            // Qpid JMS requires a byte, but clients of the other protocols widen it when they republish a message.
            names::JMS_TYPE | names::JMS_DESTINATION | names::JMS_REPLY_TO => {
                if let Some(kind) = value.as_integer().and_then(|kind| kind.try_into().ok()) {
                    self.annotate(name, |writer| writer.byte(kind));
                }
            }
            // The keys of annotations are symbols, which are ASCII.
            _ if is_annotation && name.is_ascii() => {
                self.annotate(annotation_name(name), |writer| put_value(writer, value))
            }
            _ if is_nested => {}
            _ => {
                _ = self
                    .application
                    .insert(name.into(), Some(Writer::collect(|writer| put_value(writer, value))))
            }
        }
    }

    pub(super) fn replace_header(&mut self, name: &'a str, value: &'a Value) {
        self.remove_header(name);
        self.add_header(name, value);
    }

    pub(super) fn edit(&mut self, edit: &'a HeadEdit) {
        edit.remove.iter().for_each(|name| self.remove_header(name));
        edit.set.iter().for_each(|(name, value)| self.replace_header(name, value));
        if let Some(body) = &edit.body {
            self.replace_body(body);
        }
    }

    /// Keeps the kind of body if the new bytes are valid for it, and otherwise changes it to a data section.
    fn replace_body(&mut self, body: &[u8]) {
        let kind = Encoded(self.original.body_prefix).descriptor().unwrap_or(descriptor::DATA);
        let (kind, code) = match self.original.body_code() {
            None if is_body(body) => return,
            Some(code::BINARY_8 | code::BINARY_32) => (kind, code::BINARY_8),
            Some(code::STRING_8 | code::STRING_32) if str::from_utf8(body).is_ok() => (kind, code::STRING_8),
            _ => {
                self.remove_annotation(names::JMS_TYPE);
                (descriptor::DATA, code::BINARY_8)
            }
        };
        self.body_prefix = body_prefix(kind, code, body.len()).into();
    }

    pub(super) fn to_head(&self) -> Vec<u8> {
        let original = self.original;
        let properties = (self.properties != original.read_properties()).then(|| self.properties.to_bytes());
        Sections {
            header: &self.header.to_bytes(),
            annotations: &changed_map(
                descriptor::MESSAGE_ANNOTATIONS,
                original.annotations,
                &self.annotations,
            ),
            properties: properties.as_deref().unwrap_or(original.properties),
            application: &changed_map(
                descriptor::APPLICATION_PROPERTIES,
                original.application,
                &self.application,
            ),
            footer: original.footer,
            body_prefix: &self.body_prefix,
        }
        .to_head()
    }
}

fn changed_map<'a>(kind: u64, section: &'a [u8], changes: &MapChanges<'_>) -> Cow<'a, [u8]> {
    let is_kept = |key: Encoded<'_>| key.value().as_text().is_none_or(|key| !changes.contains_key(key));
    if changes.values().all(Option::is_none) && entries(section).all(|(key, _)| is_kept(key)) {
        return section.into();
    }
    Cow::Owned(Writer::collect(|writer| {
        writer.descriptor(kind);
        writer.map(|map| {
            for (key, value) in entries(section).filter(|(key, _)| is_kept(*key)) {
                map.encoded(key);
                map.encoded(value);
            }
            for (key, value) in changes {
                let Some(value) = value else { continue };
                if kind == descriptor::MESSAGE_ANNOTATIONS {
                    map.symbol(key)
                } else {
                    map.string(key)
                }
                map.encoded(Encoded(value));
            }
        });
    }))
}
