//! [`Store`]: the hash index and the record log, and all that is done with them.
//!
//! | module | subject |
//! |---|---|
//! | [`operations`] | reads and writes, on the caller's thread |
//! | [`cold`] | reading records that are not in memory |
//! | [`upkeep`] | the upkeep job: paging, compaction, expiry, the object tier, a full device |
//! | [`durability`] | checkpoints, backups, recovery |
//! | [`counting`] | the number of keys, although writes are blind |
//! | [`expiries`] | removing the keys that are due; counting the keys with an expiry |
//! | [`listing`] | the records of a stretch of the record log |
//! | [`inventory`] | counting the entries, and offering them for eviction |
//! | [`partitions`] | listing, measuring and erasing partitions |
//! | [`retry`] | the loop of attempts that every operation runs in |
//! | [`tiers`] | the state that exists only with a data directory |
//!
//! # Lock order
//! Bucket latches (ascending), then a key's record latch, then those of its pieces.
//! `memory_compaction` and the keyspaces'
//! `exchange` are taken outside any epoch and latch. The record log's `free` and the index's
//! `growth` are innermost, and so is the lock of a key list. The keyspaces' `creation` is taken inside
//! an epoch, and only the journal's locks are taken under it.

pub(crate) mod cold;
mod counting;
pub(crate) mod durability;
mod expiries;
mod inventory;
mod listing;
pub(crate) mod operations;
mod partitions;
#[cfg(all(test, not(loom)))]
mod races;
mod retry;
mod tiers;
pub(crate) mod upkeep;

use std::sync::Arc;
use std::sync::Mutex;

use ferrokit_engine::{
    Clock, CommitTicket, Durability, Env, ExpiryListeners, KeyspaceId, Result, Stats, UnixMillis,
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use self::cold::index::ColdIndex;
use self::counting::Guesses;
use self::inventory::census::Census;
use self::operations::behind::Behind;
use self::operations::long::LongValues;
use self::operations::sweep::running::RunningSweeps;
use self::tiers::Tiers;
use self::upkeep::memory_compaction::MemoryCompaction;
use crate::address::LogicalAddress;
use crate::config::{BUCKET_BYTES, HybridLogConfig};
use crate::epoch::{Epochs, SLOTS};
use crate::index::HashIndex;
use crate::index::entry::KeyHash;
use crate::journal::{Change, Journal};
use crate::key_list::ListLimits;
use crate::keyspaces::Keyspaces;
use crate::log::{RecordLog, Span};
use crate::primitive::{AtomicU64, CachePadded, Ordering};

pub(crate) use self::operations::batch::BatchWrite;
pub(crate) use self::operations::sweep::LongValuesSwept;
pub(crate) use self::operations::write::{Intent, Outcome};

/// A key, its physical keyspace and its hash.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Name<'k> {
    pub(crate) hash: KeyHash,
    pub(crate) physical: u64,
    pub(crate) key: &'k [u8],
}

/// The index, the record log and the keyspaces. `HybridLogEngine` implements the traits on top.
pub(crate) struct Store {
    epochs: Arc<Epochs>,
    /// The hot index, in memory.
    index: HashIndex,
    cold_index: ColdIndex,
    log: Arc<RecordLog>,
    keyspaces: Keyspaces,
    clock: Arc<dyn Clock>,
    hash_seed: u64,
    /// A random number for this opening of the store.
    instance: u64,
    /// The end of the records that the opening took from the disk.
    opened_at: LogicalAddress,
    sizes: Sizes,
    /// The share of garbage from which on pages are compacted.
    garbage_percent: AtomicU64,
    census: Census,
    pub(crate) behind: Behind,
    guesses: Guesses,
    listeners: ExpiryListeners,
    sweeps: RunningSweeps,
    long_values: Arc<LongValues>,
    /// Held by the thread that compacts the memory: the upkeep job, or a writer.
    memory_compaction: Mutex<MemoryCompaction>,
    /// Pages before this one are to be compacted: a keyspace was cleared since they were written.
    collect_before_page: AtomicU64,
    /// About the bytes that were cleared since that page was set.
    cleared_bytes: AtomicU64,
    /// 1 while the upkeep job has work and has not been woken for it.
    upkeep_wanted: CachePadded<AtomicU64>,
    pages_compacted: AtomicU64,
    records_moved: AtomicU64,
    /// The state for files and disk tiers; `None` without a directory.
    pub(crate) tiers: Option<Tiers>,
}

