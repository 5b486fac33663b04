//! Sends changed parameters to the servers that run, whatever the health of their cluster.
//!
//! A parameter that is refused, or that needs a restart, holds up no other.

use anyhow::Result;
use serde_json::json;

use super::connection::{Connection, Refusal};
use super::observation::Server;
use super::parameters::{
    self, FILE_ANNOTATION, PENDING_ANNOTATION, Parameters, RESTART_ANNOTATION,
};
use super::{Cluster, suspension};
use crate::api::cluster::{ClusterSpec, RefusedParameter, Stage};
use crate::control::{Progress, Setbacks};
use crate::workloads::instance::Instance;

/// With these words a server refuses a parameter that is not live.
const NOT_LIVE: [&str; 2] = ["can't set immutable config", "can't set protected config"];

/// What a server is to be sent.
struct Changes {
    parameters: Parameters,
    /// Otherwise they were all refused before, and are only tried again.
    has_new: bool,
}

/// What it has made of them.
#[derive(Default)]
struct Answer {
    accepted: Parameters,
    needs_restart: bool,
    /// Each with the server's reason.
    refused: Vec<(RefusedParameter, String)>,
}

impl Cluster<'_> {
    /// `None` if nothing has changed, so that the observation still holds.
    pub(super) async fn update_parameters(&mut self, setbacks: &mut Setbacks) -> Option<Progress> {
        let spec = self.spec;
        self.status.refused_parameters.retain(|it| it.is_in(spec));
        let mut refused = Vec::<RefusedParameter>::new();
        let mut has_verdict = false;
        let mut news = Vec::new();
        for (server, _) in self.observation.answering() {
            let changes = Changes::of(&server.instance, spec, &self.status.refused_parameters);
            if changes.has_new && self.stage() == Some(Stage::Uploading) {
                return Some(suspension::lock_users_out(self.status));
            }
            let Some(answer) = setbacks.note(self.configure(server, &changes).await) else {
                continue;
            };
            has_verdict |= server.instance.has_image(&spec.image);
            if changes.has_new || !answer.accepted.is_empty() {
                news.push(answer.summary(server));
            }
            for (parameter, why) in answer.refused {
                setbacks.add("WrongConfig", format!("spec.config: {why}"));
                if refused.iter().all(|it| it.name != parameter.name) {
                    refused.push(parameter);
                }
            }
        }
        if has_verdict {
            self.status.refused_parameters = refused;
        }
        (!news.is_empty()).then(|| Progress::acted("Configuring", news.join("; ")))
    }

    async fn configure(&self, server: &Server, changes: &Changes) -> Result<Answer> {
        if changes.parameters.is_empty() {
            return Ok(Answer::default());
        }
        let instance = &server.instance;
        let mark = parameters::mark(self.spec);
        let mut connection = self.connect(server).await?;
        // Each annotation wakes the controller, so a refused value is tried again without any.
        let is_noted = changes.has_new && !parameters::has_unknown_values(instance, self.spec);
        if is_noted {
            instance.annotate_pod(self.owner, json!({PENDING_ANNOTATION: mark})).await?;
        }
        let answer = self.send(&mut connection, instance, &changes.parameters).await?;
        let mut annotations = json!({});
        if !answer.accepted.is_empty() {
            let mut present = parameters::of_pod(instance);
            present.extend(answer.accepted.clone());
            annotations[FILE_ANNOTATION] = json!(parameters::file(&present));
            instance.annotate_next_pod(self.owner, annotations.clone()).await?;
        }
        if changes.has_new || answer.needs_restart {
            annotations[RESTART_ANNOTATION] = json!(answer.needs_restart.then_some(mark));
        }
        if is_noted {
            annotations[PENDING_ANNOTATION] = json!(null);
        }
        instance.annotate_pod(self.owner, annotations).await?;
        Ok(answer)
    }

    /// A server sets all of a CONFIG SET or none. Some values fit only together, so that comes first.
    async fn send(
        &self,
        connection: &mut Connection,
        instance: &Instance,
        changes: &Parameters,
    ) -> Result<Answer> {
        let mut answer = Answer::default();
        if refusal_of(connection, changes).await?.is_none() {
            answer.accepted = changes.clone();
            return Ok(answer);
        }
        let image = &self.spec.image;
        for (name, value) in changes.clone() {
            let single = Parameters::from([(name.clone(), value.clone())]);
            match refusal_of(connection, &single).await? {
                None => answer.accepted.extend(single),
                Some(why) if NOT_LIVE.iter().any(|it| why.ends_with(it)) => {
                    answer.needs_restart = true
                }
                // The next image may know the parameter.
                Some(_) if !instance.has_image(image) => answer.needs_restart = true,
                Some(why) => {
                    let former = parameters::of_pod(instance).remove(&name);
                    answer.refused.push((
                        RefusedParameter { name, value, image: image.clone(), former },
                        why,
                    ));
                }
            }
        }
        Ok(answer)
    }
}

async fn refusal_of(
    connection: &mut Connection,
    parameters: &Parameters,
) -> Result<Option<String>> {
    let mut command = vec!["CONFIG", "SET"];
    command.extend(parameters.iter().flat_map(|(name, value)| [name.as_str(), value]));
    let Err(error) = connection.run(&command).await else { return Ok(None) };
    let Refusal(why) = error.downcast()?;
    Ok(Some(why))
}

impl Changes {
    fn of(instance: &Instance, spec: &ClusterSpec, refused: &[RefusedParameter]) -> Self {
        let present = parameters::of_pod(instance);
        let was_refused = |name: &String| refused.iter().any(|it| it.name == *name);
        let mut changed = parameters::of_spec(spec);
        changed.retain(|name, value| present.get(name) != Some(value));
        if parameters::awaits_restart(instance, spec) {
            changed.retain(|name, _| was_refused(name));
        }
        Self { has_new: !changed.keys().all(was_refused), parameters: changed }
    }
}

impl Answer {
    fn summary(&self, server: &Server) -> String {
        let names = Vec::from_iter(self.accepted.keys().map(String::as_str));
        if !names.is_empty() {
            format!("set {} on {server}", names.join(", "))
        } else if self.needs_restart {
            format!("{server} needs a restart for its parameters")
        } else {
            format!("{server} refuses a parameter")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::parameters::tests::{instance, refusal_of, spec};

    fn names_in(changes: &Changes) -> String {
        changes.parameters.keys().map(String::as_str).collect()
    }

    #[test]
    fn a_server_gets_live_parameters_although_it_is_to_restart_anyway() {
        let changes = Changes::of(&instance(&[]), &spec("new", json!({"a": 2})), &[]);
        assert_eq!((names_in(&changes).as_str(), changes.has_new), ("a", true));
    }

    #[test]
    fn only_a_refused_parameter_is_sent_again_and_is_no_news() {
        let spec = &spec("old", json!({"a": "x", "b": 1, "c": 2}));
        let instance = &instance(&[(RESTART_ANNOTATION, spec)]);
        let changes = Changes::of(instance, spec, &[refusal_of("a", "x", Some("1"))]);
        assert_eq!((names_in(&changes).as_str(), changes.has_new), ("a", false));
    }
}
