//! Commands on streams: XADD, XRANGE, XREADGROUP, XCLAIM and others.
//!
//! | sections | content | module |
//! |---|---|---|
//! | 0 to 2 | a deque of the entries, by id | `entries` |
//! | 3 | a note with ids and counters, which keeps an empty stream in existence | `state`, `extras` |
//! | 4 | a tree of the groups and their consumers | `directory` |
//! | 5 | a tree of the pending entries, by group and by consumer | `pending` |
//! | 5 | in the same tree: their order for claims, and the messages of producers | `queue`, `due`, `idempotence` |
//! | 5 | in the same tree: what a group must remember if regions share the stream | `shared` |
//!
//! Every method fails with `WRONG_TYPE` for a key of another type, and with the engine's errors.
//! Times are Unix milliseconds.

mod backlog;
mod claim;
mod commands;
mod contents;
mod directory;
mod due;
mod entries;
mod extras;
pub(crate) mod feed;
mod groups;
pub(crate) mod idempotence;
mod info;
mod join;
mod node;
mod pending;
mod producer_commands;
mod queue;
mod read;
mod references;
mod release;
mod shared;
mod state;
mod steps;
pub(crate) mod transfer;
mod trim;
pub(crate) mod whole;

use ferrokit_protocol::refusal::{Refusal, Result};

pub use self::backlog::{Backlog, BatchLimits};
pub use self::claim::{AutoClaimed, ClaimOptions, ClaimedParts};
pub(crate) use self::contents::{Additions, export, export_whole, import};
pub use self::contents::{ConsumerContents, GroupContents, StreamContents};
pub use self::entries::{EntryRef, StreamEntry, VisitEntries};
pub use self::groups::{ConsumerName, GroupPosition, GroupRefusal};
pub use self::idempotence::{Message, ProducerInfo, Retention};
pub use self::info::{
    ConsumerInfo, GroupInfo, PendingSummary, StreamDetails, StreamInfo, StreamReport,
};
pub use self::join::{Fields, SharedProgress, StreamJoin};
pub use self::pending::{Delivery, PendingEntry, PendingFilter};
pub use self::read::{
    ClaimingRead, GroupRead, Idleness, ReadItem, ReadStart, VisitClaimingRead, VisitRead,
};
pub use self::references::{References, Removal};
pub use self::release::{Recount, ReleaseOptions};
pub use self::trim::{Threshold, Trim};
use crate::collection::{Collection, Tree};
pub use crate::layout::stream_id::{NewId, StreamId};
use crate::listeners::events::{Event, EventClass};

const STATE: usize = 3;
const DIRECTORY: Tree = Tree(4);
const PENDING: Tree = Tree(5);

/// The options of XADD.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AddOptions {
    /// The id of the new entry.
    pub id: NewId,
    /// What is removed after the entry is added.
    pub trim: Option<Trim>,
    /// NOMKSTREAM: an absent key stays absent.
    pub only_if_present: bool,
}

/// Checks two arguments of XSETID against each other.
///
/// # Errors
/// If the deleted id is above the last one.
pub fn check_max_deleted_id(last_id: StreamId, max_deleted_id: StreamId) -> Result<()> {
    if last_id < max_deleted_id {
        return Err(too_small("ID", "the provided max_deleted_entry_id"));
    }
    Ok(())
}

fn too_small(argument: &str, bound: &str) -> Refusal {
    Refusal::Text(format!("ERR The {argument} specified in XSETID is smaller than {bound}").into())
}

fn notify(stream: &mut Collection<'_>, event: &'static str) {
    stream.notify(Event::new(EventClass::STREAM, event));
}

async fn commit(stream: &mut Collection<'_>, event: &'static str) -> Result<()> {
    notify(stream, event);
    stream.commit().await
}
