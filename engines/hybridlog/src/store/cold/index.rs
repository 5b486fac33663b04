//! [`ColdIndex`]: finds the keys that the index in memory has given up, and tells which old records
//! are dead.
//!
//! ```text
//!  begin            hot begin         end of the cold index         tail
//!    | cold index only  |   both indexes     |     hot index only     |
//! ```
//! A search that does not meet its key in the hot index goes on here, with one read at most. The file is
//! replaced by a [merge](crate::store::upkeep::indexing), while operations are paused. So an
//! attempt sees one *revision* of the file and of the hot begin.

use std::ops::Range;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use ferrokit_engine::{Error, Result, Stats};

use super::answers::ColdAnswers;
use super::damage::is_damage;
use crate::address::LogicalAddress;
use crate::disk::cold_index_file::{ColdIndexFacts, ColdIndexFile};
use crate::epoch::{Epochs, Guard, Protected};
use crate::index::entry::KeyHash;
use crate::interrupt::Attempt;
use crate::primitive::{AtomicU64, CachePadded, Ordering};
use crate::raw::Words;
use crate::store::operations::chain::Cold;
use crate::store::{Name, Store};

/// There is one hint for so many bytes of the read cache.
const CACHED_BYTES_PER_HINT: u64 = 128;

/// Where a search may find records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Bounds {
    /// The log's `begin`.
    pub(crate) begin: LogicalAddress,
    /// A chain ends at its first address below this one, which is at least `begin`.
    pub(crate) hot_begin: LogicalAddress,
    pub(crate) revision: u64,
}

impl Bounds {
    /// Whether some records can only be found through the cold index.
    #[inline]
    pub(crate) fn needs_cold_index(self) -> bool {
        self.hot_begin > self.begin
    }
}

/// One revision of the cold index.
pub(crate) struct Generation {
    pub(crate) file: ColdIndexFile,
    revision: u64,
    /// Addresses that the file has lately returned, by the hash of their keys. With them, a record
    /// in the read cache takes no read of the file.
    hints: OnceLock<Option<Words>>,
    hint_count: usize,
}

impl Generation {
    pub(super) fn add_hint(&self, hash: KeyHash, address: LogicalAddress) {
        let allocate = || (self.hint_count > 0).then(|| Words::zeroed(self.hint_count).ok())?;
        if let Some(hints) = self.hints.get_or_init(allocate) {
            hints[hash.low() as usize % self.hint_count].store(address.get(), Ordering::Relaxed);
        }
    }

    /// The record there may be of another key. If it is not, it is the one that the file has.
    pub(super) fn hint(&self, hash: KeyHash) -> Option<LogicalAddress> {
        let hint = &self.hints.get()?.as_ref()?[hash.low() as usize % self.hint_count];
        Some(LogicalAddress::from_low_bits(hint.load(Ordering::Relaxed)))
    }

    fn memory_bytes(&self) -> u64 {
        self.file.memory_bytes() + self.hints.get().map_or(0, |_| self.hint_count as u64 * 8)
    }
}

/// The cold index of a store, which most stores never need.
pub(crate) struct ColdIndex {
    current: Protected<Option<Arc<Generation>>>,
    /// 0 until the hot index first gives up entries.
    hot_begin_page: AtomicU64,
    revision: AtomicU64,
    /// As in [`ColdIndexFacts`]. Tidying raises it after the file is published.
    pub(in crate::store) unshared_page: AtomicU64,
    /// The memory of the running merge; 0 if there is none.
    pub(in crate::store) merge_bytes: AtomicU64,
    /// A block did not match its checksum, so the file is to be built anew from the pages.
    pub(in crate::store) is_damaged: AtomicBool,
    /// A caller has got a count of keys that only a merge can make exact.
    pub(in crate::store) wants_recount: AtomicBool,
    /// The reads of sweeps since the last merge that a merge would have spared them.
    pub(in crate::store) avoidable_reads: AtomicU64,
    pub(in crate::store) merges: AtomicU64,
    pub(super) searches: CachePadded<AtomicU64>,
}

