//! Write-back: applies the patches of the log to the pool's file, so that the log can be trimmed.
//!
//! 1. The log is synced.
//! 2. The state announces the pages that change, with their new checksums.
//! 3. Pages and checksums are overwritten and synced.
//! 4. The state moves the log's beginning.
//!
//! The pages are made from the file and the log, not from memory, so writers never wait for it. After
//! a crash or a failure in any step, the next write-back does all of them again.

use ferrokit_engine::{CommitTicket, Durability, ErrorKind, Result};
use ferrokit_storage::{Log, LogPosition};

use super::Disk;
use crate::pool::journal::Journal;
use crate::pool::layout::PAGE_BYTES;
use crate::pool::page_file::{PageFile, checksum};
use crate::pool::patches::Patches;
use crate::pool::state::{Announcement, State};
use crate::pool::{Medium, Pool};

impl Disk {
    /// Writes back all that was logged so far. It runs in a job, because it blocks.
    pub(crate) async fn write_back(&self, pool: &Pool, journal: &Journal) -> Result<()> {
        let core = journal.core();
        core.check_running("dash.write_back")?;
        let written = self.write_back_to(pool, journal, journal.end()).await;
        if pool.medium() == Medium::Logged {
            self.reserve_space(core.log(), pool.len_bytes());
        }
        // It is unknown which state a crash would leave.
        written
            .map_err(|it| if it.kind() == ErrorKind::Poisoned { core.set_poison(it) } else { it })
    }

    async fn write_back_to(&self, pool: &Pool, journal: &Journal, end: LogPosition) -> Result<()> {
        let log = journal.core().log();
        let begin = self.state().log_begin;
        if end <= begin {
            return Ok(());
        }
        log.committed(CommitTicket::at(end.0, Durability::Synced)).await?;
        match pool.pages() {
            Some(pages) => {
                pages.load_patched(pool.region()).await?;
                let (patches, _) = journal.read_patches(begin, end, u64::MAX).await?;
                self.write_pages(log, pages.file(), &patches, end, pool.len_bytes()).await?;
            }
            None => self.save_state(log, State { log_begin: end, ..self.state() })?,
        }
        log.trim(end)
    }

    /// Steps 2 to 4, for the patches of a log that is synced up to `end`.
    pub(super) async fn write_pages(
        &self,
        log: &Log,
        file: &PageFile,
        patches: &Patches,
        end: LogPosition,
        pool_bytes: u64,
    ) -> Result<()> {
        let old = self.state();
        let mut checksums = Vec::new();
        let announce = |first: u64, bytes: &[u8]| {
            checksums.extend((first..).zip(bytes.chunks(PAGE_BYTES as usize).map(checksum)));
            Ok(())
        };
        file.for_each_patched(&old, patches, announce).await?;
        let announced = State { announced: Announcement { end, checksums }, ..old };
        self.save_state(log, announced.clone())?;

        let stored_bytes = pool_bytes.max(patches.end()).max(announced.stored_bytes);
        // A crash may have undone the allocation of the pool's growth.
        log.reserve().with_room(|| file.allocate(announced.stored_bytes..stored_bytes))?;
        file.for_each_patched(&announced, patches, |first, bytes| file.write(first, bytes)).await?;
        file.sync()?;
        self.save_state(log, State { log_begin: end, stored_bytes, ..State::new(announced.form) })
    }
}
