//! The containers that run `ferrokit-server`, as a server and as a tool.

use serde_json::json;

use super::parameters::{self, FILE_ANNOTATION};
use super::{WITNESS, archives, probes, witness};
use crate::api::cluster::{Archive, ClusterSpec, ClusterStatus};
use crate::api::common::Storage;
use crate::control::Owner;
use crate::workloads::instance::Instance;
use crate::workloads::jobs::BACKUP_PATH;
use crate::workloads::services::{Port, host_of};
use crate::workloads::template::{Container, DATA_PATH, Template, ZONE_LABEL};

pub const CLIENT_PORT: Port = ("redis", 6379);
/// Clients cannot use up its connections. No service leads to it.
pub const ADMIN_PORT: Port = ("admin", 6380);
pub const PEER_PORT: Port = ("cluster", 16379);
pub const METRICS_PORT: Port = ("metrics", 9121);
pub const STUDIO_PORT: Port = ("studio", 8001);

/// The operator, its jobs and the replicas log in as this user.
pub const OPERATOR_USER: &str = "ferrokit-operator";
pub const PASSWORD_KEY: &str = "password";
pub const USERS_KEY: &str = "users.acl";

pub const CERTIFICATE_PATH: &str = "/etc/ferrokit/tls/tls.crt";
pub const KEY_PATH: &str = "/etc/ferrokit/tls/tls.key";
pub const AUTHORITY_PATH: &str = "/etc/ferrokit/tls/ca.crt";

const WITNESS_ENGINE: &str = "lsm:./db?memory=16MiB";
const WITNESS_SIZE: &str = "1Gi";

/// Kubernetes gives a pod the zone of its machine since 1.35. Without that, a machine is a zone.
const START: &str = r#"exec ferrokit-server "$@" --cluster-zone "${ZONE:-$MACHINE}""#;

pub fn operator_secret(owner: &Owner) -> String {
    format!("{}-operator", owner.name)
}

pub fn users_secret(owner: &Owner) -> String {
    format!("{}-acl", owner.name)
}

pub fn storage_of(spec: &ClusterSpec, group: &str) -> Storage {
    let size = if group == WITNESS { WITNESS_SIZE } else { &spec.storage.size };
    Storage { size: size.to_owned(), ..spec.storage.clone() }
}

pub fn template(
    owner: &Owner,
    spec: &ClusterSpec,
    status: &ClusterStatus,
    instance: &Instance,
) -> Template {
    let is_witness = instance.group == WITNESS;
    let mut container = server(owner, spec, &host_of(owner, instance));
    probes::add(&mut container, spec, is_witness);
    if is_witness {
        container.add_args(&["--engine", WITNESS_ENGINE, "--io-threads", "1"]);
        container.fields["resources"] = json!({
            "requests": {"cpu": "50m", "memory": "128Mi"},
            "limits": {"cpu": "1", "memory": "512Mi"},
        });
    } else {
        container.add_args(&["--engine", &engine_url(spec)]);
        add_studio(&mut container, spec);
    }
    if let Some((archive, url)) = spec.archive.as_ref().zip(archives::url_of(status, instance)) {
        container.add_args(&["--archive-url", &url]);
        add_archive_access(&mut container, archive);
    }
    let mut template = Template::new(owner, instance, &spec.pods, container);
    let file = parameters::file(&parameters::for_new_pods(spec, status));
    template.live_annotations.insert(FILE_ANNOTATION, file);
    if is_witness {
        template.hide_from_clients();
        template.prefer_distance_from(owner, &spec.pods, witness::AVOIDED_GROUP);
    }
    template
}

/// Writes a backup of the cluster to [`BACKUP_PATH`].
pub fn backup(owner: &Owner, spec: &ClusterSpec) -> Container {
    let mut container =
        Container::new("backup", &spec.image, &["ferrokit-server", "cluster-backup"]);
    let service = format!("{}.{}.svc.{}", owner.name, owner.namespace, owner.operator.domain);
    container.add_args(&[&login_url(&service), BACKUP_PATH]);
    add_tool_login(&mut container, owner, spec);
    container
}

/// Fills the cluster of `host`, or only checks the sources. The caller adds the sources.
pub fn restore(owner: &Owner, spec: &ClusterSpec, host: Option<&str>) -> Container {
    let mut container =
        Container::new("restore", &spec.image, &["ferrokit-server", "cluster-restore"]);
    match host {
        Some(host) => {
            // An earlier attempt may have left keys.
            container.add_args(&[&login_url(host), "--replace", "--drop-other-tenants"]);
            add_tool_login(&mut container, owner, spec);
        }
        None => container.add_args(&["--check"]),
    }
    if let Some(memory) = spec.engine_options.get("memory") {
        container.add_args(&["--scratch-options", &format!("memory={memory}")]);
    }
    container
}

