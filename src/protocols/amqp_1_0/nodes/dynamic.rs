//! Nodes that the broker creates and names for a link.

use crate::codec::{Encoded, Symbols};
use crate::procedure::Engine;
use crate::spec::descriptor::{
    DELETE_ON_CLOSE, DELETE_ON_NO_LINKS, DELETE_ON_NO_LINKS_OR_MESSAGES, DELETE_ON_NO_MESSAGES,
};
use fairlead_kernel::session::Request;
use fairlead_kernel::settings::QueueSettings;
use fairlead_kernel::{ConnectionId, Refusal};
use std::collections::BTreeMap;

/// A request for a dynamic node.
#[derive(Clone, Debug)]
pub(crate) struct DynamicNode {
    name: String,
    is_topic: bool,
    /// The descriptor of the lifetime policy.
    policy: u64,
}

impl DynamicNode {
    pub(crate) fn new(
        token: &str,
        capabilities: Symbols<'_>,
        properties: Option<Encoded<'_>>,
    ) -> DynamicNode {
        let policy =
            properties.and_then(|properties| properties.entries().get("lifetime-policy")?.descriptor());
        DynamicNode {
            name: format!("amq.gen-{token}"),
            is_topic: capabilities.contains("temporary-topic"),
            policy: policy.unwrap_or(DELETE_ON_CLOSE),
        }
    }

    /// Creates the node, and returns its address. A topic is only a routing key.
    pub(crate) async fn create(&self, engine: &Engine) -> Result<String, Refusal> {
        if self.is_topic {
            return Ok(format!("topic://{}", self.name));
        }
        let settings = QueueSettings { exclusive: Some(ConnectionId(0)), ..QueueSettings::default() };
        engine
            .ask(Request::DeclareQueue { name: self.name.clone(), settings: Some(Box::new(settings)) })
            .await?;
        Ok(format!("/queues/{}", self.name))
    }
}

#[derive(Debug)]
struct DynamicQueue {
    policy: u64,
    links: usize,
    has_creator: bool,
}

/// Applies the lifetime policies of a connection's dynamic queues. These are exclusive, so only the connection's own
/// links count, and the engine deletes those that remain when it closes.
#[derive(Debug, Default)]
pub(crate) struct DynamicQueues(BTreeMap<String, DynamicQueue>);

impl DynamicQueues {
    /// Counts a link to a queue. Returns whether the queue is dynamic.
    pub(crate) fn attach(&mut self, queue: &str, created: Option<&DynamicNode>) -> bool {
        if let Some(node) = created.filter(|node| node.name == queue) {
            self.0
                .insert(queue.to_owned(), DynamicQueue { policy: node.policy, links: 0, has_creator: true });
        }
        self.0.get_mut(queue).map(|queue| queue.links += 1).is_some()
    }

    /// Counts the end of a link. Returns the deletion that the queue's policy asks for now.
    pub(crate) fn detach(&mut self, name: &str, is_creator: bool) -> Option<Request> {
        let queue = self.0.get_mut(name)?;
        queue.links -= 1;
        queue.has_creator &= !is_creator;
        let waits_for_links = matches!(queue.policy, DELETE_ON_NO_LINKS | DELETE_ON_NO_LINKS_OR_MESSAGES);
        if queue.has_creator || (waits_for_links && queue.links > 0) {
            return None;
        }
        let if_drained = matches!(queue.policy, DELETE_ON_NO_MESSAGES | DELETE_ON_NO_LINKS_OR_MESSAGES);
        Some(Request::DeleteQueue { name: name.to_owned(), if_unused: false, if_empty: false, if_drained })
    }

    /// Forgets a queue that was deleted.
    pub(crate) fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }
}
