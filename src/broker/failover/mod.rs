//! Tells AMQP 0-10 clients at which addresses they can reach the nodes of the cluster.
//!
//! One task follows the engine's list of addresses, and sends it to the queues that clients of this node have
//! bound to `amq.failover`.
//!
//! - `advertised`: the addresses of this node.
//! - `hosts`: turns the addresses of all nodes into the list for clients.

mod advertised;
mod hosts;

pub use advertised::Listeners;

use crate::config::Config;
use fairlead_amqp_0_10::failover::{Failover, FailoverBinding, update_message};
use fairlead_engine::Broker;
use fairlead_engine::cluster::NodeAddresses;
use hosts::Hosts;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

/// How long an update waits in a queue, in milliseconds. This bounds the queue of a client that does not read.
const UPDATE_TIME_TO_LIVE: u64 = 600_000;

/// The exchange `amq.failover` of this node.
pub struct FailoverExchange {
    broker: Arc<Broker>,
    /// Rank: leaf.
    state: Mutex<State>,
    has_new_bindings: Notify,
}

#[derive(Default)]
struct State {
    urls: Arc<[String]>,
    last_id: u64,
    bindings: BTreeMap<u64, BoundQueue>,
    /// The bindings that have not received the current list.
    outdated: BTreeSet<u64>,
}

#[derive(Clone, Debug)]
struct BoundQueue {
    vhost: Arc<str>,
    name: Arc<str>,
}

impl FailoverExchange {
    /// Returns `None` for a single broker, which has no failover exchange.
    pub fn new(broker: &Arc<Broker>) -> Option<Arc<FailoverExchange>> {
        broker.is_node().then(|| {
            let broker = Arc::clone(broker);
            Arc::new(FailoverExchange { broker, state: Mutex::default(), has_new_bindings: Notify::new() })
        })
    }

    /// Advertises this node with the ports that it has opened. Updates are sent until the result is dropped.
    pub fn start(self: Arc<Self>, config: &Config, listeners: Listeners) -> JoinSet<()> {
        let mut task = JoinSet::new();
        if let (Some(cluster), Some(node)) = (&config.cluster, self.broker.node()) {
            let addresses = node.node_addresses();
            let own = advertised::own_addresses(cluster, listeners);
            let hosts = Hosts::new(&own, cluster.peers.len());
            node.advertise(own);
            task.spawn(self.send_updates(addresses, hosts));
        }
        task
    }

    async fn send_updates(self: Arc<Self>, mut addresses: watch::Receiver<NodeAddresses>, mut hosts: Hosts) {
        addresses.mark_changed();
        loop {
            tokio::select! {
                biased;
                Ok(()) = addresses.changed() => self.set_urls(hosts.update(&addresses.borrow_and_update())),
                () = self.has_new_bindings.notified() => {}
            }
            while let Some((queue, urls)) = self.next_outdated() {
                let (message, now) = (update_message(&queue.name, &urls), self.broker.clock().now());
                self.broker.publish_own(&queue.vhost, &message, Some(UPDATE_TIME_TO_LIVE), now);
                // Thousands of clients may be bound.
                tokio::task::consume_budget().await;
            }
        }
    }

    fn set_urls(&self, urls: Vec<String>) {
        let mut state = self.state.lock();
        if *state.urls != urls {
            state.urls = urls.into();
            state.outdated = state.bindings.keys().copied().collect();
        }
    }

    /// Returns the next queue that needs the list. An empty list is never sent, because clients would replace
    /// their own addresses with it.
    fn next_outdated(&self) -> Option<(BoundQueue, Arc<[String]>)> {
        let mut state = self.state.lock();
        if state.urls.is_empty() {
            return None;
        }
        let id = state.outdated.pop_first()?;
        Some((state.bindings[&id].clone(), Arc::clone(&state.urls)))
    }
}

impl fmt::Debug for FailoverExchange {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("FailoverExchange").finish_non_exhaustive()
    }
}

impl Failover for FailoverExchange {
    fn known_hosts(&self) -> Arc<[String]> {
        Arc::clone(&self.state.lock().urls)
    }

    fn bind(self: Arc<Self>, vhost: &str, queue: &str) -> Box<dyn FailoverBinding> {
        let queue = BoundQueue { vhost: vhost.into(), name: queue.into() };
        let mut state = self.state.lock();
        state.last_id += 1;
        let id = state.last_id;
        state.bindings.insert(id, queue.clone());
        state.outdated.insert(id);
        drop(state);
        self.has_new_bindings.notify_one();
        Box::new(Binding { exchange: self, id, queue })
    }
}

#[derive(Debug)]
struct Binding {
    exchange: Arc<FailoverExchange>,
    id: u64,
    queue: BoundQueue,
}

impl FailoverBinding for Binding {
    fn has_queue(&self) -> bool {
        self.exchange.broker.would_reach(&self.queue.vhost, "", &self.queue.name)
    }
}

impl Drop for Binding {
    fn drop(&mut self) {
        let mut state = self.exchange.state.lock();
        state.bindings.remove(&self.id);
        state.outdated.remove(&self.id);
    }
}
