//! Derives the state of a Backup from its Jobs and their pods.

use super::outcome::{self, Success};
use crate::controllers::pods::{self, missing};
use crate::crd::{Backup, CompleteBackup};
use crate::error::Error;
use crate::resources::backup_job;
use crate::status::{Health, Rollout};
use k8s_openapi::api::batch::v1::{Job, JobCondition};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, DeleteParams, ListParams};
use kube::{Client, ResourceExt};

/// The Jobs of a Backup and their pods, newest first.
pub struct Attempts {
    jobs: Vec<Job>,
    pods: Vec<Pod>,
}

fn condition<'a>(job: &'a Job, type_: &str) -> Option<&'a JobCondition> {
    job.status.as_ref()?.conditions.as_ref()?.iter().find(|it| it.type_ == type_ && it.status == "True")
}

fn newest_first<K: ResourceExt>(mut objects: Vec<K>) -> Vec<K> {
    objects.retain(|object| object.meta().deletion_timestamp.is_none());
    objects.sort_by_key(|object| std::cmp::Reverse(object.creation_timestamp().map(|time| time.0)));
    objects
}

impl Attempts {
    /// Lists the Jobs and the pods.
    pub async fn read(client: &Client, backup: &Backup) -> Result<Self, Error> {
        let (namespace, params) = (
            backup.namespace().unwrap_or_default(),
            ListParams::default().labels(&backup_job::selector(backup)),
        );
        let jobs = Api::<Job>::namespaced(client.clone(), &namespace).list(&params).await?.items;
        let pods = Api::<Pod>::namespaced(client.clone(), &namespace).list(&params).await?.items;
        Ok(Self { jobs: newest_first(jobs), pods: newest_first(pods) })
    }

    /// Whether no Job exists.
    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    /// When the newest Job was created.
    pub fn last_created(&self) -> Option<Timestamp> {
        Some(self.jobs.first()?.creation_timestamp()?.0)
    }

    /// The newest backup that a pod has completed.
    pub fn last_backup(&self) -> Option<CompleteBackup> {
        self.pods.iter().find_map(Success::of).map(|success| success.backup())
    }

    fn pods_of(&self, job: &Job) -> impl Iterator<Item = &Pod> {
        self.pods.iter().filter(|pod| {
            pod.owner_references().iter().any(|owner| Some(&owner.uid) == job.metadata.uid.as_ref())
        })
    }

    /// Deletes the Jobs of an earlier spec that would delay the next one, such as a Job that waits for a misspelt
    /// Secret. A Job that is copying data continues.
    pub async fn delete_outdated(
        &mut self,
        client: &Client,
        version: &str,
        keeps_failed: bool,
    ) -> Result<(), Error> {
        let mut kept = Vec::new();
        for job in std::mem::take(&mut self.jobs) {
            let stays = job.labels().get(backup_job::VERSION).is_some_and(|it| it == version)
                || self.pods_of(&job).any(|pod| pods::is_running(pod) || pods::result(pod).is_some())
                || condition(&job, "Complete").is_some()
                || keeps_failed && condition(&job, "Failed").is_some();
            if stays {
                kept.push(job);
            } else {
                let jobs: Api<Job> = Api::namespaced(client.clone(), &job.namespace().unwrap_or_default());
                jobs.delete(&job.name_any(), &DeleteParams::background()).await?;
            }
        }
        self.jobs = kept;
        Ok(())
    }

    /// The state according to the newest Job. While it runs, the result of the previous Job still applies.
    pub async fn health(&self, client: &Client) -> Result<Option<Health>, Error> {
        let Some(newest) = self.jobs.first() else { return Ok(None) };
        if let Some(result) = self.result(newest) {
            return Ok(Some(result));
        }
        let what = format!("Job '{}' cannot create its pod", newest.name_any());
        let problem = match self.pods_of(newest).next() {
            Some(pod) => missing::problem(client, pod).await?,
            None => missing::blocking_event(client, newest, &what).await?,
        };
        if let Some(problem) = problem {
            return Ok(Some(Health::from(&problem)));
        }
        let running =
            Health::progressing("Running", format!("Job '{}' is taking a backup", newest.name_any()));
        Ok(Some(match self.jobs.iter().find_map(|job| self.result(job)) {
            // Another run of a schedule is not a change of the spec.
            Some(previous) => previous.and(Health { rollout: Rollout::Complete, ..running }),
            None => running,
        }))
    }

    /// The result of a Job. A failed attempt is reported at once, although the Job may still try again.
    fn result(&self, job: &Job) -> Option<Health> {
        if let Some(success) = self.pods_of(job).find_map(Success::of) {
            return Some(success.health());
        }
        if condition(job, "Complete").is_some() {
            return Some(Health::ready(format!("Job '{}' has completed a backup", job.name_any())));
        }
        let ended = condition(job, "Failed");
        let failure = self.pods_of(job).find_map(outcome::failure).or_else(|| {
            let message = format!(
                "Job '{}' has failed: {}",
                job.name_any(),
                ended?.message.as_deref().unwrap_or_default()
            );
            Some(Health::degraded(ended?.reason.as_deref().unwrap_or("Failed"), message))
        })?;
        Some(Health { progressing: ended.is_none(), ..failure })
    }
}
