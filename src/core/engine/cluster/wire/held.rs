//! The unsettled deliveries of a forwarded connection, as both ends of its link track them.

use fairlead_kernel::session::Unsettled;
use fairlead_kernel::{ConsumerId, QueueId, Sequence, SessionId};
use std::collections::BTreeMap;

/// Each delivery with its consumer, by the session whose end requeues it.
pub(crate) type HeldDeliveries = BTreeMap<(SessionId, QueueId, Sequence), Option<ConsumerId>>;

/// The session of an AMQP 1.0 connection that ends only with the connection.
const CONNECTION: SessionId = SessionId(0);

/// Removes the deliveries that one session settles. A transaction of AMQP 1.0 also settles those of other sessions.
pub(crate) struct Removal<'a> {
    held: &'a mut HeldDeliveries,
    session: SessionId,
    /// The other session that had the previous delivery, and probably has the next.
    other: SessionId,
}

impl Removal<'_> {
    pub(crate) fn new(held: &mut HeldDeliveries, session: SessionId) -> Removal<'_> {
        Removal { held, session, other: session }
    }

    /// Returns whether the delivery was held.
    #[inline]
    pub(crate) fn remove(&mut self, delivery: &Unsettled) -> bool {
        self.held.remove(&(self.session, delivery.queue, delivery.sequence)).is_some()
            || (delivery.consumer.is_some() && self.remove_from_other_session(delivery))
    }

    fn remove_from_other_session(&mut self, delivery: &Unsettled) -> bool {
        let key = |session| (session, delivery.queue, delivery.sequence);
        let first_from = |number| {
            self.held.range((SessionId(number), QueueId(0), Sequence(0))..).next().map(|(key, _)| key.0)
        };
        let sessions = std::iter::successors(first_from(0), |session| first_from(session.0.checked_add(1)?));
        // If the consumer differs, the message was requeued and delivered again.
        let has_it = |session: &SessionId| self.held.get(&key(*session)) == Some(&delivery.consumer);
        let Some(other) = std::iter::once(self.other).chain(sessions).find(has_it) else { return false };
        self.other = other;
        self.held.remove(&key(other)).is_some()
    }
}

/// Lets these deliveries outlive their session.
pub(crate) fn keep(held: &mut HeldDeliveries, session: SessionId, deliveries: &[Unsettled]) {
    for delivery in deliveries {
        if let Some(consumer) = held.remove(&(session, delivery.queue, delivery.sequence)) {
            held.insert((CONNECTION, delivery.queue, delivery.sequence), consumer);
        }
    }
}

/// Whether a delivery went to a browser. The queue marks those in the highest bit.
pub(crate) fn is_browsed(sequence: Sequence) -> bool {
    sequence.0 >> 63 == 1
}
