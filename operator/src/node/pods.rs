//! The containers that run `ferrokit-node`, as a node and as a tool.

use serde_json::{Value, json};

use crate::api::common::PodOptions;
use crate::api::node_cluster::NodeClusterSpec;
use crate::control::Owner;
use crate::workloads::instance::Instance;
use crate::workloads::jobs::{self, BACKUP_PATH};
use crate::workloads::services::{Port, host_of};
use crate::workloads::template::{Container, DATA_PATH, Template, ZONE_LABEL};

pub const CLIENT_PORT: Port = ("grpc", 7420);
pub const PEER_PORT: Port = ("peers", 7421);
pub const METRICS_PORT: Port = ("metrics", 9122);

pub const TOKEN_KEY: &str = "token";
pub const USERS_KEY: &str = "users.toml";
pub const SEEDS_KEY: &str = "join";

/// On a volume: the zone in which its pod must run.
pub const ZONE_ANNOTATION: &str = "ferrokit.github.io/zone";
/// The pod sees it as its configuration file.
const OPTIONS_ANNOTATION: &str = "ferrokit.github.io/options";

const TOKEN_PATH: &str = "/etc/ferrokit/operator/token";
const CERTIFICATE_PATH: &str = "/etc/ferrokit/tls/tls.crt";
const KEY_PATH: &str = "/etc/ferrokit/tls/tls.key";
const AUTHORITY_PATH: &str = "/etc/ferrokit/tls/ca.crt";
const BACKUP_FILE: &str = "node.backup";

/// Kubernetes gives a pod the zone of its machine since 1.35. Without that, a machine is a zone.
const START: &str = r#"exec ferrokit-node "$@" --zone "${ZONE:-$MACHINE}""#;
/// An earlier job may have succeeded unseen.
const BOOTSTRAP: &str = r#"said=`ferrokit-node bootstrap "$@" 2>&1`; code=$?; echo "$said"
case $said in *"of a cluster already"*) ;; *) exit $code; esac"#;

/// It has the token of the operator, of its jobs, and of the nodes among themselves.
pub fn operator_secret(owner: &Owner) -> String {
    format!("{}-operator", owner.name)
}

pub fn users_secret(owner: &Owner) -> String {
    format!("{}-acl", owner.name)
}

/// The seeds are no part of the template, so that a change of members restarts no pod.
pub fn seeds_secret(owner: &Owner) -> String {
    format!("{}-seeds", owner.name)
}

pub fn peer_address(host: &str) -> String {
    format!("{host}:{}", PEER_PORT.1)
}

pub fn pinned_zone<'i>(spec: &NodeClusterSpec, instance: &'i Instance) -> Option<&'i String> {
    let zone = instance.volume.as_ref()?.annotations.get(ZONE_ANNOTATION);
    zone.filter(|_| !spec.zones.is_empty())
}

/// The pod can only join a cluster, so an empty volume never begins a second one.
pub fn template(owner: &Owner, spec: &NodeClusterSpec, instance: &Instance) -> Template {
    let mut container = Container::new("node", &spec.image, &["sh", "-c", START, "start"]);
    add_identity(&mut container, owner, spec, instance);
    add_files(&mut container, owner);
    add_serving_certificates(&mut container, spec);
    add_ports(&mut container);
    container.env_from_secret("FERROKIT_NODE_JOIN", &seeds_secret(owner), SEEDS_KEY);
    container.env_from_field("MACHINE", "spec.nodeName");
    match pinned_zone(spec, instance) {
        Some(zone) => container.push("env", json!({"name": "ZONE", "value": zone})),
        None => container.env_from_field("ZONE", &format!("metadata.labels['{ZONE_LABEL}']")),
    }
    let pool = spec.pools.iter().find(|it| it.name == instance.group);
    if let Some(pool) = pool {
        container.add_args(&["--roles", &Vec::from_iter(pool.roles.clone()).join(",")]);
    }
    let mut options = pod_options(spec, instance);
    options.annotations.insert(OPTIONS_ANNOTATION.to_owned(), options_file(spec));
    let mut template = Template::new(owner, instance, &options, container);
    if pool.is_some_and(|it| !it.roles.contains("proxy")) {
        template.hide_from_clients();
    }
    template
}

/// The template of the job that makes a volume the first node of a new cluster.
pub fn bootstrap(owner: &Owner, spec: &NodeClusterSpec, instance: &Instance) -> Value {
    let mut container = Container::new("bootstrap", &spec.image, &["sh", "-c", BOOTSTRAP, "start"]);
    add_identity(&mut container, owner, spec, instance);
    container.add_args(&["--replicas", &spec.replicas.to_string()]);
    let claim = json!({"persistentVolumeClaim": {"claimName": instance.name}});
    container.mount("data", DATA_PATH, claim);
    let mut storage = spec.storage.clone();
    storage.scratch_size = None;
    let mut template =
        jobs::template(owner, &pod_options(spec, instance), &storage, vec![container]);
    // This job decides where the volume lies, and so where its node must run.
    if let Some(affinity) = &spec.pods.affinity {
        template["spec"]["affinity"] = json!(affinity);
    }
    template
}

