//! Periodically publishes heartbeats and the state of all objects to the queues that are bound for them.
//!
//! For each class with a bound queue, the agent scans all objects. It publishes the objects that have changed
//! or were deleted since the last publication, with a limited number of objects per message. A newly bound
//! queue triggers the publication of all objects. The published state is remembered only while a queue is
//! bound for the class.

use super::encode::{ListWriter, map_body};
use super::message::{LIST, MAP, Outgoing};
use super::objects::Object;
use super::queries::{PAGE, write_about};
use super::schema::{Class, SCHEMA};
use super::{Agent, TOPIC_EXCHANGE};
use fairlead_engine::counters::Counter;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// An object, as it was last published.
struct Known {
    /// A hash of the object's values.
    digest: u64,
    /// The object itself, which is published once more when it is gone.
    object: Object,
}

/// Publishes heartbeats and objects for as long as it is polled.
pub struct Publications {
    agent: Arc<Agent>,
    /// Published objects by class, then by key.
    known: BTreeMap<&'static str, BTreeMap<String, Known>>,
}

impl Publications {
    /// Publishes in the name of this agent.
    pub fn new(agent: Arc<Agent>) -> Publications {
        Publications { agent, known: BTreeMap::new() }
    }

    /// Publishes at each interval. If the interval is zero, nothing is published.
    pub async fn run(mut self) {
        let interval = self.agent.node.publish_interval;
        while !interval.is_zero() {
            tokio::time::sleep(interval).await;
            self.agent.heartbeat();
            // This comes before the check who is bound, so a queue that is bound meanwhile counts as new in
            // the next round.
            let new_subscribers = self.agent.new_subscribers.swap(false, Ordering::AcqRel);
            for class in &SCHEMA.classes {
                self.publish(class, new_subscribers).await;
            }
        }
    }

    async fn publish(&mut self, class: &'static Class, new_subscribers: bool) {
        let agent = Arc::clone(&self.agent);
        let mut gone = self.known.remove(class.name).unwrap_or_default();
        let key = format!("agent.ind.data.org_apache_qpid_broker.{}.{}", class.name, agent.name_in_keys());
        if !agent.broker.would_reach(&agent.vhost, TOPIC_EXCHANGE, &key) {
            return;
        }
        let mut page = Page { agent: &agent, key, list: ListWriter::default(), objects: 0 };
        let mut known = BTreeMap::new();
        for object in agent.objects(class.name, None).await {
            let values = map_body(|map| object.write(&agent, map));
            let digest = digest(&values);
            let told = gone.remove(&object.key).is_some_and(|known| known.digest == digest);
            if new_subscribers || !told {
                page.add(&object, &values, 0).await;
            }
            known.insert(object.key.clone(), Known { digest, object });
        }
        let now = agent.now().0;
        for Known { object, .. } in gone.into_values() {
            page.add(&object, &map_body(|map| object.write(&agent, map)), now).await;
        }
        page.send();
        self.known.insert(class.name, known);
    }
}

fn digest(values: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(values);
    hasher.finish()
}

/// A message with objects of one class.
struct Page<'a> {
    agent: &'a Agent,
    key: String,
    list: ListWriter,
    objects: usize,
}

impl Page<'_> {
    /// Adds an object and sends the message if it is full. `deleted` is the time of deletion, or 0 if the
    /// object still exists.
    async fn add(&mut self, object: &Object, values: &[u8], deleted: u64) {
        let now = self.agent.now().0;
        self.list.map(|map| {
            map.written_map("_values", values);
            write_about(object, (now, deleted), map);
        });
        self.objects += 1;
        if self.objects == PAGE {
            self.send();
            // Publishing many objects must not block the thread.
            tokio::task::yield_now().await;
        }
    }

    /// Sends the collected objects.
    fn send(&mut self) {
        let objects = std::mem::take(&mut self.objects);
        if objects == 0 {
            return;
        }
        self.agent.broker.counters().add(Counter::ManagementObjects, objects as u64);
        self.agent.send(Outgoing {
            exchange: TOPIC_EXCHANGE,
            key: &self.key,
            opcode: "_data_indication",
            agent: &self.agent.name,
            method: "indication",
            content: Some("_data"),
            content_type: LIST,
            body: std::mem::take(&mut self.list).finish(),
            ..Outgoing::default()
        });
    }
}

impl Agent {
    /// Publishes a heartbeat.
    fn heartbeat(&self) {
        let key = format!("agent.ind.heartbeat.{}", self.name_in_keys());
        if !self.broker.would_reach(&self.vhost, TOPIC_EXCHANGE, &key) {
            return;
        }
        self.send(Outgoing {
            exchange: TOPIC_EXCHANGE,
            key: &key,
            opcode: "_agent_heartbeat_indication",
            agent: &self.name,
            method: "indication",
            content_type: MAP,
            body: self.about_itself(),
            ..Outgoing::default()
        });
    }
}
