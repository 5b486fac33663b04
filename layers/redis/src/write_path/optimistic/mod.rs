//! Commands inside an optimistic transaction of the engine.
//!
//! A command [reads from the transaction](crate::Db::upon) and takes no locks. It writes to an [`Overlay`]
//! of its own, which the transaction [absorbs](WriteSet::absorb) when the command has succeeded. So
//! a command that fails or is dropped leaves nothing behind.
//!
//! Other commands read and then write under the claim of a key, and read pages under their latch.
//! The commit must not come in between, so it [takes both](WriteSet::lock) for what it writes. It
//! needs no lock for what it only read: the engine validates that. A transaction that keeps losing
//! conflicts can [reserve](Reservation) keys before it begins.
//!
//! A store with feeds needs the [record](CommitGuard::record) of the changes in the transaction.
//!
//! The observer learns of modified keys. Keyspace events are not sent.

mod recorded;

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Poll;

use async_lock::RwLockWriteGuard;
use ferrokit_engine::{
    Durability, Entry, KeyRange, KeyspaceId, ReadOptions, Result, Transaction, Versionstamp,
    WriteOptions,
};
use smallvec::SmallVec;

use super::conditions::Expiry;
use super::overlay::Overlay;
use super::recording::Record;
use crate::concurrency::claims::{Claim, Claimed};
use crate::concurrency::key_name::KeyName;
use crate::concurrency::stripes::BatchWrite;
use crate::layout::header::CollectionId;
use crate::layout::keyspaces::OWNERS;
use crate::layout::pages::id_of;
use crate::listeners::follow::CommitPasses;
use crate::listeners::notice::{Holds, Notice};
use crate::store::Store;
use crate::store::pages_among;

/// An entry that no command reads or removes, for the counter of commit timestamps. Its key is too
/// short to be taken for the owner record of a collection.
pub const TIMESTAMP_COUNTER: (KeyspaceId, &[u8]) = (OWNERS, b"stamps");

/// Up to this many writes, repeated ones are merged only by the commit.
const UNMERGED_MIN: usize = 1024;

impl Store {
    /// The key of the collection that a page belongs to, given the page's key in the engine. `None`
    /// for other keys.
    pub async fn owner_of_page(&self, page_key: &[u8]) -> Option<Vec<u8>> {
        let id = id_of(OWNERS, page_key).filter(|_| self.reclaimer().has_pages())?.to_be_bytes();
        let mut owner = None;
        let mut keep = |entry: Entry<'_>| owner = Some(entry.value.to_vec());
        self.engine().get_with(OWNERS, &id, &ReadOptions::APPLIED, &mut keep).await.ok()?;
        owner
    }
}

