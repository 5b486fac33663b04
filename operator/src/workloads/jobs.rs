//! Jobs that copy data. They do not depend on the process of the operator.

use anyhow::{Context, Result};
use k8s_openapi::api::batch::v1::{Job, JobCondition};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use serde_json::{Value, json};

use super::pod::PodState;
use super::template::{Container, pod_spec};
use crate::api::backup::{BackupSource, BackupStatus, FerrokitBackup, Location};
use crate::api::common::{PodOptions, Storage};
use crate::control::{Owner, Progress, fingerprint};

/// All containers of a job share this directory.
pub const SCRATCH_PATH: &str = "/scratch";
/// The directory with the files of one backup.
pub const BACKUP_PATH: &str = "/scratch/backup";
const CLAIM_PATH: &str = "/backups";
const PURPOSE_LABEL: &str = "ferrokit.github.io/purpose";
/// A failed job stays so long, with its log, before the next attempt.
const RETRY_PAUSE: SignedDuration = SignedDuration::from_secs(30);

/// The template of a pod that runs the containers one after another.
pub fn template(
    owner: &Owner,
    options: &PodOptions,
    storage: &Storage,
    mut containers: Vec<Container>,
) -> Value {
    for container in &mut containers {
        container.mount("scratch", SCRATCH_PATH, scratch_volume(storage));
        container.fields["workingDir"] = json!(SCRATCH_PATH);
    }
    let mut spec = pod_spec(options, containers);
    spec["restartPolicy"] = json!("Never");
    // The rules among pods are about the members. They could leave no machine for a job.
    if let Some(nodes) = options.affinity.as_ref().and_then(|it| it.node_affinity.as_ref()) {
        spec["affinity"] = json!({"nodeAffinity": nodes});
    }
    let mut labels = options.labels.clone();
    labels.extend(owner.labels());
    json!({"metadata": {"labels": labels, "annotations": options.annotations}, "spec": spec})
}

fn scratch_volume(storage: &Storage) -> Value {
    let Some(size) = &storage.scratch_size else { return json!({"emptyDir": {}}) };
    let spec = json!({
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": storage.class_name,
        "resources": {"requests": {"storage": size}},
    });
    json!({"ephemeral": {"volumeClaimTemplate": {"spec": spec}}})
}

/// A container that runs `ferrokit-operator objects`.
pub fn objects(owner: &Owner, verb: &str, credentials: Option<&str>) -> Container {
    let command = ["ferrokit-operator", "objects", verb];
    let mut container = Container::new(verb, &owner.operator.image, &command);
    container.add_credentials(credentials);
    container
}

/// Like [`objects`], with access to a location. Also returns what it calls the folder `name` there.
pub fn objects_at(
    owner: &Owner,
    verb: &str,
    location: &Location,
    name: &str,
) -> (Container, String) {
    let mut container = objects(owner, verb, location.credentials_secret.as_deref());
    if let Some(claim) = &location.claim_name {
        container.mount(
            "backups",
            CLAIM_PATH,
            json!({"persistentVolumeClaim": {"claimName": claim}}),
        );
    }
    let root = location.url.as_deref().unwrap_or(CLAIM_PATH).trim_end_matches('/');
    (container, format!("{root}/{name}"))
}

/// A container that puts the files of a backup into [`BACKUP_PATH`], for the cluster `owner`.
pub async fn download(owner: &Owner, source: &BackupSource) -> Result<Container> {
    let (location, id) = match &source.location {
        Some(location) => (location.clone(), source.id.clone()),
        None => look_up(owner, source).await?,
    };
    let (mut container, folder) = objects_at(owner, "download", &location, &source.name);
    container.add_args(&[&folder, BACKUP_PATH, "--kind", &owner.reference.kind]);
    if let Some(id) = id {
        container.add_args(&["--id", &id]);
    }
    Ok(container)
}

