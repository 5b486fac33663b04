//! The fields that several resources have.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use k8s_openapi::api::core::v1::{Affinity, EnvVar, ResourceRequirements, Toleration};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::KubeSchema;
use kube::core::{Message, Rule};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// The name of a resource begins the names of its services and pods, which are DNS labels.
pub fn name_rule() -> Rule {
    Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]{0,34}[a-z0-9])?$')").message(
        "the name must begin with a letter, and have at most 36 letters, digits and hyphens",
    )
}

/// Refuses a map that has one of these keys, which are separated by spaces.
pub fn reserved_rule(noun: &str, keys: &str) -> Rule {
    let keys: Vec<_> = keys.split_whitespace().collect();
    let given = format!("{keys:?}.filter(name, name in self)");
    let message = format!("'the operator sets these {noun} itself: %s'.format([{given}])");
    Rule::new(format!("size({given}) == 0")).message(Message::Expression(message))
}

/// The value of a parameter or an option. The `IntOrString` of Kubernetes has only 32 bits, although
/// its schema admits 64.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(untagged)]
pub enum Setting {
    Number(serde_json::Number),
    Text(String),
}

impl JsonSchema for Setting {
    fn schema_name() -> Cow<'static, str> {
        "Setting".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"x-kubernetes-int-or-string": true})
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(formatter),
            Self::Text(text) => text.fmt(formatter),
        }
    }
}

/// The volume of each pod.
#[derive(Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Such as 10Gi. A volume can grow if its storage class allows that, and cannot shrink.
    // No rule forbids a lower value, since a size that Kubernetes refuses must be taken back.
    #[schemars(length(max = 32))]
    #[x_kube(
        validation = Rule::new("isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0")
            .message("the size must be a quantity of at least 1Gi")
    )]
    pub size: String,
    /// The storage class of volumes that are made from now on.
    pub class_name: Option<String>,
    /// What happens to the volumes when this resource is deleted. A new resource of the same name
    /// takes retained volumes over.
    #[serde(default)]
    pub when_deleted: WhenDeleted,
    /// The size of the temporary volume on which a job keeps all data during a backup or a restore.
    /// Without it, the job uses the disk of its machine.
    #[schemars(regex(pattern = r"^[0-9]+(\.[0-9]+)?[MGTP]i?$"))]
    pub scratch_size: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
pub enum WhenDeleted {
    #[default]
    Retain,
    Delete,
}

/// How the pods run. A change restarts them one at a time.
#[derive(Clone, Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodOptions {
    /// The processor time and memory of each pod.
    pub resources: Option<ResourceRequirements>,
    /// What copies of the same data must not share. They always prefer different machines and zones.
    #[serde(default)]
    pub spread: Spread,
    /// The labels that a machine must have.
    #[serde(default)]
    pub node_selector: BTreeMap<String, String>,
    /// Further rules for the place of the pods, beside those of spread. Jobs follow only nodeAffinity.
    pub affinity: Option<Affinity>,
    /// The taints that a machine may have.
    #[serde(default)]
    pub tolerations: Vec<Toleration>,
    /// The priority class of the pods.
    pub priority_class_name: Option<String>,
    /// The service account, such as one that may use a bucket.
    pub service_account_name: Option<String>,
    /// The names of the Secrets with which images are pulled.
    #[serde(default)]
    pub image_pull_secrets: Vec<String>,
    /// Further labels of the pods.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Further annotations of the pods.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
    /// Further variables of the environment.
    #[serde(default)]
    pub env: Vec<EnvVar>,
    /// Further volumes, such as a Secret with the key of an embedder. Jobs do not get them.
    #[serde(default)]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub volumes: Vec<FurtherVolume>,
    /// The number of the user and group that run the pods and own the files. The default is 999.
    #[schemars(range(min = 1, max = 2147483647))]
    pub user_id: Option<i64>,
}

/// A volume as a pod has it, such as secret: {secretName: billing}, together with its mountPath.
#[derive(Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct FurtherVolume {
    /// Its name in this list.
    #[schemars(length(max = 50), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// The directory in which the program sees its files.
    #[schemars(length(max = 256), regex(pattern = "^(/[^/:]+)+$"))]
    #[x_kube(validation = Rule::new("!self.matches('^/(data|etc/ferrokit)(/|$)')").message("the operator uses /data and /etc/ferrokit itself"))]
    pub mount_path: String,
    /// Kubernetes checks these fields when the operator applies a StatefulSet.
    #[serde(flatten)]
    pub source: BTreeMap<String, serde_json::Value>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
pub enum Spread {
    Zones,
    #[default]
    Machines,
    BestEffort,
}

/// A value in a Secret of the same namespace.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
pub struct SecretKey {
    /// The name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// The key within it.
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

/// The part of a status that every resource has.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Conditions {
    /// The generation of the resource that this status is about.
    pub observed_generation: Option<i64>,
    /// Ready: the resource is as its spec asks. Available: the cluster serves.
    /// Stalled: the operator cannot go on.
    #[serde(default)]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}
