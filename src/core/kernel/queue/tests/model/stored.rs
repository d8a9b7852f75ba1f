//! A queue with a store, the smallest memory budget, and a replica that makes pages of its own.

use super::harness::*;
use crate::command::{Apply, Command, CommandLog, NewEntry, RecordedCommand};
use crate::ids::QueueId;
use crate::message::Message;
use crate::queue::{Activity, PagePlace, Queue, SavedEntry};
use crate::settings::{Limits, QueueSettings};
use std::mem::take;
use std::sync::Arc;

#[derive(Default)]
pub(super) struct StoringLog {
    is_late: bool,
    unapplied: Vec<(RecordedCommand, Vec<u64>)>,
    /// The position of a message is its index plus one.
    messages: Vec<Arc<Message>>,
}

impl CommandLog for StoringLog {
    fn record(&mut self, _queue: QueueId, command: &Command<'_>) -> Apply {
        let first = self.messages.len() as u64 + 1;
        if let Command::Enqueue { entries, .. } | Command::TxPart { entries, .. } = command {
            self.messages.extend(entries.iter().map(|entry| entry.message.to_shared()));
        }
        self.unapplied.push((command.into(), (first..=self.messages.len() as u64).collect()));
        if self.is_late { Apply::Later } else { Apply::Now }
    }

    fn positions(&self) -> &[u64] {
        &self.unapplied.last().unwrap().1
    }
}

/// The position of a page is its index.
#[derive(Default)]
pub(super) struct Pages(pub(super) Vec<Vec<SavedEntry>>);

impl Pages {
    fn write(&mut self, entries: &[SavedEntry]) -> PagePlace {
        self.0.push(entries.to_vec());
        PagePlace { page: self.0.len() as u64 - 1, ..PagePlace::default() }
    }

    fn make(&mut self, queue: &mut Queue) {
        while let Some(entries) = queue.paging().page_to_make() {
            queue.paging().page_made(&entries, self.write(&entries));
        }
    }

    fn apply(&mut self, queue: &mut Queue, command: &Command<'_>, positions: &[u64]) {
        queue.paging().load_pages_for(command, |page| Ok::<_, ()>(self.0[page as usize].clone())).unwrap();
        queue.apply(command, positions);
        self.make(queue);
    }
}

pub(super) struct Stored {
    pub(super) bench: Bench<StoringLog>,
    pub(super) replica: Queue,
    pub(super) pages: Pages,
    /// The bodies of the entries that have left as dead letters.
    pub(super) dead: Vec<String>,
}

impl Stored {
    pub(super) fn new(settings: &QueueSettings, limits: &Limits, is_late: bool) -> Stored {
        let [queue, replica] = [1, 80 << 10].map(|budget| {
            let mut queue = Queue::new(QueueId(7), "q".into(), settings, limits, READERS, START);
            queue.set_memory_budget(budget);
            queue
        });
        let bench =
            Bench { queue, ..Bench::with_log(settings, StoringLog { is_late, ..StoringLog::default() }) };
        Stored { bench, replica, pages: Pages::default(), dead: Vec::new() }
    }

    /// Returns the indexes of the refused entries, and of the duplicates.
    pub(super) fn admit(&mut self, entries: &mut [NewEntry<'_>], source: Source) -> (Vec<u32>, Vec<u32>) {
        self.bench.step(|queue, turn| queue.admit(entries, source, turn)).unwrap();
        self.run();
        (take(&mut self.bench.effects.refused), take(&mut self.bench.effects.duplicates))
    }

    pub(super) fn evict(&mut self) {
        for queue in [&mut self.bench.queue, &mut self.replica] {
            queue.paging().evict(Activity::Idle);
            queue.paging().page_out(Activity::Idle, |entries| Some(self.pages.write(entries)));
        }
    }

    /// Does what the steps ask for, until they ask for nothing.
    pub(super) fn run(&mut self) {
        let Stored { bench, replica, pages, dead } = self;
        for _ in 0..100_000 {
            pages.make(&mut bench.queue);
            for (command, positions) in take(&mut bench.log.unapplied) {
                command.with(|command| pages.apply(replica, command, &positions));
                if bench.log.is_late {
                    command.with(|command| pages.apply(&mut bench.queue, command, &positions));
                    bench.effects.more = true;
                }
            }
            let fetches = take(&mut bench.effects.fetches).into_iter();
            let read: Vec<_> = fetches
                .map(|it| (it.sequence, bench.log.messages[it.position as usize - 1].clone()))
                .collect();
            if !read.is_empty() {
                let messages: Vec<_> =
                    read.iter().map(|(sequence, it)| (*sequence, Message::view(it))).collect();
                bench.step(|queue, turn| queue.loaded(&messages, turn)).unwrap();
            } else if let Some(page) = bench.effects.page.take() {
                bench
                    .step(|queue, turn| queue.page_loaded(page, Some(&pages.0[page as usize]), turn))
                    .unwrap();
            } else if !bench.letters.is_empty() {
                for (body, _, sequence) in bench.dead_letters() {
                    dead.extend(sequence.map(|_| body));
                    bench.depart(sequence.as_slice());
                }
            } else if take(&mut bench.effects.more) {
                bench.tick();
            } else {
                return;
            }
        }
        panic!("the queue never runs out of work");
    }

    pub(super) fn wait(&mut self, milliseconds: u64) {
        self.bench.now = self.bench.now.after_milliseconds(milliseconds);
        self.bench.tick();
        self.run();
    }

    pub(super) fn reconfigure(&mut self, limits: &Limits) {
        self.bench.step(|queue, turn| queue.reconfigure(limits, turn)).unwrap();
        self.run();
    }
}

pub(super) fn entries_in_memory(queue: &Queue) -> usize {
    queue.contents().in_order().len()
}
