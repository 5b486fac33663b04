//! [`Graph`]: what a query needs of the graph on which it runs, and of the world around that.

use std::sync::Arc;
use std::time::Duration;

use crate::schema::{EntityKind, IndexName, NameKind, RangeIndex, Seek, Signature};
use crate::value::{Edge, EdgeId, Map, NodeId, Token, Value};
use crate::{Result, Statistics};

/// What has properties.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Entity {
    /// A node.
    Node(NodeId),
    /// An edge.
    Edge(EdgeId),
}

/// Which edges of a node. A loop is among both.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Side {
    /// Those that begin there.
    Outgoing,
    /// Those that end there.
    Incoming,
}

/// Some edges of one node.
#[derive(Debug, Clone, Copy)]
pub struct Hop {
    /// The node.
    pub node: NodeId,
    /// Which of its edges.
    pub side: Side,
    /// Only those of this type.
    pub kind: Option<Token>,
    /// Only those whose other end is this node. The cost is then logarithmic in the degree.
    pub neighbour: Option<NodeId>,
}

/// Where a listing goes on. It begins as the default, and stays valid when the graph is changed.
///
/// Each call of a listing appends up to a few hundred items, or none.
#[derive(Debug, Default, Clone)]
pub struct Cursor {
    /// Whether the last call has ended the listing.
    pub is_done: bool,
    /// For the graph's own use.
    pub position: u128,
    /// For the graph's own use.
    pub key: Vec<u8>,
}

/// The limits of a query, its clocks and its chance.
pub trait Host {
    /// Notes so many steps of about 50 ns. Other work may run meanwhile.
    ///
    /// # Errors
    /// If the query has run out of time or of stack.
    fn work(&mut self, steps: usize) -> Result<()>;

    /// Notes memory that the query is about to hold.
    ///
    /// # Errors
    /// If that is more than it may have. Nothing is noted then.
    fn reserve(&mut self, bytes: usize) -> Result<()>;

    /// Gives reserved memory back.
    fn release(&mut self, bytes: usize);

    /// Milliseconds since 1970, at the beginning of the query.
    fn now_millis(&self) -> i64;

    /// The time since the beginning of the query.
    fn elapsed(&self) -> Duration;

    /// 64 random bits.
    fn random(&mut self) -> u64;
}

/// A property graph, as one query sees it: with its own writes, and without those of others.
///
/// Any method may fail with an error of the storage or of a limit. The query then fails, and none of
/// its writes stay. A deleted entity is in no listing, and changes to it are ignored. Its labels and
/// properties can be read until the query ends.
pub trait Graph: Host {
    /// The token of a name, if the graph has ever had that name.
    fn token(&self, kind: NameKind, name: &str) -> Option<Token>;

    /// The name of a token that this graph has given out.
    fn name(&self, kind: NameKind, token: Token) -> Arc<str>;

    /// How many nodes have a label, or edges a type. Without one, how many there are. It is exact.
    fn count(&mut self, entity: EntityKind, label: Option<Token>) -> Result<u64>;

    /// Whether this index can be used.
    fn has_index(&self, index: RangeIndex) -> bool;

    /// Whether this index exists, even if it cannot be used yet.
    fn defines_index(&self, index: RangeIndex) -> bool {
        self.has_index(index)
    }

    /// About how many entities have the same value in an index.
    fn matches_per_value(&mut self, index: RangeIndex) -> Result<f64>;

    /// Whether there is such a node or edge, and it is not deleted.
    fn exists(&mut self, entity: Entity) -> Result<bool>;

    /// The edge with an id.
    fn edge(&mut self, id: EdgeId) -> Result<Option<Edge>>;

    /// Whether a node has a label.
    fn has_label(&mut self, node: NodeId, label: Token) -> Result<bool>;

    /// The labels of a node, in ascending order.
    fn labels(&mut self, node: NodeId) -> Result<Vec<Token>>;

    /// The value of a property, or null.
    fn property(&mut self, entity: Entity, key: Token) -> Result<Value>;

    /// All properties, in the order in which they were added.
    fn properties(&mut self, entity: Entity) -> Result<Vec<(Token, Value)>>;

    /// Lists the nodes with a label, or all, in the order of their ids. The position of the cursor
    /// is the least id that is still to come, and the caller may set it.
    fn scan_nodes(
        &mut self,
        label: Option<Token>,
        cursor: &mut Cursor,
        out: &mut Vec<NodeId>,
    ) -> Result<()>;

    /// Lists the edges of a type, or all, in the order of their ids. Their properties are then near.
    fn scan_edges(
        &mut self,
        kind: Option<Token>,
        cursor: &mut Cursor,
        out: &mut Vec<Edge>,
    ) -> Result<()>;

    /// Lists edges of a node, by type, then by neighbour, and then by id.
    fn expand(&mut self, hop: Hop, cursor: &mut Cursor, out: &mut Vec<Edge>) -> Result<()>;

    /// How many edges [`expand`](Self::expand) would list.
    fn degree(&mut self, hop: Hop) -> Result<u64>;

    /// Whether [`seek`](Self::seek) lists only true matches for this.
    fn is_exact(&self, seek: &Seek) -> bool;

    /// Lists each entity of an index that matches once. It may list others of that index too.
    fn seek(
        &mut self,
        index: RangeIndex,
        seek: &Seek,
        cursor: &mut Cursor,
        out: &mut Vec<Entity>,
    ) -> Result<()>;

    /// The token of a name, which is added if it is new.
    fn add_name(&mut self, kind: NameKind, name: &str) -> Result<Token>;

    /// Creates a node. No key comes twice, and nulls are left out. A value that cannot be a property
    /// is an error, here and below.
    fn create_node(&mut self, labels: &[Token], properties: &[(Token, Value)]) -> Result<NodeId>;

    /// Creates an edge. It is an error if one of its nodes is deleted.
    fn create_edge(
        &mut self,
        kind: Token,
        source: NodeId,
        target: NodeId,
        properties: &[(Token, Value)],
    ) -> Result<Edge>;

    /// Sets properties. A null removes one.
    fn set_properties(&mut self, entity: Entity, changes: &[(Token, Value)]) -> Result<()>;

    /// Adds a label, unless the node has it.
    fn add_label(&mut self, node: NodeId, label: Token) -> Result<()>;

    /// Removes a label, if the node has it.
    fn remove_label(&mut self, node: NodeId, label: Token) -> Result<()>;

    /// Deletes an edge, or a node with its edges.
    fn delete(&mut self, entity: Entity) -> Result<()>;

    /// Creates an index, and fills it.
    fn create_index(&mut self, index: &IndexName, options: &Map) -> Result<()>;

    /// Removes an index.
    fn drop_index(&mut self, index: &IndexName) -> Result<()>;

    /// Runs a procedure. Returns its rows one after another, each with all columns of its signature.
    fn call(&mut self, procedure: &'static Signature, arguments: &[Value]) -> Result<Vec<Value>>;

    /// What the query has changed so far.
    fn statistics(&self) -> Statistics;
}
