//! Limits the copies that one connection's publishes have yet to become in groups.
//!
//! A publish to many queues is small on a link, and costs every replica a step per queue. All publishers of a group wait
//! behind that work, so a connection is not read while much of it is uncommitted.

use crate::cluster::link::peer::Peer;
use crate::cluster::wire::calls::Call;
use crate::model::Place;
use fairlead_cluster_api::replication::Boxed;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll};

/// A connection waits while this many of its copies are uncommitted. That is about a tenth of a second of CPU time.
const WINDOW: u64 = 16 << 10;
/// The groups are asked for their progress after this many copies.
const MARK_EVERY: u64 = WINDOW / 4;

#[derive(Default)]
pub(super) struct CopyWindow {
    /// The copies since the last mark, and their groups.
    unmarked: u64,
    groups: BTreeMap<Place, Arc<Peer>>,
    /// Numbers of copies, each with the future that ends when they are committed or have failed.
    marks: VecDeque<(u64, Boxed<()>)>,
}

impl CopyWindow {
    pub(super) fn add(&mut self, group: &Arc<Peer>, copies: u64) {
        self.unmarked += copies;
        self.groups.entry(group.place).or_insert_with(|| Arc::clone(group));
    }

    pub(super) fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.unmarked >= MARK_EVERY {
            let groups = std::mem::take(&mut self.groups).into_values();
            let barriers: Vec<_> = groups.map(|group| group.call(Call::Barrier)).collect();
            let committed = async move {
                for barrier in barriers {
                    // The publishers learn of a failure from their nacks.
                    let _ = barrier.await;
                }
            };
            self.marks.push_back((std::mem::take(&mut self.unmarked), Box::pin(committed)));
        }
        while self.marks.iter().map(|(copies, _)| copies).sum::<u64>() >= WINDOW {
            if self.marks.pop_front_if(|(_, committed)| committed.as_mut().poll(context).is_ready()).is_none()
            {
                return Poll::Pending;
            }
        }
        Poll::Ready(())
    }
}
