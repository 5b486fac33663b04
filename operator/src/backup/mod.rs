//! The controller of [`FerrokitBackup`]. Jobs do the work, and the status sums up their reports.

mod job;
mod run;
mod source;
mod status;
#[cfg(test)]
mod tests;

use anyhow::{Context, Result};
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde_json::{Value, json};

use self::run::Run;
use self::source::Source;
use crate::api::backup::{BackupSpec, BackupStatus, FerrokitBackup};
use crate::api::common::Conditions;
use crate::control::{Managed, Owner, Progress, Setbacks};

impl Managed for FerrokitBackup {
    fn conditions(status: &mut BackupStatus) -> &mut Conditions {
        &mut status.conditions
    }

    async fn advance(
        &self,
        owner: &Owner,
        status: &mut BackupStatus,
        setbacks: &mut Setbacks,
    ) -> Result<Progress> {
        let spec = &self.spec;
        let runs = Run::list(owner).await?;
        runs.iter().for_each(|run| status.note(run));
        setbacks.note(remove_obsolete(owner, self.status.as_ref(), &runs).await);
        let is_single = spec.schedule.is_none();
        if is_single && status.newest().is_some() {
            return Ok(Progress::done("Complete", status.summary()));
        }
        let job = Source::read(owner, &spec.cluster).await?.map(|it| job::fields(owner, spec, it));
        setbacks.note(update_schedule(owner, spec, job.as_ref().ok()).await);
        setbacks.note(check_credentials(owner, spec).await);
        let wanted = job.as_ref().ok().map(job::Marks::of_fields);
        for run in &runs {
            if let Some(why) = run.why_to_delete(wanted.as_ref(), is_single, Timestamp::now()) {
                owner.delete::<Job>(&run.name, &run.uid).await?;
                let message = format!("deleted the job {}: {why}", run.name);
                return Ok(Progress::acted("DeletingJob", message));
            }
        }
        match job {
            Err(obstacle) => Ok(obstacle),
            Ok(job) if is_single && runs.is_empty() => {
                let name = job::name(owner);
                owner.create::<Job>(&name, job).await?;
                Ok(Progress::acted("BackingUp", format!("started the job {name}")))
            }
            Ok(_) => Ok(status.progress(spec, &runs)),
        }
    }
}

/// Otherwise a schedule would be ready until the night in which its job cannot start.
async fn check_credentials(owner: &Owner, spec: &BackupSpec) -> Result<()> {
    let secret = spec.destination.credentials_secret.as_ref().filter(|_| !spec.paused);
    let Some(name) = secret else { return Ok(()) };
    owner.secret(name).await.map(drop).context("spec.destination")
}

/// An ended pod keeps its scratch volume. Its report must be in the stored status before it goes.
async fn remove_obsolete(owner: &Owner, stored: Option<&BackupStatus>, runs: &[Run]) -> Result<()> {
    let Some(newest) = stored.and_then(BackupStatus::newest) else { return Ok(()) };
    for run in runs.iter().filter(|it| it.is_obsolete(newest.time.0, Timestamp::now())) {
        owner.delete::<Job>(&run.name, &run.uid).await?;
    }
    Ok(())
}

async fn update_schedule(owner: &Owner, spec: &BackupSpec, job: Option<&Value>) -> Result<()> {
    let Some(schedule) = &spec.schedule else { return Ok(()) };
    let Some(job) = job else { return suspend_schedule(owner).await };
    let fields = json!({"spec": {
        "schedule": schedule,
        "timeZone": spec.time_zone.as_deref().unwrap_or("Etc/UTC"),
        "suspend": spec.paused,
        "concurrencyPolicy": "Forbid",
        // The latest report tells of the earlier backups too.
        "successfulJobsHistoryLimit": 1,
        "failedJobsHistoryLimit": 1,
        "jobTemplate": job,
    }});
    owner.apply::<CronJob>(&job::name(owner), fields).await
}

/// Deleting the CronJob would end an upload that may have the last copy of a deleted cluster.
async fn suspend_schedule(owner: &Owner) -> Result<()> {
    let name = job::name(owner);
    let cron_job = owner.api::<CronJob>().get_opt(&name).await?;
    let own = cron_job.filter(|it| it.owner_references().contains(&owner.reference));
    let Some(uid) = own.and_then(|it| it.uid()) else { return Ok(()) };
    owner.patch::<CronJob>(&name, &uid, json!({"spec": {"suspend": true}})).await
}
