//! The members of a queue. Lists of queues are the longest and are asked for most, so no tree is made for them.

use super::object::Object;
use super::rates::Figures;
use crate::api::pages::Statistics;
use crate::api::policies;
use crate::{AppState, cluster, to_json};
use fairlead_engine::administration::PolicyReport;
use fairlead_engine::report::{ConsumerReport, QueueReport};
use fairlead_kernel::settings::QueueKind;
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A virtual host, and a name in it.
type Key = (Arc<str>, Arc<str>);

/// Writes queues, with what was looked up once for all of them.
pub(crate) struct QueueWriter<'a> {
    node: &'a str,
    /// Whether each of the other nodes is up.
    others: BTreeMap<String, bool>,
    statistics: Statistics,
    /// The definitions of policies.
    policies: HashMap<Key, Value>,
    operator_policies: HashMap<Key, Value>,
    consumers: HashMap<Key, Vec<ConsumerReport>>,
}

impl<'a> QueueWriter<'a> {
    pub(crate) fn new(state: &'a AppState, statistics: Statistics) -> Self {
        let mut consumers: HashMap<Key, Vec<_>> = HashMap::new();
        for consumer in state.source.consumers() {
            let key = (Arc::clone(&consumer.vhost), Arc::clone(&consumer.queue));
            consumers.entry(key).or_insert_with(|| Vec::with_capacity(1)).push(consumer);
        }
        QueueWriter {
            node: &state.options.node,
            others: cluster::other_nodes(state),
            statistics,
            policies: definitions(state.administration.policies()),
            operator_policies: definitions(state.administration.operator_policies()),
            consumers,
        }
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
        let other = queue.node.as_deref().map(cluster::full_name);
        let node = other.as_deref().unwrap_or(self.node);
        let is_up = other.is_none() || self.others.get(node) == Some(&true);
        object.put("name", &*queue.name);
        object.put("vhost", &*queue.vhost);
        object.put("node", node);
        object.put("type", to_json::queue_type(settings.kind));
        object.put("state", if is_up { "running" } else { "down" });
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
        object.put("operator_policy", queue.operator_policy.as_deref());
        object.object("effective_policy_definition", |definition| self.put_definition(definition, queue));
        if settings.kind == QueueKind::Quorum {
            object.put("leader", node);
            object.put("members", [node]);
            object.put("online", is_up.then_some(node).as_slice());
        }
    }

    /// Writes the keys of both policies. Where both have one, it is a number, and the lower one counts.
    fn put_definition(&self, object: &mut Object<'_>, queue: &QueueReport) {
        let [regular, upper] =
            [(&self.policies, &queue.policy), (&self.operator_policies, &queue.operator_policy)].map(
                |(all, name)| {
                    name.clone()
                        .and_then(|name| all.get(&(Arc::clone(&queue.vhost), name)))
                        .unwrap_or(&Value::Null)
                },
            );
        // A limit of -1 is none.
        let bound = |value: &Value| value.as_u64().unwrap_or(u64::MAX);
        for (key, value) in regular.as_object().into_iter().flatten() {
            object.member(key, upper.get(key).filter(|limit| bound(limit) < bound(value)).unwrap_or(value));
        }
        let others = upper.as_object().into_iter().flatten().filter(|(key, _)| regular.get(key).is_none());
        others.for_each(|(key, value)| object.member(key, value));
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
        object.put("message_bytes_persistent", queue.bytes.saturating_sub(queue.unstored_bytes));
        object.put("messages_dlx", queue.leaving);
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

fn definitions(policies: Vec<PolicyReport>) -> HashMap<Key, Value> {
    let entry = |report: PolicyReport| {
        let definition = policies::policy(&report)["definition"].take();
        ((report.vhost, report.definition.name.into()), definition)
    };
    policies.into_iter().map(entry).collect()
}
