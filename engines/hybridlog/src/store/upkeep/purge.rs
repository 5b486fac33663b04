//! [`Purge`]: removes expired keys that no operation meets.
//!
//! [`expiring`](super::expiring) tells how many words have expired. The purge scans the pages in
//! memory once enough records have expired, or a while after any has. That keeps the key counts
//! current, and shows compaction the garbage. Expired records on disk are left to compaction.

use std::time::Duration;

use ferrokit_engine::Result;
use ferrokit_storage::Progress;

use super::alarm::Alarm;
use super::more_if;
use crate::address::LogicalAddress;
use crate::primitive::Ordering;
use crate::store::Store;
use crate::store::tiers::{Tiers, stalled};

/// How long any expired record may stay in memory.
const PATIENCE: Duration = Duration::from_secs(30);
/// A scan begins at once when one part in so many of the memory has expired.
const PARTS: u64 = 16;
/// How often the task wakes while there are records with an expiry.
const TICK: Duration = Duration::from_secs(5);
/// Records looked at in a step.
const RECORDS_PER_STEP: usize = 4096;

/// The task that removes expired records from memory.
#[derive(Default)]
pub(super) struct Purge {
    /// The words that have expired since the last scan began.
    new_words: u64,
    last: Duration,
    /// The addresses that the running scan has not reached yet.
    left: Option<(LogicalAddress, LogicalAddress)>,
    alarm: Alarm,
}

impl Purge {
    /// Counts newly expired words as garbage, and scans some records if a scan is due.
    ///
    /// # Errors
    /// Those of the log, and of flushing pages.
    pub(super) fn step(&mut self, store: &Store, tiers: &Tiers) -> Result<Progress> {
        let words = tiers.expiring.take_past(store.clock.now().0);
        store.count_cold_dead_words(words as usize);
        tiers.garbage.expired_words.fetch_add(words, Ordering::Relaxed);
        self.new_words += words;
        if self.new_words > 0 || tiers.expiring.is_counting() {
            self.alarm.set(tiers, TICK);
        }
        let now = store.clock.monotonic();
        if self.left.is_none() {
            let is_much = self.new_words > (store.log.used_words() / PARTS).max(store.min_purged());
            if self.new_words == 0 || (!is_much && now.saturating_sub(self.last) < PATIENCE) {
                return Ok(Progress::Idle);
            }
            // All records before `end` are written once the current epoch is safe.
            let end = store.log.tail();
            store.epochs.wait_safe(store.epochs.bump()).map_err(|_| stalled())?;
            self.new_words = 0;
            self.last = now;
            self.left = Some((store.log.head(), end));
        }
        if let Some((from, end)) = self.left {
            self.left = store.purge_records(tiers, from, end)?.map(|next| (next, end));
        }
        Ok(more_if(self.left.is_some()))
    }
}

impl Store {
    /// Up to this many expired words do not justify an immediate scan.
    fn min_purged(&self) -> u64 {
        self.log.page_words() as u64 / 4
    }

    /// Scans some records, and removes the expired ones. Returns where to continue; `None` at the
    /// end.
    fn purge_records(
        &self,
        tiers: &Tiers,
        from: LogicalAddress,
        end: LogicalAddress,
    ) -> Result<Option<LogicalAddress>> {
        let log2 = self.log.page_words_log2();
        let mut at = from;
        let mut expired_words = 0;
        let mut key = Vec::new();
        let mut expired = Vec::new();
        {
            // The epoch keeps the scanned pages in their frames.
            let _guard = self.epochs.enter();
            at = at.max(self.log.head());
            for _ in 0..RECORDS_PER_STEP {
                if at >= end {
                    break;
                }
                let record = self.log.record(at);
                let words = record.size_words() as u64;
                let is_last = words == 0 || at.offset(log2) as u64 + words >= 1 << log2;
                if words != 0 && self.is_expired(record.expiry()) && !record.header().is_dead() {
                    expired_words += words;
                    let name = self.name_of(record, &mut key);
                    expired.push((name.physical, Box::<[u8]>::from(name.key)));
                }
                at = match is_last {
                    true => LogicalAddress::new(at.page(log2) + 1, 0, log2),
                    false => at.plus_words(words),
                };
            }
        }
        let less = |words: u64| Some(words.saturating_sub(expired_words));
        let _ =
            tiers.garbage.expired_words.fetch_update(Ordering::Relaxed, Ordering::Relaxed, less);
        for (physical, key) in expired {
            self.expire_in_job(tiers, physical, &key)?;
        }
        Ok((at < end).then_some(at))
    }
}
