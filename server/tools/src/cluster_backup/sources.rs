//! [`Source`]: a file, a moment of an archive or a checkpoint, as a store that can be read.
//!
//! Files and archives are unpacked into a scratch directory. That checks all their bytes before the
//! cluster is touched.

#![expect(clippy::disallowed_methods, reason = "the operator's files")]

use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufReader;
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;

use ferrokit_archive::{Archive, Target, time};
use ferrokit_engine::{EngineUrl, KeyspaceId, KvEngine, PartitionId, Result, UnixMillis};
use ferrokit_redis::feeds::Feed;
use ferrokit_redis::rdb::{self, Imported, LoadOptions, Loaded};
use ferrokit_redis::records::Records;
use ferrokit_redis::{ClientId, Store, Tally};
use ferrokit_server_cluster::shard::holdings_of_file;
use ferrokit_server_cluster::state::slot_keys::{holdings_of, other_used_database};
use ferrokit_server_core::access::rule::tenant_name;
use ferrokit_server_core::commands::importing::{error_of, file_error};
use ferrokit_server_core::persistence::shard_file::{ShardFields, TenantFields};
use ferrokit_server_core::tenants::Catalog;
use ferrokit_server_core::tenants::definition::Definition;
use ferrokit_server_replication::state::records::{self, Progress};
use ferrokit_slots::SlotSet;
use ferrokit_storage::Host;
use ferrokit_storage::atomic_file::join;

use super::super::export::open_read_only;
use super::super::progress::{Ticker, tell};
use super::super::restore::check_whole;
use super::choice::Claim;
use super::{OPERATION, failed, refused};

const READ_BYTES: usize = 256 << 10;

pub(super) struct Source {
    pub name: String,
    pub store: Store,
    /// Absent if it does not tell its slots, as a file of Redis.
    pub(super) claim: Option<Claim>,
    pub(super) metadata: Metadata,
    pub(super) tenants: BTreeMap<String, SourceTenant>,
    /// The slots whose keys are taken from it.
    pub(super) slots: SlotSet,
}

/// What a tenant, or the default one, has beside its keys.
pub(super) struct Metadata {
    pub(super) records: Records,
    pub(super) libraries: Vec<Vec<u8>>,
    pub(super) feeds: Vec<Feed>,
    /// See [`Store::export_region`].
    pub(super) region: Option<Vec<u8>>,
}

/// What one source has of a named tenant.
pub(super) struct SourceTenant {
    pub(super) partition: PartitionId,
    pub(super) definition: Definition,
    pub(super) metadata: Metadata,
}

/// Makes sources. Its scratch directory is removed with it.
pub(super) struct Unpacker<'u> {
    host: &'u Host,
    /// An empty store that has the types of the modules.
    template: &'u Store,
    directory: String,
    /// The options of the scratch stores, as in a URL.
    options: String,
    count: usize,
}

impl<'u> Unpacker<'u> {
    pub(crate) fn new(
        host: &'u Host,
        template: &'u Store,
        parent: &str,
        options: String,
    ) -> Result<Self> {
        let name = format!("cluster-restore-{:016x}", host.env.random.next_u64());
        let directory = join(parent, &name);
        let made = std::fs::DirBuilder::new().mode(0o700).create(&directory);
        made.map_err(|error| refused(format!("{parent}: {error}; name another with --scratch")))?;
        Ok(Self { host, template, directory, options, count: 0 })
    }

    /// The file with this path, or the RDB files in that directory.
    pub(super) fn files(&mut self, path: &str) -> Result<Vec<Source>> {
        if !std::fs::metadata(path).map_err(failed(path))?.is_dir() {
            return Ok(vec![self.file(path)?]);
        }
        let mut names: Vec<String> =
            self.host.fs.list(path)?.into_iter().map(|it| it.name).collect();
        names.retain(|name| name.ends_with(".rdb"));
        names.sort();
        if names.is_empty() {
            let advice = "an archive needs --to, and a checkpoint --store";
            return Err(refused(format!("{path} has no RDB file; {advice}")));
        }
        names.iter().map(|name| self.file(&join(path, name))).collect()
    }

