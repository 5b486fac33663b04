//! The commit of a [`Collection`]: its changes become one write of the engine, or part of a
//! transaction.

use std::pin::pin;
use std::sync::Arc;

use ferrokit_engine::{
    Edit, EditBatch, Error, ErrorKind, KeyspaceId, Parts, UnixMillis, Update, WriteOptions,
    Written, shrinking,
};
use ferrokit_protocol::refusal::Result;

use super::Collection;
use crate::concurrency::{Boxed, MaybeReady, or_fail};
use crate::drafts::{Buffer, Change, Sharing};
use crate::layout::header::Header;
use crate::layout::keyspaces::{OWNERS, PAGES};
use crate::layout::kind::Kind;
use crate::layout::value::Type;
use crate::listeners::events::Event;
use crate::listeners::notice::{Holds, Notice};
use crate::store::Store;
use crate::write_path::{Overlay, Record, Write};

/// A list, a stream, an array or a module's value that has shrunk into its head gives up its pages,
/// if they are more than these. A queue that often outgrows its head by a little uses the same few again.
const FREE_NODES_KEPT: u32 = 16;

/// A changed value with its key.
#[derive(Clone, Copy)]
pub(super) struct ValueWrite<'a> {
    keyspace: KeyspaceId,
    pub(super) key: &'a [u8],
    pub(super) buffer: &'a Buffer,
    expire_at: Option<UnixMillis>,
}

impl ValueWrite<'_> {
    async fn alone(
        self,
        store: &Store,
        options: &WriteOptions,
    ) -> ferrokit_engine::Result<Written> {
        let Self { keyspace, key, buffer, expire_at } = self;
        let Some(splices) = buffer.splices() else {
            return match buffer.change {
                Change::Removed => store.commit(Write::delete(keyspace, key), options).await,
                _ => {
                    store.commit(Write::put(keyspace, key, &buffer.bytes, expire_at), options).await
                }
            };
        };
        let mut unless_expired = |current: Option<Parts<'_>>, edit: &mut Edit| {
            edit.extend(splices);
            current.map_or(Update::Keep, |_| Update::Put { expire_at })
        };
        store.commit(Write::edit(keyspace, key, &[], &mut unless_expired), options).await
    }

    pub(super) fn add_to_batch(self, store: &Store, batch: &mut EditBatch) {
        let Self { keyspace, key, buffer, expire_at } = self;
        match buffer.splices().filter(|_| store.takes_edit_batches()) {
            Some(splices) => _ = batch.edit(keyspace, key, splices, expire_at),
            None if buffer.change == Change::Removed => _ = batch.writes.delete(keyspace, key),
            None => _ = batch.writes.put(keyspace, key, &buffer.bytes, expire_at),
        }
    }

    fn add_to_overlay(self, store: &Store, overlay: &mut Overlay) {
        let Self { keyspace, key, buffer, expire_at } = self;
        match buffer.splices().filter(|_| store.may_commit_edit(expire_at)) {
            Some(splices) => overlay.put_edited(keyspace, key, &buffer.bytes, splices, expire_at),
            None if buffer.change == Change::Removed => overlay.delete(keyspace, key),
            None => overlay.put(keyspace, key, &buffer.bytes, expire_at),
        }
    }
}

