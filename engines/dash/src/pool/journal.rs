//! [`Journal`]: what a pool writes to its engine's log.
//!
//! On the logged medium every commit is a record. On the direct one the log rests, unless a change
//! feed is open or a checkpoint is being written.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use ferrokit_engine::{CommitTicket, Durability, Result};
use ferrokit_storage::{DurableCore, LogPosition, PmemRegion};

use super::Medium;
use super::commit::Commit;
use super::patches::{self, PatchCollector, Patches};

/// The log is read in parts of about this size.
const READ_BYTES: usize = 1 << 20;

pub(crate) struct Journal {
    core: DurableCore,
    /// The end of the engine's last record. The log may have records of its own behind it.
    end: AtomicU64,
    /// The end of the last record that has changes for the feed.
    changes_end: AtomicU64,
    /// Whether something was written that no record reports to the feed.
    has_unreported: AtomicBool,
    /// The running checkpoints, which need the patches of all commits.
    captures: AtomicU32,
    /// The memory of all [`ReadPatches`].
    read_bytes: AtomicU64,
}

/// Patches that were read from the log. Their memory is counted while they exist.
pub(crate) struct ReadPatches<'a> {
    pub(crate) patches: Patches,
    /// The end of their last record.
    pub(crate) end: LogPosition,
    _charge: Charge<'a>,
}

/// A part of a count of bytes.
struct Charge<'a> {
    total: &'a AtomicU64,
    bytes: u64,
}

impl Charge<'_> {
    fn grow_to(&mut self, bytes: u64) {
        self.total.fetch_add(bytes - self.bytes, Ordering::Relaxed);
        self.bytes = bytes;
    }
}

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Journal {
    /// The journal of a log whose last record ends at `end`.
    pub(crate) fn new(core: DurableCore, end: LogPosition) -> Self {
        Self {
            changes_end: AtomicU64::new(core.log().end().0),
            core,
            end: AtomicU64::new(end.0),
            has_unreported: AtomicBool::new(true),
            captures: AtomicU32::new(0),
            read_bytes: AtomicU64::new(0),
        }
    }

    #[inline]
    pub(crate) fn core(&self) -> &DurableCore {
        &self.core
    }

    #[inline]
    pub(crate) fn end(&self) -> LogPosition {
        LogPosition(self.end.load(Ordering::Acquire))
    }

    pub(crate) fn changes_end(&self) -> LogPosition {
        LogPosition(self.changes_end.load(Ordering::Acquire))
    }

    /// Whether commits enter the log at the moment.
    #[inline]
    pub(crate) fn is_in_use(&self, medium: Medium) -> bool {
        self.logs_patches(medium) || self.core.has_feeds()
    }

    #[inline]
    fn logs_patches(&self, medium: Medium) -> bool {
        medium == Medium::Logged || self.captures.load(Ordering::Acquire) > 0
    }

    /// Whether a write has to report its changes. If not, older positions of the feed are void.
    #[inline]
    pub(crate) fn wants_changes(&self) -> bool {
        let has_feeds = self.core.has_feeds();
        if !has_feeds && !self.has_unreported.load(Ordering::Relaxed) {
            self.has_unreported.store(true, Ordering::Relaxed);
        }
        has_feeds
    }

    /// If writes went unreported, moves the end of the changes behind all positions so far and
    /// returns it. No writer runs meanwhile.
    pub(crate) fn skip_unreported(&self) -> Result<Option<LogPosition>> {
        if !self.has_unreported.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let mut marker = Commit { durability: Durability::Synced, ..Commit::default() };
        patches::begin_record(&mut marker);
        let end = self.append(&mut marker, Durability::Synced)?;
        self.changes_end.store(end.0, Ordering::Release);
        self.has_unreported.store(false, Ordering::Relaxed);
        Ok(Some(end))
    }

    /// Begins a new segment with an empty record, so that the next write-back moves the log's
    /// beginning there. Returns its start. Blocks.
    pub(crate) fn begin_erasure(&self) -> Result<LogPosition> {
        let start = self.core.log().begin_erasure()?;
        let mut marker = Commit::default();
        patches::begin_record(&mut marker);
        self.append(&mut marker, Durability::Synced).map(|_| start)
    }

    /// Makes all commits log their patches, until as many calls of
    /// [`end_capture`](Self::end_capture). No writer runs meanwhile.
    pub(crate) fn begin_capture(&self) {
        self.captures.fetch_add(1, Ordering::AcqRel);
    }

    pub(crate) fn end_capture(&self) {
        self.captures.fetch_sub(1, Ordering::AcqRel);
    }

    /// Logs as much of a commit as is needed. Returns what its writer has to wait for.
    #[inline]
    pub(super) fn note(
        &self,
        region: &PmemRegion,
        medium: Medium,
        commit: &mut Commit,
    ) -> Result<CommitTicket> {
        let logs_patches = self.logs_patches(medium);
        if !logs_patches && commit.changes.is_empty() {
            return Ok(CommitTicket::NONE);
        }
        patches::begin_record(commit);
        if logs_patches {
            patches::add_patches(region, commit);
        }
        if medium == Medium::Logged {
            let end = self.append(commit, commit.durability)?;
            return Ok(CommitTicket::at(end.0, commit.durability));
        }
        // A position that the feed has handed out must not be given again after a crash.
        let durability =
            if commit.changes.is_empty() { Durability::Os } else { Durability::Synced };
        self.append(commit, durability).map(|_| CommitTicket::NONE)
    }

    fn append(&self, commit: &mut Commit, durability: Durability) -> Result<LogPosition> {
        let Commit { record, changes, effect, .. } = commit;
        let end = self.core.append_buffer(record, changes, durability, *effect)?.end;
        self.end.fetch_max(end.0, Ordering::AcqRel);
        if !changes.is_empty() {
            self.changes_end.fetch_max(end.0, Ordering::AcqRel);
        }
        Ok(end)
    }

    /// Reads the patches of the records from `from` on, up to the record that ends at `to`, but
    /// little more than `bytes_max`.
    pub(crate) async fn read_patches(
        &self,
        from: LogPosition,
        to: LogPosition,
        bytes_max: u64,
    ) -> Result<ReadPatches<'_>> {
        let mut reader = self.core.log().retain(Some(from))?;
        let mut collector = PatchCollector::new(u64::MAX);
        let mut charge = Charge { total: &self.read_bytes, bytes: 0 };
        let mut end = from;
        while end < to && end.0 - from.0 < bytes_max {
            let mut collect = |place: ferrokit_storage::Appended, record: &[u8]| {
                if place.end > to {
                    return Ok(());
                }
                end = place.end;
                collector.add(place.end, record)
            };
            reader.next(READ_BYTES, &mut collect).await?;
            charge.grow_to(collector.allocated_bytes());
        }
        Ok(ReadPatches { patches: collector.finish(), end, _charge: charge })
    }

    /// The memory of the patches that write-backs and checkpoints have read.
    pub(crate) fn read_bytes(&self) -> u64 {
        self.read_bytes.load(Ordering::Relaxed)
    }
}
