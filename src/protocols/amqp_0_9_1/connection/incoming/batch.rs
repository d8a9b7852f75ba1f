//! The publishes of one read buffer, collected for the engine.
//!
//! A message that is completely contained in the read buffer is a borrowed [`Publish`] in the caller's
//! [`Batch`]. Otherwise, or if its properties had to be changed, its channel copies it, and it comes out as
//! an [`OwnedPublish`](fairlead_kernel::session::OwnedPublish). The caller keeps both in order: it flushes
//! the batch whenever [`has_request`](fairlead_adapter::Adapter::has_request) says so, and
//! takes the owned publishes right after.

use crate::spec::basic;
use fairlead_kernel::Time;
use fairlead_kernel::session::Publish;

/// The publishes in one read buffer.
#[derive(Debug, Default)]
pub struct Batch<'a> {
    /// Complete messages, in order. The caller may take them at any time.
    pub complete: Vec<Publish<'a>>,
    /// The message that is being read, if all of it so far lies in this buffer.
    pub(crate) partial: Option<Partial<'a>>,
}

/// A message that has not arrived completely.
#[derive(Debug)]
pub(crate) struct Partial<'a> {
    pub(crate) channel: u16,
    pub(crate) method: basic::Publish<'a>,
    pub(crate) confirm: Option<u64>,
    pub(crate) transacted: bool,
    pub(crate) head: Option<PartialHead<'a>>,
}

/// The content header of a [`Partial`].
#[derive(Debug)]
pub(crate) struct PartialHead<'a> {
    pub(crate) properties: &'a [u8],
    pub(crate) body_size: u64,
    pub(crate) facts: HeadFacts<'a>,
}

/// The properties of a message that the engine needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HeadFacts<'a> {
    pub(crate) persistent: bool,
    pub(crate) priority: u8,
    pub(crate) time_to_live: Option<u64>,
    pub(crate) due: Option<Time>,
    pub(crate) extra_keys: bool,
    pub(crate) user_id: Option<&'a str>,
}
