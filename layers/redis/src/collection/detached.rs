//! Subtrees that a large removal has cut off, and that are freed later.
//!
//! The [removal](super::Tree::detach_within) changes only the nodes along the two edges of its
//! range. It names the subtrees between them in *records*, which form a stack whose top is in the
//! header. So the command stays one small batch, and a crash loses no node.
//!
//! ```text
//! record = below (4) section (1) height (1) node (4)*        little-endian; a leaf has height 0
//! ```
//!
//! Two parties free these nodes. The reclaimer works through the `Backlog`. And a command frees
//! more leaves than it allocates, so that writers cannot outrun the reclaimer.

use std::time::Duration;

use ferrokit_engine::Parts;
use ferrokit_protocol::refusal::Result;

use super::tree::{self, Tree};
use super::{Collection, scored};
use crate::concurrency::Boxed;
use crate::concurrency::pace::before;
use crate::db::{Db, orphan};
use crate::drafts::{Change, Place};
use crate::layout::element::elements;
use crate::layout::header::{CollectionId, Header};
use crate::layout::kind::Kind;
use crate::layout::pages::{PageKind, PageNumber};
use crate::layout::value::Type;
use crate::store::StepOutcome;

const RECORD_HEADER_BYTES: usize = 6;
const NODE_BYTES: usize = 4;
/// A step of the reclaimer ends when its draft has reached one of these.
const STEP_PAGES: usize = 128;
const STEP_BYTES: usize = 64 << 10;
/// A command frees this many detached leaves for each node that it allocates.
const FREED_PER_ALLOCATION: usize = 2;

pub(crate) async fn free_some(
    db: &mut Db<'_>,
    id: CollectionId,
    patience: Duration,
) -> Result<StepOutcome> {
    let store = db.store;
    let Some(key) = orphan::owner(db, id).await? else { return Ok(StepOutcome::Done) };
    let mut deadline = store.env().timer.sleep(patience);
    let Some(_locked) = before(deadline.as_mut(), orphan::lock_heads(store, &key)).await else {
        return Ok(StepOutcome::Postponed);
    };
    if store.reservations().cover(&key) {
        return Ok(StepOutcome::Postponed);
    }
    let look =
        |keyspace, head: Parts<'_>| Some((keyspace, Kind::split(head.span(Header::SPAN)?)?.0));
    let Some((keyspace, kind)) = orphan::find_head(db, id, &key, look).await? else {
        return Ok(StepOutcome::Done);
    };
    let mut collection = Collection::new(db.at(keyspace).without_touching(), &key, kind);
    collection.read_head().await?;
    if collection.draft.header.id != id {
        // The head has just expired.
        return Ok(StepOutcome::Done);
    }
    if !collection.has_detached() {
        if collection.is_worth_compacting() {
            collection.compact().await?;
            collection.commit_unseen().await?;
        }
        return Ok(StepOutcome::Done);
    }
    while collection.has_detached() {
        collection.free_detached_leaf().await?;
        let draft = &collection.draft;
        if draft.page_count() >= STEP_PAGES || draft.held_bytes() >= STEP_BYTES {
            break;
        }
        store.pause().await;
    }
    collection.fit_into_batch().await?;
    collection.commit_unseen().await?;
    if collection.has_detached() || collection.is_worth_compacting() {
        collection.announce_detached();
    }
    Ok(StepOutcome::Done)
}

