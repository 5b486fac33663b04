//! [`Sweep`]: finds the keys that have a shadow, and then those that have a value.

use ferrokit_engine::{Entry, KeyspaceId, SweepCursor};
use ferrokit_redis::db::Listing;
use ferrokit_redis::store::DATABASES;
use ferrokit_redis::{Result, Store};

use crate::crdt::Bytes;
use crate::keys::KeyFilter;
use crate::shadows;
use crate::state::Scope;
use crate::state::wire::{Wire, wire_fields};

pub(super) const SWEPT_ENTRIES: usize = 256;

pub(crate) type Name = (KeyspaceId, Bytes);

/// The default is the start. A key may come twice.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sweep {
    /// `None` while it is in the shadows.
    database: Option<KeyspaceId>,
    cursor: SweepCursor,
}

wire_fields!(Sweep: database, cursor);

impl Wire for KeyspaceId {
    fn put(&self, out: &mut Vec<u8>) {
        u64::from(self.0).put(out);
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        u64::take(rest)?.try_into().ok().filter(|number| *number <= DATABASES).map(Self)
    }
}

impl Wire for SweepCursor {
    fn put(&self, out: &mut Vec<u8>) {
        self.as_bytes().to_vec().put(out);
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        Some(Self::from_bytes(&Vec::<u8>::take(rest)?))
    }
}

impl Wire for Name {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.to_vec().put(out);
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        Some((Wire::take(rest)?, Bytes::from_slice(&Vec::<u8>::take(rest)?)))
    }
}

impl Sweep {
    /// A sweep that skips the shadows.
    pub(crate) fn of_values() -> Self {
        Self { database: Some(KeyspaceId(0)), cursor: SweepCursor::start() }
    }

    pub(super) fn is_in_shadows(&self) -> bool {
        self.database.is_none()
    }

    pub(super) fn begins_keyspace(&self) -> bool {
        self.cursor.is_start()
    }

    pub(super) fn has_more(&self) -> bool {
        self.database < Some(KeyspaceId(DATABASES))
    }

    /// The next keys of a scope that pass a filter, among about so many entries. The streams of
    /// feeds are local.
    pub(super) async fn next(
        &mut self,
        entries: usize,
        store: &Store,
        scope: &Scope,
        filter: &KeyFilter<'_>,
    ) -> Result<Vec<Name>> {
        let mut names = Vec::new();
        let mut keep = |database, key: &[u8]| names.push((database, Bytes::from_slice(key)));
        let next = match self.database {
            None => shadows::sweep(store, &self.cursor, entries, &mut keep).await?,
            Some(database) if scope.has_database(database) => {
                let mut listing = Listing::resume(self.cursor.clone());
                let mut keep = |key: &[u8], _: Entry<'_>| keep(database, key);
                listing.next_keys(store, database, entries, &mut keep).await?;
                listing.cursor().cloned()
            }
            Some(_) => None,
        };
        if next.is_none() {
            let following = scope.databases().find(|it| Some(*it) > self.database);
            self.database = following.or(Some(KeyspaceId(DATABASES)));
        }
        self.cursor = next.unwrap_or_default();
        names.retain(|(database, key)| {
            scope.contains(*database, key)
                && !store.is_feed(*database, key)
                && filter(*database, key)
        });
        Ok(names)
    }
}
