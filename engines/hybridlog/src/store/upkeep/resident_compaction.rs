//! Compaction of a store with a directory while all its pages are in memory.
//!
//! Garbage in memory costs more than garbage on disk, and is cheaper to collect: the live records
//! of the oldest page are copied from its frame to the tail, and the page is dropped without a
//! flush or a read. So this begins long before [`disk_compaction`](super::disk_compaction) would,
//! and the memory in use follows the live data, however far away its budget is.

use std::time::Duration;

use ferrokit_engine::Result;
use ferrokit_storage::Progress;

use super::DiskStore;
use super::alarm::Alarm;
use super::memory_compaction::moved_blueprint;
use crate::address::LogicalAddress;
use crate::epoch::Guard;
use crate::index::table::Access;
use crate::interrupt::{Attempt, Interrupt};
use crate::keyspaces::owner_of;
use crate::log::{Purpose, RESERVED_FRAMES};
use crate::primitive::Ordering;
use crate::store::Store;
use crate::store::cold::answers::ColdAnswers;
use crate::store::operations::chain::Lookup;
use crate::store::operations::scratch::Scratch;
use crate::store::tiers::stalled;

/// A store with fewer full pages is not compacted.
const MIN_PAGES: u64 = 2;
/// Compaction begins at one part in so many of the share of garbage that the disk may have.
const GARBAGE_PARTS: u64 = 3;
/// Below this many bytes for a record, a copy costs by the record, and mostly in cache misses.
const SMALL_RECORD_BYTES: u64 = 256;
const REPLAYED_BYTES_OF_SMALL_STORE: u64 = 1 << 30;
/// Steady writers soon need the freed frames again, and the system would have to clear them first.
const GIVE_BACK_PERIOD: Duration = Duration::from_secs(1);

/// The task that compacts pages in memory.
#[derive(Default)]
pub(super) struct ResidentCompaction {
    /// Whether the live records of the last page were small. They are copied less eagerly then.
    has_small_records: bool,
    /// How many frames were freed since the last ones were given back to the system.
    freed_frames: usize,
    next_give_back: Duration,
    give_back_alarm: Alarm,
    alarm: Alarm,
}

impl ResidentCompaction {
    /// Compacts the oldest page if enough is dead. No checkpoint may be running, since it may refer
    /// to a page that is not flushed yet.
    ///
    /// # Errors
    /// `Busy` if an operation does not end.
    pub(super) fn step(&mut self, disk: DiskStore<'_>) -> Result<Progress> {
        let DiskStore { store, tiers, .. } = disk;
        if !self.is_due(disk) {
            self.give_back_frames(disk);
            return Ok(Progress::Idle);
        }
        let page = store.log.begin_page();
        let Some(_claim) = store.claim_page(tiers, page, &mut self.alarm) else {
            return Ok(Progress::Idle);
        };
        // While the page is mutable, a put could revive a tombstone that compaction has passed.
        store.make_read_only(page..page + 1)?;
        let Some(moved) = store.move_live_records(page) else { return Ok(Progress::Idle) };
        if let Some(mean_words) = moved.words.checked_div(moved.records) {
            self.has_small_records = mean_words * 8 < SMALL_RECORD_BYTES;
        }
        // The garbage that the page's own count lacks, such as from before the opening.
        let uncounted = moved.page_words.saturating_sub(store.log.dead_words_of(page));
        let less = |words: u64| Some(words.saturating_sub(uncounted));
        let _ = tiers.garbage.dead_words.0.try_update(Ordering::Relaxed, Ordering::Relaxed, less);
        if page >= tiers.paging.flushed_page() {
            let garbage = moved.page_words - moved.words;
            tiers.garbage.dropped_words.fetch_add(garbage, Ordering::Relaxed);
        }
        store.drop_pages_before(tiers, page + 1)?;
        store.pages_compacted.fetch_add(1, Ordering::Relaxed);
        self.freed_frames += 1;
        // A checkpoint removes the files, but writes all pages and makes them read-only. That is
        // worth it once most of the files is garbage.
        let ends_segment = tiers.segments.pages_around(page).end == page + 1;
        let frees_files =
            ends_segment && tiers.segments.used_bytes() > 2 * store.log.used_words() * 8;
        // It also keeps a replay within the memory, and so the reserve within its bound.
        let replayed_max =
            replayed_bytes_max(tiers.config.memory_bytes, store.log.used_words() * 8);
        if frees_files || disk.replayed_bytes() > replayed_max {
            tiers.job.checkpoints.add();
        }
        Ok(Progress::More)
    }

    fn give_back_frames(&mut self, disk: DiskStore<'_>) {
        if self.freed_frames == 0 {
            return;
        }
        let now = disk.store.clock.monotonic();
        if now < self.next_give_back {
            return self.give_back_alarm.set(disk.tiers, self.next_give_back - now);
        }
        disk.store.log.give_back_free(1, std::mem::take(&mut self.freed_frames));
        self.next_give_back = now + GIVE_BACK_PERIOD;
    }

