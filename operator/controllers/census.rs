//! Derives metrics from the cached status of all resources.

use super::declared::Declared;
use super::watched::Watched;
use crate::context::Guarded;
use crate::crd::{Backup, BrokerCluster};
use crate::metrics::Metrics;
use crate::status;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::runtime::reflector::Store;
use kube::{Resource, ResourceExt};
use std::collections::BTreeSet;
use std::time::Duration;

/// How often the metrics are updated.
const INTERVAL: Duration = Duration::from_secs(5);

/// Updates some of the metrics.
pub type Count = Box<dyn FnMut(&Metrics) + Send>;

/// Updates the metrics for as long as it is polled.
pub async fn run(metrics: &Metrics, mut counts: Vec<Count>) {
    loop {
        counts.iter_mut().for_each(|count| count(metrics));
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Counts the resources of a kind whose objects exist in a broker.
pub fn declared<K: Declared>(store: Store<Guarded<K>>) -> Count {
    Box::new(move |metrics| {
        count_states(metrics, &store, |object| Some(&object.declared_status()?.conditions))
    })
}

/// Counts the BrokerClusters.
pub fn clusters(store: Store<Guarded<BrokerCluster>>) -> Count {
    Box::new(move |metrics| {
        count_states(metrics, &store, |cluster| Some(&cluster.status.as_ref()?.conditions))
    })
}

/// Counts the Backups, and describes the last backup of each.
pub fn backups(store: Store<Guarded<Backup>>) -> Count {
    let mut known = BTreeSet::<[String; 2]>::new();
    Box::new(move |metrics| {
        count_states(metrics, &store, |backup| Some(&backup.status.as_ref()?.conditions));
        let mut present = BTreeSet::new();
        for backup in store.state().iter().filter_map(|backup| backup.0.as_ref().ok()) {
            let Some(status) = &backup.status else { continue };
            let labels = [backup.namespace().unwrap_or_default(), backup.name_any()];
            metrics
                .backup_failed
                .with_label_values(&labels)
                .set(status::is_degraded(&status.conditions).into());
            if let Some(last) = &status.last_backup {
                metrics.backup_time.with_label_values(&labels).set(last.started_at.0.as_second());
                metrics.backup_bytes.with_label_values(&labels).set(last.bytes);
            }
            present.insert(labels);
        }
        for labels in known.difference(&present) {
            for gauge in [&metrics.backup_failed, &metrics.backup_time, &metrics.backup_bytes] {
                // A Backup that never succeeded has only one of these series.
                gauge.remove_label_values(labels).ok();
            }
        }
        known = present;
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
