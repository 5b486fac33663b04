//! [`FerrokitCluster`]: a cluster of Redis-compatible servers.

use std::collections::BTreeMap;
use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup::BackupSource;
use super::common::{
    Conditions, PodOptions, SecretKey, Setting, Storage, name_rule, reserved_rule,
};

/// The parameters that the operator sets, or whose defaults it relies on.
pub const RESERVED_PARAMETERS: &str = "aclfile admin-port archive-key-file archive-url \
    availability-zone bind cluster-announce-bus-port cluster-announce-hostname cluster-announce-ip \
    cluster-announce-port cluster-announce-tls-port cluster-config-file cluster-enabled cluster-port \
    cluster-replica-no-failover cluster-secret cluster-seeds cluster-slave-no-failover cluster-zone \
    daemonize dir engine include logfile masterauth masteruser metrics-addr port primaryauth \
    primaryuser protected-mode replica-announce-ip replicaof requirepass slave-announce-ip slaveof \
    studio-addr studio-hosts studio-tls tls-auth-clients tls-ca-cert-file tls-cert-file tls-cluster \
    tls-key-file tls-port tls-replication user";

#[derive(Clone, Debug, Deserialize, Serialize, CustomResource, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[kube(
    group = "ferrokit.github.io",
    version = "v1",
    kind = "FerrokitCluster",
    doc = "A cluster of ferrokit-server, which clients see as a Redis Cluster.",
    namespaced,
    shortname = "fkc",
    category = "ferrokit",
    status = "ClusterStatus",
    validation = name_rule(),
    printcolumn(name = "Shards", type_ = "integer", json_path = ".status.shards"),
    printcolumn(name = "Pods", type_ = "string", json_path = ".status.pods"),
    printcolumn(name = "Available", type_ = "string", json_path = ".status.conditions[?(@.type=='Available')].status"),
    printcolumn(name = "State", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].message", priority = 1)
)]
#[x_kube(
    validation = Rule::new("self.replicas > 0 || self.shards == 1")
        .message("only a single shard can do without replicas"),
    validation = Rule::new("!self.suspended || has(self.archive)")
        .message("a suspended cluster keeps its data in its archive: set archive"),
    validation = Rule::new("!has(self.archive) || self.engine.endsWith('hybridlog') || self.engine.endsWith('lsm')")
        .message("an archive needs the engine hybridlog or lsm"),
    validation = Rule::new("has(self.tls) == has(oldSelf.tls)")
        .message("TLS cannot be turned on or off: restore a backup into a new cluster"),
    validation = Rule::new("!has(self.restore) || has(oldSelf.restore)")
        .message("only a new cluster can be restored"),
    validation = Rule::new("!oldSelf.suspended || has(self.archive) && self.archive.url == oldSelf.archive.url")
        .message("the archive has the only copy of a suspended cluster: resume the cluster first")
)]
pub struct ClusterSpec {
    /// The image of ferrokit-server. A change upgrades the pods one at a time.
    #[schemars(regex(pattern = r"^\S+$"))]
    pub image: String,
    /// Among how many primaries the keys are divided.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 256))]
    pub shards: i32,
    /// How many replicas each primary has. With 0, the cluster is a single pod, for development.
    #[serde(default = "one")]
    #[schemars(range(min = 0, max = 8))]
    pub replicas: i32,
    /// The storage engine.
    #[serde(default = "default_engine")]
    #[schemars(length(max = 20), extend("enum" = ["hybridlog", "lsm", "dash", "mvcc+hybridlog", "mvcc+lsm", "mvcc+dash"]))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("the engine cannot change: restore a backup into a new cluster"))]
    pub engine: String,
    /// The options of the engine's URL, such as memory: 2GiB.
    #[serde(default)]
    #[x_kube(validation = Rule::new("!('object' in self)").message("the servers cannot share one object tier"))]
    pub engine_options: BTreeMap<String, Setting>,
    /// The volume of each pod.
    pub storage: Storage,
    /// How the pods run. A change restarts them one at a time.
    #[serde(default)]
    pub pods: PodOptions,
    /// Parameters of the server, as CONFIG SET takes them. The pods restart only for a parameter
    /// that is not live, or that is removed.
    #[serde(default)]
    #[x_kube(validation = reserved_rule("parameters", RESERVED_PARAMETERS))]
    pub config: BTreeMap<String, Setting>,
    /// The users. Unless it is listed, the user default may do everything, with the password in the
    /// Secret NAME-password.
    #[serde(default)]
    #[schemars(length(max = 1000), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub users: Vec<User>,
    /// Encrypts all connections, except those for metrics.
    pub tls: Option<Tls>,
    /// Uploads all writes, so that any moment can be restored and the cluster can be suspended.
    pub archive: Option<Archive>,
    /// Serves the web studio at the service NAME-studio.
    pub studio: Option<Studio>,
    /// Adds the service NAME-primary, which leads only to primaries.
    #[serde(default)]
    pub primary_service: bool,
    /// Where a new cluster gets its data.
    pub restore: Option<Restore>,
    /// Removes all pods and volumes. The data stays in the archive, and comes back from there.
    #[serde(default)]
    pub suspended: bool,
}

fn one() -> i32 {
    1
}

