//! Finds out why the CronJob of a Backup creates no Jobs, which Kubernetes reports only in events.

use crate::controllers::pods::missing::Warnings;
use crate::crd::Backup;
use crate::error::Error;
use crate::status;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::api::DynamicObject;

/// The reason of the event about a schedule that is never due, such as one for 30 February.
const NEVER_DUE: &str = "InvalidSchedule";

/// The problem of a schedule whose newest Job was created at `last_job`.
pub async fn problem(
    client: &Client,
    backup: &Backup,
    cron_job: &DynamicObject,
    last_job: Option<Timestamp>,
) -> Result<Option<Error>, kube::Error> {
    let Some(schedule) = backup.spec.schedule.as_ref().filter(|_| !backup.spec.suspend) else {
        return Ok(None);
    };
    let warnings = Warnings::read(client, cron_job, last_job).await?;
    let message = format!("spec.schedule '{schedule}' is never due: expected a date that exists");
    // This event is not repeated, so the status has to remember it.
    let reported = backup.status.as_ref().and_then(|it| status::degraded(&it.conditions));
    if reported.is_some_and(|it| it.message == message) || warnings.mention(NEVER_DUE, schedule) {
        return Ok(Some(Error::Pod { reason: NEVER_DUE.into(), message }));
    }
    Ok(warnings.blocking("the schedule cannot create its Job"))
}
