//! Creating, restarting and removing instances. Each function can be repeated.

use anyhow::Result;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use serde_json::{Value, json};

use super::instance::Instance;
use super::services::headless_name;
use super::template::Template;
use super::{
    GROUP_LABEL, INITIALIZED_ANNOTATION, INSTANCE_LABEL, LEAVING_ANNOTATION, SERVING_LABEL,
};
use crate::api::common::{Storage, WhenDeleted};
use crate::control::{Owner, random_hex};

/// The size that a volume was last asked to have, as the spec spells it.
const SIZE_ANNOTATION: &str = "ferrokit.github.io/size";

impl Instance {
    /// Creates the volume of a new instance, and returns its name.
    pub async fn create(owner: &Owner, group: &str, storage: &Storage) -> Result<String> {
        Self::create_annotated(owner, group, storage, json!({})).await
    }

    pub async fn create_annotated(
        owner: &Owner,
        group: &str,
        storage: &Storage,
        mut annotations: Value,
    ) -> Result<String> {
        annotations[SIZE_ANNOTATION] = json!(storage.size);
        let name = format!("{}-{group}-{}", owner.name, random_hex(3)?);
        let claim = json!({
            "metadata": {
                "labels": {INSTANCE_LABEL: name, GROUP_LABEL: group},
                "annotations": annotations,
                "ownerReferences": owners_of_volume(owner, storage),
            },
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "storageClassName": storage.class_name,
                "resources": {"requests": {"storage": storage.size}},
            },
        });
        owner.create::<PersistentVolumeClaim>(&name, claim).await?;
        Ok(name)
    }

    /// Sets the template of the next pod. A running pod stays as it is.
    pub async fn start(&self, owner: &Owner, template: &Template) -> Result<()> {
        let set = json!({
            "metadata": {"labels": {INSTANCE_LABEL: self.name, GROUP_LABEL: self.group}},
            "spec": {
                "replicas": 1,
                "serviceName": headless_name(&owner.name),
                "updateStrategy": {"type": "OnDelete"},
                "revisionHistoryLimit": 0,
                "selector": {"matchLabels": {INSTANCE_LABEL: self.name}},
                "template": template.json(),
            },
        });
        owner.apply::<StatefulSet>(&self.name, set).await
    }

    pub async fn restart(&self, owner: &Owner, template: &Template) -> Result<()> {
        self.start(owner, template).await?;
        let Some(pod) = &self.pod else { return Ok(()) };
        owner.delete::<Pod>(&self.pod_name(), &pod.uid).await
    }

    /// Removes the pod, and keeps the volume.
    pub async fn stop(&self, owner: &Owner) -> Result<()> {
        let Some(set) = &self.stateful_set else { return Ok(()) };
        owner.delete::<StatefulSet>(&self.name, &set.uid).await
    }

    pub async fn delete_volume(&self, owner: &Owner) -> Result<()> {
        let Some(volume) = &self.volume else { return Ok(()) };
        owner.delete::<PersistentVolumeClaim>(&self.name, &volume.uid).await
    }

    pub async fn mark_leaving(&self, owner: &Owner) -> Result<()> {
        self.annotate_volume(owner, json!({LEAVING_ANNOTATION: "true"})).await
    }

    /// Takes the pod out of the services for clients.
    pub async fn hide_from_clients(&self, owner: &Owner) -> Result<()> {
        self.label_pod(owner, json!({SERVING_LABEL: "false"})).await
    }

    /// A null removes a label.
    pub async fn label_pod(&self, owner: &Owner, labels: Value) -> Result<()> {
        self.patch_pod(owner, json!({"metadata": {"labels": labels}})).await
    }

    /// Leaves the rest of the template as it is, since the pod's turn may not have come.
    pub async fn annotate_next_pod(&self, owner: &Owner, annotations: Value) -> Result<()> {
        let Some(set) = &self.stateful_set else { return Ok(()) };
        let fields = json!({"spec": {"template": {"metadata": {"annotations": annotations}}}});
        owner.patch::<StatefulSet>(&self.name, &set.uid, fields).await
    }

    /// A null removes an annotation.
    pub async fn annotate_pod(&self, owner: &Owner, annotations: Value) -> Result<()> {
        self.patch_pod(owner, json!({"metadata": {"annotations": annotations}})).await
    }

    pub async fn annotate_volume(&self, owner: &Owner, annotations: Value) -> Result<()> {
        self.patch_volume(owner, json!({"metadata": {"annotations": annotations}})).await
    }

    /// Gives the volume the owner and size of the spec, and notes that its cluster has had data.
    pub async fn update_volume(
        &self,
        owner: &Owner,
        storage: &Storage,
        is_initialized: bool,
    ) -> Result<()> {
        let Some(volume) = self.volume.as_ref().filter(|it| !it.is_terminating) else {
            return Ok(());
        };
        if is_initialized && !volume.is_initialized {
            self.annotate_volume(owner, json!({INITIALIZED_ANNOTATION: owner.reference.uid}))
                .await?;
        }
        if volume.has_owner != (storage.when_deleted == WhenDeleted::Delete) {
            let owners = owners_of_volume(owner, storage);
            self.patch_volume(owner, json!({"metadata": {"ownerReferences": owners}})).await?;
        }
        let has_size = volume.annotations.get(SIZE_ANNOTATION) == Some(&storage.size);
        if volume.is_bound && !volume.is_leaving && !has_size {
            let fields = json!({
                "metadata": {"annotations": {SIZE_ANNOTATION: storage.size}},
                "spec": {"resources": {"requests": {"storage": storage.size}}},
            });
            self.patch_volume(owner, fields).await?;
        }
        Ok(())
    }

    async fn patch_pod(&self, owner: &Owner, fields: Value) -> Result<()> {
        let Some(pod) = &self.pod else { return Ok(()) };
        owner.patch::<Pod>(&self.pod_name(), &pod.uid, fields).await
    }

    async fn patch_volume(&self, owner: &Owner, fields: Value) -> Result<()> {
        let Some(volume) = &self.volume else { return Ok(()) };
        owner.patch::<PersistentVolumeClaim>(&self.name, &volume.uid, fields).await
    }
}

fn owners_of_volume(owner: &Owner, storage: &Storage) -> Value {
    match storage.when_deleted {
        WhenDeleted::Retain => json!([]),
        WhenDeleted::Delete => json!([owner.reference]),
    }
}
