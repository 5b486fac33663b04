//! [`RestoredTenant`]: what all shards get of a tenant, although the sources may disagree about it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ferrokit_engine::{Env, Result};
use ferrokit_redis::records;
use ferrokit_server_cluster::agent::tenant_chunk;
use ferrokit_server_core::scripts::{Existing, Libraries, Loader};
use ferrokit_slots::wire::TenantStep;
use ferrokit_slots::wire::tenant_step::{Action, Metadata};

use super::super::progress::tell;
use super::choice::choose_records;
use super::refused;
use super::sources::{Source, SourceTenant, part_name};

pub(super) struct RestoredTenant {
    pub name: String,
    /// The value of its record in the catalog.
    pub(super) definition: Bytes,
    metadata: Metadata,
}

/// A tenant in one source, with what messages call that.
type Part<'s> = (String, &'s SourceTenant);

impl RestoredTenant {
    /// The tenants that any source has, by name.
    pub(super) async fn all_of(sources: &[Source], env: &Env) -> Result<Vec<Self>> {
        let mut oldest_first = Vec::from_iter(sources);
        oldest_first.sort_by_key(|source| source.claim.as_ref().map(|claim| claim.time));
        let mut by_name = BTreeMap::<&str, Vec<Part<'_>>>::new();
        for source in oldest_first {
            for (name, tenant) in &source.tenants {
                by_name.entry(name).or_default().push((part_name(&source.name, name), tenant));
            }
        }
        let mut tenants = Vec::new();
        for (name, parts) in by_name {
            if parts.len() < sources.len() {
                tell(&format!("only some shards had the tenant '{name}': all get it"));
            }
            let candidates =
                Vec::from_iter(parts.iter().map(|(name, it)| (&**name, &it.metadata.records)));
            let records = records::encode(&choose_records(&candidates).unwrap_or_default());
            let libraries = unite_libraries(&parts, env).await?;
            tenants.push(Self {
                name: name.to_owned(),
                definition: choose_definition(&parts).unwrap_or_default(),
                metadata: Metadata { records: records.into(), libraries },
            });
        }
        Ok(tenants)
    }

    /// The chunk that precedes its keys.
    pub(super) fn first_chunk(&self) -> Vec<u8> {
        let mut actions = vec![Action::Definition(self.definition.clone())];
        // An empty tenant need not wake.
        if self.metadata != Metadata::default() {
            actions.push(Action::Metadata(self.metadata.clone()));
        }
        self.chunk_of(actions)
    }

    /// Marks a chunk of keys as one of this tenant.
    pub(super) fn keys_chunk(&self, chunk: Vec<u8>) -> Vec<u8> {
        self.chunk_of(vec![Action::Keys(chunk.into())])
    }

    fn chunk_of(&self, actions: Vec<Action>) -> Vec<u8> {
        let step = |action| TenantStep { tenant: self.name.clone(), action: Some(action) };
        let steps = actions.into_iter().map(step).collect();
        tenant_chunk(steps)
    }
}

/// The latest one. A tenant's CONFIG SET reaches only one shard, so the others add their parameters.
fn choose_definition(parts: &[Part<'_>]) -> Option<Bytes> {
    let (name, latest) = parts.last()?;
    if parts.iter().any(|(_, it)| it.definition != latest.definition) {
        tell(&format!("the shards differed in quotas or parameters: {name} prevails"));
    }
    let mut definition = latest.definition.clone();
    for (_, part) in parts {
        definition.parameters.extend(part.definition.parameters.clone());
    }
    Some(definition.encode(latest.partition).into())
}

/// A server stores these unchecked, and one that does not load would lock the tenant out.
async fn unite_libraries(parts: &[Part<'_>], env: &Env) -> Result<Vec<Bytes>> {
    let mut libraries = Libraries::default();
    let mut texts = BTreeSet::new();
    let mut names = BTreeSet::new();
    for (source, part) in parts {
        for text in part.metadata.libraries.iter().filter(|text| texts.insert(*text)) {
            let loaded = libraries.load(text, Existing::Replace, Loader::new(env)).await;
            let name = loaded
                .map_err(|why| refused(format!("{source}: a library does not load: {why}")))?;
            if let Some(name) = names.replace(name) {
                tell(&format!(
                    "the shards differed in the library {name}: all get that of {source}"
                ));
            }
        }
    }
    Ok(libraries.texts().map(Bytes::copy_from_slice).collect())
}
