//! Counts, lookups and listings. Every id that they give out is below its limit.

use std::ops::ControlFlow;

use ferrokit_cypher::graph::{Cursor, Entity, Hop, Host, Side};
use ferrokit_cypher::schema::{EntityKind, NameKind};
use ferrokit_cypher::value::{Edge, EdgeId, NodeId, Token};
use ferrokit_cypher::{Graph, Result};

use super::{StoredGraph, kind_and_id};
use crate::run::damaged;
use crate::storage::format::keys::{Family, Key};
use crate::storage::format::record;
use crate::storage::label_kind;
use crate::storage::records::EDGES_PER_BLOCK;

pub(super) fn edges_of_block(block: u32) -> impl Iterator<Item = EdgeId> {
    (0..EDGES_PER_BLOCK).map(move |at| EdgeId(block.wrapping_mul(EDGES_PER_BLOCK) + at))
}

impl StoredGraph<'_, '_> {
    pub(super) fn count_of(&mut self, kind: EntityKind, label: Option<Token>) -> Result<u32> {
        let counts = &self.state.counts[kind as usize];
        let Some(label) = label else { return Ok(counts.total) };
        if let Some(count) = counts.by_token.get(label.0 as usize) {
            return Ok(*count);
        }
        let bytes = self
            .further_counts
            .get(&mut self.entries, Key::new(Family::Count, kind).at(label.0))?;
        Ok(bytes.try_into().map_or(0, u32::from_le_bytes))
    }

    #[inline]
    pub(super) fn is_deleted(&self, entity: Entity) -> bool {
        let (kind, id) = kind_and_id(entity);
        self.kinds[kind as usize].deleted.contains(id)
    }

    #[inline]
    pub(super) fn record(&mut self, entity: Entity) -> Result<&[u8]> {
        let (kind, id) = kind_and_id(entity);
        self.kinds[kind as usize].records.get(&mut self.entries, id)
    }

    /// The labels of a node, or the type of an edge.
    pub(super) fn labels_of(&mut self, entity: Entity) -> Result<Vec<Token>> {
        let kind = kind_and_id(entity).0;
        let labels = record::labels(kind, self.record(entity)?).ok_or_else(damaged)?;
        let are_known = labels.iter().all(|label| self.schema.has_token(label_kind(kind), *label));
        if are_known { Ok(labels) } else { Err(damaged()) }
    }

    /// Also one that this query has deleted.
    #[inline]
    pub(super) fn recorded_edge(&mut self, id: EdgeId) -> Result<Option<Edge>> {
        let record = self.record(Entity::Edge(id))?;
        if record.is_empty() {
            return Ok(None);
        }
        let edge = record::edge(id, record).ok_or_else(damaged)?;
        self.check_edges(&[edge])?;
        Ok(Some(edge))
    }

    #[inline]
    pub(super) fn check_edges(&self, edges: &[Edge]) -> Result<()> {
        let node_limit = self.id_limit(EntityKind::Node);
        let edge_limit = self.id_limit(EntityKind::Edge);
        let type_limit = self.schema.names(NameKind::Type).len() as u32;
        let is_sound = |it: &Edge| {
            it.source.max(it.target).0 < node_limit
                && it.id.0 < edge_limit
                && it.kind.0 < type_limit
        };
        if edges.iter().all(is_sound) { Ok(()) } else { Err(damaged()) }
    }

    /// Visits the nodes with a label, the edges of a type, or all of either.
    pub(super) fn for_each(
        &mut self,
        kind: EntityKind,
        label: Option<Token>,
        visit: &mut dyn FnMut(&mut Self, Entity) -> Result<()>,
    ) -> Result<()> {
        self.for_each_from(kind, label, 0, &mut |graph, entity| {
            visit(graph, entity).map(ControlFlow::Continue)
        })
    }

    /// Like [`for_each`](Self::for_each), in ascending order from an id on.
    pub(super) fn for_each_from(
        &mut self,
        kind: EntityKind,
        label: Option<Token>,
        first: u32,
        visit: &mut dyn FnMut(&mut Self, Entity) -> Result<ControlFlow<()>>,
    ) -> Result<()> {
        let member = match kind {
            EntityKind::Node => first,
            EntityKind::Edge => first / EDGES_PER_BLOCK,
        };
        let mut cursor = Cursor { position: member.into(), ..Cursor::default() };
        let mut nodes = Vec::new();
        let mut edges = Vec::new();
        while !cursor.is_done {
            match kind {
                EntityKind::Node => self.scan_nodes(label, &mut cursor, &mut nodes)?,
                EntityKind::Edge => self.scan_edges(label, &mut cursor, &mut edges)?,
            }
            self.work(nodes.len() + edges.len())?;
            let listed_nodes = nodes.drain(..).map(Entity::Node);
            let listed_edges = edges.drain(..).map(|edge| Entity::Edge(edge.id));
            for entity in listed_nodes.chain(listed_edges) {
                if kind_and_id(entity).1 >= first && visit(self, entity)?.is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Visits all edges of a node. A loop comes twice, unless the first visit deletes it.
    pub(super) fn for_each_edge_of(
        &mut self,
        node: NodeId,
        visit: &mut dyn FnMut(&mut Self, Side, Edge) -> Result<()>,
    ) -> Result<()> {
        let mut edges = Vec::new();
        for side in [Side::Outgoing, Side::Incoming] {
            let mut cursor = Cursor::default();
            while !cursor.is_done {
                self.expand(
                    Hop { node, side, kind: None, neighbour: None },
                    &mut cursor,
                    &mut edges,
                )?;
                self.work(edges.len())?;
                edges.drain(..).try_for_each(|edge| visit(self, side, edge))?;
            }
        }
        Ok(())
    }
}
