//! A full sync on the side of the primary: it sweeps the store while clients go on writing.
//!
//! The changes since the beginning are sent between the entries, as whole values. The replica stores
//! the entries first and the changes afterwards. That gives the primary's data, whichever moment each
//! entry is from.

use std::sync::atomic::Ordering;

use ferrokit_engine::deltas::{encode_batch_end, encode_delta, whole_values};
use ferrokit_engine::{
    Change, ChangePosition, Changes, Delta, DeltaFeed, Entry, ErrorKind, KeyspaceId, ReadOptions,
    SweepCursor,
};
use ferrokit_redis::replica::replicated_keyspaces;

use super::fault::Result;
use super::outlet::{Outlet, Rearrangement};
use crate::replication::message::FromPrimary;
use crate::replication::records::Position;

/// About so many bytes of entries make one message.
const MESSAGE_BYTES: usize = 256 << 10;
/// The bounds of the entries in one step. Their number follows their size.
const ENTRIES_MIN: usize = 8;
const ENTRIES_MAX: usize = 4096;

/// What a keyspace held at the beginning. A swap gives it another name.
struct Contents {
    /// The name under which the replica stores them. It replays the swaps later.
    first_name: KeyspaceId,
    name: KeyspaceId,
    /// `None` once they are sent or cleared.
    cursor: Option<SweepCursor>,
}

/// Sends all data. Returns the feed of the changes after those that it has sent.
pub(super) async fn send_all(
    outlet: &mut Outlet<'_>,
    changes: &dyn Changes,
    own: impl Fn(ChangePosition) -> Position,
) -> Result<Box<dyn DeltaFeed>> {
    outlet.replica.is_sweeping.store(true, Ordering::Relaxed);
    let mut feed = whole_values(changes.subscribe(None).await?);
    // The feed may begin within a commit of several batches. The sync must not end within it.
    outlet.services.store().swaps_done().await;
    make_visible(outlet).await?;
    outlet.send(FromPrimary::FullSync(own(feed.position()))).await?;
    let start = |name| Contents { first_name: name, name, cursor: Some(SweepCursor::start()) };
    let mut all: Vec<_> = replicated_keyspaces(outlet.services.store()).map(start).collect();
    let mut budget = ENTRIES_MIN;
    let mut entries = Vec::new();
    while let Some(contents) = all.iter_mut().find(|it| it.cursor.is_some()) {
        entries.clear();
        entries.shrink_to(4 * MESSAGE_BYTES);
        let next = step(outlet, contents, budget, &mut entries).await?;
        let rearrangements = outlet.catch_up(&mut *feed).await?;
        // Otherwise the step may have read other contents.
        if !rearrangements.iter().any(|it| it.touches(contents.name)) {
            contents.cursor = next;
            encode_batch_end(&mut entries, ChangePosition::default());
            outlet.send(FromPrimary::Entries(&entries)).await?;
        }
        if !rearrangements.is_empty() {
            rearrangements
                .iter()
                .for_each(|it| all.iter_mut().for_each(|contents| contents.follow(it)));
            make_visible(outlet).await?;
        }
        budget = (budget * MESSAGE_BYTES / entries.len().max(1))
            .clamp(ENTRIES_MIN, ENTRIES_MAX.min(2 * budget));
    }
    outlet.replica.is_sweeping.store(false, Ordering::Relaxed);
    outlet.send(FromPrimary::Swept(feed.position().0)).await?;
    Ok(changes.subscribe_deltas(Some(feed.position())).await?)
}

/// A feed may show a write an instant before reads do. They show it once a later write has completed.
async fn make_visible(outlet: &Outlet<'_>) -> Result<()> {
    let services = outlet.services;
    Ok(services.replication.stream.open(services.store()).await.map(drop)?)
}

/// Encodes the next entries. Returns the cursor after them.
async fn step(
    outlet: &Outlet<'_>,
    contents: &Contents,
    budget: usize,
    entries: &mut Vec<u8>,
) -> Result<Option<SweepCursor>> {
    let engine = outlet.services.store().own_engine();
    let cursor = contents.cursor.clone().unwrap_or_default();
    // On a hashed engine even the sweep of an empty keyspace visits the whole index.
    let len = engine.keyspace_len(contents.name).await?;
    if len.exact && len.entries == 0 {
        return Ok(None);
    }
    let keyspace = contents.first_name;
    let mut encode = |key: &[u8], Entry { value, expire_at, .. }: Entry<'_>| {
        encode_delta(entries, &Delta::Change(Change::Put { keyspace, key, value, expire_at }));
    };
    match engine.sweep(contents.name, &cursor, budget, &ReadOptions::APPLIED, &mut encode).await {
        Ok(swept) => Ok(swept.next),
        // An engine need not take a cursor from before a swap or a clear.
        Err(error) if error.kind() == ErrorKind::InvalidArgument && !cursor.is_start() => {
            Ok(Some(SweepCursor::start()))
        }
        Err(error) => Err(error.into()),
    }
}

impl Rearrangement {
    fn touches(&self, keyspace: KeyspaceId) -> bool {
        match *self {
            Self::Clear(cleared) => cleared == keyspace,
            Self::Swap(a, b) => a == keyspace || b == keyspace,
        }
    }
}

impl Contents {
    fn follow(&mut self, rearrangement: &Rearrangement) {
        match *rearrangement {
            // All that the keyspace gets from here on comes by the feed.
            Rearrangement::Clear(keyspace) if keyspace == self.name => self.cursor = None,
            Rearrangement::Swap(a, b) if a == self.name => self.name = b,
            Rearrangement::Swap(a, b) if b == self.name => self.name = a,
            _ => {}
        }
    }
}
