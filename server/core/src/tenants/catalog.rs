//! [`Catalog`]: all tenants, and what remains of the dropped ones. It mirrors the stored records.
//!
//! Lock order: `changing`, then the store's `demotion`, then `state`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_engine::{CommitTicket, PartitionId};
use ferrokit_primitives::compiled_once;
use ferrokit_protocol::shown;
use ferrokit_redis::{Refusal, Result, Store};
use tokio::sync::watch;

use super::definition::Definition;
use super::erasures::Finished;
use super::record::{Record, Removal};
use super::tenant::Tenant;
use crate::access::rule::{TENANT_NAME_RULE, tenant_name};
use crate::system::{BoxFuture, lock};

/// So many finished drops are remembered, and as many erasures.
const REMOVALS_MAX: usize = 1000;

#[derive(Default)]
pub struct Catalog {
    state: Mutex<State>,
    changing: tokio::sync::Mutex<()>,
    news: watch::Sender<()>,
    /// The engine is erasing the data of dropped tenants.
    pub is_erasing: AtomicBool,
}

#[derive(Default)]
struct State {
    tenants: BTreeMap<Arc<str>, Arc<Tenant>>,
    /// Those of `tenants`.
    partitions: BTreeSet<PartitionId>,
    removals: BTreeMap<PartitionId, Removal>,
    /// The one of `removals` that an import is filling.
    filling: Option<PartitionId>,
    next: u32,
}

impl State {
    fn apply(&mut self, record: Record) {
        match record {
            Record::Next(number) => self.next = number,
            Record::Removal(partition, Some(it)) => _ = self.removals.insert(partition, it),
            Record::Removal(partition, None) => _ = self.removals.remove(&partition),
            Record::Tenant(name, None) => self.remove(&name),
            Record::Tenant(name, Some((partition, definition))) => {
                if self.tenants.get(&*name).is_some_and(|it| it.partition != partition) {
                    self.remove(&name);
                }
                let new = || Arc::new(Tenant::new(&name, partition));
                let tenant = self.tenants.entry(name.as_str().into()).or_insert_with(new);
                tenant.redefine(|current| *current = definition);
                self.partitions.insert(partition);
            }
            Record::Usage(name, counts) => {
                if let Some(tenant) = self.tenants.get(&*name) {
                    tenant.usage.load(counts.unwrap_or_default());
                }
            }
        }
    }

    fn remove(&mut self, name: &str) {
        if let Some(tenant) = self.tenants.remove(name) {
            self.partitions.remove(&tenant.partition);
            tenant.note_dropped();
        }
    }

    fn is_importing(&self, name: &[u8]) -> bool {
        let removal = self.filling.and_then(|partition| self.removals.get(&partition));
        removal.is_some_and(|it| it.name.as_bytes() == name)
    }

    fn is_free(&self, partition: PartitionId) -> bool {
        !self.partitions.contains(&partition) && !self.removals.contains_key(&partition)
    }

    fn last_removal_of(&self, name: &[u8]) -> Option<(PartitionId, Removal)> {
        let named = self.removals.iter().filter(|(_, it)| it.name.as_bytes() == name);
        named.max_by_key(|(_, it)| it.dropped_at).map(|(partition, it)| (*partition, it.clone()))
    }

    /// The oldest drops and erasures beyond their limits. An unfinished one is never among them.
    fn surplus_removals(&self, finished: &Finished) -> Vec<PartitionId> {
        let mut newest_first = Vec::from_iter(self.removals.iter().filter(|(_, it)| it.is_cleared));
        newest_first.sort_by_key(|(_, it)| Reverse(it.dropped_at));
        let (erasures, drops): (Vec<_>, Vec<_>) =
            newest_first.into_iter().partition(|(_, it)| it.erases);
        let erasures = erasures.into_iter().skip(REMOVALS_MAX);
        let erasures = erasures.filter(|(partition, it)| finished.at(**partition, it).is_some());
        drops
            .into_iter()
            .skip(REMOVALS_MAX)
            .chain(erasures)
            .map(|(partition, _)| *partition)
            .collect()
    }
}

