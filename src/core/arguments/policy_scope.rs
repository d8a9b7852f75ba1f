//! The queue types to which RabbitMQ 4 applies a policy. It skips the whole policy for a queue whose type does not support
//! one of its keys, whereas Fairlead applies the policy with the keys that the queue can use.

use fairlead_kernel::settings::QueueKind;
use fairlead_kernel::topology::AppliesTo;

/// Each queue type, with the policy keys that RabbitMQ 4.2.5 reports as unsupported, apart from those of
/// mirroring, which it no longer has.
const UNSUPPORTED: [(QueueKind, AppliesTo, &str); 3] = [
    (
        QueueKind::Classic,
        AppliesTo::ClassicQueues,
        "max-age stream-max-segment-size-bytes initial-cluster-size delivery-limit dead-letter-strategy \
         max-in-memory-length max-in-memory-bytes target-group-size",
    ),
    (
        QueueKind::Quorum,
        AppliesTo::QuorumQueues,
        "max-priority queue-mode queue-master-locator max-age stream-max-segment-size-bytes initial-cluster-size",
    ),
    (
        QueueKind::Stream,
        AppliesTo::Streams,
        "expires message-ttl dead-letter-exchange dead-letter-routing-key max-length max-in-memory-length \
         max-in-memory-bytes max-priority overflow queue-mode delivery-limit queue-master-locator dead-letter-strategy \
         target-group-size",
    ),
];

/// The queue types that a policy names, by what RabbitMQ 4 does with them. Each type is a value of `apply-to`.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct PolicyScope {
    /// The types that get the policy.
    pub applied: Vec<AppliesTo>,
    /// The types for which the policy is skipped.
    pub skipped: Vec<AppliesTo>,
}

impl PolicyScope {
    /// The scope of a policy with these keys in RabbitMQ 4.
    #[must_use]
    pub fn in_rabbitmq_4(applies_to: AppliesTo, keys: &[&str]) -> PolicyScope {
        let mut scope = PolicyScope::default();
        for (_, only, unsupported) in
            UNSUPPORTED.into_iter().filter(|(kind, ..)| applies_to.has_queues(*kind))
        {
            let is_skipped = unsupported.split(' ').any(|key| keys.contains(&key));
            if is_skipped { &mut scope.skipped } else { &mut scope.applied }.push(only);
        }
        scope
    }
}
