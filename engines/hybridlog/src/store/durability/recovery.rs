//! Recovery: opening a store's directory.
//!
//! Recovery reads the current checkpoint and its index, and loads the newest pages into memory. It
//! [adds](super::reindexing) the records that are newer than the index's copy. Then it replays the
//! log, and removes the files that the checkpoint does not need.
//!
//! An index that is too large for the memory is not read. The cold index takes over its keys.

use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_primitives::lock;
use ferrokit_storage::atomic_file::{join, remove_temporaries_of};
use ferrokit_storage::object::open_tier;
use ferrokit_storage::{Appended, DurableCore, Fs, Host, Log, LogConfig, LogPosition, identity};

use super::checkpoint::{Checkpoint, IndexFile};
use super::checkpointer::Checkpointer;
use crate::address::LogicalAddress;
use crate::config::{HybridLogConfig, MAX_BATCH_BYTES, MAX_BATCH_OPS};
use crate::disk::checkpoint_file::{self, Current, Facts, IndexShape, Records};
use crate::disk::cold_index_file::{self, ColdIndexFile};
use crate::disk::image::load_page;
use crate::disk::packed::{Packing, read_key};
use crate::disk::place::{Objects, Places};
use crate::disk::segment::{self, Layout, Segments};
use crate::disk::{seed_file, sorter};
use crate::epoch::{Epochs, SLOTS};
use crate::index::HashIndex;
use crate::index::entry::TagBits;
use crate::index::table::Table;
use crate::journal::{self, Journal};
use crate::keyspaces::{KeyspaceFacts, Keyspaces};
use crate::log::Span;
use crate::options::HybridLogOptions;
use crate::primitive::Ordering;
use crate::store::Store;
use crate::store::cold::damage::is_damage;
use crate::store::tiers::Tiers;
use crate::store::upkeep::Upkeep;
use crate::tools::exchange;

/// The log's subdirectory in the engine's directory.
pub(crate) const LOG_DIRECTORY: &str = "log";
/// The bytes that a log record may take beyond those of its batch.
const LOG_RECORD_SPARE_BYTES: usize = 4096;
/// From this many bytes of pages on, recovery uses up to `THREADS_MAX` threads.
const PARALLEL_FROM_BYTES: u64 = 32 << 20;
const THREADS_MAX: usize = 8;
/// If less than one part in so many of a store fits its frames, only so many bytes are loaded.
const LOADED_PARTS: u64 = 8;
const LOADED_BYTES_OF_LARGE_STORE: u64 = 1 << 20;

/// What an attempt to open a store must observe. A failed attempt tightens them for the next one.
#[derive(Clone, Copy)]
struct Constraints {
    /// The pages before this one stay on disk.
    first_loaded_page: u64,
    /// The stored index is read, however large it is.
    needs_stored_index: bool,
}

/// The state of a store before its log is replayed.
struct InitialState {
    /// The configuration, with the store's actual page size.
    config: HybridLogConfig,
    facts: Facts,
    table: Table,
    segments: Segments,
    /// The current checkpoint, if there is one.
    checkpoint: Option<LoadedCheckpoint>,
}

/// The checkpoint that recovery begins from.
struct LoadedCheckpoint {
    number: u64,
    index_file: IndexFile,
    /// Whether the table is empty, because that file is too large.
    is_index_skipped: bool,
    records: Records,
}

impl Store {
    /// Opens the store in the configured directory, or creates one. Also returns its job, and the
    /// configuration with the page size that the directory has. Blocks.
    ///
    /// # Errors
    /// `Locked`, `Corruption`, `VersionTooNew`, `InvalidArgument` for a page size it was not made
    /// with or fewer keyspaces than it has, `Io`, `OutOfSpace`.
    pub(crate) fn open(
        host: &Host,
        config: &HybridLogConfig,
        options: HybridLogOptions,
    ) -> Result<(Self, Upkeep, HybridLogConfig)> {
        // A cold index in memory would take more of it than the stored index.
        let needs_stored_index = host.fs.keeps_new_files_in_memory();
        Self::open_within(
            host,
            config,
            options,
            Constraints { needs_stored_index, first_loaded_page: 0 },
        )
    }

