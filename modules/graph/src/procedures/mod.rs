//! The procedures that a query can CALL, with the arguments and columns of FalkorDB.

mod algorithms;
mod catalog;
mod invocation;
mod paths;
mod searches;

use std::ops::RangeInclusive;

use ferrokit_cypher::schema::EntityKind::{Edge, Node};
use ferrokit_cypher::schema::{NameKind, Signature};
use ferrokit_cypher::{Error, ErrorKind, Result, Value};

use self::invocation::Invocation;
use crate::storage::StoredGraph;

type Body = fn(&mut Invocation<'_, '_, '_>) -> Result<()>;

struct Procedure {
    signature: Signature,
    body: Body,
}

const CREATE_TEXT_INDEX: &str = "db.idx.fulltext.createNodeIndex";
const SCORED_NODES: &[&str] = &["node", "score"];
const SCORED_EDGES: &[&str] = &["relationship", "score"];

static PROCEDURES: &[Procedure] = &[
    reading("algo.BFS", 3..=3, &["nodes", "edges"], algorithms::breadth_first),
    reading("algo.pageRank", 2..=2, SCORED_NODES, algorithms::page_rank),
    reading("algo.SPpaths", 1..=1, paths::COLUMNS, paths::between_pair),
    reading("algo.SSpaths", 1..=1, paths::COLUMNS, paths::from_source),
    reading("algo.WCC", 0..=1, &["node", "componentId"], algorithms::components),
    reading("db.constraints", 0..=0, catalog::CONSTRAINT_COLUMNS, catalog::constraints),
    writing(CREATE_TEXT_INDEX, 2..=usize::MAX, searches::create_text_index),
    writing("db.idx.fulltext.drop", 1..=1, searches::drop_text_index),
    reading("db.idx.fulltext.queryNodes", 2..=2, SCORED_NODES, |it| searches::text(it, Node)),
    reading("db.idx.fulltext.queryRelationships", 2..=2, SCORED_EDGES, |it| {
        searches::text(it, Edge)
    }),
    reading("db.idx.vector.queryNodes", 4..=4, SCORED_NODES, |it| searches::nearest(it, Node)),
    reading("db.idx.vector.queryRelationships", 4..=4, SCORED_EDGES, |it| {
        searches::nearest(it, Edge)
    }),
    reading("db.indexes", 0..=0, catalog::INDEX_COLUMNS, catalog::indexes),
    reading("db.labels", 0..=0, &["label"], |it| catalog::names(it, NameKind::Label)),
    reading("db.meta.stats", 0..=0, catalog::COUNT_COLUMNS, catalog::counts),
    reading("db.propertyKeys", 0..=0, &["propertyKey"], |it| catalog::names(it, NameKind::Key)),
    reading("db.relationshipTypes", 0..=0, &["relationshipType"], |it| {
        catalog::names(it, NameKind::Type)
    }),
    reading("dbms.procedures", 0..=0, &["name", "mode"], list_procedures),
];

/// The procedure of a name in any case.
pub(crate) fn signature(name: &str) -> Option<&'static Signature> {
    find(name).map(|procedure| &procedure.signature)
}

pub(crate) fn creates_indexes(signature: &Signature) -> bool {
    signature.name == CREATE_TEXT_INDEX
}

/// Runs a procedure, and returns its rows one after another.
pub(crate) fn call(
    graph: &mut StoredGraph<'_, '_>,
    signature: &'static Signature,
    arguments: &[Value],
) -> Result<Vec<Value>> {
    let name = signature.name;
    let unknown =
        || Error::new(ErrorKind::Semantic, format!("Procedure `{name}` is not registered"));
    let procedure = find(name).ok_or_else(unknown)?;
    let mut call = Invocation::new(graph, name, arguments);
    (procedure.body)(&mut call)?;
    Ok(call.finish())
}

fn find(name: &str) -> Option<&'static Procedure> {
    PROCEDURES.iter().find(|procedure| procedure.signature.name.eq_ignore_ascii_case(name))
}

fn list_procedures(call: &mut Invocation<'_, '_, '_>) -> Result<()> {
    for Procedure { signature, .. } in PROCEDURES {
        let mode = if signature.writes { "WRITE" } else { "READ" };
        call.row(&[signature.name.into(), mode.into()])?;
    }
    Ok(())
}

const fn reading(
    name: &'static str,
    arguments: RangeInclusive<usize>,
    columns: &'static [&'static str],
    body: Body,
) -> Procedure {
    Procedure { signature: Signature { name, arguments, columns, writes: false }, body }
}

const fn writing(name: &'static str, arguments: RangeInclusive<usize>, body: Body) -> Procedure {
    Procedure { signature: Signature { name, arguments, columns: &[], writes: true }, body }
}
