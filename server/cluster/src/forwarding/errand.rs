//! [`Errand`]: a request in parts, and how their replies become one.

use std::sync::Arc;

use ferrokit_module::Gather;
use ferrokit_protocol::{Reply, parse_integer};
use ferrokit_redis_client::{Requests, Token};
use ferrokit_server_core::scripts::Script;
use ferrokit_slots::{NodeId, Slot};

/// What other servers do for one request.
pub struct Errand {
    pub parts: Vec<Part>,
    pub(crate) merge: Merge,
    pub writes: bool,
    /// It may wait for as long as its client does.
    pub(crate) may_block: bool,
    /// Present if the one part goes to every shard. It then makes the reply.
    pub(crate) gather: Option<Gather>,
    pub(crate) empty_shards: EmptyShards,
}

/// What such a part does about the shards without slots. Their answers never count.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum EmptyShards {
    Skipped,
    /// Those that can be reached get it after the others.
    Tried,
    Needed,
}

/// The commands for one server. The reply of the last one counts.
pub struct Part {
    pub target: Target,
    pub requests: Requests,
    /// The scripts that they name by their digests.
    pub scripts: Vec<Arc<Script>>,
    /// The place of each of its keys among those of the whole request.
    pub places: Vec<usize>,
}

#[derive(Clone, Copy)]
pub enum Target {
    Slot(Slot),
    Server(NodeId),
    Shard(u64),
}

/// How the replies of the parts become one. An error among them is the reply in any case.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Merge {
    /// They are all the same, or there is only one.
    Any,
    Sum,
    /// The least answer to a WAIT for so many replicas.
    Wait(i64),
    /// The least answer to a REGION WAIT for so many regions.
    RegionWait(i64),
    /// Each is an array with a string or null for each key.
    ByKey,
    /// The one part begins to watch keys.
    Watch,
    /// The one part is a transaction.
    Exec,
}

impl Part {
    pub fn new(target: Target) -> Self {
        Self { target, requests: Requests::default(), scripts: Vec::new(), places: Vec::new() }
    }

    pub fn with<'w>(self, words: impl IntoIterator<Item = &'w [u8]>) -> Self {
        Self { requests: self.requests.with(words), ..self }
    }
}

/// Takes an integer or the header of an array from the front, and returns its number.
pub fn take_header(bytes: &mut &[u8]) -> Option<i64> {
    parse_integer(Token::take_any(bytes)?.text)
}

pub fn take_string<'b>(bytes: &mut &'b [u8]) -> Option<&'b [u8]> {
    Token::take_any(bytes).filter(|token| token.kind == b'$').map(|token| token.text)
}

impl Errand {
    pub fn new(parts: Vec<Part>, merge: Merge, writes: bool) -> Self {
        Self {
            parts,
            merge,
            writes,
            may_block: false,
            gather: None,
            empty_shards: EmptyShards::Skipped,
        }
    }

    pub(crate) fn is_wait(&self) -> bool {
        matches!(self.merge, Merge::Wait(_))
    }

    pub(super) fn is_region_wait(&self) -> bool {
        matches!(self.merge, Merge::RegionWait(_))
    }

    /// Whether it is a wait that has got the replicas or the regions that it asks for.
    pub(super) fn confirms_writes(&self, replies: &[Vec<u8>]) -> bool {
        let (Merge::Wait(wanted) | Merge::RegionWait(wanted)) = self.merge else { return false };
        replies.iter().all(|reply| take_header(&mut reply.as_slice()) >= Some(wanted.max(1)))
    }

    pub(super) fn merge(&self, replies: &[Vec<u8>], reply: &mut Reply) {
        if let Some(error) = replies.iter().find(|reply| reply.starts_with(b"-")) {
            return reply.raw(error);
        }
        let numbers = replies.iter().map(|reply| take_header(&mut reply.as_slice()).unwrap_or(0));
        match self.merge {
            Merge::Any | Merge::Watch | Merge::Exec => {
                replies.iter().take(1).for_each(|it| reply.raw(it))
            }
            Merge::Sum => reply.integer(numbers.fold(0, i64::saturating_add)),
            Merge::Wait(_) | Merge::RegionWait(_) => reply.integer(numbers.min().unwrap_or(0)),
            Merge::ByKey => {
                let mut values = vec![None; self.parts.iter().map(|part| part.places.len()).sum()];
                for (part, mut rest) in self.parts.iter().zip(replies.iter().map(Vec::as_slice)) {
                    take_header(&mut rest);
                    part.places.iter().for_each(|place| values[*place] = take_string(&mut rest));
                }
                reply.array(values.len());
                values.into_iter().for_each(|value| reply.bulk_or_null(value));
            }
        }
    }
}