    fn open_within(
        host: &Host,
        config: &HybridLogConfig,
        options: HybridLogOptions,
        constraints: Constraints,
    ) -> Result<(Self, Upkeep, HybridLogConfig)> {
        let fs = &host.fs;
        let directory = config.directory.as_str();
        fs.create_dir_all(directory)?;
        let directory_lock = fs.lock_dir(directory)?;
        identity::check_engine(&**fs, directory, "hybridlog")?;
        exchange::refuse_half_done(&**fs, directory)?;
        let replaced = ["CURRENT", "PLACES", "SEED", "MENDING", "PARTITIONS"];
        remove_temporaries_of(&**fs, directory, &replaced)?;
        // A rename just before a crash may not be durable yet. Make it durable before removing the
        // files that it made obsolete.
        fs.sync_dir(directory)?;
        let beginning = match Current::read(&**fs, directory)? {
            Some(current) => begin_from(host, config, current, constraints)?,
            None => begin_anew(host, config)?,
        };
        let InitialState { config, facts, table, segments, checkpoint } = beginning;
        let config = &config;
        let epochs = Arc::new(Epochs::new(SLOTS));
        let engine = facts.layout.engine;
        let open_cold_index =
            |it| ColdIndexFile::open(&**fs, directory, it, engine, config.filter_bytes_max());
        let cold_index = facts.cold_index.map(open_cold_index).transpose()?;
        let cold_index_bytes = cold_index.as_ref().map_or(0, ColdIndexFile::memory_bytes);
        let frames = config.frames_beside(table.bytes() + cold_index_bytes) as u64;
        let is_index_skipped = checkpoint.as_ref().is_some_and(|it| it.is_index_skipped);
        let loaded = if is_index_skipped { 0 } else { pages_to_load(&facts, frames) };
        let head = (facts.end_page - loaded).max(constraints.first_loaded_page);
        let span = Span { begin: facts.begin_page, head, tail: facts.end_page };
        let (buckets, buckets_max) = config.buckets();
        let limits = (buckets, buckets_max.max(table.primaries()));
        let index = HashIndex::of(table, limits, facts.tag_bits, Arc::clone(&epochs));
        let mut keyspaces = facts.keyspaces.clone();
        let mut next_physical = facts.next_physical;
        while keyspaces.len() < config.keyspaces as usize {
            keyspaces.push(KeyspaceFacts::empty(next_physical));
            next_physical += 1;
        }
        let keyspaces =
            Keyspaces::of(&keyspaces, &facts.in_partitions, next_physical, Arc::clone(&epochs));
        keyspaces.restore_key_lists(&facts.key_lists);
        let segments = segments.with_compression(options.compression)?;
        let tiers = Tiers::new(host, config, options.page_cache_bytes, segments, &facts)?;
        let seed = facts.hash_seed;
        let store = Self::of(&host.env, config, seed, span, index, keyspaces, epochs, Some(tiers))?;
        store.cold_index.publish(cold_index, config.read_cache_bytes());
        store.long_values.set_keys(&facts.long_keys);
        match &facts.zones {
            Some(zones) => store.log.expiries.restore(zones),
            None => store.log.expiries.add_unindexed(facts.begin_page..facts.end_page),
        }
        store.collect_before_page.store(facts.collect_before_page, Ordering::Relaxed);
        if let Some(damaged) = store.load_pages(head, facts.end_page)? {
            // Only records on disk are checked when they are read.
            drop((store, directory_lock));
            let constraints = Constraints { first_loaded_page: damaged + 1, ..constraints };
            return Self::open_within(host, config, options, constraints);
        }
        if let Some(tiers) = store.tiers.as_ref().filter(|_| is_index_skipped) {
            tracing::info!(
                directory,
                "the index is too large for the memory; it moves to the disk"
            );
            match store.make_all_keys_cold(tiers) {
                Ok(()) => {}
                // A reader can try again, and must not endanger the store that runs beside it.
                Err(error) if fs.is_read_only() => return Err(error),
                Err(error) => {
                    tracing::warn!(%error, "the index stays in memory, and exceeds the option memory");
                    drop((store, directory_lock));
                    let constraints = Constraints { needs_stored_index: true, ..constraints };
                    return Self::open_within(host, config, options, constraints);
                }
            }
        }
        // Needed even if the checkpoint has its own index: writes went on while that was copied.
        store.reindex(facts.scan_from.max(store.hot_begin_page())..facts.end_page)?;
        let current = checkpoint.as_ref().map(|it| (it.number, it.index_file));
        let log = store.replay(host, config, &facts, checkpoint.map(|it| it.records))?;
        if let Some(tiers) = &store.tiers {
            tiers.paging.take_lent_back();
        }
        let kept = current.map(|(number, index)| (number, index.number));
        store.remove_orphaned_files(kept, facts.cold_index_number())?;
        let journal = Journal::new(DurableCore::new(log, directory_lock), facts.replay_from);
        if let Some(tiers) = &store.tiers {
            // Cannot fail: no other thread has the store yet.
            let _ = tiers.journal.set(journal);
        }
        let current = current.map(|(number, index)| Checkpoint { number, facts, index });
        let upkeep = Upkeep::on_disk(&store, Checkpointer::new(current));
        Ok((store, upkeep, config.clone()))
    }

