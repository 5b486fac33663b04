//! The procedures of the full-text and vector indexes.

use ferrokit_cypher::schema::{EntityKind, IndexKind, IndexName, NameKind};
use ferrokit_cypher::value::{EdgeId, Map, NodeId};
use ferrokit_cypher::{Graph, Result, Value};

use super::Invocation;
use crate::run::damaged;
use crate::search::{Field, Hit, Options, VectorIndex, find_text};
use crate::storage::{Index, Schema, label_kind};

/// `createNodeIndex(label, field, ...)`
pub(super) fn create_text_index(call: &mut Invocation<'_, '_, '_>) -> Result<()> {
    let mut shared = Map::default();
    let label = name_with_options(call, 0, "label", &["language", "stopwords"], &mut shared)?;
    for position in 1..call.arguments.len() {
        let mut options = shared.clone();
        let known = ["weight", "nostem", "phonetic"];
        let key = name_with_options(call, position, "field", &known, &mut options)?;
        call.graph.create_index(&text_index_name(label, vec![key.to_owned()]), &options)?;
    }
    Ok(())
}

/// `drop(label)`
pub(super) fn drop_text_index(call: &mut Invocation<'_, '_, '_>) -> Result<()> {
    let label = call.argument(0, "a string", Value::as_str)?;
    let schema = call.graph.schema();
    let fields = text_fields(schema, schema.kept_indexes(), EntityKind::Node, label);
    let keys: Vec<_> = fields.iter().map(|field| field.name.to_string()).collect();
    if keys.is_empty() { Ok(()) } else { call.graph.drop_index(&text_index_name(label, keys)) }
}

/// `queryNodes(label, query)`. As in FalkorDB, a label without an index has no matches.
pub(super) fn text(call: &mut Invocation<'_, '_, '_>, entity: EntityKind) -> Result<()> {
    let label = call.argument(0, "a string", Value::as_str)?;
    let query = call.optional(1, "a string", Value::as_str)?.unwrap_or_default();
    let schema = call.graph.schema().clone();
    let fields = text_fields(&schema, schema.indexes.iter(), entity, label);
    let hits = find_text(call.graph.search_parts().0, &fields, query)?;
    add_rows(call, entity, &hits)
}

/// `queryNodes(label, key, count, vector)`
pub(super) fn nearest(call: &mut Invocation<'_, '_, '_>, entity: EntityKind) -> Result<()> {
    let label = call.argument(0, "a string", Value::as_str)?;
    let key = call.argument(1, "a string", Value::as_str)?;
    let count =
        call.argument(2, "a positive integer", |it| it.as_integer().filter(|&it| it > 0))?;
    let query = call.argument(3, "a vector, as vecf32() makes it", Value::as_vector)?;
    let Some(index) = vector_index(call.graph.schema(), entity, label, key) else {
        return Err(call.invalid(&format!("there is no vector index on :{label}({key})")));
    };
    let (entries, searching) = call.graph.search_parts();
    let hits = searching.find_nearest(entries, &index, query, count as usize)?;
    add_rows(call, entity, &hits)
}

/// Reads an argument that is a name, or a map with the name under `name_key` and with options.
fn name_with_options<'i>(
    call: &Invocation<'i, '_, '_>,
    position: usize,
    name_key: &str,
    known: &[&str],
    options: &mut Map,
) -> Result<&'i str> {
    let Some(map) = call.arguments.get(position).and_then(Value::as_map) else {
        return call.argument(position, "a string or a map", Value::as_str);
    };
    let given = Options::new(map, "full-text index", &[&[name_key], known].concat())?;
    for &name in known {
        options.insert(name.into(), given.get(name).cloned().unwrap_or_default());
    }
    given.string(name_key)?.ok_or_else(|| given.invalid(&format!("{name_key} is required")))
}

fn text_index_name(label: &str, keys: Vec<String>) -> IndexName {
    IndexName { kind: IndexKind::FullText, entity: EntityKind::Node, label: label.to_owned(), keys }
}

fn text_fields<'s>(
    schema: &Schema,
    indexes: impl Iterator<Item = &'s Index>,
    entity: EntityKind,
    label: &str,
) -> Vec<Field<'s>> {
    let label = schema.token(label_kind(entity), label);
    let indexes = indexes.filter(|it| it.entity == entity && Some(it.label) == label);
    let fields = indexes.filter_map(|it| {
        let index = it.search.as_ref()?.as_text()?;
        Some(Field { name: schema.name(NameKind::Key, it.key), index })
    });
    fields.collect()
}

fn vector_index(
    schema: &Schema,
    entity: EntityKind,
    label: &str,
    key: &str,
) -> Option<VectorIndex> {
    let label = schema.token(label_kind(entity), label)?;
    let key = schema.token(NameKind::Key, key)?;
    schema.index(IndexKind::Vector, entity, label, key)?.as_vector().copied()
}

fn add_rows(call: &mut Invocation<'_, '_, '_>, entity: EntityKind, hits: &[Hit]) -> Result<()> {
    for hit in hits {
        let found = match entity {
            EntityKind::Node => {
                (hit.id < call.graph.id_limit(entity)).then(|| NodeId(hit.id).into())
            }
            EntityKind::Edge => call.graph.edge(EdgeId(hit.id))?.map(Value::Edge),
        };
        call.row(&[found.ok_or_else(damaged)?, hit.score.into()])?;
    }
    Ok(())
}
