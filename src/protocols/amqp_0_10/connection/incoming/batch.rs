//! The publishes of one read buffer, collected for the engine.
//!
//! A transfer that is completely contained in the read buffer, with one frame for each segment, is a borrowed
//! [`Publish`] in the caller's [`Batch`]. The session joins the parts of any other transfer, which comes out
//! as an [`OwnedPublish`](fairlead_kernel::session::OwnedPublish). The caller keeps both in order: it flushes
//! the batch whenever [`has_request`](fairlead_adapter::Adapter::has_request) says so, and
//! takes the owned publishes right after.

use fairlead_kernel::session::Publish;

/// The publishes in one read buffer.
#[derive(Debug, Default)]
pub struct Batch<'a> {
    /// Complete messages, in order. The caller may take them at any time.
    pub complete: Vec<Publish<'a>>,
    /// The transfer that is being read, if all of it so far lies in this buffer.
    pub(crate) partial: Option<Partial<'a>>,
}

/// A transfer that has not arrived completely.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Partial<'a> {
    pub(crate) channel: u16,
    /// The segment with the command.
    pub(crate) command: &'a [u8],
    pub(crate) header: Option<&'a [u8]>,
}
