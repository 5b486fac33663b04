//! The entries that regions keep beside [shared keys](crate::shared). They move with their keys, in
//! the same rounds. Some are tombstones, so they cannot be found from the keys.

use std::collections::HashSet;

use ferrokit_engine::deltas::encode_delta;
use ferrokit_engine::{Change, Delta, Entry, KeyspaceId, ReadOptions, WriteBatch, shrinking};
use ferrokit_protocol::refusal::Result;

use super::{CHUNK_BYTES, DATABASE};
use crate::concurrency::pace::give_way;
use crate::concurrency::reservation::Selection;
use crate::db::Listing;
use crate::layout::keyspaces::{POSITIONS, SHADOWS, split_side_key};
use crate::store::Store;
use crate::write_path::transaction::{KeySet, Transaction};

const READ_AT_ONCE: usize = 256;

type Name = (KeyspaceId, Box<[u8]>);

/// Whether an entry belongs to a selected key.
pub(super) fn is_selected(name: &[u8], selection: &Selection) -> bool {
    split_side_key(name).is_some_and(|(database, key, _)| database == DATABASE && selection(key))
}

/// Finds the entries of the selected keys.
#[derive(Default)]
struct Sweep(Vec<(KeyspaceId, Listing)>);

impl Sweep {
    async fn begin(store: &Store) -> Result<Self> {
        let mut listings = Vec::new();
        for keyspace in [POSITIONS, SHADOWS] {
            if store.may_have_entries(keyspace).await? {
                listings.push((keyspace, Listing::begin()));
            }
        }
        Ok(Self(listings))
    }

    /// Returns `None` at the end.
    async fn next(&mut self, store: &Store, selection: &Selection) -> Result<Option<Vec<Name>>> {
        let Some(&mut (keyspace, ref mut listing)) = self.0.last_mut() else { return Ok(None) };
        let mut names = Vec::new();
        let mut visit = |name: &[u8], _: Entry<'_>| {
            names.extend(is_selected(name, selection).then(|| (keyspace, name.into())));
        };
        listing.next_keys(store, keyspace, READ_AT_ONCE, &mut visit).await?;
        self.0.pop_if(|(_, listing)| listing.is_done());
        Ok(Some(names))
    }
}

#[derive(Default)]
pub(super) struct BesideExport {
    sweep: Sweep,
    /// What this round has yet to read.
    unread: Vec<Name>,
    changed: HashSet<Name>,
}

impl BesideExport {
    pub(super) async fn begin(store: &Store) -> Result<Self> {
        Ok(Self { sweep: Sweep::begin(store).await?, ..Self::default() })
    }

    pub(super) fn is_done(&self) -> bool {
        self.sweep.0.is_empty() && self.unread.is_empty()
    }

    pub(super) fn changed(&self) -> usize {
        self.changed.len()
    }

    pub(super) fn note(&mut self, keyspace: KeyspaceId, name: &[u8], selection: &Selection) {
        self.changed.extend(is_selected(name, selection).then(|| (keyspace, name.into())));
    }

    pub(super) fn take_changes_in(&mut self) {
        self.changed.extend(self.unread.drain(..));
        self.unread.extend(self.changed.drain());
    }

    pub(super) async fn read_some(
        &mut self,
        store: &Store,
        selection: &Selection,
        chunk: &mut Vec<u8>,
    ) -> Result<()> {
        if self.unread.is_empty() {
            self.unread = self.sweep.next(store, selection).await?.unwrap_or_default();
        }
        while chunk.len() < CHUNK_BYTES
            && let Some((keyspace, name)) = self.unread.pop()
        {
            let mut add = |Entry { value, expire_at, .. }: Entry<'_>| {
                let put = Change::Put { keyspace, key: &name, value, expire_at };
                encode_delta(chunk, &Delta::Change(put));
            };
            let read = store.engine().get_with(keyspace, &name, &ReadOptions::APPLIED, &mut add);
            if read.await?.found == 0 {
                encode_delta(chunk, &Delta::Change(Change::Delete { keyspace, key: &name }));
            }
        }
        Ok(())
    }
}

impl Store {
    /// Whether a key arrives, is frozen for its departure, or loses the entries beside it. The
    /// store's own work must leave it alone.
    pub fn is_moving(&self, key: &[u8]) -> bool {
        self.reservations().cover(key)
    }

    /// Removes what a region keeps beside the selected keys. It must precede
    /// [`remove_moved`](Self::remove_moved): a shadow without its key looks like an expiry.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn remove_beside_moved(&self, selection: &Selection) -> Result<()> {
        let _reservation = self.reservations().add(selection);
        let mut sweep = Sweep::begin(self).await?;
        while let Some(names) = sweep.next(self, selection).await? {
            if !names.is_empty() {
                self.delete_beside(&names).await?;
            }
            give_way().await;
        }
        Ok(())
    }

    async fn delete_beside(&self, names: &[Name]) -> Result<()> {
        let keys = names.iter().filter_map(|(_, name)| split_side_key(name));
        let keys = KeySet::of(keys.map(|(database, key, _)| (database, key)));
        let _locked = Transaction::begin(self, keys).await;
        let mut batch = WriteBatch::new();
        for (keyspace, name) in names {
            batch.delete(*keyspace, name);
        }
        let ticket = shrinking(true, self.write_beside(&batch)).await?;
        Ok(self.committed(ticket).await?)
    }
}
