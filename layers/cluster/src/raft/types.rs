//! openraft's types, and their conversions to and from the messages.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use openraft::type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use openraft::{EmptyNode, EntryPayload, Membership, SnapshotMeta, StoredMembership};

use crate::wire::entry::Payload;
use crate::wire::{self, Applied, LogPoint, Members, ReplicaId, Voters};

openraft::declare_raft_types!(
    pub(super) Types:
        D = Command,
        R = (),
        NodeId = ReplicaId,
        Node = EmptyNode,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, ReplicaId>,
);

pub(super) type LogId = LogIdOf<Types>;
pub(super) type Vote = VoteOf<Types>;
pub(super) type Entry = EntryOf<Types>;

/// An empty one changes nothing.
#[derive(Clone)]
pub(super) struct Command(pub(super) Bytes);

/// Leaves out the data of users.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

pub(super) fn point(id: LogId) -> LogPoint {
    LogPoint { term: id.committed_leader_id().term, index: id.index() }
}

pub(super) fn log_id(point: LogPoint) -> LogId {
    LogId::new_term_index(point.term, point.index)
}

pub(super) fn stored_vote(vote: Vote) -> wire::Vote {
    let leader = vote.leader_id();
    let candidate = Some(leader.voted_for);
    wire::Vote { term: leader.term, candidate, is_committed: vote.is_committed() }
}

pub(super) fn vote(stored: wire::Vote) -> Vote {
    let candidate = stored.candidate.unwrap_or_default();
    match stored.is_committed {
        true => Vote::new_committed(stored.term, candidate),
        false => Vote::new(stored.term, candidate),
    }
}

pub(super) fn members(membership: &Membership<ReplicaId, EmptyNode>) -> Members {
    let voters = |set: &BTreeSet<_>| Voters { replicas: set.iter().copied().collect() };
    Members {
        voters: membership.get_joint_config().iter().map(voters).collect(),
        learners: membership.non_write_voter_ids().collect(),
    }
}

fn membership(members: &Members) -> Membership<ReplicaId, EmptyNode> {
    let voters = members.voters.iter().map(|voters| voters.replicas.iter().copied().collect());
    Membership::new_with_defaults(voters.collect(), members.replicas())
}

pub(super) fn stored_entry(entry: Entry) -> wire::Entry {
    let payload = match entry.payload {
        EntryPayload::Blank => None,
        EntryPayload::Normal(Command(command)) => Some(Payload::Command(command)),
        EntryPayload::Membership(membership) => Some(Payload::Members(members(&membership))),
    };
    wire::Entry { point: Some(point(entry.log_id)), payload }
}

pub(super) fn entry(stored: &wire::Entry) -> Entry {
    let payload = match &stored.payload {
        None => EntryPayload::Blank,
        Some(Payload::Command(command)) => EntryPayload::Normal(Command(command.clone())),
        Some(Payload::Members(members)) => EntryPayload::Membership(membership(members)),
    };
    Entry { log_id: log_id(stored.point.unwrap_or_default()), payload }
}

pub(super) fn stored_membership(applied: &Applied) -> StoredMembershipOf<Types> {
    let membership = applied.members.as_ref().map(membership).unwrap_or_default();
    StoredMembership::new(applied.members_point.map(log_id), membership)
}

pub(super) fn snapshot_meta(applied: &Applied) -> SnapshotMetaOf<Types> {
    let last_log_id = applied.point.map(log_id);
    SnapshotMeta { last_log_id, last_membership: stored_membership(applied) }
}

pub(super) fn io_error(error: ferrokit_engine::Error) -> std::io::Error {
    std::io::Error::other(error)
}
