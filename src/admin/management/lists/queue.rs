//! Builds the response type of a queue. Queue lists are the longest and the most requested, so policies and consumers
//! are looked up once per request, and a typical queue needs no allocation.

use super::queue_selection::Row;
use super::rates::{Figures, Kind, Sampling};
use crate::api::pages::Statistics;
use crate::findings::{Published, QueueFinding};
use crate::model::clients::Owner;
use crate::model::policies::PolicyDefinition;
use crate::model::topology::{Queue, QueueArguments};
use crate::{AppState, cluster};
use fairlead_engine::administration::PolicyReport;
use fairlead_engine::cluster::GroupReport;
use fairlead_engine::report::{ConsumerReport, QueueReport};
use fairlead_kernel::settings::{QueueKind, Role};
use std::cell::OnceCell;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A virtual host, and a name in it.
type Key = (Arc<str>, Arc<str>);

/// The fields of a queue that say where it is.
#[derive(Clone)]
struct Location {
    node: Arc<str>,
    is_up: bool,
    leader: Option<Option<Arc<str>>>,
    members: Option<Vec<Arc<str>>>,
    online: Option<Vec<Arc<str>>>,
}

impl Location {
    fn of_group(group: &GroupReport) -> Location {
        let name = |node: &str| Arc::from(cluster::full_name(node));
        let replicas = || group.replicas.iter();
        Location {
            node: name(group.leader.as_ref().unwrap_or(&group.preferred)),
            is_up: group.leader.is_some(),
            leader: Some(group.leader.as_deref().map(name)),
            members: Some(replicas().map(|it| name(&it.node)).collect()),
            online: Some(replicas().filter(|it| it.online).map(|it| name(&it.node)).collect()),
        }
    }
}

/// The data that all queues of a response share.
pub(crate) struct QueueBuilder<'a> {
    state: &'a AppState,
    findings: &'a Published,
    /// Whether each of the other nodes is up.
    others: BTreeMap<String, bool>,
    groups: BTreeMap<u8, Location>,
    statistics: Statistics,
    policies: HashMap<Key, PolicyDefinition>,
    operator_policies: HashMap<Key, PolicyDefinition>,
    no_policy: PolicyDefinition,
    /// The active consumers that are alone in being served by their queues.
    sole_consumers: OnceCell<HashMap<Key, ConsumerReport>>,
}

impl<'a> QueueBuilder<'a> {
    pub(crate) fn new(state: &'a AppState, statistics: Statistics, findings: &'a Published) -> Self {
        QueueBuilder {
            state,
            findings,
            others: cluster::other_nodes(state),
            groups: cluster::groups(state)
                .iter()
                .map(|group| (group.id, Location::of_group(group)))
                .collect(),
            statistics,
            policies: definitions(state.administration.policies()),
            operator_policies: definitions(state.administration.operator_policies()),
            no_policy: PolicyDefinition::default(),
            sole_consumers: OnceCell::new(),
        }
    }

    fn sole_consumer(&self, queue: &QueueReport) -> Option<&ConsumerReport> {
        let find = || {
            let consumers = self.state.source.consumers_where(|it, _| it.is_served_alone()).into_iter();
            consumers.map(|it| ((Arc::clone(&it.vhost), Arc::clone(&it.queue)), it)).collect()
        };
        let all = (queue.consumers > 0).then(|| self.sole_consumers.get_or_init(find))?;
        all.get(&(Arc::clone(&queue.vhost), Arc::clone(&queue.name)))
    }

    /// A queue as an item of a list.
    pub(crate) fn queue(&self, row: Row<'_>, sampling: &Sampling) -> Queue {
        let report = &self.state.source.indexed_queue(row.queue);
        let mut queue = self.settings(row, report);
        match self.statistics {
            Statistics::Nothing => {}
            Statistics::Lengths => {
                queue.messages = Some(report.ready + report.unacknowledged);
                queue.messages_ready = Some(report.ready);
                queue.messages_unacknowledged = Some(report.unacknowledged);
            }
            Statistics::All => {
                self.add_statistics(&mut queue, report, sampling);
                queue.oldest_ready_since = Some(report.stream.map_or_else(
                    || row.queue.oldest_ready_since(),
                    |it| it.oldest.map(|time| time.0 / 1_000_000),
                ));
            }
        }
        queue
    }

    fn location(&self, report: &QueueReport) -> Location {
        if let Some(location) = report.group.and_then(|group| self.groups.get(&group)) {
            return location.clone();
        }
        let node = report
            .node
            .as_deref()
            .map_or_else(|| Arc::clone(&self.state.options.node), |it| cluster::full_name(it).into());
        let is_up = report.node.is_none() || self.others.get(&*node) == Some(&true);
        // A quorum queue or a stream that is not replicated has its owner node as the only member.
        let only = (report.settings.kind != QueueKind::Classic).then(|| Arc::clone(&node));
        Location {
            node,
            is_up,
            members: only.clone().map(|node| vec![node]),
            online: only.clone().map(|node| if is_up { vec![node] } else { Vec::new() }),
            leader: only.map(Some),
        }
    }

