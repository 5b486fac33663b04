//! [`Instance`]: one server or node, as Kubernetes has it.

use std::collections::BTreeMap;

use anyhow::Result;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;

use super::pod::PodState;
use super::{
    GROUP_LABEL, IMAGE_ANNOTATION, INITIALIZED_ANNOTATION, INSTANCE_LABEL, LEAVING_ANNOTATION,
};
use crate::control::{Owner, Progress};

/// A volume, a StatefulSet of the same name, and its one pod. No name is used twice.
#[derive(Clone, Debug, Default)]
pub struct Instance {
    pub name: String,
    pub group: String,
    pub volume: Option<Volume>,
    pub stateful_set: Option<SetState>,
    pub pod: Option<PodState>,
}

#[derive(Clone, Debug, Default)]
pub struct Volume {
    pub uid: String,
    pub annotations: BTreeMap<String, String>,
    /// It is marked as leaving, is being deleted, or has lost its storage.
    pub is_leaving: bool,
    pub is_terminating: bool,
    pub is_bound: bool,
    pub is_initialized: bool,
    pub has_owner: bool,
}

#[derive(Clone, Debug, Default)]
pub struct SetState {
    pub uid: String,
    /// Those of the next pod.
    pub annotations: BTreeMap<String, String>,
    pub has_one_replica: bool,
}

impl Instance {
    /// All instances of a resource, in the order of their names.
    pub async fn list(owner: &Owner) -> Result<Vec<Self>> {
        let (sets, pods) = tokio::try_join!(owner.list::<StatefulSet>(), owner.list::<Pod>())?;
        // A volume is created first and read last, so only a lost one can be missing.
        let claims = owner.list::<PersistentVolumeClaim>().await?;
        let mut instances = BTreeMap::new();
        for claim in &claims {
            if let Some(instance) = entry(&mut instances, claim.labels()) {
                instance.volume = Some(Volume::of(claim));
            }
        }
        for set in &sets {
            if let Some(instance) = entry(&mut instances, set.labels()) {
                instance.stateful_set = Some(SetState::of(set));
            }
        }
        for pod in &pods {
            if let Some(instance) = entry(&mut instances, pod.labels()) {
                instance.pod = Some(PodState::of(pod));
            }
        }
        Ok(instances.into_values().collect())
    }

    pub fn pod_name(&self) -> String {
        format!("{}-0", self.name)
    }

    pub fn is_leaving(&self) -> bool {
        self.volume.as_ref().is_none_or(|it| it.is_leaving)
    }

    /// Whether Kubernetes keeps one pod of it running.
    pub fn is_started(&self) -> bool {
        self.stateful_set.as_ref().is_some_and(|it| it.has_one_replica)
    }

    pub fn is_ready(&self) -> bool {
        self.pod.as_ref().is_some_and(|it| it.is_ready)
    }

    pub fn pod_annotation(&self, name: &str) -> Option<&str> {
        self.pod.as_ref()?.annotation(name)
    }

    /// A pod of an earlier operator does not tell, and most likely has the image of its spec.
    pub fn has_image(&self, image: &str) -> bool {
        self.pod_annotation(IMAGE_ANNOTATION).is_none_or(|it| it == image)
    }

    pub fn problem(&self) -> Option<&str> {
        self.pod.as_ref()?.problem.as_deref()
    }

    /// What the operator waits for, if the pod does not run.
    pub fn absence(&self) -> Option<Progress> {
        let name = self.pod_name();
        let Some(pod) = &self.pod else {
            let advice = "the events of its StatefulSet tell if Kubernetes refuses it";
            return Some(Progress::waiting(
                "WaitingForPod",
                format!("{name} does not exist yet; {advice}"),
            ));
        };
        if let Some(problem) = &pod.problem {
            return Some(Progress::stalled("PodFailing", format!("{name}: {problem}")));
        }
        if pod.is_terminating {
            return Some(Progress::waiting("WaitingForPod", format!("{name} is ending")));
        }
        if pod.is_stuck {
            let message = format!("{name} has not started yet; its events say why");
            return Some(Progress::waiting("WaitingForPod", message));
        }
        let starting = || Progress::waiting("WaitingForPod", format!("{name} is starting"));
        pod.address.is_none().then(starting)
    }
}

/// Such as `5/6`.
pub fn ready_count(instances: &[Instance]) -> String {
    format!("{}/{}", instances.iter().filter(|it| it.is_ready()).count(), instances.len())
}

fn entry<'i>(
    instances: &'i mut BTreeMap<String, Instance>,
    labels: &BTreeMap<String, String>,
) -> Option<&'i mut Instance> {
    let name = labels.get(INSTANCE_LABEL)?.clone();
    let group = labels.get(GROUP_LABEL)?.clone();
    Some(instances.entry(name.clone()).or_insert(Instance { name, group, ..Instance::default() }))
}

impl Volume {
    pub(super) fn initialized_by(&self) -> Option<&str> {
        self.annotations.get(INITIALIZED_ANNOTATION).map(String::as_str)
    }

    fn of(claim: &PersistentVolumeClaim) -> Self {
        let phase = claim.status.as_ref().and_then(|it| it.phase.as_deref());
        let is_terminating = claim.metadata.deletion_timestamp.is_some();
        let is_marked = claim.annotations().contains_key(LEAVING_ANNOTATION);
        Self {
            uid: claim.uid().unwrap_or_default(),
            annotations: claim.annotations().clone(),
            is_leaving: is_marked || is_terminating || phase == Some("Lost"),
            is_terminating,
            is_bound: phase == Some("Bound"),
            is_initialized: claim.annotations().contains_key(INITIALIZED_ANNOTATION),
            has_owner: !claim.owner_references().is_empty(),
        }
    }
}

impl SetState {
    fn of(set: &StatefulSet) -> Self {
        let spec = set.spec.clone().unwrap_or_default();
        Self {
            uid: set.uid().unwrap_or_default(),
            annotations: spec.template.metadata.and_then(|it| it.annotations).unwrap_or_default(),
            has_one_replica: spec.replicas == Some(1),
        }
    }
}
