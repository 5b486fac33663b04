//! Suspending a cluster and resuming it. Each [`Stage`] is stored before its work begins.

use anyhow::Result;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::archives::{self, VERIFY_JOB};
use super::observation::Observation;
use super::pods;
use crate::api::cluster::{ClusterSpec, ClusterStatus, Stage, Suspension};
use crate::control::{Owner, Progress};
use crate::workloads::instance::Instance;
use crate::workloads::jobs;

pub const LOCKED: &str = "the cluster is suspended";
const SUSPENDING: &str = "Suspending";
/// The lag of an archive and the time of a stage are both rounded down to seconds.
const ROUNDING_SECONDS: i64 = 2;

pub fn locks_users_out(status: &ClusterStatus) -> bool {
    status.suspension.as_ref().is_some_and(|it| it.stage != Stage::Resuming)
}

pub fn lock_users_out(status: &mut ClusterStatus) -> Progress {
    enter(status, Stage::LockingOut, Vec::new());
    Progress::acted(SUSPENDING, "locking the users out")
}

/// The stages in which the pods run. The cluster must be healthy, and have the users of its stage.
pub fn while_running(status: &mut ClusterStatus, observation: &Observation) -> Progress {
    if observation.highest("cdc_feeds") > 0 {
        return Progress::stalled(
            "HasFeeds",
            "the consumers of feeds would have to start over: drop the feeds first",
        );
    }
    if observation.highest("cluster_slots_stranded") > 0 {
        return Progress::stalled("StrandedKeys", "stranded keys do not come back from an archive");
    }
    let Some(Suspension { stage, since, .. }) = &status.suspension else {
        return lock_users_out(status);
    };
    if *stage == Stage::LockingOut {
        enter(status, Stage::Uploading, Vec::new());
        return Progress::acted(SUSPENDING, "no client can write any more");
    }
    let locked_seconds = observation.began.duration_since(since.0).as_secs();
    for (server, report) in observation.reports().filter(|(server, _)| !server.is_witness()) {
        let has_all_writes =
            report.number("archive_lag_seconds") + ROUNDING_SECONDS < locked_seconds;
        if report.number("archive_enabled") == 0 || !has_all_writes {
            return Progress::waiting(SUSPENDING, format!("{server} is uploading its last writes"));
        }
    }
    // Those of the replicas too, because a primary that stops hands its shard over.
    let sources = archives::present_urls(status, observation);
    enter(status, Stage::Verifying, sources);
    Progress::acted(SUSPENDING, "the archives have all writes")
}

/// The stages without pods, and the ways back. `None` if the pods are to run.
pub async fn while_stopped(
    owner: &Owner,
    spec: &ClusterSpec,
    status: &mut ClusterStatus,
    instances: &[Instance],
) -> Result<Option<Progress>> {
    let Some(suspension) = status.suspension.clone() else { return Ok(None) };
    let progress = match suspension.stage {
        Stage::Resuming => return Ok(None),
        Stage::Archived => rest(owner, spec, status, instances, suspension).await?,
        _ if !spec.suspended => {
            jobs::remove(owner, VERIFY_JOB).await?;
            status.suspension = None;
            Progress::acted("Resuming", "the suspension is cancelled, and the volumes stay")
        }
        Stage::LockingOut | Stage::Uploading => return Ok(None),
        Stage::Verifying => verify(owner, spec, status, instances, suspension).await?,
    };
    status.servers.clear();
    status.conditions.set_available(Err(LOCKED.to_owned()));
    Ok(Some(progress))
}

