//! Reports and changes the stored offsets of a stream, on the node that runs it.

use super::operations::Operated;
use super::search::served_queue;
use crate::services::Services;
use crate::store::with_recorded_position;
use fairlead_kernel::queue::{QueueError, StreamReport};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::{QueueId, Refusal};
use serde::{Deserialize, Serialize};

/// A request to a stream whose result is a number. Cluster format 14.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum StreamRequest {
    /// Sets the stored offset of this name, or deletes it. The result is 1 if the name had an offset, and otherwise 0.
    SetOffset(String, Option<u64>),
    /// The result is the offset that a bridge has to copy next from this source, or 0 if it has copied nothing.
    NextToCopy(String),
}

pub(crate) fn report(services: &Services, queue: QueueId) -> Result<StreamReport, Refusal> {
    // A leader that has resigned leaves a placeholder, which is no stream.
    Ok(served_queue(services, queue)?
        .with_log(|queue, _| queue.stream_report())
        .ok_or(Unavailable::Leader)?)
}

impl StreamRequest {
    pub(crate) fn run(&self, services: &Services, queue: QueueId) -> Result<Operated, Refusal> {
        let closing = services.queues().closing().enter();
        if closing.contains(&queue) {
            return Err(Unavailable::Moving.into());
        }
        let cell = served_queue(services, queue)?;
        let (result, recorded) = with_recorded_position(|| {
            services.queues().step(&cell, services.clock().now(), |q| match self {
                _ if q.queue.is_gone() => Err(Unavailable::Leader.into()),

                StreamRequest::NextToCopy(source) => {
                    Ok(q.queue.last_copied(source).map_or(0, |last| last + 1))
                }
                StreamRequest::SetOffset(name, offset) => {
                    match q.queue.set_stored_offset(name, *offset, &mut q.turn) {
                        Ok(existed) => Ok(existed.into()),
                        Err(QueueError::Refused(refusal)) => Err(refusal),
                        Err(QueueError::QueueGone(_)) => Err(Unavailable::Leader.into()),
                    }
                }
            })
        });
        Ok(Operated::new(result?, services.store(), recorded))
    }
}