    /// Brings pages back into memory. Returns the last one that is damaged.
    fn load_pages(&self, first: u64, end: u64) -> Result<Option<u64>> {
        let Some(tiers) = &self.tiers else { return Ok(None) };
        let damaged = Mutex::new(Vec::new());
        self.for_each_page(first..end, |page| {
            match tiers.segments.read_page(page) {
                Err(error) if is_damage(&error) => lock(&damaged).push(page),
                bytes => load_page(&bytes?, self.log.page_words_of(page)),
            }
            Ok(())
        })?;
        Ok(damaged.into_inner().unwrap_or_else(PoisonError::into_inner).into_iter().max())
    }

    /// Calls `work` for each page, in any order. Uses several threads for many pages, because
    /// checking and copying a page takes longer than reading it.
    pub(super) fn for_each_page(
        &self,
        pages: Range<u64>,
        work: impl Fn(u64) -> Result<()> + Sync,
    ) -> Result<()> {
        let bytes = pages.end.saturating_sub(pages.start) * self.log.page_words() as u64 * 8;
        let threads = match bytes >= PARALLEL_FROM_BYTES {
            true => std::thread::available_parallelism().map_or(1, |it| it.get().min(THREADS_MAX)),
            false => 1,
        };
        if threads == 1 {
            return pages.into_iter().try_for_each(work);
        }
        let next = std::sync::atomic::AtomicU64::new(pages.start);
        let failure = OnceLock::new();
        let take_part = || {
            while failure.get().is_none() {
                let page = next.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                if page >= pages.end {
                    return;
                }
                if let Err(error) = work(page) {
                    // Only the first failure is kept.
                    let _ = failure.set(error);
                }
            }
        };
        std::thread::scope(|scope| {
            (1..threads).for_each(|_| drop(scope.spawn(take_part)));
            take_part();
        });
        failure.into_inner().map_or(Ok(()), Err)
    }

