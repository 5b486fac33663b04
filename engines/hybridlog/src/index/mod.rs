//! The latch-free hash index: FASTER's (SIGMOD 2018, section 3), with growth by freezing buckets.
//!
//! The index maps a key's hash to the newest record of a chain in the record log. [`table`]
//! searches and inserts. This module grows the index. [`shared`] finds room for keys once the index
//! cannot grow, and [`tidy`] undoes that when the cold index has made room. See `docs/design.md`, "Index".
//!
//! # Growth
//! A table that is crowded gets a successor of twice the size. From then on every operation first
//! migrates *its* bucket ([`HashIndex::settle`]). Writers help with a few more, so that growth ends
//! whichever keys are used. To migrate a bucket, a thread takes its latch, *holds* every slot (from
//! then on no compare-and-swap succeeds there), splits the chains into the two buckets of the new
//! table and marks the old one as migrated. A thread that meets a held or migrated slot starts
//! again from the current tables.
//!
//! # Lock order
//! Bucket latches are taken in ascending order within one table, before record latches. The holder
//! of `growth` waits for no latch.

pub(crate) mod entry;
mod image;
pub(crate) mod latches;
mod shared;
pub(crate) mod table;
mod tidy;

use std::sync::{Arc, Mutex};

use ferrokit_engine::Error;
use ferrokit_primitives::lock;

use self::entry::{Control, Entry, KeyHash, TagBits};
use self::table::Table;
use crate::address::LogicalAddress;
use crate::epoch::{Epochs, Guard, Protected};
use crate::interrupt::Attempt;
use crate::primitive::{AtomicU64, Ordering};

/// Buckets a writer migrates besides its own while the index grows.
const HELPED_BUCKETS: u64 = 4;
/// A table is overloaded if more than one in so many of its buckets is shared.
const SHARED_PARTS: u64 = 4;

/// What the index needs to know of a record.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Node {
    pub(crate) hash: KeyHash,
    /// The next older record of its chain.
    pub(crate) previous: LogicalAddress,
    /// Whether the record was replaced or removed.
    pub(crate) is_dead: bool,
}

/// The records the index points to.
pub(crate) trait Chains {
    /// Returns the lowest address that the index leads to. A chain ends at its first address below
    /// that.
    fn begin(&self) -> LogicalAddress;
    /// Returns the lowest address in memory.
    fn head(&self) -> LogicalAddress;
    /// Returns the record at an address from [`head`](Self::head) on.
    fn node(&self, address: LogicalAddress) -> Node;
    /// Prefetches the record at `address`, if it is in memory.
    fn prefetch(&self, address: LogicalAddress);
}

/// The tables in use.
pub(crate) struct Tables {
    /// The newest table. It has every bucket that was migrated.
    pub(crate) current: Arc<Table>,
    /// While the index grows, the previous table, with the buckets not yet migrated.
    old: Option<Arc<Table>>,
}

impl Tables {
    /// Returns the bytes of the previous table; 0 unless the index grows.
    pub(crate) fn old_bytes(&self) -> u64 {
        self.old.as_ref().map_or(0, |old| old.bytes())
    }
}

/// The index.
pub(crate) struct HashIndex {
    tables: Protected<Tables>,
    /// The initial and the maximum number of primary buckets.
    primaries_min: u64,
    primaries_max: u64,
    tag_bits: TagBits,
    /// Held while a table is replaced.
    growth: Mutex<()>,
    /// 1 once buckets may be shared in a table that is as large as it may become.
    shares: AtomicU64,
    /// The number of live [`GrowthPause`] guards.
    paused: Arc<AtomicU64>,
}

/// A guard that keeps the index from starting to grow.
pub(crate) struct GrowthPause(Arc<AtomicU64>);

impl Drop for GrowthPause {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

/// The result of a request to grow the index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Growth {
    /// The index is growing.
    Begun,
    /// The index can grow once the [pause](HashIndex::pause_growth) ends.
    Paused,
    /// The index has its maximum size.
    AtLimit,
}

