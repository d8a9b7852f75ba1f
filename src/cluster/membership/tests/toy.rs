//! A test application that records its callbacks, and checks the guarantees of the cluster layer.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use fairlead_consensus::codec::Codec;
use parking_lot::Mutex;

use crate::replication::Replication;
use crate::{Agreed, AgreedLog, Application, Link, LinkEnd, NodeId, RunId, Unreadable};

/// A change or a frame that the toy does not understand.
pub const NONSENSE: &str = "nonsense";

/// The memory of a process, and the durable position of its journal.
#[derive(Clone, Default)]
pub struct Toy(pub Arc<Mutex<Memory>>, pub Arc<AtomicU64>);

#[derive(Default)]
pub struct Memory {
    /// The number of changes of each run that has not ended.
    pub runs: BTreeMap<RunId, u64>,
    /// With their indexes.
    pub changes: Vec<(u64, Bytes)>,
    pub forgotten: usize,
    pub restores: usize,
    pub known: u64,
    pub run: RunId,
    pub log: Option<Arc<dyn AgreedLog>>,
    pub replication: Option<Arc<dyn Replication>>,
    pub removal_refusal: Option<String>,
    proposed: u64,
    pub links: Vec<End>,
}

#[derive(Default)]
pub struct End {
    pub peer: RunId,
    pub waiting: VecDeque<Bytes>,
    pub received: Vec<Bytes>,
    pub closed: Option<LinkEnd>,
    sent: u64,
    waker: Option<Waker>,
}

impl Memory {
    pub fn is_cut_off(&self) -> bool {
        self.log.as_ref().is_none_or(|log| log.is_cut_off())
    }

    /// The number of changes that are known everywhere.
    pub fn answered(&self) -> usize {
        self.changes.partition_point(|(index, _)| *index <= self.known)
    }

    pub fn propose(&mut self, change: impl Into<Bytes>) {
        if let Some(log) = &self.log {
            self.proposed += 1;
            log.propose(self.proposed, change.into());
        }
    }

    /// Send over all open links.
    pub fn send(&mut self, frame: impl Into<Bytes>) {
        let frame = frame.into();
        for end in self.links.iter_mut().filter(|end| end.closed.is_none()) {
            end.waiting.push_back(frame.clone());
            end.waker.take().into_iter().for_each(Waker::wake);
        }
    }

    pub fn ends(&self) -> Vec<Option<LinkEnd>> {
        self.links.iter().map(|end| end.closed).collect()
    }

    fn linked(&self) -> BTreeSet<RunId> {
        self.links.iter().filter(|end| end.closed.is_none()).map(|end| end.peer).collect()
    }
}

impl Application for Toy {
    fn set_replication(&self, replication: Arc<dyn Replication>) {
        self.0.lock().replication = Some(replication);
    }

    fn durable_position(&self) -> u64 {
        self.1.load(Ordering::Relaxed)
    }

    fn check_removal(&self, _: NodeId) -> Result<(), String> {
        self.0.lock().removal_refusal.clone().map_or(Ok(()), Err)
    }

    fn apply(&self, index: u64, agreed: Agreed<'_>) -> Result<(), Unreadable> {
        let mut memory = self.0.lock();
        match agreed {
            Agreed::RunBegan(run, ..) => assert!(memory.runs.insert(run, 0).is_none()),
            Agreed::RunEnded(run) => {
                assert!(memory.runs.remove(&run).is_some() && !memory.linked().contains(&run))
            }
            Agreed::NodeForgotten(_) => memory.forgotten += 1,
            Agreed::FormatRaised(_) => {}
            Agreed::Change(_, _, change) if change == NONSENSE.as_bytes() => {
                return Err(Unreadable(NONSENSE.into()));
            }
            Agreed::Change(run, number, change) => {
                assert_eq!(memory.runs.insert(run, number), Some(number - 1));
                memory.changes.push((index, Bytes::copy_from_slice(change)));
            }
        }
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        let memory = self.0.lock();
        let runs: BTreeMap<_, _> = memory.runs.iter().map(|(run, changes)| (run.0, *changes)).collect();
        (runs, memory.changes.clone()).encode().into()
    }

    fn restore(&self, snapshot: &[u8]) -> Result<(), Unreadable> {
        let memory = &mut *self.0.lock();
        let (runs, changes): (BTreeMap<_, _>, _) = Codec::decode(Bytes::copy_from_slice(snapshot)).unwrap();
        memory.runs = runs.into_iter().map(|(run, changes)| (RunId(run), changes)).collect();
        memory.changes = changes;
        memory.restores += 1;
        Ok(())
    }

    fn begin(&self, run: RunId, log: Arc<dyn AgreedLog>) {
        let memory = &mut *self.0.lock();
        assert!(memory.runs.contains_key(&run) && !memory.runs.contains_key(&memory.run));
        assert!(memory.runs.keys().filter(|other| **other != run).eq(&memory.linked()));
        (memory.run, memory.log, memory.proposed) = (run, Some(log), 0);
    }

    fn known_everywhere(&self, index: u64) {
        assert!(std::mem::replace(&mut self.0.lock().known, index) < index);
    }

    fn open_link(&self, peer: RunId) -> Arc<dyn Link> {
        let mut memory = self.0.lock();
        assert!(memory.runs.contains_key(&peer));
        assert!(memory.links.iter().all(|end| end.peer != peer || end.closed == Some(LinkEnd::Lost)));
        memory.links.push(End { peer, ..End::default() });
        Arc::new(ToyLink(self.clone(), memory.links.len() - 1))
    }
}

/// Each frame says its number, and how many changes its sender had.
struct ToyLink(Toy, usize);

impl Link for ToyLink {
    fn poll_frame(&self, context: &mut Context<'_>) -> Poll<Bytes> {
        let Memory { links, changes, .. } = &mut *self.0.0.lock();
        let end = &mut links[self.1];
        assert_eq!(end.closed, None);
        end.waker = Some(context.waker().clone());
        let Some(body) = end.waiting.pop_front() else { return Poll::Pending };
        end.sent += 1;
        Poll::Ready(((end.sent, changes.len() as u64), body).encode())
    }

    fn receive(&self, frame: &[u8]) -> Result<(), Unreadable> {
        let Memory { links, changes, runs, run, .. } = &mut *self.0.0.lock();
        let ((number, had), body): ((u64, u64), Bytes) =
            Codec::decode(Bytes::copy_from_slice(frame)).unwrap();
        let end = &mut links[self.1];
        assert_eq!((end.closed, end.received.len() as u64 + 1), (None, number));
        assert!(had <= changes.len() as u64 && runs.contains_key(run));
        end.received.push(body.clone());
        if body == NONSENSE { Err(Unreadable(NONSENSE.into())) } else { Ok(()) }
    }

    fn close(&self, end: LinkEnd) {
        assert_eq!(self.0.0.lock().links[self.1].closed.replace(end), None);
    }
}
