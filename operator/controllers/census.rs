//! Derives metrics from the cached status of all resources.

use crate::context::Guarded;
use crate::controllers::broker_cluster::availability;
use crate::controllers::common::Watched;
use crate::controllers::declared::kind::Declared;
use crate::crd::{Backup, BrokerCluster};
use crate::metrics::Metrics;
use crate::status;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Resource, ResourceExt};
use prometheus::IntGaugeVec;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often the metrics are updated.
const INTERVAL: Duration = Duration::from_secs(5);
/// The most degraded or waiting resources of one kind that get a series of their own. BrokerClusters have no limit.
const MAX_NAMED: usize = 100;

/// Updates some of the metrics.
pub type Count = Box<dyn FnMut(&Metrics) + Send>;

/// Updates the metrics for as long as it is polled.
pub async fn run(metrics: &Metrics, mut counts: Vec<Count>) {
    loop {
        counts.iter_mut().for_each(|count| count(metrics));
        tokio::time::sleep(INTERVAL).await;
    }
}

/// The series that one count has written to a gauge, by their labels.
#[derive(Default)]
struct Series(BTreeMap<Vec<String>, i64>);

impl Series {
    /// Writes these series, and removes the previous ones that are not among them.
    fn replace(&mut self, gauge: &IntGaugeVec, series: impl Iterator<Item = (Vec<String>, i64)>) {
        let previous = std::mem::replace(&mut self.0, series.collect());
        for (labels, value) in &self.0 {
            gauge.with_label_values(labels).set(*value);
        }
        for labels in previous.keys().filter(|labels| !self.0.contains_key(*labels)) {
            gauge.remove_label_values(labels).ok();
        }
    }

    /// Replaces the series by those of the `limit` resources with the earliest times.
    fn name_oldest(
        &mut self,
        gauge: &IntGaugeVec,
        limit: usize,
        resources: impl Iterator<Item = (impl Ord, Vec<String>)>,
    ) {
        let oldest = BTreeSet::from_iter(resources).into_iter().take(limit);
        self.replace(gauge, oldest.map(|(_, labels)| (labels, 1)));
    }
}

/// Counts the resources of a kind whose objects exist in a broker.
pub fn declared<K: Declared>(store: Store<Guarded<K>>, clusters: &Store<Guarded<BrokerCluster>>) -> Count {
    let known = clusters.clone();
    all([
        missing_clusters(store.clone(), clusters.clone()),
        // A missing cluster is one incident, however many resources wait for it.
        waiting(store.clone(), move |object: &K| {
            Some(&object.declared_status().filter(|_| has_cluster(object, &known))?.conditions)
        }),
        states(store, MAX_NAMED, |object| Some(&object.declared_status()?.conditions)),
    ])
}

fn has_cluster<K: Declared>(object: &K, clusters: &Store<Guarded<BrokerCluster>>) -> bool {
    let (namespace, name) = object.cluster();
    clusters.get(&ObjectRef::new(name).within(namespace)).is_some()
}

/// The condition of a wait that may never end. Other waits follow from the state of the cluster, which has its own alerts.
fn open_wait(conditions: &[Condition]) -> Option<&Condition> {
    let progressing = conditions.iter().find(|it| it.type_ == "Progressing" && it.status == "True");
    progressing.filter(|it| matches!(&*it.reason, "Missing" | "LoginRefused"))
}

/// Counts the resources that wait for each BrokerCluster that does not exist.
fn missing_clusters<K: Declared>(store: Store<Guarded<K>>, clusters: Store<Guarded<BrokerCluster>>) -> Count {
    let mut series = Series::default();
    Box::new(move |metrics| {
        let mut counts = BTreeMap::<Vec<String>, i64>::new();
        for object in store.state().iter().filter_map(|it| it.0.as_ref().ok()) {
            let waits = object.declared_status().is_some_and(|it| open_wait(&it.conditions).is_some());
            if waits && !has_cluster(object, &clusters) {
                let (namespace, name) = object.cluster();
                *counts.entry(vec![K::kind(&()).into_owned(), namespace.into(), name.into()]).or_default() +=
                    1;
            }
        }
        series.replace(&metrics.cluster_missing, counts.into_iter().take(MAX_NAMED));
    })
}

