//! The settings of a queue in the form in which its steps and its parts read them.

use crate::message::HeadReaders;
use crate::settings::QueueKind;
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
