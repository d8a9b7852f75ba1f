//! Reports and changes the stored offsets of a stream, on the node that runs it.

use super::action::{Action, Completion, change_queue, immediately, served_queue};
use crate::services::Services;
use fairlead_kernel::queue::{QueueError, StreamReport};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::{QueueId, Refusal};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A request to a stream whose result is a number.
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

pub(crate) struct ReportStream(pub(crate) QueueId);

impl Action for ReportStream {
    type Output = StreamReport;

    fn run(self, services: &Arc<Services>) -> Result<Completion<Self::Output>, Refusal> {
        Ok(immediately(report(services, self.0)?))
    }
}

pub(crate) struct AskStream(pub(crate) QueueId, pub(crate) StreamRequest);

impl Action for AskStream {
    type Output = u64;

    fn run(self, services: &Arc<Services>) -> Result<Completion<Self::Output>, Refusal> {
        change_queue(services, self.0, |cell| {
            services.queues().step(cell, services.clock().now(), |q| match &self.1 {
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
        })
    }
}
