//! The commit of an [`Overlay`]: participants add their writes, the record of changes is made, one
//! batch goes to the engine, and the listeners are told.

use ferrokit_engine::{WriteBatch, WriteOptions};
use ferrokit_primitives::compiled_once;
use ferrokit_protocol::refusal::{Refusal, Result};

use super::{Overlay, PendingWrite, SEARCHED_ENTRIES, size};
use crate::concurrency::Boxed;
use crate::concurrency::key_name::KeyName;
use crate::concurrency::pace::give_way;
use crate::layout::header::CollectionId;
use crate::layout::type_name::KeyType;
use crate::listeners::events::ClientId;
use crate::listeners::notice::{Holds, Notice};
use crate::store::Store;
use crate::store::pages_among;
use crate::write_path::recording::{Record, append};
use crate::write_path::tally::Tally;
use crate::write_path::write::Write;
use crate::write_path::{Batch, is_too_large};

/// The pages of new collections are written ahead in batches of this size.
pub(crate) const WRITTEN_AHEAD_BYTES: usize = 128 << 10;

impl Overlay {
    /// Writes the overlay as one batch, and sends the notifications.
    pub(crate) fn write_out(
        &mut self,
        store: &Store,
        options: &WriteOptions,
        client: ClientId,
        tally: &mut Tally,
    ) -> impl Future<Output = Result<()>> {
        compiled_once(async move {
            if let Some(failure) = &self.failure {
                return Err(failure.clone());
            }
            let mut _passes = Vec::new();
            if store.followers().has_any() {
                _passes = store.followers().admit(|| self.written_keys()).await;
            }
            let has_writes =
                self.written().next().is_some() || self.places.moved().next().is_some();
            if has_writes || self.has_changes() || !self.described.beside.is_empty() {
                self.admit_commit(store)?;
                if self.uncopied.is_due(store) {
                    Box::pin(self.copy_expiring(store)).await?;
                }
                let mut prepared = Ok(false);
                if store.has_participants() {
                    prepared = store.prepare_participants(self, tally).await;
                }
                let written = match prepared {
                    Ok(is_joined) => {
                        // After a crash, a participant's logged entry must not meet an older key.
                        let options = if is_joined { store.logged(options) } else { *options };
                        match self.needs_record(store) {
                            true => self.write_recorded(store, &options, tally).await,
                            false => self.write_entries(store, &options, None, tally).await,
                        }
                    }
                    Err(refusal) => Err(refusal),
                };
                // A write that fails may leave pages too.
                self.note_new_pages(store);
                written.map_err(|refusal| self.explain(store, refusal))?;
            }
            self.tell_flushes(store, client);
            for entry in self.written().filter(|it| it.collection().is_none() && !it.is_untold) {
                let Some(keyspace) = self.places.database_at(entry.name.keyspace) else { continue };
                let key = &entry.name.key;
                let holds = match entry.value.as_deref().map(KeyType::of) {
                    Some(KeyType::Module(name)) => Holds::Module(name),
                    Some(_) => Holds::Builtin,
                    None => Holds::Unknown,
                };
                if self.is_told_by_caller {
                    store.followers().note_value(keyspace, key, holds);
                } else {
                    let is_edit = entry.edit.is_some() && entry.expire_at.is_none();
                    store.tell(
                        keyspace,
                        key,
                        Notice { client, holds, is_edit, wakes: entry.waking_writes > 0 },
                    );
                }
                entry.expire_at.into_iter().for_each(|at| store.note_expiry(keyspace, key, at));
            }
            self.forget_entries();
            for (event, keyspace, key, fields) in self.events.drain(..) {
                store.tell_event_about(event, keyspace, &key, &fields);
            }
            self.growth = Default::default();
            Ok(())
        })
    }

    /// The last moment at which a quota, a lack of memory or a stop can refuse the writes.
    #[inline]
    fn admit_commit(&mut self, store: &Store) -> Result<()> {
        self.count_last_change();
        if self.size.is_notable() && !self.shrinks() {
            store.admit_write(self.size.written_bytes())?;
        }
        Ok(ferrokit_work::begin_commit()?)
    }

    /// Replaces the engine's refusal of a large batch by one in the terms of the transaction.
    #[cold]
    fn explain(&mut self, store: &Store, refusal: Refusal) -> Refusal {
        self.count_last_change();
        if is_too_large(&refusal) && self.size.exceeds_batch(store) {
            size::too_large(store, self.committed)
        } else {
            refusal
        }
    }

    fn note_new_pages(&self, store: &Store) {
        self.new_collections.iter().for_each(|id| store.reclaimer().note_pages(*id));
    }

    /// Whether a full device should accept the commit.
    pub(super) fn shrinks(&self) -> bool {
        ferrokit_engine::is_shrinking() || self.only_removes_elements()
    }

