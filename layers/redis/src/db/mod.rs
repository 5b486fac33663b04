//! [`Db`]: one caller's view of one database, with the basic operations that all commands are built
//! on.
//!
//! Outside a [`Transaction`], a read goes straight to the engine, and a write of one key is one
//! operation of the engine, under the key's stripe. Inside a transaction, reads look at its pending
//! writes first, and writes are kept there until it commits. Commands built on these operations
//! work the same in both cases.
//!
//! The public operations follow the head of a [paged string](crate::paged_strings) to its page. Those
//! with `entry` in their name work on what lies under the key itself.
//!
//! A key that is too long for the engine is absent, and cannot be written.

mod combined_puts;
mod conditional;
pub(crate) mod described;
pub(crate) mod field_timers;
mod in_place;
mod inside;
mod intent;
mod listing;
pub(crate) mod orphan;
pub(crate) mod ownership;
mod paged;
mod plain_puts;
mod read;
pub(crate) mod reclaim;
mod replacement;
pub(crate) mod shared;
mod streamed;
mod sweeps;
pub(crate) mod timers;
mod write;

use ferrokit_engine::{Durability, KeyspaceId, KvRead, UnixMillis, WriteOptions};
use ferrokit_protocol::refusal::{Refusal, Result};

pub use self::combined_puts::{COMBINED_BYTES_MAX, COMBINED_PUTS_MAX};
pub(crate) use self::intent::{Counting, Intent};
pub use self::listing::Listing;
pub(crate) use self::paged::PART_BYTES_MAX;
pub(crate) use self::plain_puts::PUTS_OF_COMMAND_MAX;
pub use self::plain_puts::{PLAIN_BYTES_MAX, PLAIN_PUTS_MAX, PlainPut};
pub(crate) use self::read::whole;
pub use self::read::{KeyInfo, ManyVisitor};
pub use self::streamed::{STREAMED_BYTES_MIN, StringReader};
use crate::concurrency::key_name::KeyHash;
use crate::drafts::{CombinedWrite, KeptRead, Sharing};
use crate::layout::header::CollectionId;
use crate::listeners::events::{ClientId, Event, EventClass, Interest, Subkeys};
use crate::listeners::notice::{Holds, Notice};
use crate::store::Store;
use crate::write_path::transaction::{KeySet, Transaction};
pub use crate::write_path::{Change, Tally};
use crate::write_path::{Overlay, WriteStamp};

/// Receives the elements or members of a collection.
pub type VisitBytes<'a, T = ()> = dyn FnMut(&[u8]) -> T + Send + 'a;

/// One caller's view of one database.
pub struct Db<'s> {
    pub(crate) store: &'s Store,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) client: ClientId,
    pub(crate) tally: &'s mut Tally,
    pub(crate) overlay: Option<&'s mut Overlay>,
    /// What the overlay lies upon, if not the engine.
    pub(crate) base: Option<&'s dyn KvRead>,
    notes_accesses: bool,
    tells_of_misses: bool,
    /// See [`Db::with_stored_fields`].
    pub(crate) has_stored_fields: bool,
    /// `false` for a write that can serve no waiter, such as XACK.
    pub(crate) wakes_waiters: bool,
    /// `None` uses the store's durability.
    pub(crate) durability: Option<Durability>,
    intent: &'s Intent,
    /// The views that are made from this one share nothing.
    pub(crate) sharing: Sharing<'s>,
}

impl<'s> Db<'s> {
    /// This view, inside a transaction.
    #[must_use]
    pub fn inside(self, overlay: &'s mut Overlay) -> Self {
        Self { overlay: Some(overlay), sharing: Sharing::None, ..self }
    }

    /// This view, for one command that changes one collection and does nothing else. If the key
    /// exists, the command takes part in `combined`, which must [accept](CombinedWrite::accepts) it.
    /// A command that only puts strings takes part by [`put_combined`](Self::put_combined).
    #[inline]
    #[must_use]
    pub fn combining(self, combined: &'s mut CombinedWrite) -> Self {
        Self { sharing: Sharing::Combined(combined), ..self }
    }

    /// This view, but its read of a collection uses the copies in `kept`, and leaves its own there.
    #[inline]
    #[must_use]
    pub fn keeping_read(self, kept: &'s mut KeptRead) -> Self {
        Self { sharing: Sharing::Read(kept), ..self }
    }

