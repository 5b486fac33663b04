//! [`Share`]: the deltas of a write that concern one open store, and the locks that they need.
//!
//! The applier writes the deltas of all tenants as one batch of the engine. A tenant whose store is
//! not open has no readers, and so needs no locks.

use std::borrow::Cow;
use std::collections::BTreeMap;

use ferrokit_engine::{Change, Delta, KeyspaceId, PartitionId};
use ferrokit_primitives::sort;
use ferrokit_protocol::refusal::Result;

use crate::concurrency::claims::{Claim, Claimed};
use crate::concurrency::key_name::KeyName;
use crate::db::ownership::head_of;
use crate::layout::header::CollectionId;
use crate::layout::keyspaces::{METADATA, OWNERS, is_database, partition_of};
use crate::layout::pages::id_of;
use crate::layout::records::RECORDS_KEY;
use crate::listeners::events::ClientId;
use crate::listeners::notice::{Holds, Notice};
use crate::store::Store;
use crate::store::pages_among;
use crate::write_path::{MARKER, Tally};

/// Returns the store that is open on a partition. None may be opened or closed while this is in use.
pub type TenantStores<'a> = dyn Fn(PartitionId) -> Option<&'a Store> + Sync + 'a;

pub(super) struct Share<'a> {
    store: &'a Store,
    /// With the ids that the store has for its keyspaces.
    deltas: Cow<'a, [Delta<'a>]>,
    collections: Vec<CollectionId>,
    /// It locks all keys, and counts as a flush.
    pub(super) is_exclusive: bool,
}

impl<'a> Share<'a> {
    /// Divides deltas between the store that has the engine itself, and those of its tenants.
    pub(super) fn all_of<'t: 'a>(
        deltas: &'a [Delta<'a>],
        own: &'a Store,
        tenants: &TenantStores<'t>,
    ) -> Vec<Self> {
        if deltas.iter().all(|delta| partition_of(delta).is_none()) {
            return vec![Self::new(own, deltas.into())];
        }
        let mut groups = BTreeMap::new();
        for delta in deltas {
            let partition = partition_of(delta);
            let store: Option<&Store> = match partition {
                Some(it) => tenants(it),
                None => Some(own),
            };
            let Some(store) = store else { continue };
            let (_, group) = groups.entry(partition).or_insert((store, Vec::new()));
            group.extend(partition.map_or(Some(*delta), |it| it.local_delta(*delta)));
        }
        groups.into_values().map(|(store, deltas)| Self::new(store, deltas.into())).collect()
    }

    fn new(store: &'a Store, deltas: Cow<'a, [Delta<'a>]>) -> Self {
        let keys = deltas.iter().filter_map(Delta::key);
        let mut collections: Vec<_> =
            keys.filter_map(|(keyspace, key)| id_of(keyspace, key)).collect();
        sort::ascending(&mut collections);
        collections.dedup();
        let is_exclusive = deltas.iter().any(|delta| delta.key().is_none());
        Self { store, deltas, collections, is_exclusive }
    }

    async fn claim(&self) -> Result<Claim<'a>> {
        if self.is_exclusive {
            return Ok(self.store.claim_for_applier(Claimed::All).await);
        }
        let mut names = keys_in(&self.deltas);
        // A write of pages need not change their head.
        for id in &self.collections {
            let mut tally = Tally::default();
            let mut db = self.store.db(OWNERS, ClientId::default(), &mut tally);
            names.extend(head_of(&mut db, *id).await?);
        }
        Ok(self.store.claim_for_applier(Claimed::of(names)).await)
    }

    fn tell(&self, claim: &Claim<'_>) {
        let store = self.store;
        if self.is_exclusive {
            return store.tell_replaced();
        }
        store.note_expiries(&self.deltas);
        for name in claim.keys() {
            store.tell(name.keyspace, &name.key, Notice::of_store(Holds::Unknown).of_edit());
        }
        if self.deltas.iter().any(|it| it.key() == Some((METADATA, RECORDS_KEY))) {
            store.note_changed_records();
        }
    }
}

/// Runs `write` under the locks of the shares, and tells their listeners.
pub(super) async fn write_locked<T>(
    shares: &[Share<'_>],
    write: impl Future<Output = Result<T>>,
) -> Result<T> {
    // All claims come first. One may wait for a script, and no reader should wait with it.
    let mut claims = Vec::new();
    for share in shares {
        claims.push(share.claim().await?);
    }
    let mut passes = Vec::new();
    let mut latches = Vec::new();
    for (share, claim) in shares.iter().zip(&claims) {
        let keys = || claim.keys().iter().map(|name| (name.keyspace, &*name.key));
        passes.extend(share.store.followers().admit(keys).await);
        latches.push(share.store.paging().exclude_readers_of(share.collections.clone()).await);
        if share.store.snapshots().may_have_any() {
            let pages = pages_among(share.deltas.iter().filter_map(Delta::key));
            Box::pin(share.store.save_for_snapshots(pages)).await;
        }
    }
    let mut replacements = Vec::new();
    let mut under_way = Vec::new();
    for (share, claim) in shares.iter().zip(&claims) {
        replacements.extend(share.is_exclusive.then(|| share.store.begin_replacing()));
        let names = claim.keys().iter().map(|it| (it.hash, it.keyspace, &*it.key));
        under_way.push(share.store.stripes().write_claimed(names));
    }
    let written = write.await;
    drop((replacements, under_way, latches));
    // A write that has failed may have done some of its steps.
    shares.iter().zip(&claims).for_each(|(share, claim)| share.tell(claim));
    written
}

impl Store {
    /// Hides the following writes from readers, until the result is dropped. The caller has claimed
    /// all keys, and calls [`tell_replaced`](Self::tell_replaced) afterwards.
    pub(super) fn begin_replacing(&self) -> impl Send {
        for database in (0..self.databases()).map(KeyspaceId) {
            for key in self.stripes().watched_keys(database) {
                self.stripes().touch(database, &key);
            }
        }
        let under_way = self.stripes().write_all();
        (self.swap_seqlock().begin_commit(), under_way)
    }

    /// Tells all listeners that any key may have changed.
    pub(super) fn tell_replaced(&self) {
        self.forget_expiries();
        self.tell_flushed(None, ClientId::default());
        self.note_changed_records();
    }

    /// Has the cycle count the expiries of the databases that get some.
    pub(super) fn note_expiries(&self, deltas: &[Delta<'_>]) {
        for delta in deltas {
            let keyspace = match *delta {
                Delta::Change(Change::Put { keyspace, expire_at: Some(_), .. }) => keyspace,
                Delta::Edit(edit) if edit.expire_at.is_some() => edit.keyspace,
                _ => continue,
            };
            if is_database(keyspace) {
                self.expiry_search().note_database(keyspace);
            }
        }
    }
}

fn keys_in(deltas: &[Delta<'_>]) -> Vec<KeyName> {
    let keys = deltas.iter().filter_map(Delta::key);
    let of_users = keys.filter(|(keyspace, key)| is_database(*keyspace) && *key != MARKER);
    of_users.map(|(keyspace, key)| KeyName::new(keyspace, key)).collect()
}