    fn settings(&self, row: Row<'_>, report: &QueueReport) -> Queue {
        let settings = &report.settings;
        let Location { node, is_up, leader, members, online } = self.location(report);
        Queue {
            name: Arc::clone(&report.name),
            vhost: Arc::clone(&report.vhost),
            node,
            group: report.group,
            kind: settings.kind.into(),
            state: match (is_up, settings.is_paused) {
                (false, _) => "down",
                (true, true) => "paused",
                (true, false) => "running",
            },
            durable: settings.durable,
            auto_delete: settings.auto_delete,
            exclusive: settings.exclusive.is_some(),
            owner_pid_details: report.owner.clone().map(|name| Owner { name, ..Owner::default() }),
            arguments: QueueArguments(Arc::clone(settings)),
            rabbitmq_4_quorum_defaults: settings.default_delivery_limit().map(|_| true),
            policy: report.policy.clone(),
            operator_policy: report.operator_policy.clone(),
            effective_policy_definition: self.effective_definition(report),
            members,
            online,
            leader,
            messages: None,
            messages_details: None,
            messages_ready: None,
            messages_ready_details: None,
            messages_unacknowledged: None,
            messages_unacknowledged_details: None,
            message_bytes: None,
            message_bytes_ready: None,
            message_bytes_unacknowledged: None,
            message_bytes_persistent: None,
            messages_dlx: None,
            messages_delayed: None,
            next_delivery_at: None,
            first_offset: None,
            next_offset: None,
            delayed_exchange: settings.delayed_exchange().map(str::to_owned),
            reserved_for: settings.reservation.map(Into::into),
            memory: None,
            consumers: None,
            exclusive_consumer_tag: None,
            single_active_consumer_tag: None,
            message_stats: None,
            consumer_details: None,
            finding: row.findings(self.findings).next().map(QueueFinding::new),
            dead_letter_sources: row.index.dead_letter_sources(row.queue).to_vec(),
            oldest_ready_since: None,
            effective_settings: None,
            ignored_settings: Vec::new(),
            recent_publishers: None,
        }
    }

    fn effective_definition(&self, report: &QueueReport) -> PolicyDefinition {
        let key = |name: &Arc<str>| (Arc::clone(&report.vhost), Arc::clone(name));
        let regular = report.policy.as_ref().and_then(|name| self.policies.get(&key(name)));
        let operator =
            report.operator_policy.as_ref().and_then(|name| self.operator_policies.get(&key(name)));
        let combined = match (regular, operator) {
            (Some(regular), Some(operator)) => regular.capped_by(operator),
            _ => regular.or(operator).unwrap_or(&self.no_policy).clone(),
        };
        combined.for_role(Role::of(&report.name, &report.settings))
    }

    fn add_statistics(&self, queue: &mut Queue, report: &QueueReport, sampling: &Sampling) {
        let now = [
            report.ready,
            report.unacknowledged,
            report.published,
            report.delivered,
            report.to_acknowledge,
            report.acknowledged,
            report.redelivered,
        ];
        let figures = Figures::new(sampling, now, &report.history);
        (queue.messages, queue.messages_details) = figures.optional(Kind::Lengths, &[0, 1]);
        (queue.messages_ready, queue.messages_ready_details) = figures.optional(Kind::Lengths, &[0]);
        (queue.messages_unacknowledged, queue.messages_unacknowledged_details) =
            figures.optional(Kind::Lengths, &[1]);
        queue.message_bytes = Some(report.bytes);
        queue.message_bytes_ready = Some(report.ready_bytes);
        queue.message_bytes_unacknowledged = Some(report.bytes.saturating_sub(report.ready_bytes));
        queue.message_bytes_persistent = Some(report.bytes.saturating_sub(report.unstored_bytes));
        queue.messages_dlx = Some(report.leaving);
        queue.messages_delayed = Some(report.delayed);
        queue.next_delivery_at = Some(report.next_due);
        (queue.first_offset, queue.next_offset) =
            report.stream.map(|it| (it.first_offset, it.next_offset)).unzip();
        queue.memory = Some(report.memory);
        queue.consumers = Some(report.consumers);
        let active = self.sole_consumer(report).map(|one| &one.settings);
        queue.exclusive_consumer_tag = Some(active.filter(|one| one.exclusive).map(|one| one.tag.clone()));
        let single = active.filter(|_| report.settings.single_active_consumer);
        queue.single_active_consumer_tag = Some(single.map(|one| one.tag.clone()));
        let stats = queue.message_stats.insert(figures.message_stats());
        stats.refused = Some(report.refused);
        stats.expired = Some(report.expired);
        stats.displaced = Some(report.displaced);
        stats.exhausted = Some(report.exhausted);
        stats.dead_lettered = Some(report.dead_lettered);
        stats.duplicates = Some(report.duplicates);
        stats.suspected_retries = Some(report.duplicates_of_held);
        stats.timed_out = Some(report.timed_out);
        stats.ack_ignored = Some(report.ignored_acknowledgements);
    }
}

fn definitions(policies: Vec<PolicyReport>) -> HashMap<Key, PolicyDefinition> {
    let entry = |report: PolicyReport| {
        let definition = PolicyDefinition::new(&report.definition);
        ((report.vhost, report.definition.name.into()), definition)
    };
    policies.into_iter().map(entry).collect()
}
