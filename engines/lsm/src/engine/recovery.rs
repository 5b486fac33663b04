//! Recovery: opens the manifest and the tables, and replays the log.
//!
//! | content of the directory | result |
//! |---|---|
//! | nothing | creates a new tree |
//! | `CURRENT` | opens the tree; all its tables must exist, and the log must have every write that they lack |
//! | `CURRENT` of a checkpoint | opens the tree, and begins a log |
//! | tables or log records, but no `CURRENT` | fails: an unfinished checkpoint or a damaged tree |
//!
//! Files that neither the manifest nor the log names are removed. Opening an existing tree takes no
//! space on the device.

use std::collections::HashSet;
use std::sync::Arc;

use ferrokit_engine::{Capabilities, Durability, Error, ErrorKind, Result, Tier, UnixMillis};
use ferrokit_storage::atomic_file::{join, remove_temporaries_of};
use ferrokit_storage::{
    Appended, DurableCore, Host, Log, LogConfig, LogPosition, OpenMode, identity,
};

use crate::compaction::plan::Claims;
use crate::config::{LsmConfig, MAX_KEY_BYTES, MAX_VALUE_BYTES};
use crate::lookup::{SealedMemtable, View};
use crate::manifest::{
    CURRENT_FILE_NAME, Manifest, Progress, TableRecord, TreeState, manifest_number,
};
use crate::memory::budget::Budget;
use crate::memtable::{MemtableLoader, NewVersion, Source};
use crate::records::Kind;
use crate::records::encoding::Malformed;
use crate::records::key::{HashedKey, StoredRange};
use crate::records::keyspaces::{KEYSPACES_MAX, KeyspaceMap};
use crate::records::partitions::UNBOUND;
use crate::records::range_deletes::{RANGE_DELETES_OF_MEMTABLE, RangeDelete, stored_bounds};
use crate::records::wal::{self, LOG_DIRECTORY, LogChange, Run};
use crate::tables::sst::{self, Table, TableContext};
use crate::tables::value_log::{self, ValueLog};
use crate::tables::{Found, TableSet, cursor_file, holes};
use crate::tree::{Tree, TreeParts, WriterState, recount};

/// The number of operations that a batch may have.
const BATCH_OPS_MAX: usize = 1 << 20;
/// The size of a batch is limited to the longest value and this.
const BATCH_SPARE_BYTES: usize = 16 << 20;

fn capabilities(config: &LsmConfig) -> Capabilities {
    Capabilities {
        engine: "lsm",
        ordered: true,
        bulk: true,
        snapshots: true,
        checkpoint: true,
        changes: true,
        transactions: None,
        sequence_numbers: true,
        exact_len: config.exact_len,
        max_key_bytes: MAX_KEY_BYTES,
        max_value_bytes: config.value_bytes_max,
        max_batch_ops: BATCH_OPS_MAX,
        max_batch_bytes: config.value_bytes_max + BATCH_SPARE_BYTES,
        max_keyspaces: KEYSPACES_MAX,
        strongest_durability: Durability::Synced,
        tiers: &[Tier::Memory, Tier::Disk],
        persistent_memory: false,
    }
}

fn log_config(config: &LsmConfig, capabilities: &Capabilities) -> LogConfig {
    LogConfig {
        segment_bytes: config.log_segment_bytes,
        buffer_bytes: config.log_buffer_bytes,
        max_record_bytes: capabilities.max_batch_bytes
            + wal::overhead_bytes(capabilities.max_batch_ops),
        ..LogConfig::default()
    }
}

