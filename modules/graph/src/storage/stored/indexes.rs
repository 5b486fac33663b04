//! Creates and drops indexes of all kinds, keeps them up to date, and searches the range indexes.

use std::ops::ControlFlow;
use std::sync::Arc;

use ferrokit_cypher::graph::{Cursor, Entity, Host};
use ferrokit_cypher::schema::{EntityKind, IndexKind, IndexName, NameKind, RangeIndex, Seek};
use ferrokit_cypher::value::{Map, Token};
use ferrokit_cypher::{Error, ErrorKind, Graph, Result, Value};

use super::constraints::unique_value;
use super::{LISTED_MAX, Properties, StoredGraph, entity_of, kind_and_id, value_in};
use crate::run::{Entries, damaged};
use crate::search::{SearchIndex, Searching};
use crate::storage::format::index_keys;
use crate::storage::{Constraint, ConstraintKind, Index, label_kind};

/// The entries from which the matches of a value are estimated.
const SAMPLES: usize = 5;

/// A null is in no index.
pub(super) fn update_range(
    entries: &mut Entries<'_, '_>,
    number: u32,
    id: u32,
    old: &Value,
    new: &Value,
) -> Result<()> {
    if old == new {
        return Ok(());
    }
    if *old != Value::Null {
        entries.tree_remove(&index_keys::of_entry(number, old, id))?;
    }
    if *new != Value::Null {
        entries.tree_put(&index_keys::of_entry(number, new, id), &[])?;
    }
    Ok(())
}

fn update(
    entries: &mut Entries<'_, '_>,
    searching: &mut Searching,
    index: &Index,
    id: u32,
    old: &Value,
    new: &Value,
) -> Result<()> {
    match &index.search {
        None => update_range(entries, index.number, id, old, new),
        Some(_) if old == new => Ok(()),
        Some(search) => searching.update(entries, search, id, old, new),
    }
}

impl StoredGraph<'_, '_> {
    /// Updates the indexes of these labels. Properties that stay may be left out of both lists, unless
    /// they share a unique constraint with one that changes.
    pub(super) fn update_indexes(
        &mut self,
        entity: Entity,
        labels: &[Token],
        before: &Properties,
        after: &Properties,
    ) -> Result<()> {
        let (kind, id) = kind_and_id(entity);
        for index in self.schema.indexes.iter().filter(|it| it.covers(kind, labels)) {
            let old = value_in(before, index.key);
            let new = value_in(after, index.key);
            update(&mut self.entries, &mut self.searching, index, id, old, new)?;
        }
        if !self.schema.unfinished.is_empty() {
            self.update_unfinished(entity, labels, before, after)?;
        }
        for constraint in &self.schema.constraints {
            if constraint.has_own_index() && constraint.covers(kind, labels) {
                let old = unique_value(constraint, before);
                let new = unique_value(constraint, after);
                update_range(&mut self.entries, constraint.number, id, &old, &new)?;
            }
        }
        Ok(())
    }

    fn update_unfinished(
        &mut self,
        entity: Entity,
        labels: &[Token],
        before: &Properties,
        after: &Properties,
    ) -> Result<()> {
        let (kind, id) = kind_and_id(entity);
        let schema = Arc::clone(&self.schema);
        for index in schema.unfinished.iter().filter(|it| it.covers(kind, labels)) {
            let old = value_in(before, index.key);
            let new = value_in(after, index.key);
            if old != new && self.note_change_beside_build(id)? {
                update(&mut self.entries, &mut self.searching, index, id, old, new)?;
            }
        }
        Ok(())
    }

    pub(super) fn indexed_properties(
        &mut self,
        entity: Entity,
        labels: &[Token],
    ) -> Result<Vec<(Token, Value)>> {
        let indexes =
            self.schema.kept_indexes().filter(|it| it.covers(kind_and_id(entity).0, labels));
        let keys: Vec<_> = indexes.map(|index| index.key).collect();
        self.properties_among(entity, &keys)
    }

    pub(super) fn properties_among(
        &mut self,
        entity: Entity,
        keys: &[Token],
    ) -> Result<Vec<(Token, Value)>> {
        self.work(keys.len())?;
        keys.iter().map(|key| Ok((*key, self.property(entity, *key)?))).collect()
    }

    pub(super) fn add_index(
        &mut self,
        name: &IndexName,
        key_name: &str,
        options: &Map,
    ) -> Result<()> {
        self.begin_change()?;
        let IndexName { kind, entity, .. } = *name;
        let label = self.add_name(label_kind(entity), &name.label)?;
        let key = self.add_name(NameKind::Key, key_name)?;
        if self.schema.kept_indexes().any(|it| it.is(kind, entity, label, key)) {
            return Err(Error::new(
                ErrorKind::Schema,
                format!("Attribute '{key_name}' is already indexed"),
            ));
        }
        let number = self.schema_mut()?.take_number()?;
        let search = match kind {
            IndexKind::Range if options.entries().is_empty() => None,
            IndexKind::Range => {
                return Err(Error::new(ErrorKind::Argument, "A range index has no options"));
            }
            _ => {
                let siblings = self.schema.kept_indexes().filter(|it| it.covers(entity, &[label]));
                let siblings = siblings.filter_map(|it| it.search.as_ref());
                Some(SearchIndex::beside(siblings, number, kind, options)?)
            }
        };
        let index = Index { number, kind, entity, label, key, search };
        if self.defers_filling {
            self.schema_mut()?.unfinished.push(index);
        } else {
            self.for_each(entity, Some(label), &mut |graph, it| graph.add_to_index(&index, it))?;
            self.schema_mut()?.indexes.push(index);
        }
        self.statistics.indexes_created += 1;
        Ok(())
    }

