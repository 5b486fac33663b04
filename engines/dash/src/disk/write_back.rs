//! Write-back: applies the patches of the log to the pool's file, so that the log can be trimmed.
//!
//! 1. The log is synced.
//! 2. The state announces the pages that change, with their new checksums.
//! 3. Pages and checksums are overwritten and synced.
//! 4. The second copy is replaced, and the state moves the log's beginning.
//! 5. The files are cut off where the pool ends.
//!
//! The pages are made from the file and the log, not from memory, so writers never wait for it. After
//! a crash or a failure in any step, the next write-back does all of them again.
//!
//! If a page is damaged in the file but sound in memory, the whole page is logged, and the write-back
//! begins again. A lost page gets its patches, and stays recognizable as damaged.

use std::ops::Range;

use ferrokit_engine::{CommitTicket, Durability, ErrorKind, Result};
use ferrokit_storage::{Log, LogPosition};

use super::Disk;
use crate::pool::Medium;
use crate::pool::journal::Journal;
use crate::pool::layout::{PAGE_BYTES, pages_of};
use crate::pool::page_file::{PageFile, Run, runs_of};
use crate::pool::pages::Pages;
use crate::pool::patches::Patches;
use crate::pool::second_copy::SecondCopy;
use crate::pool::state::{Announcement, State};
use crate::store::Store;
use crate::wait::locked;

/// A write-back fails if so many attempts each find new damage.
const ATTEMPTS_MAX: usize = 4;
/// The writes are stopped while so many pages are logged.
const HEALED_PAGES_AT_ONCE: usize = 4;

/// The patches of a log that is synced up to `end`.
pub(super) struct Backlog<'a> {
    pub(super) patches: &'a Patches,
    pub(super) end: LogPosition,
    /// The length of the pool there.
    pub(super) pool_bytes: u64,
}

impl Disk {
    /// Writes back all that was logged so far. It runs in a job, because it blocks.
    pub(crate) async fn write_back(&self, store: &Store, journal: &Journal) -> Result<()> {
        let pool = &store.heap.pool;
        let core = journal.core();
        core.check_running("dash.write_back")?;
        let written = match pool.pages() {
            Some(pages) => self.write_back_healing(store, pages, journal).await,
            None => self.trim_log(journal).await,
        };
        if pool.medium() == Medium::Logged {
            self.reserve_space(core.log(), pool.len_bytes());
        }
        *locked(&self.write_back_failure) = written.clone().err();
        // It is unknown which state a crash would leave.
        written
            .map_err(|it| if it.kind() == ErrorKind::Poisoned { core.set_poison(it) } else { it })
    }

    /// Persistent memory needs nothing from the log.
    async fn trim_log(&self, journal: &Journal) -> Result<()> {
        let log = journal.core().log();
        let end = journal.end();
        if end <= self.state().log_begin {
            return Ok(());
        }
        log.committed(CommitTicket::at(end.0, Durability::Synced)).await?;
        self.save_state(log, State { log_begin: end, ..self.state() })?;
        self.update_copy(log)?;
        log.trim(end)
    }

    async fn write_back_healing(
        &self,
        store: &Store,
        pages: &Pages,
        journal: &Journal,
    ) -> Result<()> {
        let pool = &store.heap.pool;
        let log = journal.core().log();
        let mut damaged = Vec::new();
        for _ in 0..ATTEMPTS_MAX {
            for some in pages.unhealed().chunks(HEALED_PAGES_AT_ONCE) {
                log.room_to_free().await?;
                store.log_pages(some)?;
                some.iter().for_each(|page| pages.note_healed(*page));
            }
            let begin = self.state().log_begin;
            let (pool_bytes, end) = pool.with_fixed_len(|len_bytes| (len_bytes, journal.end()));
            if end <= begin {
                return Ok(());
            }
            log.committed(CommitTicket::at(end.0, Durability::Synced)).await?;
            pages.load_patched(pool).await?;
            let read = journal.read_patches(begin, end, u64::MAX).await?;
            let backlog = Backlog { patches: &read.patches, end, pool_bytes };
            damaged = self.write_pages(log, pages.file(), backlog, |it| pages.is_lost(it)).await?;
            if damaged.is_empty() {
                log.trim(end)?;
                return pool.with_fixed_len(|len_bytes| {
                    // After a crash, pages behind the pool's end may be waiting to be loaded.
                    let file_bytes = len_bytes.max(pool_bytes);
                    pages.give_up(file_bytes..pages.len_bytes());
                    pages.file().truncate(file_bytes)
                });
            }
            for page in damaged.iter().copied() {
                pool.load(page * PAGE_BYTES..(page + 1) * PAGE_BYTES).await?;
                if !pages.is_lost(page) {
                    pages.note_unhealed(page);
                }
            }
        }
        Err(pages.file().damaged(damaged[0]))
    }

    /// Steps 2 to 4. If pages are damaged and not known to be lost, it ends early and returns them.
    pub(super) async fn write_pages(
        &self,
        log: &Log,
        file: &PageFile,
        Backlog { patches, end, pool_bytes }: Backlog<'_>,
        is_lost: impl Fn(u64) -> bool,
    ) -> Result<Vec<u64>> {
        let old = self.state();
        let (vital, mut damaged) = file.read_vital(&old, patches)?;
        let mut checksums = Vec::new();
        let announce = |run: &Run| {
            checksums.extend(run.new_checksums());
            damaged.extend(run.damaged.keys());
            Ok(())
        };
        file.for_each_patched(&old, patches, announce).await?;
        damaged.retain(|page| !is_lost(*page));
        if !damaged.is_empty() {
            return Ok(damaged);
        }
        let announced = State { announced: Announcement { end, checksums }, ..old };
        self.save_state(log, announced.clone())?;

        // A crash may have undone the allocation of the pool's growth.
        let added = announced.stored_bytes..pool_bytes.max(patches.end());
        log.reserve().with_room(|| file.allocate(added.clone()))?;
        clear_leftovers(file, added, &announced.announced)?;
        let write = |run: &Run| {
            damaged.extend(run.damaged.keys().filter(|page| !is_lost(**page)));
            if damaged.is_empty() { file.write(run) } else { Ok(()) }
        };
        file.for_each_patched(&announced, patches, write).await?;
        if damaged.is_empty() {
            file.sync()?;
            let state = State {
                log_begin: end,
                stored_bytes: pool_bytes,
                has_log: true,
                ..State::new(announced.form)
            };
            self.write_copy(log, &SecondCopy { state: state.clone(), pages: vital })?;
            self.save_state(log, state)?;
        }
        Ok(damaged)
    }
}

/// Makes zeros of the unpatched pages by which the pool has grown. They can have older content, and
/// checksums that do not match it, if a crash has interrupted a truncation.
fn clear_leftovers(file: &PageFile, added: Range<u64>, announced: &Announcement) -> Result<()> {
    for pages in runs_of(pages_of(&added).filter(|page| announced.checksum_of(*page).is_none())) {
        let found = file.read_now(pages.clone(), added.end)?;
        if !found.is_blank() {
            file.write(&Run::new(pages.start, vec![0; found.bytes().len()]))?;
        }
    }
    Ok(())
}