/// Keys that no other writer changes until this is dropped. Unlike a locking
/// [transaction](crate::Transaction) it borrows nothing, so another thread can end it.
pub struct Reservation {
    keys: Claimed,
    /// A future that is suspended for ever, and owns the store and a claim that borrows it. The
    /// mutex only makes it `Sync`.
    _holder: Mutex<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl Reservation {
    /// Reserves some keys of a database.
    pub async fn of_keys(store: Arc<Store>, keyspace: KeyspaceId, keys: &[Vec<u8>]) -> Self {
        let names = keys.iter().map(|key| KeyName::new(keyspace, key)).collect();
        Self::of(store, Claimed::of(names)).await
    }

    /// Reserves all keys of all databases.
    pub async fn of_all(store: Arc<Store>) -> Self {
        Self::of(store, Claimed::All).await
    }

    async fn of(store: Arc<Store>, keys: Claimed) -> Self {
        let is_held = Arc::new(AtomicBool::new(false));
        let mut holder = Box::pin(hold(store, keys.clone(), Arc::clone(&is_held)));
        poll_fn(|cx| {
            _ = holder.as_mut().poll(cx);
            if is_held.load(Ordering::Relaxed) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        Self { keys, _holder: Mutex::new(holder) }
    }
}

async fn hold(store: Arc<Store>, keys: Claimed, is_held: Arc<AtomicBool>) {
    let _claim = store.stripes().claim(keys).await;
    is_held.store(true, Ordering::Relaxed);
    std::future::pending().await
}

/// One or more writes of a key.
#[derive(Debug)]
struct KeyWrite {
    name: KeyName,
    expiry: Expiry,
    /// Whether the changes of the set say all that they have done.
    is_described: bool,
}

/// The keys that an optimistic transaction has written.
#[derive(Debug, Default)]
pub struct WriteSet {
    writes: SmallVec<[KeyWrite; 2]>,
    /// The encoded changes that its commands have described.
    changes: Vec<u8>,
    /// Keys with the offsets of their versionstamps.
    stamped: Vec<(KeyName, usize)>,
    suspects: Vec<CollectionId>,
    merged_len: usize,
    /// Writes must then keep their places. The transaction limits their number.
    is_marked: bool,
    /// Whether a write may take space, and does not only remove keys or elements.
    may_grow: bool,
}

/// A state of a [`WriteSet`] that it can go back to.
#[derive(Debug, Clone, Copy)]
pub struct Mark {
    writes: usize,
    changes: usize,
    stamped: usize,
    suspects: usize,
    may_grow: bool,
}

impl WriteSet {
    /// Records a write that the transaction has accepted.
    pub fn note(&mut self, keyspace: KeyspaceId, key: &[u8], expiry: Expiry) {
        self.may_grow = true;
        self.note_key(keyspace, key, expiry, false);
    }

    /// Like [`note`](Self::note), for a delete.
    pub fn note_delete(&mut self, keyspace: KeyspaceId, key: &[u8]) {
        self.note_key(keyspace, key, Expiry::Remove, false);
    }

    /// Whether all writes remove keys, or remove or move elements. The commit may then be marked as
    /// [shrinking](mod@ferrokit_engine::shrinking), so that a full device accepts it.
    pub fn only_removes(&self) -> bool {
        !self.may_grow
    }

    fn note_key(&mut self, keyspace: KeyspaceId, key: &[u8], expiry: Expiry, is_described: bool) {
        self.writes.push(KeyWrite { name: KeyName::new(keyspace, key), expiry, is_described });
        if !self.is_marked && self.writes.len() > UNMERGED_MIN.max(2 * self.merged_len) {
            self.merge();
        }
    }

    /// Records the write of a key that gets the versionstamp at `offset`. It is not locked, because
    /// nobody knows it before the commit.
    pub fn note_stamped(&mut self, keyspace: KeyspaceId, key: &[u8], offset: usize) {
        self.may_grow = true;
        self.stamped.push((KeyName::new(keyspace, key), offset));
    }

    /// Gives the writes of a finished command to the transaction that it ran [upon](crate::Db::upon).
    ///
    /// # Errors
    /// Those of [`Transaction::put`]. The transaction may then have some of the writes, and must
    /// not commit.
    pub fn absorb(&mut self, overlay: &Overlay, transaction: &mut dyn Transaction) -> Result<()> {
        for write in overlay.written() {
            let KeyName { keyspace, ref key, .. } = write.name;
            match &write.value {
                Some(value) => transaction.put(keyspace, key, value, write.expire_at)?,
                None => transaction.delete(keyspace, key)?,
            }
            let expiry = write.expire_at.map_or(Expiry::Remove, Expiry::At);
            self.note_key(keyspace, key, expiry, write.is_described());
        }
        self.changes.extend_from_slice(&overlay.described.changes);
        self.may_grow |= overlay.stored().next().is_some() && !overlay.only_removes_elements();
        self.suspects.extend(&overlay.suspects);
        Ok(())
    }

    /// The written keys of a range.
    pub fn keys_in(&self, keyspace: KeyspaceId, range: &KeyRange) -> impl Iterator<Item = &[u8]> {
        let names = self.writes.iter().map(|write| &write.name);
        names
            .filter(move |it| it.keyspace == keyspace && range.contains(&it.key))
            .map(|it| &*it.key)
    }

    /// The present state, for a savepoint of the transaction.
    pub fn mark(&mut self) -> Mark {
        self.is_marked = true;
        Mark {
            writes: self.writes.len(),
            changes: self.changes.len(),
            stamped: self.stamped.len(),
            suspects: self.suspects.len(),
            may_grow: self.may_grow,
        }
    }

    /// Forgets the writes after a mark.
    pub fn rollback_to(&mut self, mark: Mark) {
        self.writes.truncate(mark.writes);
        self.changes.truncate(mark.changes);
        self.stamped.truncate(mark.stamped);
        self.suspects.truncate(mark.suspects);
        self.may_grow = mark.may_grow;
    }

    /// Takes the locks for the commit. A durability of `None` is that of the store.
    ///
    /// # Panics
    /// If a [hook](crate::commit::CommitHook) covers a written key. It cannot see this commit.
    pub async fn lock<'s>(
        &'s mut self,
        store: &'s Store,
        durability: Option<Durability>,
    ) -> CommitGuard<'s> {
        self.lock_reserved(store, durability, None).await
    }

    /// Like [`lock`](Self::lock), for a transaction that may have reserved some of its keys.
    pub async fn lock_reserved<'s>(
        &'s mut self,
        store: &'s Store,
        durability: Option<Durability>,
        mut reservation: Option<Reservation>,
    ) -> CommitGuard<'s> {
        self.merge();
        let mut claim = None;
        if let Some(Reservation { keys: reserved, .. }) = &reservation {
            let names = self.keys().map(|write| &write.name);
            let others =
                names.filter(|name| !reserved.covers(name.keyspace, &name.key)).cloned().collect();
            claim = store.stripes().try_claim(Claimed::Keys(others)).await;
        }
        if claim.is_none() {
            // To wait for keys while holding others could end in a deadlock.
            reservation = None;
            claim = match &self.writes[..] {
                [] => None,
                [write] => Some(store.stripes().claim(Claimed::One(write.name.clone())).await),
                _ => {
                    let names = self.keys().map(|write| write.name.clone()).collect();
                    Some(store.stripes().claim(Claimed::Keys(names)).await)
                }
            };
        }
        let is_hooked = |name: &KeyName| store.has_participant_for(name.keyspace, &name.key);
        assert!(
            !self.writes.iter().any(|write| is_hooked(&write.name))
                && !self.stamped.iter().any(|(name, _)| is_hooked(name)),
            "an optimistic transaction has written a key that a commit hook covers"
        );
        let mut passes = Vec::new();
        if store.followers().has_any() {
            let keys = || self.keys().map(|KeyWrite { name, .. }| (name.keyspace, &*name.key));
            passes = store.followers().admit(keys).await;
        }
        let mut options = store.write_options(durability);
        let mut latches = Vec::new();
        let collections: Vec<_> = self.collections().collect();
        if !collections.is_empty() {
            options = store.logged(&options);
            latches = Box::pin(store.paging().exclude_readers_of(collections)).await;
            if store.snapshots().may_have_any() {
                let pages =
                    pages_among(self.writes.iter().map(|it| (it.name.keyspace, &*it.name.key)));
                Box::pin(store.save_for_snapshots(pages)).await;
            }
        }
        let keys = self.keys().map(|KeyWrite { name, .. }| (name.hash, name.keyspace, &*name.key));
        CommitGuard {
            under_way: Some(store.stripes().write_claimed(keys)),
            store,
            set: self,
            options,
            record: None,
            _latches: latches,
            _passes: passes,
            _claim: claim,
            _reservation: reservation,
        }
    }

    /// Sorts the writes, and leaves one for each key.
    fn merge(&mut self) {
        self.writes.sort_by(|a, b| a.name.cmp(&b.name));
        self.writes.dedup_by(|later, kept| {
            let is_same = later.name == kept.name;
            if is_same && later.expiry != Expiry::Keep {
                kept.expiry = later.expiry;
            }
            kept.is_described &= later.is_described || !is_same;
            is_same
        });
        self.merged_len = self.writes.len();
    }

    /// The writes to databases.
    fn keys(&self) -> impl Iterator<Item = &KeyWrite> {
        self.writes.iter().filter(|KeyWrite { name, .. }| id_of(name.keyspace, &name.key).is_none())
    }

    fn collections(&self) -> impl Iterator<Item = CollectionId> {
        self.writes.iter().filter_map(|KeyWrite { name, .. }| id_of(name.keyspace, &name.key))
    }
}

