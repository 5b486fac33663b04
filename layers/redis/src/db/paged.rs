//! Reads and writes of keys that hold a [paged string](crate::paged_strings), or are about to.
//!
//! A new page follows its owner record, and the head follows the page. So a crash in between leaves
//! only an orphan. An old page is deleted in the batch that replaces its head.

use std::sync::Arc;

use ferrokit_engine::{
    Edit, EditValue, KeyspaceId, Offset, Parts, Span, UnixMillis, Update, WriteBatch, WriteOptions,
};
use ferrokit_protocol::refusal::{Result, unless_damaged};
use ferrokit_work::{FREE_BYTES, Purpose, Reservation, bytes_to_hold};
use smallvec::SmallVec;

use super::Db;
use super::ownership::new_collection_id;
use super::read::{VisitParts, whole};
use super::write::Decision;
use crate::concurrency::Boxed;
use crate::concurrency::key_name::KeyHash;
use crate::concurrency::pace::note_bytes;
use crate::concurrency::stripes::KeyWrite;
use crate::layout::header::CollectionId;
use crate::layout::keyspaces::{OWNERS, PAGES};
use crate::layout::paged_strings::{
    HAS_PAGED_STRINGS, INLINE_BYTES_MAX, StringHead, has_heads, missing_page,
};
use crate::layout::pages::first_page_key;
use crate::layout::value::Value;
use crate::listeners::events::Event;
use crate::write_path::{Change, Condition, Expiry, Write};

/// What a batch needs beside a key and its string: the head, and the keys of pages and owners.
const BATCH_SPARE_BYTES: usize = 64;
/// A read of fewer short spans needs no reservation.
const FEW_SPANS: usize = 8;
const SHORT_SPAN_BYTES: usize = FREE_BYTES / FEW_SPANS;
/// So much of a string can be read without a copy of the rest.
pub(crate) const PART_BYTES_MAX: usize = 4 << 20;

/// What a key holds.
#[derive(Clone, Copy)]
pub(super) enum Found {
    Absent,
    Inline,
    Paged(StringHead),
}

impl Found {
    pub(super) fn exists(self) -> bool {
        !matches!(self, Self::Absent)
    }

    pub(super) fn head(self) -> Option<StringHead> {
        match self {
            Self::Paged(head) => Some(head),
            Self::Absent | Self::Inline => None,
        }
    }
}

/// A value in its stored form, with its expiry.
type Stored<'a> = (&'a [u8], Option<UnixMillis>);

/// The stored form of a value that is about to be put.
enum NewValue<'a> {
    Lent(&'a [u8]),
    /// The engine's log can keep it in place of a copy.
    Owned(Vec<u8>),
}

impl NewValue<'_> {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Lent(bytes) => bytes,
            Self::Owned(bytes) => bytes,
        }
    }

    fn into_vec(self) -> Vec<u8> {
        match self {
            Self::Lent(bytes) => bytes.to_vec(),
            Self::Owned(bytes) => bytes,
        }
    }
}