impl HashIndex {
    /// Returns an index of `primaries` buckets that may grow to `primaries_max`.
    ///
    /// # Errors
    /// `OutOfSpace` if the allocation fails.
    pub(crate) fn new(
        primaries: u64,
        primaries_max: u64,
        epochs: Arc<Epochs>,
    ) -> Result<Self, Error> {
        let tag_bits = TagBits::for_memory_tables_up_to(primaries_max);
        let table = Table::new(primaries, 0)?;
        let index = Self::of(table, (primaries, primaries_max), tag_bits, Arc::clone(&epochs));
        index.allow_sharing(&epochs.enter());
        Ok(index)
    }

    /// Returns an index that begins as `table`, which has these bits of the hashes as tags. It
    /// shares no further buckets until that is [allowed](Self::allow_sharing).
    pub(crate) fn of(
        table: Table,
        (primaries_min, primaries_max): (u64, u64),
        tag_bits: TagBits,
        epochs: Arc<Epochs>,
    ) -> Self {
        let tables = Protected::new(Tables { current: Arc::new(table), old: None }, epochs);
        let paused = Arc::new(AtomicU64::new(0));
        let growth = Mutex::new(());
        let shares = AtomicU64::new(0);
        Self { tables, primaries_min, primaries_max, tag_bits, growth, shares, paused }
    }

    /// From now on keys find room in a table that is as large as it may become: buckets without a
    /// free slot are [`shared`].
    pub(crate) fn allow_sharing(&self, guard: &Guard<'_>) {
        let _growth = lock(&self.growth);
        self.shares.store(1, Ordering::Release);
        self.allow_sharing_in(&self.tables.load(guard).current);
    }

    /// Replaces the index with an empty one of the initial size, unless a checkpoint needs it or it
    /// is growing. The caller ensures that operations are paused and that all indexed records are
    /// dead.
    pub(crate) fn begin_anew(&self) {
        let _growth = lock(&self.growth);
        let guard = self.tables.enter();
        let tables = self.tables.load(&guard);
        let is_needed = tables.old.is_some() || self.paused.load(Ordering::Acquire) != 0;
        if is_needed || tables.current.primaries() <= self.primaries_min {
            return;
        }
        // If the allocation fails, the large table stays.
        if let Ok(table) = Table::new(self.primaries_min, 0) {
            self.allow_sharing_in(&table);
            self.tables.replace(Tables { current: Arc::new(table), old: None });
        }
    }

    fn allow_sharing_in(&self, table: &Table) {
        if self.shares.load(Ordering::Acquire) != 0 && table.primaries() >= self.primaries_max {
            table.allow_sharing();
        }
    }

    /// Returns the bits of a hash that are its tag.
    #[inline]
    pub(crate) fn tag_bits(&self) -> TagBits {
        self.tag_bits
    }

    /// Keeps the index from growing. Returns the table, which stays current while the guard lives.
    /// Returns `None`, and changes nothing, if the index is already growing.
    pub(crate) fn pause_growth(&self, guard: &Guard<'_>) -> Option<(Arc<Table>, GrowthPause)> {
        let _growth = lock(&self.growth);
        let tables = self.tables.load(guard);
        if tables.old.is_some() {
            return None;
        }
        self.paused.fetch_add(1, Ordering::AcqRel);
        Some((Arc::clone(&tables.current), GrowthPause(Arc::clone(&self.paused))))
    }

    /// Returns whether a [`GrowthPause`] is alive.
    pub(crate) fn is_growth_paused(&self) -> bool {
        self.paused.load(Ordering::Acquire) != 0
    }

