//! [`StoredGraph`]: a graph that is open for one query.

mod building;
mod constraints;
mod deleting;
mod indexes;
mod interface;
mod negatives;
mod reading;
mod verifying;
mod writing;

use std::sync::Arc;

use ferrokit_cypher::graph::{Cursor, Entity, Host};
use ferrokit_cypher::schema::{EntityKind, NameKind, Signature};
use ferrokit_cypher::value::{EdgeId, NodeId, Token};
use ferrokit_cypher::{Result, Statistics, Value};
use ferrokit_module::Refusal;

pub(crate) use self::building::{Build, StepSize};
pub use self::constraints::ConstraintName;
use super::adjacency::Adjacency;
use super::cache::Cache;
use super::format::keys::{Family, Key};
use super::format::state::{Counts, State};
use super::id_sets::IdSets;
use super::marks::Marks;
use super::records::Records;
use super::{Schema, Schemas};
use crate::run::{Entries, Patch, damaged};
use crate::search::Searching;

const ENTITY_KINDS: [EntityKind; 2] = [EntityKind::Node, EntityKind::Edge];
/// What one call of a listing gives.
const LISTED_MAX: usize = 256;

type RunProcedure =
    fn(&mut StoredGraph<'_, '_>, &'static Signature, &[Value]) -> Result<Vec<Value>>;
type Properties = [(Token, Value)];

pub(crate) struct StoredGraph<'q, 'c> {
    entries: Entries<'q, 'c>,
    state: State,
    schema: Arc<Schema>,
    is_schema_changed: bool,
    /// New indexes begin as unfinished ones.
    defers_filling: bool,
    hides_unfinished: bool,
    /// Nodes, and edges.
    kinds: [Entities; 2],
    sets: IdSets,
    /// The counts for which the state has no room.
    further_counts: Cache,
    adjacency: Adjacency,
    searching: Searching,
    procedures: RunProcedure,
    statistics: Statistics,
    /// The labels from this token on are new in this query.
    first_new_label: u32,
    used_new_labels: Marks,
    /// For the record that is being made.
    scratch: Vec<u8>,
}

/// What a query keeps of all nodes, or of all edges.
struct Entities {
    records: Records,
    /// Their records stay until the query ends.
    deleted: Marks,
    /// They may violate a constraint.
    unchecked: Marks,
    /// Lists the ids that earlier queries have freed.
    free_ids: Cursor,
}

#[inline]
fn kind_and_id(entity: Entity) -> (EntityKind, u32) {
    match entity {
        Entity::Node(node) => (EntityKind::Node, node.0),
        Entity::Edge(edge) => (EntityKind::Edge, edge.0),
    }
}

fn entity_of(kind: EntityKind, id: u32) -> Entity {
    match kind {
        EntityKind::Node => Entity::Node(NodeId(id)),
        EntityKind::Edge => Entity::Edge(EdgeId(id)),
    }
}

/// The set of the nodes with a label, or of the blocks with edges of a type.
#[inline]
fn set_of(kind: EntityKind, label: Option<Token>) -> Key {
    label.map_or(Key::new(Family::All, kind), |label| Key::new(Family::Labelled, kind).of(label))
}

fn value_in(properties: &Properties, key: Token) -> &Value {
    properties.iter().find(|(it, _)| *it == key).map_or(&Value::Null, |(_, value)| value)
}

impl Entities {
    fn new(kind: EntityKind, counts: &Counts) -> Self {
        Self {
            records: Records::new(kind),
            deleted: Marks::default(),
            unchecked: Marks::default(),
            free_ids: Cursor { is_done: counts.total == counts.id_limit, ..Cursor::default() },
        }
    }
}

impl<'q, 'c> StoredGraph<'q, 'c> {
    /// Lends the graph to `body`. An absent key is an empty graph, which a writer creates.
    ///
    /// After a success a writer is ready for its commit, and after any error it must be dropped. The
    /// outer error is the store's, and the inner one the query's.
    pub(crate) fn run<T>(
        mut entries: Entries<'q, 'c>,
        schemas: &Schemas,
        procedures: RunProcedure,
        body: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<Result<T>, Refusal> {
        let Some(state) = State::decode(entries.reader().state()) else {
            return Ok(Err(damaged()));
        };
        let schema = match schemas.get(&mut entries, state.stamp) {
            Ok(schema) => schema,
            Err(error) => return entries.failure.map_or(Ok(Err(error)), Err),
        };
        let mut graph = Self {
            kinds: ENTITY_KINDS.map(|kind| Entities::new(kind, &state.counts[kind as usize])),
            first_new_label: schema.names(NameKind::Label).len() as u32,
            entries,
            state,
            schema,
            procedures,
            is_schema_changed: false,
            defers_filling: false,
            hides_unfinished: false,
            sets: IdSets::default(),
            further_counts: Cache::default(),
            adjacency: Adjacency::default(),
            searching: Searching::default(),
            statistics: Statistics::default(),
            used_new_labels: Marks::default(),
            scratch: Vec::new(),
        };
        let outcome = body(&mut graph).and_then(|output| graph.finish().map(|()| output));
        graph.entries.failure.take().map_or(Ok(outcome), Err)
    }

    pub(crate) fn schema(&self) -> &Arc<Schema> {
        &self.schema
    }

    pub(crate) fn may_write(&self) -> bool {
        self.entries.may_write()
    }

    pub(crate) fn search_parts(&mut self) -> (&mut Entries<'q, 'c>, &mut Searching) {
        (&mut self.entries, &mut self.searching)
    }

    /// All ids are below this. A payload can set it to any number.
    #[inline]
    pub(crate) fn id_limit(&self, kind: EntityKind) -> u32 {
        self.state.counts[kind as usize].id_limit
    }

    fn schema_mut(&mut self) -> Result<&mut Schema> {
        self.entries.writer()?;
        self.is_schema_changed = true;
        Ok(Arc::make_mut(&mut self.schema))
    }

    fn finish(&mut self) -> Result<()> {
        if !self.entries.may_write() {
            return Ok(());
        }
        self.check_constraints()?;
        for kind in ENTITY_KINDS {
            self.remove_deleted(kind)?;
            self.kinds[kind as usize].records.cache.flush(&mut self.entries)?;
        }
        self.adjacency.flush(&mut self.entries)?;
        self.sets.cache.flush(&mut self.entries)?;
        self.further_counts.flush(&mut self.entries)?;
        if self.is_schema_changed {
            self.entries.table_put(&Key::SCHEMA.in_table(), &self.schema.encode()?)?;
            self.state.renew_stamp(|| self.entries.random());
        }
        let state = self.state.encode();
        if state != self.entries.reader().state() {
            self.entries.writer()?.set_state(&state);
            self.entries.describe(&Patch::Counts(State::counts_in(&state)))?;
        }
        self.entries.flush_description()
    }
}
