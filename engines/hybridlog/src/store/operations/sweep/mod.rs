//! Visiting all keys of a keyspace.
//!
//! | module | subject |
//! |---|---|
//! | [`buckets`] | a sweep in the order of the index: for keys in memory, and for listed keys |
//! | [`log_order`] | a sweep in the order of the record log: for many keys on disk |
//! | [`running`] | what the engine keeps between the calls of such a sweep |
//! | [`collected`] | the copies of the entries that a step visits |
//! | [`cursor`] | the bytes of a cursor |

mod buckets;
mod collected;
mod cursor;
mod log_order;
pub(crate) mod running;

use ferrokit_engine::{CommitTicket, Entry as Lent, KeyspaceId, Op, SweepCursor, Swept};

use self::cursor::Cursor;
use crate::journal::Journal;
use crate::keyspaces::PhysicalKeyspace;
use crate::store::Store;

/// The records examined per entry of the budget. Bounds the work if most are of other keyspaces.
const RECORDS_PER_ENTRY: usize = 16;
/// The lower bound of that limit.
const RECORDS_MIN: usize = 256;

type VisitKey<'a> = dyn FnMut(&[u8], Lent<'_>) + Send + 'a;

/// How a sweep lends long values.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum LongValuesSwept {
    #[default]
    Whole,
    /// Their pieces are not read, and the values of large records are not copied.
    Empty,
}

/// The most records that one call with this budget examines.
fn records_for(budget: usize) -> usize {
    budget.saturating_mul(RECORDS_PER_ENTRY).max(RECORDS_MIN)
}

impl Store {
    /// Visits about `budget` entries from `cursor` on.
    ///
    /// # Errors
    /// `InvalidArgument` for an unknown keyspace or cursor; `Corruption`, `Io`.
    pub(crate) fn sweep<'a>(
        &'a self,
        long_values: LongValuesSwept,
        keyspace: KeyspaceId,
        cursor: &SweepCursor,
        budget: usize,
        visit: &'a mut VisitKey<'a>,
    ) -> Op<'a, Swept> {
        match Cursor::decode(cursor, self.instance) {
            Err(error) => Op::err(error),
            Ok(Cursor::Start { is_repeated }) if self.is_swept_in_log_order(keyspace) => {
                Op::start(async move {
                    let cursor = self.begin_log_sweep(long_values, is_repeated).await?;
                    self.sweep_log(long_values, keyspace, cursor, budget, visit).await
                })
            }
            Ok(Cursor::Start { .. }) => self.sweep_buckets(long_values, keyspace, 0, budget, visit),
            Ok(Cursor::Buckets(bucket)) => {
                self.sweep_buckets(long_values, keyspace, bucket, budget, visit)
            }
            Ok(Cursor::Log(cursor)) => {
                Op::start(self.sweep_log(long_values, keyspace, cursor, budget, visit))
            }
        }
    }

    /// Whether a sweep by buckets would take a random read for each record on disk.
    fn is_swept_in_log_order(&self, keyspace: KeyspaceId) -> bool {
        let guard = self.epochs.enter();
        let is_unlisted = |physical: &PhysicalKeyspace| {
            !physical.list().is_on() && !self.lacks_list(&guard, physical)
        };
        self.tiers.is_some()
            && self.log.begin_page() < self.log.head_page()
            && self.keyspaces.load_paused(&guard).of(keyspace).is_ok_and(is_unlisted)
    }

    /// Returns the result of a call. `ticket` is that of the clears and swaps that it has seen.
    fn swept(&self, next: Option<Cursor>, visited: usize, ticket: CommitTicket) -> Swept {
        let keys = self.journal().map_or(CommitTicket::NONE, Journal::ticket_all);
        let next = next.map(|cursor| cursor.encode(self.instance));
        Swept { next, visited, ticket: ticket.join(keys) }
    }
}
