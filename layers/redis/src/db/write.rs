//! Writes of stored values: put, delete, update and edit.
//!
//! Outside a transaction each takes the same steps. It begins a write in the key's stripe, asks
//! whether the key needs an overlay, gives one [`Write`] to the engine, and notes the ticket and the
//! expiry. The command then sends the notifications.

use ferrokit_engine::{Edit, EditValue, Entry, Parts, Span, UnixMillis, Update};
use ferrokit_primitives::compiled_once;
use ferrokit_protocol::refusal::{Result, unless_damaged};
use ferrokit_work::{is_stoppable, note_nothing_written};

use super::Db;
use crate::concurrency::key_name::KeyHash;
use crate::concurrency::pace::note_bytes;
use crate::concurrency::stripes::KeyWrite;
use crate::layout::header::Header;
use crate::layout::paged_strings::{INLINE_BYTES_MAX, StringHead, has_heads};
use crate::listeners::events::Event;
use crate::listeners::notice::Holds;
use crate::write_path::{Change, Write};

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

/// What an edit applies to, if the key holds a paged string.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Value,
    Entry,
}

impl<'s> Db<'s> {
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
        self.check_shareable(key, stored)?;
        self.set_field_timer_of(key, stored).await?;
        self.put_quietly(key, stored, expire_at, Existence::Ignored).await?;
        self.notify(Event::NEW, key);
        Ok(())
    }

    pub(super) fn put_quietly(
        &mut self,
        key: &[u8],
        stored: &[u8],
        expire_at: Option<UnixMillis>,
        existence: Existence,
    ) -> impl Future<Output = Result<Option<bool>>> {
        compiled_once(async move {
            if self.store.is_too_long(key) {
                return Err(self.store.too_long(key));
            }
            self.store.admit_write(stored.len())?;
            if self.describes_writes(key) {
                return self.put_described(key, (stored, expire_at), existence).await;
            }
            note_bytes(stored.len());
            let asks = existence == Existence::Reported;
            // A write by any client resets the key's age.
            let hash = KeyHash::of(self.keyspace, key);
            self.store.note_access(hash);
            if self.needs_page(key, stored) {
                let existed = self.put_paged(key, (stored, expire_at)).await?;
                return Ok(asks.then_some(existed));
            }
            if self.overlay.is_some() {
                return self.put_inside(key, stored, expire_at, existence).await;
            }
            let mut write = self.store.stripes().write(self.keyspace, key, hash).await;
            if self.needs_overlay(key) {
                write.abandon();
                return self.put_by_overlay(key, stored, expire_at, existence).await;
            }
            let mut options = self.write_options();
            options.report_existed = asks;
            let put =
                self.store.commit(Write::put(self.keyspace, key, stored, expire_at), &options);
            let written = write.answer(put).await?;
            self.tally.join(written.ticket);
            if let Some(at) = expire_at {
                self.note_expiry(&mut write, key, at);
            }
            Ok(written.existed)
        })
    }

    /// Records an expiry that this write has set.
    pub(super) fn note_expiry(&self, write: &mut KeyWrite<'_>, key: &[u8], at: UnixMillis) {
        if self.store.keeps_deadlines() {
            write.modified();
        }
        self.store.note_expiry(self.keyspace, key, at);
    }

    /// Removes a key of any type, and returns whether it existed. Sends no notification: see
    /// [`happened`](Self::happened).
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn remove(&mut self, key: &[u8]) -> Result<bool> {
        if self.describes_writes(key) {
            return self.remove_described(key, true).await;
        }
        let mut id = None;
        let mut is_string = false;
        if self.store.reclaimer().has_pages() {
            let mut look = |parts: Parts<'_>| {
                id = Header::pages_in(parts);
                is_string = StringHead::in_parts(parts).is_some();
            };
            // The pages of a damaged head are found by their owner record.
            unless_damaged(self.peek_entry_parts(key, &[Header::SPAN], &mut look).await)?;
        }
        if is_string && has_heads(self.keyspace) {
            return self.remove_paged(key).await;
        }
        let existed = self.remove_value(key).await?;
        if existed && self.overlay.is_none() {
            self.store.followers().note_value(self.keyspace, key, Holds::Unknown);
        }
        self.suspect(id);
        Ok(existed)
    }

    /// Like [`remove`](Self::remove), for a value whose pages stay in use.
    pub(crate) async fn remove_value(&mut self, key: &[u8]) -> Result<bool> {
        if self.describes_writes(key) {
            return self.remove_described(key, false).await;
        }
        let hash = KeyHash::of(self.keyspace, key);
        self.store.forget_accesses(hash);
        self.delete_entry(key, hash).await
    }

    /// Like [`remove_value`](Self::remove_value), but the record of the key's accesses stays.
    #[inline]
    pub(crate) fn delete_entry(
        &mut self,
        key: &[u8],
        hash: KeyHash,
    ) -> impl Future<Output = Result<bool>> {
        compiled_once(async move {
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
            let mut write = self.store.stripes().write(self.keyspace, key, hash).await;
            if self.needs_overlay(key) {
                write.abandon();
                return self.remove_by_overlay(key).await;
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
        })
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
    pub(crate) fn update_quietly(
        &mut self,
        key: &[u8],
        change: &mut Change<'_>,
    ) -> impl Future<Output = Result<Decision>> {
        compiled_once(async move {
            if self.store.is_too_long(key) {
                self.refuse_too_long(key, change(None, &mut Vec::new()))?;
                return Ok(Decision::NONE);
            }
            if self.describes_writes(key) {
                return self.update_described(key, change).await;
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
                let mut write = self.store.stripes().write(self.keyspace, key, hash).await;
                if self.needs_overlay(key) {
                    write.abandon();
                    return self.update_by_overlay(key, change).await;
                }
                let options = self.write_options();
                let was_stoppable = is_stoppable();
                let updated = store.commit(Write::update(keyspace, key, &mut noting), &options);
                let written = write.answer(updated).await?;
                self.tally.join(written.ticket);
                if !decision.changes() {
                    note_nothing_written(was_stoppable);
                }
                self.finish_write(write, key, decision);
            }
            if is_paged {
                decision = self.update_paged(key, change).await?;
            }
            self.note_decision(hash, decision);
            Ok(decision)
        })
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

    /// Like [`update`](Self::update), for parts of the stored form; see
    /// [`KvEngine::edit`](ferrokit_engine::KvEngine::edit).
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn edit(
        &mut self,
        key: &[u8],
        spans: &[Span],
        change: &mut EditValue<'_>,
    ) -> Result<bool> {
        let target = if has_heads(self.keyspace) { Target::Value } else { Target::Entry };
        self.edit_target(target, key, spans, change).await
    }

    /// Like [`edit`](Self::edit), but a paged string shows its head.
    #[inline]
    pub(crate) async fn edit_entry(
        &mut self,
        key: &[u8],
        spans: &[Span],
        change: &mut EditValue<'_>,
    ) -> Result<bool> {
        self.edit_target(Target::Entry, key, spans, change).await
    }

    pub(crate) fn edit_target(
        &mut self,
        target: Target,
        key: &[u8],
        spans: &[Span],
        change: &mut EditValue<'_>,
    ) -> impl Future<Output = Result<bool>> {
        compiled_once(async move {
            if self.store.is_too_long(key) {
                return self.refuse_too_long(key, change(None, &mut Edit::new()));
            }
            if self.describes_writes(key) {
                return self.edit_described(target, key, spans, change).await;
            }
            let hash = KeyHash::of(self.keyspace, key);
            let mut decision = Decision::NONE;
            let Self { store, durability, .. } = *self;
            let mut is_paged = false;
            let mut head = None;
            let mut noting = |current: Option<Parts<'_>>, edit: &mut Edit| {
                is_paged = target == Target::Value && current.is_some_and(StringHead::may_be_in);
                if !is_paged {
                    decision =
                        Decision { existed: current.is_some(), update: change(current, edit) };
                    note_bytes(edit.splices().as_bytes().len());
                    is_paged = target == Target::Value
                        && Self::outgrows_key(current.map_or(0, |it| it.value_len()), edit)
                        && store.pages_strings(durability);
                }
                if is_paged {
                    head = current.and_then(StringHead::in_parts);
                    decision = Decision::NONE;
                }
                decision.update
            };
            if self.overlay.is_some() {
                while !self.edit_inside(key, spans, &mut noting).await? {}
            } else {
                let mut write = self.store.stripes().write(self.keyspace, key, hash).await;
                if self.needs_overlay(key) {
                    write.abandon();
                    return self.edit_by_overlay(target, key, spans, change).await;
                }
                let options = self.write_options();
                let was_stoppable = is_stoppable();
                let edited =
                    store.commit(Write::edit(self.keyspace, key, spans, &mut noting), &options);
                self.tally.join(write.answer(edited).await?.ticket);
                // A command that reads the whole value may well change the head, and would read twice.
                if let Some(head) = head.filter(|_| is_paged && !spans.contains(&Span::ALL))
                    && self.pages_strings()
                    && let Some(done) =
                        Box::pin(self.edit_in_page((key, &mut write), head, spans, change)).await?
                {
                    decision = done;
                    is_paged = false;
                }
                if !decision.changes() {
                    note_nothing_written(was_stoppable);
                }
                self.finish_write(write, key, decision);
            }
            if is_paged {
                decision = self.edit_paged(key, spans, change).await?;
            }
            self.note_decision(hash, decision);
            if decision.is_new() {
                self.notify(Event::NEW, key);
            }
            Ok(decision.changes())
        })
    }

    /// Whether the write of a key must go through an overlay. The caller holds the key.
    #[inline]
    pub(crate) fn needs_overlay(&self, key: &[u8]) -> bool {
        self.store.needs_overlay(self.keyspace, key)
    }

    /// Edits an existing entry outside a transaction, and returns whether it did. It does nothing
    /// if the write needs an overlay. The caller tells the listeners.
    #[inline]
    pub(crate) async fn edit_in_place(
        &mut self,
        key: &[u8],
        change: &mut EditValue<'_>,
    ) -> Result<bool> {
        let Self { store, keyspace, .. } = *self;
        let hash = KeyHash::of(keyspace, key);
        let mut write = store.stripes().write(keyspace, key, hash).await;
        if store.is_too_long(key) || self.needs_overlay(key) {
            write.abandon();
            return Ok(false);
        }
        let mut decision = Decision::NONE;
        let mut noting = |current: Option<Parts<'_>>, edit: &mut Edit| {
            decision = Decision { existed: current.is_some(), update: change(current, edit) };
            decision.update
        };
        let options = self.write_options();
        let edited = store.commit(Write::edit(keyspace, key, &[Span::ALL], &mut noting), &options);
        self.tally.join(write.answer(edited).await?.ticket);
        self.finish_write(write, key, decision);
        if decision.changes() {
            self.touch_hashed(hash);
            self.tally.changes += 1;
        }
        Ok(decision.changes())
    }
}
