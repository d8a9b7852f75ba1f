//! The Backup controller. It writes a Job or a CronJob that runs `fairlead backup create`, and reports the results.
//!
//! - `attempts`: derives the state from the Jobs and their pods.
//! - `outcome`: reads the result of one pod.
//! - `schedule`: finds out why a CronJob creates no Jobs.

mod attempts;
pub mod outcome;
mod schedule;

use crate::context::{Context, Guarded};
use crate::controllers::common::apply::{apply, kind};
use crate::controllers::common::{Changes, Stop, live, reports, watched};
use crate::crd::{Backup, BackupStatus, BrokerCluster};
use crate::error::{Error, RESYNC_INTERVAL, backoff};
use crate::resources::{backup_job, backup_pod, labels};
use crate::status::{self, Health};
use crate::tls::Certificates;
use attempts::Attempts;
use futures::StreamExt;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::runtime::controller::{self, Action};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::{Controller, watcher};
use kube::{Api, Client, ResourceExt};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tracing::warn;

const KIND: &str = "Backup";
/// How many Backups are handled at the same time.
const CONCURRENCY: u16 = 4;

/// Runs the controller until it is stopped.
pub async fn run(
    backups: Store<Guarded<Backup>>,
    changes: Changes<Guarded<Backup>>,
    context: Arc<Context>,
    stop: Stop,
) {
    let ours = watcher::Config::default().labels(&format!("{},{}", labels::MANAGED, backup_job::BACKUP));
    Controller::for_stream(changes, backups)
        .with_config(controller::Config::default().concurrency(CONCURRENCY))
        .watches_stream(watched::metadata::<Job>(&context, &ours), of_backup)
        .watches_stream(watched::metadata::<Pod>(&context, &ours), of_backup)
        .graceful_shutdown_on(stop)
        .run(reconcile, error_policy, context)
        .for_each(async |_| ())
        .await;
}

fn of_backup<K: ResourceExt>(object: K) -> Option<ObjectRef<Guarded<Backup>>> {
    Some(ObjectRef::new(object.labels().get(backup_job::BACKUP)?).within(&object.namespace()?))
}

fn error_policy(backup: Arc<Guarded<Backup>>, error: &Error, context: Arc<Context>) -> Action {
    context.metrics.failed(KIND);
    warn!(%error, kind = KIND, namespace = backup.namespace(), name = backup.name_any(), "reconciliation failed");
    Action::requeue(Duration::from_secs(5))
}

async fn reconcile(backup: Arc<Guarded<Backup>>, context: Arc<Context>) -> Result<Action, Error> {
    let _timer = context.metrics.reconciled(KIND);
    let found = live::read(&context, &backup).await?;
    let Some(found) = found.filter(|found| found.metadata.deletion_timestamp.is_none()) else {
        return Ok(Action::await_change());
    };
    let before: BackupStatus = found.status();
    let mut status = before.clone();
    let outcome = match found.object {
        Ok(backup) => apply_spec(&context.client, &backup, &mut status).await,
        Err(error) => Err(error),
    };
    let health = match outcome {
        Ok(health) => health,
        // If the API server does not answer, the state is assumed to be as before.
        Err(error @ Error::Kubernetes(_)) => return Err(error),
        Err(error) => Health::from(&error),
    };
    let (generation, now) = (found.metadata.generation.unwrap_or_default(), Timestamp::now());
    status.observed_generation = generation;
    status.conditions = status::conditions(&before.conditions, &health, generation, now);
    if status != before {
        reports::write_status(&context, &*backup, &status).await?;
    }
    if !status::matches(&before.conditions, &health) {
        reports::report_change(&context, &*backup, &health).await;
    }
    let in_progress = status::progressing_for(&status.conditions, now);
    Ok(Action::requeue(if health.progressing { backoff(in_progress) } else { RESYNC_INTERVAL }))
}

async fn apply_spec(client: &Client, backup: &Backup, status: &mut BackupStatus) -> Result<Health, Error> {
    let mut attempts = Attempts::read(client, backup).await?;
    let known = [status.last_backup.take(), attempts.last_backup()];
    status.last_backup = known.into_iter().flatten().max_by_key(|it| it.started_at.0);
    let is_scheduled = backup.spec.schedule.is_some();
    if is_scheduled || status.last_backup.is_none() {
        let cluster = cluster(client, backup).await?;
        let workload = workload(client, backup, &cluster).await?;
        let version = workload["metadata"]["labels"][backup_job::VERSION].as_str().unwrap_or_default();
        attempts.delete_outdated(client, version, is_scheduled).await?;
        if is_scheduled {
            let cron_job = apply(client, backup, &kind::<CronJob>(), workload).await?;
            if let Some(problem) =
                schedule::problem(client, backup, &cron_job, attempts.last_created()).await?
            {
                return Err(problem);
            }
        } else if attempts.is_empty() {
            // Only the brokers know whether an absent member has data of its own. The Job fails if it does.
            if cluster.status.as_ref().is_none_or(|it| it.ready_replicas <= cluster.spec.replicas / 2) {
                let (name, replicas) = (cluster.name_any(), cluster.spec.replicas);
                let message = format!(
                    "a backup needs a majority of the pods of BrokerCluster '{name}' to be ready; its spec.replicas is {replicas}"
                );
                return Err(Error::Waiting(message));
            }
            apply(client, backup, &kind::<Job>(), workload).await?;
        }
    }
    Ok(attempts.health(client).await?.unwrap_or_else(|| match &status.last_backup {
        Some(last) => Health::ready(format!("backup '{}' is complete", last.name)),
        None if is_scheduled => Health::ready("the schedule has taken no backup yet"),
        None => Health::progressing("Running", "the Job is starting".into()),
    }))
}

async fn cluster(client: &Client, backup: &Backup) -> Result<BrokerCluster, Error> {
    let name = &backup.spec.cluster_ref.name;
    let clusters: Api<Guarded<BrokerCluster>> =
        Api::namespaced(client.clone(), &backup.namespace().unwrap_or_default());
    let found = clusters.get_opt(name).await?;
    let found = found
        .ok_or_else(|| Error::Missing(format!("BrokerCluster '{name}' does not exist in this namespace")))?;
    found.0.map_err(|error| Error::Unreadable(format!("BrokerCluster '{name}' is invalid: {error}")))
}

async fn workload(client: &Client, backup: &Backup, cluster: &BrokerCluster) -> Result<Value, Error> {
    let image = cluster.status.as_ref().and_then(|status| status.image.as_deref());
    let image = image
        .ok_or_else(|| Error::Waiting(format!("BrokerCluster '{}' has no pod yet", cluster.name_any())))?;
    let has_authority = match cluster.spec.tls_secret() {
        Some(secret) => Certificates::read(client, &cluster.namespace().unwrap_or_default(), secret)
            .await?
            .authority
            .is_some(),
        None => false,
    };
    Ok(backup_job::workload(backup, backup_pod::create_spec(backup, cluster, image, has_authority)))
}
