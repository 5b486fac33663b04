//! The loop of a controller. Watches only say when to look: a cache may lack the last step, so each
//! reconciliation reads its objects from the API server.

use std::convert::Infallible;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures_util::StreamExt;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{ObjectReference, PersistentVolumeClaim, Pod};
use kube::api::{ApiResource, DynamicObject, PostParams};
use kube::core::object::HasStatus;
use kube::runtime::controller::{self, Action, Controller};
use kube::runtime::events::{Event, EventType};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher;
use kube::{Api, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::owner::{KIND_LABEL, NAME_LABEL};
use super::progress::Outcome;
use super::{Operator, Owner, Progress, Setbacks};
use crate::api::common::Conditions;

const STEP_TIME_MAX: Duration = Duration::from_secs(120);
/// This includes reading the resource, and writing its status.
const RECONCILING_TIME_MAX: Duration = Duration::from_secs(150);
const DEBOUNCE_TIME: Duration = Duration::from_millis(250);
const CONCURRENCY: u16 = 16;

/// A custom resource with a controller.
pub trait Managed:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + HasStatus<Status: Clone + Default + PartialEq + Serialize + Send + Sync>
    + Clone
    + Debug
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
    fn conditions(status: &mut Self::Status) -> &mut Conditions;

    /// Takes at most one step towards the spec. Changes of `status` are stored afterwards, and may
    /// be lost. So a decision that must outlive the process is a step of its own.
    fn advance(
        &self,
        owner: &Owner,
        status: &mut Self::Status,
        setbacks: &mut Setbacks,
    ) -> impl Future<Output = Result<Progress>> + Send;
}

/// Reconciles the resources of one kind, in one namespace or in all.
pub async fn watch<R: Managed>(operator: &Arc<Operator>, namespace: Option<&str>) {
    // Untyped, so that one resource that cannot be parsed does not stop the watch of all.
    let api_of = |kind: &ApiResource| match namespace {
        Some(name) => Api::<DynamicObject>::namespaced_with(operator.client.clone(), name, kind),
        None => Api::all_with(operator.client.clone(), kind),
    };
    let kind = ApiResource::erase::<R>(&());
    let config = controller::Config::default().debounce(DEBOUNCE_TIME).concurrency(CONCURRENCY);
    let mut controller =
        Controller::new_with(api_of(&kind), watcher::Config::default(), kind.clone());
    operator.metrics.show_conditions(&kind.kind, controller.store());
    let labelled = watcher::Config::default().labels(&format!("{KIND_LABEL}={}", kind.kind));
    for part in [
        ApiResource::erase::<Pod>(&()),
        ApiResource::erase::<PersistentVolumeClaim>(&()),
        ApiResource::erase::<Job>(&()),
    ] {
        let kind = kind.clone();
        controller = controller.watches_with(api_of(&part), part, labelled.clone(), move |it| {
            let owner = ObjectRef::new_with(it.labels().get(NAME_LABEL)?, kind.clone());
            Some(owner.within(&it.namespace()?))
        });
    }
    let on_error = |_, error: &Infallible, _| match *error {};
    let outcomes =
        controller.with_config(config).run(reconcile::<R>, on_error, Arc::clone(operator));
    let mut outcomes = outcomes.boxed();
    while let Some(outcome) = outcomes.next().await {
        if let Err(controller::Error::QueueError(error)) = outcome {
            tracing::warn!(kind = kind.kind, %error, "a watch has failed, and begins again");
        }
    }
}

async fn reconcile<R: Managed>(
    cached: Arc<DynamicObject>,
    operator: Arc<Operator>,
) -> Result<Action, Infallible> {
    let began = Instant::now();
    let reference = cached.object_ref(&ApiResource::erase::<R>(&()));
    let step = timeout(RECONCILING_TIME_MAX, Box::pin(take_step::<R>(&cached, &operator))).await;
    let outcome = match step.context("Kubernetes does not answer").flatten() {
        Ok(outcome) => outcome,
        Err(error) => {
            publish(&operator, &reference, &Progress::failed(&error)).await;
            Outcome::Stalled
        }
    };
    operator.metrics.count(&R::kind(&()), outcome.name(), began.elapsed());
    Ok(Action::requeue(outcome.pause()))
}