    /// Returns a view that shares nothing, and what this one shares.
    #[inline]
    pub(crate) fn split_sharing(&mut self) -> (Db<'_>, Sharing<'_>) {
        let sharing = if self.overlay.is_none() { self.sharing.reborrow() } else { Sharing::None };
        let db = Db {
            tally: self.tally,
            overlay: self.overlay.as_deref_mut(),
            sharing: Sharing::None,
            ..*self
        };
        (db, sharing)
    }

    /// This view, but its reads and writes do not count as accesses (CLIENT NO-TOUCH).
    #[must_use]
    pub fn without_touching(self) -> Self {
        Self { notes_accesses: false, ..self }
    }

    /// This view, but no client can tell that it reads.
    #[must_use]
    pub fn unnoticed(self) -> Self {
        Self { notes_accesses: false, tells_of_misses: false, ..self }
    }

    /// This view, but its writes are durable at `level` instead of the store's. Writes inside a
    /// transaction have the durability of the transaction: see [`Transaction::with_durability`].
    #[must_use]
    pub fn with_durability(self, level: Durability) -> Self {
        Self { durability: Some(level), ..self }
    }

    /// The level at which this view's writes are durable.
    #[inline]
    pub(crate) fn durability(&self) -> Durability {
        self.durability.unwrap_or_else(|| self.store.durability())
    }

    /// The options of this view's writes. They complete when applied; durability is awaited by the
    /// ticket.
    #[inline]
    pub(crate) fn write_options(&self) -> WriteOptions {
        self.store.write_options(self.durability)
    }

    /// Sets whether reads and writes count as accesses.
    pub fn set_touching(&mut self, touches: bool) {
        self.notes_accesses = touches;
    }