impl Catalog {
    pub fn get(&self, name: &[u8]) -> Result<Arc<Tenant>> {
        let known =
            str::from_utf8(name).ok().and_then(|it| lock(&self.state).tenants.get(it).cloned());
        known.ok_or_else(|| Refusal::Text(format!("ERR no such tenant '{}'", shown(name)).into()))
    }

    /// By name.
    pub fn all(&self) -> Vec<Arc<Tenant>> {
        lock(&self.state).tenants.values().cloned().collect()
    }

    pub fn count(&self) -> usize {
        lock(&self.state).tenants.len()
    }

    /// Whether the store has ever had a tenant.
    pub fn is_used(&self) -> bool {
        let state = lock(&self.state);
        !state.tenants.is_empty() || !state.removals.is_empty()
    }

    /// Whether a tenant has this partition.
    pub fn uses(&self, partition: PartitionId) -> bool {
        lock(&self.state).partitions.contains(&partition)
    }

    pub fn removals(&self) -> BTreeMap<PartitionId, Removal> {
        let state = lock(&self.state);
        let others =
            state.removals.iter().filter(|(partition, _)| Some(**partition) != state.filling);
        others.map(|(partition, removal)| (*partition, removal.clone())).collect()
    }

    /// Tells of each change, but for those of the counters.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.news.subscribe()
    }

    /// Reads all records. A tenant that they lack is dropped.
    pub fn load(&self, store: &Store) -> impl Future<Output = ferrokit_engine::Result<()>> {
        compiled_once(async move {
            let _changing = self.changing.lock().await;
            let records = read_all(store).await?;
            let deletions = self.deletions_beside(&records);
            lock(&self.state).removals.clear();
            self.apply([deletions, records].concat());
            Ok(())
        })
    }

    /// Reads the records that a primary has changed.
    pub async fn reload(
        &self,
        store: &Store,
        keys: &BTreeSet<Vec<u8>>,
    ) -> ferrokit_engine::Result<()> {
        let _changing = self.changing.lock().await;
        let mut records = Vec::new();
        for key in keys {
            records.push(Record::decode(key, store.tenant_record(key).await?.as_deref())?);
        }
        self.apply(records);
        Ok(())
    }

    /// Drops, in memory, the tenants that the store `next` lacks or has on other partitions.
    pub async fn keep_only_those_of(&self, next: Option<&Store>) -> ferrokit_engine::Result<()> {
        let _changing = self.changing.lock().await;
        let records = match next {
            Some(store) => read_all(store).await?,
            None => Vec::new(),
        };
        self.apply(self.deletions_beside(&records));
        Ok(())
    }

    fn deletions_beside(&self, records: &[Record]) -> Vec<Record> {
        let kept = BTreeSet::from_iter(records.iter().filter_map(|record| match record {
            Record::Tenant(name, Some((partition, _))) => Some((name.as_str(), *partition)),
            _ => None,
        }));
        let gone = self.all().into_iter().filter(|it| !kept.contains(&(&*it.name, it.partition)));
        gone.map(|it| Record::Tenant(it.name.to_string(), None)).collect()
    }

    pub async fn create(
        &self,
        store: &Store,
        name: &[u8],
        definition: Definition,
    ) -> Result<CommitTicket> {
        let invalid = || Refusal::Text(format!("ERR {TENANT_NAME_RULE}").into());
        let text = tenant_name(name).ok_or_else(invalid)?;
        let _changing = self.changing.lock().await;
        if self.get(name).is_ok() {
            return Err(Refusal::Text(format!("ERR the tenant '{text}' exists already").into()));
        }
        let partition = self.free_partition(store).await?;
        let next = Record::Next((partition.number() + 1) % PartitionId::COUNT);
        let tenant = Record::Tenant(text.to_owned(), Some((partition, definition)));
        self.commit(store, vec![next, tenant]).await
    }

    async fn free_partition(&self, store: &Store) -> Result<PartitionId> {
        let partitions = store.partitions()?;
        let next = lock(&self.state).next;
        for partition in (next..PartitionId::COUNT).chain(0..next).filter_map(PartitionId::new) {
            let is_free = lock(&self.state).is_free(partition);
            // Data that have lost their record in a repair must not go to another tenant.
            if is_free && partitions.used_keyspaces(Some(partition)).await?.is_empty() {
                return Ok(partition);
            }
        }
        Err(Refusal::text("ERR the store has no room for another tenant"))
    }

    pub async fn alter(
        &self,
        store: &Store,
        name: &[u8],
        change: impl Fn(&mut Definition) -> Result<()>,
    ) -> Result<CommitTicket> {
        let _changing = self.changing.lock().await;
        let tenant = self.get(name)?;
        let mut definition = Definition::clone(&tenant.definition());
        change(&mut definition)?;
        let ticket = write(store, &[record_of(&tenant, definition)]).await?;
        // Once more, because the tenant may have set a parameter meanwhile.
        tenant.redefine(|current| _ = change(current));
        self.news.send_replace(());
        Ok(ticket)
    }

    /// Drops a tenant. Its data are cleared later. One that is dropped already can still be erased.
    pub async fn remove(&self, store: &Store, name: &[u8], erases: bool) -> Result<CommitTicket> {
        let _changing = self.changing.lock().await;
        if lock(&self.state).is_importing(name) {
            return Err(Refusal::text("TRYAGAIN The tenant is being imported"));
        }
        let records = match self.get(name) {
            Ok(tenant) => {
                let name = tenant.name.to_string();
                let dropped_at = store.env().clock.now();
                let removal = Removal { name: name.clone(), dropped_at, is_cleared: false, erases };
                let removal = Record::Removal(tenant.partition, Some(removal));
                vec![removal, Record::Usage(name.clone(), None), Record::Tenant(name, None)]
            }
            Err(refusal) => {
                let earlier = lock(&self.state).last_removal_of(name).filter(|_| erases);
                let (partition, removal) = earlier.ok_or(refusal)?;
                vec![Record::Removal(partition, Some(Removal { erases, ..removal }))]
            }
        };
        self.commit(store, records).await
    }

    /// Takes a partition for the next data of a tenant. It is stored as that of a dropped one, so a
    /// failure, a crash or a failover has it cleared. Only one can be taken at a time.
    pub async fn begin_filling(&self, store: &Store, name: &[u8]) -> Result<Filling<'_>> {
        let invalid = || Refusal::Text(format!("ERR {TENANT_NAME_RULE}").into());
        let name = tenant_name(name).ok_or_else(invalid)?.to_owned();
        let _changing = self.changing.lock().await;
        let partition = self.free_partition(store).await?;
        lock(&self.state).filling = Some(partition);
        let filling = Filling { catalog: self, name, partition };
        let next = Record::Next((partition.number() + 1) % PartitionId::COUNT);
        self.commit(store, vec![next, filling.removal_of(partition, store)]).await?;
        Ok(filling)
    }

    /// Clears the partition of a dropped tenant, which must not be awake.
    pub async fn clear(&self, store: &Store, partition: PartitionId) -> Result<()> {
        let _changing = self.changing.lock().await;
        let Some(removal) = lock(&self.state).removals.get(&partition).cloned() else {
            return Ok(());
        };
        store.clear_partition(partition).await?;
        let cleared = Removal { is_cleared: true, ..removal };
        self.commit(store, vec![Record::Removal(partition, Some(cleared))]).await.map(drop)
    }

    pub async fn forget_old_removals(&self, store: &Store) -> Result<()> {
        let _changing = self.changing.lock().await;
        let finished = Finished::load(store).await?;
        let surplus = lock(&self.state).surplus_removals(&finished);
        for partitions in surplus.chunks(REMOVALS_MAX) {
            let records = partitions.iter().map(|it| Record::Removal(*it, None));
            self.commit(store, records.collect()).await.map(drop)?;
        }
        Ok(())
    }

    /// Stores the counters of a tenant and the parameters that it has set, if they have changed.
    pub async fn save(&self, store: &Store, tenant: &Tenant) -> Result<()> {
        let _changing = self.changing.lock().await;
        if tenant.is_dropped() {
            return Ok(());
        }
        let is_unstored = &tenant.has_unstored_definition;
        if is_unstored.swap(false, Ordering::SeqCst) {
            let record = record_of(tenant, Definition::clone(&tenant.definition()));
            let written = write(store, &[record]).await;
            written.inspect_err(|_| is_unstored.store(true, Ordering::SeqCst))?;
        }
        if tenant.usage.has_unstored() {
            let totals = tenant.usage.totals();
            write(store, &[Record::Usage(tenant.name.to_string(), Some(totals))]).await?;
            tenant.usage.note_stored(totals);
        }
        Ok(())
    }

    fn commit<'a>(
        &'a self,
        store: &'a Store,
        records: Vec<Record>,
    ) -> BoxFuture<'a, Result<CommitTicket>> {
        Box::pin(async move {
            let ticket = write(store, &records).await?;
            self.apply(records);
            Ok(ticket)
        })
    }

    fn apply(&self, records: Vec<Record>) {
        let is_news = records.iter().any(|record| !matches!(record, Record::Usage(..)));
        let mut state = lock(&self.state);
        records.into_iter().for_each(|record| state.apply(record));
        // A subscriber may read the state while it holds the lock of the channel.
        drop(state);
        if is_news {
            self.news.send_replace(());
        }
    }
}

