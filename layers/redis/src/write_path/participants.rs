//! [`Participant`]: adds its own writes to the commits of certain keys.
//!
//! A [`CommitHook`](crate::commit::CommitHook) is one. Without any, a write tests one length of the
//! store and runs no other code of this module.

use ferrokit_engine::KeyspaceId;

use super::overlay::Overlay;
use super::tally::Tally;
use crate::concurrency::Boxed;
use crate::layout::keyspaces::is_database;
use crate::store::Store;

/// Sees an overlay before its commit, and adds writes to it.
pub(crate) trait Participant: Send + Sync {
    /// The keyspace of its writes.
    fn keyspace(&self) -> KeyspaceId;

    /// Whether it must see the writes of a key.
    fn covers(&self, database: KeyspaceId, key: &[u8]) -> bool;

    /// Adds its writes, and returns whether the commit concerns it. An error fails the commit.
    fn prepare<'a>(
        &'a self,
        store: &'a Store,
        overlay: &'a mut Overlay,
        tally: &'a mut Tally,
    ) -> Boxed<'a, bool>;
}

impl Store {
    #[inline]
    pub(crate) fn has_participants(&self) -> bool {
        !self.participants().is_empty()
    }

    /// Whether the write of a key must go through an overlay. Every write that would go straight
    /// to the engine asks this while it holds its key.
    #[inline]
    pub(crate) fn needs_overlay(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        let coverage = self.coverage(keyspace, key);
        coverage.is_recorded || coverage.is_feed || self.has_participant_for(keyspace, key)
    }

    #[inline]
    pub(crate) fn has_participant_for(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        self.has_participants() && self.is_covered(keyspace, key)
    }

    /// Whether a flush or a swap must be a part of a batch.
    pub(crate) fn adds_to_commits(&self) -> bool {
        self.has_participants() || self.is_recording()
    }

    pub(crate) fn has_participant_in(&self, keyspace: KeyspaceId) -> bool {
        self.has_participants() && self.participants().iter().any(|it| it.keyspace() == keyspace)
    }

    /// Shows a commit to all participants, and returns whether it concerns any.
    #[cold]
    pub(super) fn prepare_participants<'a>(
        &'a self,
        overlay: &'a mut Overlay,
        tally: &'a mut Tally,
    ) -> Boxed<'a, bool> {
        Box::pin(async move {
            let mut is_concerned = false;
            for participant in self.participants() {
                is_concerned |= participant.prepare(self, overlay, tally).await?;
            }
            Ok(is_concerned)
        })
    }

    #[cold]
    #[inline(never)]
    fn is_covered(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        is_database(keyspace) && self.participants().iter().any(|it| it.covers(keyspace, key))
    }
}
