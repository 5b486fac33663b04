//! [`VisibleFeed`]: a feed for a reader that reads the changed keys again.

use ferrokit_engine::{Changes, Delta, DeltaBatch, DeltaFeed, Durability, Error, Result};

use crate::layout::keyspaces::REPLICATION;
use crate::store::Store;

const READ_BYTES: usize = 256 << 10;
/// A record of replication without a meaning.
const FENCE_KEY: &[u8] = b"fence";

/// A feed of deltas. Reads show each write that it has passed.
pub struct VisibleFeed(Box<dyn DeltaFeed>);

pub(super) fn changes_of(store: &Store) -> Result<&dyn Changes> {
    let lacks_log = || Error::unsupported("transfer", "the engine has no log of its changes");
    store.own_engine().as_changes().ok_or_else(lacks_log)
}

/// A feed may show a write an instant before reads do. They show it once a later write has completed.
async fn fence(store: &Store) -> Result<()> {
    let ticket = store.set_replication_records(&[(FENCE_KEY, Some(&[]))], Durability::Os).await?;
    store.committed(ticket).await
}

impl VisibleFeed {
    /// Begins at this moment.
    ///
    /// # Errors
    /// `Unsupported` if the engine has no feed; the engine's errors.
    pub async fn open(store: &Store) -> Result<Self> {
        let feed = changes_of(store)?.subscribe_deltas(None).await?;
        fence(store).await?;
        Ok(Self(feed))
    }

    /// Visits all deltas up to this moment.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn read(
        &mut self,
        store: &Store,
        mut visit: impl FnMut(&Delta<'_>) + Send,
    ) -> Result<()> {
        let end = changes_of(store)?.position();
        let mut needs_fence = false;
        let mut visit_batch = |batch: &DeltaBatch<'_>| {
            for delta in batch.deltas {
                needs_fence |= delta.key().is_none_or(|(keyspace, _)| keyspace != REPLICATION);
                visit(delta);
            }
        };
        while self.0.position() < end {
            self.0.next_with(READ_BYTES, &mut visit_batch).await?;
        }
        if needs_fence { fence(store).await } else { Ok(()) }
    }
}
