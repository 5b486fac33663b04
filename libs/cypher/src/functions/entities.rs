//! The functions of nodes, edges and paths.

use super::expect;
use crate::graph::{Entity, Hop, Side};
use crate::schema::NameKind;
use crate::value::{Map, NodeId};
use crate::{Graph, Result, Value};

pub(super) fn id(_: &mut dyn Graph, arguments: &[Value]) -> Result<Value> {
    match &arguments[0] {
        Value::Node(node) => Ok(node.0.into()),
        Value::Edge(edge) => Ok(edge.id.0.into()),
        other => Err(other.mismatch("Node, Edge, or Null")),
    }
}

pub(super) fn has_labels(graph: &mut dyn Graph, arguments: &[Value]) -> Result<Value> {
    let node = expect::node(&arguments[0])?;
    let names = arguments[1].as_list().ok_or_else(|| arguments[1].mismatch("List"))?;
    for name in names {
        graph.work(1)?;
        match graph.token(NameKind::Label, expect::string(name)?) {
            Some(label) if graph.has_label(node, label)? => {}
            _ => return Ok(false.into()),
        }
    }
    Ok(true.into())
}

pub(super) fn kind(graph: &mut dyn Graph, arguments: &[Value]) -> Result<Value> {
    Ok(graph.name(NameKind::Type, expect::edge(&arguments[0])?.kind).into())
}

pub(super) fn keys(graph: &mut dyn Graph, arguments: &[Value]) -> Result<Value> {
    let properties = properties(graph, arguments)?;
    let names = expect::map(&properties)?.entries().iter().map(|(name, _)| name.clone());
    Value::from_iter(names).checked(graph)
}

pub(super) fn properties(graph: &mut dyn Graph, arguments: &[Value]) -> Result<Value> {
    match &arguments[0] {
        Value::Node(node) => property_map(graph, Entity::Node(*node)),
        Value::Edge(edge) => property_map(graph, Entity::Edge(edge.id)),
        map @ Value::Map(_) => Ok(map.clone()),
        other => Err(other.mismatch("Map, Node, Edge, or Null")),
    }
}

pub(super) fn nodes(graph: &mut dyn Graph, arguments: &[Value]) -> Result<Value> {
    Value::from_iter(expect::path(&arguments[0])?.nodes.iter().copied()).checked(graph)
}

pub(super) fn relationships(graph: &mut dyn Graph, arguments: &[Value]) -> Result<Value> {
    Value::from_iter(expect::path(&arguments[0])?.edges.iter().copied()).checked(graph)
}

pub(super) fn length(_: &mut dyn Graph, arguments: &[Value]) -> Result<Value> {
    Ok(Value::Integer(expect::path(&arguments[0])?.edges.len() as i64))
}

pub(super) fn label_list(graph: &mut dyn Graph, node: NodeId) -> Result<Value> {
    Ok(graph.labels(node)?.into_iter().map(|label| graph.name(NameKind::Label, label)).collect())
}

pub(super) fn property_map(graph: &mut dyn Graph, entity: Entity) -> Result<Value> {
    let properties = graph.properties(entity)?.into_iter();
    let map =
        Map::from_iter(properties.map(|(key, value)| (graph.name(NameKind::Key, key), value)));
    Value::from(map).checked(graph)
}

/// The node may be followed by types, or by one list of types.
pub(super) fn degree(graph: &mut dyn Graph, side: Side, arguments: &[Value]) -> Result<Value> {
    let hop = Hop { node: expect::node(&arguments[0])?, side, kind: None, neighbour: None };
    let names = match &arguments[1..] {
        [] => return Ok(Value::Integer(graph.degree(hop)? as i64)),
        [Value::List(names)] => names,
        names => names,
    };
    let mut counted = foldhash::HashSet::default();
    let mut degree = 0;
    for name in names {
        graph.work(1)?;
        let kind = graph.token(NameKind::Type, expect::string(name)?);
        if kind.is_some() && counted.insert(kind) {
            degree += graph.degree(Hop { kind, ..hop })?;
        }
    }
    Ok(Value::Integer(degree as i64))
}