/// Names the resources that have waited for the longest time.
fn waiting<K: Watched>(
    store: Store<Guarded<K>>,
    conditions: impl Fn(&K) -> Option<&Vec<Condition>> + Send + 'static,
) -> Count {
    let mut series = Series::default();
    Box::new(move |metrics| {
        let describe = |object: &K| {
            let wait = open_wait(conditions(object)?)?;
            let labels =
                vec![K::kind(&()).into_owned(), object.namespace()?, object.name_any(), wait.reason.clone()];
            Some((wait.last_transition_time.0, labels))
        };
        let found = store.state().into_iter().filter_map(|it| describe(it.0.as_ref().ok()?));
        series.name_oldest(&metrics.waiting, MAX_NAMED, found);
    })
}

/// Counts the BrokerClusters, and describes the incidents that their brokers cannot report.
pub fn clusters(store: Store<Guarded<BrokerCluster>>) -> Count {
    all([
        per_resource(
            store.clone(),
            |metrics| &metrics.cluster_down,
            |it| Some(availability::is_down(&it.status.as_ref()?.conditions).into()),
        ),
        per_resource(
            store.clone(),
            |metrics| &metrics.cluster_memory_kill,
            |it| Some(it.status.as_ref()?.last_memory_kill.as_ref()?.at.0.as_second()),
        ),
        waiting(store.clone(), |cluster: &BrokerCluster| Some(&cluster.status.as_ref()?.conditions)),
        states(store, usize::MAX, |cluster| Some(&cluster.status.as_ref()?.conditions)),
    ])
}

/// Counts the Backups, and describes the last backup of each.
pub fn backups(store: Store<Guarded<Backup>>) -> Count {
    all([
        per_resource(
            store.clone(),
            |metrics| &metrics.backup_failed,
            |it| Some(status::is_degraded(&it.status.as_ref()?.conditions).into()),
        ),
        per_resource(
            store.clone(),
            |metrics| &metrics.backup_time,
            |it| Some(it.status.as_ref()?.last_backup.as_ref()?.started_at.0.as_second()),
        ),
        per_resource(
            store.clone(),
            |metrics| &metrics.backup_bytes,
            |it| Some(it.status.as_ref()?.last_backup.as_ref()?.bytes),
        ),
        waiting(store.clone(), |backup: &Backup| Some(&backup.status.as_ref()?.conditions)),
        states(store, MAX_NAMED, |backup| Some(&backup.status.as_ref()?.conditions)),
    ])
}

fn all<const N: usize>(mut counts: [Count; N]) -> Count {
    Box::new(move |metrics| counts.iter_mut().for_each(|count| count(metrics)))
}

/// Gives each resource that has a value a series with its namespace and name.
fn per_resource<K: Watched>(
    store: Store<Guarded<K>>,
    gauge: fn(&Metrics) -> &IntGaugeVec,
    value: fn(&K) -> Option<i64>,
) -> Count {
    let mut series = Series::default();
    Box::new(move |metrics| {
        let sample = |it: &K| Some((vec![it.namespace()?, it.name_any()], value(it)?));
        series.replace(gauge(metrics), store.state().iter().filter_map(|it| sample(it.0.as_ref().ok()?)));
    })
}

/// Counts the resources in each state, and names those that have been degraded for the longest time.
fn states<K: Watched>(
    store: Store<Guarded<K>>,
    max_named: usize,
    conditions: fn(&K) -> Option<&Vec<Condition>>,
) -> Count {
    let mut series = Series::default();
    Box::new(move |metrics| {
        count_states(metrics, &store, conditions);
        let describe = |object: &Guarded<K>| {
            let (since, reason) = match &object.0 {
                Ok(object) => status::degraded(conditions(object)?)
                    .map(|it| (Some(it.last_transition_time.0), it.reason.clone()))?,
                Err(_) => (None, "InvalidSpec".into()),
            };
            Some((since, vec![K::kind(&()).into_owned(), object.namespace()?, object.name_any(), reason]))
        };
        series.name_oldest(&metrics.degraded, max_named, store.state().iter().filter_map(|it| describe(it)));
    })
}

