//! Letters on their way to queues of other nodes, and the reports that their source queues get.

use super::batch::source_of;
use crate::model::Place;
use crate::queue::{LockedQueue, QueueCell, Queues, Scratch};
use crate::runtime::counters::Counter;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::{Cause, LetterAnswer, LetterId, Source};
use fairlead_kernel::{QueueId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A letter that its source queue keeps until the targets have answered.
#[derive(Clone, Debug)]
pub(crate) struct Flight {
    pub(crate) source: Arc<QueueCell>,
    pub(crate) id: LetterId,
    pub(crate) cause: Cause,
    /// Whether the source keeps the message if a target refuses it, or has gone.
    pub(crate) is_kept: bool,
}

/// Why a place takes no letter now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hold {
    /// It is working on earlier ones. Their queue waits for it, so that an expiring backlog is read only once.
    Busy,
    /// It is unavailable, or has stopped answering.
    Away,
    /// It has no disk space.
    Disk,
}

/// What the earlier letters of a batch will add to the links.
#[derive(Debug, Default)]
pub(crate) struct Load {
    by_place: BTreeMap<Place, u64>,
    pub(crate) bytes: u64,
    pub(crate) disk_bytes: u64,
}

impl Load {
    pub(super) fn add(&mut self, place: Place, message: &Arc<Message>, disk_bytes: u64) {
        let bytes = Message::view(message).content_bytes() as u64;
        *self.by_place.entry(place).or_default() += bytes;
        self.bytes += bytes;
        self.disk_bytes += if matches!(place, Place::Group(_)) { disk_bytes } else { 0 };
    }

    pub(crate) fn bytes_for(&self, place: Place) -> u64 {
        self.by_place.get(&place).copied().unwrap_or(0)
    }
}

/// The number of a place's lane. A collision would only make two places wait for each other.
pub(super) fn lane_of(place: Place) -> u64 {
    match place {
        Place::Node(node) => node.0,
        Place::Group(group) => !u64::from(group.0),
    }
}

impl Flight {
    /// The source as which its targets admit the letter.
    pub(crate) fn admitted_as(&self) -> Source {
        source_of(self.cause, self.is_kept)
    }

    /// The answer for a letter that has to be routed again when this place is available.
    pub(crate) fn unsent(place: Place) -> LetterAnswer {
        LetterAnswer::Unsent(lane_of(place))
    }
}

impl Queues {
    /// Tells the source queues how their flights to these targets have ended. No queue may be locked.
    pub(crate) fn end_flights(&self, answers: &[(Flight, Vec<QueueId>, LetterAnswer)], now: Time) {
        Scratch::with(|scratch| {
            for run in answers.chunk_by(|left, right| Arc::ptr_eq(&left.0.source, &right.0.source)) {
                self.report_to_source(&run[0].0.source, scratch, now, |q| {
                    let answers =
                        run.iter().map(|(flight, targets, answer)| (flight.id, &targets[..], *answer));
                    q.queue.letters_answered(answers, &mut q.turn)
                });
            }
            self.follow_up(scratch, now);
        });
    }

    /// Takes a step that ends attempts or flights.
    pub(super) fn report_to_source(
        &self,
        source: &Arc<QueueCell>,
        scratch: &mut Scratch,
        now: Time,
        report: impl FnOnce(&mut LockedQueue<'_>) -> u64,
    ) {
        self.runtime.counters().add(Counter::DeadLettered, source.enter(self, scratch, now, report));
    }
}
