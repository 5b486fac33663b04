//! [`DeadlineExport`]: the deadlines that the [feeds](crate::feeds) keep for the moving keys.
//!
//! They cannot be found again among the keys: a key may expire on its way, and then the new owner
//! has to tell of that. In a chunk, such a put or delete has the key that expires.

use std::collections::{HashMap, HashSet};

use ferrokit_engine::deltas::encode_delta;
use ferrokit_engine::{Change, Delta};
use ferrokit_protocol::refusal::Result;

use crate::concurrency::reservation::Selection;
use crate::db::Listing;
use crate::feeds::key_of_deadline;
use crate::layout::keyspaces::{DEADLINES, delta_of};
use crate::store::Store;

const READ_AT_ONCE: usize = 256;

type Key = Box<[u8]>;

#[derive(Default)]
pub(super) struct DeadlineExport {
    listing: Listing,
    /// The keys whose deadlines this round has yet to read.
    unread: Vec<Key>,
    changed: HashSet<Key>,
    /// The keys by the names of their deadlines. A delete has only the name.
    known: HashMap<Key, Key>,
}

impl DeadlineExport {
    pub(super) fn begin_sweep(&mut self) {
        self.listing = Listing::begin();
    }

    /// Has the next round read all that it has met.
    pub(super) fn read_again(&mut self) {
        self.changed.extend(self.known.values().cloned());
    }

    pub(super) fn is_done(&self) -> bool {
        self.listing.is_done() && self.unread.is_empty()
    }

    /// Follows a delta of [`DEADLINES`]. Returns its key, if that moves.
    pub(super) fn note(&mut self, delta: &Delta<'_>, selection: &Selection) -> Option<Key> {
        let (_, name) = delta.key()?;
        if let Delta::Change(Change::Put { value, .. }) = delta {
            let key = key_of_deadline(value).filter(|key| selection(key))?;
            self.known.insert(name.into(), key.into());
        }
        let key = self.known.get(name)?;
        self.changed.insert(key.clone());
        Some(key.clone())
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
            for (name, key) in store.find_deadlines(&mut self.listing, selection).await? {
                self.unread.push(key.clone());
                self.known.insert(name, key);
            }
        }
        let keys = self.unread.split_off(self.unread.len().saturating_sub(READ_AT_ONCE));
        for (key, expiry) in keys.iter().zip(store.read_expiries(&keys).await?) {
            encode_delta(chunk, &delta_of(DEADLINES, key, expiry.as_deref()));
        }
        Ok(())
    }
}
