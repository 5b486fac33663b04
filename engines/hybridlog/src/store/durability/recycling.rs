//! [`Recycling`]: a busy journal keeps the files that a checkpoint has freed, and writes them again.
//!
//! For each page of a new file the system has to find and clear memory. The kept files take no more
//! space than the journal had before the checkpoint, and would soon have again.

use std::time::Duration;

use ferrokit_engine::Result;
use ferrokit_storage::{LogConfig, LogPosition};

use crate::store::upkeep::DiskStore;
use crate::store::upkeep::alarm::Alarm;

/// At lower rates, new files cost little.
const BUSY_BYTES_PER_SECOND: f64 = (16 << 20) as f64;
/// The rate is measured over this time.
const PERIOD: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Recycling {
    /// When the present period began, and the end of the journal then.
    period: Option<(Duration, LogPosition)>,
    /// Whether the journal was busy in the last period.
    is_busy: bool,
    has_kept_files: bool,
    alarm: Alarm,
}

impl Recycling {
    /// Trims the journal. If that is busy, it keeps up to `spares_max` files.
    pub(super) fn trim(&mut self, disk: DiskStore<'_>, spares_max: usize) -> Result<()> {
        if self.is_busy && spares_max > LogConfig::default().recycle_segments {
            self.has_kept_files = true;
            return disk.journal.trim_recycling(spares_max);
        }
        disk.journal.trim()?;
        self.has_kept_files = false;
        Ok(())
    }

    /// Measures the rate, and gives the files up once it has fallen.
    pub(super) fn step(&mut self, disk: DiskStore<'_>) -> Result<()> {
        let now = disk.store.clock.monotonic();
        let end = disk.journal.log().end();
        let (began_at, start) = *self.period.get_or_insert((now, end));
        let elapsed = now.saturating_sub(began_at);
        if elapsed >= PERIOD {
            let logged_bytes = end.0.saturating_sub(start.0) as f64;
            self.is_busy = logged_bytes >= BUSY_BYTES_PER_SECOND * elapsed.as_secs_f64();
            self.period = Some((now, end));
        }
        if !self.has_kept_files {
            return Ok(());
        }
        // Set first, so that a failed trim is tried again.
        self.alarm.set(disk.tiers, PERIOD);
        if self.is_busy { Ok(()) } else { self.trim(disk, 0) }
    }
}
