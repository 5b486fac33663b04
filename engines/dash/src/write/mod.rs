//! [`Writer`]: changes tables, by commits of the pool.
//!
//! | module | subject |
//! |---|---|
//! | [`lanes`] | what a running write owns; stopping all writes |
//! | [`space`] | allocating, freeing and erasing; resizing the pool |
//! | [`single`], [`batch`] | one key; several keys |
//! | [`staged`], [`edit`] | the stores for one key; those of an edit in place |
//! | [`split`] | a first segment, and two for a full one |
//! | [`expiry`] | indexes expiries, and removes expired entries |
//! | [`moves`] | what a compaction does to records, segments and directories |
//! | [`repair`] | the first use of a segment after an opening, and its audit |
//! | [`catalog`] | a longer catalog of partitions |
//! | [`scrub`] | what an erasure overwrites |
//! | [`deltas`] | what the change feed is told |
//!
//! A writer holds its latches until its commit is durable or has a ticket. So a reader never returns
//! data that a crash could undo.

pub(crate) mod batch;
mod catalog;
pub(crate) mod deltas;
mod edit;
pub(crate) mod expiry;
pub(crate) mod lanes;
pub(crate) mod moves;
mod repair;
mod scrub;
pub(crate) mod single;
pub(crate) mod space;
mod split;
mod staged;

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_engine::{Clock, CommitTicket, ExpiryListeners, Splices, UnixMillis};

use crate::pool::commit::Commit;
use crate::pool::intent::{Intent, PAIR_BYTES};
use crate::pool::layout::KEYSPACES;
use crate::pool::{Medium, Pool, Step};
use crate::table::expiry_index::ExpiryIndex;
use crate::table::hash::KeyHash;
use crate::table::loans::Loans;
use crate::table::{Table, Tallies, Tally};
use lanes::Lane;
use space::Space;

/// What is to happen to a key.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Action<'a> {
    Keep,
    Remove,
    Put {
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
    },
    /// The splices are checked. An absent key is edited as an empty value.
    Edit {
        splices: Splices<'a>,
        expire_at: Option<UnixMillis>,
    },
}

/// What all tables of an engine share.
pub(crate) struct Heap {
    pub(crate) pool: Pool,
    pub(crate) space: Space,
    pub(crate) loans: Loans,
    /// The seed of the hashes.
    pub(crate) seed: u64,
    pub(crate) clock: Arc<dyn Clock>,
    /// The sum over the ordinary tables.
    pub(crate) tallies: Tallies,
    /// The sum over those of partitions.
    pub(crate) partition_tallies: Tallies,
    /// The segments of all tables, which may be too many to add up for each statistic.
    pub(crate) segments: AtomicI64,
    pub(crate) expiries: ExpiryIndex,
    pub(crate) listeners: ExpiryListeners,
    /// No split begins while it is held.
    pub(crate) split_pause: Mutex<()>,
}

impl Heap {
    pub(crate) fn count_segments(&self, table: &Table, change: i64) {
        table.segments.fetch_add(change, Ordering::Relaxed);
        self.segments.fetch_add(change, Ordering::Relaxed);
    }

    /// What the reader of a key has to wait for. It is asked after the read.
    #[inline]
    pub(crate) fn ticket_of(&self, hash: KeyHash) -> CommitTicket {
        match self.pool.journal() {
            Some(journal) if self.pool.medium() == Medium::Logged => {
                journal.core().pending().ticket(hash.0)
            }
            _ => CommitTicket::NONE,
        }
    }
}

/// A thread that holds a lane. No keyspace is cleared or swapped meanwhile.
pub(crate) struct Writer<'a, 'l> {
    pub(crate) heap: &'a Heap,
    pub(crate) lane: &'l mut Lane,
}

impl Writer<'_, '_> {
    /// Applies a commit, with an intent if it needs one.
    #[inline]
    pub(crate) fn commit(&mut self, commit: &mut Commit) -> Step<CommitTicket> {
        let pool = &self.heap.pool;
        let needs_intent = pool.medium() == Medium::Direct && commit.stores.len() > 1;
        let intent = Intent::of_lane(self.lane.number);
        if !needs_intent || commit.stores.len() <= Intent::INLINE_PAIRS_MAX {
            return Ok(pool.commit(
                commit,
                needs_intent.then_some(intent),
                &mut self.lane.costs,
            )?);
        }
        self.with_scratch(commit.stores.len() as u64 * PAIR_BYTES, |writer, pairs| {
            Ok(pool.commit(commit, Some(intent.with_pairs_at(pairs)), &mut writer.lane.costs)?)
        })
    }

    /// Whether a write has to tell the change feed what it does.
    #[inline]
    pub(crate) fn wants_changes(&self) -> bool {
        self.heap.pool.journal().is_some_and(|journal| journal.wants_changes())
    }

    #[inline]
    pub(crate) fn count(&mut self, table: &Table, change: Tally) {
        if change != Tally::default() {
            table.tallies.add(self.lane.number, change);
            let Heap { tallies, partition_tallies, .. } = self.heap;
            let sum = if table.number < KEYSPACES { tallies } else { partition_tallies };
            sum.add(self.lane.number, change);
        }
    }
}
