//! The operations of a [`Db`] on parts of stored values.
//!
//! Inside a transaction, the overlay keeps the edits of a large value and not its bytes. A read
//! takes the parts from the engine, and writes the edits over them.

use std::ops::Range;

use ferrokit_engine::{
    Edit, EditValue, Entry, Error, ErrorKind, Parts, ReadOptions, Span, UnixMillis, Update,
};

use crate::commit::Write;
use crate::db::{Db, Decision};
use crate::key_name::KeyName;
use crate::overlay::{PendingEdit, PendingWrite, Uncopied};
use crate::pace::note_bytes;
use crate::paged_strings::{StringHead, has_heads};
use crate::refusal::{Refusal, Result};
use crate::store::Store;
use crate::stripes::KeyHash;

/// A transaction copies values up to this length.
const COPIED_BYTES_MAX: usize = 256;
/// A transaction also copies a value that expires this soon, because its edits would need the value
/// at the commit.
const EXPIRY_MARGIN_MILLIS: u64 = 60_000;
/// In frozen time, a value above this length is copied only within the margin of [`Uncopied`], so
/// that reads and edits of parts stay cheap.
const LONG_BYTES: usize = 4 << 10;

pub(crate) type VisitParts<'a> = dyn FnMut(Parts<'_>) + Send + 'a;

/// What an edit applies to, if the key holds a paged string.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Value,
    Entry,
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

