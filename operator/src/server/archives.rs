//! Where the servers' archives lie, restoring from them, and deleting those of former servers.

use anyhow::{Context, Result};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::observation::{Observation, Server, Update};
use super::report::Report;
use super::{Cluster, WITNESS, parameters, pods};
use crate::api::cluster::{Archive, ArchiveStatus, ClusterSpec, ClusterStatus, Restore};
use crate::control::{Owner, Progress, fingerprint};
use crate::workloads::instance::Instance;
use crate::workloads::jobs::{self, BACKUP_PATH};
use crate::workloads::template::Container;

const RESTORE_JOB: &str = "restore";
pub const VERIFY_JOB: &str = "verify";
const PRUNE_JOB: &str = "prune";
/// The server's default of `archive-retention`.
const RETENTION_SECONDS: i64 = 172_800;

/// A file in the working directory of a job, with the URL of an archive on each line.
const LIST_FILE: &str = "archives";

/// The archives of different Raft groups cannot be restored together, so each has its own folder.
pub fn folder(owner: &Owner, spec: &ClusterSpec, status: &ClusterStatus) -> Option<String> {
    Some(format!("{}{}", root(owner, spec.archive.as_ref()?), status.resumptions))
}

/// No other resource has this prefix, not even one of the same name.
fn root(owner: &Owner, archive: &Archive) -> String {
    let unique = &fingerprint(&owner.reference.uid)[..8];
    format!("{}/{}-{unique}/", archive.url.trim_end_matches('/'), owner.name)
}

pub fn url_of(status: &ClusterStatus, instance: &Instance) -> Option<String> {
    let folder = status.archive_url.as_ref().filter(|_| instance.group != WITNESS)?;
    Some(format!("{folder}/{}", instance.name))
}

pub fn present_urls(status: &ClusterStatus, observation: &Observation) -> Vec<String> {
    observation.servers.iter().filter_map(|it| url_of(status, &it.instance)).collect()
}

pub fn note_present(status: &mut ClusterStatus, observation: &Observation) {
    for url in present_urls(status, observation) {
        if status.archives.iter().all(|it| it.url != url) {
            status.archives.push(ArchiveStatus { url, replaced_at: None });
        }
    }
}

/// Why the archives do not have the cluster's data.
pub fn obstacle(observation: &Observation) -> Option<Progress> {
    observation.reports().find_map(|(server, _)| obstacle_of(server))
}

/// A server starts even with a wrong bucket. So a working archive awaits those of the new spec.
pub fn obstacle_to_restart(observation: &Observation, server: &Server) -> Option<Progress> {
    if archiving_report(server).is_none() || obstacle_of(server).is_some() {
        return None;
    }
    observation.servers.iter().filter(|it| it.update == Update::None).find_map(obstacle_of)
}

fn obstacle_of(server: &Server) -> Option<Progress> {
    let report = archiving_report(server)?;
    if report.text("archive_last_status") != "ok" {
        let message = format!("{server}: {}", report.text("archive_last_error"));
        return Some(Progress::stalled("ArchiveFailing", message));
    }
    let message = format!("{server} is uploading its first checkpoint");
    (report.number("archive_newest_time") == 0).then(|| Progress::waiting("Archiving", message))
}

fn archiving_report(server: &Server) -> Option<&Report> {
    server.report.as_ref().ok().filter(|it| it.number("archive_enabled") == 1)
}

/// Makes a container restore the latest moment of these archives of its own cluster.
pub fn add_sources(container: &mut Container, spec: &ClusterSpec, urls: &[String]) -> Result<()> {
    container.add_args(&["--to", "latest"]);
    urls.iter().for_each(|url| container.add_args(&["--from", url]));
    let archive =
        spec.archive.as_ref().context("spec.archive is needed until the cluster is back")?;
    pods::add_archive_access(container, archive);
    Ok(())
}

