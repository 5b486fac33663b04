//! Removes the entries that are due, segment by segment.

use std::collections::BTreeSet;

use ferrokit_engine::expiries::Remover;
use ferrokit_engine::{ExpirySummary, KeyspaceId, Result, UnixMillis};

use super::Store;
use crate::table::expiry_index::Place;
use crate::wait::give_way;
use crate::write::expiry::{Delegation, Visited};

/// The audit of a segment counts as so many removals.
const AUDIT_WORK: usize = 64;

impl Store {
    /// Until the audit has ended, any entry may be due.
    pub(crate) fn next_due(&self) -> Option<UnixMillis> {
        if self.maintenance.is_auditing() {
            Some(UnixMillis(0))
        } else {
            self.heap.expiries.first()
        }
    }

    /// Does the work of about `budget` removals. Returns whether more may be left.
    pub(crate) async fn remove_due(
        &self,
        budget: usize,
        remover: Option<&dyn Remover>,
    ) -> Result<bool> {
        let began = remover.map_or_else(|| self.heap.clock.now(), Remover::until);
        let mut left = budget.max(1);
        while left > 0 {
            let is_auditing = self.maintenance.is_auditing();
            let removed = match remover {
                Some(remover) => self.delegate_next_due(began, remover).await?,
                None => self.remove_next_due(began).await?,
            };
            let work = match removed {
                Some(removed) => removed.max(1),
                None if is_auditing => {
                    self.logging(|| self.maintain()).await.map(|_| AUDIT_WORK)?
                }
                None => return Ok(false),
            };
            left = left.saturating_sub(work);
            give_way().await;
        }
        Ok(true)
    }

    /// Visits a segment that was due at `time`, if there is one. Returns how many entries it has lost.
    pub(super) async fn remove_next_due(&self, time: UnixMillis) -> Result<Option<usize>> {
        let Some(place) = self.heap.expiries.due(time.min(self.heap.clock.now())) else {
            return Ok(None);
        };
        Ok(Some(self.visit(place, None).await?.removed))
    }

    /// As [`remove_next_due`](Self::remove_next_due), by the time of `remover`.
    async fn delegate_next_due(
        &self,
        time: UnixMillis,
        remover: &dyn Remover,
    ) -> Result<Option<usize>> {
        let until = time.min(remover.until());
        let Some(place) = self.heap.expiries.due(until) else { return Ok(None) };
        let mut delegation = Delegation { until, declined: BTreeSet::new() };
        let Visited { removed, due } = self.visit(place, Some(&delegation)).await?;
        let offered = due.len();
        for entry in due {
            if !remover.remove(entry.keyspace, &entry.key).await? {
                delegation.declined.insert(entry);
            }
        }
        if offered > 0 {
            // The index passes the entries only now that they are gone or declined.
            self.visit(place, Some(&delegation)).await?;
        }
        Ok(Some(removed + offered))
    }

    async fn visit(&self, place: Place, delegation: Option<&Delegation>) -> Result<Visited> {
        let table = self.keyspaces.with_number(place.table).expect("a table is never dropped");
        self.heap.pool.check_writable()?;
        self.logging(|| self.write(|writer| writer.remove_due(table, place, delegation))).await
    }

    pub(crate) fn expiry_summary(&self, keyspace: KeyspaceId) -> Option<ExpirySummary> {
        let table = self.keyspaces.table(keyspace);
        let guess = table.first_unaudited().map(|_| ExpirySummary::new(1, self.heap.clock.now()));
        table.tallies.expiries().summary().or(guess)
    }
}
