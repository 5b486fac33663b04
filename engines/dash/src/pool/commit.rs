//! [`Commit`]: an atomic change of the pool.
//!
//! A writer first fills space that nothing refers to. Then it commits the stores that make this
//! space reachable. A crash leaves all of these stores or none, and with them what they refer to.
//!
//! | medium | protocol |
//! |---|---|
//! | direct, one store | fresh bytes, fence; store, fence |
//! | direct, several stores | fresh bytes and an intent, fence; stores, fence; intent cleared, fence |
//! | logged | one log record with fresh bytes and stores; then the stores in memory |

use std::ops::Range;
use std::sync::atomic::Ordering;

use ferrokit_engine::{CommitTicket, Durability, Error, Result};
use ferrokit_storage::SpaceEffect;
use ferrokit_storage::pmem::CACHE_LINE_BYTES;

use super::intent::Intent;
use super::layout::{PAGE_BYTES, header};
use super::{Medium, Pool};
use crate::wait::{locked, schedule_point};

/// A new value for a word of the pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WordStore {
    pub(crate) at: u64,
    pub(crate) value: u64,
}

/// An atomic change. The writer holds the locks of all words that it changes.
pub(crate) struct Commit {
    /// Space that was filled and [flushed](Pool::flush), and that nothing refers to yet.
    pub(crate) fresh: Vec<Range<u64>>,
    /// Free space that is to become zeros.
    pub(crate) erased: Vec<Range<u64>>,
    /// Stores that do no harm without the others, and become persistent before them.
    pub(crate) early: Vec<WordStore>,
    /// The atomic stores, each to another word.
    pub(crate) stores: Vec<WordStore>,
    /// What the change feed reports, encoded.
    pub(crate) changes: Vec<u8>,
    pub(crate) durability: Durability,
    pub(crate) effect: SpaceEffect,
    /// The buffer for the log record.
    pub(crate) record: Vec<u8>,
}

/// Buffers beyond this many elements are not kept for the next commit.
const KEPT_LEN_MAX: usize = 64 << 10;

impl Default for Commit {
    /// A change that no caller waits for, and that a full device must accept.
    fn default() -> Self {
        Self {
            fresh: Vec::new(),
            erased: Vec::new(),
            early: Vec::new(),
            stores: Vec::new(),
            changes: Vec::new(),
            durability: Durability::Memory,
            effect: SpaceEffect::Frees,
            record: Vec::new(),
        }
    }
}

impl Commit {
    #[inline]
    pub(crate) fn store(&mut self, at: u64, value: u64) {
        self.stores.push(WordStore { at, value });
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.stores.is_empty() && self.erased.is_empty() && self.changes.is_empty()
    }

    /// Empties it for the next change.
    #[inline]
    pub(crate) fn clear(&mut self) {
        let ranges = self.fresh.len() + self.erased.len();
        let stores = self.early.len() + self.stores.len();
        let longest = ranges.max(stores).max(self.changes.len()).max(self.record.len());
        if longest > KEPT_LEN_MAX {
            *self = Self::default();
        }
        self.fresh.clear();
        self.erased.clear();
        self.early.clear();
        self.stores.clear();
        self.changes.clear();
        self.record.clear();
        self.effect = SpaceEffect::Frees;
    }
}

/// What a writer has asked of persistent memory.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Costs {
    pub(crate) flushed_lines: u64,
    pub(crate) fences: u64,
}

impl Pool {
    /// Starts the write-back of a range, where the medium needs one.
    #[inline]
    pub(crate) fn flush(&self, range: Range<u64>, costs: &mut Costs) {
        if self.medium == Medium::Direct {
            self.region.flush(range.start, range.end - range.start);
            costs.flushed_lines +=
                range.end.div_ceil(CACHE_LINE_BYTES) - range.start / CACHE_LINE_BYTES;
        }
    }