    /// Returns the tables now in use.
    #[inline]
    pub(crate) fn tables<'g>(&'g self, guard: &'g Guard<'_>) -> &'g Tables {
        self.tables.load(guard)
    }

    /// Returns the table in which `hash` is to be looked up, its bucket migrated there if need be.
    ///
    /// # Errors
    /// `Again` while another thread has the bucket's latch.
    #[inline]
    pub(crate) fn settle<'g>(
        &'g self,
        hash_low: u32,
        chains: &impl Chains,
        guard: &'g Guard<'_>,
    ) -> Attempt<&'g Table> {
        let tables = self.tables.load(guard);
        if let Some(old) = &tables.old {
            self.migrate(tables, old, old.bucket_of(hash_low), chains)?;
        }
        Ok(&tables.current)
    }

    /// Migrates up to `buckets` buckets. Returns whether the index was still growing.
    pub(crate) fn help_grow(&self, buckets: u64, chains: &impl Chains, guard: &Guard<'_>) -> bool {
        let tables = self.tables.load(guard);
        let Some(old) = &tables.old else { return false };
        let first = old.migration_cursor.0.fetch_add(buckets, Ordering::Relaxed);
        for bucket in first..first.saturating_add(buckets) {
            // The cursor goes round until all are migrated: a bucket that was latched when it
            // passed is met again.
            let _ = self.migrate(tables, old, bucket & (old.primaries() - 1), chains);
        }
        true
    }

    /// Helps a growth under way with a few buckets.
    #[inline]
    pub(crate) fn help_grow_a_little(&self, chains: &impl Chains, guard: &Guard<'_>) {
        if self.tables.load(guard).old.is_some() {
            self.help_grow(HELPED_BUCKETS, chains, guard);
        }
    }

    /// Returns whether the index is growing.
    pub(crate) fn is_growing(&self, guard: &Guard<'_>) -> bool {
        self.tables.load(guard).old.is_some()
    }

    /// Returns the bytes of all buckets, including the old table's during growth.
    pub(crate) fn bytes(&self, guard: &Guard<'_>) -> u64 {
        let tables = self.tables.load(guard);
        tables.current.bytes() + tables.old_bytes()
    }

    /// Returns whether the index should and may grow.
    #[inline]
    pub(crate) fn wants_growth(&self, guard: &Guard<'_>) -> bool {
        let tables = self.tables.load(guard);
        tables.current.is_crowded()
            && tables.old.is_none()
            && tables.current.primaries() < self.primaries_max
    }

    /// Returns whether `table` is too small for `entries` new entries, and may still grow.
    pub(crate) fn is_small_for(&self, table: &Table, entries: u64) -> bool {
        entries > table.primaries() * table::ENTRIES as u64
            && table.primaries() < self.primaries_max
    }

    /// Returns whether the index is as large as it may become, and new entries will soon find no
    /// free slot.
    pub(crate) fn is_nearly_full(&self, guard: &Guard<'_>) -> bool {
        let current = &self.tables.load(guard).current;
        current.primaries() >= self.primaries_max && current.is_crowded()
    }

    /// Returns whether only fewer entries can keep the chains short. Growth does not part the
    /// chains of shared buckets. With `is_early`, more room is left for the time that this takes.
    pub(crate) fn is_overloaded(&self, is_early: bool, guard: &Guard<'_>) -> bool {
        let current = &self.tables.load(guard).current;
        let is_loaded = if is_early { current.is_filling() } else { current.is_crowded() };
        is_loaded && current.primaries() >= self.primaries_max
            || current.shared_buckets() * SHARED_PARTS > current.primaries()
    }

    /// Returns the maximum number of primary buckets.
    pub(crate) fn primaries_max(&self) -> u64 {
        self.primaries_max
    }

    /// Begins to double the index.
    ///
    /// # Errors
    /// `OutOfSpace` if the allocation fails.
    pub(crate) fn start_growth(&self, guard: &Guard<'_>) -> Result<Growth, Error> {
        let _growth = lock(&self.growth);
        let tables = self.tables.load(guard);
        if tables.old.is_some() {
            return Ok(Growth::Begun);
        }
        let current = &tables.current;
        if current.primaries() >= self.primaries_max {
            return Ok(Growth::AtLimit);
        }
        if self.paused.load(Ordering::Acquire) != 0 {
            return Ok(Growth::Paused);
        }
        // A bucket splits into two, each with at most as many entries: at most twice as many
        // overflow buckets.
        let successor = Table::new(current.primaries() * 2, current.close_overflow() * 2)?;
        self.allow_sharing_in(&successor);
        self.tables
            .replace(Tables { current: Arc::new(successor), old: Some(Arc::clone(current)) });
        Ok(Growth::Begun)
    }

    fn migrate(
        &self,
        tables: &Tables,
        old: &Table,
        bucket: u64,
        chains: &impl Chains,
    ) -> Attempt<()> {
        if !migrate_bucket(old, &tables.current, bucket, self.tag_bits, chains)? {
            return Ok(());
        }
        if old.migrated.0.fetch_add(1, Ordering::AcqRel) + 1 == old.primaries() {
            let _growth = lock(&self.growth);
            self.tables.replace(Tables { current: Arc::clone(&tables.current), old: None });
        }
        Ok(())
    }
}

