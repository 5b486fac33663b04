//! The messages of `cluster.proto`.

use std::fmt;

use bytes::Bytes;
use ferrokit_engine::{Error, ErrorKind, Result};
use prost::Message;

pub use self::generated::*;
use crate::NodeId;

#[allow(missing_docs, unreachable_pub, clippy::all, reason = "generated")]
mod generated {
    tonic::include_proto!("ferrokit.cluster.v1");
}

/// The bytes of a message.
pub fn encode(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

/// The message in `bytes`, whose fields share their memory.
///
/// # Errors
/// `Corruption`.
pub fn decode<M: Message + Default>(bytes: Bytes) -> Result<M> {
    M::decode(bytes)
        .map_err(|error| Error::new(ErrorKind::Corruption, "cluster", error.to_string()))
}

/// A copy with memory of its own, for a field that outlives its message. A clone would keep it all.
pub fn detach(field: &Bytes) -> Bytes {
    Bytes::copy_from_slice(field)
}

impl ReplicaId {
    /// The id of a replica that its group began with.
    pub const fn founder(node: NodeId) -> Self {
        Self { node, term: 0, index: 0 }
    }
}

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}.{}", self.node, self.term, self.index)
    }
}

impl Applied {
    /// The state that a new group begins with. It stands for an entry that no log has, so every
    /// later replica begins with an image.
    pub fn founding(nodes: &[NodeId]) -> Self {
        let point = Some(LogPoint { term: 0, index: 1 });
        let replicas = nodes.iter().copied().map(ReplicaId::founder).collect();
        let members = Members { voters: vec![Voters { replicas }], learners: Vec::new() };
        Self { point, members: Some(members), members_point: point }
    }
}

impl Members {
    /// Voters and learners. During a joint consensus some come twice.
    pub fn replicas(&self) -> impl Iterator<Item = ReplicaId> {
        self.voting().chain(self.learners.iter().copied())
    }

    /// The voters. During a joint consensus some come twice.
    pub fn voting(&self) -> impl Iterator<Item = ReplicaId> {
        self.voters.iter().flat_map(|voters| voters.replicas.iter().copied())
    }

    /// The nodes of all replicas, in rising order.
    pub fn nodes(&self) -> Vec<NodeId> {
        let mut nodes: Vec<_> = self.replicas().map(|replica| replica.node).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// Whether no change is under way.
    pub fn is_settled(&self) -> bool {
        self.voters.len() == 1 && self.learners.is_empty()
    }

    /// Whether the nodes that count are a majority of each set of voters.
    pub fn has_majority(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        self.voters.iter().all(|Voters { replicas }| {
            2 * replicas.iter().filter(|replica| counts(replica.node)).count() > replicas.len()
        })
    }
}
