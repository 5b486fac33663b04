//! Gives back the free nodes that a large removal has left.
//!
//! A free node keeps an entry of the engine. If these entries outweigh a good part of the elements,
//! the trees are [relocated](super::relocation) without them, and their nodes get new numbers.

use std::collections::VecDeque;

use ferrokit_protocol::refusal::Result;

use super::relocation::Batches;
use super::sections::TABLE;
use super::{Collection, scored, tree};
use crate::drafts::Place;
use crate::layout::kind::Kind;
use crate::layout::pages::{PageKind, PageNumber};
use crate::layout::value::Type;

/// About what the engine spends on a free node.
const FREE_NODE_BYTES: usize = 56;
const NODES_MIN: u32 = 1024;
/// The collection's writers wait for the copy.
const COPIED_BYTES_MAX: usize = 16 << 20;

impl Collection<'_> {
    /// Whether most nodes are free, and all others belong to trees.
    pub(super) fn is_worth_compacting(&self) -> bool {
        let header = &self.draft.header;
        let bytes_max = COPIED_BYTES_MAX.min(header.nodes as usize * FREE_NODE_BYTES * 2);
        !matches!(self.kind, Kind::Builtin(Type::Hash | Type::Set))
            && header.nodes >= NODES_MIN
            && header.first_free != 0
            && header.detached == 0
            && header.outside_bytes == 0
            && header.paged_bytes() < bytes_max
    }

    /// Copies the nodes that are in use to a new id. The draft must have no changes.
    pub(super) async fn compact(&mut self) -> Result<()> {
        let mut batches = Batches::default();
        let id = self.register_copy(&mut batches).await?;
        let mut nodes = Renumbering::default();
        for index in 0..self.draft.header.sections.len() {
            let height = self.draft.header.sections[index].shape;
            if height > 0 && table_section(self.kind) != Some(index) {
                let mut root = self.draft.bytes(Place::Section(index)).to_vec();
                nodes.renumber_children(&mut root, height).ok_or_else(|| self.damaged())?;
                self.draft.splice(Place::Section(index), 0..root.len(), &root);
            }
        }
        // Level by level, so that the pages are written in the order of their numbers.
        while let Some(Moved { old, new, height }) = nodes.waiting.pop_front() {
            self.draft.trim();
            let place = self.load(PageNumber(PageKind::Node, old)).await?;
            let mut node = self.draft.bytes(place).to_vec();
            if height > 0 {
                nodes.renumber_children(&mut node, height).ok_or_else(|| self.damaged())?;
            }
            batches
                .add(&mut self.db, &PageNumber(PageKind::Node, new).key(id), Some(&node))
                .await?;
        }
        self.copy_pages_of(PageKind::Bucket, id, &mut batches).await?;
        batches.write(&mut self.db).await?;
        self.draft.drop_pages();
        self.draft.header.nodes = nodes.count;
        self.draft.header.first_free = 0;
        self.adopt_copy(id);
        Ok(())
    }
}

/// The section that is a table, in a collection that also has trees.
fn table_section(kind: Kind) -> Option<usize> {
    match kind {
        Kind::Builtin(Type::SortedSet) => Some(scored::SCORES.0),
        Kind::Builtin(_) | Kind::Array => None,
        Kind::Module(_) => Some(TABLE.0),
    }
}

#[derive(Default)]
struct Renumbering {
    count: u32,
    waiting: VecDeque<Moved>,
}

struct Moved {
    old: u32,
    new: u32,
    height: u32,
}

impl Renumbering {
    /// Gives the next numbers to the children of an inner node. `None` if it is damaged.
    fn renumber_children(&mut self, node: &mut [u8], height: u32) -> Option<()> {
        tree::replace_children(node, |old| {
            let new = self.count;
            self.count += 1;
            self.waiting.push_back(Moved { old, new, height: height - 1 });
            new
        })
    }
}
