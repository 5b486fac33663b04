//! The parts of a pod that do not depend on its program.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::instance::Instance;
use super::services::Port;
use super::{GROUP_LABEL, IMAGE_ANNOTATION, INSTANCE_LABEL, REVISION_ANNOTATION, SERVING_LABEL};
use crate::api::common::{PodOptions, Spread};
use crate::control::{Owner, fingerprint};

pub const DATA_PATH: &str = "/data";
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
const MACHINE_LABEL: &str = "kubernetes.io/hostname";
const DEFAULT_USER_ID: i64 = 999;
/// A pod serves so long after its deletion, until its services have stopped sending it clients.
const DRAINING_SECONDS: u32 = 2;
const TERMINATION_SECONDS: u32 = 60;
/// A program is restarted when it has missed all probes for three minutes.
const LIVENESS_PERIOD_SECONDS: u32 = 30;
const LIVENESS_FAILURES: u32 = 6;
pub const LIVENESS_TIMEOUT_SECONDS: u32 = 25;
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// A container, with the volumes that it needs.
#[derive(Clone)]
pub struct Container {
    pub fields: Value,
    volumes: BTreeMap<String, Value>,
}

impl Container {
    pub fn new(name: &str, image: &str, command: &[impl AsRef<str>]) -> Self {
        let fields = json!({
            "name": name,
            "image": image,
            "command": Vec::from_iter(command.iter().map(AsRef::as_ref)),
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "securityContext": {
                "allowPrivilegeEscalation": false,
                "readOnlyRootFilesystem": true,
                "capabilities": {"drop": ["ALL"]},
            },
        });
        Self { fields, volumes: BTreeMap::new() }
    }

    /// Adds an item to a list, such as `env`.
    pub fn push(&mut self, list: &str, item: Value) {
        match &mut self.fields[list] {
            Value::Array(items) => items.push(item),
            absent => *absent = json!([item]),
        }
    }

    pub fn add_args(&mut self, arguments: &[&str]) {
        arguments.iter().for_each(|argument| self.push("args", json!(argument)));
    }

    pub fn expose(&mut self, (name, port): Port) {
        self.push("ports", json!({"name": name, "containerPort": port}));
    }

    /// `probe` says only how to ask.
    pub fn probe_liveness(&mut self, mut probe: Value) {
        probe["periodSeconds"] = json!(LIVENESS_PERIOD_SECONDS);
        probe["timeoutSeconds"] = json!(LIVENESS_TIMEOUT_SECONDS);
        probe["failureThreshold"] = json!(LIVENESS_FAILURES);
        self.fields["livenessProbe"] = probe;
    }

    pub fn env_from_secret(&mut self, variable: &str, secret: &str, key: &str) {
        let source = json!({"secretKeyRef": {"name": secret, "key": key}});
        self.push("env", json!({"name": variable, "valueFrom": source}));
    }

    pub fn env_from_field(&mut self, variable: &str, path: &str) {
        self.push("env", json!({"name": variable, "valueFrom": {"fieldRef": {"fieldPath": path}}}));
    }

    /// Each key of the Secret becomes a variable.
    pub fn add_credentials(&mut self, secret: Option<&str>) {
        if let Some(name) = secret {
            self.push("envFrom", json!({"secretRef": {"name": name}}));
        }
    }

    pub fn mount(&mut self, name: &str, path: &str, mut source: Value) {
        self.push("volumeMounts", json!({"name": name, "mountPath": path}));
        source["name"] = json!(name);
        self.volumes.insert(name.to_owned(), source);
    }

    pub fn mount_secret(&mut self, name: &str, path: &str, secret: &str) {
        self.mount(name, path, json!({"secret": {"secretName": secret}}));
    }
}

/// The spec of a pod whose containers run one after another. It meets the standard `restricted`.
pub(super) fn pod_spec(options: &PodOptions, containers: Vec<Container>) -> Value {
    let mut volumes = BTreeMap::new();
    let mut sequence = Vec::new();
    for mut container in containers {
        options.env.iter().for_each(|variable| container.push("env", json!(variable)));
        if container.fields["resources"].is_null() {
            container.fields["resources"] = json!(options.resources);
        }
        volumes.extend(container.volumes);
        sequence.push(container.fields);
    }
    let last = sequence.pop();
    let user = options.user_id.unwrap_or(DEFAULT_USER_ID);
    let pull_secrets = options.image_pull_secrets.iter().map(|name| json!({"name": name}));
    json!({
        "initContainers": sequence,
        "containers": [last],
        "volumes": Value::from_iter(volumes.into_values()),
        "automountServiceAccountToken": false,
        // A service named ferrokit would set FERROKIT_PORT, which the server reads.
        "enableServiceLinks": false,
        "serviceAccountName": options.service_account_name,
        "priorityClassName": options.priority_class_name,
        "imagePullSecrets": Value::from_iter(pull_secrets),
        "nodeSelector": options.node_selector,
        "tolerations": options.tolerations,
        "securityContext": {
            "runAsNonRoot": true,
            "runAsUser": user,
            "runAsGroup": user,
            "fsGroup": user,
            "fsGroupChangePolicy": "OnRootMismatch",
            "seccompProfile": {"type": "RuntimeDefault"},
        },
    })
}

/// The labels of the pods of instances.
pub(super) fn member_labels(owner: &Owner) -> BTreeMap<String, String> {
    let mut labels = owner.labels();
    labels.insert("app.kubernetes.io/component".to_owned(), "member".to_owned());
    labels
}

