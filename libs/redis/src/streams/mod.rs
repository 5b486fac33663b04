//! Commands on streams: XADD, XRANGE, XREADGROUP, XCLAIM and others.
//!
//! | sections | content | module |
//! |---|---|---|
//! | 0 to 2 | a deque of the entries, by id | `entries` |
//! | 3 | a note with ids and counters, which keeps an empty stream in existence | `state` |
//! | 4 | a tree of the groups and their consumers | `directory` |
//! | 5 | a tree of the pending entries, by group and by consumer | `pending` |
//!
//! Every method fails with `WRONG_TYPE` for a key of another type, and with the engine's errors.
//! Times are Unix milliseconds.

mod claim;
mod contents;
mod directory;
mod entries;
mod groups;
mod id;
mod info;
mod node;
mod pending;
mod read;
mod references;
mod release;
mod state;
pub(crate) mod transfer;
mod trim;

use std::ops::RangeInclusive;

pub use self::claim::{AutoClaimed, ClaimOptions, ClaimedParts};
pub use self::contents::{ConsumerContents, GroupContents, StreamContents};
pub(crate) use self::contents::{export, import};
pub use self::entries::{EntryRef, StreamEntry, VisitEntries};
pub use self::groups::{ConsumerName, GroupPosition, GroupRefusal};
pub use self::id::{NewId, StreamId};
pub use self::info::{ConsumerInfo, GroupInfo, PendingSummary, StreamDetails, StreamInfo};
pub use self::pending::{Delivery, PendingEntry, PendingFilter};
pub use self::read::{GroupRead, ReadItem, ReadStart, VisitRead};
pub use self::references::{References, Removal};
pub use self::release::{Recount, ReleaseOptions};
use self::state::State;
pub use self::trim::{Threshold, Trim};
use crate::collection::{Collection, Deque, End, Tree};
use crate::db::Db;
use crate::events::{Event, EventClass};
use crate::refusal::{Refusal, Result};
use crate::value::Type;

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

impl Db<'_> {
    /// XADD: appends an entry of at least one field, and returns its id. `None` if the key stays
    /// absent. Fails unless the id is above the stream's last one.
    pub async fn stream_add(
        &mut self,
        key: &[u8],
        fields: &[(&[u8], &[u8])],
        options: AddOptions,
    ) -> Result<Option<StreamId>> {
        self.stream_add_with(key, fields, options, References::Keep).await
    }

    /// Like [`stream_add`](Self::stream_add), but its trimming may heed the groups.
    pub async fn stream_add_with(
        &mut self,
        key: &[u8],
        fields: &[(&[u8], &[u8])],
        options: AddOptions,
        references: References,
    ) -> Result<Option<StreamId>> {
        if fields.is_empty() {
            return Err(Refusal::wrong_arity("xadd"));
        }
        if options.id == NewId::Exactly(StreamId::MIN) {
            return Err(Refusal::text("ERR The ID specified in XADD must be greater than 0-0"));
        }
        let mut stream = self.write_collection(key, Type::Stream).await?;
        if options.only_if_present && !stream.exists() {
            return Ok(None);
        }
        let mut state = State::of(&stream)?;
        let id = options.id.after(state.last_id, stream.timestamp().0)?;
        entries::append(&mut stream, &mut state, id, fields).await?;
        stream.note_addition();
        notify(&mut stream, "xadd");
        if let Some(trim) = options.trim {
            trim.apply_with(&mut stream, &mut state, references).await?;
        }
        state.save(&mut stream);
        stream.commit().await?;
        Ok(Some(id))
    }

    /// XLEN.
    pub async fn stream_len(&mut self, key: &[u8]) -> Result<usize> {
        Ok(Deque::len_in(&self.read_header(key, Type::Stream).await?))
    }

    /// XRANGE and XREVRANGE: visits up to `count` entries from one end of a range, and returns how
    /// many. `None` if the key is absent.
    pub async fn stream_range(
        &mut self,
        key: &[u8],
        ids: RangeInclusive<StreamId>,
        from: End,
        count: usize,
        visit: &mut VisitEntries<'_>,
    ) -> Result<Option<usize>> {
        let mut stream = self.read_collection(key, Type::Stream).await?;
        let visited = entries::visit_ids(&mut stream, ids, from, count, visit).await?;
        Ok(stream.exists().then_some(visited))
    }

    /// XDEL: returns how many of the entries existed. Those that are pending stay pending.
    pub async fn stream_remove(&mut self, key: &[u8], ids: &[StreamId]) -> Result<usize> {
        let mut stream = self.write_collection(key, Type::Stream).await?;
        let mut state = State::of(&stream)?;
        let mut removed = 0;
        for (done, id) in ids.iter().enumerate() {
            if let Some(ranks) = entries::find(&mut stream, *id).await? {
                entries::remove(&mut stream, &mut state, ranks).await?;
                state.max_deleted_id = state.max_deleted_id.max(*id);
                removed += 1;
            }
            stream.pace(done).await;
        }
        if removed > 0 {
            state.save(&mut stream);
            commit(stream.without_waking(), "xdel").await?;
        }
        Ok(removed)
    }

    /// XTRIM: removes the oldest entries, and returns how many.
    pub async fn stream_trim(&mut self, key: &[u8], trim: Trim) -> Result<usize> {
        self.stream_trim_with(key, trim, References::Keep).await
    }

    /// Like [`stream_trim`](Self::stream_trim), but it may heed the groups.
    pub async fn stream_trim_with(
        &mut self,
        key: &[u8],
        trim: Trim,
        references: References,
    ) -> Result<usize> {
        let mut stream = self.write_collection(key, Type::Stream).await?;
        let mut state = State::of(&stream)?;
        let removed = trim.apply_with(&mut stream, &mut state, references).await?;
        if removed > 0 {
            state.save(&mut stream);
            stream.without_waking().commit().await?;
        }
        Ok(removed)
    }

    /// XSETID: sets the last id, and the counters that are given. Fails if the key is absent, or
    /// if they contradict each other or the entries.
    pub async fn stream_set_id(
        &mut self,
        key: &[u8],
        last_id: StreamId,
        entries_added: Option<u64>,
        max_deleted_id: Option<StreamId>,
    ) -> Result<()> {
        check_max_deleted_id(last_id, max_deleted_id.unwrap_or_default())?;
        let mut stream = self.write_collection(key, Type::Stream).await?;
        let mut state = State::of_present(&stream)?;
        let len = Deque::len(&stream);
        if last_id < state.max_deleted_id {
            return Err(too_small("ID", "current max_deleted_entry_id"));
        }
        if entries::visit_after(&mut stream, last_id, 1, &mut |_| {}).await? > 0 {
            return Err(too_small("ID", "the target stream top item"));
        }
        if entries_added.is_some_and(|added| added < len as u64) {
            return Err(too_small("entries_added", "the target stream length"));
        }
        state.last_id = last_id;
        state.entries_added = entries_added.unwrap_or(state.entries_added);
        state.max_deleted_id =
            max_deleted_id.filter(|id| *id != StreamId::MIN).unwrap_or(state.max_deleted_id);
        state.save(&mut stream);
        commit(stream.without_waking(), "xsetid").await
    }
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
