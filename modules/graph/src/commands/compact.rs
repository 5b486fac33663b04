//! The compact reply: each value follows the number of its type, and names are tokens.

use ferrokit_cypher::graph::Entity;
use ferrokit_cypher::value::{Edge, Map, NodeId, Path, Temporal, TemporalKind};
use ferrokit_cypher::{Graph, Result, Value};
use ferrokit_module::replies;

use super::output::Output;

const STRING: i64 = 2;
const LIST: i64 = 6;

/// Writes the pair of a type and a value.
pub(super) fn write(out: &mut Output<'_>, graph: &mut dyn Graph, value: &Value) -> Result<()> {
    out.reply.array(2);
    typed(out, graph, value)
}

fn type_number(value: &Value) -> i64 {
    match value {
        Value::Null => 1,
        Value::String(_) => STRING,
        Value::Integer(_) => 3,
        Value::Boolean(_) => 4,
        Value::Float(_) => 5,
        Value::List(_) => LIST,
        Value::Edge(_) => 7,
        Value::Node(_) => 8,
        Value::Path(_) => 9,
        Value::Map(_) => 10,
        Value::Point(_) => 11,
        Value::Vector(_) => 12,
        Value::Temporal(temporal) => in_seconds(temporal).map_or(STRING, |(number, _)| number),
    }
}

/// The type and the seconds. The protocol has neither offsets nor fractions of a second.
fn in_seconds(temporal: &Temporal) -> Option<(i64, i64)> {
    let number = match temporal.kind() {
        TemporalKind::LocalDateTime => 13,
        TemporalKind::Date => 14,
        TemporalKind::LocalTime => 15,
        TemporalKind::Duration => 16,
        TemporalKind::Time | TemporalKind::DateTime => return None,
    };
    Some((number, temporal.unix_seconds()?))
}

fn typed(out: &mut Output<'_>, graph: &mut dyn Graph, value: &Value) -> Result<()> {
    out.reply.integer(type_number(value));
    match value {
        Value::Null => out.reply.null(),
        Value::String(text) => out.reply.bulk(text.as_bytes()),
        Value::Integer(number) => out.reply.integer(*number),
        Value::Boolean(truth) => out.boolean(*truth),
        Value::Float(number) => out.float(*number),
        Value::List(items) => {
            out.reply.array(items.len());
            items.iter().try_for_each(|item| write(out, graph, item))?;
        }
        Value::Edge(it) => edge(out, graph, *it)?,
        Value::Node(it) => node(out, graph, *it)?,
        Value::Path(it) => path(out, graph, it)?,
        Value::Map(it) => map(out, graph, it)?,
        Value::Point(point) => {
            out.reply.array(2);
            out.float(point.latitude);
            out.float(point.longitude);
        }
        Value::Vector(it) => vector(out, graph, it)?,
        Value::Temporal(temporal) => match in_seconds(temporal) {
            Some((_, seconds)) => out.reply.integer(seconds),
            None => out.reply.bulk(temporal.to_string().as_bytes()),
        },
    }
    out.count(graph)
}

fn node(out: &mut Output<'_>, graph: &mut dyn Graph, node: NodeId) -> Result<()> {
    let labels = graph.labels(node)?;
    out.reply.array(3);
    out.reply.integer(node.0.into());
    out.reply.array(labels.len());
    labels.iter().for_each(|label| out.reply.integer(label.0.into()));
    properties(out, graph, Entity::Node(node))
}

fn edge(out: &mut Output<'_>, graph: &mut dyn Graph, edge: Edge) -> Result<()> {
    out.reply.array(5);
    for number in [edge.id.0, edge.kind.0, edge.source.0, edge.target.0] {
        out.reply.integer(number.into());
    }
    properties(out, graph, Entity::Edge(edge.id))
}

fn properties(out: &mut Output<'_>, graph: &mut dyn Graph, entity: Entity) -> Result<()> {
    let properties = graph.properties(entity)?;
    out.reply.array(properties.len());
    for (key, value) in &properties {
        out.reply.array(3);
        out.reply.integer(key.0.into());
        typed(out, graph, value)?;
    }
    Ok(())
}

fn path(out: &mut Output<'_>, graph: &mut dyn Graph, path: &Path) -> Result<()> {
    let begin_list = |out: &mut Output<'_>, len| {
        out.reply.array(2);
        out.reply.integer(LIST);
        out.reply.array(len);
    };
    out.reply.array(2);
    begin_list(out, path.nodes.len());
    path.nodes.iter().try_for_each(|node| write(out, graph, &Value::Node(*node)))?;
    begin_list(out, path.edges.len());
    path.edges.iter().try_for_each(|edge| write(out, graph, &Value::Edge(*edge)))
}

fn map(out: &mut Output<'_>, graph: &mut dyn Graph, map: &Map) -> Result<()> {
    out.reply.array(2 * map.entries().len());
    for (name, value) in map.entries() {
        out.reply.bulk(name.as_bytes());
        write(out, graph, value)?;
    }
    Ok(())
}

fn vector(out: &mut Output<'_>, graph: &mut dyn Graph, vector: &[f32]) -> Result<()> {
    out.reply.array(vector.len());
    for &component in vector {
        replies::double(out.reply, component.into());
        out.count(graph)?;
    }
    Ok(())
}