fn group_labels(owner: &Owner, group: &str) -> BTreeMap<String, String> {
    let mut labels = member_labels(owner);
    labels.insert(GROUP_LABEL.to_owned(), group.to_owned());
    labels
}

/// The pod that an instance should have.
#[derive(Clone)]
pub struct Template {
    /// A change of these fields needs a restart.
    pub fields: Value,
    /// A running pod can take other values of these.
    pub live_annotations: BTreeMap<&'static str, String>,
}

impl Template {
    /// The pods of one group keep apart, as `options.spread` asks.
    pub fn new(
        owner: &Owner,
        instance: &Instance,
        options: &PodOptions,
        mut container: Container,
    ) -> Self {
        let claim = json!({"persistentVolumeClaim": {"claimName": instance.name}});
        container.mount("data", DATA_PATH, claim);
        for volume in &options.volumes {
            // With the prefix, no name is that of a volume of the operator.
            let name = format!("further-{}", volume.name);
            container.mount(&name, &volume.mount_path, json!(volume.source));
        }
        container.fields["lifecycle"] =
            json!({"preStop": {"sleep": {"seconds": DRAINING_SECONDS}}});
        let mut annotations = json!(options.annotations);
        annotations[IMAGE_ANNOTATION] = container.fields["image"].clone();
        let members = member_labels(owner);
        let group = group_labels(owner, &instance.group);
        let mut spec = pod_spec(options, vec![container]);
        spec["terminationGracePeriodSeconds"] = json!(TERMINATION_SECONDS);
        spec["affinity"] = affinity(options, options.spread, &group);
        spec["topologySpreadConstraints"] = even_spread(&members);
        let mut labels = options.labels.clone();
        labels.extend(group);
        labels.insert(INSTANCE_LABEL.to_owned(), instance.name.clone());
        labels.insert(SERVING_LABEL.to_owned(), true.to_string());
        let metadata = json!({"labels": labels, "annotations": annotations});
        Self {
            fields: json!({"metadata": metadata, "spec": spec}),
            live_annotations: BTreeMap::new(),
        }
    }

    /// Replaces the operator's other wishes for the pod's place.
    pub fn prefer_distance_from(&mut self, owner: &Owner, options: &PodOptions, group: &str) {
        let labels = group_labels(owner, group);
        let spec = &mut self.fields["spec"];
        spec["affinity"] = affinity(options, Spread::BestEffort, &labels);
        spec["topologySpreadConstraints"] = Value::Null;
    }

    pub fn hide_from_clients(&mut self) {
        self.fields["metadata"]["labels"][SERVING_LABEL] = json!(false.to_string());
    }

    /// Whether a pod with these annotations differs at most in live ones.
    pub fn has_revision_of(&self, annotations: &BTreeMap<String, String>) -> bool {
        annotations.get(REVISION_ANNOTATION) == Some(&fingerprint(&self.fields))
    }

    /// Whether a pod with these annotations is up to date.
    pub fn matches(&self, annotations: &BTreeMap<String, String>) -> bool {
        let is_same = |(name, value): (&&str, &String)| annotations.get(*name) == Some(value);
        self.has_revision_of(annotations) && self.live_annotations.iter().all(is_same)
    }

    pub fn json(&self) -> Value {
        let mut fields = self.fields.clone();
        let annotations = &mut fields["metadata"]["annotations"];
        annotations[REVISION_ANNOTATION] = json!(fingerprint(&self.fields));
        for (name, value) in &self.live_annotations {
            annotations[name] = json!(value);
        }
        fields
    }
}

/// The user's rules, and those that keep the pods of a group apart.
fn affinity(options: &PodOptions, spread: Spread, group: &BTreeMap<String, String>) -> Value {
    let term = |key: &&str| json!({"topologyKey": key, "labelSelector": {"matchLabels": group}});
    let required_count = match spread {
        Spread::BestEffort => 0,
        Spread::Machines => 1,
        Spread::Zones => 2,
    };
    let (required, preferred) = [MACHINE_LABEL, ZONE_LABEL].split_at(required_count);
    let preferred =
        preferred.iter().map(|key| json!({"weight": 100, "podAffinityTerm": term(key)}));
    let mut affinity = json!(options.affinity.clone().unwrap_or_default());
    let required = Vec::from_iter(required.iter().map(term));
    for (list, mut terms) in [(REQUIRED, required), (PREFERRED, preferred.collect())] {
        let given = &mut affinity["podAntiAffinity"][list];
        terms.extend(given.as_array().into_iter().flatten().cloned());
        *given = json!(terms);
    }
    affinity
}

/// So that no machine or zone has the majority of the voters.
fn even_spread(members: &BTreeMap<String, String>) -> Value {
    let constraint = |key| {
        json!({
            "topologyKey": key,
            "maxSkew": 1,
            "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": {"matchLabels": members},
        })
    };
    json!([constraint(MACHINE_LABEL), constraint(ZONE_LABEL)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_affinity_of_the_spec_adds_to_the_spread() {
        let nodes = json!({REQUIRED: {"nodeSelectorTerms": []}});
        let given = json!({"nodeAffinity": nodes, "podAntiAffinity": {REQUIRED: [{"topologyKey": "rack"}]}});
        let options = serde_json::from_value(json!({"affinity": given})).unwrap();
        let affinity = affinity(&options, Spread::Machines, &BTreeMap::new());
        let keys = affinity["podAntiAffinity"][REQUIRED].as_array().unwrap().iter();
        assert_eq!(Vec::from_iter(keys.map(|it| &it["topologyKey"])), [MACHINE_LABEL, "rack"]);
        assert_eq!(affinity["nodeAffinity"], nodes);
    }
}