/// Sizes that follow from the configuration.
struct Sizes {
    slack_percent: usize,
    max_key_bytes: usize,
    /// The longest value that fits a record. Longer values are cut into pieces.
    record_value_bytes: usize,
    piece_bytes_max: usize,
    /// In a batch with more bytes than this, all but the shortest values are cut into pieces.
    batch_record_bytes: usize,
    lists: ListLimits,
}

impl Sizes {
    fn of(config: &HybridLogConfig) -> Self {
        Self {
            slack_percent: config.slack_percent as usize,
            max_key_bytes: config.max_key_bytes(),
            record_value_bytes: config.record_value_bytes(),
            piece_bytes_max: config.piece_bytes_max(),
            batch_record_bytes: config.batch_record_bytes(),
            lists: ListLimits::of_memory(config.memory_bytes),
        }
    }
}

impl Store {
    /// An empty store in memory.
    ///
    /// # Errors
    /// `OutOfSpace` if the system does not have the memory.
    pub(crate) fn new(env: &Env, config: &HybridLogConfig) -> Result<Self> {
        let epochs = Arc::new(Epochs::new(SLOTS));
        let (buckets, buckets_max) = config.buckets();
        let index = HashIndex::new(buckets, buckets_max, Arc::clone(&epochs))?;
        let keyspaces = Keyspaces::new(config.keyspaces, Arc::clone(&epochs));
        let hash_seed = env.random.next_u64();
        Self::of(env, config, hash_seed, Span::EMPTY, index, keyspaces, epochs, None)
    }

    #[expect(clippy::too_many_arguments, reason = "the parts of one value, put together once")]
    fn of(
        env: &Env,
        config: &HybridLogConfig,
        hash_seed: u64,
        span: Span,
        index: HashIndex,
        keyspaces: Keyspaces,
        epochs: Arc<Epochs>,
        tiers: Option<Tiers>,
    ) -> Result<Self> {
        let page_words_log2 = config.page_words_log2();
        let frames = (config.frames(), config.frames_to_lend());
        let log = RecordLog::new(frames, page_words_log2, Arc::clone(&epochs), span)?;
        let instance = env.random.next_u64();
        Ok(Self {
            instance,
            opened_at: log.tail(),
            garbage_percent: AtomicU64::new(u64::from(config.garbage_percent)),
            census: Census::default(),
            behind: Behind::default(),
            guesses: Guesses::default(),
            listeners: ExpiryListeners::default(),
            sweeps: RunningSweeps::default(),
            index,
            cold_index: ColdIndex::new(Arc::clone(&epochs)),
            log: Arc::new(log),
            keyspaces,
            clock: Arc::clone(&env.clock),
            hash_seed,
            sizes: Sizes::of(config),
            long_values: Arc::new(LongValues::new(instance)),
            memory_compaction: Mutex::default(),
            collect_before_page: AtomicU64::new(0),
            cleared_bytes: AtomicU64::new(0),
            upkeep_wanted: CachePadded(AtomicU64::new(0)),
            pages_compacted: AtomicU64::new(0),
            records_moved: AtomicU64::new(0),
            tiers,
            epochs,
        })
    }

    /// Returns the journal; `None` without a directory, and during the replay.
    #[inline]
    pub(crate) fn journal(&self) -> Option<&Journal> {
        self.tiers.as_ref().and_then(|tiers| tiers.journal.get())
    }

    /// Whether the log is being replayed. Replayed writes do not depend on the current time.
    pub(crate) fn is_replaying(&self) -> bool {
        self.tiers.as_ref().is_some_and(|tiers| tiers.journal.get().is_none())
    }

    /// Returns the journal if writes at this level are logged. Otherwise records an unlogged write.
    #[inline]
    fn logging(&self, durability: Durability) -> Option<&Journal> {
        let disk = self.on_disk()?;
        if disk.journal.core().logs(durability) {
            return Some(disk.journal);
        }
        disk.tiers.unlogged.note();
        None
    }

