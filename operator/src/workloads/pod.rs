//! [`PodState`]: what the operator needs to know of a pod.

use std::collections::BTreeMap;
use std::net::IpAddr;

use k8s_openapi::api::core::v1::{ContainerState, ContainerStatus, Pod, PodStatus};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;

use super::template::ZONE_LABEL;

const STARTING_TIME: SignedDuration = SignedDuration::from_secs(60);

#[derive(Clone, Debug, Default)]
pub struct PodState {
    pub uid: String,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    pub address: Option<IpAddr>,
    pub machine: Option<String>,
    pub zone: Option<String>,
    pub is_ready: bool,
    pub is_terminating: bool,
    /// Why it does not run. A pod that is only starting has none.
    pub problem: Option<String>,
    /// It has been pending for long, as when it cannot mount a Secret. Only its events say why.
    pub is_stuck: bool,
}

impl PodState {
    pub fn of(pod: &Pod) -> Self {
        let status = pod.status.clone().unwrap_or_default();
        let is_terminating = pod.metadata.deletion_timestamp.is_some();
        let mut conditions = status.conditions.iter().flatten();
        let is_ready = conditions.any(|it| it.type_ == "Ready" && it.status == "True");
        let age = pod.creation_timestamp().map(|it| Timestamp::now().duration_since(it.0));
        let is_pending = status.phase.as_deref() == Some("Pending") && !is_terminating;
        Self {
            is_stuck: is_pending && age > Some(STARTING_TIME),
            uid: pod.uid().unwrap_or_default(),
            labels: pod.labels().clone(),
            annotations: pod.annotations().clone(),
            address: status.pod_ip.as_ref().and_then(|it| it.parse().ok()),
            machine: pod.spec.as_ref().and_then(|it| it.node_name.clone()),
            zone: pod.labels().get(ZONE_LABEL).cloned(),
            is_ready: is_ready && !is_terminating,
            is_terminating,
            problem: problem_of(&status).filter(|_| !is_terminating),
        }
    }

    /// Whether its program does not run, and a restart would therefore interrupt nothing.
    pub fn is_broken(&self) -> bool {
        self.problem.is_some() || self.is_stuck
    }

    pub fn annotation(&self, name: &str) -> Option<&str> {
        self.annotations.get(name).map(String::as_str)
    }
}

fn problem_of(status: &PodStatus) -> Option<String> {
    let mut conditions = status.conditions.iter().flatten();
    if let Some(unscheduled) = conditions.find(|it| it.reason.as_deref() == Some("Unschedulable")) {
        return Some(format!("no machine fits: {}", unscheduled.message.as_deref()?));
    }
    let containers = [&status.init_container_statuses, &status.container_statuses];
    containers.into_iter().flatten().flatten().find_map(problem_of_container)
}

fn problem_of_container(container: &ContainerStatus) -> Option<String> {
    let state = container.state.as_ref()?;
    let Some(waiting) = &state.waiting else { return failure_of(state) };
    match waiting.reason.as_deref()? {
        "ContainerCreating" | "PodInitializing" => None,
        "CrashLoopBackOff" => failure_of(container.last_state.as_ref()?),
        reason => Some(format!("{reason}: {}", waiting.message.as_deref().unwrap_or_default())),
    }
}

/// The message is the end of the log, whose last line has the cause.
fn failure_of(state: &ContainerState) -> Option<String> {
    let end = state.terminated.as_ref().filter(|it| it.exit_code != 0)?;
    let last_line = end.message.as_deref().and_then(|it| it.trim_end().lines().last());
    let cause = end.reason.as_deref().filter(|it| *it == "OOMKilled").or(last_line);
    Some(format!("it ended with code {}: {}", end.exit_code, cause.unwrap_or("no message")))
}