/// A partition that no tenant has yet.
pub struct Filling<'c> {
    catalog: &'c Catalog,
    name: String,
    pub partition: PartitionId,
}

impl Filling<'_> {
    /// Gives the partition to its tenant, in one batch. A tenant that exists must pass `check`. It keeps
    /// its quotas and counters, and loses its clients and its old data.
    pub async fn finish(
        self,
        store: &Store,
        check: impl FnOnce(&Tenant) -> Result<()>,
    ) -> Result<CommitTicket> {
        let _changing = self.catalog.changing.lock().await;
        let old = self.catalog.get(self.name.as_bytes()).ok();
        old.as_deref().map_or(Ok(()), check)?;
        let definition =
            old.as_ref().map(|it| Definition::clone(&it.definition())).unwrap_or_default();
        let mut records = vec![
            Record::Removal(self.partition, None),
            Record::Tenant(self.name.clone(), Some((self.partition, definition))),
            Record::Usage(self.name.clone(), old.as_ref().map(|it| it.usage.totals())),
        ];
        records.extend(old.map(|it| self.removal_of(it.partition, store)));
        self.catalog.commit(store, records).await
    }

    fn removal_of(&self, partition: PartitionId, store: &Store) -> Record {
        let dropped_at = store.env().clock.now();
        let removal =
            Removal { name: self.name.clone(), dropped_at, is_cleared: false, erases: false };
        Record::Removal(partition, Some(removal))
    }
}

impl Drop for Filling<'_> {
    fn drop(&mut self) {
        lock(&self.catalog.state).filling = None;
        self.catalog.news.send_replace(());
    }
}

fn record_of(tenant: &Tenant, definition: Definition) -> Record {
    Record::Tenant(tenant.name.to_string(), Some((tenant.partition, definition)))
}

async fn read_all(store: &Store) -> ferrokit_engine::Result<Vec<Record>> {
    let entries = store.tenant_records().await?;
    entries.iter().map(|(key, value)| Record::decode(key, Some(value))).collect()
}

async fn write(store: &Store, records: &[Record]) -> Result<CommitTicket> {
    let entries = Vec::from_iter(records.iter().map(Record::encode));
    Ok(store.set_tenant_records(&entries).await?)
}
