//! The members of a queue. Lists of queues are the longest and are asked for most, so no tree is made for them.

use super::object::Object;
use super::rates::Figures;
use crate::api::pages::Statistics;
use crate::api::policies;
use crate::{AppState, to_json};
use fairlead_engine::report::{ConsumerReport, QueueReport};
use fairlead_kernel::settings::QueueKind;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;

/// A virtual host, and a name in it.
type Key = (Arc<str>, Arc<str>);

/// Writes queues, with what was looked up once for all of them.
pub(crate) struct QueueWriter<'a> {
    node: &'a str,
    statistics: Statistics,
    /// The definitions of policies.
    policies: HashMap<Key, Value>,
    consumers: HashMap<Key, Vec<ConsumerReport>>,
}

impl<'a> QueueWriter<'a> {
    pub(crate) fn new(state: &'a AppState, statistics: Statistics) -> Self {
        let policies = state.administration.policies().into_iter().map(|report| {
            let definition = policies::policy(&report)["definition"].take();
            ((report.vhost, report.definition.name.into()), definition)
        });
        let mut consumers: HashMap<Key, Vec<_>> = HashMap::new();
        for consumer in state.source.consumers() {
            let key = (Arc::clone(&consumer.vhost), Arc::clone(&consumer.queue));
            consumers.entry(key).or_insert_with(|| Vec::with_capacity(1)).push(consumer);
        }
        QueueWriter { node: &state.options.node, statistics, policies: policies.collect(), consumers }
    }

    fn consumers(&self, queue: &QueueReport) -> &[ConsumerReport] {
        self.consumers.get(&(Arc::clone(&queue.vhost), Arc::clone(&queue.name))).map_or(&[], Vec::as_slice)
    }

    /// Writes what lists have of a queue.
    pub(crate) fn put(&self, object: &mut Object<'_>, queue: &QueueReport) {
        self.put_settings(object, queue);
        match self.statistics {
            Statistics::Nothing => {}
            Statistics::Lengths => {
                object.put("messages", queue.ready + queue.unacknowledged);
                object.put("messages_ready", queue.ready);
                object.put("messages_unacknowledged", queue.unacknowledged);
            }
            Statistics::All => self.put_figures(object, queue),
        }
    }

    /// Writes the consumers of a queue.
    pub(crate) fn put_consumers(&self, object: &mut Object<'_>, queue: &QueueReport) {
        let consumers = self.consumers(queue).iter().map(|one| to_json::consumer(one, self.node));
        object.member("consumer_details", &consumers.collect());
    }

    fn put_settings(&self, object: &mut Object<'_>, queue: &QueueReport) {
        let settings = &queue.settings;
        object.put("name", &*queue.name);
        object.put("vhost", &*queue.vhost);
        object.put("node", self.node);
        object.put("type", to_json::queue_type(settings.kind));
        object.put("state", "running");
        object.put("durable", settings.durable);
        object.put("auto_delete", settings.auto_delete);
        object.put("exclusive", settings.exclusive.is_some());
        object.put("owner_pid_details", queue.owner.as_ref().map(|name| json!({ "name": name })));
        object.object("arguments", |arguments| {
            settings
                .arguments
                .iter()
                .for_each(|one| arguments.member(&one.name, &to_json::value(&one.value)));
        });
        object.put("policy", queue.policy.as_deref());
        object.object("effective_policy_definition", |definition| {
            let key = queue.policy.clone().map(|name| (Arc::clone(&queue.vhost), name));
            if let Some(found) = key.and_then(|key| self.policies.get(&key)) {
                definition.members(found);
            }
        });
        if settings.kind == QueueKind::Quorum {
            object.put("leader", self.node);
            object.put("members", [self.node]);
            object.put("online", [self.node]);
        }
    }

    fn put_figures(&self, object: &mut Object<'_>, queue: &QueueReport) {
        let now = [
            queue.ready,
            queue.unacknowledged,
            queue.published,
            queue.delivered,
            queue.to_acknowledge,
            queue.acknowledged,
            queue.redelivered,
        ];
        let figures = Figures::new(now, &queue.history);
        figures.put_lengths(object);
        object.put("message_bytes", queue.bytes);
        object.put("message_bytes_ready", queue.ready_bytes);
        object.put("message_bytes_unacknowledged", queue.bytes.saturating_sub(queue.ready_bytes));
        object.put("memory", queue.memory);
        object.put("consumers", queue.consumers);
        let active = self.consumers(queue).iter().find(|one| one.active).map(|one| &one.settings);
        object.put("exclusive_consumer_tag", active.filter(|one| one.exclusive).map(|one| &one.tag));
        let single = active.filter(|_| queue.settings.single_active_consumer);
        object.put("single_active_consumer_tag", single.map(|one| &one.tag));
        object.object("message_stats", |stats| {
            figures.put_counts(stats);
            stats.put("refused", queue.refused);
            stats.put("expired", queue.expired);
            stats.put("displaced", queue.displaced);
            stats.put("exhausted", queue.exhausted);
            stats.put("dead_lettered", queue.dead_lettered);
        });
    }
}