impl Collection<'_> {
    /// Whether subtrees wait to be freed.
    #[inline]
    pub(crate) fn has_detached(&self) -> bool {
        self.draft.header.detached != 0
    }

    /// Records subtrees of one height that a tree no longer has.
    pub(super) async fn push_detached(
        &mut self,
        tree: Tree,
        height: u8,
        nodes: &[u32],
    ) -> Result<()> {
        let record = encode_record(self.draft.header.detached, tree, height, nodes);
        self.draft.header.detached = self.allocate(&record).await? + 1;
        // The removal itself owes no work.
        self.draft.allocations -= 1;
        self.has_detached_now = true;
        Ok(())
    }

    /// Does this command's share of the freeing, before its commit.
    pub(super) fn settle_detached(&mut self) -> Boxed<'_, ()> {
        Box::pin(async move {
            if self.kind == Type::SortedSet && scored::len(self) == 0 {
                // The table has only members of detached leaves, which must not keep the key.
                self.draft.header.sections = Default::default();
                return Ok(());
            }
            for done in 0..self.draft.allocations * FREED_PER_ALLOCATION {
                if !self.has_detached() {
                    break;
                }
                self.free_detached_leaf().await?;
                self.pace(done).await;
            }
            Ok(())
        })
    }

    /// Adds the collection to the backlog. The claim of its key holds the reclaimer off until the
    /// commit.
    pub(super) fn announce_detached(&mut self) {
        let id = self.draft.header.id;
        match self.db.base {
            // An optimistic transaction has no claim. It has the head checked after its commit.
            Some(_) => self.db.suspect(Some(id)),
            None => self.db.store.backlog().add(id),
        }
    }

    /// Frees one leaf. Inner nodes on the way to it become records.
    pub(super) async fn free_detached_leaf(&mut self) -> Result<()> {
        while let Some(top) = self.draft.header.detached.checked_sub(1) {
            self.draft.trim();
            let place = self.load(PageNumber(PageKind::Node, top)).await?;
            let (tree, height, node) = self.pop_subtree(top, place)?;
            let page = PageNumber(PageKind::Node, node);
            let Some(height) = height.checked_sub(1) else {
                return self.free_leaf(tree, page).await;
            };
            let place = self.load(page).await?;
            let nodes = tree::children(self.draft.bytes(place)).ok_or_else(|| self.damaged())?;
            let record = encode_record(self.draft.header.detached, tree, height, &nodes);
            self.draft.set_page(page, &record, Change::Replaced);
            self.draft.header.detached = node + 1;
        }
        Ok(())
    }

    /// Takes a subtree from the top record, which is freed with its last one. Returns the subtree's
    /// tree, height and root.
    fn pop_subtree(&mut self, top: u32, place: Place) -> Result<(Tree, u8, u32)> {
        let record = self.draft.bytes(place);
        let Some((&[ref below @ .., section, height], nodes)) =
            record.split_first_chunk::<RECORD_HEADER_BYTES>()
        else {
            return Err(self.damaged());
        };
        let tree = Tree(section.into());
        let node = nodes.last_chunk().filter(|_| tree.0 < self.draft.header.sections.len());
        let node = u32::from_le_bytes(*node.ok_or_else(|| self.damaged())?);
        if nodes.len() == NODE_BYTES {
            self.draft.header.detached = u32::from_le_bytes(*below);
            self.free(top);
        } else {
            let len = record.len();
            self.draft.splice(place, len - NODE_BYTES..len, &[]);
        }
        Ok((tree, height, node))
    }

    async fn free_leaf(&mut self, tree: Tree, page: PageNumber) -> Result<()> {
        let len = if self.kind == Type::SortedSet {
            let place = self.load(page).await?;
            let leaf = self.draft.bytes(place).to_vec();
            for (_, element) in elements(&leaf) {
                scored::forget(self, element).await?;
            }
            leaf.len()
        } else {
            self.page_len(page).await?
        };
        let weight = &mut self.draft.header.sections[tree.0].weight;
        *weight = weight.saturating_sub(len);
        self.free(page.1);
        Ok(())
    }
}

fn encode_record(below: u32, tree: Tree, height: u8, nodes: &[u32]) -> Vec<u8> {
    let mut record = below.to_le_bytes().to_vec();
    record.extend([tree.0 as u8, height]);
    record.extend(nodes.iter().flat_map(|node| node.to_le_bytes()));
    record
}
