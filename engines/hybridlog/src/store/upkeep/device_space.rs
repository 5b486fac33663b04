//! [`DeviceSpace`]: keeps a full device from becoming a dead end.
//!
//! Space comes back only through a checkpoint, which removes the log that it covers and the segments
//! that were compacted. That work takes space first. So the log's
//! [`Reserve`](ferrokit_storage::Reserve) always holds what it [needs](Needs), and puts are accepted
//! only while the reserve is whole. The reserve is a file, so this holds after a restart, too.
//!
//! When space is short, the job takes a checkpoint and compacts. Writes wait for that for a few
//! seconds. They are refused after that, or as soon as there is nothing to free.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_engine::{Error, Op, Result};
use ferrokit_storage::{Progress, ReserveLoan};

use super::{DiskStore, more_if};
use crate::interrupt::{Attempt, Interrupt};
use crate::store::Store;
use crate::store::durability::checkpointer::Checkpointer;

/// For this long after space became short, writes wait while the job frees some.
const PATIENCE: Duration = Duration::from_secs(5);

/// When space is short, compaction begins at this percentage of garbage. The reserve has room for
/// as many tombstones, so deletes start it before they run out of space.
pub(super) const GARBAGE_PERCENT_WHEN_SHORT: u64 = 2;

/// The margins of the reserve count in pages. A page larger than this size counts as no more than
/// one part in so many of the store, or the margins would be most of a small store's reserve.
const MARGIN_PAGE_BYTES: u64 = 1 << 20;
const MARGIN_PAGE_PARTS: u64 = 64;

const RESIZED_AFTER_BYTES_MIN: u64 = 64 << 10;

/// The unit in which file systems usually give out space.
const BLOCK_BYTES: u64 = 4096;
/// The index, the facts, `CURRENT`, and the next file of the log.
const CHECKPOINT_FILES: u64 = 4;

/// The bytes that it takes to empty a full device.
struct Needs {
    /// For a checkpoint, also after a crash: the unflushed pages, the index, the key lists, and the
    /// growth of the tail page.
    checkpoint: u64,
    /// For the live records of a whole segment, which compaction copies before the file is removed.
    /// The checkpoint comes first, so the compacted pages that it frees count towards this.
    segment: u64,
    /// The same for the pages of the oldest segment that are not compacted yet.
    rest_of_segment: u64,
    /// For the log records and tombstones of deletes.
    deletes: u64,
    /// For an index that doubles meanwhile. Its old file goes only after the new one is written.
    index_growth: u64,
}

impl Needs {
    /// `unstored` are the bytes that may be [written behind](crate::store::operations::behind).
    fn of(disk: DiskStore<'_>, unstored: u64) -> Self {
        let DiskStore { store, tiers, journal } = disk;
        let unflushed = disk.replayed_bytes() + unstored;
        let stored = tiers.segments.used_bytes() + unflushed;
        // A small store has a small reserve.
        let size = stored + journal.uncovered_bytes();
        let page = tiers.config.page_bytes.min(size / 4);
        let margin = 2 * page.min(MARGIN_PAGE_BYTES.max(size / MARGIN_PAGE_PARTS));
        let index = store.index.tables(&store.epochs.enter()).current.bytes().min(size);
        let begin = store.log.begin_page();
        let rest = (tiers.segments.pages_around(begin).end - begin) * tiers.config.page_bytes;
        let (_, freed) = tiers.segments.bytes_before(begin);
        let live = disk.live_bytes_max();
        let copying = |bytes: u64| bytes.min(live).saturating_sub(freed) + margin;
        Self {
            checkpoint: unflushed + index + store.facts_bytes() + page,
            segment: copying(tiers.segments.pages_bytes()),
            rest_of_segment: copying(rest),
            deletes: stored / 100 * GARBAGE_PERCENT_WHEN_SHORT + margin,
            index_growth: (3 * index).min(size),
        }
    }

    fn total(&self) -> u64 {
        self.checkpoint + self.segment + self.deletes + self.index_growth
    }
}

/// The task that sizes the reserve, and frees space when it is short.
#[derive(Default)]
pub(super) struct DeviceSpace {
    /// When space became short; `None` while there is enough.
    short_since: Option<Duration>,
    /// While writers wait: how many checkpoints had ended when the job noticed them.
    waiting_since: Option<u64>,
}

impl DeviceSpace {
    /// Whether the device is full, or nearly so.
    pub(super) fn is_short(&self) -> bool {
        self.short_since.is_some()
    }