pub fn add_archive_access(container: &mut Container, archive: &Archive) {
    container.add_credentials(archive.credentials_secret.as_deref());
    if let Some(secret) = &archive.key_secret {
        container.mount_secret("archive-key", "/etc/ferrokit/archive", &secret.name);
        container
            .add_args(&["--archive-key-file", &format!("/etc/ferrokit/archive/{}", secret.key)]);
    }
}

/// It has no seeds, so a server with an empty volume stays alone until the operator introduces it.
fn server(owner: &Owner, spec: &ClusterSpec, host: &str) -> Container {
    let mut container = Container::new("server", &spec.image, &["sh", "-c", START, "start"]);
    let field = json!({"fieldPath": format!("metadata.annotations['{FILE_ANNOTATION}']")});
    let file = json!({"downwardAPI": {"items": [{"path": "server.toml", "fieldRef": field}]}});
    container.mount("parameters", "/etc/ferrokit/parameters", file);
    container.mount_secret("users", "/etc/ferrokit/users", &users_secret(owner));
    container.add_args(&["/etc/ferrokit/parameters/server.toml", "--dir", DATA_PATH]);
    container.add_args(&["--bind", "* -::*", "--protected-mode", "no"]);
    container.add_args(&["--metrics-addr", &format!("0.0.0.0:{}", METRICS_PORT.1)]);
    container.add_args(&["--aclfile", &format!("/etc/ferrokit/users/{USERS_KEY}")]);
    container.add_args(&["--masteruser", OPERATOR_USER]);
    container.add_args(&["--cluster-enabled", "yes", "--cluster-port", &PEER_PORT.1.to_string()]);
    container.add_args(&["--cluster-announce-ip", host, "--replica-announce-ip", host]);
    for variable in ["FERROKIT_MASTERAUTH", "FERROKIT_CLUSTER_SECRET", "REDISCLI_AUTH"] {
        container.env_from_secret(variable, &operator_secret(owner), PASSWORD_KEY);
    }
    container.env_from_field("ZONE", &format!("metadata.labels['{ZONE_LABEL}']"));
    container.env_from_field("MACHINE", "spec.nodeName");
    // An older server ignores the variable, but would refuse the argument.
    container
        .push("env", json!({"name": "FERROKIT_ADMIN_PORT", "value": ADMIN_PORT.1.to_string()}));
    [CLIENT_PORT, ADMIN_PORT, PEER_PORT, METRICS_PORT]
        .into_iter()
        .for_each(|port| container.expose(port));
    if let Some(tls) = &spec.tls {
        add_certificates(&mut container, &tls.secret_name);
        container.add_args(&["--port", "0", "--tls-port", &CLIENT_PORT.1.to_string()]);
        container.add_args(&["--tls-replication", "yes", "--tls-cluster", "yes"]);
        container.add_args(&["--tls-auth-clients", if tls.auth_clients { "yes" } else { "no" }]);
    }
    container
}

fn add_studio(container: &mut Container, spec: &ClusterSpec) {
    let Some(studio) = &spec.studio else { return };
    container.expose(STUDIO_PORT);
    container.add_args(&["--studio-addr", &format!("0.0.0.0:{}", STUDIO_PORT.1)]);
    if !studio.hosts.is_empty() {
        container.add_args(&["--studio-hosts", &studio.hosts.join(" ")]);
    }
    if spec.tls.is_some() {
        container.add_args(&["--studio-tls", "yes"]);
    }
}

fn add_certificates(container: &mut Container, secret: &str) {
    container.mount_secret("tls", "/etc/ferrokit/tls", secret);
    container.add_args(&["--tls-cert-file", CERTIFICATE_PATH, "--tls-key-file", KEY_PATH]);
    container.add_args(&["--tls-ca-cert-file", AUTHORITY_PATH]);
}

fn add_tool_login(container: &mut Container, owner: &Owner, spec: &ClusterSpec) {
    container.env_from_secret("REDISCLI_AUTH", &operator_secret(owner), PASSWORD_KEY);
    if let Some(tls) = &spec.tls {
        container.add_args(&["--tls"]);
        add_certificates(container, &tls.secret_name);
    }
}

fn login_url(host: &str) -> String {
    format!("redis://{OPERATOR_USER}:@{host}:{}", CLIENT_PORT.1)
}

fn engine_url(spec: &ClusterSpec) -> String {
    let options = spec.engine_options.iter().map(|(name, value)| format!("{name}={value}"));
    let url = format!("{}:./db?{}", spec.engine, Vec::from_iter(options).join("&"));
    url.trim_end_matches('?').to_owned()
}