fn count_states<K: Watched>(
    metrics: &Metrics,
    store: &Store<Guarded<K>>,
    conditions: fn(&K) -> Option<&Vec<Condition>>,
) {
    let generation = |object: &Guarded<K>| object.meta().generation.unwrap_or_default();
    let state = |object: &Guarded<K>| match object.0.as_ref().map(conditions) {
        Err(_) => "degraded",
        Ok(Some(conditions)) if status::is_degraded(conditions) => "degraded",
        Ok(Some(conditions)) if status::is_known(conditions, generation(object)) => {
            if status::is_ready(conditions, generation(object)) { "ready" } else { "stopped" }
        }
        Ok(_) => "progressing",
    };
    let states: Vec<&str> = store.state().iter().map(|object| state(object)).collect();
    for name in ["ready", "progressing", "degraded", "stopped"] {
        let count = states.iter().filter(|state| **state == name).count();
        metrics
            .resources
            .with_label_values(&[&*K::kind(&()), name])
            .set(i64::try_from(count).unwrap_or(i64::MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::Queue;
    use crate::error::Error;
    use crate::status::Health;
    use k8s_openapi::jiff::Timestamp;
    use kube::runtime::{reflector, watcher};
    use serde_json::json;

    fn degraded_since(second: i64) -> Guarded<Queue> {
        queue(&Health::degraded("Differs", String::new()), second)
    }

    fn queue(health: &Health, second: i64) -> Guarded<Queue> {
        let conditions = status::conditions(&[], health, 1, Timestamp::from_second(second).unwrap());
        let queue = json!({
            "metadata": { "name": format!("q{second}"), "namespace": "shop" },
            "spec": { "clusterRef": { "name": "broker" } },
            "status": { "conditions": conditions },
        });
        serde_json::from_value(queue).unwrap()
    }

    #[test]
    fn a_waiting_resource_is_named_unless_its_cluster_is_missing() {
        let ((store, mut queues), (known, mut clusters)) = (reflector::store(), reflector::store());
        let (mut count, metrics) = (declared::<Queue>(store, &known), Metrics::new().unwrap());
        let mut series = || {
            count(&metrics);
            let text = metrics.text().unwrap();
            let missing = r#"cluster_missing{kind="Queue",resource="broker",resource_namespace="shop"} 1"#;
            (text.matches("resource_waiting{").count(), text.contains(missing))
        };
        for (second, error) in [(0, Error::Missing(String::new())), (1, Error::Waiting(String::new()))] {
            queues.apply_watcher_event(&watcher::Event::Apply(queue(&Health::from(&error), second)));
        }
        assert_eq!(series(), (0, true));
        let cluster = json!({ "metadata": { "name": "broker", "namespace": "shop" }, "spec": {} });
        clusters.apply_watcher_event(&watcher::Event::Apply(serde_json::from_value(cluster).unwrap()));
        assert_eq!(series(), (1, false));
        queues.apply_watcher_event(&watcher::Event::Apply(queue(&Health::ready(""), 0)));
        assert_eq!(series(), (0, false));
    }

    #[test]
    fn the_oldest_degraded_resources_are_named_until_they_are_gone() {
        let ((store, mut writer), metrics) = (reflector::store(), Metrics::new().unwrap());
        let mut count = declared::<Queue>(store, &reflector::store().0);
        let mut named = || {
            count(&metrics);
            let text = metrics.text().unwrap();
            (text.matches("reason=\"Differs\"").count(), text.contains("\"q0\""), text.contains("\"q100\""))
        };
        for second in 0..150 {
            writer.apply_watcher_event(&watcher::Event::Apply(degraded_since(second)));
        }
        assert_eq!(named(), (MAX_NAMED, true, false));
        writer.apply_watcher_event(&watcher::Event::Delete(degraded_since(0)));
        assert_eq!(named(), (MAX_NAMED, false, true));
    }
}
