//! The stored graph as Cypher sees it. Every id that it gives out is below its limit.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_cypher::graph::{Cursor, Entity, Hop, Host, Side};
use ferrokit_cypher::schema::{
    EntityKind, IndexKind, IndexName, NameKind, RangeIndex, Seek, Signature,
};
use ferrokit_cypher::value::{Edge, EdgeId, Map, NodeId, Token};
use ferrokit_cypher::{Graph, Result, Statistics, Value};

use super::reading::edges_of_block;
use super::{LISTED_MAX, Properties, StoredGraph, kind_and_id, set_of};
use crate::run::damaged;
use crate::storage::format::index_keys;
use crate::storage::records::EDGES_PER_BLOCK;

/// A scan rarely returns to a block, so it keeps only what the processor's caches hold.
const SCANNED_BYTES_MAX: usize = 256 << 10;

impl Host for StoredGraph<'_, '_> {
    #[inline]
    fn work(&mut self, steps: usize) -> Result<()> {
        self.entries.work(steps)
    }

    fn reserve(&mut self, bytes: usize) -> Result<()> {
        self.entries.reserve(bytes)
    }

    fn release(&mut self, bytes: usize) {
        self.entries.release(bytes);
    }

    fn now_millis(&self) -> i64 {
        self.entries.now_millis()
    }

    fn elapsed(&self) -> Duration {
        self.entries.elapsed()
    }

    fn random(&mut self) -> u64 {
        self.entries.random()
    }
}

impl Graph for StoredGraph<'_, '_> {
    fn token(&self, kind: NameKind, name: &str) -> Option<Token> {
        self.schema.token(kind, name)
    }

    fn name(&self, kind: NameKind, token: Token) -> Arc<str> {
        self.schema.name(kind, token)
    }

    fn count(&mut self, entity: EntityKind, label: Option<Token>) -> Result<u64> {
        self.count_of(entity, label).map(u64::from)
    }

    fn has_index(&self, index: RangeIndex) -> bool {
        self.schema.index(IndexKind::Range, index.entity, index.label, index.key).is_some()
    }

    fn defines_index(&self, index: RangeIndex) -> bool {
        let RangeIndex { entity, label, key } = index;
        self.schema.kept_indexes().any(|it| it.is(IndexKind::Range, entity, label, key))
    }

    fn matches_per_value(&mut self, index: RangeIndex) -> Result<f64> {
        self.estimate_matches(self.number_of(index)?)
    }

    fn exists(&mut self, entity: Entity) -> Result<bool> {
        let (kind, id) = kind_and_id(entity);
        let counts = &self.state.counts[kind as usize];
        if id >= counts.id_limit || counts.total == counts.id_limit {
            return Ok(id < counts.id_limit);
        }
        match kind {
            EntityKind::Node => self.sets.contains(&mut self.entries, set_of(kind, None), id),
            EntityKind::Edge => Ok(!self.is_deleted(entity) && !self.record(entity)?.is_empty()),
        }
    }

    #[inline]
    fn edge(&mut self, id: EdgeId) -> Result<Option<Edge>> {
        if self.is_deleted(Entity::Edge(id)) { Ok(None) } else { self.recorded_edge(id) }
    }

    fn has_label(&mut self, node: NodeId, label: Token) -> Result<bool> {
        if self.is_deleted(Entity::Node(node)) {
            return Ok(self.labels_of(Entity::Node(node))?.contains(&label));
        }
        let counts = &self.state.counts[EntityKind::Node as usize];
        if counts.by_token.get(label.0 as usize) == Some(&counts.total) {
            return Ok(true);
        }
        self.sets.contains(&mut self.entries, set_of(EntityKind::Node, Some(label)), node.0)
    }

    fn labels(&mut self, node: NodeId) -> Result<Vec<Token>> {
        self.labels_of(Entity::Node(node))
    }

    fn property(&mut self, entity: Entity, key: Token) -> Result<Value> {
        let (kind, id) = kind_and_id(entity);
        self.kinds[kind as usize].records.property(&mut self.entries, id, key)
    }

    fn properties(&mut self, entity: Entity) -> Result<Vec<(Token, Value)>> {
        let (kind, id) = kind_and_id(entity);
        let properties = self.kinds[kind as usize].records.properties(&mut self.entries, id)?;
        let are_known =
            properties.iter().all(|(key, _)| self.schema.has_token(NameKind::Key, *key));
        if are_known { Ok(properties) } else { Err(damaged()) }
    }