/// Migrates one bucket. Returns `false` if it was migrated already.
///
/// # Errors
/// `Again` while another thread has its latch.
pub(crate) fn migrate_bucket(
    old: &Table,
    new: &Table,
    bucket: u64,
    tag_bits: TagBits,
    chains: &impl Chains,
) -> Attempt<bool> {
    if old.control(bucket).is_migrated() {
        return Ok(false);
    }
    match old.latch(bucket) {
        Err(_) if old.control(bucket).is_migrated() => return Ok(false),
        latched => latched?,
    }
    split_bucket(old, new, bucket, tag_bits, chains);
    let control = old.control(bucket).migrated().unlatched();
    old.control_word(bucket).store(control.0, Ordering::Release);
    Ok(true)
}

/// Copies the entries of a latched bucket of `old` into its two buckets of `new`, and leaves every
/// slot of it held for good.
fn split_bucket(old: &Table, new: &Table, bucket: u64, tag_bits: TagBits, chains: &impl Chains) {
    let begin = chains.begin();
    let is_shared = old.control(bucket).is_shared();
    if is_shared {
        new.share(bucket);
        new.share(bucket + old.primaries());
    }
    let mut next = Some(bucket);
    while let Some(part) = next {
        // Freeze the overflow link, then hold the slots. After that no entry can be added.
        let control = old.control_word(part).fetch_or(Control::FROZEN, Ordering::AcqRel);
        next = Control(control).overflow().map(|number| old.primaries() + number);
        let entries: [Entry; table::ENTRIES] =
            std::array::from_fn(|index| old.slot(part, index).hold());
        // An entry of a shared bucket leads to keys of either half.
        let is_upper = |entry: Entry| tag_bits.is_upper(entry.tag(), old.primaries());
        let half_of = |entry: Entry| if is_shared { None } else { is_upper(entry) };
        // Prefetch all records together, since their cache misses dominate the cost of growth.
        for entry in entries.into_iter().filter(|entry| half_of(*entry).is_none()) {
            chains.prefetch(entry.address());
        }
        for entry in entries {
            if entry.tag() == 0 || entry.is_tentative() {
                continue;
            }
            match half_of(entry) {
                // The whole chain moves unchanged. The next search unlinks its dead records.
                Some(is_upper) if entry.address() >= begin => {
                    let target = if is_upper { bucket + old.primaries() } else { bucket };
                    new.place(target, Entry::new(entry.tag(), entry.address()));
                }
                Some(_) => {}
                None => split_chain(old, new, bucket, entry, begin, chains),
            }
        }
    }
}

/// Gives each of the two new buckets the newest record of `entry`'s chain that belongs to it. The
/// older part of the chain is shared; records that belong elsewhere are passed over by their key.
fn split_chain(
    old: &Table,
    new: &Table,
    bucket: u64,
    entry: Entry,
    begin: LogicalAddress,
    chains: &impl Chains,
) {
    let mut placed = [false, false];
    let mut address = entry.address();
    // The head is read after the begin, and neither ever falls.
    let head = chains.head().max(begin);
    while address != LogicalAddress::NULL && placed != [true, true] {
        if address < head {
            // Records on disk may belong to either bucket.
            for (target, placed) in [bucket, bucket + old.primaries()].into_iter().zip(placed) {
                if address >= begin && !placed {
                    new.place(target, Entry::new(entry.tag(), address));
                }
            }
            return;
        }
        let node = chains.node(address);
        let is_upper = u64::from(node.hash.low()) & old.primaries() != 0;
        let placed = &mut placed[usize::from(is_upper)];
        if !node.is_dead && !*placed {
            let target = if is_upper { bucket + old.primaries() } else { bucket };
            new.place(target, Entry::new(entry.tag(), address));
            *placed = true;
        }
        address = node.previous;
    }
}