    fn is_due(&self, disk: DiskStore<'_>) -> bool {
        let log = &disk.store.log;
        let begin = log.begin_page();
        // Without frames to spare, the oldest pages are about to leave memory anyway.
        let has_room = log.free_frames() > RESERVED_FRAMES + 2 + log.frames() / 16;
        if begin != log.head_page() || log.tail_page() < begin + MIN_PAGES || !has_room {
            return false;
        }
        // Such a page costs few copies, and would take space on disk through another checkpoint.
        let is_flushed = begin < disk.tiers.paging.flushed_page();
        if is_flushed && log.dead_words_of(begin) * 3 > log.used_words_of(begin) * 2 {
            return true;
        }
        let parts = if self.has_small_records { GARBAGE_PARTS - 1 } else { GARBAGE_PARTS };
        // Not the share that eviction has lowered: a cache would copy its keys all the time.
        let percent = u64::from(disk.tiers.config.garbage_percent);
        let limit = log.used_words() / 100 * percent / parts;
        log.dead_words() > limit.max(log.page_words() as u64)
    }
}

/// The reserve has room for a replay. So with much memory, a small store must not wait for as much
/// garbage as that memory holds.
fn replayed_bytes_max(memory_bytes: u64, used_bytes: u64) -> u64 {
    memory_bytes.min(REPLAYED_BYTES_OF_SMALL_STORE.max(2 * used_bytes))
}

/// The result of compacting a page.
#[derive(Default)]
struct Moved {
    records: u64,
    words: u64,
    /// The words of all records of the page, moved or not.
    page_words: u64,
}

impl Store {
    /// Copies the live records of a read-only page to the tail. Returns `None` if writers have taken
    /// the frames for that.
    fn move_live_records(&self, page: u64) -> Option<Moved> {
        let log2 = self.log.page_words_log2();
        let mut moved = Moved::default();
        let mut address = LogicalAddress::new(page, 0, log2);
        while address.page(log2) == page {
            // Only the caller evicts pages, so the record needs no epoch.
            let record = self.log.record(address);
            let words = record.size_words() as u64;
            if words == 0 {
                break;
            }
            record.prefetch_later_records();
            // A tombstone in the oldest page has no older record to hide.
            let is_candidate = !record.header().is_dead() && !record.header().is_tombstone();
            let keep = |guard: &Guard<'_>| self.keep_resident(guard, address);
            if is_candidate && self.attempt("compaction", keep).ok()? {
                moved.records += 1;
                moved.words += words;
            }
            moved.page_words += words;
            address = address.plus_words(words);
        }
        self.records_moved.fetch_add(moved.records, Ordering::Relaxed);
        Some(moved)
    }

    /// Moves a record if it is the newest of its key. An expired one moves, too: its removal has to
    /// be logged, which the purge does.
    fn keep_resident(&self, guard: &Guard<'_>, address: LogicalAddress) -> Attempt<bool> {
        let record = self.log.record(address);
        let keyspaces = self.keyspaces.load(guard)?;
        if !keyspaces.has_records_of(record.physical()) {
            return Ok(false);
        }
        let mut key = Scratch::take();
        let mut value = Scratch::take();
        let name = self.name_of(record, &mut key);
        let found = match self.find(self.table_for(&name, guard)?, &name, Access::Mover)? {
            Lookup::Found(found) if found.address == address => found,
            // The write of a newer record may still fail while that is latched.
            Lookup::Found(newer) => {
                return newer.record.latch().map(|_| false).ok_or(Interrupt::Again);
            }
            Lookup::Absent(_) => return Ok(false),
            Lookup::Cold(_) => return Err(stalled().into()),
        };
        if owner_of(name.physical).is_some() {
            // The piece is not latched yet, because its key's latch comes first.
            record.read(&mut value).map_err(|_| Interrupt::Again)?;
            match self.is_in_use(guard, &ColdAnswers::default(), &name, &value) {
                Ok(false) => return Ok(false),
                Ok(true) | Err(Interrupt::Expired(_)) => value.clear(),
                Err(interrupt) => return Err(interrupt),
            }
        }
        let latched = record.latch().ok_or(Interrupt::Again)?;
        let plan = moved_blueprint(&name, &latched, &mut value);
        self.relocate(&found, latched, &plan, Purpose::Compaction)?;
        self.count_moved_expiry(keyspaces, address, &plan);
        if !self.census.counts(address)
            && let Some(physical) = keyspaces.by_id(name.physical)
        {
            self.census.exchange(physical, None, self.census.of_new(&plan));
        }
        Ok(true)
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    #[test]
    fn a_replay_follows_the_store_and_not_a_large_memory() {
        const GIB: u64 = 1 << 30;
        assert_eq!(super::replayed_bytes_max(64 * GIB, 1 << 20), GIB);
        assert_eq!(super::replayed_bytes_max(64 * GIB, 10 * GIB), 20 * GIB);
        assert_eq!(super::replayed_bytes_max(1 << 20, 1 << 20), 1 << 20);
    }
}