/// Writes a backup of the cluster to [`BACKUP_PATH`].
pub fn backup(owner: &Owner, spec: &NodeClusterSpec) -> Container {
    let script = format!(r#"mkdir -p {BACKUP_PATH} && exec ferrokit-node cli backup "$@""#);
    let mut container = Container::new("backup", &spec.image, &["sh", "-c", &script, "backup"]);
    let service = format!("{}.{}.svc.{}", owner.name, owner.namespace, owner.operator.domain);
    add_tool_arguments(&mut container, owner, spec, &service);
    container
}

/// Verifies the backup in [`BACKUP_PATH`].
pub fn check(spec: &NodeClusterSpec) -> Container {
    let file = format!("{BACKUP_PATH}/{BACKUP_FILE}");
    Container::new("check", &spec.image, &["ferrokit-node", "cli", "restore", "--check", &file])
}

/// Fills the cluster of `host` from [`BACKUP_PATH`]. It refuses a cluster that has data.
pub fn restore(owner: &Owner, spec: &NodeClusterSpec, host: &str) -> Container {
    let mut container =
        Container::new("restore", &spec.image, &["ferrokit-node", "cli", "restore"]);
    add_tool_arguments(&mut container, owner, spec, host);
    container
}

fn pod_options(spec: &NodeClusterSpec, instance: &Instance) -> PodOptions {
    let mut options = spec.pods.clone();
    if let Some(zone) = pinned_zone(spec, instance) {
        options.node_selector.insert(ZONE_LABEL.to_owned(), zone.clone());
    }
    options
}

fn add_identity(
    container: &mut Container,
    owner: &Owner,
    spec: &NodeClusterSpec,
    instance: &Instance,
) {
    container.add_args(&["--engine", &engine_url(spec)]);
    container.add_args(&["--listen", &format!("0.0.0.0:{}", CLIENT_PORT.1)]);
    container.add_args(&["--peer-listen", &peer_address("0.0.0.0")]);
    container.add_args(&["--peer-address", &peer_address(&host_of(owner, instance))]);
    add_token(container, owner);
    container.add_args(&["--cluster-token-file", TOKEN_PATH]);
}

fn add_files(container: &mut Container, owner: &Owner) {
    let field = json!({"fieldPath": format!("metadata.annotations['{OPTIONS_ANNOTATION}']")});
    let file = json!({"downwardAPI": {"items": [{"path": "node.toml", "fieldRef": field}]}});
    container.mount("options", "/etc/ferrokit/options", file);
    container.add_args(&["--config", "/etc/ferrokit/options/node.toml"]);
    container.mount_secret("users", "/etc/ferrokit/users", &users_secret(owner));
    container.add_args(&["--users-file", &format!("/etc/ferrokit/users/{USERS_KEY}")]);
}

fn add_ports(container: &mut Container) {
    [CLIENT_PORT, PEER_PORT, METRICS_PORT].into_iter().for_each(|port| container.expose(port));
    container.add_args(&["--metrics-addr", &format!("0.0.0.0:{}", METRICS_PORT.1)]);
    let health = json!({"path": "/health", "port": METRICS_PORT.0});
    container.fields["readinessProbe"] =
        json!({"httpGet": health, "periodSeconds": 2, "timeoutSeconds": 5});
    // Unlike /health, this answers 200 while the engine opens, and without room or a majority.
    container.probe_liveness(json!({"httpGet": {"path": "/metrics", "port": METRICS_PORT.0}}));
}

fn add_serving_certificates(container: &mut Container, spec: &NodeClusterSpec) {
    let Some(tls) = &spec.tls else { return };
    add_certificate(container, &tls.secret_name);
    container.add_args(&["--peer-tls-cert-file", CERTIFICATE_PATH]);
    container.add_args(&["--peer-tls-key-file", KEY_PATH, "--peer-tls-ca-file", AUTHORITY_PATH]);
    if tls.auth_clients {
        container.add_args(&["--tls-client-ca-file", AUTHORITY_PATH]);
    }
}

fn add_tool_arguments(
    container: &mut Container,
    owner: &Owner,
    spec: &NodeClusterSpec,
    host: &str,
) {
    container.add_args(&[&format!("{BACKUP_PATH}/{BACKUP_FILE}")]);
    container.add_args(&["--url", &format!("cluster://{host}:{}", CLIENT_PORT.1)]);
    add_token(container, owner);
    if let Some(tls) = &spec.tls {
        add_certificate(container, &tls.secret_name);
        container.add_args(&["--tls-ca-file", AUTHORITY_PATH]);
    }
}

/// As a variable, the file also serves `kubectl exec POD -- ferrokit-node cli`.
fn add_token(container: &mut Container, owner: &Owner) {
    container.mount_secret("operator", "/etc/ferrokit/operator", &operator_secret(owner));
    container.push("env", json!({"name": "FERROKIT_NODE_TOKEN_FILE", "value": TOKEN_PATH}));
}

fn add_certificate(container: &mut Container, secret: &str) {
    container.mount_secret("tls", "/etc/ferrokit/tls", secret);
    container.add_args(&["--tls-cert-file", CERTIFICATE_PATH, "--tls-key-file", KEY_PATH]);
}

/// The file in TOML, which has the escapes of JSON.
fn options_file(spec: &NodeClusterSpec) -> String {
    let lines = spec.config.iter().map(|(name, value)| format!("{name} = {}\n", json!(value)));
    "# From the FerrokitNodeCluster.\n".to_owned() + &String::from_iter(lines)
}

fn engine_url(spec: &NodeClusterSpec) -> String {
    let option = |(name, value)| format!("{name}={value}");
    let options = Vec::from_iter(spec.engine_options.iter().map(option));
    format!("lsm:{DATA_PATH}/db?{}", options.join("&")).trim_end_matches('?').to_owned()
}
