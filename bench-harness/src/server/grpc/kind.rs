//! [`Kind`]: what a name in `--servers` stands for.

use super::keys::Keys;
use crate::server::command::Workload;

/// What runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Program {
    Node,
    Etcd,
    Empty,
    Embedded,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Kind {
    pub(super) program: Program,
    pub(super) is_cluster: bool,
    /// The generator calls through `ferrokit-client`.
    pub(super) uses_client: bool,
    pub(super) keys: Keys,
}

const NODE: Kind = Kind::single(Program::Node);
const NODE_CLUSTER: Kind = Kind { is_cluster: true, ..NODE };
const ETCD: Kind = Kind::single(Program::Etcd);

const KINDS: [(&str, Kind); 10] = [
    ("node", NODE),
    ("client", Kind { uses_client: true, ..NODE }),
    ("node-cluster", NODE_CLUSTER),
    ("client-cluster", Kind { uses_client: true, ..NODE_CLUSTER }),
    ("one-range", Kind { keys: Keys::OneRange, ..NODE_CLUSTER }),
    ("two-ranges", Kind { keys: Keys::TwoRanges, ..NODE_CLUSTER }),
    ("etcd", ETCD),
    ("etcd-cluster", Kind { is_cluster: true, ..ETCD }),
    ("empty-grpc", Kind::single(Program::Empty)),
    ("embedded", Kind::single(Program::Embedded)),
];

impl Kind {
    const fn single(program: Program) -> Self {
        Self { program, is_cluster: false, uses_client: false, keys: Keys::Plain }
    }

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        KINDS.iter().find(|(known, _)| *known == name).map(|(_, kind)| *kind)
    }

    /// All of them, for messages.
    pub(crate) fn names() -> String {
        KINDS.map(|(name, _)| name).join(", ")
    }

    pub(super) fn has_engine(self) -> bool {
        matches!(self.program, Program::Node | Program::Embedded)
    }

    pub(super) fn supports(self, workload: Workload) -> bool {
        match workload {
            Workload::Get => true,
            Workload::Set => self.program != Program::Empty,
            Workload::Commit => self.has_engine(),
            Workload::Incr | Workload::Mset => false,
        }
    }
}
