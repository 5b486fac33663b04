//! [`Catalog`]: the definitions of all pipelines, each a record of the store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ferrokit_protocol::shown;
use ferrokit_redis::feeds::Feed;
use ferrokit_redis::records::{PIPELINE_PREFIX, Records};
use ferrokit_redis::{Db, Result};

use super::definition::Definition;
use super::{mistake, sources};

/// Each has a task, and an interpreter.
pub(crate) const PIPELINES_MAX: usize = 128;

/// The definitions by name.
#[derive(Default)]
pub(crate) struct Catalog(BTreeMap<String, Arc<Definition>>);

impl Catalog {
    pub(super) fn of(records: &Records) -> Result<Self> {
        let mut catalog = Self::default();
        for (name, record) in records.iter().filter(|(name, _)| name.starts_with(PIPELINE_PREFIX)) {
            let definition = Definition::decode(record).filter(|it| it.group() == *name);
            let definition = definition.ok_or_else(|| {
                mistake(format!("the record '{}' is damaged, or of a newer version", shown(name)))
            })?;
            catalog.0.insert(definition.name.clone(), Arc::new(definition));
        }
        Ok(catalog)
    }

    pub(crate) fn get(&self, name: &[u8]) -> Option<&Arc<Definition>> {
        self.0.get(str::from_utf8(name).ok()?)
    }

    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<Definition>> {
        self.0.values()
    }

    /// Refuses a pipeline that writes a feed, or whose entries would come back to its source, also by
    /// way of feeds and other pipelines.
    pub(crate) fn check_targets(&self, feeds: &[Feed], checked: &Definition) -> Result<()> {
        for Feed { name, stream, .. } in feeds.iter().filter(|it| it.database == checked.database) {
            if checked.targets().any(|target| [name, stream].contains(&&target.key)) {
                return Err(mistake(format!("a pipeline cannot write the feed '{}'", shown(name))));
            }
        }
        let is_other =
            |it: &&Definition| it.database == checked.database && it.name != checked.name;
        let others = self.0.values().map(|it| &**it).filter(is_other);
        let mut reached = BTreeSet::new();
        let mut unvisited = vec![checked];
        while let Some(pipeline) = unvisited.pop() {
            for target in pipeline.targets() {
                let reads = |it: &Definition| sources::shows_writes_of(feeds, it, &target.key);
                if reads(checked) {
                    let key = shown(&target.key);
                    return Err(mistake(format!("a loop: a write of '{key}' reaches the source")));
                }
                unvisited.extend(others.clone().filter(|it| reads(it) && reached.insert(&it.name)));
            }
        }
        Ok(())
    }
}

/// Stores a definition under this name, or removes it. The view must be within a transaction over
/// all keys.
pub(crate) async fn set(db: &mut Db<'_>, name: &[u8], to: Option<&Definition>) -> Result<()> {
    let mut records = db.records().await?;
    match to {
        Some(definition) => records.insert(name.to_vec(), definition.encode()),
        None => records.remove(name),
    };
    db.set_records(&records).await
}
