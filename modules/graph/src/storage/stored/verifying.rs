//! Compares all that is derived from the records with them, except for the search indexes.

use std::sync::Arc;

use ferrokit_cypher::graph::{Cursor, Entity, Side};
use ferrokit_cypher::schema::EntityKind;
use ferrokit_cypher::value::Token;
use ferrokit_cypher::{Error, ErrorKind, Graph, Result, Value};

use super::{ENTITY_KINDS, StoredGraph, entity_of, kind_and_id};
use crate::storage::format::index_keys;
use crate::storage::format::keys::{Family, Key};
use crate::storage::label_kind;

const SCANNED_AT_ONCE: usize = 64;

fn require(holds: bool, subject: &str) -> Result<()> {
    let why = || format!("The graph is damaged: its {subject} do not match its records");
    if holds { Ok(()) } else { Err(Error::new(ErrorKind::Storage, why())) }
}

impl StoredGraph<'_, '_> {
    /// Checks a graph that this query has not changed.
    pub(crate) fn verify(&mut self) -> Result<()> {
        for kind in ENTITY_KINDS {
            self.verify_records(kind)?;
            self.verify_free_ids(kind)?;
        }
        self.verify_links()?;
        self.verify_indexes()
    }

    fn verify_records(&mut self, kind: EntityKind) -> Result<()> {
        let mut total = 0;
        let mut by_label = vec![0; self.schema.names(label_kind(kind)).len()];
        let mut long_values = 0;
        self.for_each(kind, None, &mut |graph, entity| {
            total += 1;
            graph.labels_of(entity)?.iter().for_each(|label| by_label[label.0 as usize] += 1);
            let records = &mut graph.kinds[kind as usize].records;
            long_values += records.outside_keys(&mut graph.entries, kind_and_id(entity).1)?.len();
            let properties = graph.properties(entity)?;
            require(graph.are_signs_noted(entity, &properties)?, "sets of negative numbers")?;
            graph.check_entity(entity)
        })?;
        require(total == self.count(kind, None)?, "counts")?;
        require(long_values == self.count_entries(Key::new(Family::Value, kind))?, "long values")?;
        (0..)
            .zip(by_label)
            .try_for_each(|(label, count)| self.verify_label(kind, Token(label), count))
    }

    /// The table's entries with the letter of this key.
    fn count_entries(&mut self, family: Key) -> Result<usize> {
        let mut count = 0;
        let mut cursor = 0;
        loop {
            let mut note = |key: &[u8], _: &[u8]| {
                count += usize::from(key.first() == family.in_table().first())
            };
            cursor = self.entries.table_scan(cursor, SCANNED_AT_ONCE, &mut note)?;
            if cursor == 0 {
                return Ok(count);
            }
        }
    }

    fn verify_label(&mut self, kind: EntityKind, label: Token, count: u64) -> Result<()> {
        let mut listed = 0;
        self.for_each(kind, Some(label), &mut |graph, entity| {
            listed += 1;
            require(graph.labels_of(entity)?.contains(&label), "labels")
        })?;
        require(listed == count, "labels")?;
        require(self.count(kind, Some(label))? == count, "counts")
    }

    fn verify_free_ids(&mut self, kind: EntityKind) -> Result<()> {
        let mut ids = self.count(kind, None)?;
        let mut cursor = Cursor::default();
        while let Some(id) =
            self.sets.next(&mut self.entries, Key::new(Family::Free, kind), &mut cursor)?
        {
            require(
                id < self.id_limit(kind) && self.record(entity_of(kind, id))?.is_empty(),
                "free ids",
            )?;
            ids += 1;
        }
        require(ids == u64::from(self.id_limit(kind)), "free ids")
    }

    /// If all links are distinct and true, and there are two for each edge, none is missing.
    fn verify_links(&mut self) -> Result<()> {
        let mut links = 0;
        self.for_each(EntityKind::Node, None, &mut |graph, entity| {
            let Entity::Node(node) = entity else { return Ok(()) };
            let mut last = None;
            graph.for_each_edge_of(node, &mut |graph, side, edge| {
                links += 1;
                let place = (side == Side::Incoming, edge.kind, edge.source, edge.target, edge.id);
                require(
                    last.replace(place) < Some(place) && graph.edge(edge.id)? == Some(edge),
                    "links",
                )
            })
        })?;
        require(links == 2 * self.count(EntityKind::Edge, None)?, "links")
    }

    fn verify_indexes(&mut self) -> Result<()> {
        let schema = Arc::clone(&self.schema);
        let mut count = 0;
        let gap = self.progress()?.map_or(0..0, |progress| progress.gap);
        for index in schema.kept_indexes().filter(|it| it.search.is_none()) {
            let is_unfinished = schema.is_unfinished(index);
            self.for_each(index.entity, Some(index.label), &mut |graph, entity| {
                if is_unfinished && gap.contains(&kind_and_id(entity).1) {
                    return Ok(());
                }
                let value = graph.property(entity, index.key)?;
                graph.verify_entry(index.number, entity, &value, &mut count)
            })?;
        }
        for constraint in
            schema.constraints.iter().filter(|it| it.is_operational && it.has_own_index())
        {
            self.for_each(constraint.entity, Some(constraint.label), &mut |graph, entity| {
                let value = graph.unique_value_of(constraint, entity)?;
                graph.verify_entry(constraint.number, entity, &value, &mut count)
            })?;
        }
        require(self.entries.tree_ranks_of(&[index_keys::LETTER])?.len() == count, "indexes")
    }

    fn verify_entry(
        &mut self,
        number: u32,
        entity: Entity,
        value: &Value,
        count: &mut usize,
    ) -> Result<()> {
        if *value == Value::Null {
            return Ok(());
        }
        *count += 1;
        let key = index_keys::of_entry(number, value, kind_and_id(entity).1);
        require(self.entries.tree_get(&key)?.is_some(), "indexes")
    }
}
