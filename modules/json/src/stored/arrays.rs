//! A long array is a B+ tree that counts the elements below each link. So an insertion anywhere
//! changes one node of each level, and renumbers nothing.
//!
//! ```text
//! value = LONG_ARRAY sized(height (1) link*)
//! entry = id -> link* | value*            a node of height 0 is a leaf
//! link  = id (6) len (4)
//! ```
//!
//! The links or values of a node are its *items*. A short array is a root of height 0.

use std::ops::Range;

use bytes::Bytes;
use ferrokit_module::Result;
use ferrokit_module::types::ValueReader;

use super::entries::{Id, PART_BYTES, Part};
use super::whole::Recursive;
use super::{Editor, INLINE_BYTES_MAX};
use crate::pacer::Pacer;
use crate::refusals::DAMAGED;
use crate::value::packed::{self, HEADER_BYTES_MAX, Values, tag};

/// Only a leaf of one element is longer. A node fits into a page of the value's tree.
const NODE_BYTES_MAX: usize = 2000;
/// New nodes have some room, so that the first element that grows does not split them.
const NEW_NODE_BYTES: usize = NODE_BYTES_MAX * 9 / 10;
/// A shorter node is merged with a neighbour.
const NODE_BYTES_MIN: usize = NODE_BYTES_MAX / 4;
/// The root lies in the array's parent, which should stay short.
const ROOT_LINKS_MAX: usize = 32;

/// Returns the height and the items of an array's root.
fn root_of(array: &[u8]) -> (u8, &[u8]) {
    let contents = packed::contents(array);
    match contents.split_first() {
        Some((height, links)) if packed::tag_of(array) == tag::LONG_ARRAY => (*height, links),
        _ => (0, contents),
    }
}

fn links(items: &[u8]) -> impl Iterator<Item = Part> {
    items.as_chunks().0.iter().map(Part::decode)
}

fn count(height: u8, items: &[u8]) -> usize {
    if height == 0 { Values(items).count() } else { links(items).map(|link| link.len).sum() }
}

pub(crate) fn len(array: &[u8]) -> usize {
    let (height, items) = root_of(array);
    count(height, items)
}

/// Returns where the elements with these indexes lie in a leaf.
fn bytes_of(leaf: &[u8], indexes: &Range<usize>) -> Range<usize> {
    let start = packed::len_of_first(indexes.start, leaf);
    start..start + packed::len_of_first(indexes.len(), &leaf[start..])
}

/// Returns the part of a range that lies below a link, counted from the link's `first` element.
fn below(link: Part, first: usize, indexes: &Range<usize>) -> Range<usize> {
    let local = |index: usize| index.saturating_sub(first).min(link.len);
    local(indexes.start)..local(indexes.end)
}

async fn read_node(reader: &mut ValueReader<'_>, id: Id) -> Result<Vec<u8>> {
    Box::pin(reader.tree_get(&id.0)).await?.map(<[u8]>::to_vec).ok_or(DAMAGED)
}

/// Reads a range of an array, one leaf at a time.
pub(crate) struct Leaves {
    /// The wanted elements of a short array.
    inline: Option<Bytes>,
    /// The nodes that are left, each with its height and its wanted elements. The next one is last.
    nodes: Vec<(Id, u8, Range<usize>)>,
}

impl Leaves {
    pub(crate) fn new(array: &[u8], indexes: Range<usize>) -> Self {
        let mut leaves = Self { inline: None, nodes: Vec::new() };
        match root_of(array) {
            (0, items) => leaves.inline = Some(items[bytes_of(items, &indexes)].to_vec().into()),
            (height, items) => leaves.push_children(height, items, &indexes),
        }
        leaves
    }

    /// Returns the next stored values, packed one after the other.
    pub(crate) async fn next(&mut self, reader: &mut ValueReader<'_>) -> Result<Option<Bytes>> {
        while let Some((id, height, indexes)) = self.nodes.pop() {
            let items = read_node(reader, id).await?;
            if height == 0 {
                let wanted = bytes_of(&items, &indexes);
                return Ok(Some(Bytes::from(items).slice(wanted)));
            }
            self.push_children(height, &items, &indexes);
        }
        Ok(self.inline.take())
    }

    fn push_children(&mut self, height: u8, items: &[u8], indexes: &Range<usize>) {
        let start = self.nodes.len();
        let mut first = 0;
        for link in links(items) {
            let wanted = below(link, first, indexes);
            if !wanted.is_empty() {
                self.nodes.push((link.id, height - 1, wanted));
            }
            first += link.len;
        }
        self.nodes[start..].reverse();
    }
}

/// Returns the stored value of an element that the array has.
pub(crate) async fn element(
    reader: &mut ValueReader<'_>,
    array: &[u8],
    index: usize,
) -> Result<Bytes> {
    Leaves::new(array, index..index + 1).next(reader).await?.ok_or(DAMAGED)
}

/// Neighbouring nodes that are taken apart, to be cut anew.
#[derive(Default)]
struct Pool {
    items: Vec<u8>,
    /// The id and the length of each entry, in their order.
    entries: Vec<(Id, usize)>,
}

impl Editor<'_, '_> {
    /// Returns the array in which packed stored values replace a range of elements.
    pub(crate) async fn splice(
        &mut self,
        array: &[u8],
        indexes: Range<usize>,
        inserted: &[u8],
    ) -> Result<Vec<u8>> {
        let (height, items) = root_of(array);
        let items = self.splice_items(height, items, indexes, inserted).await?;
        self.make_array(height, items).await
    }