    fn write_recorded<'a>(
        &'a mut self,
        store: &'a Store,
        options: &'a WriteOptions,
        tally: &'a mut Tally,
    ) -> Boxed<'a, ()> {
        Box::pin(async move {
            let mut record = self.make_record(store, tally).await?;
            let options = record.options(options);
            let shrinks = record.shrinks;
            let write = self.write_entries(store, &options, Some(&mut record), tally);
            ferrokit_engine::shrinking(shrinks, write).await
        })
    }

    async fn write_entries(
        &self,
        store: &Store,
        options: &WriteOptions,
        mut record: Option<&mut Record<'_>>,
        tally: &mut Tally,
    ) -> Result<()> {
        let mut batch = Batch::new();
        let mut options = *options;
        let mut _latches = Vec::new();
        let collections: Vec<CollectionId> =
            self.entries.iter().filter_map(PendingWrite::collection).collect();
        if !collections.is_empty() {
            options = store.logged(&options);
            Box::pin(self.write_ahead(store, &options, &mut batch.writes)).await?;
            _latches = store.paging().exclude_readers_of(collections).await;
            if store.snapshots().may_have_any() {
                let pages = pages_among(self.written().map(|it| (it.name.keyspace, &*it.name.key)));
                Box::pin(store.save_for_snapshots(pages)).await;
            }
        }
        for entry in self.written().filter(|entry| !self.is_unreachable(entry)) {
            let KeyName { keyspace, key, .. } = &entry.name;
            let expire_at = entry.expire_at;
            match (&entry.edit, &entry.value) {
                // The engine cannot edit a value that has expired meanwhile.
                (Some(_), _) if expire_at.is_some_and(|at| at <= store.now()) => {
                    _ = batch.writes.delete(*keyspace, key)
                }
                (Some(pending), _) => {
                    _ = batch.edit(*keyspace, key, pending.edit.splices(), expire_at)
                }
                (None, Some(value)) => value.put_into(&mut batch.writes, &entry.name, expire_at),
                (None, None) => _ = batch.writes.delete(*keyspace, key),
            }
        }
        if self.described.is_join || !self.described.beside.is_empty() {
            options = store.logged(&options);
            append(&mut batch.writes, &self.described.beside);
        }
        if self.places.moved().next().is_some() {
            record.iter_mut().for_each(|record| record.add_to(&mut batch.writes));
            let swapped =
                Box::pin(self.write_and_swap(store, std::mem::take(&mut *batch), &options)).await;
            let swapped = swapped.map_err(Refusal::from);
            record.iter_mut().for_each(|record| record.end(&swapped));
            tally.join(swapped?);
            return Ok(());
        }
        let keys = self.written().filter(|entry| entry.collection().is_none());
        let _under_way = store
            .stripes()
            .write_claimed(keys.map(|it| (it.name.hash, it.name.keyspace, &*it.name.key)));
        let write = async { store.commit_batch(&mut batch, record, &options).await };
        let written = ferrokit_engine::shrinking(self.shrinks(), write).await?;
        tally.join(written.ticket);
        Ok(())
    }

    /// Moves the pages of new collections to the engine, from which later commands read them.
    pub(super) async fn release_new_pages(
        &mut self,
        store: &Store,
        options: &WriteOptions,
    ) -> Result<()> {
        let mut batch = WriteBatch::new();
        let mut written = self.write_ahead(store, options, &mut batch).await;
        if written.is_ok() && !batch.is_empty() {
            written =
                store.commit(Write::Batch(&batch), options).await.map(drop).map_err(Refusal::from);
        }
        self.note_new_pages(store);
        written?;
        let mut entries = std::mem::take(&mut self.entries);
        entries.retain(|entry| !self.is_unreachable(entry));
        let names = entries.iter().map(|entry| entry.name.clone());
        self.indexes = names.zip(0..).skip(SEARCHED_ENTRIES).collect();
        self.entries = entries;
        self.looked_up = 0;
        self.size.forget_new_pages();
        Ok(())
    }

    /// Writes the pages of new collections, and leaves the last ones in `batch`. So COPY and the
    /// commands that store a result are not limited by the size of a batch. If the commit does not
    /// follow, these pages are orphans.
    fn write_ahead(
        &self,
        store: &Store,
        options: &WriteOptions,
        batch: &mut WriteBatch,
    ) -> impl Future<Output = Result<()>> {
        compiled_once(async move {
            for entry in &self.entries {
                let Some(value) = entry.value.as_ref().filter(|_| self.is_unreachable(entry))
                else {
                    continue;
                };
                value.put_into(batch, &entry.name, None);
                if batch.bytes() >= WRITTEN_AHEAD_BYTES {
                    store.commit(Write::Batch(batch), options).await?;
                    batch.clear();
                    give_way().await;
                }
            }
            Ok(())
        })
    }
}
