//! How operations keep the [`KeyList`](crate::key_list::KeyList)s.

use ferrokit_engine::{CommitTicket, KeyspaceId, Result};

use super::chain::Append;
use crate::disk::cold_index_file::IndexedKey;
use crate::epoch::Guard;
use crate::key_list::{ListedKey, StoreKeys};
use crate::keyspaces::{Guessed, PhysicalKeyspace};
use crate::log::record::Record;
use crate::store::{Name, Store};

/// An index that has grown has about so many keys in a bucket.
const KEYS_PER_BUCKET: u64 = 3;

impl Name<'_> {
    pub(crate) fn listed(&self) -> ListedKey {
        ListedKey::new(self.hash, self.key)
    }

    pub(crate) fn indexed(&self) -> IndexedKey {
        IndexedKey::new(self.listed(), self.physical)
    }
}

/// Calls `write` with an `append` that also tells the list whether the key is present, unless that
/// stays as it is. Both must happen under the latch of the key's newest record.
#[inline(always)]
pub(super) fn with_listing<T>(
    physical: &PhysicalKeyspace,
    name: &Name<'_>,
    is_present: Option<bool>,
    append: Option<&Append<'_>>,
    write: impl FnOnce(Option<&Append<'_>>) -> T,
) -> T {
    let listing = || {
        let ticket = append.map_or(Ok(CommitTicket::NONE), |append| append())?;
        is_present
            .into_iter()
            .for_each(|is_present| physical.list().set(name.listed(), is_present));
        Ok(ticket)
    };
    write(if is_present.is_some() && physical.list().is_on() { Some(&listing) } else { append })
}

impl Store {
    /// Takes the key of a latched record off its list.
    pub(super) fn unlist(&self, physical: &PhysicalKeyspace, record: Record<'_>) {
        if physical.list().is_on() {
            let mut key = super::scratch::Scratch::take();
            physical.list().set(self.name_of(record, &mut key).listed(), false);
        }
    }

    /// Drops a list that has grown too long.
    #[inline]
    pub(super) fn review_list(&self, guard: &Guard<'_>, physical: &PhysicalKeyspace) {
        if physical.list().take_review() {
            self.drop_long_list(guard, physical);
        }
    }

    #[cold]
    fn drop_long_list(&self, guard: &Guard<'_>, physical: &PhysicalKeyspace) {
        if !self.allows_list(guard, physical, physical.list().size()) {
            let listed = physical.list().drop_keys();
            if physical.is_guessed() {
                physical.raise_entries(listed);
                self.guesses.forget(physical, Guessed::Uncheckable);
            }
        }
    }

    /// Whether a sweep should learn the list of a keyspace: it has none, and room for one to double.
    pub(super) fn lacks_list(&self, guard: &Guard<'_>, physical: &PhysicalKeyspace) -> bool {
        !physical.list().is_on() && self.allows_list(guard, physical, 2 * physical.entries())
    }

    /// Whether a keyspace may have a list of so many keys.
    fn allows_list(&self, guard: &Guard<'_>, physical: &PhysicalKeyspace, keys: u64) -> bool {
        let map = self.keyspaces.load_paused(guard);
        let beside = |all, listed: u64| StoreKeys {
            all,
            listed_elsewhere: listed.saturating_sub(physical.list().size()),
        };
        // Partitions are too many to add up their keys.
        let estimate = match map.partition_keyspace_count() {
            0 => 0,
            _ => self.index.tables(guard).current.primaries() * KEYS_PER_BUCKET,
        };
        let limits = self.sizes.lists;
        if physical.is_in_partition() {
            return limits.allow_in_partition(keys, beside(estimate, map.listed_partition_keys()));
        }
        let all = estimate.max(map.ordinary().map(PhysicalKeyspace::entries).sum());
        limits.allow(keys, beside(all, map.listed_ordinary_keys()))
    }

    /// Begins or ends the learning of a keyspace's list, whichever is due. The caller is in no
    /// epoch.
    ///
    /// # Errors
    /// `Busy` if an operation does not end.
    pub(in crate::store) fn advance_list(&self, keyspace: KeyspaceId) -> Result<()> {
        self.while_paused("sweep", || {
            let guard = self.epochs.enter();
            let keyspaces = self.keyspaces.load_paused(&guard);
            let physical = keyspaces.of(keyspace)?;
            if !self.lacks_list(&guard, physical) {
                if let Some(keys) = physical.list().complete() {
                    physical.set_entries(keys);
                    self.guesses.forget(physical, Guessed::Never);
                }
            } else if physical.entries() == 0 && !physical.is_guessed() {
                physical.list().restore(&[]);
            } else {
                physical.list().begin_learning();
            }
            Ok(())
        })?
    }
}
