//! The writer takes a batch, writes it, syncs once, and reports what is durable.
//!
//! Records that are appended during a sync go into the next batch, so groups form without a timer. Records
//! without a waiter are written when there are many, or after [`GATHER`]. On a real disk, a thread runs
//! [`Writer::run`]. A simulation calls [`Writer::step`].

pub(crate) mod aligned;
pub(crate) mod append_buffer;
pub(crate) mod batch;
pub(crate) mod pause;

use std::io::IoSlice;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::backend::{File, append_full};
use crate::checkpoint::root::NewRoot;
use crate::error::Error;
use crate::format::{BatchState, SegmentHeader, VERSION};
use crate::ids::Position;
use crate::journal::{Shared, Space, is_full};
use crate::segments::{State, file_name};
use crate::writer::append_buffer::WriterState;
use crate::writer::batch::{Batch, LastBlock};

/// How long records that nobody waits for may gather. Acknowledgements are most of them: one sync for each would
/// take the disk away from those who wait.
const GATHER: Duration = Duration::from_millis(5);
/// When nothing has gathered so many times, the writer writes a mark. With the mark, damage to the last batch
/// can be told from a torn end.
const GATHERS_BEFORE_REST: usize = 2;
/// How long the writer waits before it tries a full disk again.
const TRY_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// The result of a step of the writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// There was nothing to write.
    Idle,
    /// Everything before this position is on disk now.
    Durable(Position),
    /// A batch waits for space on the disk. Nothing of it is lost.
    Blocked,
    /// A write or a sync has failed, now or before.
    Failed,
}

/// The segment that is being written.
pub(crate) struct Active {
    pub first: u64,
    pub sequence: u64,
    pub end: u64,
    pub name: String,
    pub file: Arc<dyn File>,
}

/// Writes appended records to the disk.
pub struct Writer {
    shared: Arc<Shared>,
    /// `None` until the first segment of an empty folder is begun.
    active: Option<Active>,
    /// The batch that could not be written for lack of space.
    blocked: Option<Arc<Batch>>,
    /// Whether the last thing written was only a mark.
    marked: bool,
    /// The last block on the disk, which the next batch continues.
    last: LastBlock,
}

impl Writer {
    pub(crate) fn new(shared: Arc<Shared>, active: Option<Active>) -> Self {
        Self { shared, active, blocked: None, marked: false, last: LastBlock::default() }
    }

    /// Write one batch, and make it durable.
    pub fn step(&mut self) -> Step {
        if self.shared.failed.load(Ordering::Acquire) {
            return Step::Failed;
        }
        let Some(batch) = self.next_batch() else { return Step::Idle };
        match self.write(&batch) {
            Ok(()) => {
                if self.shared.blocked.swap(false, Ordering::AcqRel) {
                    self.shared.wake_keeper();
                }
                self.complete(batch)
            }
            Err(Error::Io { source, .. }) if is_full(&source) => {
                self.blocked = Some(batch);
                self.shared.blocked.store(true, Ordering::Release);
                self.shared.set_space(Space::Full);
                Step::Blocked
            }
            Err(error) => {
                self.shared.fail(&error);
                Step::Failed
            }
        }
    }

    /// Write a mark that says that everything is durable, unless the last thing written was one. Call this
    /// when nothing was appended for some time. Without the mark, damage to the last batch looks like a torn
    /// end.
    pub fn rest(&mut self) -> Step {
        if self.marked {
            return Step::Idle;
        }
        {
            let mut append_buffer = self.shared.append_buffer.lock();
            append_buffer.shrink();
            if append_buffer.is_idle() {
                append_buffer.open_mark(&self.shared.table);
                self.shared.next.store(append_buffer.next(), Ordering::Release);
            }
        }
        self.step()
    }

    /// Write until the journal is closed and everything is written, or until a write fails.
    pub fn run(mut self) {
        loop {
            let step = if self.blocked.is_some() || self.wait_for_work() { self.step() } else { self.rest() };
            let closed = self.shared.closed.load(Ordering::Acquire);
            match step {
                Step::Failed => return,
                Step::Blocked if closed => return,
                Step::Blocked => {
                    self.shared.wake_keeper();
                    std::thread::sleep(TRY_AGAIN_AFTER);
                }
                Step::Idle if closed => {
                    self.rest();
                    return;
                }
                Step::Durable(_) | Step::Idle => {}
            }
        }
    }

    /// Wait for something to write. False if nothing came for a while, and a mark should be written.
    fn wait_for_work(&self) -> bool {
        let wakeup = &self.shared.writer_wakeup;
        let mut append_buffer = self.shared.append_buffer.lock();
        while self.marked && append_buffer.is_idle() && !append_buffer.closing {
            append_buffer.writer = WriterState::Idle;
            wakeup.wait(&mut append_buffer);
        }
        // Soon after a batch, an append does not wake the writer. Otherwise it would be woken twice for each
        // confirm: by the record, and by the one who waits for it.
        for _ in 0..GATHERS_BEFORE_REST {
            if !append_buffer.is_urgent() {
                append_buffer.writer = WriterState::Gathering;
                wakeup.wait_for(&mut append_buffer, GATHER);
            }
            if !append_buffer.is_idle() || append_buffer.closing {
                return true;
            }
        }
        false
    }

