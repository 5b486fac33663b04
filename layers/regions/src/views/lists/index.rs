//! [`Index`]: the positions of a list's elements, as a B+ tree that counts them.
//!
//! ```text
//! root = format (1) generation last_number node      no part; the numbers are LEB128
//! ```
//!
//! The part of any other node is the generation (8, little-endian) and its number (LEB128). The
//! *generation* is random. So a new root disowns all older nodes, and the sweep deletes them.

use ferrokit_engine::WriteBatch;
use ferrokit_primitives::leb128;
use ferrokit_redis::{Result, Store};
use futures_util::future::BoxFuture;

use super::node::{Node, Span};
use super::position::Position;
use crate::crdt::Bytes;
use crate::views::side::Side;

const FORMAT: u8 = 0;

/// The index of a locked key. Its changes stay in memory until it is saved.
pub(in crate::views) struct Index {
    root: Node,
    nodes: Nodes,
}

/// The stored nodes below a root.
struct Nodes {
    side: Side,
    /// 0 until the first of them is made.
    generation: u64,
    last_number: u64,
    freed: Vec<u64>,
}

enum Edit {
    Insert(Position),
    Remove,
}

impl Index {
    /// An index that replaces the stored one.
    pub(super) fn empty(side: Side) -> Self {
        let nodes = Nodes { side, generation: 0, last_number: 0, freed: Vec::new() };
        Self { root: Node { is_changed: true, ..Node::default() }, nodes }
    }

    /// The index of a list that has none stored.
    pub(super) fn implicit(side: Side, len: usize) -> Self {
        let spans = Vec::from_iter((len > 0).then(|| Span::run(Position::implicit(), len)));
        Self { root: Node { spans, ..Node::default() }, ..Self::empty(side) }
    }

    pub(in crate::views) async fn read(store: &Store, side: &Side) -> Result<Option<Self>> {
        let decode = |stored: &[u8]| {
            let mut rest = stored.strip_prefix(&[FORMAT])?;
            let mut index = Self::empty(side.clone());
            index.nodes.generation = leb128::take(&mut rest)?;
            index.nodes.last_number = leb128::take(&mut rest).filter(|it| *it < 1 << 48)?;
            index.root = Node::decode(rest)?;
            Some(index)
        };
        side.read(store, &[], &decode).await
    }

    /// Whether a side entry of the key belongs to this index.
    pub(in crate::views) fn has_part(&self, part: &[u8]) -> bool {
        part.is_empty() || part.starts_with(&self.nodes.generation.to_le_bytes())
    }

    pub(super) fn len(&self) -> usize {
        self.root.count()
    }

    /// Returns the position with a rank that the list has.
    pub(super) async fn at(&mut self, store: &Store, mut rank: usize) -> Result<Position> {
        let mut node = &mut self.root;
        loop {
            let (index, within) = node.locate(rank);
            let span = node.spans.get(index).filter(|span| within < span.count);
            let span = span.ok_or_else(|| self.nodes.side.damaged())?;
            if node.height == 0 || within == 0 {
                return Ok(span.first.plus(within));
            }
            node = self.nodes.child(store, node, index).await?;
            rank = within;
        }
    }

    /// Returns how many positions are lower, and whether the list has this one.
    pub(super) async fn rank(
        &mut self,
        store: &Store,
        position: &Position,
    ) -> Result<(usize, bool)> {
        store.pause().await;
        let mut node = &mut self.root;
        let mut rank = 0;
        while let Some(index) =
            node.spans.partition_point(|it| it.first <= *position).checked_sub(1)
        {
            rank += node.spans[..index].iter().map(|span| span.count).sum::<usize>();
            if node.height == 0 {
                let (within, is_found) = node.spans[index].rank_in_run(position);
                return Ok((rank + within, is_found));
            }
            node = self.nodes.child(store, node, index).await?;
        }
        Ok((rank, false))
    }

    /// Inserts a position, which must belong at this rank.
    pub(super) async fn insert(
        &mut self,
        store: &Store,
        rank: usize,
        position: Position,
    ) -> Result<()> {
        self.edit(store, rank, Edit::Insert(position)).await
    }

    pub(super) async fn remove(&mut self, store: &Store, rank: usize) -> Result<Position> {
        let position = self.at(store, rank).await?;
        self.edit(store, rank, Edit::Remove).await?;
        Ok(position)
    }

    pub(super) fn clear(&mut self) {
        *self = Self::empty(self.nodes.side.clone());
    }

