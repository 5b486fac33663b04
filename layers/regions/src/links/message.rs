//! What servers of regions say to each other. A message is its tag, and then its content as
//! [`wire`](crate::state::wire) encodes it.

use std::collections::BTreeMap;

use ferrokit_redis::Refusal;

use super::framing::CONTROL_BYTES_MAX;
use super::{Homes, Servers};
use crate::copying::{Bookmark, Census, Question};
use crate::crdt::{Epoch, Time, Writer};
use crate::state::wire::{Wire, wire_fields};
use crate::state::{Heard, Mesh, Round, Scope, Slots, Stale, failure, is_name};

macro_rules! messages {
    ($($(#[$doc:meta])* $tag:literal $name:ident $(($binding:ident: $content:ty))?,)+) => {
        #[derive(Debug)]
        pub(super) enum Message {
            $($(#[$doc])* $name $(($content))?,)+
        }

        impl Wire for Message {
            fn put(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$name $(($binding))? => {
                        out.push($tag);
                        $($binding.put(out);)?
                    })+
                }
            }

            fn take(rest: &mut &[u8]) -> Option<Self> {
                match rest.split_off_first()? {
                    $($tag => Some(Self::$name $((<$content as Wire>::take(rest)?))?),)+
                    _ => None,
                }
            }
        }
    };
}

messages! {
    /// Commits of the log, or a step of a merge.
    0 Batch(batch: Batch),
    /// A step of a copy.
    1 Chunk(chunk: Chunk),
    /// The first message of the server that has dialed.
    2 Hello(hello: Box<Hello>),
    /// The answer to `Hello`, `Lock` and `Enter`.
    3 Greeting(greeting: Box<Greeting>),
    /// Why the connection ends.
    4 Refusal(why: String),
    /// Keeps other additions away from this server, until the connection ends.
    5 Lock,
    /// The outcome of an addition.
    6 Enter(mesh: Mesh),
    7 Beat(beat: Beat),
    /// The mesh, whenever it has changed.
    8 Gossip(mesh: Mesh),
    9 Mark(mark: Mark),
    10 Ack(ack: Ack),
    /// Asks for a copy of the keys in some slots.
    11 Copy(request: CopyRequest),
    /// Follows the last `Chunk`.
    12 Copied,
    /// The link ends without a failure.
    13 Bye,
    /// Precedes an addition that may replace values. An earlier release ends the connection.
    14 Question(question: Question),
    15 Census(census: Census),
    /// Asks for all changes that have reached the store, and answers that.
    16 Seen(seen: Heard),
    /// Replaces those of the sender, which has none at first. An earlier release ends the link.
    17 Homes(homes: Homes),
}

#[derive(Debug)]
pub(super) struct Hello {
    /// The region that was meant. Only that one learns from the greeting.
    pub(super) target: String,
    /// `None` if the connection is not to become a link.
    pub(super) rank: Option<Rank>,
    pub(super) greeting: Greeting,
}

/// Of two links between the same servers, both keep the one with the higher rank.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    /// Whether an operator gave the address.
    pub(super) is_given: bool,
    pub(super) dialer: Writer,
}

/// What a server says of itself. One that takes no part, such as a replica, has no slots.
#[derive(Debug, Clone, Default)]
pub(super) struct Greeting {
    pub(super) name: String,
    pub(super) servers: Servers,
    pub(super) writer: Writer,
    pub(super) term: u64,
    pub(super) slots: Slots,
    /// The slots that its last terms have gained, the latest first, as long as nothing else changed.
    pub(super) gained: Vec<Slots>,
    pub(super) scope: Scope,
    pub(super) mesh: Mesh,
    pub(super) round: Round,
    pub(super) stale: Option<Stale>,
    pub(super) heard: Heard,
    pub(super) has_data: bool,
    pub(super) paused: Vec<String>,
    /// The primaries that it has links with, and their regions.
    pub(super) linked: BTreeMap<Writer, String>,
}

/// How far a session has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// The next number of the sender's log.
    pub(super) position: u64,
    /// The number of the last complete merge. `None` if earlier commits may be missing.
    pub(super) merge: Option<u64>,
    /// The number of the last checkpoint of a merge. It also rises when a merge ends.
    pub(super) checkpoint: u64,
}

#[derive(Debug)]
pub(super) struct CopyRequest {
    pub(super) slots: Slots,
    pub(super) from: Bookmark,
}

