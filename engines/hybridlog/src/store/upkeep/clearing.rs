//! Clearing a keyspace, and dropping its pages.
//!
//! A clear only gives the keyspace a new physical keyspace. Compaction later drops the records of
//! the old one. If the oldest pages hold only such records, they are dropped together, unread.

use ferrokit_engine::{CommitTicket, Durability, KeyspaceId, Result};

use super::survey;
use crate::keyspaces::{Guessed, PhysicalKeyspace};
use crate::log::RESERVED_FRAMES;
use crate::primitive::Ordering;
use crate::store::Store;
use crate::store::tiers::{Tiers, stalled};

/// Clears start a compaction of all pages once they have left one part in so many of them dead.
/// Otherwise each clear of a few keys would copy the whole store.
const CLEARED_PARTS: u64 = 8;
/// What an entry counts for without the census.
const GUESSED_ENTRY_BYTES: u64 = 64;

impl Store {
    /// Empties a keyspace.
    ///
    /// # Errors
    /// Those of [`Keyspaces::clear`](crate::keyspaces::Keyspaces::clear) and of the log.
    pub(crate) fn clear_keyspace(
        &self,
        keyspace: KeyspaceId,
        durability: Durability,
    ) -> Result<CommitTicket> {
        let append = || self.append_clear(keyspace, durability);
        let (old, ticket) = self.keyspaces.clear(keyspace, append, || self.index.begin_anew())?;
        let Some(old) = old else { return Ok(ticket) };
        self.census.drop_keyspace(&old);
        old.list().drop_keys();
        self.guesses.forget(&old, Guessed::Never);
        // Without a directory, nothing would measure the garbage later.
        let is_unmeasured = self.tiers.is_none() && !old.is_in_partition();
        if is_unmeasured || self.adds_enough_garbage(&old) {
            self.collect_cleared();
        }
        match &self.tiers {
            Some(tiers) => {
                tiers.garbage.clears.fetch_add(1, Ordering::Release);
                tiers.job.stays_full.store(false, Ordering::Release);
                // A survey that rests would read a new sample.
                if old.facts().first_page < tiers.paging.flushed_page() {
                    survey::check_again(tiers);
                }
            }
            None if old.is_in_partition() => self.forget_fruitless_round(),
            None => {}
        }
        self.want_upkeep();
        Ok(ticket)
    }

    /// Counts a cleared keyspace. Returns whether a round through all pages is worth it now. Without
    /// the census the size may be too low, and [the job](super::cleared_garbage) finds the rest.
    fn adds_enough_garbage(&self, cleared: &PhysicalKeyspace) -> bool {
        let bytes = cleared.usage().get().bytes.max(cleared.entries() * GUESSED_ENTRY_BYTES);
        let garbage = self.cleared_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        self.is_worth_a_round(garbage)
            || self.journal().is_some_and(|journal| !journal.log().reserve().is_whole())
    }

    /// Whether so many bytes of cleared keyspaces justify the copying of all other records.
    pub(super) fn is_worth_a_round(&self, cleared_bytes: u64) -> bool {
        let pages = self.log.tail_page().saturating_sub(self.log.begin_page());
        let stored_bytes = match &self.tiers {
            Some(tiers) => tiers.stored_bytes(&self.log),
            None => pages * self.log.page_words() as u64 * 8,
        };
        cleared_bytes * CLEARED_PARTS >= stored_bytes
    }

    /// Has all present pages compacted. The records of cleared keyspaces are not counted as dead, so
    /// only a round through all pages finds them.
    pub(super) fn collect_cleared(&self) {
        self.cleared_bytes.store(0, Ordering::Relaxed);
        self.collect_before_page.fetch_max(self.log.tail_page() + 1, Ordering::AcqRel);
    }

    /// Whether there may be pages with records of cleared keyspaces.
    pub(crate) fn has_cleared_pages(&self) -> bool {
        self.log.begin_page()
            < self.collect_before_page.load(Ordering::Acquire).min(self.log.tail_page())
    }

    /// Returns the first page that may hold a record of a live keyspace; `None` if it is the oldest
    /// page.
    fn first_page_in_use(&self) -> Result<Option<u64>> {
        let begin = self.log.begin_page();
        let tail = self.log.tail_page();
        if tail <= begin || self.keyspaces.first_page_after(begin).is_none() {
            return Ok(None);
        }
        // After this wait, a thread that writes a keyspace's first record has noted its page, or
        // writes to a later page.
        self.epochs.wait_safe(self.epochs.bump()).map_err(|_| stalled())?;
        Ok(self.keyspaces.first_page_after(begin).map(|first| first.min(tail)))
    }

    /// Drops the oldest pages that hold only records of cleared keyspaces, in an engine without a
    /// directory. Returns whether there were any.
    ///
    /// # Errors
    /// `Busy` if an operation does not end.
    pub(crate) fn drop_cleared_memory(&self) -> Result<bool> {
        let Some(first) = self.first_page_in_use()? else { return Ok(false) };
        let mut released = 0;
        while self.log.begin_page() < first {
            released = self.log.release_oldest();
        }
        self.epochs.wait_safe(released).map_err(|_| stalled())?;
        self.log.give_back_free(2 * RESERVED_FRAMES, usize::MAX);
        Ok(true)
    }

    /// Drops the oldest pages, flushed or not, that hold only records of cleared keyspaces.
    /// Returns whether there were any.
    ///
    /// # Errors
    /// `Busy` if an operation does not end.
    pub(crate) fn drop_cleared_pages(&self, tiers: &Tiers) -> Result<bool> {
        if !self.has_cleared_pages() {
            return Ok(false);
        }
        let Some(first) = self.first_page_in_use()? else { return Ok(false) };
        let is_all = self.log.head_page() <= first;
        self.drop_pages_before(tiers, first)?;
        if is_all {
            tiers.garbage.dead_words.0.store(0, Ordering::Relaxed);
            tiers.garbage.expired_words.store(0, Ordering::Relaxed);
        }
        self.log.give_back_free(2 * RESERVED_FRAMES, usize::MAX);
        // The checkpoint removes the segment files.
        tiers.job.checkpoints.add();
        Ok(true)
    }
}