    /// Adjusts the reserve, and finds out whether space is short.
    ///
    /// # Errors
    /// Those of trimming the log.
    pub(super) fn step(&mut self, disk: DiskStore<'_>, checkpointer: &Checkpointer) -> Result<()> {
        let requests = &disk.tiers.job.device_space;
        let has_new_waiters = self.waiting_since.is_none() && !requests.is_served(requests.last());
        if has_new_waiters {
            self.waiting_since = Some(checkpointer.ended());
        }
        if has_new_waiters || self.is_short() {
            // The last checkpoint could not remove the file that the log was writing then.
            disk.journal.trim()?;
        }
        self.resize_reserve(disk);
        Ok(())
    }

    /// Gives the reserve the size that the store needs now. Blocks.
    pub(super) fn resize_reserve(&mut self, disk: DiskStore<'_>) {
        let log = disk.journal.log();
        let unstored = disk.store.behind.bytes_to_reserve();
        let needs = Needs::of(disk, unstored);
        // The needs of a small store grow with its log. Writes in place open no page, so nothing
        // else would wake the job before the device is full.
        let uncovered = disk.journal.uncovered_bytes();
        disk.journal.set_resize_due_after(uncovered.max(RESIZED_AFTER_BYTES_MIN));
        let reserve = log.reserve();
        let total = needs.total();
        let free_bytes = || reserve.free_bytes().unwrap_or(u64::MAX);
        if !reserve.is_whole() || self.is_short() {
            reserve.set_goal(total);
        } else if !(total..=total + total / 4).contains(&reserve.goal_bytes()) {
            // Growing takes a sync, so the reserve grows in steps.
            reserve.set_goal(total + total.min(free_bytes()) / 8);
        }
        // Deletes leave the job its part, if the job can finish with it. Otherwise they may have
        // it: a clear is the way out then.
        let parts = [needs.checkpoint + needs.rest_of_segment, needs.checkpoint];
        let kept = parts.into_iter().find(|bytes| disk.has_space_for(*bytes));
        reserve.keep_for_engine(kept.unwrap_or(0));
        log.refill_reserve();
        disk.store.behind.note_reserved(unstored);
        let is_short = !reserve.is_whole() || free_bytes() < disk.tiers.config.page_bytes;
        let now = disk.store.clock.monotonic();
        self.short_since = is_short.then(|| self.short_since.unwrap_or(now));
    }

    /// Whether compaction may copy another page. When space is short, a checkpoint goes first, and
    /// the next one must still fit.
    pub(super) fn allows_compaction(
        &self,
        disk: DiskStore<'_>,
        checkpointer: &Checkpointer,
    ) -> bool {
        if !self.is_short() {
            return true;
        }
        let needs = Needs::of(disk, disk.store.behind.bytes());
        let mut needed = needs.checkpoint + disk.oldest_page_bytes();
        // A checkpoint that lacks one block frees nothing, and is a dead end. The first page after
        // a checkpoint may take that risk, because it is the only way on.
        if checkpointer.would_free_pages(disk) {
            needed += disk.checkpoint_padding_bytes();
        }
        !checkpointer.is_busy(disk.tiers) && disk.has_space_for(needed)
    }

    /// Asks for a checkpoint if space is needed, and the checkpoint frees some. Compacted pages are
    /// a reason only once compaction has stopped.
    pub(super) fn request_checkpoint(
        &self,
        disk: DiskStore<'_>,
        checkpointer: &Checkpointer,
        compaction: Progress,
    ) -> Progress {
        let is_wanted = (self.is_short() || self.waiting_since == Some(checkpointer.ended()))
            && checkpointer.is_ready(disk)
            && (checkpointer.would_free_log(disk)
                || disk.tiers.garbage.dropped_words.load(Ordering::Relaxed) > 0
                || compaction == Progress::Idle && checkpointer.would_free_pages(disk))
            && disk.has_space_for(disk.unflushed_bytes());
        if is_wanted {
            disk.tiers.job.checkpoints.add();
        }
        more_if(is_wanted)
    }

    /// Makes writes wait again, however long space has been short: a clear is about to free some.
    pub(super) fn renew_patience(&mut self) {
        self.short_since = None;
    }