#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) bytes: Vec<u8>,
    /// Where another link would go on after it.
    pub(super) bookmark: Bookmark,
}

#[derive(Debug)]
pub(super) struct Batch {
    pub(super) progress: Progress,
    /// With this batch, the receiver has all the sender's changes up to this time.
    pub(super) through: Option<Time>,
    /// Whether a merge of all slots runs, or will follow.
    pub(super) merges_all: bool,
    /// Each commit after its length.
    pub(super) commits: Vec<u8>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Ack {
    pub(super) progress: Progress,
    /// How often the receiver has needed a merge on this link.
    pub(super) demands: u64,
}

#[derive(Debug)]
pub(super) struct Mark {
    pub(super) round: Round,
    /// What the sender has heard since its last mark.
    pub(super) heard: Heard,
}

#[derive(Debug)]
pub(super) struct Beat {
    /// The rounds go on until this epoch.
    pub(super) wanted: Epoch,
    pub(super) wall_ms: u64,
    pub(super) monotonic_ms: u64,
    /// The `monotonic_ms` of the last beat that has arrived, plus the time since then.
    pub(super) echo_ms: Option<u64>,
}

wire_fields!(Hello: target, rank, greeting);
wire_fields!(Rank: is_given, dialer);
wire_fields!(Greeting: name, servers, writer, term, slots, gained, scope, mesh, round, stale,
    heard, has_data, paused, linked);
wire_fields!(Progress: position, merge, checkpoint);
wire_fields!(CopyRequest: slots, from);
wire_fields!(Chunk: bytes, bookmark);
wire_fields!(Batch: progress, through, merges_all, commits);
wire_fields!(Ack: progress, demands);
wire_fields!(Mark: round, heard);
wire_fields!(Beat: wanted, wall_ms, monotonic_ms, echo_ms);

impl Message {
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let has_keys = matches!(bytes, [0 | 1 | 14 | 15 | 17, ..]);
        if !has_keys && bytes.len() > CONTROL_BYTES_MAX {
            return None;
        }
        Self::take(&mut bytes).filter(|message| bytes.is_empty() && message.has_valid_names())
    }

    fn has_valid_names(&self) -> bool {
        let is_valid = |mesh: &Mesh| mesh.members.keys().all(|name| is_name(name));
        match self {
            Self::Hello(hello) => is_name(&hello.greeting.name) && is_valid(&hello.greeting.mesh),
            Self::Greeting(greeting) => is_name(&greeting.name) && is_valid(&greeting.mesh),
            Self::Enter(mesh) | Self::Gossip(mesh) => is_valid(mesh),
            Self::Homes(homes) => homes.values().all(|name| is_name(name)),
            _ => true,
        }
    }
}

impl Greeting {
    pub(super) fn is_live(&self) -> bool {
        self.stale.is_none()
    }

    pub(super) fn has_peers(&self) -> bool {
        self.mesh.has_peers_of(&self.name)
    }

    /// Returns the slots that it has gained after a term, or `None` if more may have changed.
    pub(super) fn gained_since(&self, term: u64) -> Option<Slots> {
        let terms = usize::try_from(self.term.checked_sub(term)?).ok()?;
        Some(self.gained.get(..terms)?.iter().fold(Slots::default(), |all, slots| all.union(slots)))
    }

    /// Returns the last round in which the store was up to date.
    pub(super) fn data_round(&self) -> Round {
        self.stale.as_ref().map_or(self.round, |stale| stale.round)
    }
}

pub(super) fn unexpected() -> Refusal {
    failure("the other server has sent a message out of turn")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(name: &str) -> Vec<u8> {
        let mut greeting =
            Greeting { name: "eu".to_owned(), slots: Slots::all(), ..Greeting::default() };
        greeting.mesh.raise(name, Default::default()).about.scope = Scope::all();
        let mut bytes = Vec::new();
        Message::Greeting(Box::new(greeting)).put(&mut bytes);
        bytes
    }

    #[test]
    fn a_malformed_message_is_refused() {
        let whole = encoded("us");
        assert!(Message::decode(&whole).is_some());
        assert!(Message::decode(&encoded("u\r\ns")).is_none());
        for len in 0..whole.len() {
            assert!(Message::decode(&whole[..len]).is_none());
            let with_huge_number = [&whole[..len], &[0xff; 8], &[0x7f]].concat();
            assert!(Message::decode(&with_huge_number).is_none());
        }
    }
}
