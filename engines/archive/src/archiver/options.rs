//! [`ArchiveOptions`] and [`ArchiveStatus`].

use std::time::Duration;

use ferrokit_engine::{ChangePosition, Error, Result, UnixMillis};

const HOUR: Duration = Duration::from_secs(3600);

/// When an [`Archiver`](crate::Archiver) uploads and deletes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArchiveOptions {
    /// New writes are uploaded at this interval, from a millisecond on. The default is a second.
    pub interval: Duration,
    /// They are uploaded earlier once they have so many bytes, at most 256 MiB. The default is
    /// 8 MiB.
    pub segment_bytes: usize,
    /// A checkpoint is taken at this interval, if there were writes. The default is 6 hours.
    pub checkpoint_interval: Duration,
    /// How far back moments stay restorable. The default is 48 hours.
    pub retention: Duration,
    /// The most log that the store keeps for a destination that fails or falls behind. Beyond it,
    /// the archive gets a gap and a new checkpoint. The default is 1 GiB.
    pub backlog_bytes: u64,
}

impl Default for ArchiveOptions {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(1),
            segment_bytes: 8 << 20,
            checkpoint_interval: 6 * HOUR,
            retention: 48 * HOUR,
            backlog_bytes: 1 << 30,
        }
    }
}

impl ArchiveOptions {
    pub(super) fn check(&self) -> Result<()> {
        let wrong = |message: &'static str| Err(Error::invalid("archive", message));
        if self.interval.min(self.checkpoint_interval) < Duration::from_millis(1) {
            return wrong("an interval is at least a millisecond");
        }
        if !(1..=256 << 20).contains(&self.segment_bytes) {
            return wrong("segment_bytes is to lie between 1 and 256 MiB");
        }
        Ok(())
    }
}

/// How far an [`Archiver`](crate::Archiver) has come.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ArchiveStatus {
    /// The first moment that can be restored; `None` before the first checkpoint is uploaded.
    pub oldest: Option<UnixMillis>,
    /// The last one. There may be gaps between the two.
    pub newest: Option<UnixMillis>,
    /// The position in the engine's log up to which it is uploaded.
    pub position: ChangePosition,
    /// The time since all writes were last restorable.
    pub lag: Duration,
    /// The bytes of the log that wait for their upload.
    pub backlog_bytes: u64,
    /// The attempts that have failed.
    pub failures: u64,
    /// How often the archive could not be continued, and began again with a checkpoint.
    pub gaps: u64,
    /// The failure of the last attempt, until a retry succeeds.
    pub error: Option<Error>,
}
