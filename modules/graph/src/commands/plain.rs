//! The plain reply, for people: nodes and edges have named fields, and collections are strings.

use std::fmt::Write;

use ferrokit_cypher::graph::Entity;
use ferrokit_cypher::schema::NameKind;
use ferrokit_cypher::value::{Edge, NodeId, Point};
use ferrokit_cypher::{Graph, Result, Value};
use ferrokit_module::Reply;
use ferrokit_module::text::push_fixed;

use super::output::Output;

pub(super) fn write(out: &mut Output<'_>, graph: &mut dyn Graph, value: &Value) -> Result<()> {
    match value {
        Value::Null => out.reply.null(),
        Value::String(text) => out.reply.bulk(text.as_bytes()),
        Value::Integer(number) => out.reply.integer(*number),
        Value::Boolean(truth) => out.boolean(*truth),
        Value::Float(number) => out.float(*number),
        Value::Node(it) => node(out, graph, *it)?,
        Value::Edge(it) => edge(out, graph, *it)?,
        Value::Point(Point { latitude, longitude }) => {
            _ = write!(out.text, "point({{latitude:{latitude:.6}, longitude:{longitude:.6}}})");
            out.end_text();
        }
        Value::List(_) | Value::Map(_) | Value::Path(_) | Value::Vector(_) | Value::Temporal(_) => {
            print(out, graph, value)?;
            out.end_text();
        }
    }
    out.count(graph)
}

/// Begins a pair. Its value follows.
fn field<'o>(out: &'o mut Output<'_>, name: &str) -> &'o mut Reply {
    out.reply.array(2);
    out.reply.bulk(name.as_bytes());
    out.reply
}

fn node(out: &mut Output<'_>, graph: &mut dyn Graph, node: NodeId) -> Result<()> {
    let labels = graph.labels(node)?;
    out.reply.array(3);
    field(out, "id").integer(node.0.into());
    field(out, "labels").array(labels.len());
    for label in labels {
        out.reply.bulk(graph.name(NameKind::Label, label).as_bytes());
    }
    properties(out, graph, Entity::Node(node))
}

fn edge(out: &mut Output<'_>, graph: &mut dyn Graph, edge: Edge) -> Result<()> {
    out.reply.array(5);
    field(out, "id").integer(edge.id.0.into());
    field(out, "type").bulk(graph.name(NameKind::Type, edge.kind).as_bytes());
    field(out, "src_node").integer(edge.source.0.into());
    field(out, "dest_node").integer(edge.target.0.into());
    properties(out, graph, Entity::Edge(edge.id))
}

fn properties(out: &mut Output<'_>, graph: &mut dyn Graph, entity: Entity) -> Result<()> {
    let properties = graph.properties(entity)?;
    field(out, "properties").array(properties.len());
    for (key, value) in &properties {
        field(out, &graph.name(NameKind::Key, *key));
        write(out, graph, value)?;
    }
    Ok(())
}

/// Appends a value to the string that is being printed.
fn print(out: &mut Output<'_>, graph: &mut dyn Graph, value: &Value) -> Result<()> {
    match value {
        Value::Null => out.text.push_str("NULL"),
        Value::String(text) => out.text.push_str(text),
        Value::Integer(number) => _ = write!(out.text, "{number}"),
        Value::Boolean(truth) => _ = write!(out.text, "{truth}"),
        Value::Float(number) => push_fixed(&mut out.text, *number),
        Value::Node(node) => _ = write!(out.text, "({})", node.0),
        Value::Edge(edge) => _ = write!(out.text, "[{}]", edge.id.0),
        Value::Temporal(temporal) => _ = write!(out.text, "{temporal}"),
        Value::Point(Point { latitude, longitude }) => {
            _ = write!(out.text, "point({{latitude: {latitude:.6}, longitude: {longitude:.6}}})");
        }
        Value::List(items) => enclosed(out, ['[', ']'], items, |out, it| print(out, graph, it))?,
        Value::Vector(vector) => enclosed(out, ['<', '>'], vector, |out, &component| {
            print(out, graph, &Value::Float(component.into()))
        })?,
        Value::Map(map) => enclosed(out, ['{', '}'], map.entries(), |out, (name, value)| {
            _ = write!(out.text, "{name}: ");
            print(out, graph, value)
        })?,
        Value::Path(path) => {
            let mut edges = path.edges.iter();
            enclosed(out, ['[', ']'], &path.nodes, |out, node| {
                print(out, graph, &Value::Node(*node))?;
                let Some(edge) = edges.next() else { return Ok(()) };
                out.text.push_str(", ");
                print(out, graph, &Value::Edge(*edge))
            })?;
        }
    }
    out.count(graph)
}

fn enclosed<T>(
    out: &mut Output<'_>,
    [opening, closing]: [char; 2],
    items: &[T],
    mut print_item: impl FnMut(&mut Output<'_>, &T) -> Result<()>,
) -> Result<()> {
    out.text.push(opening);
    for (index, item) in items.iter().enumerate() {
        if index > 0 {
            out.text.push_str(", ");
        }
        print_item(out, item)?;
    }
    out.text.push(closing);
    Ok(())
}