    /// Lets waiting writers try again, unless the job is about to free space for them.
    pub(super) fn answer_writers(
        &mut self,
        disk: DiskStore<'_>,
        checkpointer: &Checkpointer,
        compaction: Progress,
    ) {
        let is_checkpointing = checkpointer.is_busy(disk.tiers);
        let now = disk.store.clock.monotonic();
        let is_worth_waiting = (is_checkpointing || compaction == Progress::More)
            && self.short_since.is_some_and(|since| now < since + PATIENCE);
        disk.tiers.job.stays_full.store(self.is_short() && !is_worth_waiting, Ordering::Release);
        let Some(ended) = self.waiting_since else { return };
        let awaits_checkpoint = is_checkpointing && checkpointer.ended() == ended;
        if !is_worth_waiting && !awaits_checkpoint {
            self.release_writers(disk);
        }
    }

    /// Lets all waiting writers try again.
    pub(super) fn release_writers(&mut self, disk: DiskStore<'_>) {
        let requests = &disk.tiers.job.device_space;
        requests.serve(requests.last());
        self.waiting_since = None;
    }
}

impl DiskStore<'_> {
    /// Gives a part of the reserve to a flush or a checkpoint that found the device full. Returns
    /// `None` if it is empty, or too small for all unflushed pages: a checkpoint that cannot
    /// complete would use it up in vain.
    pub(crate) fn borrow_reserve(self) -> Option<ReserveLoan> {
        self.has_space_for(self.unflushed_bytes()).then(|| self.journal.log().reserve().lend())?
    }

    /// Whether the device and the reserve together have so many bytes, as far as is known.
    fn has_space_for(self, bytes: u64) -> bool {
        self.journal.log().reserve().has_with_free(bytes)
    }

    /// The most that a checkpoint takes beyond its bytes: each page and file ends within a block.
    fn checkpoint_padding_bytes(self) -> u64 {
        let pages =
            (self.store.log.tail_page() + 1).saturating_sub(self.tiers.paging.flushed_page());
        (pages + CHECKPOINT_FILES) * BLOCK_BYTES
    }

    /// The most that compacting the oldest page can copy.
    fn oldest_page_bytes(self) -> u64 {
        let facts = self.tiers.segments.facts(self.store.log.begin_page());
        facts.map_or(self.tiers.config.page_bytes, |facts| facts.used_bytes.into())
    }

    /// The bytes of records that are only in memory.
    pub(super) fn unflushed_bytes(self) -> u64 {
        self.store.log.words_from(self.tiers.paging.flushed_page()) * 8
    }

    /// An upper limit for the bytes of the live records. It includes the garbage on disk.
    pub(crate) fn live_bytes_max(self) -> u64 {
        let (compacted, _) = self.tiers.segments.bytes_before(self.store.log.begin_page());
        let kept = self.tiers.segments.used_bytes() - compacted + self.unflushed_bytes();
        kept.saturating_sub(self.store.log.dead_words() * 8)
    }

    /// The unflushed bytes after a crash, whose replay also brings back the garbage that was dropped.
    pub(super) fn replayed_bytes(self) -> u64 {
        self.unflushed_bytes() + self.tiers.garbage.dropped_words.load(Ordering::Relaxed) * 8
    }
}

impl Store {
    /// Interrupts a put while the reserve is not whole. The log would refuse it only after it has
    /// taken room in a page, and not at all if it is not logged.
    #[inline]
    pub(crate) fn check_device_space(&self) -> Attempt<()> {
        match self.on_disk() {
            Some(disk) if !disk.journal.log().reserve().is_whole() => refuse_put(disk),
            _ => Ok(()),
        }
    }

    /// Waits until the job has freed space, or has found that it cannot.
    ///
    /// # Errors
    /// `refusal` if there is no job to wait for; `Poisoned`, `Closed`.
    pub(crate) async fn wait_for_device_space(&self, refusal: Error) -> Result<()> {
        let Some(DiskStore { tiers, .. }) = self.on_disk() else { return Err(refusal) };
        self.sweeps.end_holds();
        let request = tiers.job.device_space.add();
        tiers.job.wake();
        tiers.wait_until(|| Ok(tiers.job.device_space.is_served(request).then_some(()))).await
    }
}

#[cold]
fn refuse_put(disk: DiskStore<'_>) -> Attempt<()> {
    let Op::Ready(Err(error)) = disk.journal.log().room() else { return Ok(()) };
    if disk.tiers.job.stays_full.load(Ordering::Acquire) {
        // Deletes may have left something to free since the job last ran.
        disk.tiers.job.wake();
        return Err(Interrupt::Failed(error));
    }
    Err(error.into())
}
