//! The write-ahead journal: records of many streams in one log, made durable in groups.
//!
//! [`Journal::append`] puts a record into a buffer, and returns its position at once. The [`Writer`] takes
//! the buffered records as one batch, writes it, syncs once, and calls [`Events::durable`]. The [`Keeper`]
//! prepares the next segment file, and recycles segments that nothing needs: they have no live record and no
//! part of the newest [`Checkpoint`], and recovery would not replay them. [`Journal::open`] gives every
//! stream its checkpoint and its records back. It also distinguishes a torn tail from corruption, and begins
//! a new epoch.
//!
//! The journal knows bytes, streams and positions, but not what they mean. docs/internals/journal-format.md describes
//! the bytes.
//!
//! The modules:
//! - `writer`: buffers records and writes them in batches.
//! - `segments`: the files of the log, and the references that retain each of them.
//! - `checkpoint`: snapshots of streams, so that recovery need not replay everything.
//! - `recovery`: opens a directory after a shutdown or a crash, or inspects a stopped journal.
//! - `scratch`: files beside the log that no restart needs.
//! - `backend`: the disk, real or simulated.

pub mod backend;
mod checkpoint;
mod error;
pub mod format;
mod ids;
mod journal;
mod options;
mod recovery;
mod scratch;
mod segments;
mod statistics;
mod writer;

pub use backend::{Backend, Folder, ReadOnlyFolder};
pub use checkpoint::{Checkpoint, CheckpointError};
pub use error::{Error, ReadError, Refused, Rejected};
pub use ids::{Kind, Position, SegmentId, StreamId};
pub use journal::{Events, Journal, Record, Space};
pub use options::Options;
pub use recovery::progress::Progress;
pub use recovery::stopped::{Report, SegmentReport, Stopped};
pub use recovery::{Damage, Opened, Recovered, Replay, Stored};
pub use scratch::ScratchPiece;
pub use segments::LiveCounts;
pub use segments::copy::KeptSegments;
pub use segments::export::{ExportedFile, JournalExport};
pub use segments::keeper::Keeper;
pub use segments::measurement::{Measured, Measurement, SegmentUsage};
pub use segments::room::{Claim, Purpose, with_padding};
pub use segments::scrub::DamagedSegment;
pub use statistics::Statistics;
pub use writer::batch::Part;
pub use writer::pause::Pause;
pub use writer::{Step, Writer};
