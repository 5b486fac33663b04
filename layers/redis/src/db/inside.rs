//! Reads and writes that go through an overlay.
//!
//! The overlay keeps the edits of a large value and not its bytes. A read takes the parts from the
//! engine, and writes the edits over them.
//!
//! The write of a key that a hook or a feed covers cannot be one operation of the engine: these have
//! to read the key first, and their writes need a batch. So the write is repeated inside a transaction
//! of its own. Its caller sends the notifications, as after any other write.

use std::ops::Range;

use ferrokit_engine::{
    Edit, EditValue, Entry, Error, ErrorKind, Parts, ReadOptions, Span, UnixMillis, Update,
};
use ferrokit_protocol::refusal::{Refusal, Result, unless_damaged};

use super::PlainPut;
use super::read::VisitParts;
use super::write::{Decision, Existence, Target};
use super::{Db, Scope};
use crate::concurrency::Boxed;
use crate::concurrency::claims::{Claim, Claimed};
use crate::concurrency::key_name::KeyName;
use crate::layout::value::{Value, encode_string};
use crate::store::Store;
use crate::write_path::transaction::Transaction;
use crate::write_path::{Change, PendingEdit, PendingWrite, Uncopied};

/// A transaction copies values up to this length.
const COPIED_BYTES_MAX: usize = 256;
/// A transaction also copies a value that expires this soon, because its edits would need the value
/// at the commit.
const EXPIRY_MARGIN_MILLIS: u64 = 60_000;
/// In frozen time, a value above this length is copied only within the margin of [`Uncopied`], so
/// that reads and edits of parts stay cheap.
const LONG_BYTES: usize = 4 << 10;

/// The lock of one key, for a write that reads the key first.
pub(crate) struct KeyLock<'s> {
    /// Has the lock and a transaction, if a hook covers the key.
    pub(crate) scope: Scope<'s>,
    _claim: Option<Claim<'s>>,
}

impl Store {
    /// Whether a transaction may keep an edit of a value with this expiry, instead of the value.
    pub(crate) fn may_commit_edit(&self, expire_at: Option<UnixMillis>) -> bool {
        self.takes_edit_batches() && !self.expires_within(EXPIRY_MARGIN_MILLIS, expire_at)
    }

    fn expires_within(&self, millis: u64, expire_at: Option<UnixMillis>) -> bool {
        expire_at.is_some_and(|at| at <= self.now().plus(millis))
    }
}

impl<'s> Db<'s> {
    #[inline]
    pub(crate) fn pending(&self, key: &[u8]) -> Option<&PendingWrite> {
        self.overlay.as_deref()?.get(self.keyspace, key)
    }

    #[inline]
    pub(crate) fn reads_through_overlay(&self, key: &[u8]) -> bool {
        self.overlay
            .as_deref()
            .is_some_and(|it| it.frozen_at.is_some() || self.pending(key).is_some())
    }