    #[inline]
    fn name<'k>(&self, physical: u64, key: &'k [u8]) -> Name<'k> {
        // The physical keyspace is hashed, too, so equal keys of many keyspaces do not share a
        // chain.
        let seed = self.hash_seed ^ physical.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let hash = self.index.tag_bits().hash(xxh3_64_with_seed(key, seed));
        Name { hash, physical, key }
    }

    /// Whether the expiry has passed. Reads the clock only if there is an expiry.
    #[inline]
    fn is_expired(&self, expire_at: u64) -> bool {
        expire_at != 0 && expire_at <= self.clock.now().0
    }

    /// Exchanges two keyspaces.
    ///
    /// # Errors
    /// Those of [`Keyspaces::swap`] and of the log.
    pub(crate) fn swap_keyspaces(
        &self,
        a: KeyspaceId,
        b: KeyspaceId,
        durability: Durability,
    ) -> Result<CommitTicket> {
        // It is logged at any durability. Without it, a replay would apply the later records to the
        // wrong keyspace.
        self.keyspaces.swap(a, b, || match self.journal() {
            None => Ok(CommitTicket::NONE),
            Some(journal) => journal.append_unnoted(Change::Swap { a, b }, durability.into()),
        })
    }

    /// Runs `look` while operations are paused.
    ///
    /// # Errors
    /// `Busy` if an operation does not end.
    pub(crate) fn while_paused<T>(
        &self,
        operation: &'static str,
        look: impl FnOnce() -> T,
    ) -> Result<T> {
        self.keyspaces.while_paused(operation, look)
    }

    /// Runs while operations are paused.
    fn append_clear(&self, keyspace: KeyspaceId, durability: Durability) -> Result<CommitTicket> {
        let ticket = match self.logging(durability) {
            None => CommitTicket::NONE,
            Some(journal) => {
                journal.append_unnoted(Change::Clear { keyspace }, durability.into())?
            }
        };
        if let Some(cache) = self.behind.cache_of(keyspace) {
            cache.note_cleared();
        }
        Ok(ticket)
    }

    /// Counters and gauges.
    pub(crate) fn stats(&self) -> Stats {
        let guard = self.epochs.enter();
        let table = &self.index.tables(&guard).current;
        let page_bytes = (self.log.page_words() * 8) as u64;
        let limit = self.log.frames() as u64 * page_bytes;
        let used = self.log.used_frames() as u64 * page_bytes;
        let data_bytes = match &self.tiers {
            Some(tiers) => tiers.live_bytes(&self.log),
            None => used.saturating_sub(self.log.dead_words() * 8),
        };
        let beside_pages = match &self.tiers {
            Some(tiers) => self.bytes_beside_pages(tiers),
            None => self.index.bytes(&guard) + self.log.expiries.bytes(),
        };
        let mut stats = Stats::new();
        stats
            .push("data_bytes", data_bytes)
            .push("memory_bytes", self.log.resident_frames() as u64 * page_bytes + beside_pages)
            .push("memory_limit_bytes", limit)
            .push("pages_used_bytes", used)
            .push("records_dead_bytes", self.log.dead_words() * 8)
            .push("pages_compacted", self.pages_compacted.load(Ordering::Relaxed))
            .push("records_moved", self.records_moved.load(Ordering::Relaxed))
            .push("index_bytes", self.index.bytes(&guard))
            .push("index_bytes_max", self.index.primaries_max() * BUCKET_BYTES)
            .push("index_buckets", table.primaries())
            .push("index_buckets_shared", table.shared_buckets())
            .push("index_overflow_buckets", table.overflow_used())
            .push("index_growing", u64::from(self.index.is_growing(&guard)))
            .push("expiry_index_bytes", self.log.expiries.bytes())
            .push("keys_listed", self.keyspaces.load_paused(&guard).listed_keys())
            .push("epoch", self.epochs.current())
            .push("epoch_actions_waiting", self.epochs.waiting());
        if let Some(tiers) = &self.tiers {
            tiers.stats_into(&self.log, &mut stats);
            self.cold_index.stats_into(&mut stats);
            stats
                .push("memory_excess_bytes", self.excess_bytes(tiers))
                .push("behind_edits", self.behind.edits.load(Ordering::Relaxed))
                .push("behind_values_stored", self.behind.stored_values.load(Ordering::Relaxed))
                .push("behind_bytes", self.behind.bytes());
        }
        stats
    }

    /// Notes that a caller's write has ended, or failed.
    #[inline]
    pub(crate) fn note_write(&self) {
        if self.sweeps.note_write() {
            self.resume_compaction();
        }
    }

    /// Whether upkeep has been asked for since this was called last.
    #[inline]
    pub(crate) fn take_upkeep_wanted(&self) -> bool {
        self.upkeep_wanted.0.load(Ordering::Relaxed) != 0
            && self.upkeep_wanted.0.swap(0, Ordering::AcqRel) != 0
    }

    pub(crate) fn want_upkeep(&self) {
        self.upkeep_wanted.0.store(1, Ordering::Release);
    }
}

/// Converts a stored expiry (0 = never) to its public form.
fn shown_expiry(expire_at: u64) -> Option<UnixMillis> {
    (expire_at != 0).then_some(UnixMillis(expire_at))
}