/// A job reads all that a resumption will read, while the volumes still exist.
async fn verify(
    owner: &Owner,
    spec: &ClusterSpec,
    status: &mut ClusterStatus,
    instances: &[Instance],
    suspension: Suspension,
) -> Result<Progress> {
    for instance in instances {
        instance.stop(owner).await?;
    }
    if instances.iter().any(|it| it.stateful_set.is_some() || it.pod.is_some()) {
        return Ok(Progress::waiting(SUSPENDING, "the pods are ending"));
    }
    let mut check = pods::restore(owner, spec, None);
    // INFO does not count the feeds of named tenants.
    check.add_args(&["--refuse-feeds"]);
    archives::add_sources(&mut check, spec, &suspension.sources)?;
    let mut template = jobs::template(owner, &spec.pods, &spec.storage, vec![check]);
    // The job of an earlier suspension must not count for this one.
    template["metadata"]["annotations"]["ferrokit.github.io/since"] = json!(suspension.since);
    let progress = jobs::run(owner, VERIFY_JOB, SUSPENDING, template).await?;
    if !progress.is_done() {
        return Ok(progress);
    }
    enter(status, Stage::Archived, suspension.sources);
    Ok(Progress::acted(SUSPENDING, "the archives can be restored"))
}

async fn rest(
    owner: &Owner,
    spec: &ClusterSpec,
    status: &mut ClusterStatus,
    instances: &[Instance],
    suspension: Suspension,
) -> Result<Progress> {
    for instance in instances {
        instance.stop(owner).await?;
        instance.delete_volume(owner).await?;
    }
    if !jobs::remove(owner, VERIFY_JOB).await? || !instances.is_empty() {
        return Ok(Progress::waiting(SUSPENDING, "the volumes are being deleted"));
    }
    if spec.suspended {
        let folder = status.archive_url.as_deref().unwrap_or_default();
        return Ok(Progress::done("Suspended", format!("the data is only in {folder}")));
    }
    enter(status, Stage::Resuming, suspension.sources);
    status.resumptions += 1;
    status.initialized = false;
    status.shards = None;
    Ok(Progress::acted("Resuming", "new servers get the data of the archives"))
}

fn enter(status: &mut ClusterStatus, stage: Stage, sources: Vec<String>) {
    status.suspension = Some(Suspension { stage, since: Time(Timestamp::now()), sources });
}

#[cfg(test)]
mod tests {
    use k8s_openapi::jiff::SignedDuration;

    use super::*;
    use crate::server::plan::model::World;

    /// Takes a step ten seconds into the stage. One of the two servers reports this field.
    fn advance(status: &mut ClusterStatus, field: &str, value: &str) -> Option<Stage> {
        let mut world = World::new(1, 1);
        world.settle();
        let mut observation = world.observe();
        if let Some(suspension) = &status.suspension {
            observation.began = suspension.since.0 + SignedDuration::from_secs(10);
        }
        for (index, field, value) in
            [(0, "archive_enabled", "1"), (1, "archive_enabled", "1"), (1, field, value)]
        {
            let report = observation.servers[index].report.as_mut().unwrap();
            report.fields.insert(field.into(), value.into());
        }
        while_running(status, &observation);
        status.suspension.as_ref().map(|it| it.stage)
    }

    #[test]
    fn the_pods_run_until_each_archive_has_all_writes_from_before_the_lock_out() {
        let status =
            &mut ClusterStatus { archive_url: Some("s3://a".into()), ..Default::default() };
        assert_eq!(advance(status, "archive_lag_seconds", "0"), Some(Stage::LockingOut));
        assert!(locks_users_out(status));
        assert_eq!(advance(status, "archive_lag_seconds", "0"), Some(Stage::Uploading));
        assert_eq!(advance(status, "archive_lag_seconds", "8"), Some(Stage::Uploading));
        assert_eq!(advance(status, "archive_enabled", "0"), Some(Stage::Uploading));
        assert_eq!(advance(status, "archive_lag_seconds", "7"), Some(Stage::Verifying));
        assert_eq!(status.suspension.as_ref().unwrap().sources.len(), 2);
    }

    #[test]
    fn what_no_archive_brings_back_stops_a_suspension() {
        for field in ["cdc_feeds", "cluster_slots_stranded"] {
            let status = &mut ClusterStatus::default();
            assert_eq!(advance(status, field, "1"), None);
            enter(status, Stage::Uploading, Vec::new());
            assert_eq!(advance(status, field, "1"), Some(Stage::Uploading));
        }
    }
}
