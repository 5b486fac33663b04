//! [`FerrokitNodeCluster`]: a cluster of transactional nodes.

use std::collections::{BTreeMap, BTreeSet};

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup::BackupSource;
use super::cluster::Tls;
use super::common::{
    Conditions, PodOptions, SecretKey, Setting, Storage, name_rule, reserved_rule,
};

/// The options that the operator sets, or whose defaults it relies on.
const RESERVED_OPTIONS: &str = "client-address cluster-token-file engine join listen logfile \
    metrics-addr peer-address peer-listen peer-tls-ca-file peer-tls-cert-file peer-tls-key-file \
    reload-period roles tls-cert-file tls-client-ca-file tls-key-file token-file users-file zone";
/// A node could not start with any other prefix in its file of users.
const PREFIX_PATTERN: &str = r"^/(user|system)/([^\x00-\x1f\x7f'*\\]|\\\\|\\x[0-9a-fA-F]{2})*$";

#[derive(Clone, Debug, Deserialize, Serialize, CustomResource, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[kube(
    group = "ferrokit.github.io",
    version = "v1",
    kind = "FerrokitNodeCluster",
    doc = "A cluster of ferrokit-node, the ordered and transactional key-value store.",
    namespaced,
    shortname = "fkn",
    category = "ferrokit",
    status = "NodeClusterStatus",
    validation = name_rule(),
    printcolumn(name = "Replicas", type_ = "integer", json_path = ".status.replicas"),
    printcolumn(name = "Pods", type_ = "string", json_path = ".status.pods"),
    printcolumn(name = "Available", type_ = "string", json_path = ".status.conditions[?(@.type=='Available')].status"),
    printcolumn(name = "State", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].message", priority = 1)
)]
#[x_kube(
    validation = Rule::new("self.count >= self.replicas")
        .message("each replica needs a node of its own: count must be at least replicas"),
    validation = Rule::new("size(self.zones) == 0 || self.pods.spread != 'Zones' || self.count <= size(self.zones) && self.pools.all(pool, pool.count <= size(self.zones))")
        .message("pods.spread: Zones allows only one node of a pool in each zone"),
    validation = Rule::new("size(self.zones) == 0 || !('topology.kubernetes.io/zone' in self.pods.nodeSelector)")
        .message("give either zones or a zone in pods.nodeSelector"),
    validation = Rule::new("has(self.tls) && self.tls.authClients || self.users.all(user, size(user.commonNames) == 0)")
        .message("commonNames need tls.authClients"),
    validation = Rule::new("has(self.tls) == has(oldSelf.tls)")
        .message("TLS cannot be turned on or off: restore a backup into a new cluster"),
    validation = Rule::new("!has(self.restore) || has(oldSelf.restore)")
        .message("only a new cluster can be restored")
)]
pub struct NodeClusterSpec {
    /// The image of ferrokit-node. A change upgrades the pods one at a time.
    #[schemars(regex(pattern = r"^\S+$"))]
    pub image: String,
    /// How many nodes have all roles. They form the pool main.
    #[serde(default = "three")]
    #[schemars(range(min = 1, max = 100))]
    pub count: i32,
    /// How many copies all data has. A lower number deletes copies.
    #[serde(default = "three")]
    #[x_kube(validation = Rule::new("self in [1, 3, 5, 7]").message("replicas must be 1, 3, 5 or 7"))]
    pub replicas: i32,
    /// Further nodes, which have only some roles.
    #[serde(default)]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub pools: Vec<Pool>,
    /// Values of the label topology.kubernetes.io/zone. The nodes of each pool are divided evenly
    /// among these zones, and stay there. Without the list, Kubernetes chooses.
    #[serde(default)]
    #[schemars(with = "Vec<String>", length(max = 16), extend("x-kubernetes-list-type" = "set"))]
    #[schemars(inner(regex(pattern = r"^[a-zA-Z0-9]([\w.-]{0,61}[a-zA-Z0-9])?$")))]
    pub zones: BTreeSet<String>,
    /// The options of the engine lsm, such as memory: 2GiB.
    #[serde(default)]
    #[x_kube(
        validation = Rule::new("!('object' in self)").message("the nodes cannot share one object tier"),
        validation = Rule::new("!('durability' in self)").message("a cluster always has the durability sync")
    )]
    pub engine_options: BTreeMap<String, Setting>,
    /// The volume of each pod.
    pub storage: Storage,
    /// How the pods run. A change restarts them one at a time.
    #[serde(default)]
    pub pods: PodOptions,
    /// Options of the node, such as transaction-age: 10s. A change restarts the pods one at a time.
    #[serde(default)]
    #[schemars(extend("maxProperties" = 64))]
    #[x_kube(
        validation = reserved_rule("options", RESERVED_OPTIONS),
        validation = Rule::new("self.all(name, name.matches('^[-a-z0-9]+$'))").message("write the options in lower case, with hyphens")
    )]
    pub config: BTreeMap<String, Setting>,
    /// The users. Unless it is listed, the user default may do everything, with the token in the
    /// Secret NAME-token. A change needs no restart.
    #[serde(default)]
    #[schemars(length(max = 1000), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub users: Vec<NodeUser>,
    /// Encrypts all connections, except those for metrics.
    pub tls: Option<Tls>,
    /// Where a new cluster gets its data.
    pub restore: Option<NodeRestore>,
}

