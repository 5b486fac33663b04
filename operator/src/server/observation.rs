//! [`Observation`]: the servers as Kubernetes has them, and as the Raft group has them.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use futures_util::future::join_all;
use k8s_openapi::jiff::Timestamp;
use tokio::time::timeout;

use super::connection::{Access, Connection};
use super::report::{Member, Report};
use super::{WITNESS, parameters, pods};
use crate::api::cluster::{ClusterSpec, ClusterStatus, ServerStatus};
use crate::control::Owner;
use crate::workloads::instance::Instance;
use crate::workloads::services::host_of;

const REPORT_TIME: Duration = Duration::from_secs(5);

pub struct Observation {
    /// All reports are later.
    pub began: Timestamp,
    pub servers: Vec<Server>,
    /// The newest slot map. It is empty if no member answers.
    pub members: Vec<Member>,
}

#[derive(Clone, Debug)]
pub struct Server {
    pub instance: Instance,
    pub host: String,
    pub report: Result<Report, String>,
    pub update: Update,
}

/// What brings a pod up to its spec.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Update {
    None,
    /// Only the template of its next pod is outdated.
    Template,
    /// Its parameters differ, and may be live. They are sent outside the plan.
    Parameters,
    Restart,
}

impl Observation {
    pub async fn take(
        owner: &Owner,
        spec: &ClusterSpec,
        status: &ClusterStatus,
        access: &Access,
        instances: Vec<Instance>,
    ) -> Self {
        let observe = async |instance| {
            let host = host_of(owner, &instance);
            let report = read_report(access, &instance, &host).await.map_err(|it| it.to_string());
            let template = pods::template(owner, spec, status, &instance);
            let update = parameters::update_for(&instance, spec, &template);
            Server { instance, host, report, update }
        };
        let began = Timestamp::now();
        Self::new(began, join_all(instances.into_iter().map(observe)).await)
    }

    pub fn new(began: Timestamp, servers: Vec<Server>) -> Self {
        let reports = servers.iter().flat_map(|it| &it.report);
        // A server with an empty volume is a cluster of its own, whose map says nothing of ours.
        // The only member of ours is alone too, but has the slots, or no other server beside it.
        let is_ours = |it: &&Report| {
            let is_single = |myself: &Member| myself.has_slots() || servers.len() == 1;
            it.myself().is_some_and(|myself| !it.is_alone() || is_single(myself))
        };
        let reports = reports.filter(is_ours);
        let newest = reports.max_by_key(|it| (it.number("cluster_current_epoch"), it.is_ok()));
        let members = newest.map(|it| it.members.clone()).unwrap_or_default();
        Self { began, servers, members }
    }

    /// The member at this server's address. The server may have lost that identity.
    pub fn member_at(&self, server: &Server) -> Option<&Member> {
        self.members.iter().find(|it| it.host == server.host)
    }

    pub fn server_at(&self, member: &Member) -> Option<&Server> {
        self.servers.iter().find(|it| it.host == member.host)
    }

    /// The primary of a member's shard.
    pub fn primary_of<'o>(&'o self, member: &'o Member) -> &'o Member {
        self.members.iter().find(|it| Some(&it.id) == member.primary.as_ref()).unwrap_or(member)
    }

    /// The servers that answer, whether or not they are members.
    pub fn answering(&self) -> impl Iterator<Item = (&Server, &Report)> {
        self.servers.iter().filter_map(|server| Some((server, server.report.as_ref().ok()?)))
    }

    /// The members that answer.
    pub fn reports(&self) -> impl Iterator<Item = (&Server, &Report)> {
        self.answering()
            .filter(|(server, report)| self.member_at(server).is_some_and(|it| it.id == report.id))
    }

    /// The highest value that any member reports.
    pub fn highest(&self, field: &str) -> i64 {
        self.reports().map(|(_, report)| report.number(field)).max().unwrap_or(0)
    }

    /// A member that can pass an order on to the Raft group.
    pub fn contact(&self) -> Option<&Server> {
        let rank = |(server, report): &(&Server, &Report)| {
            (!server.instance.is_leaving(), report.is_ok(), server.instance.is_ready())
        };
        self.reports().max_by_key(rank).map(|(server, _)| server)
    }

    pub fn availability(&self) -> Result<(), String> {
        let assigned: usize = self.members.iter().map(|it| super::slots::count(&it.slots)).sum();
        if self.members.is_empty() {
            return Err("no member of the cluster answers".to_owned());
        }
        if assigned < super::slots::SLOT_COUNT {
            return Err("not all slots have an owner".to_owned());
        }
        for primary in self.members.iter().filter(|it| it.has_slots()) {
            let report = self.reports().find(|(_, report)| report.id == primary.id);
            let serves =
                report.is_some_and(|(_, it)| it.is_ok() && it.text("cluster_waiting").is_empty());
            if primary.is_failed || !serves {
                return Err(format!("the primary {} does not serve", primary.pod_name()));
            }
        }
        Ok(())
    }

    pub fn server_statuses(&self) -> Vec<ServerStatus> {
        let role = |server: &Server| match self.member_at(server) {
            None => "unknown",
            Some(member) if member.is_failed => "failed",
            Some(member) if member.primary.is_some() => "replica",
            Some(member) if server.is_witness() && !member.has_slots() => "witness",
            Some(_) => "primary",
        };
        let status = |server: &Server| ServerStatus {
            pod: server.instance.pod_name(),
            volume: server.instance.name.clone(),
            shard: server.instance.group.clone(),
            role: role(server).to_owned(),
        };
        self.servers.iter().map(status).collect()
    }
}

impl Server {
    pub fn is_witness(&self) -> bool {
        self.instance.group == WITNESS
    }
}

impl fmt::Display for Server {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.instance.pod_name())
    }
}

pub async fn connect(access: &Access, instance: &Instance, host: &str) -> Result<Connection> {
    let pod = instance.pod.as_ref().filter(|it| it.problem.is_none());
    access.connect(pod.and_then(|it| it.address).context("its pod does not run")?, host).await
}

async fn read_report(access: &Access, instance: &Instance, host: &str) -> Result<Report> {
    let reading = async {
        let mut connection = connect(access, instance, host).await?;
        Report::read(&mut connection, host).await
    };
    timeout(REPORT_TIME, reading).await.map_err(|_| anyhow!("no answer"))?
}
