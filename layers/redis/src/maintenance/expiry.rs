//! The expiry cycle: removes the expired keys that no client asks for, and sends their notifications.
//!
//! An engine hides an expired entry at once, and removes it when an operation meets it. The cycle has
//! it remove the others by its [index](ferrokit_engine::Expiries). The engine reports each removal. If
//! it has no index, the cycle searches the databases in small sweeps instead.

use std::time::Duration;

use ferrokit_protocol::refusal::Result;

use crate::concurrency::pace::note_work;
use crate::store::Store;
pub use crate::store::expiry::ExpiryFigures;

/// The keys that are removed, or told of, before the task may pause.
const KEYS_AT_ONCE: usize = 128;
/// A caller that waits for the cycles looks so many times, with this pause.
const LOOKS_MAX: u32 = 3000;
const LOOK_PAUSE: Duration = Duration::from_millis(10);

impl Store {
    /// One step of the cycle. It removes about `budget` expired keys and some expired fields, and
    /// deletes pages of collections that are gone. One task should call it about ten times a second.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn run_expiry_cycle(&self, budget: usize) -> Result<()> {
        self.listen_to_expiries();
        if !self.is_replica() {
            self.tell_expired().await?;
            self.write_scan_cursors().await;
        }
        // It changes no data, so a replica and a paused store do it too.
        let of_pages = self.store_idle_pages().await;
        if self.expiry_schedule().is_paused() {
            return of_pages;
        }
        let of_keys = match self.usable_expiry_index() {
            Some(_) => self.remove_expired_keys(budget).await.map(drop),
            None => self.search_expired_keys(budget).await,
        };
        if self.is_replica() {
            return of_keys.and(of_pages);
        }
        let of_fields = self.expire_fields().await;
        of_keys.and(of_fields).and(of_pages).and(self.reclaim_for_a_while().await)
    }

    /// The part of the cycle that removes about `budget` keys by the engine's index. Returns whether
    /// more are due, so that a caller with time to spare can go on.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn remove_expired_keys(&self, budget: usize) -> Result<bool> {
        let Some(index) = self.usable_expiry_index() else { return Ok(false) };
        let mut has_more =
            !self.is_replica() && index.next_due().is_some_and(|at| at <= self.now());
        let mut left = budget;
        while has_more && left > 0 {
            let part = left.min(KEYS_AT_ONCE);
            has_more = index.remove_due(part).await?;
            left -= part;
            self.tell_expired().await?;
            note_work(part);
            self.pause().await;
        }
        Ok(has_more)
    }

    /// Waits until the cycles have removed the fields that are due now, and the pages of collections that
    /// are gone. To an engine these are live data. It waits half a minute at most, because under a
    /// steady load there may always be more.
    pub async fn wait_for_removals(&self) {
        let start = self.now();
        for _ in 0..LOOKS_MAX {
            if self.is_replica() || self.expiry_schedule().is_paused() {
                return;
            }
            self.note_expired_collections();
            let has_fields =
                self.expiry_schedule().fields().next_at().is_some_and(|at| at <= start);
            if !has_fields && !self.may_reclaim() {
                return;
            }
            self.env().timer.sleep(LOOK_PAUSE).await;
        }
    }

    /// Sends the notifications of the keys that are known to have expired.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn tell_expired(&self) -> Result<()> {
        for name in self.late_keys() {
            // A key that cannot be read has expired all the same.
            _ = self.expiry_of(name.keyspace, &name.key).await;
            self.report_late_key(&name);
        }
        // Other tasks may add keys for ever.
        for _ in 0..self.expired_key_count().div_ceil(KEYS_AT_ONCE) {
            self.tell_expired_keys(KEYS_AT_ONCE);
            if !self.has_expired_keys() {
                break;
            }
            note_work(KEYS_AT_ONCE);
            self.pause().await;
        }
        self.tell_due_deadlines().await
    }
}