    fn replay(
        &self,
        host: &Host,
        config: &HybridLogConfig,
        facts: &Facts,
        records: Option<Records>,
    ) -> Result<Arc<Log>> {
        // A backup carries the log records that it needs.
        let expects_log = records.is_some() && !facts.has_records;
        let is_begun = records.is_some();
        let directory = join(&config.directory, LOG_DIRECTORY);
        // Spare files do not show that there was a log.
        let is_segment = |name: &str| name.starts_with("log-") || name.starts_with("next-");
        let holds_segments = host.fs.exists(&directory)?
            && host.fs.list(&directory)?.iter().any(|entry| is_segment(&entry.name));
        let is_damaged = !is_begun && !holds_segments && has_data(&host.fs, &config.directory)?;
        if is_damaged {
            return Err(Error::corruption(
                "hybridlog.open",
                "there are data, but neither CURRENT nor a log",
                &config.directory,
                0,
            ));
        }
        if expects_log && !holds_segments {
            return Err(Error::corruption("hybridlog.open", "the log is missing", &directory, 0));
        }
        let log_config = LogConfig {
            segment_bytes: config.log_segment_bytes,
            // The limit of any configuration: the log may have been written with more memory.
            max_record_bytes: max_log_record_bytes(),
            ..LogConfig::default()
        };
        let mut keys = Vec::new();
        let mut apply = |at: LogPosition, bytes: &[u8]| {
            self.replay_record(&journal::decode(at, bytes, &mut keys)?)
        };
        if let Some(mut records) = records {
            let mut bytes = Vec::new();
            while records.next(log_config.max_record_bytes, &mut bytes)? {
                apply(facts.replay_from, &bytes)?;
            }
        }
        let mut replay = |at: Appended, bytes: &[u8]| apply(at.start, bytes);
        let from = facts.replay_from;
        let log = Log::open(host, &directory, log_config, from, &mut replay);
        let log = log.map_err(|error| match error.kind() {
            ErrorKind::NotFound => Error::corruption(
                "hybridlog.open",
                "the log lacks what the checkpoint lacks",
                &directory,
                0,
            )
            .with_source(error),
            _ => error,
        })?;
        if log.end() < facts.log_end {
            return Err(Error::corruption(
                "hybridlog.open",
                "the log ends before the checkpoint does",
                &directory,
                log.end().0,
            ));
        }
        Ok(log)
    }

    /// Removes the files that neither the current checkpoint nor this opening needs.
    fn remove_orphaned_files(
        &self,
        kept: Option<(u64, u64)>,
        stored_cold_index: Option<u64>,
    ) -> Result<()> {
        let Some(tiers) = &self.tiers else { return Ok(()) };
        let fs = &tiers.host.fs;
        let directory = tiers.config.directory.as_str();
        let segments = tiers.segments.numbers();
        let cold_index = self.cold_index.facts().map(|facts| facts.number);
        for entry in fs.list(directory)? {
            let name = &entry.name;
            let is_left = |number: Option<u64>, kept: Option<u64>| {
                number.is_some_and(|number| Some(number) != kept)
            };
            if segment::number_of(name).is_some_and(|number| !segments.contains(&number))
                || is_left(checkpoint_file::number_of(name), kept.map(|kept| kept.0))
                || is_left(checkpoint_file::index_of(name), kept.map(|kept| kept.1))
                || [cold_index, stored_cold_index]
                    .iter()
                    .all(|kept| is_left(cold_index_file::number_of(name), *kept))
                || name == sorter::NAME
            {
                fs.remove_file(&join(directory, &entry.name))?;
            }
        }
        Ok(())
    }
}

/// A quarter of the frames stays free for new writes. Pages that would serve few of the reads are not
/// worth a later start.
fn pages_to_load(facts: &Facts, frames: u64) -> u64 {
    let pages = (frames * 3 / 4).min(facts.end_page - facts.hot_begin_page());
    match frames * LOADED_PARTS < facts.end_page - facts.begin_page {
        true => pages.min(LOADED_BYTES_OF_LARGE_STORE / facts.layout.page_bytes),
        false => pages,
    }
}

/// The longest record of the log.
pub(crate) const fn max_log_record_bytes() -> usize {
    MAX_BATCH_BYTES as usize + journal::overhead_bytes(MAX_BATCH_OPS) + LOG_RECORD_SPARE_BYTES
}

/// Whether a directory has files of pages or checkpoints.
fn has_data(fs: &Arc<dyn Fs>, directory: &str) -> Result<bool> {
    Ok(fs.list(directory)?.iter().any(|entry| {
        checkpoint_file::number_of(&entry.name).is_some()
            || checkpoint_file::index_of(&entry.name).is_some()
            || segment::number_of(&entry.name).is_some()
    }))
}