    /// Returns the array without a range of elements, and frees those.
    pub(crate) async fn remove_elements(
        &mut self,
        array: &[u8],
        indexes: Range<usize>,
    ) -> Result<Vec<u8>> {
        if indexes.is_empty() {
            return Ok(array.to_vec());
        }
        let mut leaves = Leaves::new(array, indexes.clone());
        let mut pacer = Pacer::default();
        while let Some(leaf) = leaves.next(self.reader()).await? {
            for element in Values(&leaf) {
                self.free(element).await?;
            }
            pacer.spend(leaf.len()).await;
        }
        self.splice(array, indexes, &[]).await
    }

    /// Returns the new items of a node. They may be too many or too few for it.
    fn splice_items<'a>(
        &'a mut self,
        height: u8,
        items: &'a [u8],
        indexes: Range<usize>,
        mut inserted: &'a [u8],
    ) -> Recursive<'a, Vec<u8>> {
        Box::pin(async move {
            if height == 0 {
                let removed = bytes_of(items, &indexes);
                return Ok([&items[..removed.start], inserted, &items[removed.end..]].concat());
            }
            let links: Vec<Part> = links(items).collect();
            let (mut changed, mut first) = changed_links(&links, &indexes);
            let mut pool = Pool::default();
            for link in &links[changed.clone()] {
                let node = read_node(self.reader(), link.id).await?;
                let local = below(*link, first, &indexes);
                let inserted = std::mem::take(&mut inserted);
                pool.items.extend(self.splice_items(height - 1, &node, local, inserted).await?);
                pool.entries.push((link.id, node.len()));
                first += link.len;
            }
            if (1..NODE_BYTES_MIN).contains(&pool.items.len()) {
                self.add_neighbour(&mut pool, &links, &mut changed).await?;
            }
            let new_links = self.write_nodes(height - 1, pool).await?;
            let before = &items[..changed.start * PART_BYTES];
            Ok([before, &new_links, &items[changed.end * PART_BYTES..]].concat())
        })
    }

    async fn add_neighbour(
        &mut self,
        pool: &mut Pool,
        links: &[Part],
        pooled: &mut Range<usize>,
    ) -> Result<()> {
        if let Some(next) = links.get(pooled.end) {
            let node = read_node(self.reader(), next.id).await?;
            pool.entries.push((next.id, node.len()));
            pool.items.extend(node);
            pooled.end += 1;
        } else if let Some(previous) = links[..pooled.start].last() {
            let node = read_node(self.reader(), previous.id).await?;
            pool.entries.insert(0, (previous.id, node.len()));
            pool.items.splice(..0, node);
            pooled.start -= 1;
        }
        Ok(())
    }

    /// Cuts items into nodes of about equal length, and returns the links to them.
    async fn write_nodes(&mut self, height: u8, pool: Pool) -> Result<Vec<u8>> {
        let mut old_entries = pool.entries.into_iter();
        let mut rest = &pool.items[..];
        let mut links = Vec::new();
        while !rest.is_empty() {
            let (node, after) = rest.split_at(first_node_len(height, rest)?);
            let old = old_entries.next();
            let id = old.map_or_else(|| self.new_id(), |(id, _)| id);
            self.put_entry(&id.0, old.map(|(_, len)| len), node).await?;
            links.extend_from_slice(&Part { id, len: count(height, node) }.encode());
            rest = after;
        }
        for (id, len) in old_entries {
            self.remove_entry(&id.0, len).await?;
        }
        Ok(links)
    }

    /// Returns the array whose root has these items. It gains or loses levels as they require.
    pub(super) async fn make_array(
        &mut self,
        mut height: u8,
        mut items: Vec<u8>,
    ) -> Result<Vec<u8>> {
        while height > 0 && items.len() <= PART_BYTES {
            let Some(only) = links(&items).next() else { return Ok(vec![tag::ARRAY, 0]) };
            let node = read_node(self.reader(), only.id).await?;
            if node.len() > root_bytes_max(height - 1) {
                break;
            }
            self.remove_entry(&only.id.0, node.len()).await?;
            items = node;
            height -= 1;
        }
        while items.len() > root_bytes_max(height) {
            items = self.write_nodes(height, Pool { items, entries: Vec::new() }).await?;
            height += 1;
        }
        Ok(match height {
            0 => packed::assemble(tag::ARRAY, &[&items]),
            _ => packed::assemble(tag::LONG_ARRAY, &[&[height], &items]),
        })
    }
}

fn root_bytes_max(height: u8) -> usize {
    if height == 0 { INLINE_BYTES_MAX - HEADER_BYTES_MAX } else { ROOT_LINKS_MAX * PART_BYTES }
}

/// Returns the links that a splice changes, and the index of the first element below them. An
/// insertion behind the last element belongs to the last link.
fn changed_links(links: &[Part], indexes: &Range<usize>) -> (Range<usize>, usize) {
    let mut start = 0;
    let mut first = 0;
    while start + 1 < links.len() && first + links[start].len <= indexes.start {
        first += links[start].len;
        start += 1;
    }
    let mut end = start;
    let mut passed = first;
    while end < links.len() && (end == start || passed < indexes.end) {
        passed += links[end].len;
        end += 1;
    }
    (start..end, first)
}

/// Returns how many bytes of these items go into the next node: at least one item.
fn first_node_len(height: u8, items: &[u8]) -> Result<usize> {
    if items.len() <= NODE_BYTES_MAX {
        return Ok(items.len());
    }
    let even_share = items.len().div_ceil(items.len().div_ceil(NEW_NODE_BYTES));
    if height > 0 {
        return Ok(even_share.next_multiple_of(PART_BYTES));
    }
    let mut len = 0;
    for element in Values(items) {
        if len >= even_share || len > 0 && len + element.len() > NODE_BYTES_MAX {
            break;
        }
        len += element.len();
    }
    if len > 0 { Ok(len) } else { Err(DAMAGED) }
}
