//! The settings of a queue in the form in which its steps and its parts read them.

use crate::message::HeadReaders;
use crate::settings::QueueKind;
use crate::value::Value;
use std::sync::Arc;

/// The queue settings that its steps read.
#[derive(Debug)]
pub(crate) struct StepSettings {
    pub(super) name: Arc<str>,
    pub(super) readers: HeadReaders,
    /// The number of priority levels.
    pub(super) levels: u16,
    /// The highest priority that still belongs to the lowest level.
    pub(super) lowest: u8,
    pub(super) kind: QueueKind,
    pub(super) tell_delivery_count: bool,
    pub(super) browse_only: bool,
    pub(super) single_active: bool,
    pub(super) auto_delete: bool,
}

/// The bytes of a value as a key: equal values have equal bytes. `None` if the value cannot be a key.
pub(crate) fn identity(value: &Value) -> Option<Vec<u8>> {
    match value.as_integer() {
        Some(number) => Some(number.to_be_bytes().to_vec()),
        None => value.as_bytes().map(<[u8]>::to_vec),
    }
}
