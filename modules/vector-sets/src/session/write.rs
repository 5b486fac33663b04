//! The changes of a [`Session`], and their commit.

use std::ops::ControlFlow;

use ferrokit_module::types::{ValueReader, ValueWriter};
use ferrokit_module::{End, Result};
use ferrokit_vectors::graph::{self, ChangedList, Entry, Linking, Walk};

use super::{Session, View};
use crate::refusals::{self, damaged};
use crate::stored::{Attributes, Links, NONE, Node, Point, Record, Version, journal, node_in};

/// A new node chooses among this many of the nearest that its walk has found, or twice its degree.
const MAX_CANDIDATES: usize = 512;

impl Session<'_> {
    /// Takes a free node, or a new one.
    pub(crate) async fn allocate(&mut self, value: &mut ValueWriter<'_>) -> Result<u32> {
        let header = &mut self.header;
        if header.first_free != NONE {
            let node = header.first_free;
            header.first_free = node_in(Record::Free.get(value, node).await?)?;
            value.table_remove(&Record::Free.key(node)).await?;
            return Ok(node);
        }
        if header.node_limit == NONE {
            return Err(refusals::SET_IS_FULL);
        }
        header.node_limit += 1;
        Ok(header.node_limit - 1)
    }

    /// Frees a node that is unlinked, and has no attributes.
    pub(crate) async fn free(&mut self, value: &mut ValueWriter<'_>, node: u32) -> Result<()> {
        value.table_remove(&Record::Point.key(node)).await?;
        value.table_remove(&Record::Links.key(node)).await?;
        let next = std::mem::replace(&mut self.header.first_free, node);
        value.table_put(&Record::Free.key(node), &next.to_le_bytes()).await.map(drop)
    }

    /// Stores a point in a node that is not in the graph, and links it.
    pub(crate) async fn link(
        &mut self,
        value: &mut ValueWriter<'_>,
        node: u32,
        point: Point,
        attributes: Attributes,
        width: usize,
    ) -> Result<()> {
        let shape = self.header.shape();
        let level = shape.level_for(self.header.added);
        let mut candidates = Vec::new();
        if let Some(entry) = self.header.entry {
            let mut walk = Walk::for_node(point.vector.clone(), level, entry, width);
            self.walk(value, &mut walk).await?;
            candidates = walk.candidates();
            candidates.iter_mut().for_each(|it| it.truncate(MAX_CANDIDATES.max(shape.capacity(0))));
        }
        let vector = &point.vector;
        let link = |view: &View<'_>| graph::link(view, shape, node, vector, level, &candidates);
        let Linking { level, changes } = self.look(value, link).await?;
        value.table_put(&Record::Point.key(node), &point.encode()).await?;
        let links = Links { lists: vec![Vec::new(); level + 1], attributes };
        self.own.insert(node, Some(Node { vector: point.vector, name: point.name, links }));
        self.changed.insert(node);
        self.header.added = self.header.added.wrapping_add(1);
        if self.header.entry.is_none_or(|entry| level > entry.level) {
            self.header.entry = Some(Entry { node, level });
        }
        self.apply(value, changes).await
    }

    /// Takes a node out of the graph, and returns its attributes. Its records stay.
    pub(crate) async fn unlink(
        &mut self,
        value: &mut ValueReader<'_>,
        node: u32,
    ) -> Result<Attributes> {
        let shape = self.header.shape();
        let changes = self.look(value, |view| graph::unlink(view, shape, node)).await?;
        if let Some(entry) = self.header.entry.filter(|entry| entry.node == node) {
            self.header.entry = match self.look(value, |view| graph::successor(view, entry)).await?
            {
                None => self.any_other(value, node).await?,
                successor => successor,
            };
        }
        self.apply(value, changes).await?;
        let attributes = self.change(value, node).await?.links.attributes.clone();
        self.own.insert(node, None);
        Ok(attributes)
    }

    /// Replaces the attributes of a node. Empty ones are none.
    pub(crate) async fn set_attributes(
        &mut self,
        value: &mut ValueWriter<'_>,
        node: u32,
        text: &[u8],
    ) -> Result<()> {
        let new = Attributes::of(text);
        let is_long = new == Attributes::Long;
        let old = std::mem::replace(&mut self.change(value, node).await?.links.attributes, new);
        let others = self.header.attributed.saturating_sub(u32::from(old.exist()));
        self.header.attributed = others + u32::from(!text.is_empty());
        if is_long {
            value.table_put(&Record::Attributes.key(node), text).await?;
        } else if old == Attributes::Long {
            value.table_remove(&Record::Attributes.key(node)).await?;
        }
        Ok(())
    }

    /// Stores the changes as a new version, and gives them to the cache.
    pub(crate) async fn commit(
        mut self,
        mut value: ValueWriter<'_>,
        event: &'static str,
    ) -> Result<()> {
        self.release();
        let mut changed = Vec::with_capacity(self.changed.len());
        let mut bytes = 0;
        for &number in &self.changed {
            let node = self.own.remove(&number).flatten();
            if let Some(node) = &node {
                bytes += node.bytes();
                value
                    .table_put(&Record::Links.key(number), &node.links.encode(&self.header))
                    .await?;
            }
            changed.push((number, node));
        }
        let before = self.header.version;
        self.header.version = Version { number: before.number + 1, stamp: value.random() };
        journal::append(&mut value, before, self.changed.iter().copied()).await?;
        value.set_state(&self.header.encode());
        value.commit(event).await?;
        self.cache.write().advance(before, self.header.version, changed);
        self.caches.make_room(bytes);
        Ok(())
    }

    async fn apply(
        &mut self,
        value: &mut ValueReader<'_>,
        changes: Vec<ChangedList>,
    ) -> Result<()> {
        for change in changes {
            let lists = &mut self.change(value, change.node).await?.links.lists;
            *lists.get_mut(change.level).ok_or_else(damaged)? = change.links;
        }
        Ok(())
    }

    /// The session's own copy of a node, which the commit will store.
    async fn change(&mut self, value: &mut ValueReader<'_>, node: u32) -> Result<&mut Node> {
        if let Some(copy) = self.look(value, |view| view.copy_of_cached(node)).await? {
            self.own.insert(node, Some(copy));
        }
        self.changed.insert(node);
        self.own.get_mut(&node).and_then(Option::as_mut).ok_or_else(damaged)
    }

    /// An entry for a graph whose entry has no links.
    async fn any_other(&mut self, value: &mut ValueReader<'_>, node: u32) -> Result<Option<Entry>> {
        let mut first = Vec::new();
        let mut keep = |_: &[u8], number: &[u8]| {
            first.extend(node_in(number).ok());
            ControlFlow::Continue(())
        };
        value.tree_visit(0..2, End::Front, &mut keep).await?;
        let Some(other) = first.into_iter().find(|&other| other != node) else { return Ok(None) };
        let level = self.change(value, other).await?.links.lists.len() - 1;
        Ok(Some(Entry { node: other, level }))
    }
}