impl ColdIndex {
    pub(crate) fn new(epochs: Arc<Epochs>) -> Self {
        Self {
            current: Protected::new(None, epochs),
            hot_begin_page: AtomicU64::new(0),
            revision: AtomicU64::new(0),
            unshared_page: AtomicU64::new(0),
            merge_bytes: AtomicU64::new(0),
            is_damaged: AtomicBool::new(false),
            wants_recount: AtomicBool::new(false),
            avoidable_reads: AtomicU64::new(0),
            merges: AtomicU64::new(0),
            searches: CachePadded(AtomicU64::new(0)),
        }
    }

    /// Replaces the file. Operations are paused.
    pub(in crate::store) fn publish(&self, file: Option<ColdIndexFile>, read_cache_bytes: u64) {
        let revision = self.revision.fetch_add(1, Ordering::AcqRel) + 1;
        let facts = file.as_ref().map(|file| file.facts).unwrap_or_default();
        let hint_count = (read_cache_bytes / CACHED_BYTES_PER_HINT) as usize;
        let generation = |file| Generation { file, revision, hints: OnceLock::new(), hint_count };
        self.current.replace(file.map(generation).map(Arc::new));
        self.hot_begin_page.store(facts.hot_begin_page, Ordering::Release);
        self.unshared_page.fetch_max(facts.unshared_page, Ordering::AcqRel);
        self.is_damaged.store(false, Ordering::Release);
    }

    pub(super) fn load<'g>(&'g self, guard: &'g Guard<'_>) -> Option<&'g Generation> {
        self.current.load(guard).as_deref()
    }

    pub(crate) fn current(&self) -> Option<Arc<Generation>> {
        self.current.load(&self.current.enter()).clone()
    }

    /// Returns the generation that a search with these bounds has seen, unless it was replaced.
    pub(super) fn seen_with(&self, bounds: Bounds) -> Option<Arc<Generation>> {
        self.current().filter(|generation| generation.revision == bounds.revision)
    }

    pub(crate) fn facts(&self) -> Option<ColdIndexFacts> {
        let unshared_page = self.unshared_page.load(Ordering::Acquire);
        self.current().map(|it| ColdIndexFacts { unshared_page, ..it.file.facts })
    }

    /// Whether a key that the hot index lacks may be present.
    #[inline]
    pub(crate) fn may_have_keys(&self) -> bool {
        self.hot_begin_page.load(Ordering::Acquire) != 0
    }

    /// Notes that a merge has ended or failed. The next count or sweep that needs one asks again.
    pub(in crate::store) fn end_merge(&self) {
        self.merge_bytes.store(0, Ordering::Release);
        self.wants_recount.store(false, Ordering::Release);
        self.avoidable_reads.store(0, Ordering::Relaxed);
    }

    pub(crate) fn is_merging(&self) -> bool {
        self.merge_bytes.load(Ordering::Acquire) != 0
    }

    /// Without that of a running merge.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.current().map_or(0, |it| it.memory_bytes())
    }

    pub(crate) fn stats_into(&self, stats: &mut Stats) {
        let file = self.current();
        let file = file.as_ref().map(|generation| &generation.file);
        stats
            .push("cold_index_keys", file.map_or(0, |file| file.facts.keys))
            .push("cold_index_bytes", file.map_or(0, ColdIndexFile::bytes))
            .push("cold_index_searches", self.searches.0.load(Ordering::Relaxed))
            .push("cold_index_merges", self.merges.load(Ordering::Relaxed))
            .push("cold_index_merging", u64::from(self.is_merging()));
    }
}

/// What the cold index knows about the records at some addresses. By default it knows nothing.
#[derive(Default)]
pub(crate) struct DeadRecords {
    addresses: Range<LogicalAddress>,
    revision: u64,
    /// The end of the cold index.
    end: LogicalAddress,
    /// Pairs of a dead record and its successor.
    dead: Vec<[u64; 2]>,
}

impl DeadRecords {
    /// Returns the next record of the same key, if the cold index has one.
    pub(crate) fn successor_of(&self, address: LogicalAddress) -> Option<LogicalAddress> {
        let at = self.dead.binary_search_by_key(&address.get(), |[dead, _]| *dead).ok()?;
        Some(LogicalAddress::from_low_bits(self.dead[at][1]))
    }

