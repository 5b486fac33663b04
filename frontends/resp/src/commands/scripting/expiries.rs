//! [`Expiries`]: finds keys that expire between two commands of a script.
//!
//! A rate limiter reads its counter and then increments it. If the counter expired in between, the
//! increment would create one that never expires. Redis stops its clock during a script. An engine's
//! clock goes on, so such a script runs again.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::hash::{BuildHasher, RandomState};

use ferrokit_engine::{Parts, UnixMillis};
use ferrokit_redis::Db;

/// The expiries that keys had when a script first used them.
#[derive(Default)]
pub(super) struct Expiries {
    by_hash: BTreeMap<u64, Option<UnixMillis>>,
    hasher: RandomState,
    /// The earliest expiry of the keys that the current command uses again.
    deadline: Option<UnixMillis>,
}

impl Expiries {
    /// Called for each key of a command before it runs, with the key locked.
    pub(super) async fn note(&mut self, db: &mut Db<'_>, key: &[u8]) {
        match self.by_hash.entry(self.hasher.hash_one((db.keyspace(), key))) {
            Entry::Occupied(known) => {
                self.deadline = self.deadline.into_iter().chain(*known.get()).min()
            }
            Entry::Vacant(unknown) => {
                let expiry = unknown.insert(None);
                // If the key cannot be read, the command reports that.
                let _ = db
                    .peek_parts(key, &[], &mut |parts: Parts<'_>| *expiry = parts.expire_at)
                    .await;
            }
        }
    }

    /// Called after a command: whether it may have missed a key that an earlier one has seen.
    pub(super) fn has_lost_key(&mut self, db: &Db<'_>) -> bool {
        self.deadline.take().is_some_and(|deadline| deadline <= db.store().now())
    }
}