fn begin_from(
    host: &Host,
    config: &HybridLogConfig,
    current: Current,
    constraints: Constraints,
) -> Result<InitialState> {
    let fs = &host.fs;
    let directory = config.directory.as_str();
    let (facts, records) = Facts::open(&**fs, directory, current.number)?;
    let config = config.clone().with_pages(Some(facts.layout.page_bytes));
    config.check()?;
    if facts.layout.page_bytes != config.page_bytes {
        let message = format!("page: the data was written with {}", facts.layout.page_bytes);
        return Err(Error::invalid("hybridlog.open", message).with_file(directory));
    }
    if facts.keyspaces.len() > config.keyspaces as usize {
        let message = format!("keyspaces: the data has {}", facts.keyspaces.len());
        return Err(Error::invalid("hybridlog.open", message).with_file(directory));
    }
    let end = LogicalAddress::new(facts.end_page, 0, config.page_words_log2());
    let (shape, mut index) = IndexShape::open(&**fs, directory, facts.index, facts.layout.engine)?;
    let path = join(directory, &checkpoint_file::index_name(facts.index));
    let damaged = |what| Error::corruption("hybridlog.open", what, &path, 0);
    let is_index_skipped = !constraints.needs_stored_index && is_too_large(&shape, &config);
    let table = match is_index_skipped {
        // The tags suit a larger table, so a small one could not split its chains on disk.
        true => Table::new(config.buckets().1, 0)?,
        false => Table::of_image(
            shape.primaries,
            shape.overflow_used,
            shape.overflow_operations,
            end,
            || index.word(),
            damaged,
        )?,
    };
    let index_file = IndexFile {
        number: facts.index,
        primaries: shape.primaries,
        bytes: shape.bytes(),
        scan_from: facts.scan_from,
        is_shared: table.was_shared(),
        tidied_buckets: 0,
    };
    let layout = facts.layout;
    let tier = open_objects(host, &config, layout)?;
    let segments = Segments::open(Arc::clone(fs), directory, layout, facts.pages.clone(), tier)?;
    segments.restore_tables(&facts.tables);
    let checkpoint =
        Some(LoadedCheckpoint { number: current.number, index_file, is_index_skipped, records });
    Ok(InitialState { config, facts, table, segments, checkpoint })
}

/// Whether a stored index exceeds both `index_max` and the memory that the read cache leaves.
fn is_too_large(shape: &IndexShape, config: &HybridLogConfig) -> bool {
    let (_, primaries_max) = config.buckets();
    shape.primaries > primaries_max
        && shape.bytes() + config.read_cache_bytes() > config.memory_bytes
}

/// Opens the object tier, if one is configured, and reads which segments it holds.
pub(crate) fn open_objects(
    host: &Host,
    config: &HybridLogConfig,
    layout: Layout,
) -> Result<(Option<Objects>, Option<Places>)> {
    let fs = &*host.fs;
    let directory = config.directory.as_str();
    let mut places = Places::read(fs, directory)?;
    if config.object.is_empty() {
        return Ok((None, places));
    }
    let key = match config.object_key.as_str() {
        "" => None,
        path => Some(read_key(fs, path)?),
    };
    let packing = Packing::new(config.object_codec, key.as_ref(), layout)?;
    let tier = open_tier(host, &config.object)?;
    let store = host.env.random.next_u64();
    let places_and_store = (&mut places, store);
    let cache = config.object_cache_bytes();
    let objects = Objects::open(fs, directory, tier, packing, layout, cache, places_and_store)?;
    Ok((Some(objects), places))
}

fn begin_anew(host: &Host, config: &HybridLogConfig) -> Result<InitialState> {
    let config = config.clone().with_pages(None);
    let fs = &host.fs;
    let directory = config.directory.as_str();
    let engine = host.env.random.next_u64();
    let (primaries, primaries_max) = config.buckets();
    let pages_per_segment = (config.segment_bytes / config.page_bytes).max(1);
    let layout = Layout { page_bytes: config.page_bytes, pages_per_segment, engine };
    let hash_seed = seed_file::keep(&**fs, directory, host.env.random.next_u64())?;
    let facts = Facts::empty(layout, hash_seed, TagBits::for_tables_up_to(primaries_max));
    // Other files may be left from a crash, or be the remains of a damaged store. They stay until
    // the log has shown which is the case.
    let (objects, _) = open_objects(host, &config, layout)?;
    let segments = Segments::new(Arc::clone(fs), directory, layout)?.with_objects(objects);
    Ok(InitialState { config, facts, table: Table::new(primaries, 0)?, segments, checkpoint: None })
}