/// Opens or creates a tree. Blocks.
pub(crate) fn open(host: &Host, mut config: LsmConfig) -> Result<Tree> {
    config.validate()?;
    // The process may change its working directory later.
    config.directory = host.fs.absolute(&config.directory)?;
    let fs = &host.fs;
    let directory = config.directory.as_str();
    identity::check_engine(&**fs, directory, "lsm")?;
    fs.create_dir_all(directory)?;
    let directory_lock = fs.lock_dir(directory)?;
    remove_temporaries_of(&**fs, directory, &[CURRENT_FILE_NAME, cursor_file::NAME])?;
    let found = Manifest::open(fs, directory)?;
    let is_new = found.is_none();
    let mut state = found.as_ref().map_or_else(TreeState::empty, |found| found.state().clone());
    if is_new {
        refuse_stray_tables(host, directory)?;
    }
    let budget = Arc::new(Budget::of_memory(config.memory_bytes));
    let table_context = Arc::new(TableContext::new(Arc::clone(&budget)));
    let values = Arc::new(ValueLog::new(fs, directory, &table_context));
    let table_set = open_tables(host, directory, &state, &table_context, &values)?;
    let log_directory = join(directory, LOG_DIRECTORY);
    let expects_log = !is_new && !state.log_absent;
    if expects_log && !holds_segments(host, &log_directory)? {
        return Err(Error::corruption("lsm.open", "the log is missing", &log_directory, 0));
    }
    let capabilities = capabilities(&config);
    let mut replay = Replay::new(&state, &config, &budget);
    let log = Log::open(
        host,
        &log_directory,
        log_config(&config, &capabilities),
        state.progress.log,
        &mut |at, record| {
            if expects_log {
                return replay.record(at, record);
            }
            // There is a log, but not the tree that it belongs to.
            let what = match is_new {
                true => "CURRENT is missing",
                false => {
                    "the log does not belong to the tree: a checkpoint must be opened in a directory of its own"
                }
            };
            Err(Error::corruption("lsm.open", what, directory, 0))
        },
    )
    .map_err(|error| match error.kind() {
        ErrorKind::NotFound => {
            Error::corruption("lsm.open", "the log lacks writes that are not in the tables", &log_directory, 0)
                .with_source(error)
        }
        _ => error,
    })?;
    let table_set = replay.adopt_ingested(host, table_set, &table_context, &values)?;
    cursor_file::restore(&**fs, directory, &table_set);
    let files = Files::of(&table_set);
    let next_table_id = state.progress.next_table_id.max(files.last_id() + 1);
    let manifest = match found {
        Some(found) if !state.log_absent => found,
        found => {
            // The tree was new or a checkpoint, and has a log from now on.
            state.log_absent = false;
            let number = found.map_or(1, |found| found.number() + 1);
            let create = || Manifest::create(fs, directory, number, state.clone());
            log.reserve().with_room(create)?
        }
    };
    remove_strays(host, directory, &files, manifest.number())?;
    let flushed_sequence = manifest.state().progress.last_sequence;
    let (view, last_sequence) = replay.into_view(table_set, flushed_sequence);
    let mut writer = WriterState::new(last_sequence);
    if config.exact_len {
        // Expired entries count until they are removed.
        let counts = recount::count(&view, last_sequence, StoredRange::all())?;
        writer.counts = Some(counts);
    }
    Ok(Tree::new(TreeParts {
        config,
        capabilities,
        host: host.clone(),
        core: DurableCore::new(log, directory_lock),
        view,
        writer,
        manifest,
        table_context,
        values,
        budget,
        next_table_id,
    }))
}

/// The numbers of all files of a tree.
struct Files {
    tables: HashSet<u64>,
    value_files: HashSet<u64>,
}

impl Files {
    fn of(table_set: &TableSet) -> Self {
        let tables = || table_set.tables().map(|(_, table)| table);
        let value_files = tables().flat_map(|table| table.values().iter());
        Self {
            tables: tables().map(|table| table.id()).collect(),
            value_files: value_files.map(|(file, _)| file.id()).collect(),
        }
    }

    fn last_id(&self) -> u64 {
        self.tables.iter().chain(&self.value_files).copied().max().unwrap_or(0)
    }
}

fn refuse_stray_tables(host: &Host, directory: &str) -> Result<()> {
    for entry in host.fs.list(directory)? {
        if sst::id_of(&entry.name).or(value_log::id_of(&entry.name)).is_some() {
            let what = "a table without CURRENT: an unfinished checkpoint or a damaged tree";
            return Err(Error::corruption("lsm.open", what, &join(directory, &entry.name), 0));
        }
    }
    Ok(())
}