    fn file(&mut self, path: &str) -> Result<Source> {
        let host = self.host;
        let url = self.next_url("lsm")?;
        let engine = ferrokit_engines::open_parsed(host, &url)?;
        let store = self.with_types(Store::without_accesses(engine, &host.env));
        let loaded = self.load(path, &store);
        let closed = host.wait(store.engine().close());
        drop(store);
        let (loaded, tenants) = loaded?;
        closed?;
        let holdings = holdings_of_file(&loaded)?;
        let secs: u64 = loaded.aux("ctime").and_then(|it| it.parse().ok()).unwrap_or(0);
        let time = UnixMillis(secs.saturating_mul(1000));
        let claim = holdings.map(|holdings| Claim { holdings, is_replica: false, time });
        let metadata = self.metadata_of_file(path, loaded)?;
        let source = self.reopen(path, "lsm", &url, time)?;
        Ok(Source { claim, metadata, tenants, ..source })
    }

    /// Loads the RDB file of the default tenant, and those of the tenants that follow it.
    fn load(&self, path: &str, store: &Store) -> Result<(Loaded, BTreeMap<String, SourceTenant>)> {
        let file = File::open(path).map_err(failed(path))?;
        let mut unread_bytes = file.metadata().map_err(failed(path))?.len();
        let mut input = BufReader::with_capacity(READ_BYTES, file);
        let mut ticker = Ticker::new(&*self.host.env.clock);
        let mut load_next = |name: &str, store: &Store| {
            let mut progress = |done: &_| ticker.tell_of_file(done, Some(unread_bytes));
            let options = LoadOptions { uses_second_thread: true, ..LoadOptions::default() };
            let loaded = self.host.wait(rdb::load(store, &mut input, options, &mut progress));
            let loaded = loaded.map_err(|error| file_error(OPERATION, name, error))?;
            if loaded.skipped.count > 0 {
                return Err(refused(format!("{name}: a cluster cannot take {}", loaded.skipped)));
            }
            unread_bytes = unread_bytes.saturating_sub(loaded.bytes);
            Ok(loaded)
        };
        let first = load_next(path, store)?;
        let count = TenantFields::announced_by(&first)?;
        let mut tenants = BTreeMap::new();
        for index in 0..count {
            let place = format!("{path}, tenant {} of {count}", index + 1);
            let malformed = || refused(format!("{place}: its name or definition is malformed"));
            let partition = PartitionId::new(index).ok_or_else(malformed)?;
            let loaded = load_next(&place, &store.on_partition(partition)?)?;
            let fields = TenantFields::of_file(&loaded)?;
            let name = tenant_name(&fields.name).filter(|name| !tenants.contains_key(*name));
            let name = name.ok_or_else(malformed)?;
            let definition = Definition::decode(&fields.definition).ok_or_else(malformed)?;
            let metadata = self.metadata_of_file(&part_name(path, name), loaded)?;
            tenants.insert(name.to_owned(), SourceTenant { partition, definition, metadata });
        }
        Ok((first, tenants))
    }

    fn metadata_of_file(&self, name: &str, loaded: Loaded) -> Result<Metadata> {
        let ShardFields { records, feeds, feeds_of_shard, region, .. } =
            ShardFields::of_file(&loaded)?;
        let exported = if feeds.is_empty() { feeds_of_shard } else { feeds };
        let feeds = Feed::all_in(&exported).map_err(error_of)?;
        let Imported { records, omissions, .. } =
            rdb::import_module_data(self.template, &loaded, records);
        omissions.iter().for_each(|omission| tell(&format!("{name}: {omission}")));
        Ok(Metadata { records, libraries: loaded.libraries, feeds, region })
    }

