//! What becomes of the records of cleared keyspaces.
//!
//! A clear is a new number for a keyspace, whatever it held. Compaction finds the records that carry
//! the old one. Where a page and all before it have no others, none of them is looked at: they are
//! given up together.

use ferrokit_engine::{CommitTicket, Durability, KeyspaceId, Result};

use crate::journal::Change;
use crate::log::RESERVED_FRAMES;
use crate::primitive::Ordering;
use crate::store::Store;
use crate::store::tiers::{Tiers, stalled};

impl Store {
    /// Gives a keyspace a new, empty space.
    ///
    /// # Errors
    /// Those of [`Keyspaces::clear`](crate::keyspaces::Keyspaces::clear) and of the log.
    pub(crate) fn clear_keyspace(
        &self,
        keyspace: KeyspaceId,
        durability: Durability,
    ) -> Result<CommitTicket> {
        let append = || self.append_exchange(Change::Clear { keyspace }, durability);
        let (was_used, ticket) =
            self.keyspaces.clear(keyspace, append, || self.index.begin_anew())?;
        if was_used {
            // Its records are not counted as dead: they are found by going through all pages.
            self.collect_before_page.fetch_max(self.log.tail_page() + 1, Ordering::AcqRel);
            self.want_upkeep();
        }
        Ok(ticket)
    }

    /// Whether there may be pages with records of cleared keyspaces.
    pub(crate) fn has_cleared_pages(&self) -> bool {
        self.log.begin_page()
            < self.collect_before_page.load(Ordering::Acquire).min(self.log.tail_page())
    }

    /// The first page that may have a record which a keyspace shows, if pages lie before it.
    fn first_page_in_use(&self) -> Result<Option<u64>> {
        let (begin, tail) = (self.log.begin_page(), self.log.tail_page());
        if self.keyspaces.first_page().min(tail) <= begin {
            return Ok(None);
        }
        // A thread that is about to write the first record of a keyspace has said so then, or writes it to
        // a later page.
        self.epochs.wait_safe(self.epochs.bump()).map_err(|_| stalled())?;
        let first = self.keyspaces.first_page().min(tail);
        Ok(Some(first).filter(|first| *first > begin))
    }

    /// Gives up the pages of an engine in memory that cleared keyspaces alone have records in; whether
    /// there were any.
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
        self.log.give_back_free(2 * RESERVED_FRAMES);
        Ok(true)
    }

    /// Gives up the pages, on disk or not yet, that cleared keyspaces alone have records in.
    ///
    /// # Errors
    /// `Busy` if an operation does not end.
    pub(crate) fn drop_cleared_pages(&self, tiers: &Tiers) -> Result<()> {
        if !self.has_cleared_pages() {
            return Ok(());
        }
        let Some(first) = self.first_page_in_use()? else { return Ok(()) };
        self.log.truncate(first);
        // A thread that is inside may follow a chain to where the log began before. None of it is read from
        // disk that never came there.
        self.epochs.wait_safe(self.log.set_read_only(first)).map_err(|_| stalled())?;
        tiers.paging.skip_to(first);
        let is_all = self.log.head_page() <= first;
        let mut freed = 0;
        while self.log.head_page() < first {
            freed = self.log.evict_oldest();
        }
        self.epochs.wait_safe(freed).map_err(|_| stalled())?;
        if is_all {
            tiers.garbage.dead_words.0.store(0, Ordering::Relaxed);
            tiers.garbage.expired_words.store(0, Ordering::Relaxed);
        }
        self.log.give_back_free(2 * RESERVED_FRAMES);
        // The files go with it.
        tiers.job.checkpoints.add();
        Ok(())
    }
}