    /// The store.
    pub fn store(&self) -> &'s Store {
        self.store
    }

    /// The database.
    pub fn keyspace(&self) -> KeyspaceId {
        self.keyspace
    }

    /// The time for commands. It stands still in a [`Transaction`] that has
    /// [frozen](Overlay::freeze_time) it.
    #[inline]
    pub fn now(&self) -> UnixMillis {
        let frozen_at = self.overlay.as_deref().and_then(|overlay| overlay.frozen_at);
        frozen_at.filter(|_| self.base.is_none()).unwrap_or_else(|| self.store.now())
    }

    /// The time from which a relative expiry counts, and that streams record. It differs from
    /// [`now`](Self::now) only for the applier of a [replica](crate::replica).
    pub fn timestamp(&self) -> UnixMillis {
        if self.store.is_applying() { self.store.env().clock.now() } else { self.now() }
    }

    /// The frozen time in microseconds, if this view's transaction has one.
    pub fn frozen_unix_micros(&self) -> Option<u64> {
        self.overlay.as_deref()?.frozen_unix_micros()
    }

    /// Gives the frozen time its microseconds, unless it has some. See
    /// [`Overlay::freeze_time_exactly`].
    pub fn freeze_micros(&mut self, unix_micros: u64) {
        self.overlay.iter_mut().for_each(|overlay| overlay.freeze_micros(unix_micros));
    }

    /// The tally that this view adds to.
    pub fn tally(&mut self) -> &mut Tally {
        self.tally
    }

    /// A view of another database. This view is borrowed meanwhile.
    pub fn at(&mut self, keyspace: KeyspaceId) -> Db<'_> {
        let overlay = self.overlay.as_deref_mut();
        Db { keyspace, tally: self.tally, overlay, sharing: Sharing::None, ..*self }
    }

    /// Records an access of a key that is present.
    #[inline]
    pub(crate) fn touch(&self, key: &[u8]) {
        if self.notes_accesses {
            self.store.note_access(KeyHash::of(self.keyspace, key));
        }
    }

    /// Like [`touch`](Self::touch), for a caller that has the key's hash.
    #[inline]
    pub(crate) fn touch_hashed(&self, hash: KeyHash) {
        if self.notes_accesses {
            self.store.note_access(hash);
        }
    }

    /// Notifies of a change of a key: an event for keyspace notifications, and a modification for
    /// client-side caches.
    #[inline]
    pub fn happened(&mut self, event: Event, key: &[u8]) {
        self.notify(event, key);
        self.modified(key);
    }

    /// Like [`happened`](Self::happened), for an edit that has kept the key's expiry and has made no
    /// page an orphan. The reclaimer need not check the key then.
    #[inline]
    pub(crate) fn happened_in_place(&mut self, event: Event, key: &[u8]) {
        if self.overlay.is_some() {
            return self.happened(event, key);
        }
        self.notify(event, key);
        self.tally.changes += 1;
        self.store.tell(self.keyspace, key, self.notice().of_edit());
    }

    /// Notifies client-side caches of a change that has no keyspace event.
    #[inline]
    pub fn modified(&mut self, key: &[u8]) {
        self.tally.changes += 1;
        match self.overlay {
            None => self.store.tell(self.keyspace, key, self.notice()),
            Some(_) => self.note_pending_write(key),
        }
    }

    /// Follows a write to the overlay, which is told when it commits.
    pub(crate) fn note_pending_write(&mut self, key: &[u8]) {
        if let Some(overlay) = self.overlay.as_deref_mut().filter(|_| !self.wakes_waiters) {
            overlay.take_back_wake_up(self.keyspace, key);
        }
    }

    /// For a write outside a transaction.
    #[inline]
    pub(crate) fn notice(&self) -> Notice {
        Notice {
            client: self.client,
            holds: Holds::Builtin,
            is_edit: false,
            wakes: self.wakes_waiters,
        }
    }

    /// Notifies of an event that does not change a key.
    #[inline]
    pub fn notify(&mut self, event: Event, key: &[u8]) {
        // Most events have no observer, and should not pay for a call and a list of fields.
        if self.store.interest().includes(Interest::in_events(event.class)) {
            self.notify_about(event, key, Subkeys::new());
        }
    }

    /// Like [`notify`](Self::notify), with the fields that the event concerns.
    #[inline]
    pub(crate) fn notify_about(&mut self, event: Event, key: &[u8], fields: Subkeys) {
        if !self.store.interest().includes(Interest::in_events(event.class)) {
            return;
        }
        match self.overlay.as_deref_mut() {
            None => self.store.tell_event_about(event, self.keyspace, key, &fields),
            Some(overlay) => overlay.note_event(event, self.keyspace, key, fields),
        }
    }

    /// Counts a hit or a miss.
    #[inline]
    pub fn looked_up(&mut self, key: &[u8], is_there: bool) {
        if is_there {
            self.tally.hits += 1;
        } else {
            self.tally.misses += 1;
            if self.tells_of_misses {
                self.notify(Event::MISSED, key);
            }
        }
    }

    /// Whether the observer is interested in new keys.
    pub(crate) fn tells_of_new_keys(&self) -> bool {
        self.store.interest().includes(Interest::in_events(EventClass::NEW))
    }

    /// Like [`begin`](Self::begin), but the commit is logged even if the store's writes are not.
    pub async fn begin_logged(&self, keys: KeySet) -> Scope<'s> {
        let mut scope = self.begin(keys).await;
        if let Some(transaction) = &mut scope.0 {
            transaction.durability = Some(self.store.logged(&self.write_options()).durability);
        }
        scope
    }

    /// Begins a transaction over `keys`, if this view is not inside one.
    pub async fn begin(&self, keys: KeySet) -> Scope<'s> {
        if self.overlay.is_some() {
            return Scope(None);
        }
        let mut transaction = Transaction::begin(self.store, keys).await;
        transaction.durability = self.durability;
        Scope(Some(transaction))
    }

    /// Like [`begin`](Self::begin), for a command that is atomic by itself if it has one key.
    pub(crate) async fn begin_if_several(&self, keys: &[&[u8]]) -> Scope<'s> {
        if keys.len() < 2 {
            return Scope(None);
        }
        self.begin(self.key_set(keys.iter().copied())).await
    }

    /// Passes on the outcome of a command's second write. If that has failed, the transaction must
    /// not commit the first.
    pub(crate) fn all_or_nothing<T>(&mut self, second: Result<T>) -> Result<T> {
        second.inspect_err(|failure| self.spoil_transaction(failure))
    }

    /// Makes the commit of this view's transaction fail if it has written a key that it has not
    /// locked. Call it before foreign code gets the view.
    pub fn check_locks_at_commit(&mut self) {
        self.overlay.iter_mut().for_each(|overlay| overlay.checks_locks = true);
    }

    /// Makes the commit of this view's transaction fail with `failure`.
    pub fn spoil_transaction(&mut self, failure: &Refusal) {
        self.overlay.iter_mut().for_each(|overlay| overlay.spoil(failure));
    }

    /// These keys of this database.
    pub fn key_set<'k>(&self, keys: impl IntoIterator<Item = &'k [u8]>) -> KeySet {
        let keyspace = self.keyspace;
        KeySet::of(keys.into_iter().map(|key| (keyspace, key)))
    }

    /// The write that gave a key its present state, if that was a write of this view's transaction.
    pub fn write_stamp(&self, key: &[u8]) -> Option<WriteStamp> {
        self.overlay.as_deref()?.stamp(self.keyspace, key)
    }

    /// This view, inside the scope's transaction or inside the one that it already has.
    pub fn within<'a>(&'a mut self, scope: &'a mut Scope<'s>) -> Db<'a> {
        let overlay = match &mut scope.0 {
            Some(transaction) => Some(transaction.overlay()),
            None => self.overlay.as_deref_mut(),
        };
        Db { tally: self.tally, overlay, sharing: Sharing::None, ..*self }
    }

    /// Commits the transaction that the scope has begun. A transaction that was there before stays
    /// open.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn commit(&mut self, scope: Scope<'s>) -> Result<()> {
        match scope.0 {
            Some(transaction) => transaction.commit(self.client, self.tally).await,
            None => Ok(()),
        }
    }

    /// Call this between two commands of a transaction that may be long or large. It copies the
    /// values that are about to expire, writes the pages of new collections ahead, and checks the
    /// size of the other writes. Outside a [`Transaction`] it does nothing.
    ///
    /// # Errors
    /// `InvalidArgument` if the writes have outgrown the engine's largest batch; the engine's
    /// errors. The commit then fails in the same way, and changes nothing.
    pub async fn maintain_transaction(&mut self) -> Result<()> {
        let options = self.write_options();
        match self.overlay.as_deref_mut().filter(|_| self.base.is_none()) {
            Some(overlay) => overlay.maintain(self.store, &options).await,
            None => Ok(()),
        }
    }

    /// Writes out what the transaction has done so far, before the engine clears or swaps a
    /// keyspace.
    pub(crate) async fn spill(&mut self) -> Result<()> {
        let options = self.write_options();
        match self.overlay.as_deref_mut() {
            Some(overlay) => overlay.write_out(self.store, &options, self.client, self.tally).await,
            None => Ok(()),
        }
    }

    /// This view, reading from `base` instead of the engine, and writing to `overlay`. The time of
    /// `base` is `now`. Commands on whole databases must not be used with it.
    #[must_use]
    pub fn upon(mut self, base: &'s dyn KvRead, now: UnixMillis, overlay: &'s mut Overlay) -> Self {
        // This also sends every read through the overlay.
        overlay.freeze_time(now);
        self.base = Some(base);
        self.inside(overlay)
    }

    /// Names a collection whose head this command removes, if that has pages.
    #[inline]
    pub(crate) fn suspect(&mut self, id: Option<CollectionId>) {
        let Some(id) = id else { return };
        match self.overlay.as_deref_mut() {
            // No claim keeps the reclaimer from looking before the commit.
            Some(overlay) if self.base.is_some() => overlay.suspects.push(id),
            _ => self.store.reclaimer().suspect(id),
        }
    }

    /// The keyspace in which the engine has this database.
    #[inline]
    pub(crate) fn place(&self) -> KeyspaceId {
        self.overlay.as_deref().map_or(self.keyspace, |overlay| overlay.place_of(self.keyspace))
    }

    /// Whether this view is inside a transaction.
    pub fn is_in_transaction(&self) -> bool {
        self.overlay.is_some()
    }

    /// The keys of this database that the transaction has written. No follower knows of them yet.
    pub fn uncommitted_keys(&self) -> Vec<Box<[u8]>> {
        let written = self.overlay.iter().flat_map(|overlay| overlay.written_keys());
        written.filter(|(database, _)| *database == self.keyspace).map(|it| it.1.into()).collect()
    }

    /// Whether the transaction has flushed or swapped this database, without writing each key.
    pub fn has_uncommitted_gap(&self) -> bool {
        self.place() != self.keyspace
    }
}

/// The transaction that a command has begun, if it was not already inside one.
#[must_use]
pub struct Scope<'s>(pub(crate) Option<Transaction<'s>>);

impl Store {
    /// A view of a database for `client`. What it reads and writes is added to `tally`.
    #[inline]
    pub fn db<'s>(
        &'s self,
        keyspace: KeyspaceId,
        client: ClientId,
        tally: &'s mut Tally,
    ) -> Db<'s> {
        Db {
            store: self,
            keyspace,
            client,
            tally,
            overlay: None,
            base: None,
            notes_accesses: true,
            tells_of_misses: true,
            has_stored_fields: false,
            wakes_waiters: true,
            durability: None,
            intent: &Intent::NONE,
            sharing: Sharing::None,
        }
    }
}