/// The locks of a commit. Dropping the guard tells waiters, the observer and the reclaimer of the
/// writes, because a commit that has failed or was cancelled may have taken effect too.
pub struct CommitGuard<'s> {
    store: &'s Store,
    set: &'s WriteSet,
    options: WriteOptions,
    /// `None` if there is nothing to tell.
    under_way: Option<BatchWrite<'s>>,
    /// It ends before the keys are released.
    record: Option<Box<Record<'s>>>,
    _latches: Vec<RwLockWriteGuard<'s, ()>>,
    _passes: CommitPasses,
    _claim: Option<Claim<'s>>,
    _reservation: Option<Reservation>,
}

impl CommitGuard<'_> {
    /// The options to commit with. They do not wait for durability.
    pub fn options(&self) -> WriteOptions {
        self.options
    }

    /// Ends a commit that certainly wrote nothing.
    pub fn refused(mut self) {
        self.under_way = None;
        self.record.iter_mut().for_each(|record| record.end_unwritten());
    }

    /// Ends a commit that was applied.
    pub fn applied(mut self, stamp: Versionstamp) {
        self.record.iter_mut().for_each(|record| record.end(&Ok(())));
        for (name, offset) in &self.set.stamped {
            let mut key = name.key.clone();
            key.iter_mut().skip(*offset).zip(stamp.0).for_each(|(place, byte)| *place = byte);
            self.store.tell(name.keyspace, &key, Notice::of_store(Holds::Builtin));
        }
    }
}

impl Drop for CommitGuard<'_> {
    fn drop(&mut self) {
        // The write ends in its stripes before the waiters are told.
        if self.under_way.take().is_none() {
            return;
        }
        let reclaimer = self.store.reclaimer();
        self.set.collections().for_each(|id| reclaimer.note_pages(id));
        self.set.suspects.iter().for_each(|id| reclaimer.suspect(*id));
        for KeyWrite { name, expiry, .. } in self.set.keys() {
            self.store.tell(name.keyspace, &name.key, Notice::of_store(Holds::Unknown));
            if let Expiry::At(at) = *expiry {
                self.store.note_expiry(name.keyspace, &name.key, at);
            }
        }
    }
}
