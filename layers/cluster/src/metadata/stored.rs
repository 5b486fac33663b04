//! The metadata as this node has stored it, for the time in which no leader answers.

use std::sync::Arc;

use super::machine::MapMachine;
use super::{Catalog, METADATA, Maps};

impl Maps {
    /// `None` if the node has no replica of the metadata.
    pub(crate) async fn stored_catalog(self: &Arc<Self>) -> Option<Arc<Catalog>> {
        Some(MapMachine::load(self, METADATA).await.ok()??.current())
    }
}