fn holds_segments(host: &Host, log_directory: &str) -> Result<bool> {
    if !host.fs.exists(log_directory)? {
        return Ok(false);
    }
    // Spare files do not show that there was a log.
    let is_segment = |name: &str| name.starts_with("log-") || name.starts_with("next-");
    Ok(host.fs.list(log_directory)?.iter().any(|entry| is_segment(&entry.name)))
}

fn open_tables(
    host: &Host,
    directory: &str,
    state: &TreeState,
    table_context: &Arc<TableContext>,
    values: &ValueLog,
) -> Result<TableSet> {
    let mut tables = Vec::with_capacity(state.tables.len());
    for record in state.tables.values() {
        tables.push((record.level, open_table(host, directory, record, table_context, values)?));
    }
    let mut table_set = TableSet::empty().with(&[], tables);
    table_set.range_deletes = Arc::clone(&state.range_deletes);
    table_set.holes = holes::read(&*host.fs, directory, &state.progress.keyspaces)?.into();
    table_set.holes.iter().for_each(|hole| table_context.damage.note(&hole.error));
    Ok(table_set)
}

fn open_table(
    host: &Host,
    directory: &str,
    record: &TableRecord,
    table_context: &Arc<TableContext>,
    values: &ValueLog,
) -> Result<Arc<Table>> {
    let path = join(directory, &sst::file_name(record.id));
    let missing = || Error::corruption("lsm.open", "a table is missing", &path, 0);
    let file = host
        .fs
        .open(&path, OpenMode::Read)
        .map_err(|error| if error.kind() == ErrorKind::NotFound { missing() } else { error })?;
    if file.len()? != record.bytes {
        return Err(Error::corruption("lsm.open", "a table has the wrong length", &path, 0));
    }
    file.expect_random_reads();
    let mut table = Table::open(file, record.id, table_context)?;
    if let Some(sequence) = record.sequence {
        table.set_sequence(sequence)?;
    }
    table.open_values(values, Err)?;
    Ok(table)
}

/// Removes files that do not belong to the tree: outputs of unfinished flushes and compactions, and
/// old manifests.
fn remove_strays(host: &Host, directory: &str, files: &Files, number: u64) -> Result<()> {
    let current = format!("MANIFEST-{number:06}");
    for entry in host.fs.list(directory)? {
        let name = entry.name.as_str();
        let is_stray = match (sst::id_of(name), value_log::id_of(name)) {
            (Some(id), _) => !files.tables.contains(&id),
            (_, Some(id)) => !files.value_files.contains(&id),
            _ => manifest_number(name).is_some() && name != current,
        };
        if is_stray {
            host.fs.remove_file(&join(directory, &entry.name))?;
        }
    }
    Ok(())
}

/// The result of replaying a log.
pub(crate) struct Replayed {
    /// Sorted from oldest to newest.
    pub(crate) sealed: Vec<Arc<SealedMemtable>>,
    pub(crate) progress: Progress,
}

/// Replays the log into new memtables.
pub(crate) struct Replay<'a> {
    config: &'a LsmConfig,
    budget: &'a Arc<Budget>,
    active: MemtableLoader,
    /// The number of range deletes in the active memtable.
    range_deletes: usize,
    /// Tables that were ingested while the active memtable was filled.
    ingested: Vec<TableRecord>,
    /// Sorted from newest to oldest.
    sealed: Vec<Arc<SealedMemtable>>,
    keyspaces: Arc<KeyspaceMap>,
    last_sequence: u64,
    time: UnixMillis,
    /// The end of the last record that was replayed.
    end: LogPosition,
    /// Changes of partitions up to this sequence are skipped. A repair may begin with bindings that
    /// are newer than the beginning of the log.
    pub(crate) bound_sequence: u64,
}

impl<'a> Replay<'a> {
    pub(crate) fn new(state: &TreeState, config: &'a LsmConfig, budget: &'a Arc<Budget>) -> Self {
        Self {
            config,
            budget,
            active: MemtableLoader::new(config.memtable_bytes, budget),
            range_deletes: 0,
            ingested: Vec::new(),
            sealed: Vec::new(),
            keyspaces: Arc::clone(&state.progress.keyspaces),
            last_sequence: state.progress.last_sequence,
            time: state.progress.time,
            end: state.progress.log,
            bound_sequence: 0,
        }
    }