    fn next_batch(&mut self) -> Option<Arc<Batch>> {
        if let Some(blocked) = self.blocked.take() {
            return Some(blocked);
        }
        let state = BatchState {
            durable: self.shared.durable.load(Ordering::Acquire),
            root: self.shared.root.lock().root.position,
        };
        let mut append_buffer = self.shared.append_buffer.lock();
        append_buffer.writer = WriterState::Running;
        let mut batch = append_buffer.take()?;
        batch.seal(state, append_buffer.epoch());
        batch.complete_blocks(&self.last);
        let batch = Arc::new(batch);
        append_buffer.set_in_flight(Arc::clone(&batch));
        Some(batch)
    }

    fn write(&mut self, batch: &Batch) -> Result<(), Error> {
        if self.active.as_ref().is_none_or(|active| active.first != batch.segment) {
            self.begin_segment(batch.segment)?;
        }
        let Some(active) = &mut self.active else { return Ok(()) };
        let offset = batch.start - active.first;
        let whole = batch.blocks().map_or(Ok(false), |(blocks, at)| active.file.append_blocks(blocks, at));
        let written = whole.and_then(|whole| match whole {
            true => Ok(()),
            false => append_full(&*active.file, &mut batch.slices(), offset),
        });
        written.map_err(Error::io("writing", &active.name))?;
        let began = self.shared.backend.now();
        let synced = active.file.sync_data();
        // Never try a failed sync again: a second one would not report what the first has lost.
        synced.map_err(|source| sync_failed(&active.name, source))?;
        let took = self.shared.backend.now().saturating_sub(began);
        active.end = batch.end();
        batch.last_block(&mut self.last);
        self.shared.writer_statistics.lock().batch(batch.length(), took);
        Ok(())
    }

    /// Seal the current segment, which is on disk, and begin the planned one.
    fn begin_segment(&mut self, first: u64) -> Result<(), Error> {
        let sequence = self.active.as_ref().map_or(0, |active| active.sequence + 1);
        let size = {
            let table = self.shared.table.read();
            table.find(first).map_or(self.shared.options.segment_size, |segment| segment.size)
        };
        let prepared = self.shared.file_pool.lock().take(&*self.shared.backend, sequence, size)?;
        let root = self.shared.root.lock().root.position;
        let epoch = self.shared.append_buffer.lock().epoch();
        let previous_end = self.active.as_ref().map_or(0, |active| active.end);
        let header = SegmentHeader { sequence, first, size, previous_end, root, epoch, format: VERSION };
        let name = file_name(sequence);
        let written = append_full(&*prepared, &mut [IoSlice::new(&header.encode())], 0);
        if let Err(source) = written {
            let full = is_full(&source);
            if full {
                self.shared.file_pool.lock().put_back(sequence, size, prepared);
            }
            return Err(Error::io("writing", &name)(source));
        }
        let mut table = self.shared.table.write();
        if let Some(sealed) = self.active.as_ref().and_then(|active| table.at_mut(active.first)) {
            sealed.state = State::Sealed;
            sealed.end = self.active.as_ref().map_or(sealed.end, |active| active.end);
        }
        if let Some(begun) = table.at_mut(first) {
            begun.state = State::Active;
            begun.file = Some(Arc::clone(&prepared));
        }
        drop(table);
        self.active = Some(Active { first, sequence, end: first, name, file: prepared });
        self.shared.wake_keeper();
        Ok(())
    }

    fn complete(&mut self, batch: Arc<Batch>) -> Step {
        let end = batch.end();
        self.marked = batch.is_empty();
        let root = batch.root.clone();
        if let Some(segment) = self.shared.table.write().at_mut(batch.segment) {
            segment.end = end;
        }
        let unpaused = self.shared.gate.pass(&*self.shared.backend);
        self.shared.durable.store(end, Ordering::Release);
        drop(unpaused);
        self.shared.append_buffer.lock().done(batch);
        if let Some(root) = root {
            self.install_root(root);
        }
        self.shared.events.durable(Position(end));
        Step::Durable(Position(end))
    }

    /// Replace the checkpoint root by one that has become durable. Parts of the old one are no longer pinned.
    fn install_root(&self, root: Arc<NewRoot>) {
        let replay_start = root.root.replay_start();
        self.shared.superseded.lock().extend_from_slice(&root.superseded);
        *self.shared.root.lock() = root;
        self.shared.replay_start.store(replay_start, Ordering::Release);
        self.shared.checkpointing.store(false, Ordering::Release);
        self.shared.wake_keeper();
    }

    /// Write the mark that begins a new epoch. When it is on disk, nothing that an earlier epoch left further
    /// on can be taken for a record of this one.
    pub(crate) fn begin_epoch(&mut self) -> Result<(), Error> {
        {
            let mut append_buffer = self.shared.append_buffer.lock();
            append_buffer.open_mark(&self.shared.table);
            self.shared.next.store(append_buffer.next(), Ordering::Release);
        }
        if let Some(batch) = self.next_batch() {
            self.write(&batch)?;
            self.complete(batch);
        }
        Ok(())
    }
}

/// Every failed sync is fatal. Even "no space" means that something is lost that was written.
fn sync_failed(file: &str, source: std::io::Error) -> Error {
    let source =
        std::io::Error::other(format!("{source} (after a failed sync, written data may not be on disk)"));
    Error::Io { action: "syncing", file: file.to_owned(), source }
}
