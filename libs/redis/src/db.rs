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

use std::pin::Pin;

use ferrokit_engine::{
    CommitTicket, Durability, Entry, KeyspaceId, KvRead, Parts, ReadOptions, Span, UnixMillis,
    Update, WriteOptions,
};

use crate::collection::{CombinedWrite, Header, KeptRead, Sharing};
use crate::commit::Write;
use crate::events::{ClientId, Event, EventClass, Interest};
use crate::pace::note_bytes;
use crate::paged_strings::{INLINE_BYTES_MAX, StringHead, has_heads};
pub use crate::read_many::ManyVisitor;
use crate::refusal::{Refusal, Result, unless_damaged};
use crate::store::Store;
use crate::stripes::{KeyHash, KeyWrite};
use crate::transaction::{KeySet, Overlay, Transaction, WriteStamp};

/// What commands have done, beside their answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Tally {
    /// Must be durable before the answers are shown.
    pub ticket: CommitTicket,
    /// Keys that were read and found.
    pub hits: u64,
    /// Keys that were read and not found.
    pub misses: u64,
    /// Keys that were changed.
    pub changes: u64,
}

impl Tally {
    /// Adds to what must be durable.
    #[inline]
    pub fn join(&mut self, ticket: CommitTicket) {
        self.ticket = self.ticket.join(ticket);
    }
}

/// What an [`update`](Db::update) does to an entry; see
/// [`KvEngine::update`](ferrokit_engine::KvEngine::update).
pub type Change<'a> = dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a;

/// Receives the elements or members of a collection.
pub type VisitBytes<'a, T = ()> = dyn FnMut(&[u8]) -> T + Send + 'a;

/// The future of an operation that is recursive, or behind a trait object.
pub(crate) type Boxed<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 'a>>;

/// Whether a put reports that its key existed. That may cost a read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Existence {
    Reported,
    Ignored,
}

/// What the function of an update or an edit has decided.
#[derive(Clone, Copy)]
pub(crate) struct Decision {
    pub(crate) existed: bool,
    pub(crate) update: Update,
}

impl Decision {
    pub(crate) const NONE: Self = Self { existed: false, update: Update::Keep };

    pub(crate) fn is_new(self) -> bool {
        !self.existed && matches!(self.update, Update::Put { .. })
    }

    pub(crate) fn changes(self) -> bool {
        self.is_new() || self.existed && self.update != Update::Keep
    }
}

/// The entry of a value of which [`Span::ALL`] was requested.
pub(crate) fn whole(parts: Parts<'_>) -> Entry<'_> {
    let value = parts.span(Span::ALL).unwrap_or_default();
    Entry { value, expire_at: parts.expire_at, sequence: parts.sequence }
}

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
    /// `false` for a write that can serve no waiter, such as XACK.
    pub(crate) wakes_waiters: bool,
    /// `None` uses the store's durability.
    pub(crate) durability: Option<Durability>,
    /// The views that are made from this one share nothing.
    pub(crate) sharing: Sharing<'s>,
}

impl<'s> Db<'s> {
    #[inline]
    pub(crate) fn new(
        store: &'s Store,
        keyspace: KeyspaceId,
        client: ClientId,
        tally: &'s mut Tally,
    ) -> Self {
        Self {
            store,
            keyspace,
            client,
            tally,
            overlay: None,
            base: None,
            notes_accesses: true,
            tells_of_misses: true,
            wakes_waiters: true,
            durability: None,
            sharing: Sharing::None,
        }
    }

    /// This view, inside a transaction.
    #[must_use]
    pub fn inside(self, overlay: &'s mut Overlay) -> Self {
        Self { overlay: Some(overlay), sharing: Sharing::None, ..self }
    }

