//! Decides which messages fit under the length limits of a local target queue.

use crate::route::Route;
use fairlead_engine::Broker;
use fairlead_kernel::Message;
use fairlead_kernel::queue::{Sizing, Volume};
use std::sync::Arc;

/// Whether a queue takes a message without dropping one.
pub(super) enum Fit {
    Now,
    Later,
    /// Even an empty queue is too small, for this reason.
    Never(String),
}

/// The limits of a queue, and what it holds at one moment.
pub(super) struct Capacity {
    /// Only for a queue that counts whole messages instead of their bodies.
    sizing: Option<Sizing>,
    limits: Volume,
    depth: Volume,
    /// See [`Route::wait_for_room`].
    pub(super) waits: bool,
}

impl Capacity {
    /// `None` unless the target is a local queue with a limit.
    pub(super) fn of_target(broker: &Broker, route: &Route) -> Option<Capacity> {
        let (vhost, queue) = route.local_target_queue()?;
        let (limits, depth) = broker.bridging().limits_and_depth(vhost, queue)?;
        let topology = broker.bridging().topology(vhost)?;
        let settings = topology.queue(queue)?.settings();
        // A queue with a limit of 0 is meant to pass each message to a consumer or to its dead-letter exchange.
        (limits.messages > 0 && limits.bytes > 0).then(|| Capacity {
            sizing: Sizing::of(settings, *broker.readers()),
            limits,
            depth,
            waits: route.wait_for_room,
        })
    }

    /// Reserves room for a message if it fits now.
    pub(super) fn reserve(&mut self, message: &Arc<Message>) -> Fit {
        let (view, limit) = (Message::view(message), self.limits.bytes);
        let bytes = self.sizing.map_or(view.body.len() as u64, |it| it.size(&view).into());
        // The queue would refuse this message for ever, or drop all others for it.
        if bytes > limit {
            return Fit::Never(format!(
                "the message size is {bytes} bytes, but the target queue holds {limit}"
            ));
        }
        let depth = self.depth + Volume { messages: 1, bytes };
        if self.waits && (depth.messages > self.limits.messages || depth.bytes > limit) {
            return Fit::Later;
        }
        self.depth = depth;
        Fit::Now
    }
}