fn default_engine() -> String {
    "hybridlog".to_owned()
}

#[derive(Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct User {
    /// The name with which the user logs in.
    #[schemars(length(max = 128), regex(pattern = r"^[\w.@:-]+$"))]
    #[x_kube(validation = Rule::new("self != 'ferrokit-operator'").message("that is the operator's own user"))]
    pub name: String,
    /// The rules, as for ACL SETUSER, such as "~shop:* +@all -@dangerous".
    pub rules: String,
    /// The password. A second one may lie in the same Secret, under the key KEY-previous. A change
    /// of the Secret needs no restart.
    pub password_secret: Option<SecretKey>,
}

#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Tls {
    /// A Secret with tls.crt, tls.key and ca.crt. The certificate serves the pods as servers and as
    /// clients, and needs the names NAME.NAMESPACE.svc.cluster.local and
    /// *.NAME-pods.NAMESPACE.svc.cluster.local.
    #[schemars(length(min = 1))]
    pub secret_name: String,
    /// Whether a client must show a certificate too.
    #[serde(default)]
    pub auth_clients: bool,
}

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Archive {
    /// Such as s3://bucket/archives. The schemes are s3, gs and az.
    #[schemars(length(max = 1024), regex(pattern = r"^(s3|gs|az)://[^\s?#$]+$"))]
    pub url: String,
    /// The name of a Secret whose keys become variables, such as AWS_ACCESS_KEY_ID.
    pub credentials_secret: Option<String>,
    /// The 32 bytes with which the archive is encrypted.
    pub key_secret: Option<SecretKey>,
}

#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
pub struct Studio {
    /// The host names under which browsers reach the studio, beside localhost and addresses.
    #[serde(default)]
    #[schemars(inner(regex(pattern = r"^\w[\w.-]*$")))]
    pub hosts: Vec<String>,
}

#[derive(Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[x_kube(
    validation = Rule::new("has(self.backup) != has(self.archive)").message("give either backup or archive"),
    validation = Rule::new("!has(self.time) || has(self.archive)").message("only an archive can be restored to a time")
)]
pub struct Restore {
    /// A backup.
    pub backup: Option<BackupSource>,
    /// The archive of another cluster. The url is that cluster's status.archiveUrl.
    pub archive: Option<Archive>,
    /// The moment of the archive, such as 2027-01-05T10:00:00.250Z. The default is the latest.
    #[schemars(extend("format" = "date-time"))]
    pub time: Option<String>,
}

/// The status stores this text, so it must be the same in every release.
impl fmt::Display for Restore {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(backup) = &self.backup {
            backup.fmt(formatter)?;
        }
        if let Some(archive) = &self.archive {
            write!(formatter, "the archive {}", archive.url)?;
        }
        self.time.iter().try_for_each(|time| write!(formatter, " at {time}"))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterStatus {
    #[serde(flatten)]
    pub conditions: Conditions,
    /// Among how many shards the slots were last spread.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shards: Option<i32>,
    /// Among how many shards they are being spread.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target_shards: Option<i32>,
    /// How many pods are ready, of how many.
    pub pods: String,
    /// The servers.
    pub servers: Vec<ServerStatus>,
    /// The machines and zones from which the witness was last moved away.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub witness_moved_from: Vec<String>,
    /// Whether the cluster has got its slots. From then on, nothing is restored into it.
    pub initialized: bool,
    /// Where the cluster has got its first data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// The values of spec.config that a server has refused. New pods start without them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refused_parameters: Vec<RefusedParameter>,
    /// The folder with the archives of all servers. Each resumption begins another.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive_url: Option<String>,
    /// The archives of present and former servers.
    pub archives: Vec<ArchiveStatus>,
    /// How often the cluster has come back from its archive.
    pub resumptions: i32,
    /// How far a suspension or a resumption has come.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspension: Option<Suspension>,
}

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
pub struct ServerStatus {
    /// The name of the pod.
    pub pod: String,
    /// The name of its PersistentVolumeClaim.
    pub volume: String,
    /// The number of its shard, or witness.
    pub shard: String,
    /// One of primary, replica, witness, failed and unknown.
    pub role: String,
}

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
pub struct RefusedParameter {
    /// The name of the parameter.
    pub name: String,
    /// The refused value.
    pub value: String,
    /// The image of the server that has refused it.
    pub image: String,
    /// The value that stays in force. Without one, the default does.
    pub former: Option<String>,
}

impl RefusedParameter {
    /// Whether the spec still asks for what was refused.
    pub fn is_in(&self, spec: &ClusterSpec) -> bool {
        let wanted = spec.config.get(&self.name);
        self.image == spec.image && wanted.is_some_and(|it| it.to_string() == self.value)
    }
}

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ArchiveStatus {
    /// The archive of one server.
    pub url: String,
    /// Since when other archives have its data. It is deleted after archive-retention.
    pub replaced_at: Option<Time>,
}

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
pub struct Suspension {
    /// The volumes have the data up to Verifying. From Archived on, only the sources have it.
    pub stage: Stage,
    /// When the stage began.
    pub since: Time,
    /// The archives from which the cluster comes back.
    pub sources: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
pub enum Stage {
    LockingOut,
    Uploading,
    Verifying,
    Archived,
    Resuming,
}