    pub(crate) fn record(&mut self, at: Appended, bytes: &[u8]) -> Result<()> {
        let corrupt = |what| Error::corruption("lsm.open", what, "log", at.start.0);
        let record = wal::decode(bytes).map_err(|bad| bad.at("lsm.open", "log", at.start))?;
        if record.first_sequence <= self.last_sequence {
            return Err(corrupt("sequences do not grow"));
        }
        if record.run == Run::Begins {
            self.seal_if_full();
        }
        let is_old = record.first_sequence <= self.bound_sequence;
        let changes = (record.first_sequence..).zip(&record.changes);
        let changes = changes.filter(|(_, change)| !(is_old && change.is_in_partition()));
        // A repair goes on after a refused record, so nothing of it may have been applied.
        changes.clone().try_for_each(|(_, it)| self.check_edit(it)).map_err(|it| corrupt(it.0))?;
        let last_sequence = record.last_sequence();
        for (sequence, change) in changes {
            self.change(sequence, change).map_err(|malformed| corrupt(malformed.0))?;
        }
        self.last_sequence = last_sequence;
        self.time = self.time.max(record.time);
        self.end = at.end;
        if !self.ingested.is_empty() {
            self.seal(at.end);
        }
        Ok(())
    }

    fn seal_if_full(&mut self) {
        if self.active.bytes() >= self.config.memtable_bytes
            || self.range_deletes >= RANGE_DELETES_OF_MEMTABLE
        {
            self.seal(self.end);
        }
    }

    /// Refuses an edit unless it was made for the newest version of its key.
    fn check_edit(&self, change: &LogChange<'_>) -> std::result::Result<(), Malformed> {
        let LogChange::Edit { edit, base } = change else { return Ok(()) };
        let key = HashedKey::new(self.keyspaces.physical(edit.keyspace), edit.key);
        let newest = self.active.newest(&key).map(Found::in_memtable);
        let found = newest.filter(|found| found.sequence == *base && found.kind == Kind::Put);
        match found.and_then(|found| found.known_len()) {
            None => Err(Malformed("the log lacks the value that an edit changes")),
            Some(len) if edit.splices.effect(len).len_max > MAX_VALUE_BYTES => {
                Err(Malformed("an edit makes a value too long"))
            }
            Some(_) => Ok(()),
        }
    }

    fn change(
        &mut self,
        sequence: u64,
        change: &LogChange<'_>,
    ) -> std::result::Result<(), Malformed> {
        use ferrokit_engine::CommitTicket;
        if let Some(keyspace) = self.keyspaces.partitions.unbound_target(change) {
            let mut map = KeyspaceMap::clone(&self.keyspaces);
            map.partitions
                .bind(keyspace)
                .ok_or(Malformed("no unused physical keyspace is left"))?;
            self.set_keyspaces(sequence, map);
        }
        match *change {
            LogChange::Put { keyspace, .. } if self.keyspaces.physical(keyspace) == UNBOUND => {
                return Err(Malformed("a keyspace beyond the limit"));
            }
            LogChange::Delete { keyspace, .. } | LogChange::Expired { keyspace, .. }
                if self.keyspaces.physical(keyspace) == UNBOUND => {}
            LogChange::Edit { edit, .. } => {
                // In a damaged record, an earlier change may have replaced the base.
                self.check_edit(change)?;
                let key = HashedKey::new(self.keyspaces.physical(edit.keyspace), edit.key);
                let source = Source::Splices(edit.splices);
                let expire_at = edit.expire_at;
                self.active.insert(&NewVersion {
                    key,
                    sequence,
                    kind: Kind::Put,
                    expire_at,
                    source,
                });
            }
            LogChange::Put { keyspace, key, value, expire_at }
            | LogChange::Edited { keyspace, key, value, expire_at } => {
                let key = HashedKey::new(self.keyspaces.physical(keyspace), key);
                self.active.insert(&NewVersion::of_value(
                    key,
                    sequence,
                    Kind::Put,
                    expire_at,
                    value,
                ));
            }
            LogChange::Delete { keyspace, key } | LogChange::Expired { keyspace, key } => {
                let key = HashedKey::new(self.keyspaces.physical(keyspace), key);
                self.active.insert(&NewVersion::of_value(key, sequence, Kind::Delete, None, &[]));
            }
            LogChange::Clear { keyspace, fresh } => {
                let map = self.keyspaces.cleared(keyspace, fresh, CommitTicket::NONE);
                self.set_keyspaces(sequence, map);
            }
            LogChange::Swap { a, b } => {
                self.set_keyspaces(sequence, self.keyspaces.swapped(a, b, CommitTicket::NONE));
            }
            LogChange::Ingest { tables, .. } => {
                let tables = tables.decode()?;
                let records = tables.into_iter().map(|(id, bytes)| TableRecord {
                    level: 0,
                    id,
                    bytes,
                    sequence: Some(sequence),
                });
                self.ingested.extend(records);
            }
            LogChange::DeleteRange { keyspace, from, to } => {
                let range = stored_bounds(self.keyspaces.physical(keyspace), from, to);
                let range_delete = RangeDelete { sequence, made_at: self.time };
                self.range_deletes =
                    self.active.delete_range(range, range_delete, CommitTicket::NONE);
            }
        }
        Ok(())
    }