    fn scan_nodes(
        &mut self,
        label: Option<Token>,
        cursor: &mut Cursor,
        out: &mut Vec<NodeId>,
    ) -> Result<()> {
        let start = out.len();
        let set = set_of(EntityKind::Node, label);
        self.sets.list(&mut self.entries, set, cursor, LISTED_MAX, |id| out.push(NodeId(id)))?;
        if out[start..].last().is_some_and(|last| last.0 >= self.id_limit(EntityKind::Node)) {
            return Err(damaged());
        }
        self.work(1 + (out.len() - start) / 8)
    }

    fn scan_edges(
        &mut self,
        kind: Option<Token>,
        cursor: &mut Cursor,
        out: &mut Vec<Edge>,
    ) -> Result<()> {
        let records = &mut self.kinds[EntityKind::Edge as usize].records;
        records.cache.shrink_to(&mut self.entries, SCANNED_BYTES_MAX)?;
        let set = set_of(EntityKind::Edge, kind);
        for _ in 0..LISTED_MAX / EDGES_PER_BLOCK as usize {
            let Some(block) = self.sets.next(&mut self.entries, set, cursor)? else { break };
            for id in edges_of_block(block) {
                out.extend(self.edge(id)?.filter(|edge| kind.is_none_or(|kind| edge.kind == kind)));
            }
        }
        self.work(LISTED_MAX / 4)
    }

    fn expand(&mut self, hop: Hop, cursor: &mut Cursor, out: &mut Vec<Edge>) -> Result<()> {
        let start = out.len();
        let edge_of = move |[kind, neighbour, id]: [u32; 3]| {
            let edge =
                Edge { id: EdgeId(id), kind: Token(kind), source: hop.node, target: hop.node };
            match hop.side {
                Side::Outgoing => Edge { target: NodeId(neighbour), ..edge },
                Side::Incoming => Edge { source: NodeId(neighbour), ..edge },
            }
        };
        self.adjacency.list(&mut self.entries, hop, cursor, &mut |&run, indexes| {
            out.extend(indexes.map(move |index| edge_of(run.fields(index))));
        })?;
        self.check_edges(&out[start..])
    }

    fn degree(&mut self, hop: Hop) -> Result<u64> {
        let mut cursor = Cursor::default();
        let mut count = 0;
        while !cursor.is_done {
            self.adjacency.list(&mut self.entries, hop, &mut cursor, &mut |_, indexes| {
                count += indexes.len()
            })?;
        }
        Ok(count as u64)
    }

    fn is_exact(&self, seek: &Seek) -> bool {
        index_keys::is_exact(seek)
    }

    fn seek(
        &mut self,
        index: RangeIndex,
        seek: &Seek,
        cursor: &mut Cursor,
        out: &mut Vec<Entity>,
    ) -> Result<()> {
        self.list_matches(index.entity, self.number_of(index)?, seek, cursor, out)
    }

    fn add_name(&mut self, kind: NameKind, name: &str) -> Result<Token> {
        if let Some(token) = self.token(kind, name) {
            return Ok(token);
        }
        self.reserve(name.len())?;
        self.schema_mut()?.add_name(kind, name)
    }

    fn create_node(&mut self, labels: &[Token], properties: &Properties) -> Result<NodeId> {
        self.add_node(labels, properties)
    }

    fn create_edge(
        &mut self,
        kind: Token,
        source: NodeId,
        target: NodeId,
        properties: &Properties,
    ) -> Result<Edge> {
        self.add_edge(kind, source, target, properties)
    }

    fn set_properties(&mut self, entity: Entity, changes: &Properties) -> Result<()> {
        changes.iter().try_for_each(|change| self.set_property(entity, change))
    }

    fn add_label(&mut self, node: NodeId, label: Token) -> Result<()> {
        self.set_label(node, label, true)
    }

    fn remove_label(&mut self, node: NodeId, label: Token) -> Result<()> {
        self.set_label(node, label, false)
    }

    fn delete(&mut self, entity: Entity) -> Result<()> {
        match entity {
            Entity::Node(node) => self.delete_node(node),
            Entity::Edge(id) => self.edge(id)?.map_or(Ok(()), |edge| self.delete_edge(edge)),
        }
    }

    fn create_index(&mut self, index: &IndexName, options: &Map) -> Result<()> {
        index.keys.iter().try_for_each(|key| self.add_index(index, key, options))
    }

    fn drop_index(&mut self, index: &IndexName) -> Result<()> {
        index.keys.iter().try_for_each(|key| self.remove_index(index, key))
    }

    fn call(&mut self, procedure: &'static Signature, arguments: &[Value]) -> Result<Vec<Value>> {
        (self.procedures)(self, procedure, arguments)
    }

    fn statistics(&self) -> Statistics {
        self.statistics
    }
}
