//! Creates nodes and edges, and changes their labels and properties.

use std::borrow::Cow;

use ferrokit_cypher::graph::{Entity, Host};
use ferrokit_cypher::schema::EntityKind;
use ferrokit_cypher::value::{Edge, EdgeId, NodeId, Token};
use ferrokit_cypher::{Error, ErrorKind, Graph, Result, Value};

use super::reading::edges_of_block;
use super::{Properties, StoredGraph, kind_and_id, set_of};
use crate::run::damaged;
use crate::storage::format::keys::{Family, Key};
use crate::storage::format::record;
use crate::storage::records::EDGES_PER_BLOCK;

const STEPS_PER_CHANGE: usize = 4;

impl StoredGraph<'_, '_> {
    /// A reader must fail here, because its caches are never written back.
    pub(super) fn begin_change(&mut self) -> Result<()> {
        self.entries.writer()?;
        self.work(
            STEPS_PER_CHANGE + (self.schema.indexes.len() + self.schema.constraints.len()) / 8,
        )
    }

    fn take_id(&mut self, kind: EntityKind) -> Result<u32> {
        let free = Key::new(Family::Free, kind);
        let limit = &mut self.state.counts[kind as usize].id_limit;
        if let Some(id) =
            self.sets.next(&mut self.entries, free, &mut self.kinds[kind as usize].free_ids)?
        {
            self.sets.remove(&mut self.entries, free, id)?;
            return if id < *limit { Ok(id) } else { Err(damaged()) };
        }
        let why = "A graph has at most 4294967295 nodes, and as many relationships";
        *limit = limit.checked_add(1).ok_or_else(|| Error::new(ErrorKind::Limit, why))?;
        Ok(*limit - 1)
    }

    pub(super) fn add_to_count(
        &mut self,
        kind: EntityKind,
        label: Option<Token>,
        change: i32,
    ) -> Result<()> {
        let count = self.count_of(kind, label)?.checked_add_signed(change).ok_or_else(damaged)?;
        let counts = &mut self.state.counts[kind as usize];
        match label.map(|label| label.0 as usize) {
            None => counts.total = count,
            Some(token) if token < counts.by_token.len() => counts.by_token[token] = count,
            Some(token) => {
                let bytes = if count == 0 { &[][..] } else { &count.to_le_bytes() };
                let key = Key::new(Family::Count, kind).at(token as u32);
                self.further_counts.change(&mut self.entries, key, |it| bytes.clone_into(it))?;
            }
        }
        Ok(())
    }

    fn join_set(&mut self, node: NodeId, label: Option<Token>) -> Result<()> {
        self.sets.insert(&mut self.entries, set_of(EntityKind::Node, label), node.0)?;
        self.add_to_count(EntityKind::Node, label, 1)
    }

    pub(super) fn leave_set(&mut self, node: NodeId, label: Option<Token>) -> Result<()> {
        self.sets.remove(&mut self.entries, set_of(EntityKind::Node, label), node.0)?;
        self.add_to_count(EntityKind::Node, label, -1)
    }

    /// Returns whether this is the first use of the label in the graph.
    fn note_use(&mut self, label: Token) -> Result<bool> {
        Ok(label.0 >= self.first_new_label
            && self.used_new_labels.insert(&mut self.entries, label.0)?)
    }

    pub(super) fn add_node(&mut self, labels: &[Token], properties: &Properties) -> Result<NodeId> {
        self.begin_change()?;
        let mut labels = Cow::Borrowed(labels);
        if !labels.is_sorted_by(|first, second| first < second) {
            labels.to_mut().sort_unstable();
            labels.to_mut().dedup();
        }
        let node = NodeId(self.take_id(EntityKind::Node)?);
        self.join_set(node, None)?;
        for label in labels.iter() {
            self.join_set(node, Some(*label))?;
            // For CREATE, FalkorDB counts the new names of labels.
            self.statistics.labels_added += u64::from(self.note_use(*label)?);
        }
        self.scratch.clear();
        record::push_node_head(&mut self.scratch, &labels);
        self.complete_record(Entity::Node(node), &labels, properties)?;
        self.statistics.nodes_created += 1;
        Ok(node)
    }

