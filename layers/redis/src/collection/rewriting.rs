//! Replaces a collection by a new one that is built from its elements.
//!
//! That suits a command that changes the key of each element. It fills each new page once, and can
//! [write it ahead](Collection::write_ahead). The former pages stay as they are, for the readers, and
//! become orphans with the commit.

use std::mem::swap;
use std::ops::Range;

use ferrokit_protocol::refusal::Result;

use super::tree::Visit;
use super::{Collection, End, Tree};
use crate::drafts::LentDraft;

/// What a collection held before its rewrite began.
pub(crate) struct Former(LentDraft);

impl Collection<'_> {
    /// Empties the collection. It keeps its expiry, its lock and its events.
    pub(crate) fn begin_rewrite(&mut self) -> Former {
        self.describe_whole();
        self.replaced_id = self.draft.header.pages();
        Former(LentDraft::new(self.draft.take_contents()))
    }

    /// Like [`Tree::visit`] from the front, for the tree as it was.
    pub(crate) async fn visit_former(
        &mut self,
        Former(former): &mut Former,
        tree: Tree,
        ranks: Range<usize>,
        visit: &mut Visit<'_>,
    ) -> Result<bool> {
        swap(&mut self.draft, former);
        let visited = tree.visit(self, ranks, End::Front, visit).await;
        swap(&mut self.draft, former);
        visited
    }
}
