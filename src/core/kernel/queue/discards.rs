//! The reasons for which a message ends without reaching a consumer or another queue.
//!
//! A step reports its discards in [`Effects::discarded`](crate::effect::Effects::discarded) when it decides them.
//! Applying a command reports nothing, so neither a replica nor a recovery counts a message again.

macro_rules! reasons {
    ($($(#[doc = $doc:expr])* $reason:ident = $name:literal,)*) => {
        /// Why a message was discarded.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum DiscardReason { $($(#[doc = $doc])* $reason),* }

        impl DiscardReason {
            /// All reasons, in order.
            pub const ALL: &'static [DiscardReason] = &[$(DiscardReason::$reason),*];

            /// The name in the HTTP API and in metrics.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(DiscardReason::$reason => $name),* }
            }
        }
    };
}

reasons! {
    /// Its time to live ran out.
    Expired = "expired",
    /// A full queue dropped it to make room.
    LengthLimit = "length_limit",
    /// Too many of its deliveries failed.
    DeliveryLimit = "delivery_limit",
    /// A consumer rejected it.
    Rejected = "rejected",
    /// A last-value queue received a newer message with the same key.
    Replaced = "replaced",
    /// A client or an operator purged it.
    Purged = "purged",
    /// Its queue was deleted.
    QueueDeleted = "queue_deleted",
    /// The store could not read it.
    Unreadable = "unreadable",
    /// A queue's filter, no-local setting or trace exclusion kept it out.
    Filtered = "filtered",
    /// It was routed to no queue, and its publisher was not notified.
    Unroutable = "unroutable",
    /// A queue refused it, and its publisher was not notified.
    Refused = "refused",
    /// Its queue's node was unavailable, and its publisher was not notified.
    Unavailable = "unavailable",
    /// It was a dead letter that was routed to no queue.
    DeadLetterUnroutable = "dead_letter_unroutable",
    /// It was a dead letter that would have circulated for ever.
    DeadLetterCycle = "dead_letter_cycle",
    /// It was a dead letter that a target queue did not take.
    DeadLetterRefused = "dead_letter_refused",
    /// A bridge dropped it.
    Bridge = "bridge",
    /// A queue whose bindings only observe dropped it, for any of the other reasons.
    ObserverCopy = "observer_copy",
    /// Its queue had already stored a message with the same id.
    Duplicate = "duplicate",
    /// A stream removed it because of its age, or of the limit on bytes.
    Retention = "retention",
}
