//! The parameters of a pod. They are an annotation, which the pod sees as its configuration file.
//! So each pod changes in its own turn, and a wrong value reaches at most one.

use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::json;

use super::Cluster;
use super::connection::Refusal;
use super::observation::{Server, Update};
use crate::api::cluster::ClusterSpec;
use crate::api::common::Setting;
use crate::control::{Progress, fingerprint};
use crate::workloads::instance::Instance;
use crate::workloads::template::Template;

pub const FILE_ANNOTATION: &str = "ferrokit.github.io/parameters";
/// The fingerprint of parameters that the server may have, although its file lacks them.
const PENDING_ANNOTATION: &str = "ferrokit.github.io/pending-parameters";
/// The fingerprint of parameters that the server takes only at a start.
const RESTART_ANNOTATION: &str = "ferrokit.github.io/restart-for-parameters";
/// The fingerprint of parameters that the server has refused.
const REFUSED_ANNOTATION: &str = "ferrokit.github.io/refused-parameters";

/// The file in TOML, which has the escapes of JSON.
pub fn file(spec: &ClusterSpec) -> String {
    let lines = spec.config.iter().map(|(name, value)| line(name, value) + "\n");
    "# From the FerrokitCluster.\n".to_owned() + &String::from_iter(lines)
}

fn line(name: &str, value: &Setting) -> String {
    format!("{} = {}", json!(name), json!(value.to_string()))
}

pub fn update_for(instance: &Instance, template: &Template) -> Update {
    let set = instance.stateful_set.as_ref();
    let is_set_current = set.is_none_or(|it| template.matches(&it.annotations));
    let Some(pod) = &instance.pod else {
        return if is_set_current { Update::None } else { Update::Restart };
    };
    let wanted = template.live_annotations.get(FILE_ANNOTATION).map_or("", String::as_str);
    let mark = fingerprint(&wanted);
    let pending = pod.annotation(PENDING_ANNOTATION);
    let needs_restart = !template.has_revision_of(&pod.annotations)
        || pending.is_some_and(|it| it != mark)
        || pod.annotation(RESTART_ANNOTATION) == Some(&mark)
        || removes_any(pod.annotation(FILE_ANNOTATION).unwrap_or_default(), wanted);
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

/// Only a start gives a parameter its default again.
fn removes_any(present: &str, wanted: &str) -> bool {
    let wanted: BTreeMap<_, _> = wanted.lines().filter_map(|it| it.split_once(" = ")).collect();
    present
        .lines()
        .filter_map(|it| it.split_once(" = "))
        .any(|(name, _)| !wanted.contains_key(name))
}

impl Cluster<'_> {
    /// The server knows which of its parameters are live, and sets all of a CONFIG SET or none.
    pub(super) async fn configure(&self, server: &Server) -> Result<Progress> {
        let instance = &server.instance;
        let pod = instance.pod.as_ref();
        let present = pod.and_then(|it| it.annotation(FILE_ANNOTATION));
        let present: Vec<_> = present.unwrap_or_default().lines().collect();
        let mut changed = self.spec.config.clone();
        changed.retain(|name, value| !present.contains(&line(name, value).as_str()));
        let mut command = vec!["CONFIG".to_owned(), "SET".to_owned()];
        command.extend(changed.iter().flat_map(|(name, value)| [name.clone(), value.to_string()]));
        let names = Vec::from_iter(changed.into_keys()).join(", ");
        let wanted = file(self.spec);
        let mark = fingerprint(&wanted);
        // Each annotation wakes the controller, so a refused change is tried again without any.
        let was_refused = pod.and_then(|it| it.annotation(REFUSED_ANNOTATION)) == Some(&mark);

        let mut connection = self.connect(server).await?;
        if !was_refused {
            instance.annotate_pod(self.owner, json!({PENDING_ANNOTATION: mark})).await?;
        }
        let Err(error) = connection.run(&command).await else {
            instance.start(self.owner, &self.template(server)).await?;
            let done = json!({FILE_ANNOTATION: wanted, PENDING_ANNOTATION: null, RESTART_ANNOTATION: null});
            instance.annotate_pod(self.owner, done).await?;
            return Ok(Progress::acted("Configuring", format!("set {names} on {server}")));
        };
        let Refusal(why) = error.downcast()?;
        if why.ends_with("can't set immutable config")
            || why.ends_with("can't set protected config")
        {
            let postponed = json!({PENDING_ANNOTATION: null, RESTART_ANNOTATION: mark});
            instance.annotate_pod(self.owner, postponed).await?;
            return Ok(Progress::acted(
                "Configuring",
                format!("{server} needs a restart for {names}"),
            ));
        }
        let refused = json!({PENDING_ANNOTATION: null, REFUSED_ANNOTATION: mark});
        instance.annotate_pod(self.owner, refused).await?;
        Ok(Progress::stalled("WrongConfig", format!("spec.config: {why}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workloads::pod::PodState;

    fn template(image: &str, file: &str) -> Template {
        let live_annotations = [(FILE_ANNOTATION, file.to_owned())].into();
        Template { fields: json!({"image": image}), live_annotations }
    }

    fn update(wanted: &Template, marks: &[(&str, &str)]) -> Update {
        let present = template("old", "a = 1\nb = 1").json()["metadata"]["annotations"].take();
        let mut pod = PodState {
            annotations: serde_json::from_value(present).unwrap(),
            ..PodState::default()
        };
        pod.annotations
            .extend(marks.iter().map(|(name, file)| (name.to_string(), fingerprint(file))));
        update_for(&Instance { pod: Some(pod), ..Instance::default() }, wanted)
    }

    #[test]
    fn only_what_cannot_be_set_needs_a_restart() {
        let changed = "a = 2\nb = 1\nc = 1";
        assert_eq!(update(&template("old", changed), &[]), Update::Parameters);
        assert_eq!(
            update(&template("old", changed), &[(RESTART_ANNOTATION, changed)]),
            Update::Restart
        );
        assert_eq!(update(&template("old", "a = 1"), &[]), Update::Restart);
        assert_eq!(update(&template("new", "a = 1\nb = 1"), &[]), Update::Restart);
    }

    #[test]
    fn a_change_that_is_taken_back_leaves_no_trace() {
        let former = template("old", "a = 1\nb = 1");
        assert_eq!(update(&former, &[(RESTART_ANNOTATION, "a = 2")]), Update::None);
        assert_eq!(update(&former, &[(PENDING_ANNOTATION, "a = 2")]), Update::Restart);
    }

    #[test]
    fn a_value_cannot_begin_another_line() {
        let value = Setting::Text("x\"\nport = 1".to_owned());
        assert_eq!(line("a", &value), r#""a" = "x\"\nport = 1""#);
    }
}