    /// Reads a key that the transaction has written, or any key if its time is frozen.
    pub(crate) fn peek_inside<'a>(
        &'a mut self,
        key: &'a [u8],
        spans: &'a [Span],
        visit: &'a mut VisitParts<'_>,
    ) -> Boxed<'a, bool> {
        Box::pin(async move {
            if self.pending(key).is_none() {
                if let Some(base) = self.base.filter(|_| !self.store.is_too_long(key)) {
                    let mut visit = |entry: Entry<'_>| visit(Parts::of(entry, spans));
                    let seen = base
                        .get_with(self.keyspace, key, &ReadOptions::APPLIED, &mut visit)
                        .await?;
                    self.tally.join(seen.ticket);
                    return Ok(seen.found > 0);
                }
                if let Some(is_there) = self.peek_or_copy(key, spans, visit).await? {
                    return Ok(is_there);
                }
            }
            self.peek_pending(key, spans, visit).await
        })
    }

    /// Reads a stored key in frozen time. If it is about to expire, this copies it to the overlay
    /// instead, and returns `None`.
    async fn peek_or_copy(
        &mut self,
        key: &[u8],
        spans: &[Span],
        visit: &mut VisitParts<'_>,
    ) -> Result<Option<bool>> {
        let store = self.store;
        let keyspace = self.place();
        let mut expire_at = None;
        let mut needs_copy = false;
        let has_room = self.overlay.as_deref().is_some_and(|it| it.has_room_for_copies());
        let mut unless_expiring = |parts: Parts<'_>| {
            let is_long = parts.value_len() > LONG_BYTES;
            let margin = if is_long { Uncopied::MARGIN_MILLIS } else { EXPIRY_MARGIN_MILLIS };
            expire_at = parts.expire_at;
            needs_copy = has_room && store.expires_within(margin, expire_at);
            if !needs_copy {
                visit(parts);
            }
        };
        let mut is_there = self.peek_stored(key, spans, &mut unless_expiring).await?;
        let Some(overlay) = self.overlay.as_deref_mut() else { return Ok(Some(is_there)) };
        if needs_copy {
            let mut keep = |entry: Entry<'_>| overlay.keep_copy(keyspace, key, entry);
            let read = store.engine().get_with(keyspace, key, &ReadOptions::APPLIED, &mut keep);
            is_there = read.await?.found > 0;
        } else if let Some(at) = expire_at {
            overlay.uncopied.insert(keyspace, key, at);
        }
        // To go on without the key would make an APPEND, for example, begin a value without expiry.
        if !is_there && overlay.uncopied.contains(keyspace, key) {
            return Err(vanished(key));
        }
        Ok((!needs_copy).then_some(is_there))
    }

    /// Reads a key that the overlay has.
    async fn peek_pending(
        &mut self,
        key: &[u8],
        spans: &[Span],
        visit: &mut VisitParts<'_>,
    ) -> Result<bool> {
        let now =
            self.overlay.as_ref().and_then(|it| it.frozen_at).unwrap_or_else(|| self.store.now());
        let pending = self.pending(key).filter(|it| !Entry::is_expired_at(it.expire_at, now));
        let Some(pending) = pending else { return Ok(false) };
        let entry = |value| Entry { value, expire_at: pending.expire_at, sequence: None };
        match (pending.value.as_deref(), &pending.edit) {
            (None, None) => return Ok(false),
            (Some(value), _) => visit(Parts::of(entry(value), spans)),
            (None, Some(PendingEdit { edit, len })) => {
                let ranges: Vec<_> = spans.iter().map(|span| span.within(*len)).collect();
                let stored: Vec<_> = ranges.iter().map(|it| Span::at(it.start, it.len())).collect();
                let mut packed = Vec::new();
                let mut copy = |old: Parts<'_>| {
                    ranges
                        .iter()
                        .for_each(|range| push_edited(&mut packed, old, edit, range.clone()))
                };
                let read = self.store.engine().get_parts_with(
                    self.place(),
                    key,
                    &stored,
                    &ReadOptions::APPLIED,
                    &mut copy,
                );
                // The first edit has read the key, so the tally has its ticket.
                if read.await?.found == 0 {
                    return Err(vanished(key));
                }
                visit(Parts::packed(entry(&packed), spans, *len));
            }
        }
        Ok(true)
    }

    /// Returns `false` if the key has expired between two reads, so that nothing was done.
    pub(super) fn edit_inside<'a>(
        &'a mut self,
        key: &'a [u8],
        spans: &'a [Span],
        change: &'a mut EditValue<'_>,
    ) -> Boxed<'a, bool> {
        Box::pin(async move {
            let mut edit = Edit::new();
            let mut update = Update::Keep;
            let mut old = None;
            let mut decide = |parts: Parts<'_>| {
                old = Some((parts.value_len(), parts.expire_at));
                update = change(Some(parts), &mut edit);
            };
            if !self.peek_entry_parts(key, spans, &mut decide).await? {
                update = change(None, &mut edit);
            }
            match (update, self.overlay.as_deref_mut()) {
                (Update::Put { expire_at }, _) => {
                    return self.keep_edit(key, old, &edit, expire_at).await;
                }
                (Update::Delete, Some(overlay)) if old.is_some() => {
                    overlay.delete(self.keyspace, key)
                }
                _ => {}
            }
            Ok(true)
        })
    }

    /// Adds an edit to the overlay. `old` has the length and the expiry of a key that is present.
    /// Returns `false` if the key has expired since.
    pub(crate) async fn keep_edit(
        &mut self,
        key: &[u8],
        old: Option<(usize, Option<UnixMillis>)>,
        edit: &Edit,
        expire_at: Option<UnixMillis>,
    ) -> Result<bool> {
        let engine = self.store.engine();
        let (len, old_expiry) = old.unwrap_or_default();
        let effect = engine.capabilities().check_edit("edit", key, edit.splices(), len)?;
        let pending = self.pending(key).filter(|_| old.is_some());
        let is_long = old.is_some() && len.max(effect.len) > COPIED_BYTES_MAX;
        let commits_edit = match pending {
            // Edits that have outgrown their value would only take memory.
            Some(pending) => {
                pending.edit.as_ref().is_some_and(|it| it.edit.splices().as_bytes().len() <= it.len)
            }
            // An optimistic transaction takes only whole values.
            None if self.base.is_some() => false,
            // In frozen time, the overlay copies the value if it comes close to its expiry.
            None if self.overlay.as_deref().is_some_and(|it| it.frozen_at.is_some()) => {
                is_long && self.store.takes_edit_batches()
            }
            None => is_long && self.store.may_commit_edit(old_expiry),
        };
        // Each read goes through all edits so far. From some number on, one copy is cheaper.
        let splices = || {
            pending.and_then(|it| it.edit.as_ref()).map_or(0, |it| it.edit.splices().iter().count())
        };
        let needs_value = || !commits_edit || !effect.only_writes || splices() > len.isqrt() / 8;
        let mut value = None;
        if pending.is_none_or(|pending| pending.value.is_none()) && needs_value() {
            let copy = value.insert(Vec::new());
            let mut visit = |parts: Parts<'_>| {
                copy.extend_from_slice(parts.span(Span::ALL).unwrap_or_default())
            };
            if old.is_some() && !self.peek_entry_parts(key, &[Span::ALL], &mut visit).await? {
                return Ok(false);
            }
        }
        let Some(overlay) = self.overlay.as_deref_mut() else { return Ok(true) };
        let pending = overlay.write_to(self.keyspace, key);
        pending.expire_at = expire_at;
        pending.value = value.map(Into::into).or(pending.value.take());
        pending.value.iter_mut().for_each(|value| edit.splices().apply(value.to_mut()));
        let mut all = pending.edit.take().map(|it| it.edit).unwrap_or_default();
        pending.edit = commits_edit.then(|| {
            all.extend(edit.splices());
            PendingEdit { edit: all, len: effect.len }
        });
        Ok(true)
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

    pub(super) async fn update_inside(
        &mut self,
        key: &[u8],
        change: &mut Change<'_>,
    ) -> Result<()> {
        let mut out = Vec::new();
        let mut update = Update::Keep;
        let mut decide = |entry: Entry<'_>| {
            update = change(Some(Entry { sequence: None, ..entry }), &mut out);
        };
        let exists = self.peek_entry(key, &mut decide).await?;
        if !exists {
            update = change(None, &mut out);
        }
        let keyspace = self.keyspace;
        let Some(overlay) = self.overlay.as_deref_mut() else { return Ok(()) };
        match update {
            Update::Delete if exists => overlay.delete(keyspace, key),
            Update::Keep | Update::Delete => {}
            Update::Put { expire_at } => overlay.put_owned(keyspace, key, out, expire_at),
        }
        Ok(())
    }

    /// Locks a key, unless this view's transaction has it.
    pub(crate) async fn lock_key(&self, key: &[u8]) -> KeyLock<'s> {
        if self.overlay.is_some() {
            return KeyLock { scope: Scope(None), _claim: None };
        }
        let claim = self.claim(key).await;
        if self.needs_overlay(key) {
            return KeyLock { scope: self.begin_untold(claim), _claim: None };
        }
        KeyLock { scope: Scope(None), _claim: Some(claim) }
    }

    #[cold]
    pub(crate) fn put_by_overlay<'a>(
        &'a mut self,
        key: &'a [u8],
        stored: &'a [u8],
        expire_at: Option<UnixMillis>,
        existence: Existence,
    ) -> Boxed<'a, Option<bool>> {
        Box::pin(async move {
            let claim = self.claim(key).await;
            // The most common write needs no overlay for its record.
            if existence == Existence::Ignored
                && let Some(value) = Value::decode(stored).as_string()
                && encode_string(value, &mut Vec::new()) == stored
                && self.try_put_claimed(&claim, &[PlainPut { key, value, expire_at }]).await?
            {
                return Ok(None);
            }
            let mut scope = self.begin_untold(claim);
            let mut db = self.within(&mut scope);
            let existed = db.put_quietly(key, stored, expire_at, existence).await?;
            self.commit(scope).await?;
            Ok(existed)
        })
    }

    #[cold]
    pub(crate) fn remove_by_overlay<'a>(&'a mut self, key: &'a [u8]) -> Boxed<'a, bool> {
        Box::pin(async move {
            let mut scope = self.begin_untold(self.claim(key).await);
            let existed = self.within(&mut scope).remove(key).await?;
            self.commit(scope).await?;
            Ok(existed)
        })
    }

    #[cold]
    pub(crate) fn update_by_overlay<'a>(
        &'a mut self,
        key: &'a [u8],
        change: &'a mut Change<'_>,
    ) -> Boxed<'a, Decision> {
        Box::pin(async move {
            let mut scope = self.begin_untold(self.claim(key).await);
            let decision = self.within(&mut scope).update_quietly(key, change).await?;
            self.commit(scope).await?;
            Ok(decision)
        })
    }

    #[cold]
    pub(crate) fn edit_by_overlay<'a>(
        &'a mut self,
        target: Target,
        key: &'a [u8],
        spans: &'a [Span],
        change: &'a mut EditValue<'_>,
    ) -> Boxed<'a, bool> {
        Box::pin(async move {
            let mut scope = self.begin_untold(self.claim(key).await);
            let is_changed =
                self.within(&mut scope).edit_target(target, key, spans, change).await?;
            self.commit(scope).await?;
            Ok(is_changed)
        })
    }

    async fn claim(&self, key: &[u8]) -> Claim<'s> {
        self.store.stripes().claim(Claimed::One(KeyName::new(self.keyspace, key))).await
    }

    fn begin_untold(&self, claim: Claim<'s>) -> Scope<'s> {
        let mut transaction = Transaction::over(self.store, claim);
        transaction.durability = self.durability;
        transaction.overlay.is_told_by_caller = true;
        Scope(Some(transaction))
    }
}

/// Appends a range of a value after an edit that only writes.
fn push_edited(out: &mut Vec<u8>, old: Parts<'_>, edit: &Edit, range: Range<usize>) {
    let at = out.len();
    out.extend_from_slice(old.get(range.clone()).unwrap_or_default());
    out.resize(at + range.len(), 0);
    for splice in edit.splices().iter() {
        let start = splice.offset.max(range.start);
        let end = (splice.offset + splice.inserted.len()).min(range.end);
        if start < end {
            let bytes = &splice.inserted[start - splice.offset..end - splice.offset];
            out[at + start - range.start..][..bytes.len()].copy_from_slice(bytes);
        }
    }
}

fn vanished(key: &[u8]) -> Refusal {
    let why = "a key has expired or was evicted while the transaction was using it";
    Error::new(ErrorKind::NotFound, "transaction", why).with_key(key).into()
}