/// The location and the id. They must not change while a schedule goes on, or the job would too.
async fn look_up(owner: &Owner, source: &BackupSource) -> Result<(Location, Option<String>)> {
    let name = &source.name;
    let backup = owner.api::<FerrokitBackup>().get_opt(name).await?;
    let FerrokitBackup { spec, status, .. } = backup.with_context(|| {
        format!("the FerrokitBackup {name} does not exist in this namespace: give its location")
    })?;
    if source.id.is_some() || spec.schedule.is_some() {
        return Ok((spec.destination, source.id.clone()));
    }
    // The folder may also have the backup of a former resource of this name.
    let own = status.as_ref().and_then(BackupStatus::newest);
    let own = own.with_context(|| format!("the FerrokitBackup {name} is not complete yet"))?;
    Ok((spec.destination, Some(own.id.clone())))
}

/// The condition of that type, if it is true.
pub fn condition<'j>(job: &'j Job, name: &str) -> Option<&'j JobCondition> {
    let conditions = job.status.as_ref()?.conditions.as_ref()?;
    conditions.iter().find(|it| it.type_ == name && it.status == "True")
}

/// Why the pod of a job has failed, or does not start.
pub fn problem_of(pod: &Pod) -> Option<String> {
    let state = PodState::of(pod);
    // No machine fits a new pod until its scratch volume exists.
    if pod.spec.as_ref()?.node_name.is_none() && !state.is_stuck {
        return None;
    }
    // A pod has a message of its own if it was evicted, as for a full disk.
    pod.status.as_ref()?.message.clone().or(state.problem)
}

/// Runs a job until it is done. `purpose` has at most 7 letters. No two pods of one purpose run at
/// once, and only this function repeats a job, so the caller checks before each attempt.
pub async fn run(
    owner: &Owner,
    purpose: &str,
    reason: &'static str,
    mut template: Value,
) -> Result<Progress> {
    template["metadata"]["labels"][PURPOSE_LABEL] = json!(purpose);
    let name = format!("{}-{purpose}-{}", owner.name, &fingerprint(&template)[..8]);
    let Some(job) = owner.api::<Job>().get_opt(&name).await? else {
        if !remove(owner, purpose).await? {
            return Ok(Progress::waiting(reason, "an earlier job is ending"));
        }
        let spec =
            json!({"backoffLimit": 0, "podReplacementPolicy": "Failed", "template": template});
        let job = json!({"metadata": {"labels": {PURPOSE_LABEL: purpose}}, "spec": spec});
        owner.create::<Job>(&name, job).await?;
        return Ok(Progress::acted(reason, format!("started the job {name}")));
    };
    if condition(&job, "Complete").is_some() {
        return Ok(Progress::done(reason, format!("the job {name} is done")));
    }
    let mut problem = pods(owner, purpose).await?.iter().find_map(problem_of);
    if let Some(failure) = condition(&job, "Failed") {
        problem = problem.or(failure.message.clone());
        let since = failure.last_transition_time.as_ref();
        if since.is_none_or(|it| Timestamp::now().duration_since(it.0) > RETRY_PAUSE) {
            remove(owner, purpose).await?;
        }
    }
    Ok(match problem {
        Some(problem) => Progress::stalled("JobFailing", format!("the job {name}: {problem}")),
        None => Progress::waiting(reason, format!("the job {name} is running")),
    })
}

pub async fn exists(owner: &Owner, purpose: &str) -> Result<bool> {
    Ok(owner.list::<Job>().await?.iter().any(|job| has_purpose(job, purpose)))
}

/// Deletes the jobs of a purpose. Returns whether they and their pods are gone.
pub async fn remove(owner: &Owner, purpose: &str) -> Result<bool> {
    let mut jobs = owner.list::<Job>().await?;
    jobs.retain(|job| has_purpose(job, purpose));
    for job in &jobs {
        owner.delete::<Job>(&job.name_any(), &job.uid().unwrap_or_default()).await?;
    }
    Ok(jobs.is_empty() && pods(owner, purpose).await?.is_empty())
}

async fn pods(owner: &Owner, purpose: &str) -> Result<Vec<Pod>> {
    let mut pods = owner.list::<Pod>().await?;
    pods.retain(|pod| has_purpose(pod, purpose));
    Ok(pods)
}

fn has_purpose(object: &impl ResourceExt, purpose: &str) -> bool {
    object.labels().get(PURPOSE_LABEL).is_some_and(|it| it == purpose)
}
