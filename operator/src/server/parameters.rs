//! The parameters of a pod. They are an annotation, which the pod sees as its configuration file.
//! So each pod has a file of its own, with the values that its server has accepted or started with.

use std::collections::BTreeMap;

use serde_json::json;

use super::observation::Update;
use crate::api::cluster::{ClusterSpec, ClusterStatus};
use crate::control::fingerprint;
use crate::workloads::instance::Instance;
use crate::workloads::template::Template;

pub const FILE_ANNOTATION: &str = "ferrokit.github.io/parameters";
/// The [`mark`] of parameters that the server may have, although its file lacks them.
pub const PENDING_ANNOTATION: &str = "ferrokit.github.io/pending-parameters";
/// The [`mark`] of parameters of which the server takes the rest only at a start.
pub const RESTART_ANNOTATION: &str = "ferrokit.github.io/restart-for-parameters";

pub type Parameters = BTreeMap<String, String>;

pub fn of_spec(spec: &ClusterSpec) -> Parameters {
    spec.config.iter().map(|(name, value)| (name.clone(), value.to_string())).collect()
}

pub fn of_pod(instance: &Instance) -> Parameters {
    let parse = |line: &str| {
        let (name, value) = line.split_once(" = ")?;
        Some((serde_json::from_str(name).ok()?, serde_json::from_str(value).ok()?))
    };
    instance.pod_annotation(FILE_ANNOTATION).unwrap_or_default().lines().filter_map(parse).collect()
}

/// No server could start with a refused value, so new pods get the former one.
pub fn for_new_pods(spec: &ClusterSpec, status: &ClusterStatus) -> Parameters {
    let mut parameters = of_spec(spec);
    for refused in status.refused_parameters.iter().filter(|it| it.is_in(spec)) {
        match &refused.former {
            Some(value) => parameters.insert(refused.name.clone(), value.clone()),
            None => parameters.remove(&refused.name),
        };
    }
    parameters
}

/// The file in TOML, which has the escapes of JSON.
pub fn file(parameters: &Parameters) -> String {
    let lines =
        parameters.iter().map(|(name, value)| format!("{} = {}\n", json!(name), json!(value)));
    "# From the FerrokitCluster.\n".to_owned() + &String::from_iter(lines)
}

/// It includes the image, because another release may take other parameters.
pub fn mark(spec: &ClusterSpec) -> String {
    fingerprint(&format!("{}\n{}", spec.image, file(&of_spec(spec))))
}

/// Whether the server may have values of an earlier spec, which its file lacks.
pub fn has_unknown_values(instance: &Instance, spec: &ClusterSpec) -> bool {
    instance.pod_annotation(PENDING_ANNOTATION).is_some_and(|it| it != mark(spec))
}

pub fn awaits_restart(instance: &Instance, spec: &ClusterSpec) -> bool {
    instance.pod_annotation(RESTART_ANNOTATION) == Some(&mark(spec))
}

pub fn update_for(instance: &Instance, spec: &ClusterSpec, template: &Template) -> Update {
    let set = instance.stateful_set.as_ref();
    let is_set_current = set.is_none_or(|it| template.matches(&it.annotations));
    let Some(pod) = &instance.pod else {
        return if is_set_current { Update::None } else { Update::Restart };
    };
    // Only a start gives a parameter its default again.
    let has_removed = of_pod(instance).keys().any(|name| !spec.config.contains_key(name));
    let needs_restart = !template.has_revision_of(&pod.annotations)
        || has_unknown_values(instance, spec)
        || awaits_restart(instance, spec)
        || has_removed;
    if needs_restart {
        Update::Restart
    } else if !template.matches(&pod.annotations) {
        Update::Parameters
    } else if is_set_current {
        Update::None
    } else {
        Update::Template
    }
}

#[cfg(test)]
pub mod tests {
    use serde_json::Value;

    use super::*;
    use crate::api::cluster::RefusedParameter;
    use crate::workloads::pod::PodState;

    pub fn spec(image: &str, config: Value) -> ClusterSpec {
        let fields = json!({"image": image, "storage": {"size": "1Gi"}, "config": config});
        serde_json::from_value(fields).unwrap()
    }

    fn template(spec: &ClusterSpec) -> Template {
        let live_annotations = [(FILE_ANNOTATION, file(&of_spec(spec)))].into();
        Template { fields: json!({"image": spec.image}), live_annotations }
    }

    /// Its pod has started with the image `old`, and with 1 for the parameters `a` and `b`.
    pub fn instance(marks: &[(&str, &ClusterSpec)]) -> Instance {
        let mut present = template(&spec("old", json!({"a": 1, "b": 1}))).json();
        let annotations = serde_json::from_value(present["metadata"]["annotations"].take());
        let mut pod = PodState { annotations: annotations.unwrap(), ..PodState::default() };
        pod.annotations.extend(marks.iter().map(|(name, spec)| (name.to_string(), mark(spec))));
        Instance { pod: Some(pod), ..Instance::default() }
    }

    pub fn refusal_of(name: &str, value: &str, former: Option<&str>) -> RefusedParameter {
        let former = former.map(str::to_owned);
        RefusedParameter { name: name.into(), value: value.into(), image: "old".into(), former }
    }

    fn update(wanted: &ClusterSpec, marks: &[(&str, &ClusterSpec)]) -> Update {
        update_for(&instance(marks), wanted, &template(wanted))
    }

    #[test]
    fn only_what_cannot_be_set_needs_a_restart() {
        let changed = &spec("old", json!({"a": 2, "b": 1, "c": 1}));
        assert_eq!(update(changed, &[]), Update::Parameters);
        assert_eq!(update(changed, &[(RESTART_ANNOTATION, changed)]), Update::Restart);
        assert_eq!(update(&spec("old", json!({"a": 1})), &[]), Update::Restart);
        assert_eq!(update(&spec("new", json!({"a": 1, "b": 1})), &[]), Update::Restart);
    }

    #[test]
    fn a_change_that_is_taken_back_leaves_no_trace() {
        let former = &spec("old", json!({"a": 1, "b": 1}));
        let changed = &spec("old", json!({"a": 2, "b": 1}));
        assert_eq!(update(former, &[(RESTART_ANNOTATION, changed)]), Update::None);
        assert_eq!(update(former, &[(PENDING_ANNOTATION, changed)]), Update::Restart);
    }

    #[test]
    fn new_pods_get_no_value_that_their_image_has_refused() {
        let refused_parameters = vec![refusal_of("a", "x", Some("1")), refusal_of("c", "x", None)];
        let status = &ClusterStatus { refused_parameters, ..ClusterStatus::default() };
        let given = |image, config| json!(for_new_pods(&spec(image, config), status));
        let wrong = json!({"a": "x", "b": "2", "c": "x"});
        assert_eq!(given("old", wrong.clone()), json!({"a": "1", "b": "2"}));
        assert_eq!(given("new", wrong.clone()), wrong);
        assert_eq!(given("old", json!({"a": "3"})), json!({"a": "3"}));
    }

    #[test]
    fn a_value_cannot_begin_another_line() {
        let file = file(&[("a".to_owned(), "x\"\nport = 1".to_owned())].into());
        assert_eq!(Vec::from_iter(file.lines().skip(1)), [r#""a" = "x\"\nport = 1""#]);
    }
}
