//! Opening a directory: the checkpoint in force, the newest of its pages in memory, and the log
//! replayed from there.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use ferrokit_engine::{Durability, Error, ErrorKind, Op, Result, WriteBatch};
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::object::open_tier;
use ferrokit_storage::{
    Appended, DurableCore, Fs, Host, Log, LogConfig, LogPosition, identity, remove_temporary_files,
};

use super::checkpoint::{Checkpoint, IndexFile};
use super::checkpointer::Checkpointer;
use crate::address::LogicalAddress;
use crate::config::{HybridLogConfig, MAX_BATCH_BYTES, MAX_BATCH_OPS};
use crate::disk::checkpoint_file::{self, Current, Facts, IndexShape, Records};
use crate::disk::image::{load_page, read_record};
use crate::disk::packed::{Packing, read_key};
use crate::disk::place::{Objects, Places};
use crate::disk::seed_file;
use crate::disk::segment::{self, Layout, Segments};
use crate::epoch::{Epochs, SLOTS};
use crate::index::HashIndex;
use crate::index::entry::TagBits;
use crate::index::table::{Access, Table};
use crate::interrupt::Interrupt;
use crate::journal::{self, Change, Journal};
use crate::keyspaces::{KeyspaceFacts, Keyspaces};
use crate::log::Span;
use crate::primitive::Ordering;
use crate::store::tiers::Tiers;
use crate::store::upkeep::Upkeep;
use crate::store::{Intent, Store};
use crate::tools::exchange;

/// The directory of the log in that of the engine.
pub(crate) const LOG_DIRECTORY: &str = "log";
/// What the log may take beyond a batch's own bytes.
const LOG_RECORD_SPARE_BYTES: usize = 4096;
/// From so many bytes of pages on an opening shares them out, among so many threads.
const SHARED_FROM_BYTES: u64 = 32 << 20;
const THREADS_MAX: usize = 8;

/// What a directory begins with.
struct Beginning {
    /// With the size of pages that it has.
    config: HybridLogConfig,
    facts: Facts,
    table: Table,
    segments: Segments,
    /// The checkpoint it was, if there was one.
    checkpoint: Option<Begun>,
}