    pub(super) fn save(&mut self, batch: &mut WriteBatch) {
        if !std::mem::take(&mut self.root.is_changed) {
            return;
        }
        for number in std::mem::take(&mut self.nodes.freed) {
            self.nodes.side.delete(batch, &self.nodes.part(number));
        }
        if self.root.spans.is_empty() {
            return self.nodes.side.delete(batch, &[]);
        }
        let mut buffer = Vec::with_capacity(512);
        buffer.push(FORMAT);
        leb128::push(&mut buffer, self.nodes.generation);
        leb128::push(&mut buffer, self.nodes.last_number);
        self.root.encode(&mut buffer);
        self.nodes.side.put(batch, &[], &buffer);
        self.nodes.save_below(&mut self.root, batch, &mut buffer);
    }

    async fn edit(&mut self, store: &Store, rank: usize, edit: Edit) -> Result<()> {
        self.nodes.edit(store, &mut self.root, rank, edit).await?;
        if self.root.spans.len() > self.root.spans_max() {
            let root = Node { height: self.root.height + 1, spans: Vec::new(), is_changed: true };
            let child = std::mem::replace(&mut self.root, root);
            let number = self.nodes.allocate(store);
            self.nodes.attach(store, &mut self.root, 0, (number, child));
        } else if self.root.height > 0 && self.root.spans.len() == 1 {
            let (number, child) = self.nodes.detach(store, &mut self.root, 0).await?;
            self.nodes.freed.push(number);
            self.root = Node { is_changed: true, ..child };
        }
        store.pause().await;
        Ok(())
    }
}

impl Nodes {
    fn part(&self, number: u64) -> Bytes {
        let mut part = Bytes::from_slice(&self.generation.to_le_bytes());
        leb128::encode(number, |byte| part.push(byte));
        part
    }

    fn allocate(&mut self, store: &Store) -> u64 {
        if self.generation == 0 {
            self.generation = store.env().random.next_u64().max(1);
        }
        self.last_number += 1;
        self.last_number
    }

    async fn child<'n>(
        &self,
        store: &Store,
        parent: &'n mut Node,
        index: usize,
    ) -> Result<&'n mut Node> {
        let span = parent.spans.get_mut(index).filter(|span| span.number <= self.last_number);
        let span = span.ok_or_else(|| self.side.damaged())?;
        if span.child.is_none() {
            let child = self.side.read(store, &self.part(span.number), &Node::decode).await?;
            let fits = |it: &Node| it.height + 1 == parent.height && it.count() == span.count;
            span.child = child.filter(fits).map(Box::new);
        }
        span.child.as_deref_mut().ok_or_else(|| self.side.damaged())
    }

    /// The node may have too many or too few spans afterwards.
    fn edit<'a>(
        &'a mut self,
        store: &'a Store,
        node: &'a mut Node,
        rank: usize,
        edit: Edit,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            node.is_changed = true;
            match edit {
                _ if node.height > 0 => self.edit_child(store, node, rank, edit).await?,
                Edit::Insert(position) => node.insert_in_leaf(rank, position),
                Edit::Remove => node.remove_in_leaf(rank),
            }
            Ok(())
        })
    }

    async fn edit_child(
        &mut self,
        store: &Store,
        parent: &mut Node,
        rank: usize,
        edit: Edit,
    ) -> Result<()> {
        let (mut index, within) = parent.locate(rank);
        let (number, mut child) = self.detach(store, parent, index).await?;
        self.edit(store, &mut child, within, edit).await?;
        if child.spans.len() < child.spans_max() / 4 {
            let at = if index == 0 { child.spans.len() } else { 0 };
            index = index.saturating_sub(1);
            let (freed, neighbour) = self.detach(store, parent, index).await?;
            self.freed.push(freed);
            child.spans.splice(at..at, neighbour.spans);
        }
        self.attach(store, parent, index, (number, child));
        Ok(())
    }

    /// Takes a child out of its parent, with its number.
    async fn detach(&self, store: &Store, parent: &mut Node, index: usize) -> Result<(u64, Node)> {
        let child = std::mem::take(self.child(store, parent, index).await?);
        Ok((parent.spans.remove(index).number, child))
    }

    /// Gives a parent a changed child, in halves if it is too large.
    fn attach(
        &mut self,
        store: &Store,
        parent: &mut Node,
        index: usize,
        (number, mut child): (u64, Node),
    ) {
        if child.spans.len() > child.spans_max() {
            let half = Node { spans: child.spans.split_off(child.spans.len() / 2), ..child };
            let number = self.allocate(store);
            self.attach(store, parent, index, (number, half));
        }
        let first = child.spans[0].first.clone();
        let count = child.count();
        parent.spans.insert(index, Span { first, count, number, child: Some(Box::new(child)) });
    }

    fn save_below(&self, node: &mut Node, batch: &mut WriteBatch, buffer: &mut Vec<u8>) {
        for span in &mut node.spans {
            let Some(child) = span.child.as_deref_mut().filter(|it| it.is_changed) else {
                continue;
            };
            child.is_changed = false;
            buffer.clear();
            child.encode(buffer);
            self.side.put(batch, &self.part(span.number), buffer);
            self.save_below(child, batch, buffer);
        }
    }
}