    /// `None` if the archive lacks the moment, as that of a server which has joined or left does.
    pub(super) fn archive(
        &mut self,
        name: &str,
        archive: &Archive,
        moment: Option<UnixMillis>,
    ) -> Result<Option<Source>> {
        let host = self.host;
        let listing = archive.list(host)?;
        let mut spans = listing.spans.iter().map(|it| it.oldest..=it.newest);
        if !spans.any(|span| moment.is_none_or(|it| span.contains(&it))) {
            tell(&format!("{name} is left out, because it lacks that moment:\n{listing}"));
            return Ok(None);
        }
        let url = self.next_url(&listing.engine)?;
        let mut wholeness = Ok(());
        let finish = |engine: &Arc<dyn KvEngine>| {
            let store = Store::without_accesses(Arc::clone(engine), &host.env);
            host.wait(store.finish_interrupted_commit())?;
            host.wait(store.finish_commits_of_tenants())?;
            wholeness = host.wait(check_whole(&store));
            Ok(())
        };
        let target = moment.map_or(Target::latest(), Target::at);
        let recovered = archive.restore(host, target, &url, finish);
        let recovered = recovered.inspect_err(|_| tell(&format!("{name} cannot be read")))?;
        if let Err(error) = wholeness {
            tell(&format!("{name} is left out: {error}"));
            return Ok(None);
        }
        let name = format!("{name} at {}", time::format(recovered.time));
        self.reopen(&name, &listing.engine, &url, recovered.time).map(Some)
    }

    /// A checkpoint, or the store of a stopped server. It is read in place.
    pub(crate) fn store(&self, url: &str) -> Result<Source> {
        let parsed = ferrokit_engines::parse_url(self.host, url)?;
        let store = self.with_types(open_read_only(self.host, parsed)?);
        self.host.wait(check_whole(&store))?;
        self.host.wait(describe(url, store, UnixMillis(0)))
    }

    fn next_url(&mut self, engine: &str) -> Result<EngineUrl> {
        self.count += 1;
        let separator = if self.options.is_empty() { "" } else { "?" };
        let url = EngineUrl::parse(&format!("{engine}:{separator}{}", self.options))?;
        url.with_path(join(&self.directory, &self.count.to_string()))
    }

    /// All sources are open at once, and a store takes less memory if it is only read.
    fn reopen(
        &self,
        name: &str,
        engine: &str,
        url: &EngineUrl,
        time: UnixMillis,
    ) -> Result<Source> {
        let separator = if self.options.is_empty() { "" } else { "&" };
        let reading = format!("{engine}:?read_only=true{separator}{}", self.options);
        let engine = ferrokit_engines::open_at(self.host, &reading, url.path())?;
        let store = self.with_types(Store::without_accesses(engine, &self.host.env));
        self.host.wait(describe(name, store, time))
    }

    fn with_types(&self, store: Store) -> Store {
        store.with_paged_strings().with_types_of(self.template)
    }
}

impl Drop for Unpacker<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.host.fs.remove_dir_all(&self.directory) {
            tell(&format!("the scratch directory stays: {error}"));
        }
    }
}

/// What messages call a tenant's part of a source.
pub(super) fn part_name(source: &str, tenant: &str) -> String {
    format!("the tenant '{tenant}' of {source}")
}

async fn describe(name: &str, store: Store, time: UnixMillis) -> Result<Source> {
    let catalog = Catalog::default();
    catalog.load(&store).await?;
    let mut tenants = BTreeMap::new();
    for tenant in catalog.all() {
        let partition = tenant.partition;
        let part = store.on_partition(partition)?;
        // The store is only read, so this refuses half a commit.
        part.finish_interrupted_commit().await?;
        let metadata = metadata_of_store(&part_name(name, &tenant.name), &part).await?;
        let definition = Definition::clone(&tenant.definition());
        tenants.insert(tenant.name.to_string(), SourceTenant { partition, definition, metadata });
    }
    let is_replica = matches!(records::load(&store).await?, Some(Progress::Ferrokit { .. }));
    Ok(Source {
        name: name.to_owned(),
        claim: holdings_of(&store).await?.map(|holdings| Claim { holdings, is_replica, time }),
        metadata: metadata_of_store(name, &store).await?,
        tenants,
        slots: SlotSet::default(),
        store,
    })
}

/// Refuses a store with keys that a cluster cannot have.
async fn metadata_of_store(name: &str, store: &Store) -> Result<Metadata> {
    if let Some(number) = other_used_database(store).await.map_err(error_of)? {
        let why = "and a cluster has only database 0";
        return Err(refused(format!("{name}: database {number} has keys, {why}")));
    }
    let mut tally = Tally::default();
    let records = store.db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally).records().await;
    let libraries = store.libraries().await.map_err(error_of)?;
    let feeds = store.feeds().await.map_err(error_of)?;
    let region = store.export_region().await.map_err(error_of)?;
    Ok(Metadata { records: records.map_err(error_of)?, libraries, feeds, region })
}
