//! What listeners, feeds and counts need to learn of expired entries.

use std::sync::atomic::Ordering;

use ferrokit_engine::{KeyspaceId, UnixMillis};

use super::Tree;
use crate::records::wal::LogChange;

impl Tree {
    /// Whether each expired entry has to be removed by a write, because a count or a feed needs that.
    #[inline]
    pub(crate) fn logs_expiries(&self) -> bool {
        self.config.exact_len || self.core.has_feeds() || self.inventory.is_wanted()
    }

    /// Whether flushes and compactions keep an expired entry until they meet its tombstone.
    pub(crate) fn keeps_expired(&self) -> bool {
        self.logs_expiries() || self.waits_for_tombstones()
    }

    /// For a listener each expired entry gets a tombstone. If the entry went first, that would take
    /// a live key off the estimate of the length. On a full device the space counts more.
    pub(crate) fn waits_for_tombstones(&self) -> bool {
        self.listeners.is_used() && !self.lacks_space()
    }

    /// Whether the expiry job removes entries as soon as they expire.
    #[inline]
    pub(crate) fn expires_on_time(&self) -> bool {
        self.logs_expiries() && self.config.expiry_queue > 0
    }

    /// Whether a blind write to these keyspaces could replace an entry that a listener must learn of.
    #[inline]
    pub(crate) fn may_hide_expiry(&self, mut keyspaces: impl Iterator<Item = KeyspaceId>) -> bool {
        self.listeners.is_used()
            && self.view.load().next_due().is_some_and(|due| due <= self.clock.now())
            && keyspaces.any(|keyspace| self.listeners.need_every_expiry(keyspace))
    }

    /// Listeners need no report of the stored versions that have expired by this time.
    pub(crate) fn reported_by(&self) -> UnixMillis {
        let view = self.view.load();
        let due = if !self.listeners.is_used() {
            None
        } else if self.lacks_space() {
            // A table without a list may have no room to gain one. Its space counts more than its reports.
            let listed = view.table_set.tables().filter(|(_, table)| !table.lacks_expiry_list());
            listed
                .filter_map(|(_, table)| table.expiries.due.get())
                .chain(view.memtables_due())
                .min()
        } else {
            view.next_due()
        };
        UnixMillis(due.map_or(u64::MAX, |due| due.0.saturating_sub(1)))
    }

    /// Has the compaction jobs rewrite the tables that lack an expiry list.
    pub(crate) fn want_expiry_lists(&self) {
        if !self.uses_expiry_lists.swap(true, Ordering::AcqRel) {
            self.jobs.compact.wake();
        }
    }

    pub(crate) fn wants_expiry_lists(&self) -> bool {
        self.uses_expiry_lists.load(Ordering::Acquire)
    }

    /// Reports the expired entries that a write removes. The caller holds the write lock.
    #[inline]
    pub(super) fn report_expired<'a>(&self, changes: impl Iterator<Item = LogChange<'a>>) {
        for change in changes {
            if let LogChange::Expired { keyspace, key } = change {
                self.listeners.report(keyspace, key);
            }
        }
    }
}