fn three() -> i32 {
    3
}

#[derive(Clone, Debug, Deserialize, Serialize, KubeSchema)]
pub struct Pool {
    /// A part of the names of its pods.
    #[schemars(length(max = 8), regex(pattern = r"^[a-z0-9]+$"))]
    #[x_kube(validation = Rule::new("self != 'main'").message("main is the pool of spec.count"))]
    pub name: String,
    /// How many nodes it has.
    #[schemars(range(min = 0, max = 100))]
    pub count: i32,
    /// Some of proxy, storage, controller and coordinator.
    #[schemars(with = "Vec<String>", length(min = 1), extend("x-kubernetes-list-type" = "set"))]
    #[schemars(inner(regex(pattern = r"^(proxy|storage|controller|coordinator)$")))]
    pub roles: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeUser {
    /// The name in errors and logs.
    #[schemars(length(max = 128), regex(pattern = r"^[\w.@-]+$"))]
    #[x_kube(validation = Rule::new("self != 'ferrokit-operator'").message("that is the operator's own user"))]
    pub name: String,
    /// The user's tokens, one on each line.
    pub token_secret: Option<SecretKey>,
    /// A client without a token is this user if its certificate has one of these common names.
    #[serde(default)]
    #[schemars(inner(regex(pattern = r"^[^\x00-\x1f\x7f]+$")))]
    pub common_names: Vec<String>,
    /// The prefixes that the user may read, such as /user/shop/. \xNN stands for any byte.
    #[serde(default)]
    #[schemars(inner(regex(pattern = PREFIX_PATTERN)))]
    pub read: Vec<String>,
    /// The prefixes that the user may write.
    #[serde(default)]
    #[schemars(inner(regex(pattern = PREFIX_PATTERN)))]
    pub write: Vec<String>,
    /// Whether the user may describe and change the cluster.
    #[serde(default)]
    pub admin: bool,
}

#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
pub struct NodeRestore {
    /// A backup.
    pub backup: BackupSource,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeClusterStatus {
    #[serde(flatten)]
    pub conditions: Conditions,
    /// How many copies the cluster keeps.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<i64>,
    /// How many pods are ready, of how many.
    pub pods: String,
    /// The nodes.
    pub nodes: Vec<NodeStatus>,
    /// Whether clients are admitted. From then on, nothing is bootstrapped or restored.
    pub initialized: bool,
    /// Where the cluster has got its first data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
pub struct NodeStatus {
    /// The name of the pod.
    pub pod: String,
    /// The name of its PersistentVolumeClaim.
    pub volume: String,
    /// The name of its pool.
    pub pool: String,
    /// Its id in the cluster.
    pub id: Option<i64>,
    /// Its failure domain.
    pub zone: Option<String>,
    /// One of alive, full, unreachable, dead, leaving, removed and unknown.
    pub state: String,
}
