//! The procedures that describe a graph: its names, counts, indexes and constraints.

use std::collections::BTreeMap;

use ferrokit_cypher::schema::{EntityKind, IndexKind, NameKind};
use ferrokit_cypher::value::{Map, Token};
use ferrokit_cypher::{Graph, Result, Value};

use super::Invocation;
use crate::search::{TextIndex, VectorIndex};
use crate::storage::{ConstraintKind, Index, StoredGraph, label_kind};

pub(super) const COUNT_COLUMNS: &[&str] = &[
    "labels",
    "relTypes",
    "relCount",
    "nodeCount",
    "labelCount",
    "relTypeCount",
    "propertyKeyCount",
];
pub(super) const CONSTRAINT_COLUMNS: &[&str] =
    &["type", "label", "properties", "entitytype", "status"];
pub(super) const INDEX_COLUMNS: &[&str] = &[
    "label",
    "properties",
    "types",
    "options",
    "language",
    "stopwords",
    "entitytype",
    "status",
    "info",
];

const INDEX_KINDS: [(IndexKind, &str); 3] =
    [(IndexKind::Range, "RANGE"), (IndexKind::Vector, "VECTOR"), (IndexKind::FullText, "FULLTEXT")];

/// Clients take the number of a row for the token in a compact reply.
pub(super) fn names(call: &mut Invocation<'_, '_, '_>, kind: NameKind) -> Result<()> {
    let schema = call.graph.schema().clone();
    schema.names(kind).iter().try_for_each(|name| call.row(&[name.clone().into()]))
}

pub(super) fn counts(call: &mut Invocation<'_, '_, '_>) -> Result<()> {
    let schema = call.graph.schema().clone();
    let count_names = |kind| Value::Integer(schema.names(kind).len() as i64);
    let row = [
        counts_by_label(call.graph, EntityKind::Node)?,
        counts_by_label(call.graph, EntityKind::Edge)?,
        Value::Integer(call.graph.count(EntityKind::Edge, None)? as i64),
        Value::Integer(call.graph.count(EntityKind::Node, None)? as i64),
        count_names(NameKind::Label),
        count_names(NameKind::Type),
        count_names(NameKind::Key),
    ];
    call.row(&row)
}

pub(super) fn constraints(call: &mut Invocation<'_, '_, '_>) -> Result<()> {
    let schema = call.graph.schema().clone();
    for constraint in &schema.constraints {
        let kind = match constraint.kind {
            ConstraintKind::Unique => "UNIQUE",
            ConstraintKind::Mandatory => "MANDATORY",
        };
        let keys = constraint.keys.iter().map(|&key| schema.name(NameKind::Key, key));
        let status = if constraint.is_operational { "OPERATIONAL" } else { "FAILED" };
        call.row(&[
            kind.into(),
            schema.name(label_kind(constraint.entity), constraint.label).into(),
            Vec::from_iter(keys).into(),
            entity_name(constraint.entity),
            status.into(),
        ])?;
    }
    Ok(())
}

/// One row has all indexes of a label or a type. The rows are in FalkorDB's order.
pub(super) fn indexes(call: &mut Invocation<'_, '_, '_>) -> Result<()> {
    let schema = call.graph.schema().clone();
    let unfinished = if call.graph.hides_unfinished() { &[] } else { &schema.unfinished[..] };
    for entity in [EntityKind::Edge, EntityKind::Node] {
        let mut by_label: BTreeMap<Token, Vec<&Index>> = BTreeMap::new();
        for index in schema.indexes.iter().chain(unfinished).filter(|index| index.entity == entity)
        {
            by_label.entry(index.label).or_default().push(index);
        }
        for (&label, indexes) in by_label.iter().rev() {
            describe_indexes(call, entity, label, indexes)?;
        }
    }
    Ok(())
}

fn describe_indexes(
    call: &mut Invocation<'_, '_, '_>,
    entity: EntityKind,
    label: Token,
    indexes: &[&Index],
) -> Result<()> {
    let schema = call.graph.schema().clone();
    let mut kinds = Map::default();
    let mut options = Map::default();
    let mut len_max = 0;
    for index in indexes {
        let key = schema.name(NameKind::Key, index.key);
        let of_kind = |kind| indexes.iter().find(|it| it.kind == kind && it.key == index.key);
        let names = INDEX_KINDS.iter().filter_map(|&(kind, name)| of_kind(kind).and(Some(name)));
        kinds.insert(key.clone(), Vec::from_iter(names).into());
        let vector = of_kind(IndexKind::Vector).and_then(|it| it.as_vector());
        options.insert(key, vector.map(VectorIndex::options).unwrap_or_default().into());
        len_max = len_max.max(call.graph.index_len(index)?);
    }
    let text = indexes.iter().find_map(|index| index.search.as_ref()?.as_text());
    let is_unfinished = indexes.iter().any(|index| schema.is_unfinished(index));
    let status = if is_unfinished { "UNDER CONSTRUCTION" } else { "OPERATIONAL" };
    call.row(&[
        schema.name(label_kind(entity), label).into(),
        Vec::from_iter(kinds.entries().iter().map(|(key, _)| key.clone())).into(),
        kinds.into(),
        options.into(),
        text.map_or("english", TextIndex::language).into(),
        text.map_or_else(|| Vec::<Value>::new().into(), TextIndex::stop_words),
        entity_name(entity),
        status.into(),
        Map::from_iter([("numDocuments", len_max as i64)]).into(),
    ])
}

fn counts_by_label(graph: &mut StoredGraph<'_, '_>, entity: EntityKind) -> Result<Value> {
    let schema = graph.schema().clone();
    let mut counts = Map::default();
    for (token, name) in (0..).map(Token).zip(schema.names(label_kind(entity))) {
        counts.insert(name.clone(), Value::Integer(graph.count(entity, Some(token))? as i64));
    }
    Ok(counts.into())
}

fn entity_name(entity: EntityKind) -> Value {
    match entity {
        EntityKind::Node => "NODE".into(),
        EntityKind::Edge => "RELATIONSHIP".into(),
    }
}
