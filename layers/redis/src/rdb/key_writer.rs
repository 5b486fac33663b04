//! [`KeyWriter`]: writes the small keys of a file in batches, without locks and without syncs.

use ferrokit_engine::{BatchOp, Durability, KeyspaceId, UnixMillis, WriteBatch, WriteOptions};
use ferrokit_protocol::refusal::Result;

use super::load::LoadOptions;
use super::writing_thread::{WritingThread, write};
use crate::db::Db;
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::Tally;

const BATCH_KEYS_MAX: usize = 512;
const BATCH_BYTES_MAX: usize = 128 << 10;
/// What an engine may count for each write of a batch, beside its key and value.
const OVERHEAD_BYTES: usize = 64;

/// A key of the file that the store can hold.
#[derive(Clone, Copy)]
pub(super) struct Target<'k> {
    pub(super) database: KeyspaceId,
    pub(super) key: &'k [u8],
    pub(super) expire_at: Option<UnixMillis>,
}

pub(super) struct KeyWriter<'s> {
    store: &'s Store,
    options: WriteOptions,
    batch: WriteBatch,
    keys_max: usize,
    bytes_max: usize,
    uses_second_thread: bool,
    /// It begins with the first full batch.
    thread: Option<WritingThread>,
}

impl<'s> KeyWriter<'s> {
    pub(super) fn new(store: &'s Store, options: &LoadOptions) -> Self {
        let capabilities = store.engine().capabilities();
        // A full batch may get one more key of this size.
        let bytes_max = BATCH_BYTES_MAX.min(capabilities.max_batch_bytes / 4);
        Self {
            store,
            options: if options.may_skip_log { store.bulk_options() } else { logged(store) },
            batch: WriteBatch::new(),
            keys_max: BATCH_KEYS_MAX
                .min(capabilities.max_batch_ops)
                .min(bytes_max / OVERHEAD_BYTES),
            bytes_max,
            uses_second_thread: options.uses_second_thread,
            thread: None,
        }
    }

    /// A view for what does not go into a batch. Its writes are logged and not synced.
    pub(super) fn db<'t>(&self, database: KeyspaceId, tally: &'t mut Tally) -> Db<'t>
    where
        's: 't,
    {
        let db = self.store.db(database, ClientId::default(), tally);
        db.with_durability(logged(self.store).durability).unnoticed()
    }

    /// Adds a stored value to the batch. Returns `false` if it needs a write of its own.
    #[inline]
    pub(super) fn add(&mut self, db: &Db<'_>, target: Target<'_>, stored: &[u8]) -> bool {
        let fits =
            target.key.len() + stored.len() <= self.bytes_max && !db.needs_overlay(target.key);
        if fits {
            self.batch.put(target.database, target.key, stored, target.expire_at);
        }
        fits
    }

    #[inline]
    pub(super) fn is_full(&self) -> bool {
        self.batch.len() >= self.keys_max || self.batch.bytes() >= self.bytes_max
    }

    /// Writes the batch, or has the second thread do that.
    pub(super) async fn flush(&mut self) -> Result<()> {
        if self.uses_second_thread && self.thread.is_none() {
            self.thread = Some(WritingThread::start(self.store, self.options)?);
        }
        match &mut self.thread {
            Some(thread) => self.batch = thread.exchange(std::mem::take(&mut self.batch))?,
            None => write(self.store, &self.batch, &self.options).await?,
        }
        note_expiries(self.store, &self.batch);
        self.batch.clear();
        Ok(())
    }

    /// Returns once all keys are written.
    pub(super) async fn finish(&mut self) -> Result<()> {
        if let Some(mut thread) = self.thread.take() {
            while let Some(written) = thread.next_written()? {
                note_expiries(self.store, &written);
            }
        }
        self.uses_second_thread = false;
        if self.batch.is_empty() { Ok(()) } else { self.flush().await }
    }
}

fn logged(store: &Store) -> WriteOptions {
    store.logged(&WriteOptions::with_durability(Durability::Memory))
}

/// Only after the write: the expiry cycle forgets a database in which it finds no expiry.
fn note_expiries(store: &Store, written: &WriteBatch) {
    for write in written.iter() {
        if let BatchOp::Put { keyspace, key, expire_at: Some(at), .. } = write {
            store.note_expiry(keyspace, key, at);
        }
    }
}