    pub(super) fn add_edge(
        &mut self,
        kind: Token,
        source: NodeId,
        target: NodeId,
        properties: &Properties,
    ) -> Result<Edge> {
        self.begin_change()?;
        if self.is_deleted(Entity::Node(source)) || self.is_deleted(Entity::Node(target)) {
            let why = "Failed to create relationship; endpoint was not found.";
            return Err(Error::new(ErrorKind::Deleted, why));
        }
        let edge = Edge { id: EdgeId(self.take_id(EntityKind::Edge)?), kind, source, target };
        let block = edge.id.0 / EDGES_PER_BLOCK;
        let is_listed = self.block_has(block, Some(kind))?;
        for label in [None, Some(kind)] {
            self.add_to_count(EntityKind::Edge, label, 1)?;
            if !is_listed {
                self.sets.insert(&mut self.entries, set_of(EntityKind::Edge, label), block)?;
            }
        }
        self.adjacency.toggle(&mut self.entries, edge)?;
        self.scratch.clear();
        record::push_edge_head(&mut self.scratch, edge);
        self.complete_record(Entity::Edge(edge.id), &[kind], properties)?;
        for property in properties {
            self.note_sign(Entity::Edge(edge.id), &Value::Null, property)?;
        }
        self.statistics.edges_created += 1;
        Ok(edge)
    }

    /// Whether a block has the record of an edge of this type, or of any.
    pub(super) fn block_has(&mut self, block: u32, kind: Option<Token>) -> Result<bool> {
        for id in edges_of_block(block) {
            if self.recorded_edge(id)?.is_some_and(|edge| kind.is_none_or(|kind| edge.kind == kind))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Stores a new entity, whose head is in the scratch buffer.
    fn complete_record(
        &mut self,
        entity: Entity,
        labels: &[Token],
        properties: &Properties,
    ) -> Result<()> {
        let (kind, id) = kind_and_id(entity);
        self.work(labels.len() + properties.len())?;
        let records = &mut self.kinds[kind as usize].records;
        for property in properties.iter().filter(|(_, value)| !matches!(value, Value::Null)) {
            records.push_property(&mut self.entries, id, property, &mut self.scratch)?;
            self.statistics.properties_set += 1;
        }
        records.put(&mut self.entries, id, &self.scratch)?;
        self.update_indexes(entity, labels, &[], properties)?;
        self.check_later(entity, labels, None)
    }

    pub(super) fn set_property(&mut self, entity: Entity, property: &(Token, Value)) -> Result<()> {
        self.begin_change()?;
        let (kind, id) = kind_and_id(entity);
        let (key, new) = property;
        let old = self.property(entity, *key)?;
        if self.is_deleted(entity) || old == *new {
            return Ok(());
        }
        self.statistics.properties_removed += u64::from(old != Value::Null);
        self.statistics.properties_set += u64::from(*new != Value::Null);
        self.kinds[kind as usize].records.set_property(
            &mut self.entries,
            id,
            property,
            &mut self.scratch,
        )?;
        self.note_sign(entity, &old, property)?;
        let is_indexed = self.schema.kept_indexes().any(|it| it.key == *key);
        if !is_indexed && !self.schema.constraints.iter().any(|it| it.keys.contains(key)) {
            return Ok(());
        }
        let labels = self.labels_of(entity)?;
        let others = self.constrained_with(entity, &labels, *key)?;
        let before = [&[(*key, old)], &others[..]].concat();
        let after = [std::slice::from_ref(property), &others].concat();
        self.update_indexes(entity, &labels, &before, &after)?;
        self.check_later(entity, &labels, Some(*key))
    }

    pub(super) fn set_label(&mut self, node: NodeId, label: Token, is_wanted: bool) -> Result<()> {
        self.begin_change()?;
        let entity = Entity::Node(node);
        let mut labels = self.labels_of(entity)?;
        let place = labels.binary_search(&label);
        if self.is_deleted(entity) || place.is_ok() == is_wanted {
            return Ok(());
        }
        let indexed = self.indexed_properties(entity, &[label])?;
        match place {
            Ok(place) => {
                labels.remove(place);
                self.leave_set(node, Some(label))?;
                self.update_indexes(entity, &[label], &indexed, &[])?;
                self.statistics.labels_removed += 1;
            }
            Err(place) => {
                labels.insert(place, label);
                self.join_set(node, Some(label))?;
                self.update_indexes(entity, &[label], &[], &indexed)?;
                self.check_later(entity, &[label], None)?;
                self.note_use(label)?;
                self.statistics.labels_added += 1;
            }
        }
        self.replace_labels(node, &labels)
    }

    fn replace_labels(&mut self, node: NodeId, labels: &[Token]) -> Result<()> {
        let records = &mut self.kinds[EntityKind::Node as usize].records;
        let properties =
            record::properties(EntityKind::Node, records.get(&mut self.entries, node.0)?);
        self.scratch.clear();
        record::push_node_head(&mut self.scratch, labels);
        self.scratch.extend_from_slice(properties.ok_or_else(damaged)?);
        records.put(&mut self.entries, node.0, &self.scratch)
    }
}
