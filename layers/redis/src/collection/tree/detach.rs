//! The removal of whole subtrees from a [`Tree`], without a look into them.

use std::ops::Range;

use ferrokit_protocol::refusal::Result;

use super::Tree;
use super::balance::{Level, NODE_BYTES_MAX};
use super::descent::{Child, Leaf, Seek};
use crate::collection::Collection;
use crate::concurrency::Boxed;
use crate::layout::element::elements;

/// A range is removed element by element, unless it has more elements and bytes than these.
const REMOVED_ELEMENTS_MAX: usize = 16;
const REMOVED_BYTES_MAX: usize = 16 * NODE_BYTES_MAX;

impl Tree {
    /// Removes the subtrees that lie within a large range, to be [freed later][detached]. Returns
    /// the ranks that the rest of the range has then. It lies in at most two leaves.
    ///
    /// [detached]: crate::collection::detached
    #[inline]
    pub(crate) async fn detach_within(
        self,
        collection: &mut Collection<'_>,
        ranks: Range<usize>,
    ) -> Result<Range<usize>> {
        let section = self.section(collection);
        let is_large = section.shape > 0
            && ranks.len() > REMOVED_ELEMENTS_MAX
            && ranks.len().saturating_mul(section.weight / section.count.max(1))
                > REMOVED_BYTES_MAX;
        if is_large { self.detach_all(collection, ranks).await } else { Ok(ranks) }
    }

    fn detach_all<'a>(
        self,
        collection: &'a mut Collection<'_>,
        mut ranks: Range<usize>,
    ) -> Boxed<'a, Range<usize>> {
        Box::pin(async move {
            let mut next = ranks.start;
            while next < ranks.end && self.section(collection).shape > 0 {
                let mut leaf = Leaf::default();
                self.find_leaf(collection, Seek::Rank(next), &mut leaf).await?;
                if leaf.first_rank < next {
                    next = leaf.first_rank + leaf.count;
                } else if leaf.count <= ranks.end - next {
                    ranks.end -= self.detach_from(collection, &mut leaf, ranks.end - next).await?;
                } else {
                    break;
                }
            }
            Ok(ranks)
        })
    }

    /// Detaches the highest subtree that begins with a leaf, and the siblings behind it, as far as
    /// they have up to `count_max` elements. Returns the number of these.
    async fn detach_from(
        self,
        collection: &mut Collection<'_>,
        leaf: &mut Leaf,
        count_max: usize,
    ) -> Result<usize> {
        let mut first = leaf.path.pop().ok_or_else(|| collection.damaged())?;
        let mut height = 0;
        while first.range.start == 0
            && let Some(above) = leaf.path.last().filter(|link| link.child.count <= count_max)
        {
            first = above.clone();
            leaf.path.pop();
            height += 1;
        }
        let mut nodes = Vec::new();
        let mut count = 0;
        let mut len = 0;
        for (range, link) in elements(&collection.draft.bytes(first.parent)[first.range.start..]) {
            let child = Child::of(link).ok_or_else(|| collection.damaged())?;
            if count + child.count > count_max {
                break;
            }
            nodes.push(child.node);
            count += child.count;
            len = range.end;
        }
        collection.draft.splice(first.parent, first.range.start..first.range.start + len, &[]);
        leaf.count_in(collection, -count.cast_signed());
        let section = &mut collection.draft.header.sections[self.0];
        section.count = section.count.saturating_sub(count);
        collection.push_detached(self, height, &nodes).await?;
        leaf.place = first.parent;
        self.underflow(collection, leaf, Level::Inner).await?;
        Ok(count)
    }
}
