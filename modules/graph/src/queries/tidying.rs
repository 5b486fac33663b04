//! [`Tidier`]: deals with the indexes that builds have left unfinished.

use ferrokit_cypher::Result;
use ferrokit_module::store::{KeyspaceId, Store};

use super::builders::Builders;
use super::building::step_size;
use super::execution::Target;
use crate::run::Limits;
use crate::storage::StoredGraph;

/// What each write does for a discarded index.
const SHARE_BYTES_MAX: usize = 2 << 20;

/// The parts of a [`Target`] that it needs, because the open graph borrows the rest.
pub(super) struct Tidier<'t> {
    store: &'t Store,
    builders: &'t Builders,
    database: KeyspaceId,
    key: &'t [u8],
    limits: Limits,
}

impl<'t> Target<'t, '_> {
    pub(super) fn tidier(&self) -> Tidier<'t> {
        Tidier {
            store: self.db.store(),
            builders: &self.graphs.builders,
            database: self.db.keyspace(),
            key: self.key,
            limits: self.limits,
        }
    }
}

impl Tidier<'_> {
    /// Each query begins with this. A writer takes a small share in removing what builds have left.
    #[inline]
    pub(super) fn tidy(&self, graph: &mut StoredGraph<'_, '_>) -> Result<()> {
        if !graph.schema().unfinished.is_empty() && !self.may_be_building() {
            graph.abandon_build()?;
        }
        if !graph.schema().discarded.is_empty() && graph.may_write() {
            graph.clear_discarded(step_size(self.store, self.limits, SHARE_BYTES_MAX))?;
        }
        Ok(())
    }

    /// A replica cannot know what its primary runs.
    fn may_be_building(&self) -> bool {
        self.store.is_replica() || self.builders.has(self.database, self.key)
    }
}
