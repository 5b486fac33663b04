//! A full sync on the side of the primary: it sweeps the store while clients go on writing.
//!
//! The changes since the beginning are sent between the entries, as whole values. The replica stores
//! the entries first and the changes afterwards. That gives the primary's data, whichever moment each
//! entry is from.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use ferrokit_engine::deltas::{encode_batch_end, encode_delta, whole_values};
use ferrokit_engine::{Change, ChangePosition, Changes, Delta, DeltaFeed, Entry, KeyspaceId};
use ferrokit_redis::db::Listing;
use ferrokit_redis::replica::is_shared;

use super::fault::Result;
use super::outlet::{Outlet, Rearrangement};
use crate::state::message::FromPrimary;
use crate::state::records::Position;

/// About so many bytes of entries make one message.
const MESSAGE_BYTES: usize = 256 << 10;
/// The bounds of the entries in one step. Their number follows their size.
const ENTRIES_MIN: usize = 8;
const ENTRIES_MAX: usize = 4096;

/// What a keyspace held at the beginning. A swap gives it another name.
struct Contents {
    /// The name under which the replica stores them. It replays the swaps later.
    first_name: KeyspaceId,
    listing: Listing,
}

/// The contents that are neither sent nor cleared yet.
#[derive(Default)]
struct Unsent {
    /// By their present names.
    contents: BTreeMap<KeyspaceId, Contents>,
    /// The first names of all that were ever among them.
    known: BTreeSet<KeyspaceId>,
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
    for tenant in outlet.services.awake_tenants.all() {
        tenant.store().swaps_done().await;
    }
    make_visible(outlet).await?;
    outlet.send(FromPrimary::FullSync(own(feed.position()))).await?;
    let mut unsent = Unsent::default();
    for keyspace in outlet.services.store().all_replicated_keyspaces().await? {
        unsent.add(keyspace);
    }
    let mut budget = ENTRIES_MIN;
    let mut entries = Vec::new();
    while let Some(mut first) = unsent.contents.first_entry() {
        let name = *first.key();
        entries.clear();
        entries.shrink_to(4 * MESSAGE_BYTES);
        let keyspace = first.get().first_name;
        let mut listing = first.get().listing.clone();
        let mut encode = |key: &[u8], Entry { value, expire_at, .. }: Entry<'_>| {
            let put = Change::Put { keyspace, key, value, expire_at };
            encode_delta(&mut entries, &Delta::Change(put));
        };
        listing.next_entries(outlet.services.store(), name, budget, &mut encode).await?;
        let rearrangements = outlet.catch_up(&mut *feed).await?;
        // Otherwise the step may have read other contents.
        if !rearrangements.iter().any(|it| it.touches(name)) {
            match listing.is_done() {
                true => _ = first.remove(),
                false => first.get_mut().listing = listing,
            }
            encode_batch_end(&mut entries, ChangePosition::default());
            outlet.send(FromPrimary::Entries(&entries)).await?;
        }
        if !rearrangements.is_empty() {
            rearrangements.iter().for_each(|it| unsent.follow(it));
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
    Ok(services.state.stream.open(services.store()).await.map(drop)?)
}

impl Rearrangement {
    fn touches(&self, keyspace: KeyspaceId) -> bool {
        match *self {
            Self::Clear(cleared) => cleared == keyspace,
            Self::Swap(a, b) => a == keyspace || b == keyspace,
        }
    }
}

impl Unsent {
    fn add(&mut self, name: KeyspaceId) {
        if is_shared(name) && self.known.insert(name) {
            self.contents.insert(name, Contents { first_name: name, listing: Listing::begin() });
        }
    }

    fn follow(&mut self, rearrangement: &Rearrangement) {
        match *rearrangement {
            // All that the keyspace gets from here on comes by the feed.
            Rearrangement::Clear(keyspace) => _ = self.contents.remove(&keyspace),
            Rearrangement::Swap(a, b) => {
                // The keyspaces of tenants may have been listed after this swap had emptied one.
                self.add(a);
                self.add(b);
                let renamed =
                    [(a, b), (b, a)].map(|(from, to)| Some((to, self.contents.remove(&from)?)));
                self.contents.extend(renamed.into_iter().flatten());
            }
        }
    }
}
