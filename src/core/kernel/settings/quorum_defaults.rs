//! The defaults of RabbitMQ 4's quorum queues: two priorities, and a delivery limit.
//!
//! They are stored with a new queue, so they do not depend on the configuration of its replicas. No declaration can
//! give a quorum queue shares for its priorities, so these shares also mark the queues that have the delivery limit.

use super::{Order, QueueKind, QueueSettings};
use crate::extensions::Extensions;
use std::sync::Arc;

const DELIVERY_LIMIT: u32 = 20;
/// One message with a priority of up to 4 is delivered for every two with a higher one.
const SHARES: [u32; 2] = [1, 2];

impl QueueSettings {
    /// These settings with the defaults. `None` unless this is a quorum queue that RabbitMQ could have too: priorities
    /// would break the order of groups, fair keys and last values.
    #[must_use]
    pub fn with_quorum_defaults(&self) -> Option<QueueSettings> {
        let is_plain = self.order == Order::Fifo && self.group_header.is_none() && self.extensions.is_none();
        (self.kind == QueueKind::Quorum && is_plain).then(|| {
            let extensions =
                Extensions { centred_levels: true, fairshare: SHARES.into(), ..Extensions::default() };
            QueueSettings {
                order: Order::Priority { levels: 2 },
                extensions: Some(Arc::new(extensions)),
                ..self.clone()
            }
        })
    }

    /// The delivery limit that applies if neither an argument nor a policy names one.
    #[must_use]
    pub fn default_delivery_limit(&self) -> Option<u32> {
        (self.kind == QueueKind::Quorum && self.extensions.as_ref()?.fairshare == SHARES)
            .then_some(DELIVERY_LIMIT)
    }
}
