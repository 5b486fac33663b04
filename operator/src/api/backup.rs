//! [`FerrokitBackup`]: one backup of a cluster, or a schedule of them.

use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::core::Rule;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::common::{Conditions, name_rule};

pub const TIMEOUT_SECONDS_MAX: i64 = 86_400;

#[derive(Clone, Debug, Deserialize, Serialize, CustomResource, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[kube(
    group = "ferrokit.github.io",
    version = "v1",
    kind = "FerrokitBackup",
    doc = "One backup of a cluster, or a schedule of them. Deleting it keeps the backups.",
    namespaced,
    shortname = "fkb",
    category = "ferrokit",
    status = "BackupStatus",
    validation = name_rule(),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster.name"),
    printcolumn(name = "Schedule", type_ = "string", json_path = ".spec.schedule"),
    printcolumn(name = "Backups", type_ = "integer", json_path = ".status.count"),
    printcolumn(name = "Newest", type_ = "date", json_path = ".status.backups[0].time"),
    printcolumn(name = "State", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].message", priority = 1)
)]
#[x_kube(
    validation = Rule::new("has(self.schedule) || !(has(self.timeZone) || has(self.retention) || self.paused)")
        .message("timeZone, retention and paused need a schedule"),
    validation = Rule::new("has(self.schedule) == has(oldSelf.schedule)")
        .message("a schedule cannot be added or removed: set paused, or create another FerrokitBackup"),
    validation = Rule::new("self.cluster == oldSelf.cluster")
        .message("the cluster cannot change: create another FerrokitBackup"),
    validation = fixed_destination_rule("url"),
    validation = fixed_destination_rule("claimName")
)]
pub struct BackupSpec {
    /// The cluster, in the same namespace.
    pub cluster: ClusterName,
    /// The backups lie there, in a folder with the name of this resource.
    pub destination: Location,
    /// When backups begin, as for a CronJob, such as "0 3 * * *". Without it, there is one backup.
    #[schemars(length(max = 256))]
    #[x_kube(validation = Rule::new("self.matches('^(@[a-z]+|[^ =]+( +[^ ]+){4})$')")
        .message("a schedule has five fields, such as '0 3 * * *', or is a word such as @daily"))]
    pub schedule: Option<String>,
    /// The time zone of the schedule, such as Europe/Paris. The default is UTC.
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: Option<String>,
    /// Begins no further backups.
    #[serde(default)]
    pub paused: bool,
    /// Which backups stay after a new one is complete. The default is all.
    pub retention: Option<Retention>,
    /// A backup that takes longer is given up, so that the next can begin.
    #[serde(default = "default_timeout")]
    #[schemars(range(min = 10, max = TIMEOUT_SECONDS_MAX))]
    pub timeout_seconds: i64,
}

/// The status lists backups, and a restore looks for them, at the destination of the spec.
fn fixed_destination_rule(field: &str) -> Rule {
    let [new, old] = ["self", "oldSelf"].map(|spec| format!("{spec}.destination.{field}"));
    Rule::new(format!("!has({old}) || has({new}) && {new} == {old}"))
        .message("the destination cannot move: create another FerrokitBackup")
}

fn default_timeout() -> i64 {
    6 * 3600
}

#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
pub struct ClusterName {
    /// The name of the resource.
    #[schemars(length(max = 36), regex(pattern = "^[a-z][-a-z0-9]*$"))]
    pub name: String,
    /// Its kind.
    #[serde(default)]
    pub kind: ClusterKind,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, JsonSchema)]
pub enum ClusterKind {
    #[default]
    FerrokitCluster,
    FerrokitNodeCluster,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, KubeSchema)]
#[x_kube(validation = Rule::new("has(self.count) || has(self.days)").message("give count, days or both"))]
pub struct Retention {
    /// Keeps so many of the newest backups, however old they are.
    #[schemars(range(min = 1))]
    pub count: Option<i32>,
    /// Keeps the backups of so many days, however many they are.
    #[schemars(range(min = 1, max = 36500))]
    pub days: Option<i32>,
}

/// A folder in object storage, or on a volume.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.url) != has(self.claimName)").message("give either url or claimName"),
    validation = Rule::new("has(self.url) || !has(self.credentialsSecret)").message("only a url takes credentials")
)]
pub struct Location {
    /// Such as s3://bucket/backups. The schemes are s3, gs and az.
    #[schemars(length(max = 1024), regex(pattern = r"^(s3|gs|az)://[^\s?#$]+$"))]
    pub url: Option<String>,
    /// The name of a Secret whose keys become variables, such as AWS_ACCESS_KEY_ID.
    #[schemars(length(min = 1, max = 253))]
    pub credentials_secret: Option<String>,
    /// The name of a PersistentVolumeClaim.
    #[schemars(length(min = 1, max = 253))]
    pub claim_name: Option<String>,
}

/// The backup from which a new cluster gets its data.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupSource {
    /// The name of the FerrokitBackup.
    #[schemars(length(max = 36), regex(pattern = "^[a-z][-a-z0-9]*$"))]
    pub name: String,
    /// Its destination. With this field, the FerrokitBackup need not exist here.
    pub location: Option<Location>,
    /// One of its backups, such as 20270105T030012Z-5f2c9a. The default is the newest.
    #[schemars(length(max = 64), regex(pattern = "^[0-9]{8}T[0-9]{6}Z-[0-9a-f]{6}$"))]
    pub id: Option<String>,
}

/// The status of a cluster stores this text, so it must be the same in every release.
impl fmt::Display for BackupSource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the backup {}", self.name)?;
        self.id.iter().try_for_each(|id| write!(formatter, "/{id}"))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupStatus {
    #[serde(flatten)]
    pub conditions: Conditions,
    #[serde(flatten)]
    pub inventory: Inventory,
    /// The latest failure. It stays after later backups have succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<Failure>,
}

impl BackupStatus {
    pub fn newest(&self) -> Option<&StoredBackup> {
        self.inventory.backups.first()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Inventory {
    /// The newest 20 backups, as the last successful job saw them. The newest comes first.
    pub backups: Vec<StoredBackup>,
    /// How many backups there are.
    pub count: i64,
    /// How many further backups the folder has: those of another cluster or FerrokitBackup of the
    /// same name, and those whose manifest cannot be read. This resource never deletes them.
    pub other_count: i64,
}

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
pub struct StoredBackup {
    /// The name of its folder, by which a cluster can restore it.
    pub id: String,
    /// When its upload began. The data was copied and checked before.
    pub time: Time,
    /// The size of its files.
    pub bytes: i64,
}

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
pub struct Failure {
    /// When the work began that has failed.
    pub time: Time,
    /// The cause.
    pub message: String,
}
