//! Recognises a message that returns to a local queue from which a bridge has taken it. It may be the only copy, so
//! the queue must not drop it as a duplicate. The queue cannot tell itself from a namesake in the message's trace.

use crate::pump::end::Peer;
use fairlead_engine::{Broker, RouteFilter};
use fairlead_kernel::extensions::TRACE_HEADER;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::{MessageView, Value, hops};
use std::borrow::Cow;

/// The queues of one virtual host of this broker.
pub(super) struct LocalQueues {
    vhost: String,
    /// What their names begin with in a trace.
    prefix: String,
}

impl LocalQueues {
    pub(super) fn new(Peer { broker, vhost, .. }: &Peer) -> LocalQueues {
        LocalQueues { vhost: vhost.clone(), prefix: hops::trace_name(broker, vhost, Resource::Queue, "") }
    }

    /// Whether a message goes to a deduplicating queue that it has left. It is routed unless it has a `target` queue.
    pub(super) fn is_returning(
        &self,
        broker: &Broker,
        message: &MessageView<'_>,
        target: Option<&str>,
    ) -> bool {
        let trace = broker.readers().of(message.origin).header(message.head, TRACE_HEADER);
        let trace = String::from_utf8_lossy(trace.as_ref().and_then(Value::as_bytes).unwrap_or_default());
        let deduplicates = |name: &Cow<'_, str>| {
            let Some(topology) = broker.bridging().topology(&self.vhost) else { return false };
            topology.queue(name).is_some_and(|queue| queue.effective_limits().deduplication.is_some())
        };
        let names = hops::trace_names(&trace).filter_map(|name| name.strip_prefix(&self.prefix));
        let mut left = names.map(hops::unescape).filter(deduplicates).peekable();
        if target.is_some() || left.peek().is_none() {
            return left.any(|name| Some(&*name) == target);
        }
        // If the route is unknown, a duplicate is better than a loss.
        let queues = broker.bridging().queues_of(&self.vhost, message, &RouteFilter::default());
        queues.is_none_or(|queues| left.any(|name| queues.iter().any(|queue| **queue == *name)))
    }
}