async fn take_step<R: Managed>(
    cached: &DynamicObject,
    operator: &Arc<Operator>,
) -> Result<Outcome> {
    operator.election.confirm().await?;
    let name = cached.name_any();
    let kind = ApiResource::erase::<R>(&());
    let namespace = cached.namespace().unwrap_or_default();
    let api = Api::<DynamicObject>::namespaced_with(operator.client.clone(), &namespace, &kind);
    let object = api.get_opt(&name).await?;
    let Some(mut object) = object.filter(|it| it.meta().deletion_timestamp.is_none()) else {
        return Ok(Outcome::Done);
    };
    let report = match serde_json::from_value::<R>(json!(object)) {
        Ok(resource) => advance(operator, &resource).await?,
        Err(error) => report_unreadable(&object, &error),
    };
    if report.is_news {
        publish(operator, &object.object_ref(&kind), &report.progress).await;
    }
    let Some(status) = report.changed_status else { return Ok(report.progress.outcome) };
    object.data["status"] = status;
    // The resource has its version, so a decision about an outdated spec is refused.
    match api.replace_status(&name, &PostParams::default(), &object).await {
        Ok(_) => Ok(report.progress.outcome),
        Err(kube::Error::Api(error)) if matches!(error.code, 404 | 409) => Ok(Outcome::Acted),
        Err(error) => Err(error).context("the status cannot be written"),
    }
}

/// What a step has to tell.
struct Report {
    progress: Progress,
    is_news: bool,
    changed_status: Option<Value>,
}

async fn advance<R: Managed>(operator: &Arc<Operator>, resource: &R) -> Result<Report> {
    let owner = Owner::new(operator, resource)?;
    let mut status = resource.status().cloned().unwrap_or_default();
    R::conditions(&mut status).observed_generation = resource.meta().generation;
    let mut setbacks = Setbacks::default();
    let step = timeout(STEP_TIME_MAX, resource.advance(&owner, &mut status, &mut setbacks)).await;
    let progress = step.context("a step has taken too long").flatten();
    let progress = progress.unwrap_or_else(|error| Progress::failed(&error));
    let progress = setbacks.beside(progress);
    let is_news = R::conditions(&mut status).show(&progress);
    let changed_status = (resource.status() != Some(&status)).then(|| json!(status));
    Ok(Report { progress, is_news, changed_status })
}

/// Changes only the conditions, because the rest of the status has decisions.
fn report_unreadable(object: &DynamicObject, error: &serde_json::Error) -> Report {
    let message = format!("the operator cannot read this resource: {error}");
    let progress = Progress::stalled("Unreadable", message);
    let mut status = object.data["status"].clone();
    let former: Conditions = serde_json::from_value(status.clone()).unwrap_or_default();
    let mut conditions = former.clone();
    conditions.observed_generation = object.metadata.generation;
    conditions.doubt_availability();
    let is_news = conditions.show(&progress);
    status["observedGeneration"] = json!(conditions.observed_generation);
    status["conditions"] = json!(conditions.conditions);
    Report { progress, is_news, changed_status: (conditions != former).then_some(status) }
}

async fn publish(operator: &Operator, resource: &ObjectReference, progress: &Progress) {
    let Progress { outcome, reason, message } = progress;
    let ObjectReference { kind, namespace, name, .. } = resource;
    tracing::info!(parent: None, kind, namespace, name, reason, "{message:?}");
    let event = Event {
        type_: if *outcome == Outcome::Stalled { EventType::Warning } else { EventType::Normal },
        reason: (*reason).to_owned(),
        note: Some(message.clone()),
        // The recorder counts events of one action and reason as a series, which keeps its first note.
        action: format!("Reconcile-{}", super::fingerprint(message)),
        secondary: None,
    };
    if let Err(error) = operator.recorder.publish(&event, resource).await {
        tracing::warn!(%error, "an event is lost");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::FerrokitCluster;

    #[test]
    fn a_resource_that_cannot_be_read_is_stalled_and_keeps_its_decisions() {
        let mut conditions = Conditions::default();
        conditions.set_available(Ok(()));
        conditions.show(&Progress::done("Ready", "all is well"));
        let status = json!({"initialized": true, "conditions": conditions.conditions});
        let fields = json!({"metadata": {}, "spec": {"image": 1}, "status": status});
        let error = serde_json::from_value::<FerrokitCluster>(fields.clone()).unwrap_err();
        let mut object: DynamicObject = serde_json::from_value(fields).unwrap();

        let status = report_unreadable(&object, &error).changed_status.unwrap();
        let shown = status["conditions"].as_array().unwrap().iter();
        let shown = Value::from_iter(shown.map(|it| json!([it["type"], it["status"]])));
        assert_eq!(
            shown,
            json!([["Available", "Unknown"], ["Stalled", "True"], ["Ready", "False"]])
        );
        assert_eq!(status["initialized"], true);

        object.data["status"] = status;
        assert!(report_unreadable(&object, &error).changed_status.is_none());
    }
}