impl Cluster<'_> {
    /// The job assigns the slots at its very end, so no client has written before.
    pub(super) async fn restore(&self, host: &str) -> Result<Progress> {
        let mut restore = pods::restore(self.owner, self.spec, Some(host));
        let mut containers = Vec::new();
        if let Some(suspension) = &self.status.suspension {
            add_sources(&mut restore, self.spec, &suspension.sources)?;
        } else if let Some(Restore { backup: Some(backup), .. }) = &self.spec.restore {
            containers.push(jobs::download(self.owner, backup).await?);
            restore.add_args(&["--from", BACKUP_PATH]);
        } else if let Some(Restore { archive: Some(archive), time, .. }) = &self.spec.restore {
            let mut list = jobs::objects(self.owner, "list", archive.credentials_secret.as_deref());
            list.add_args(&[&archive.url, LIST_FILE]);
            containers.push(list);
            let script = format!(
                r#"while read -r url; do set -- "$@" --from "$url"; done <{LIST_FILE}; exec "$@""#
            );
            restore.fields["command"] =
                json!(["sh", "-c", script, "restore", "ferrokit-server", "cluster-restore"]);
            restore.add_args(&["--to", time.as_deref().unwrap_or("latest")]);
            pods::add_archive_access(&mut restore, archive);
        }
        containers.push(restore);
        let template = jobs::template(self.owner, &self.spec.pods, &self.spec.storage, containers);
        let progress = jobs::run(self.owner, RESTORE_JOB, "Restoring", template).await?;
        Ok(if progress.is_done() {
            Progress::waiting("Restoring", progress.message)
        } else {
            progress
        })
    }

    /// Returns whether no restore runs any more.
    pub(super) async fn end_restore(&self) -> Result<bool> {
        jobs::remove(self.owner, RESTORE_JOB).await
    }

    /// Deletes what a healthy cluster with working archives does not need.
    pub(super) async fn tidy(&mut self) -> Result<Option<Progress>> {
        let Some(archive) = &self.spec.archive else {
            self.status.archives.clear();
            return Ok(None);
        };
        // The credentials may not fit a former URL, so those archives are left to the user.
        self.status.archives.retain(|it| it.url.starts_with(&root(self.owner, archive)));
        let retention =
            match parameters::for_new_pods(self.spec, self.status).get("archive-retention") {
                Some(seconds) => seconds.parse().context("archive-retention")?,
                None => RETENTION_SECONDS,
            };
        let present = present_urls(self.status, self.observation);
        let expired =
            expired(&mut self.status.archives, &present, retention, self.observation.began);
        if expired.is_empty() {
            return Ok(None);
        }
        let mut delete = jobs::objects(self.owner, "delete", archive.credentials_secret.as_deref());
        expired.iter().for_each(|url| delete.add_args(&[url]));
        let storage =
            crate::api::common::Storage { scratch_size: None, ..self.spec.storage.clone() };
        let template = jobs::template(self.owner, &self.spec.pods, &storage, vec![delete]);
        let progress = jobs::run(self.owner, PRUNE_JOB, "Pruning", template).await?;
        if !progress.is_done() {
            return Ok(Some(progress));
        }
        jobs::remove(self.owner, PRUNE_JOB).await?;
        self.status.archives.retain(|it| !expired.contains(&it.url));
        Ok(Some(Progress::acted("Pruning", format!("deleted {}", expired.join(", ")))))
    }
}

/// The retention of a former server's archive begins when the present archives are seen to work.
fn expired(
    archives: &mut [ArchiveStatus],
    present: &[String],
    retention_seconds: i64,
    now: Timestamp,
) -> Vec<String> {
    let mut expired = Vec::new();
    for archive in archives.iter_mut().filter(|it| !present.contains(&it.url)) {
        let since = archive.replaced_at.get_or_insert(Time(now));
        if now.duration_since(since.0).as_secs() > retention_seconds {
            expired.push(archive.url.clone());
        }
    }
    expired
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_archive_of_a_former_server_expires_and_only_after_the_retention() {
        let mut archives =
            ["old", "new"].map(|url| ArchiveStatus { url: url.into(), replaced_at: None });
        let mut at =
            |second| expired(&mut archives, &["new".into()], 60, Timestamp::constant(second, 0));
        assert!(at(1000).is_empty());
        assert!(at(1060).is_empty());
        assert_eq!(at(1061), ["old"]);
    }
}