impl Db<'_> {
    /// Reads spans of a key that has just shown a head, and returns whether the key exists.
    /// `version` is that of the key's stripe before then, if it is known.
    #[cold]
    pub(crate) fn peek_paged<'a>(
        &'a mut self,
        key: &'a [u8],
        mut seen: Option<StringHead>,
        mut version: Option<u64>,
        spans: &'a [Span],
        visit: &'a mut VisitParts<'_>,
    ) -> Boxed<'a, bool> {
        Box::pin(async move {
            let paging = self.store.paging();
            loop {
                // Without the latch, the page could be renamed and then edited, or deleted. A
                // transaction has the key or a snapshot instead.
                let is_protected = self.overlay.is_some();
                let _latch = match seen.filter(|_| !is_protected) {
                    Some(head) => Some(paging.share(head.id).await),
                    None => None,
                };
                let version = version.take().filter(|_| !is_protected);
                let found = match seen.filter(|head| self.still_has(key, *head, version)) {
                    Some(head) => Found::Paged(head),
                    None => self.peek_unless_paged(key, spans, visit).await?,
                };
                match found {
                    Found::Absent => return Ok(false),
                    Found::Inline => return Ok(true),
                    Found::Paged(head)
                        if is_protected || seen.is_some_and(|it| it.id == head.id) =>
                    {
                        return self.peek_page(key, head, spans, visit).await.map(|()| true);
                    }
                    Found::Paged(head) => seen = Some(head),
                }
            }
        })
    }

    /// Whether a key surely has the head that it had at a version of its stripe.
    fn still_has(&self, key: &[u8], head: StringHead, version: Option<u64>) -> bool {
        version.is_some()
            && self.store.stripes().version(KeyHash::of(self.keyspace, key)) == version
            && head.expire_at.is_none_or(|at| self.store.now() < at)
    }

    /// Returns what a key holds, without reading a string.
    pub(super) async fn peek_string_head(&mut self, key: &[u8]) -> Result<Found> {
        self.peek_unless_paged(key, &[], &mut |_| {}).await
    }

    /// Visits spans of a key's entry, unless that is a head.
    pub(super) async fn peek_unless_paged(
        &mut self,
        key: &[u8],
        spans: &[Span],
        visit: &mut VisitParts<'_>,
    ) -> Result<Found> {
        let spans: SmallVec<[Span; 4]> = spans.iter().copied().chain([StringHead::SPAN]).collect();
        let mut found = Found::Absent;
        let mut look = |parts: Parts<'_>| {
            found = StringHead::in_parts(parts).map_or(Found::Inline, Found::Paged);
            if matches!(found, Found::Inline) {
                visit(parts);
            }
        };
        self.peek_entry_parts(key, &spans, &mut look).await?;
        Ok(found)
    }

    /// Visits spans of a page. The caller has the key, the latch or a snapshot.
    pub(super) async fn peek_page(
        &mut self,
        key: &[u8],
        head: StringHead,
        spans: &[Span],
        visit: &mut VisitParts<'_>,
    ) -> Result<()> {
        let page = first_page_key(head.id);
        let mut pages = self.at(PAGES);
        let mut memory = pages.reserve_for_read(&page, spans).await?;
        let mut lend = |parts: Parts<'_>| {
            // The reader reserves twice its own copy, which covers the one that is lent.
            memory.release();
            visit(head.lend(parts));
        };
        let is_there = if spans == [Span::ALL] {
            // An engine may copy the spans that it lends.
            pages.peek_entry(&page, &mut |entry| lend(Parts::of(entry, spans))).await?
        } else {
            pages.peek_entry_parts(&page, spans, &mut lend).await?
        };
        if is_there { Ok(()) } else { Err(missing_page(key).into()) }
    }

    /// Waits until there is memory to read spans of a page.
    async fn reserve_for_read(&mut self, page: &[u8], spans: &[Span]) -> Result<Reservation> {
        let mut memory = Reservation::default();
        let is_limited = || ferrokit_work::is_stoppable() && bytes_to_hold() < usize::MAX;
        if spans.len() < FEW_SPANS && spans.iter().all(is_short) || !is_limited() {
            return Ok(memory);
        }
        let mut len = 0;
        self.peek_entry_parts(page, &[], &mut |parts| len = parts.value_len()).await?;
        let wanted = spans.iter().map(|span| span.within(len).len()).sum::<usize>().min(len);
        let bytes = if wanted > PART_BYTES_MAX || wanted == len { wanted + len } else { wanted };
        let sleep = |time| self.store.env().timer.sleep(time);
        let covered = memory.cover_patiently(Purpose::Values, bytes, sleep);
        covered.await.map_err(ferrokit_work::fail_with)?;
        // An engine that keeps a further copy of the whole reserves that, and now finds room for it.
        memory.shrink_to(wanted);
        Ok(memory)
    }

    /// Whether a value that is put under a key gets a page.
    #[inline]
    pub(crate) fn needs_page(&self, key: &[u8], stored: &[u8]) -> bool {
        stored.len() > INLINE_BYTES_MAX
            && self.pages_strings()
            && self.fits_into_batch(key, stored)
            && Value::decode(stored).as_string().is_some()
    }

    /// Whether this view makes and changes pages of strings.
    pub(crate) fn pages_strings(&self) -> bool {
        has_heads(self.keyspace) && self.base.is_none() && self.store.pages_strings(self.durability)
    }

    /// Whether an edit takes a value of `len` bytes past the longest that lies under its key.
    #[inline]
    pub(crate) fn outgrows_key(len: usize, edit: &Edit) -> bool {
        len <= INLINE_BYTES_MAX && edit.splices().effect(len).len > INLINE_BYTES_MAX
    }

    /// Stores a value that [needs a page](Self::needs_page). Returns whether the key existed.
    #[cold]
    pub(crate) fn put_paged<'a>(
        &'a mut self,
        key: &'a [u8],
        (stored, expire_at): Stored<'a>,
    ) -> Boxed<'a, bool> {
        Box::pin(async move {
            let mut lock = self.lock_key(key).await;
            let mut db = self.within(&mut lock.scope);
            let found = unless_damaged(db.peek_string_head(key).await)?;
            let old = found.and_then(|found| found.head());
            db.put_claimed(key, NewValue::Lent(stored), expire_at, old).await?;
            self.commit(lock.scope).await?;
            Ok(found.is_none_or(|found| found.exists()))
        })
    }

    /// Like [`put_if`](Self::put_if), for a value that [needs a page](Self::needs_page).
    #[cold]
    pub(crate) fn put_paged_if<'a>(
        &'a mut self,
        key: &'a [u8],
        stored: &'a [u8],
        condition: Condition,
        expiry: Expiry,
    ) -> Boxed<'a, bool> {
        Box::pin(async move {
            let mut lock = self.lock_key(key).await;
            let mut db = self.within(&mut lock.scope);
            let mut before = None;
            let mut look = |parts: Parts<'_>| before = Some(parts.expire_at);
            let head = db.peek_unless_paged(key, &[], &mut look).await?.head();
            let before = before.or(head.map(|head| head.expire_at));
            let mut decision = Decision { existed: before.is_some(), update: Update::Keep };
            if condition.holds(decision.existed) {
                if db.store.is_too_long(key) {
                    return Err(db.store.too_long(key));
                }
                let expire_at = expiry.applied_to(before.flatten());
                note_bytes(stored.len());
                db.put_claimed(key, NewValue::Lent(stored), expire_at, head).await?;
                decision.update = Update::Put { expire_at };
            }
            self.commit(lock.scope).await?;
            self.note_decision(KeyHash::of(self.keyspace, key), decision);
            if decision.is_new() {
                self.notify(Event::NEW, key);
            }
            Ok(decision.existed)
        })
    }

    /// Removes a key that has just shown a head. Returns whether the key existed.
    #[cold]
    pub(crate) fn remove_paged<'a>(&'a mut self, key: &'a [u8]) -> Boxed<'a, bool> {
        Box::pin(async move {
            let mut lock = self.lock_key(key).await;
            let mut db = self.within(&mut lock.scope);
            let found = db.peek_string_head(key).await?;
            if found.exists() {
                db.write_entry(key, None, found.head()).await?;
                self.commit(lock.scope).await?;
                self.store.forget_accesses(KeyHash::of(self.keyspace, key));
            }
            Ok(found.exists())
        })
    }

    /// Like [`update`](Self::update), if the old or the new value may be paged.
    #[cold]
    pub(crate) fn update_paged<'a>(
        &'a mut self,
        key: &'a [u8],
        change: &'a mut Change<'_>,
    ) -> Boxed<'a, Decision> {
        Box::pin(async move {
            let mut lock = self.lock_key(key).await;
            let mut db = self.within(&mut lock.scope);
            let mut out = Vec::new();
            let mut update = Update::Keep;
            let mut decide = |parts: Parts<'_>| update = change(Some(whole(parts)), &mut out);
            let found = db.peek_claimed(key, &[Span::ALL], &mut decide).await?;
            if !found.exists() {
                update = change(None, &mut out);
            }
            db.begin_direct_write(update)?;
            match update {
                Update::Put { expire_at } => {
                    db.put_claimed(key, NewValue::Owned(out), expire_at, found.head()).await?;
                }
                Update::Delete if found.exists() => db.write_entry(key, None, found.head()).await?,
                Update::Delete | Update::Keep => {}
            }
            self.commit(lock.scope).await?;
            Ok(Decision { existed: found.exists(), update })
        })
    }

    /// A decision may have lacked the memory for its answer, which then must not be lost with the value.
    fn begin_direct_write(&self, update: Update) -> Result<()> {
        if update != Update::Keep && self.overlay.is_none() {
            ferrokit_work::begin_commit()?;
        }
        Ok(())
    }

    /// Edits a page by one operation of the engine. `write` keeps away the claims that could move
    /// or delete it. Returns `None`, and does nothing, if the head would have to change too.
    pub(crate) async fn edit_in_page(
        &mut self,
        (key, write): (&[u8], &mut KeyWrite<'_>),
        head: StringHead,
        spans: &[Span],
        change: &mut EditValue<'_>,
    ) -> Result<Option<Decision>> {
        let keeps_head = Update::Put { expire_at: head.expire_at };
        let mut decided = None;
        let mut if_in_page = |page: Option<Parts<'_>>, edit: &mut Edit| {
            decided = page.map(|page| change(Some(head.lend(page)), edit));
            if decided == Some(keeps_head) { Update::Put { expire_at: None } } else { Update::Keep }
        };
        let page = first_page_key(head.id);
        if self.store.snapshots().has_any_of(head.id) {
            write.prepare_to_wait();
            let _latch = self.store.paging().exclude_readers(head.id).await;
            self.store.save_for_snapshots(vec![page.clone()]).await;
        }
        let options = self.page_options();
        let edited = self.store.commit(Write::edit(PAGES, &page, spans, &mut if_in_page), &options);
        self.tally.join(write.answer(edited).await?.ticket);
        let update = decided.ok_or_else(|| missing_page(key))?;
        let is_done = update == keeps_head || update == Update::Keep;
        Ok(is_done.then_some(Decision { existed: true, update }))
    }

    /// Like [`edit`](Self::edit), if the old or the new value may be paged.
    #[cold]
    pub(crate) fn edit_paged<'a>(
        &'a mut self,
        key: &'a [u8],
        spans: &'a [Span],
        change: &'a mut EditValue<'_>,
    ) -> Boxed<'a, Decision> {
        Box::pin(async move {
            let mut lock = self.lock_key(key).await;
            let mut db = self.within(&mut lock.scope);
            let decision = loop {
                let mut edit = Edit::new();
                let mut decided = None;
                let mut decide = |parts: Parts<'_>| {
                    decided = Some((parts.value_len(), change(Some(parts), &mut edit)));
                };
                let found = db.peek_claimed(key, spans, &mut decide).await?;
                let (len, update) = decided.unwrap_or_else(|| (0, change(None, &mut edit)));
                db.begin_direct_write(update)?;
                match update {
                    Update::Put { expire_at } => {
                        if !db.apply_edit(key, (found, len), edit, expire_at).await? {
                            continue;
                        }
                    }
                    Update::Delete if found.exists() => {
                        db.write_entry(key, None, found.head()).await?;
                    }
                    Update::Delete | Update::Keep => {}
                }
                break Decision { existed: found.exists(), update };
            };
            self.commit(lock.scope).await?;
            Ok(decision)
        })
    }

    /// Deletes the page of a string that this view's transaction has written and now replaces.
    /// Otherwise a script that does so in a loop would hold all these pages.
    #[inline]
    pub(crate) fn release_pending_page(&mut self, key: &[u8]) {
        if self.store.reclaimer().has_pages()
            && let Some(id) = self.pending(key).and_then(|it| StringHead::id_in(it.value.as_ref()?))
            && has_heads(self.keyspace)
        {
            self.release_inside(id);
        }
    }

    /// Applies an edit to the value that was found, of `len` bytes. Returns `false` if the key has
    /// expired since, so that nothing was done.
    async fn apply_edit(
        &mut self,
        key: &[u8],
        (found, len): (Found, usize),
        edit: Edit,
        expire_at: Option<UnixMillis>,
    ) -> Result<bool> {
        self.store.engine().capabilities().check_edit("edit", key, edit.splices(), len)?;
        let mut value = Vec::new();
        let mut copy = |parts: Parts<'_>| value.extend_from_slice(whole(parts).value);
        let id = match found {
            Found::Paged(head) if edit.splices().as_bytes().is_empty() => Some(head.id),
            Found::Paged(head) if self.overlay.is_some() && self.pages_strings() => {
                self.edit_page(head.id, len, &edit).await?;
                Some(head.id)
            }
            Found::Paged(head) => {
                self.peek_page(key, head, &[Span::ALL], &mut copy).await?;
                None
            }
            Found::Inline if !self.peek_entry_parts(key, &[Span::ALL], &mut copy).await? => {
                return Ok(false);
            }
            Found::Inline | Found::Absent => self.move_out(key, &value, &edit).await?,
        };
        if let Some(id) = id {
            self.write_entry(key, Some((&StringHead::encode(id), expire_at)), None).await?;
        } else {
            let edited = NewValue::Owned(edit.into_result(value));
            self.put_claimed(key, edited, expire_at, found.head()).await?;
        }
        Ok(true)
    }

    /// Gives a page to a string that outgrows its key by an edit, and applies the edit there. The
    /// engine logs only the splices of that edit, and not the zeros before them. Without such zeros,
    /// a put of the result needs fewer copies.
    async fn move_out(
        &mut self,
        key: &[u8],
        stored: &[u8],
        edit: &Edit,
    ) -> Result<Option<CollectionId>> {
        let is_string = Value::decode(stored).as_string().is_some();
        let given_bytes = stored.len() + edit.splices().as_bytes().len();
        let has_zeros = edit.splices().effect(stored.len()).len > given_bytes;
        if !(is_string
            && has_zeros
            && self.pages_strings()
            && Self::outgrows_key(stored.len(), edit))
        {
            return Ok(None);
        }
        let id = self.register_page(key).await?;
        self.put_page(id, NewValue::Lent(stored)).await?;
        self.edit_page(id, stored.len(), edit).await?;
        Ok(Some(id))
    }

    /// Stores a value, in a page if it needs one. `old` is the head that the key has.
    async fn put_claimed(
        &mut self,
        key: &[u8],
        value: NewValue<'_>,
        expire_at: Option<UnixMillis>,
        old: Option<StringHead>,
    ) -> Result<()> {
        let stored = value.bytes();
        self.store.admit_write(stored.len())?;
        if !self.needs_page(key, stored) {
            return self.write_entry(key, Some((stored, expire_at)), old).await;
        }
        if self.overlay.is_some() {
            let still_read = old.filter(|old| self.store.snapshots().has_any_of(old.id));
            let id = match old.filter(|_| still_read.is_none()) {
                Some(old) => old.id,
                None => self.register_page(key).await?,
            };
            if let Some(overlay) = self.overlay.as_deref_mut() {
                overlay.put_owned(PAGES, &first_page_key(id), value.into_vec(), None);
            }
            let head = StringHead::encode(id);
            return self.write_entry(key, Some((&head, expire_at)), still_read).await;
        }
        let is_reusable = |old: &StringHead| {
            old.expire_at == expire_at && !self.store.snapshots().has_any_of(old.id)
        };
        if let Some(old) = old.filter(is_reusable) {
            let name = (KeyHash::of(self.keyspace, key), self.keyspace, key);
            let _under_way = self.store.stripes().write_claimed([name]);
            self.put_page(old.id, value).await?;
            expire_at.into_iter().for_each(|at| self.store.note_expiry(self.keyspace, key, at));
            return Ok(());
        }
        // One batch of the old page and its new head would need a copy of the value.
        let id = self.register_page(key).await?;
        self.put_page(id, value).await?;
        self.write_entry(key, Some((&StringHead::encode(id), expire_at)), old).await
    }

    /// Puts or deletes the entry under a key, and deletes the page of the head that it replaces.
    async fn write_entry(
        &mut self,
        key: &[u8],
        new: Option<Stored<'_>>,
        replaced: Option<StringHead>,
    ) -> Result<()> {
        let Some(overlay) = self.overlay.as_deref_mut() else {
            return self.write_entry_directly(key, new, replaced).await;
        };
        match new {
            Some((stored, expire_at)) => overlay.put(self.keyspace, key, stored, expire_at),
            None => overlay.delete(self.keyspace, key),
        }
        replaced.into_iter().for_each(|head| self.release_inside(head.id));
        Ok(())
    }

    async fn write_entry_directly(
        &mut self,
        key: &[u8],
        new: Option<Stored<'_>>,
        replaced: Option<StringHead>,
    ) -> Result<()> {
        let store = self.store;
        let keyspace = self.keyspace;
        let options = self.page_options();
        // The reclaimer deletes a page that is still being read, or for which the batch has no room.
        let released = replaced
            .filter(|_| new.is_none_or(|it| self.fits_into_batch(key, it.0)))
            .filter(|head| !store.snapshots().has_any_of(head.id));
        let _latch = match released {
            Some(head) => Some(store.paging().exclude_readers(head.id).await),
            None => None,
        };
        let _under_way =
            store.stripes().write_claimed([(KeyHash::of(keyspace, key), keyspace, key)]);
        let written = match (new, released) {
            (Some((stored, expire_at)), None) => {
                store.commit(Write::put(keyspace, key, stored, expire_at), &options).await
            }
            _ => {
                let batch = batch_of((keyspace, key), new, released);
                store.commit(Write::Batch(&batch), &options).await
            }
        };
        // The reclaimer also has to forget a page that is gone.
        self.suspect(replaced.map(|head| head.id));
        self.tally.join(written?.ticket);
        if let Some((_, Some(at))) = new {
            store.note_expiry(keyspace, key, at);
        }
        Ok(())
    }

    fn release_inside(&mut self, id: CollectionId) {
        let is_still_read = self.store.snapshots().has_any_of(id);
        if let Some(overlay) = self.overlay.as_deref_mut().filter(|_| !is_still_read) {
            overlay.delete(PAGES, &first_page_key(id));
            overlay.delete(OWNERS, &id.to_be_bytes());
        }
        self.suspect(Some(id));
    }

    /// Writes the owner record of a new page. The key's claim holds the reclaimer off.
    async fn register_page(&mut self, key: &[u8]) -> Result<CollectionId> {
        let id = new_collection_id(self).await?;
        let mut batch = WriteBatch::new();
        batch.put(OWNERS, HAS_PAGED_STRINGS, &[], None).put(OWNERS, &id.to_be_bytes(), key, None);
        let written = self.store.commit(Write::Batch(&batch), &self.page_options()).await;
        // A write that fails may have taken effect.
        self.store.reclaimer().note_pages(id);
        self.tally.join(written?.ticket);
        Ok(id)
    }

    /// Writes a page to the engine, also from within a transaction.
    async fn put_page(&mut self, id: CollectionId, value: NewValue<'_>) -> Result<()> {
        let page = first_page_key(id);
        let options = self.page_options();
        let mut batch = WriteBatch::new();
        let write = match value {
            NewValue::Lent(stored) => Write::put(PAGES, &page, stored, None),
            NewValue::Owned(stored) => {
                Write::Batch(batch.put_shared(PAGES, &page, Arc::new(stored), None))
            }
        };
        let put = self.store.commit(write, &options).await?;
        self.tally.join(put.ticket);
        Ok(())
    }

    /// Edits a page of `len` bytes. Outside a transaction, no head names the page yet.
    async fn edit_page(&mut self, id: CollectionId, len: usize, edit: &Edit) -> Result<()> {
        let page = first_page_key(id);
        if self.overlay.is_some() {
            let is_kept = self.at(PAGES).keep_edit(&page, Some((len, None)), edit, None).await?;
            return if is_kept { Ok(()) } else { Err(missing_page(&page).into()) };
        }
        let mut apply = |_: Option<Parts<'_>>, splices: &mut Edit| {
            splices.extend(edit.splices());
            Update::Put { expire_at: None }
        };
        let options = self.page_options();
        let edited =
            self.store.commit(Write::edit(PAGES, &page, &[], &mut apply), &options).await?;
        self.tally.join(edited.ticket);
        Ok(())
    }

    /// Visits spans of the value of a key that the caller has claimed.
    async fn peek_claimed(
        &mut self,
        key: &[u8],
        spans: &[Span],
        visit: &mut VisitParts<'_>,
    ) -> Result<Found> {
        let found = self.peek_unless_paged(key, spans, visit).await?;
        if let Found::Paged(head) = found {
            self.peek_page(key, head, spans, visit).await?;
        }
        Ok(found)
    }

    fn page_options(&self) -> WriteOptions {
        self.store.logged(&self.write_options())
    }

    fn fits_into_batch(&self, key: &[u8], stored: &[u8]) -> bool {
        let bytes = key.len() + stored.len() + BATCH_SPARE_BYTES;
        bytes <= self.store.engine().capabilities().max_batch_bytes
    }
}

/// Whether a span is short in a value of any length.
fn is_short(span: &Span) -> bool {
    match (span.start, span.end) {
        (Offset::FromStart(start), Offset::FromStart(end)) => {
            end.saturating_sub(start) <= SHORT_SPAN_BYTES
        }
        (Offset::FromEnd(start), _) => start <= SHORT_SPAN_BYTES,
        (Offset::FromStart(_), Offset::FromEnd(_)) => false,
    }
}

fn batch_of(
    (keyspace, key): (KeyspaceId, &[u8]),
    new: Option<Stored<'_>>,
    released: Option<StringHead>,
) -> WriteBatch {
    let mut batch = WriteBatch::new();
    match new {
        Some((stored, expire_at)) => batch.put(keyspace, key, stored, expire_at),
        None => batch.delete(keyspace, key),
    };
    if let Some(head) = released {
        batch.delete(PAGES, &first_page_key(head.id)).delete(OWNERS, &head.id.to_be_bytes());
    }
    batch
}