    /// Whether the record at `address` is its key's newest on disk.
    ///
    /// # Errors
    /// `Cold` if only a read can tell.
    pub(crate) fn is_newest(
        &self,
        address: LogicalAddress,
        cold: &Cold<'_>,
        name: &Name<'_>,
        answers: &ColdAnswers,
    ) -> Attempt<bool> {
        Ok(self.successor_of(address).is_none()
            && self.newest(address, cold, name, answers)? == address)
    }

    /// Returns the newest record on disk of the key that has a record at `address`, or null.
    ///
    /// # Errors
    /// `Cold` if only a read can tell.
    pub(crate) fn newest(
        &self,
        address: LogicalAddress,
        cold: &Cold<'_>,
        name: &Name<'_>,
        answers: &ColdAnswers,
    ) -> Attempt<LogicalAddress> {
        if cold.address < address && address >= cold.bounds.hot_begin {
            // Its tombstone has left the index.
            return Ok(LogicalAddress::NULL);
        }
        if cold.address == address || self.has_no_successor(address, cold) {
            return Ok(address);
        }
        Ok(answers.require(cold, name)?.address)
    }

    /// Whether neither the cold index nor the chain on disk can have a newer record of the key.
    fn has_no_successor(&self, address: LogicalAddress, cold: &Cold<'_>) -> bool {
        let is_described =
            self.revision == cold.bounds.revision && self.addresses.contains(&address);
        let is_chain_described = cold.address < self.end;
        // In a shared bucket, a key whose tombstone has left the index gets a foreign chain.
        let is_chain_whole = cold.bounds.needs_cold_index() || !cold.is_in_shared_bucket();
        is_described && is_chain_described && is_chain_whole && self.successor_of(address).is_none()
    }
}

impl Store {
    /// The first page that the hot index leads to.
    #[inline]
    pub(crate) fn hot_begin_page(&self) -> u64 {
        self.log.begin_page().max(self.cold_index.hot_begin_page.load(Ordering::Acquire))
    }

    /// The lowest address that the hot index leads to. Entries below it are free slots.
    #[inline]
    pub(crate) fn hot_begin(&self) -> LogicalAddress {
        self.log.page_start(self.hot_begin_page())
    }

    /// Read them before an index entry. If compaction moves a record after this, its old address
    /// still lies within them.
    #[inline]
    pub(crate) fn bounds(&self) -> Bounds {
        let begin = self.log.begin();
        let hot_begin = self.log.page_start(self.cold_index.hot_begin_page.load(Ordering::Acquire));
        let revision = self.cold_index.revision.load(Ordering::Acquire);
        Bounds { begin, hot_begin: hot_begin.max(begin), revision }
    }

    /// Whether a search might find an older record of a key whose tombstone has no entry.
    pub(crate) fn needs_all_tombstones(&self) -> bool {
        let index = &self.cold_index;
        self.bounds().needs_cold_index()
            || index.is_merging()
            || self.log.begin_page() < index.unshared_page.load(Ordering::Acquire)
    }

    /// Reads what the cold index knows about the records at `addresses`.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) async fn dead_records(
        &self,
        addresses: Range<LogicalAddress>,
    ) -> Result<DeadRecords> {
        let Some(generation) = self.cold_index.current() else { return Ok(DeadRecords::default()) };
        let end = self.log.page_start(generation.file.facts.end_page);
        let addresses = addresses.start..addresses.end.min(end);
        if addresses.is_empty() {
            return Ok(DeadRecords::default());
        }
        let dead = generation.file.dead_among(&addresses).await;
        match dead.inspect_err(|error| self.note_index_damage(error)) {
            Ok(dead) => Ok(DeadRecords { addresses, revision: generation.revision, end, dead }),
            // Searches can tell the same.
            Err(error) if is_damage(&error) => Ok(DeadRecords::default()),
            Err(error) => Err(error),
        }
    }

    /// Has the cold index built anew if `error` reports damage.
    pub(crate) fn note_index_damage(&self, error: &Error) {
        if let Some(tiers) = self.tiers.as_ref().filter(|_| is_damage(error)) {
            tiers.segments.damage.note(error);
            self.cold_index.is_damaged.store(true, Ordering::Release);
            tiers.job.wake();
        }
    }
}