/// The checkpoint that an opening begins from.
struct Begun {
    number: u64,
    index_file: IndexFile,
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
    ) -> Result<(Self, Upkeep, HybridLogConfig)> {
        let fs = &host.fs;
        let directory = config.directory.as_str();
        fs.create_dir_all(directory)?;
        let directory_lock = fs.lock_dir(directory)?;
        identity::check_engine(&**fs, directory, "hybridlog")?;
        exchange::refuse_half_done(&**fs, directory)?;
        remove_temporary_files(&**fs, directory)?;
        // What is found stays: a file that replaced another just before a crash may not have its name on
        // the device yet, and what it makes superfluous goes from here on.
        fs.sync_dir(directory)?;
        let beginning = match Current::read(&**fs, directory)? {
            Some(current) => begin_from(host, config, current)?,
            None => begin_anew(host, config)?,
        };
        let Beginning { config, facts, table, segments, checkpoint } = beginning;
        let config = &config;
        let epochs = Arc::new(Epochs::new(SLOTS));
        // A quarter of the frames is for what comes.
        let frames = config.frames_beside(table.bytes()) as u64;
        let loaded = (frames * 3 / 4).min(facts.end_page - facts.begin_page);
        let head = facts.end_page - loaded;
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
        let keyspaces = Keyspaces::of(&keyspaces, next_physical, Arc::clone(&epochs));
        let tiers = Tiers::new(host, config, segments, &facts)?;
        let seed = facts.hash_seed;
        let store = Self::of(&host.env, config, seed, span, index, keyspaces, epochs, Some(tiers))?;
        store.long_values.set_keys(&facts.long_keys);
        store.collect_before_page.store(facts.collect_before_page, Ordering::Relaxed);
        store.load_pages(head, facts.end_page)?;
        if checkpoint.is_some() {
            // Of its own index, too, which was copied while writes went on: the entries were counted
            // after that.
            store.index_pages(facts.scan_from.max(facts.begin_page)..facts.end_page)?;
        }
        store.index.allow_sharing(&store.epochs.enter());
        let current = checkpoint.as_ref().map(|it| (it.number, it.index_file));
        let log = store.replay(host, config, &facts, checkpoint.map(|it| it.records))?;
        store.remove_leavings(current.map(|(number, index)| (number, index.number)))?;
        let journal = Journal::new(DurableCore::new(log, directory_lock), facts.replay_from);
        // Not from the end of the log: a store that is often killed would never take one.
        let due = facts.replay_from.0 + config.checkpoint_bytes;
        journal.set_checkpoint_due(LogPosition(due));
        if let Some(tiers) = &store.tiers {
            // Nobody else has the store yet.
            let _ = tiers.journal.set(journal);
        }
        let current = current.map(|(number, index)| Checkpoint { number, facts, index });
        let upkeep = Upkeep::on_disk(&store, Checkpointer::new(current));
        Ok((store, upkeep, config.clone()))
    }

    /// Brings pages back into memory.
    fn load_pages(&self, first: u64, end: u64) -> Result<()> {
        let Some(tiers) = &self.tiers else { return Ok(()) };
        self.for_each_page(first..end, |page| {
            let bytes = tiers.segments.read_page(page)?;
            load_page(&bytes, self.log.page_words_of(page));
            Ok(())
        })
    }

    /// Does something for each of some pages, in any order, on several threads where they are many: to
    /// check and copy them takes longer than to read them.
    fn for_each_page(
        &self,
        pages: Range<u64>,
        work: impl Fn(u64) -> Result<()> + Sync,
    ) -> Result<()> {
        let bytes = pages.end.saturating_sub(pages.start) * self.log.page_words() as u64 * 8;
        let threads = match bytes >= SHARED_FROM_BYTES {
            true => std::thread::available_parallelism().map_or(1, |it| it.get().min(THREADS_MAX)),
            false => 1,
        };
        if threads == 1 {
            return pages.into_iter().try_for_each(work);
        }
        let (next, failure) = (std::sync::atomic::AtomicU64::new(pages.start), OnceLock::new());
        let take_part = || {
            while failure.get().is_none() {
                let page = next.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                if page >= pages.end {
                    return;
                }
                if let Err(error) = work(page) {
                    // The first one counts.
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

    /// Adds the records of pages to an index that was copied before they were written.
    ///
    /// As they were linked: each at the head of its chain, and a later one at a later address. What
    /// was given up before its page was written had no effect. See `docs/design.md`, "Incremental
    /// checkpoints".
    fn index_pages(&self, pages: Range<u64>) -> Result<()> {
        let Some(tiers) = &self.tiers else { return Ok(()) };
        self.for_each_page(pages, |page| {
            let bytes = tiers.segments.read_page(page)?;
            let mut at = 0;
            while at < bytes.len() {
                let address = LogicalAddress::new(page, at as u64 / 8, tiers.page_words_log2);
                let record = read_record(&bytes[at..], address).ok_or_else(|| {
                    let what = "a record does not match its checksum";
                    tiers.segments.corruption(page, at as u64, what)
                })?;
                at += record.size_bytes;
                if record.header.is_removed() {
                    continue;
                }
                let name = self.name(record.physical, record.key);
                let linked = self.attempt("hybridlog.open", |guard| {
                    let table = self.table_for(&name, guard)?;
                    if table.is_shared(name.hash) {
                        // Then this index was written with the checkpoint, and the log has the rest.
                        return Ok(());
                    }
                    let begin = self.log.begin();
                    let (slot, head) = table.find_or_create(name.hash, Access::Shared, begin)?;
                    if head.address() < address && !slot.exchange(head, head.with_address(address))
                    {
                        return Err(Interrupt::Again);
                    }
                    self.help_index(guard);
                    Ok(())
                });
                linked.map_err(|interrupt| interrupt.into_error("hybridlog.open"))?;
            }
            Ok(())
        })
    }

    fn replay(
        &self,
        host: &Host,
        config: &HybridLogConfig,
        facts: &Facts,
        records: Option<Records>,
    ) -> Result<Arc<Log>> {
        // A backup has what it needs of the log with it.
        let expects_log = records.is_some() && !facts.has_records;
        let is_begun = records.is_some();
        let directory = join(&config.directory, LOG_DIRECTORY);
        // Spare files prove nothing.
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
            // That of any configuration: the log may have been written with more memory.
            max_record_bytes: max_log_record_bytes(),
            ..LogConfig::default()
        };
        let apply = |at: LogPosition, bytes: &[u8]| {
            let record = journal::decode(at, bytes)?;
            let changes = record.changes.iter().map(|change| change.made_at(record.time));
            self.apply(&changes.collect::<Vec<_>>())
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

    /// Removes the files that belong to no checkpoint in force.
    fn remove_leavings(&self, kept: Option<(u64, u64)>) -> Result<()> {
        let Some(tiers) = &self.tiers else { return Ok(()) };
        let (fs, directory) = (&tiers.host.fs, tiers.config.directory.as_str());
        let segments = tiers.segments.numbers();
        for entry in fs.list(directory)? {
            let name = &entry.name;
            let is_left = |number: Option<u64>, kept: Option<u64>| {
                number.is_some_and(|number| Some(number) != kept)
            };
            if segment::number_of(name).is_some_and(|number| !segments.contains(&number))
                || is_left(checkpoint_file::number_of(name), kept.map(|kept| kept.0))
                || is_left(checkpoint_file::index_of(name), kept.map(|kept| kept.1))
            {
                fs.remove_file(&join(directory, &entry.name))?;
            }
        }
        Ok(())
    }

    /// Applies the changes of a record.
    fn apply(&self, changes: &[Change<'_>]) -> Result<()> {
        // Nothing is asked of what is on disk, and space is made at once: all are as good as ready.
        let now = |op: Op<'_, crate::store::Outcome>| op.wait().map(drop);
        let intent = |keyspace, key| Intent {
            operation: "hybridlog.replay",
            keyspace,
            key,
            durability: Durability::Memory,
            reports_existed: false,
        };
        for change in changes {
            if let Change::Put { key, .. } = change
                && key.len() > self.sizes.max_key_bytes
            {
                return Err(Error::invalid(
                    "hybridlog.open",
                    "page: the log has keys for larger pages than these",
                ));
            }
        }
        if let [change] = changes {
            return match *change {
                Change::Put { keyspace, key, value, expire_at } => {
                    now(self.put(intent(keyspace, key), value, expire_at))
                }
                Change::Delete { keyspace, key } | Change::Expired { keyspace, key } => {
                    now(self.delete(intent(keyspace, key)))
                }
                Change::Clear { keyspace } => {
                    self.clear_keyspace(keyspace, Durability::Memory).map(drop)
                }
                Change::Swap { a, b } => self.swap_keyspaces(a, b, Durability::Memory).map(drop),
            };
        }
        let mut batch = WriteBatch::new();
        for change in changes {
            match *change {
                Change::Put { keyspace, key, value, expire_at } => {
                    batch.put(keyspace, key, value, expire_at);
                }
                Change::Delete { keyspace, key } | Change::Expired { keyspace, key } => {
                    batch.delete(keyspace, key);
                }
                Change::Clear { .. } | Change::Swap { .. } => {
                    // Each has a record of its own.
                    return Err(Error::corruption(
                        "hybridlog.replay",
                        "a change of keyspaces among others",
                        "log",
                        0,
                    ));
                }
            }
        }
        let written = now(self.write(&batch, Durability::Memory, false));
        if let Some(tiers) = &self.tiers {
            tiers.paging.take_lent_back();
        }
        written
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

fn begin_from(host: &Host, config: &HybridLogConfig, current: Current) -> Result<Beginning> {
    let (fs, directory) = (&host.fs, config.directory.as_str());
    let (facts, records) = Facts::open(&**fs, directory, current.number)?;
    let config = config.clone().with_pages(Some(facts.page_bytes));
    config.check()?;
    if facts.page_bytes != config.page_bytes {
        let message = format!("page: the data was written with {}", facts.page_bytes);
        return Err(Error::invalid("hybridlog.open", message).with_file(directory));
    }
    if facts.keyspaces.len() > config.keyspaces as usize {
        let message = format!("keyspaces: the data has {}", facts.keyspaces.len());
        return Err(Error::invalid("hybridlog.open", message).with_file(directory));
    }
    let end = LogicalAddress::new(facts.end_page, 0, config.page_words_log2());
    let (shape, mut index) = IndexShape::open(&**fs, directory, facts.index, facts.engine)?;
    let path = join(directory, &checkpoint_file::index_name(facts.index));
    let damaged = |what| Error::corruption("hybridlog.open", what, &path, 0);
    let table = Table::of_image(
        shape.primaries,
        shape.overflow_used,
        shape.overflow_operations,
        end,
        || index.word(),
        damaged,
    )?;
    let index_file = IndexFile {
        number: facts.index,
        primaries: shape.primaries,
        bytes: shape.bytes(),
        scan_from: facts.scan_from,
        is_shared: table.was_shared(),
    };
    let layout = Layout {
        page_bytes: facts.page_bytes,
        pages_per_segment: facts.pages_per_segment,
        engine: facts.engine,
    };
    let tier = open_objects(host, &config, layout)?;
    let segments = Segments::open(Arc::clone(fs), directory, layout, facts.pages.clone(), tier)?;
    let checkpoint = Some(Begun { number: current.number, index_file, records });
    Ok(Beginning { config, facts, table, segments, checkpoint })
}

/// The object tier, if there is to be one, and which segments are in it.
pub(crate) fn open_objects(
    host: &Host,
    config: &HybridLogConfig,
    layout: Layout,
) -> Result<(Option<Objects>, Option<Places>)> {
    let (fs, directory) = (&*host.fs, config.directory.as_str());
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

fn begin_anew(host: &Host, config: &HybridLogConfig) -> Result<Beginning> {
    let config = config.clone().with_pages(None);
    let (fs, directory) = (&host.fs, config.directory.as_str());
    let engine = host.env.random.next_u64();
    let (primaries, primaries_max) = config.buckets();
    let pages_per_segment = (config.segment_bytes / config.page_bytes).max(1);
    let layout = Layout { page_bytes: config.page_bytes, pages_per_segment, engine };
    let hash_seed = seed_file::keep(&**fs, directory, host.env.random.next_u64())?;
    let facts = Facts::empty(layout, hash_seed, TagBits::for_tables_up_to(primaries_max, false));
    // What else is there may be a crash's leavings, or all that is left of a damaged directory: it
    // stays until the log has shown which.
    let (objects, _) = open_objects(host, &config, layout)?;
    let segments = Segments::new(Arc::clone(fs), directory, layout).with_objects(objects);
    Ok(Beginning { config, facts, table: Table::new(primaries, 0)?, segments, checkpoint: None })
}