    fn set_keyspaces(&mut self, sequence: u64, map: KeyspaceMap) {
        for binding in map.partitions.changes_since(&self.keyspaces.partitions) {
            let (key, kind, value) = binding.to_version();
            self.active.insert(&NewVersion::of_value(key, sequence, kind, None, &value));
        }
        self.keyspaces = Arc::new(map);
    }

    fn seal(&mut self, log_end: LogPosition) {
        self.range_deletes = 0;
        let fresh = MemtableLoader::new(self.config.memtable_bytes, self.budget);
        let sealed = SealedMemtable {
            memtable: Arc::new(std::mem::replace(&mut self.active, fresh).finish()),
            log_end,
            last_sequence: self.last_sequence,
            keyspaces: Arc::clone(&self.keyspaces),
            time: self.time,
            ingested: std::mem::take(&mut self.ingested),
        };
        self.sealed.insert(0, Arc::new(sealed));
    }

    /// Adds the ingested tables that the manifest does not contain yet.
    fn adopt_ingested(
        &mut self,
        host: &Host,
        table_set: TableSet,
        table_context: &Arc<TableContext>,
        values: &ValueLog,
    ) -> Result<TableSet> {
        let mut table_set = table_set;
        for sealed in self.sealed.iter_mut().rev().filter_map(Arc::get_mut) {
            let mut added = Vec::with_capacity(sealed.ingested.len());
            for record in &mut sealed.ingested {
                let table =
                    open_table(host, &self.config.directory, record, table_context, values)?;
                record.level = Claims::default().deepest_for(&table_set, &table);
                added.push((record.level, table));
            }
            if !added.is_empty() {
                table_set = table_set.with(&[], added);
            }
        }
        Ok(table_set)
    }

    /// The result, for callers that need no view. `end` is the end of the log.
    pub(crate) fn finish(mut self, end: LogPosition) -> Replayed {
        self.seal(end);
        self.sealed.reverse();
        let progress = Progress {
            log: end,
            last_sequence: self.last_sequence,
            next_table_id: 0,
            time: self.time,
            keyspaces: self.keyspaces,
        };
        Replayed { sealed: self.sealed, progress }
    }

    fn into_view(mut self, table_set: TableSet, flushed_sequence: u64) -> (View, u64) {
        self.seal_if_full();
        let view = View {
            active: Arc::new(self.active.finish()),
            sealed: self.sealed,
            table_set: Arc::new(table_set),
            keyspaces: self.keyspaces,
            swaps: 0,
            flushes: 0,
            flushed_sequence,
            table_epoch: 0,
            ingested_sequence: 0,
        };
        (view, self.last_sequence)
    }
}
