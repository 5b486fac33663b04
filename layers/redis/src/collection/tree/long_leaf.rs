//! [`LongLeaf`]: a leaf of one long element, of which a command reads only the start.
//!
//! A split leaves a long element alone in its leaf. The start has enough of its key for a
//! comparison. So searches, removals and insertions beside the element do not copy it.

use std::borrow::Cow;
use std::cmp::Ordering;

use ferrokit_protocol::refusal::Result;

use super::Tree;
use super::balance::{Level, NODE_BYTES_MAX, separator};
use super::descent::{Child, Leaf, Seek};
use crate::collection::Collection;
use crate::collection::deque::End;
use crate::collection::pages::Start;
use crate::concurrency::{Boxed, MaybeReady, or_fail};
use crate::drafts::{Change, Place};
use crate::layout::element::{Element, element_at, elements, start_of_element};

/// A leaf is read whole up to this length.
const READ_BYTES_MAX: usize = 2 * NODE_BYTES_MAX;
/// A longer element gets a page even if it is the only one, since each command copies the head.
/// A shorter one costs less to copy than a first page does.
pub(super) const ROOT_BYTES_MAX: usize = 32 << 10;

/// The start of a leaf that was not read whole.
pub(super) struct LongLeaf(Start);

impl LongLeaf {
    /// The element, whose key or value is cut off.
    pub(super) fn element(&self) -> Element<'_> {
        start_of_element(&self.0.bytes).unwrap_or(Element::new(&[], &[]))
    }

    /// Compares the element's key with the one that was sought.
    pub(super) fn compare(&self, key: &[u8]) -> Ordering {
        self.element().key.cmp(key)
    }
}

impl Leaf {
    /// A longer leaf is not read whole for a command that needs so many bytes of an element.
    #[inline]
    fn read_bytes_max(&self, needed_bytes: usize) -> usize {
        if self.count == 1 { READ_BYTES_MAX.saturating_add(needed_bytes) } else { usize::MAX }
    }

    /// Takes the last step of a descent. Returns `false` if the leaf may be long, or memory lacks it.
    #[inline]
    pub(super) fn try_load(
        &mut self,
        collection: &mut Collection<'_>,
        needed_bytes: usize,
    ) -> Result<bool> {
        let Some(page) = self.page() else { return Ok(true) };
        let place = match self.read_bytes_max(needed_bytes) {
            usize::MAX => collection.try_load(page)?,
            bytes_max => {
                let place = collection.draft.index_of(page).map(Place::Page);
                place.filter(|place| collection.draft.bytes(*place).len() <= bytes_max)
            }
        };
        self.place = place.unwrap_or(self.place);
        Ok(place.is_some())
    }
}

impl Tree {
    /// Goes to a leaf. Of a long one it reads only a start of well over `needed_bytes`, and the place
    /// is then that of the leaf's parent.
    #[inline]
    pub(super) fn descend_to_start<'a>(
        self,
        collection: &'a mut Collection<'_>,
        seek: Seek<'a>,
        needed_bytes: usize,
        leaf: &'a mut Leaf,
    ) -> MaybeReady<'a, Option<LongLeaf>> {
        if or_fail!(self.try_descend(collection, seek, needed_bytes, leaf)) {
            return MaybeReady::ok(None);
        }
        MaybeReady::Later(self.finish_descent(collection, seek, needed_bytes, leaf))
    }

    /// Continues where [`try_descend`](Self::try_descend) has stopped.
    pub(super) fn finish_descent<'a>(
        self,
        collection: &'a mut Collection<'_>,
        seek: Seek<'a>,
        needed_bytes: usize,
        leaf: &'a mut Leaf,
    ) -> Boxed<'a, Option<LongLeaf>> {
        Box::pin(async move {
            self.fetch_inner_nodes(collection, seek, leaf).await?;
            let Some(page) = leaf.page() else { return Ok(None) };
            let bytes_max = leaf.read_bytes_max(needed_bytes);
            if bytes_max != usize::MAX
                && let Some(start) = collection.load_unless_longer(page, bytes_max).await?
            {
                return Ok(Some(LongLeaf(start)));
            }
            leaf.place = collection.load(page).await?;
            Ok(None)
        })
    }

    pub(super) fn remove_long<'a>(
        self,
        collection: &'a mut Collection<'_>,
        leaf: &'a mut Leaf,
        long: &'a LongLeaf,
    ) -> Boxed<'a, ()> {
        Box::pin(async move {
            let page = leaf.path.last().ok_or_else(|| collection.damaged())?.child.page();
            let section = &mut collection.draft.header.sections[self.0];
            section.count = section.count.saturating_sub(1);
            section.weight = section.weight.saturating_sub(long.0.page_len);
            leaf.count_in(collection, -1);
            leaf.place = collection.draft.set_page(page, &[], Change::Replaced);
            self.underflow(collection, leaf, Level::Leaf).await
        })
    }

    /// Puts encoded elements into a new leaf at one side of a long one.
    pub(super) fn insert_beside<'a>(
        self,
        collection: &'a mut Collection<'_>,
        leaf: &'a mut Leaf,
        long: &'a LongLeaf,
        side: End,
        encoded: Cow<'a, [u8]>,
    ) -> Boxed<'a, ()> {
        Box::pin(async move {
            let link = leaf.path.pop().ok_or_else(|| collection.damaged())?;
            let count = elements(&encoded).count();
            let new = Child { node: collection.allocate(&[]).await?, count };
            let section = &mut collection.draft.header.sections[self.0];
            section.count += count;
            section.weight += encoded.len();
            leaf.count_in(collection, count.cast_signed());
            let mut keys = elements(&encoded).map(|(_, element)| element.key);
            let long_key = long.element().key;
            if side == End::Back {
                let least_key = just_above(long_key, keys.next().unwrap_or_default());
                let end = link.range.end;
                collection.draft.splice(link.parent, end..end, &new.encode(&least_key));
            } else {
                let old = element_at(collection.draft.bytes(link.parent), link.range.start);
                let mut links = new.encode(old.map_or(&[][..], |(_, old)| old.key));
                let least_key = separator(keys.last().unwrap_or_default(), long_key);
                links.extend_from_slice(&link.child.encode(least_key));
                collection.draft.splice(link.parent, link.range, &links);
            }
            collection.draft.move_into_page(new.page(), encoded);
            self.split_upwards(collection, leaf, link.parent, Level::Inner).await
        })
    }
}

/// Returns a short key that is above `before` and not above `key`. It is as low as its length
/// allows, so that descending keys do not each get a leaf of their own. Empty keys give an empty one.
fn just_above(before: &[u8], key: &[u8]) -> Vec<u8> {
    let shared = before.iter().zip(key).take_while(|(a, b)| a == b).count();
    let next = before.get(shared).map_or(0, |byte| byte.saturating_add(1));
    key[..shared].iter().copied().chain((shared < key.len()).then_some(next)).collect()
}