    /// The index lacks this entity so far.
    pub(super) fn add_to_index(&mut self, index: &Index, entity: Entity) -> Result<()> {
        let value = self.property(entity, index.key)?;
        let id = kind_and_id(entity).1;
        update(&mut self.entries, &mut self.searching, index, id, &Value::Null, &value)
    }

    pub(super) fn remove_index(&mut self, name: &IndexName, key_name: &str) -> Result<()> {
        self.begin_change()?;
        let schema = Arc::clone(&self.schema);
        let tokens = self
            .token(label_kind(name.entity), &name.label)
            .zip(self.token(NameKind::Key, key_name));
        let is_named = |it: &&Index| {
            tokens.is_some_and(|(label, key)| it.is(name.kind, name.entity, label, key))
        };
        let Some(index) = schema.kept_indexes().find(is_named) else {
            let why =
                format!("ERR Unable to drop index on :{}({key_name}): no such index.", name.label);
            return Err(Error::new(ErrorKind::Schema, why));
        };
        let needs_it = |it: &Constraint| {
            it.kind == ConstraintKind::Unique
                && it.covers(index.entity, &[index.label])
                && it.keys.contains(&index.key)
        };
        if index.search.is_none() && schema.constraints.iter().any(needs_it) {
            return Err(Error::new(ErrorKind::Schema, "Index supports constraint"));
        }
        if schema.is_unfinished(index) {
            self.discard(index)?;
        } else {
            self.clear_index(index)?;
            self.schema_mut()?.indexes.retain(|it| it.number != index.number);
        }
        self.statistics.indexes_deleted += 1;
        Ok(())
    }

    pub(super) fn clear_index(&mut self, index: &Index) -> Result<()> {
        match &index.search {
            Some(search) => self.searching.remove(&mut self.entries, search),
            None => self.clear_range(index.number),
        }
    }

    pub(super) fn clear_range(&mut self, number: u32) -> Result<()> {
        let ranks = self.entries.tree_ranks_of(&index_keys::prefix(number))?;
        self.entries.tree_remove_range(ranks)
    }

    pub(super) fn number_of(&self, index: RangeIndex) -> Result<u32> {
        let found = self.schema.index(IndexKind::Range, index.entity, index.label, index.key);
        found
            .map(|it| it.number)
            .ok_or_else(|| Error::new(ErrorKind::Schema, "missing supporting exact-match index"))
    }

    /// How many nodes or edges it has.
    pub(crate) fn index_len(&mut self, index: &Index) -> Result<usize> {
        match &index.search {
            Some(search) => search.len(&mut self.entries),
            None => Ok(self.entries.tree_ranks_of(&index_keys::prefix(index.number))?.len()),
        }
    }

    /// Samples meet a frequent value more often. The harmonic mean makes up for that.
    pub(super) fn estimate_matches(&mut self, number: u32) -> Result<f64> {
        let ranks = self.entries.tree_ranks_of(&index_keys::prefix(number))?;
        if ranks.is_empty() {
            return Ok(1.0);
        }
        let mut shares = 0.0;
        for sample in 0..SAMPLES {
            let rank = ranks.start + ranks.len() * (2 * sample + 1) / (2 * SAMPLES);
            let key = self.entries.tree_key_at(rank)?;
            let (value, _) = index_keys::split(&key).ok_or_else(damaged)?;
            shares += 1.0 / self.entries.tree_ranks_of(value)?.len() as f64;
        }
        Ok(SAMPLES as f64 / shares)
    }

    pub(super) fn list_matches(
        &mut self,
        kind: EntityKind,
        number: u32,
        seek: &Seek,
        cursor: &mut Cursor,
        out: &mut Vec<Entity>,
    ) -> Result<()> {
        cursor.is_done = true;
        let Some(keys) = index_keys::range(number, seek) else { return Ok(()) };
        let from = keys.start.max(std::mem::take(&mut cursor.key));
        let start = out.len();
        self.entries.tree_visit_from(&from, &mut |key, _| {
            if *key >= *keys.end {
                return ControlFlow::Break(());
            }
            if out.len() - start == LISTED_MAX {
                *cursor = Cursor { key: key.to_vec(), ..Cursor::default() };
                return ControlFlow::Break(());
            }
            out.push(entity_of(kind, index_keys::split(key).map_or(u32::MAX, |(_, id)| id)));
            ControlFlow::Continue(())
        })?;
        let are_sound = out[start..].iter().all(|it| kind_and_id(*it).1 < self.id_limit(kind));
        if are_sound { Ok(()) } else { Err(damaged()) }
    }
}