impl Collection<'_> {
    pub(crate) fn is_changed(&self) -> bool {
        self.draft.is_changed()
    }

    /// Writes the changes and sends their events. A collection without elements is removed, unless
    /// it is a stream. The collection must not be used afterwards.
    ///
    /// # Errors
    /// The engine's errors.
    pub(crate) fn commit(&mut self) -> MaybeReady<'_, ()> {
        self.end_command();
        or_fail!(self.check_mergeable());
        if self.defer_commit() {
            return MaybeReady::ok(());
        }
        self.commit_all()
    }

    /// Also writes the changes that earlier commands have left to a combined write.
    pub(super) fn commit_all(&mut self) -> MaybeReady<'_, ()> {
        MaybeReady::later(move || async move {
            let committed = self.commit_now().await;
            self.end_combined(&committed);
            committed
        })
    }

    async fn commit_now(&mut self) -> Result<()> {
        self.admit_growth()?;
        self.prepare_commit().await?;
        self.draft.reserve_for_commit();
        if self.db.overlay.is_none() {
            ferrokit_work::begin_commit()?;
        }
        let is_removed = self.finish_head();
        let pages = if self.keeps_pages() { self.draft.changed_pages().count() } else { 0 };
        let is_changed = self.draft.is_changed();
        if is_removed && !self.exists || !is_changed && self.draft.events.is_empty() {
            let is_told = !is_removed && self.has_shared_members();
            return if is_told { self.commit_unchanged().await } else { Ok(()) };
        }
        let store = self.db.store;
        let key = self.key;
        if store.is_too_long(key) {
            return Err(store.too_long(key));
        }
        if self.kind == Type::Stream {
            store.note_stream_write(self.db.keyspace, key);
        }
        if let Some(overlay) = self.db.overlay.take() {
            self.add_to_overlay(overlay);
            self.db.overlay = Some(overlay);
            self.db.note_pending_write(key);
        } else if self.has_new_id || self.db.needs_overlay(key) && !self.records_by_itself() {
            self.write_by_overlay().await?;
        } else {
            match self.is_described() {
                true => self.write_recorded(pages).await?,
                false => self.write_directly(pages, None).await?,
            }
            let holds = match self.kind {
                Kind::Module(name) => Holds::Module(name),
                _ => Holds::Builtin,
            };
            store.tell(self.db.keyspace, key, Notice { holds, ..self.db.notice().of_edit() });
        }
        self.db.tally.changes += 1;
        if !self.exists {
            store.note_access(self.hash);
            self.db.notify(Event::NEW, key);
        }
        if !is_removed {
            self.db.notify_replaced(key, self.replaced_type, self.kind.into());
        }
        for (event, fields) in self.draft.events.drain(..) {
            self.db.notify_about(event, key, fields);
        }
        if is_removed {
            store.forget_accesses(self.hash);
            self.db.notify(Event::generic("del"), key);
            self.db.suspect(self.draft.header.pages());
        }
        self.db.suspect(self.replaced_id);
        self.draft.resident = None;
        self.claim = None;
        Ok(())
    }

    /// Writes changes that no client can see. They touch no watch, and wake no waiter.
    pub(super) async fn commit_unseen(&mut self) -> Result<()> {
        let store = self.db.store;
        self.finish_head();
        let options = store.logged(&self.db.write_options());
        let _latch = store.paging().exclude_readers(self.draft.header.id).await;
        if store.snapshots().may_have_any() {
            Box::pin(store.save_for_snapshots(self.changed_page_keys())).await;
        }
        let _under_way = store.stripes().write_batch([(self.db.keyspace, self.key)].into_iter());
        let written = shrinking(true, pin!(self.write_batch(None, &options))).await?;
        written.into_iter().for_each(|written| self.db.tally.join(written.ticket));
        self.db.suspect(self.replaced_id);
        Ok(())
    }

    /// Gives the head its new header. Returns whether the key is removed instead.
    fn finish_head(&mut self) -> bool {
        let is_empty = self.is_empty();
        let draft = &mut *self.draft;
        if is_empty {
            draft.head.reset(&[], Change::Removed);
            return true;
        }
        if !draft.is_changed() {
            return false;
        }
        let header = &mut draft.header;
        // A table keeps its id, because the cursors of its listings depend on the seed.
        if matches!(
            self.kind,
            Kind::Builtin(Type::List | Type::Stream) | Kind::Module(_) | Kind::Array
        ) && header.nodes > FREE_NODES_KEPT
            && header.sections.iter().all(|it| it.shape == 0)
            && !self.has_new_id
        {
            self.replaced_id = header.pages();
            *header = Header {
                encoding: header.encoding,
                sections: header.sections,
                ..Header::default()
            };
        }
        let header = header.encode(self.kind);
        draft.head.splice(0..draft.header_len, &header);
        draft.header_len = header.len();
        false
    }

    /// Declares that the changes can serve no waiter, so that the commit wakes none.
    pub(crate) fn without_waking(&mut self) -> &mut Self {
        // The earlier commands of a combined write may serve one.
        self.db.wakes_waiters &= matches!(self.sharing, Sharing::Combined(_));
        self
    }

    /// Whether the head still names its pages after the commit. Otherwise they stay as they are,
    /// until the reclaimer deletes them.
    pub(super) fn keeps_pages(&self) -> bool {
        self.draft.head.change != Change::Removed && self.draft.header.pages().is_some()
    }

    pub(super) fn head_write(&self) -> ValueWrite<'_> {
        ValueWrite {
            keyspace: self.db.keyspace,
            key: self.key,
            buffer: &self.draft.head,
            expire_at: self.expire_at,
        }
    }

    pub(super) fn for_each_page_write(&self, mut take: impl FnMut(ValueWrite<'_>)) {
        if self.keeps_pages() {
            for (number, buffer) in self.draft.changed_pages() {
                take(ValueWrite {
                    keyspace: PAGES,
                    key: &number.key(self.draft.header.id),
                    buffer,
                    expire_at: None,
                });
            }
        }
    }

    fn add_to_overlay(&self, overlay: &mut Overlay) {
        let store = self.db.store;
        let id = self.draft.header.id;
        if self.has_new_id && self.keeps_pages() {
            overlay.new_collections.insert(id);
            overlay.put(OWNERS, &id.to_be_bytes(), self.key, None);
        }
        self.for_each_page_write(|write| write.add_to_overlay(store, overlay));
        let database = self.db.keyspace;
        let is_described = self.is_wholly_described() && overlay.may_describe(database, self.key);
        self.head_write().add_to_overlay(store, overlay);
        if is_described {
            let key_type =
                self.push_changes(&mut overlay.described.changes, overlay.described.cause);
            overlay.note_described(database, self.key, key_type);
        }
        let head = overlay.stamp(self.db.keyspace, self.key);
        overlay.growth.add(self.resize(), head);
    }

    /// A collection that gets its first pages uses an overlay of its own, because that can write
    /// more pages than one batch holds. So does one that a hook covers, or that is recorded whole.
    fn write_by_overlay(&mut self) -> Boxed<'_, ()> {
        Box::pin(async move {
            let mut overlay = Overlay::default();
            self.add_to_overlay(&mut overlay);
            let options = self.db.write_options();
            overlay.write_out(self.db.store, &options, self.db.client, self.db.tally).await
        })
    }

    /// Whether the commit can add the record of its changes without an overlay, or needs none.
    #[cold]
    fn records_by_itself(&self) -> bool {
        let Self { db, key, .. } = self;
        let needs_record = db.store.coverage(db.keyspace, key).is_recorded;
        // The replicator reads the new value of a module from the overlay.
        let is_read = self.is_shared() && matches!(self.kind, Kind::Module(_));
        (self.is_wholly_described() || !needs_record)
            && !is_read
            && !db.store.has_participant_for(db.keyspace, key)
    }

    fn write_recorded(&mut self, pages: usize) -> Boxed<'_, ()> {
        Box::pin(async move {
            let store = self.db.store;
            let readers = store.readers();
            if let Some(failure) = &readers.failure {
                return Err(failure.clone());
            }
            let mut changes = Vec::new();
            self.push_changes(&mut changes, None);
            let mut record = Record::new(store, readers, changes);
            record.shrinks = self.draft.head.change == Change::Removed || self.resize().is_removal;
            record.seal(None).await?;
            self.write_directly(pages, Some(&mut record)).await
        })
    }

    async fn write_directly(
        &mut self,
        pages: usize,
        record: Option<&mut Record<'_>>,
    ) -> Result<()> {
        let store = self.db.store;
        let keyspace = self.db.keyspace;
        let id = self.draft.header.id;
        let mut options = self.db.write_options();
        let mut _latch = None;
        if pages > 0 {
            options = store.logged(&options);
            _latch = Some(store.paging().exclude_readers(id).await);
            if store.snapshots().may_have_any() {
                Box::pin(store.save_for_snapshots(self.changed_page_keys())).await;
            }
        }
        let _under_way = store.stripes().write_claimed([(self.hash, keyspace, self.key)]);
        // The delete of a head needs no mark.
        let shrinks = self.draft.head.change != Change::Removed && self.resize().is_removal;
        let written = match (self.draft.head.change, pages, record) {
            (Change::None, 0, None) => None,
            (_, 0, None) => {
                Some(shrinking(shrinks, pin!(self.head_write().alone(store, &options))).await?)
            }
            (_, _, record) => shrinking(shrinks, pin!(self.write_batch(record, &options))).await?,
        };
        if let Some(written) = written {
            self.db.tally.join(written.ticket);
        }
        if let Some(at) = self.expire_at.filter(|_| self.draft.head.change != Change::Removed) {
            store.note_expiry(keyspace, self.key, at);
        }
        Ok(())
    }

    async fn write_batch(
        &mut self,
        record: Option<&mut Record<'_>>,
        options: &WriteOptions,
    ) -> Result<Option<Written>> {
        let mut batch = std::mem::take(&mut self.draft.batch);
        let behind = match record.is_none() && self.keeps_pages() && self.may_write_behind() {
            true => self.write_behind(&mut batch, options).await.transpose(),
            false => None,
        };
        let written = match behind {
            Some(written) => written,
            None => self.write_through(&mut batch, record, options).await,
        };
        self.draft.batch = batch;
        match written {
            // The head has expired since it was read, and takes the command's changes with it.
            Err(error) if error.kind() == ErrorKind::NotFound && self.expire_at.is_some() => {
                Ok(None)
            }
            Err(error) if error.kind() == ErrorKind::InvalidArgument => {
                let why = "the engine refuses these changes as one batch; try smaller steps";
                Err(Error::invalid("collection", why).with_key(self.key).with_source(error).into())
            }
            written => Ok(Some(written?)),
        }
    }

    /// Gives the engine all changes to apply.
    async fn write_through(
        &mut self,
        batch: &mut EditBatch,
        record: Option<&mut Record<'_>>,
        options: &WriteOptions,
    ) -> ferrokit_engine::Result<Written> {
        let store = self.db.store;
        let has_latch = self.keeps_pages() && self.draft.changed_pages().next().is_some();
        let long_pages = if self.keeps_pages() { self.draft.lend_long_pages() } else { Vec::new() };
        for page in &long_pages {
            let key = page.number.key(self.draft.header.id);
            batch.writes.put_shared(PAGES, &key, Arc::clone(&page.bytes), None);
        }
        self.for_each_page_write(|write| write.add_to_batch(store, batch));
        if self.draft.head.change != Change::None {
            self.head_write().add_to_batch(store, batch);
        }
        let written = store.commit_batch(batch, record, options).await;
        batch.clear();
        // After long pages the draft drops all, so the resident ones take the commit for another's.
        self.draft.end_lending(long_pages, written.is_ok());
        if let Ok(written) = &written
            && has_latch
        {
            self.keep_stored_pages(written.ticket);
        }
        written
    }
}