    /// Makes persistent what an opening has found in a range. A process that was killed may have left
    /// stores in the caches, and a later power cut would undo them under the commits that follow.
    pub(crate) fn persist_found(&self, range: Range<u64>) -> Result<()> {
        if self.medium != Medium::Direct {
            return Ok(());
        }
        let costs = &mut Costs::default();
        self.flush(range, costs);
        self.fence(costs)
    }

    /// Applies a commit. `intent` has room for its stores, if there are several.
    ///
    /// # Errors
    /// Either nothing has changed, or the pool is poisoned.
    #[inline]
    pub(crate) fn commit(
        &self,
        commit: &mut Commit,
        intent: Option<Intent>,
        costs: &mut Costs,
    ) -> Result<CommitTicket> {
        if self.has_summary.load(Ordering::Acquire) {
            self.forget_summary()?;
        }
        self.apply(commit, intent, costs)
    }

    /// Commits one store that no caller waits for.
    pub(crate) fn commit_word(&self, at: u64, value: u64, costs: &mut Costs) -> Result<()> {
        let mut commit = Commit::default();
        commit.store(at, value);
        self.commit(&mut commit, None, costs).map(drop)
    }

    /// Logs whole pages as memory has them, so that the file's content no longer matters. No writer
    /// may change them meanwhile.
    pub(crate) fn log_pages(&self, pages: &[u64]) -> Result<()> {
        let fresh = pages.iter().map(|page| page * PAGE_BYTES..(page + 1) * PAGE_BYTES).collect();
        self.apply(&mut Commit { fresh, ..Commit::default() }, None, &mut Costs::default())
            .map(drop)
    }

    /// The summary describes the pool as it was closed, so it must go before anything changes.
    #[cold]
    fn forget_summary(&self) -> Result<()> {
        let _forgetting = locked(&self.forgetting_summary);
        if self.has_summary.load(Ordering::Acquire) {
            let mut commit = Commit::default();
            commit.store(header::SUMMARY_CHECKSUM, 0);
            self.apply(&mut commit, None, &mut Costs::default())?;
            self.has_summary.store(false, Ordering::Release);
        }
        Ok(())
    }

    #[inline]
    fn apply(
        &self,
        commit: &mut Commit,
        intent: Option<Intent>,
        costs: &mut Costs,
    ) -> Result<CommitTicket> {
        let ticket = match &self.journal {
            Some(journal) => journal.note(&self.region, self.medium, commit)?,
            None => CommitTicket::NONE,
        };
        for range in &commit.erased {
            let count = (range.end - range.start) as usize / 8;
            self.region.store_all(range.start, std::iter::repeat_n(0, count));
            self.flush(range.clone(), costs);
        }
        self.store_all(&commit.early, costs);
        if self.medium != Medium::Direct {
            self.store_all(&commit.stores, costs);
            return Ok(ticket);
        }
        debug_assert!(intent.is_some() || commit.stores.len() <= 1);
        if let Some(intent) = intent {
            intent.write(self, &commit.stores, costs);
        }
        if intent.is_some() || !commit.fresh.is_empty() || !commit.early.is_empty() {
            self.fence(costs)?;
        }
        self.store_all(&commit.stores, costs);
        self.fence(costs)?;
        if let Some(intent) = intent {
            intent.clear(self, costs);
            self.fence(costs)?;
        }
        Ok(ticket)
    }

    /// Stores words, then flushes their lines. Neighbours share a flush.
    #[inline]
    fn store_all(&self, stores: &[WordStore], costs: &mut Costs) {
        for store in stores {
            schedule_point();
            self.region.store(store.at, store.value);
        }
        let line_of = |store: &WordStore| store.at / CACHE_LINE_BYTES;
        for neighbours in stores.chunk_by(|a, b| line_of(a) == line_of(b)) {
            self.flush(neighbours[0].at..neighbours[0].at + 8, costs);
        }
    }

    #[inline]
    fn fence(&self, costs: &mut Costs) -> Result<()> {
        costs.fences += 1;
        self.region.fence().inspect_err(|error| self.set_poison(error))
    }

    #[cold]
    fn set_poison(&self, error: &Error) {
        self.poison.get_or_init(|| error.clone().into_poison());
    }
}