    /// This view, for one command that changes one collection and does nothing else. If the key
    /// exists, the command takes part in `combined`, which must [accept](CombinedWrite::accepts) it.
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
        if self.store.role.is_applying() { self.store.env().clock.now() } else { self.now() }
    }

    /// The frozen time in microseconds, if this view's transaction has one.
    pub fn frozen_unix_micros(&self) -> Option<u64> {
        self.overlay.as_deref()?.frozen_unix_micros()
    }

    /// The tally that this view adds to.
    pub fn tally(&mut self) -> &mut Tally {
        self.tally
    }

    /// A view of another database. This view is borrowed meanwhile.
    pub fn at(&mut self, keyspace: KeyspaceId) -> Db<'_> {
        Db {
            store: self.store,
            keyspace,
            client: self.client,
            tally: self.tally,
            overlay: self.overlay.as_deref_mut(),
            base: self.base,
            notes_accesses: self.notes_accesses,
            tells_of_misses: self.tells_of_misses,
            wakes_waiters: self.wakes_waiters,
            durability: self.durability,
            sharing: Sharing::None,
        }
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

    /// Reads the entry of a key in its stored form, and returns whether the key exists. Does not
    /// count as a hit or a miss.
    ///
    /// # Errors
    /// The engine's errors.
    #[inline]
    pub async fn read<'a>(
        &mut self,
        key: &'a [u8],
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Result<bool> {
        let is_there = self.peek(key, visit).await?;
        if is_there {
            self.touch(key);
        }
        Ok(is_there)
    }

    /// Like [`read`](Self::read), but does not count as an access.
    ///
    /// # Errors
    /// The engine's errors.
    #[inline]
    pub async fn peek<'a>(
        &mut self,
        key: &'a [u8],
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Result<bool> {
        self.peek_value(key, visit).await
    }

    /// Like [`peek`](Self::peek). A visitor of a known type saves an indirect call.
    #[inline]
    pub(crate) async fn peek_value(
        &mut self,
        key: &[u8],
        mut visit: impl FnMut(Entry<'_>) + Send,
    ) -> Result<bool> {
        let keyspace = self.keyspace;
        let mut head = None;
        let mut unless_paged =
            |entry: Entry<'_>| match StringHead::of(entry).filter(|_| has_heads(keyspace)) {
                None => visit(entry),
                found => head = found,
            };
        let is_there = self.peek_entry(key, &mut unless_paged).await?;
        if head.is_none() {
            return Ok(is_there);
        }
        let mut visit = |parts: Parts<'_>| visit(whole(parts));
        Box::pin(self.peek_paged(key, head, &[Span::ALL], &mut visit)).await
    }

    /// Like [`peek`](Self::peek), but a paged string shows its head.
    #[inline]
    pub(crate) async fn peek_entry<'a>(
        &mut self,
        key: &'a [u8],
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Result<bool> {
        if self.reads_through_overlay(key) {
            let mut visit = |parts: Parts<'_>| visit(whole(parts));
            return Box::pin(self.peek_inside(key, &[Span::ALL], &mut visit)).await;
        }
        if self.store.is_too_long(key) {
            return Ok(false);
        }
        let store = self.store;
        let place = self.place();
        loop {
            let start = store.swap_seqlock.begin_read();
            let mut is_visited = false;
            let mut if_valid = |entry: Entry<'_>| {
                if start.is_valid() {
                    is_visited = true;
                    visit(entry);
                }
            };
            let seen =
                store.engine().get_with(place, key, &ReadOptions::APPLIED, &mut if_valid).await?;
            if is_visited || start.is_valid() {
                self.tally.join(seen.ticket);
                return Ok(seen.found > 0);
            }
            Box::pin(store.swaps_done()).await;
        }
    }

    /// Stores an encoded value, and sends a notification if the key is new. Returns whether the key
    /// existed, if the observer is interested in new keys.
    pub(crate) async fn put_stored(
        &mut self,
        key: &[u8],
        stored: &[u8],
        expire_at: Option<UnixMillis>,
    ) -> Result<Option<bool>> {
        let existence =
            if self.tells_of_new_keys() { Existence::Reported } else { Existence::Ignored };
        let existed = self.put_quietly(key, stored, expire_at, existence).await?;
        if existed == Some(false) {
            self.notify(Event::NEW, key);
        }
        Ok(existed)
    }

    /// Like [`put_stored`](Self::put_stored), but the key counts as new: the caller has removed the
    /// one before.
    pub(crate) async fn put_as_new(
        &mut self,
        key: &[u8],
        stored: &[u8],
        expire_at: Option<UnixMillis>,
    ) -> Result<()> {
        self.put_quietly(key, stored, expire_at, Existence::Ignored).await?;
        self.store.schedule_fields_of(self.keyspace, key, stored);
        self.notify(Event::NEW, key);
        Ok(())
    }

    async fn put_quietly(
        &mut self,
        key: &[u8],
        stored: &[u8],
        expire_at: Option<UnixMillis>,
        existence: Existence,
    ) -> Result<Option<bool>> {
        if self.store.is_too_long(key) {
            return Err(self.store.too_long(key));
        }
        note_bytes(stored.len());
        let asks = existence == Existence::Reported;
        // A write by any client resets the key's age.
        let hash = KeyHash::of(self.keyspace, key);
        self.store.note_access(hash);
        if self.needs_page(key, stored) {
            let existed = Box::pin(self.put_paged(key, (stored, expire_at))).await?;
            return Ok(asks.then_some(existed));
        }
        if self.overlay.is_some() {
            return self.put_inside(key, stored, expire_at, existence).await;
        }
        let mut write = self.store.stripes.write(self.keyspace, key, hash).await;
        if self.is_hooked(key) {
            write.abandon();
            return self.put_hooked(key, stored, expire_at, existence).await;
        }
        let mut options = self.write_options();
        options.report_existed = asks;
        let put = self.store.commit(Write::put(self.keyspace, key, stored, expire_at), &options);
        let written = write.answer(put).await?;
        self.tally.join(written.ticket);
        if let Some(at) = expire_at {
            self.note_expiry(&mut write, key, at);
        }
        Ok(written.existed)
    }

    /// Adds the put of a value that needs no page to this view's transaction.
    pub(crate) async fn put_inside(
        &mut self,
        key: &[u8],
        stored: &[u8],
        expire_at: Option<UnixMillis>,
        existence: Existence,
    ) -> Result<Option<bool>> {
        let existed = match existence {
            Existence::Reported => Some(unless_damaged(self.has(key).await)?.unwrap_or(true)),
            Existence::Ignored => None,
        };
        self.release_pending_page(key);
        if let Some(overlay) = self.overlay.as_deref_mut() {
            overlay.put(self.keyspace, key, stored, expire_at);
        }
        Ok(existed)
    }

    /// Records an expiry that this write has set.
    fn note_expiry(&self, write: &mut KeyWrite<'_>, key: &[u8], at: UnixMillis) {
        self.store.expiry_schedule.note_database(self.keyspace);
        if self.store.keeps_deadlines() {
            write.modified();
            self.store.keep_deadline(self.keyspace, key, at);
        }
    }

    /// Removes a key of any type, and returns whether it existed. Sends no notification: see
    /// [`happened`](Self::happened).
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn remove(&mut self, key: &[u8]) -> Result<bool> {
        let mut id = None;
        let mut is_string = false;
        if self.store.paging.reclaimer.has_pages() {
            let mut look = |parts: Parts<'_>| {
                id = Header::pages_in(parts);
                is_string = StringHead::in_parts(parts).is_some();
            };
            // The pages of a damaged head are found by their owner record.
            unless_damaged(self.peek_entry_parts(key, &[Header::SPAN], &mut look).await)?;
        }
        if is_string && has_heads(self.keyspace) {
            return Box::pin(self.remove_paged(key)).await;
        }
        let existed = self.remove_value(key).await?;
        if existed && self.overlay.is_none() {
            self.store.followers.note_value(self.keyspace, key, None);
        }
        self.suspect(id);
        Ok(existed)
    }

    /// Like [`remove`](Self::remove), for a value whose pages stay in use.
    pub(crate) async fn remove_value(&mut self, key: &[u8]) -> Result<bool> {
        let hash = KeyHash::of(self.keyspace, key);
        self.store.forget_accesses(hash);
        self.delete_entry(key, hash).await
    }

    /// Like [`remove_value`](Self::remove_value), but the record of the key's accesses stays.
    #[inline]
    pub(crate) async fn delete_entry(&mut self, key: &[u8], hash: KeyHash) -> Result<bool> {
        if self.overlay.is_some() {
            let existed = unless_damaged(self.has(key).await)?.unwrap_or(true);
            if existed && let Some(overlay) = self.overlay.as_deref_mut() {
                overlay.delete(self.keyspace, key);
            }
            return Ok(existed);
        }
        if self.store.is_too_long(key) {
            return Ok(false);
        }
        let mut write = self.store.stripes.write(self.keyspace, key, hash).await;
        if self.is_hooked(key) {
            write.abandon();
            return self.remove_hooked(key).await;
        }
        let options = self.write_options().reporting_existed();
        let deleted = self.store.commit(Write::delete(self.keyspace, key), &options);
        let written = write.answer(deleted).await?;
        self.tally.join(written.ticket);
        let existed = written.existed == Some(true);
        if !existed {
            write.unmodified();
        }
        Ok(existed)
    }

    /// Changes the stored form of one key atomically, and returns whether it did. Sends a
    /// notification only if the key is new: for others see [`happened`](Self::happened).
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn update<'a>(&mut self, key: &'a [u8], change: &'a mut Change<'a>) -> Result<bool> {
        let decision = self.update_quietly(key, change).await?;
        if decision.is_new() {
            self.notify(Event::NEW, key);
        }
        Ok(decision.changes())
    }

    /// Like [`update`](Self::update), but the caller sends the notification of a new key.
    pub(crate) async fn update_quietly(
        &mut self,
        key: &[u8],
        change: &mut Change<'_>,
    ) -> Result<Decision> {
        if self.store.is_too_long(key) {
            self.refuse_too_long(key, change(None, &mut Vec::new()))?;
            return Ok(Decision::NONE);
        }
        let hash = KeyHash::of(self.keyspace, key);
        let mut decision = Decision::NONE;
        let Self { store, keyspace, durability, .. } = *self;
        let mut is_paged = false;
        let mut noting = |entry: Option<Entry<'_>>, out: &mut Vec<u8>| {
            is_paged = entry.and_then(StringHead::of).is_some() && has_heads(keyspace);
            if !is_paged {
                decision = Decision { existed: entry.is_some(), update: change(entry, out) };
                note_bytes(out.len());
                is_paged = out.len() > INLINE_BYTES_MAX
                    && has_heads(keyspace)
                    && store.pages_strings(durability);
            }
            if is_paged {
                decision = Decision::NONE;
            }
            decision.update
        };
        if self.overlay.is_some() {
            self.update_inside(key, &mut noting).await?;
        } else {
            let mut write = self.store.stripes.write(self.keyspace, key, hash).await;
            if self.is_hooked(key) {
                write.abandon();
                return self.update_hooked(key, change).await;
            }
            let options = self.write_options();
            let updated = store.commit(Write::update(keyspace, key, &mut noting), &options);
            let written = write.answer(updated).await?;
            self.tally.join(written.ticket);
            self.finish_write(write, key, decision);
        }
        if is_paged {
            decision = Box::pin(self.update_paged(key, change)).await?;
        }
        self.note_decision(hash, decision);
        Ok(decision)
    }

    /// Answers an update of a key that is too long to exist.
    pub(crate) fn refuse_too_long(&self, key: &[u8], update: Update) -> Result<bool> {
        match update {
            Update::Keep | Update::Delete => Ok(false),
            Update::Put { .. } => Err(self.store.too_long(key)),
        }
    }

    /// Releases the lock of an update outside a transaction.
    #[inline]
    pub(crate) fn finish_write(&self, mut write: KeyWrite<'_>, key: &[u8], decision: Decision) {
        if let Update::Put { expire_at: Some(at) } = decision.update {
            self.note_expiry(&mut write, key, at);
        }
        if !decision.changes() {
            write.unmodified();
        }
    }

    /// Records the access of an update. A new key has a new age, whichever client has written it.
    #[inline]
    pub(crate) fn note_decision(&self, hash: KeyHash, decision: Decision) {
        let touches = decision.existed && self.notes_accesses;
        if touches && decision.update == Update::Delete {
            self.store.forget_accesses(hash);
        } else if touches || decision.is_new() {
            self.store.note_access(hash);
        }
    }

    async fn update_inside(&mut self, key: &[u8], change: &mut Change<'_>) -> Result<()> {
        let mut current: Option<(Vec<u8>, Option<UnixMillis>)> = None;
        self.peek_entry(key, &mut |entry: Entry<'_>| {
            current = Some((entry.value.to_vec(), entry.expire_at));
        })
        .await?;
        let entry = current.as_ref().map(|(value, expire_at)| Entry {
            value,
            expire_at: *expire_at,
            sequence: None,
        });
        let mut out = Vec::new();
        let update = change(entry, &mut out);
        let keyspace = self.keyspace;
        let exists = entry.is_some();
        let Some(overlay) = self.overlay.as_deref_mut() else { return Ok(()) };
        match update {
            Update::Delete if exists => overlay.delete(keyspace, key),
            Update::Keep | Update::Delete => {}
            Update::Put { expire_at } => overlay.put(keyspace, key, &out, expire_at),
        }
        Ok(())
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
        self.tell_edited(key);
    }

    /// Notifies client-side caches of a change that has no keyspace event.
    #[inline]
    pub fn modified(&mut self, key: &[u8]) {
        self.tally.changes += 1;
        match self.overlay {
            None if self.wakes_waiters => self.store.tell_modified(self.keyspace, key, self.client),
            None => self.store.tell_modified_without_waking(self.keyspace, key, self.client),
            Some(_) => self.note_pending_write(key),
        }
    }

    /// Follows a write to the overlay, which is told when it commits.
    pub(crate) fn note_pending_write(&mut self, key: &[u8]) {
        if let Some(overlay) = self.overlay.as_deref_mut().filter(|_| !self.wakes_waiters) {
            overlay.take_back_wake_up(self.keyspace, key);
        }
    }

    /// Tells of the edit of a value outside a transaction.
    #[inline]
    pub(crate) fn tell_edited(&self, key: &[u8]) {
        match self.wakes_waiters {
            true => self.store.tell_edited(self.keyspace, key, self.client),
            false => self.store.tell_observer(self.keyspace, key, self.client),
        }
    }

    /// Notifies of an event that does not change a key.
    #[inline]
    pub fn notify(&mut self, event: Event, key: &[u8]) {
        if !self.store.interest().includes(Interest::in_events(event.class)) {
            return;
        }
        match self.overlay.as_deref_mut() {
            None => self.store.tell_event(event, self.keyspace, key),
            Some(overlay) => overlay.note_event(event, self.keyspace, key),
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
            Some(transaction) => Some(&mut transaction.overlay),
            None => self.overlay.as_deref_mut(),
        };
        Db {
            store: self.store,
            keyspace: self.keyspace,
            client: self.client,
            tally: self.tally,
            overlay,
            base: self.base,
            notes_accesses: self.notes_accesses,
            tells_of_misses: self.tells_of_misses,
            wakes_waiters: self.wakes_waiters,
            durability: self.durability,
            sharing: Sharing::None,
        }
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
}

/// The transaction that a command has begun, if it was not already inside one.
#[must_use]
pub struct Scope<'s>(pub(crate) Option<Transaction<'s>>);