impl Db<'_> {
    /// Reads spans of a key in its stored form, and returns whether the key exists. Counts neither
    /// as an access nor as a hit or a miss.
    ///
    /// # Errors
    /// The engine's errors.
    #[inline]
    pub async fn peek_parts(
        &mut self,
        key: &[u8],
        spans: &[Span],
        visit: &mut VisitParts<'_>,
    ) -> Result<bool> {
        let keyspace = self.keyspace;
        let mut detour = None;
        let mut unless_paged = |parts: Parts<'_>| {
            if StringHead::may_be_in(parts) && has_heads(keyspace) {
                detour = Some(StringHead::in_parts(parts));
            } else {
                visit(parts);
            }
        };
        let is_there = self.peek_entry_parts(key, spans, &mut unless_paged).await?;
        let Some(head) = detour else { return Ok(is_there) };
        Box::pin(self.peek_paged(key, head, spans, visit)).await
    }

    /// Like [`peek_parts`](Self::peek_parts), but a paged string shows its head.
    #[inline]
    pub(crate) async fn peek_entry_parts(
        &mut self,
        key: &[u8],
        spans: &[Span],
        visit: &mut VisitParts<'_>,
    ) -> Result<bool> {
        if self.reads_through_overlay(key) {
            return Box::pin(self.peek_inside(key, spans, visit)).await;
        }
        self.peek_stored(key, spans, visit).await
    }

    /// Returns whether a key exists, without reading its value.
    pub(crate) async fn has(&mut self, key: &[u8]) -> Result<bool> {
        self.peek_entry_parts(key, &[], &mut |_| {}).await
    }

    /// Returns the expiry of a key, without reading its value. `None` if the key is absent.
    pub(crate) async fn peek_expiry(&mut self, key: &[u8]) -> Result<Option<Option<UnixMillis>>> {
        let mut expiry = None;
        self.peek_entry_parts(key, &[], &mut |parts| expiry = Some(parts.expire_at)).await?;
        Ok(expiry)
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

    pub(crate) async fn edit_target(
        &mut self,
        target: Target,
        key: &[u8],
        spans: &[Span],
        change: &mut EditValue<'_>,
    ) -> Result<bool> {
        if self.store.is_too_long(key) {
            return self.refuse_too_long(key, change(None, &mut Edit::new()));
        }
        let hash = KeyHash::of(self.keyspace, key);
        let mut decision = Decision::NONE;
        let Self { store, durability, .. } = *self;
        let mut is_paged = false;
        let mut head = None;
        let mut noting = |current: Option<Parts<'_>>, edit: &mut Edit| {
            is_paged = target == Target::Value && current.is_some_and(StringHead::may_be_in);
            if !is_paged {
                decision = Decision { existed: current.is_some(), update: change(current, edit) };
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
            while !Box::pin(self.edit_inside(key, spans, &mut noting)).await? {}
        } else {
            let mut write = self.store.stripes.write(self.keyspace, key, hash).await;
            if self.is_hooked(key) {
                write.abandon();
                return self.edit_hooked(target, key, spans, change).await;
            }
            let options = self.write_options();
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
            self.finish_write(write, key, decision);
        }
        if is_paged {
            decision = Box::pin(self.edit_paged(key, spans, change)).await?;
        }
        self.note_decision(hash, decision);
        if decision.is_new() {
            self.notify(crate::Event::NEW, key);
        }
        Ok(decision.changes())
    }

    #[inline]
    pub(crate) fn pending(&self, key: &[u8]) -> Option<&PendingWrite> {
        self.overlay.as_deref()?.get(self.keyspace, key)
    }

    #[inline]
    pub(crate) async fn peek_stored(
        &mut self,
        key: &[u8],
        spans: &[Span],
        visit: &mut VisitParts<'_>,
    ) -> Result<bool> {
        if self.store.is_too_long(key) {
            return Ok(false);
        }
        let store = self.store;
        let place = self.place();
        loop {
            let start = store.swap_seqlock.begin_read();
            let mut is_visited = false;
            let mut if_valid = |parts: Parts<'_>| {
                if start.is_valid() {
                    is_visited = true;
                    visit(parts);
                }
            };
            let options = ReadOptions::APPLIED;
            let seen =
                store.engine().get_parts_with(place, key, spans, &options, &mut if_valid).await?;
            if is_visited || start.is_valid() {
                self.tally.join(seen.ticket);
                return Ok(seen.found > 0);
            }
            Box::pin(store.swaps_done()).await;
        }
    }

    #[inline]
    pub(crate) fn reads_through_overlay(&self, key: &[u8]) -> bool {
        self.overlay
            .as_deref()
            .is_some_and(|it| it.frozen_at.is_some() || self.pending(key).is_some())
    }

    /// Reads a key that the transaction has written, or any key if its time is frozen.
    pub(crate) async fn peek_inside(
        &mut self,
        key: &[u8],
        spans: &[Span],
        visit: &mut VisitParts<'_>,
    ) -> Result<bool> {
        if self.pending(key).is_none() {
            if let Some(base) = self.base.filter(|_| !self.store.is_too_long(key)) {
                let mut visit = |entry: Entry<'_>| visit(Parts::of(entry, spans));
                let seen =
                    base.get_with(self.keyspace, key, &ReadOptions::APPLIED, &mut visit).await?;
                self.tally.join(seen.ticket);
                return Ok(seen.found > 0);
            }
            if let Some(is_there) = self.peek_or_copy(key, spans, visit).await? {
                return Ok(is_there);
            }
        }
        self.peek_pending(key, spans, visit).await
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
            overlay.uncopied.insert(KeyName::new(keyspace, key), at);
        }
        // To go on without the key would make an APPEND, for example, begin a value without expiry.
        if !is_there && overlay.uncopied.contains(&KeyName::new(keyspace, key)) {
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
        match (&pending.value, &pending.edit) {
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
    async fn edit_inside(
        &mut self,
        key: &[u8],
        spans: &[Span],
        change: &mut EditValue<'_>,
    ) -> Result<bool> {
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
            (Update::Delete, Some(overlay)) if old.is_some() => overlay.delete(self.keyspace, key),
            _ => {}
        }
        Ok(true)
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
        pending.value = value.or(pending.value.take());
        pending.value.iter_mut().for_each(|value| edit.splices().apply(value));
        let mut all = pending.edit.take().map(|it| it.edit).unwrap_or_default();
        pending.edit = commits_edit.then(|| {
            all.extend(edit.splices());
            PendingEdit { edit: all, len: effect.len }
        });
        Ok(true)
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
