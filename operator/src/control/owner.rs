//! [`Owner`]: a custom resource, with access to the objects that belong to it.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, ensure};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams,
    Preconditions,
};
use kube::{Api, Resource, ResourceExt};
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{MANAGER, Operator};

pub(super) const KIND_LABEL: &str = "ferrokit.github.io/kind";
pub(super) const NAME_LABEL: &str = "ferrokit.github.io/name";

/// A kind of object that lives in a namespace.
pub trait Kind:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned
{
}

impl<K> Kind for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
{
}

pub struct Owner {
    pub operator: Arc<Operator>,
    pub namespace: String,
    pub name: String,
    pub reference: OwnerReference,
}

impl Owner {
    pub fn new(operator: &Arc<Operator>, resource: &impl Kind) -> Result<Self> {
        let reference = resource.owner_ref(&()).context("the resource has no uid")?;
        Ok(Self {
            operator: Arc::clone(operator),
            namespace: resource.namespace().context("the resource has no namespace")?,
            name: resource.name_any(),
            reference: OwnerReference { controller: Some(true), ..reference },
        })
    }

    /// The labels of all its objects.
    pub fn labels(&self) -> BTreeMap<String, String> {
        let labels = [
            ("app.kubernetes.io/managed-by", MANAGER),
            (KIND_LABEL, &self.reference.kind),
            (NAME_LABEL, &self.name),
        ];
        labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    }

    pub fn api<K: Kind>(&self) -> Api<K> {
        Api::namespaced(self.operator.client.clone(), &self.namespace)
    }

    pub async fn list<K: Kind>(&self) -> Result<Vec<K>> {
        let selector = format!("{KIND_LABEL}={},{NAME_LABEL}={}", self.reference.kind, self.name);
        Ok(self.api().list(&ListParams::default().labels(&selector)).await?.items)
    }

    /// Creates an object from its fields beside kind and name.
    pub async fn create<K: Kind>(&self, name: &str, fields: Value) -> Result<()> {
        let object = self.object::<K>(name, fields)?;
        let params = PostParams { field_manager: Some(MANAGER.to_owned()), dry_run: false };
        let created = self.untyped::<K>().create(&params, &object).await;
        created.map(drop).with_context(|| format!("creating the {} {name}", K::kind(&())))
    }

    /// Creates or changes an object by server-side apply. Fields that others have added stay.
    pub async fn apply<K: Kind>(&self, name: &str, fields: Value) -> Result<()> {
        let api = self.untyped::<K>();
        let kind = K::kind(&());
        let is_own = api.get_opt(name).await?.is_none_or(|it| self.has_labelled(&it));
        ensure!(is_own, "the {kind} {name} exists, and belongs to something else");
        let patch = Patch::Apply(self.object::<K>(name, fields)?);
        let applied = api.patch(name, &PatchParams::apply(MANAGER).force(), &patch).await;
        applied.map(drop).with_context(|| format!("applying the {kind} {name}"))
    }

    /// Merges fields into the object with this uid. Unlike an apply, that cannot create one.
    pub async fn patch<K: Kind>(&self, name: &str, uid: &str, mut fields: Value) -> Result<()> {
        fields["metadata"]["uid"] = json!(uid);
        let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..Default::default() };
        let patched = self.untyped::<K>().patch(name, &params, &Patch::Merge(fields)).await;
        patched.map(drop).with_context(|| format!("changing the {} {name}", K::kind(&())))
    }

    /// Deletes the object with this uid, and spares a later one of the same name.
    pub async fn delete<K: Kind>(&self, name: &str, uid: &str) -> Result<()> {
        let preconditions = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
        let params = DeleteParams::background().preconditions(preconditions);
        match self.untyped::<K>().delete(name, &params).await {
            Ok(_) => Ok(()),
            Err(kube::Error::Api(error)) if matches!(error.code, 404 | 409) => Ok(()),
            Err(error) => Err(error).context(format!("deleting the {} {name}", K::kind(&()))),
        }
    }

    /// Deletes an object if it exists and belongs to this resource.
    pub async fn remove<K: Kind>(&self, name: &str) -> Result<()> {
        let object = self.untyped::<K>().get_opt(name).await?;
        match object.filter(|it| self.has_labelled(it)).and_then(|it| it.uid()) {
            Some(uid) => self.delete::<K>(name, &uid).await,
            None => Ok(()),
        }
    }

    pub async fn secret(&self, name: &str) -> Result<Secret> {
        let secret = self.api::<Secret>().get_opt(name).await?;
        secret.with_context(|| format!("the Secret {name} does not exist"))
    }

    pub async fn secret_value(&self, name: &str, key: &str) -> Result<Vec<u8>> {
        value_of(&self.secret(name).await?, key)
    }

    /// A value of a Secret, which is created with a random one unless it exists.
    pub async fn generated_secret(&self, name: &str, key: &str) -> Result<Vec<u8>> {
        if let Some(secret) = self.api::<Secret>().get_opt(name).await? {
            let is_former = |it: &OwnerReference| {
                it.kind == self.reference.kind
                    && it.name == self.name
                    && it.uid != self.reference.uid
            };
            // Pods that began with it would not know the value of its replacement.
            let is_garbage = secret.owner_references().iter().any(is_former);
            ensure!(!is_garbage, "the Secret {name} of a deleted resource is not removed yet");
            return value_of(&secret, key);
        }
        let value = random_hex(24)?;
        self.create::<Secret>(name, json!({"stringData": {key: value}})).await?;
        Ok(value.into_bytes())
    }

    fn untyped<K: Kind>(&self) -> Api<DynamicObject> {
        let kind = ApiResource::erase::<K>(&());
        Api::namespaced_with(self.operator.client.clone(), &self.namespace, &kind)
    }

    fn has_labelled(&self, object: &DynamicObject) -> bool {
        self.labels().iter().all(|(name, value)| object.labels().get(name) == Some(value))
    }

    /// The object is deleted with this resource, unless its fields name its owners.
    fn object<K: Kind>(&self, name: &str, mut fields: Value) -> Result<DynamicObject> {
        fields["apiVersion"] = json!(K::api_version(&()));
        fields["kind"] = json!(K::kind(&()));
        fields["metadata"]["name"] = json!(name);
        drop_nulls(&mut fields);
        let mut object: DynamicObject = serde_json::from_value(fields)?;
        object.labels_mut().extend(self.labels());
        object.metadata.owner_references.get_or_insert_with(|| vec![self.reference.clone()]);
        Ok(object)
    }
}

/// An apply would take a null as an opinion about its field.
fn drop_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(drop_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(drop_nulls),
        _ => {}
    }
}

pub fn value_of(secret: &Secret, key: &str) -> Result<Vec<u8>> {
    let value = secret.data.as_ref().and_then(|data| data.get(key));
    let value = value.filter(|it| !it.0.trim_ascii().is_empty());
    let missing = || anyhow!("the Secret {} has no value for the key {key}", secret.name_any());
    Ok(value.ok_or_else(missing)?.0.clone())
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub fn random_hex(byte_count: usize) -> Result<String> {
    let mut bytes = vec![0; byte_count];
    SystemRandom::new().fill(&mut bytes).map_err(|_| anyhow!("there are no random numbers"))?;
    Ok(hex(&bytes))
}

/// A short hash that is the same in every release.
pub fn fingerprint(content: &impl Display) -> String {
    hex(&digest(&SHA256, content.to_string().as_bytes()).as_ref()[..8])
}
