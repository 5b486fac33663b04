//! [`Records`]: removes the records of old transaction ids.
//!
//! A record has no expiry, because the engine would drop it unnoticed while the clock is ahead.
//! Its time is noted as [`Forgotten`] first, in memory and in the log.
//!
//! These writes bypass mvcc, which would keep older versions for them. No view reads the records.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_engine::{
    Entry, Error, ErrorKind, KeyspaceId, KvEngine, KvEngineExt, ReadOptions, Result, SweepCursor,
    UnixMillis, Versionstamp, WriteBatch, WriteOptions, shrinking,
};
use ferrokit_proto::TransactionId;
use ferrokit_proto::v1::Namespace;

use super::forgotten::Forgotten;
use super::keyspace_of;
use super::open::COORD;
use crate::lock;

/// Maps the ids of recent commits to their versionstamps.
pub(super) const RECORDS: KeyspaceId = keyspace_of(Namespace::InternalTxn);
pub(super) const RECORD_BYTES: usize = size_of::<TransactionId>() + Versionstamp::BYTES;
const FORGOTTEN_KEY: &[u8] = b"ferrokit-node/forgotten-ids";
const RECORDS_PER_STEP: usize = 1024;

pub(super) struct Records {
    engine: Arc<dyn KvEngine>,
    write_options: WriteOptions,
    forgotten: Mutex<Forgotten>,
    /// Whether the engine lacks a part of `forgotten`.
    is_unsaved: AtomicBool,
    /// Saves an idle node the sweeps.
    may_exist: AtomicBool,
}

impl Records {
    pub(super) async fn open(
        engine: Arc<dyn KvEngine>,
        write_options: WriteOptions,
    ) -> Result<Self> {
        let stored = engine.get(COORD, FORGOTTEN_KEY).await?.unwrap_or_default();
        let damaged = || Error::new(ErrorKind::Corruption, "node", "the forgotten ids are damaged");
        Ok(Self {
            forgotten: Mutex::new(Forgotten::decode(&stored).ok_or_else(damaged)?),
            is_unsaved: false.into(),
            may_exist: true.into(),
            engine,
            write_options,
        })
    }

    pub(super) fn first_unforgotten(&self, time: UnixMillis) -> UnixMillis {
        lock(&self.forgotten).first_free(time)
    }

    /// Called after a record was written.
    pub(super) fn note_written(&self) {
        if !self.may_exist.load(Ordering::SeqCst) {
            self.may_exist.store(true, Ordering::SeqCst);
        }
    }

    /// Removes the records of the ids before a time. Only one caller runs at a time.
    pub(super) async fn forget(&self, before: UnixMillis) -> Result<()> {
        if self.may_exist.swap(false, Ordering::SeqCst) {
            let kept = self.sweep(before).await;
            if !matches!(kept, Ok(0)) {
                self.note_written();
            }
            kept?;
        }
        self.save().await
    }

    /// Returns the number of records that stay.
    async fn sweep(&self, before: UnixMillis) -> Result<usize> {
        let mut next = Some(SweepCursor::start());
        let mut kept = 0;
        while let Some(cursor) = next {
            let mut old = Vec::new();
            let mut visit = |key: &[u8], _: Entry<'_>| match key.try_into().map(TransactionId) {
                Ok(id) if id.time() < before => old.push(id),
                _ => kept += 1,
            };
            let options = ReadOptions::APPLIED;
            let step =
                self.engine.sweep_keys(RECORDS, &cursor, RECORDS_PER_STEP, &options, &mut visit);
            next = step.await?.next;
            for ids in old.chunks(self.engine.capabilities().max_batch_ops) {
                self.remove(ids).await?;
            }
            tokio::task::yield_now().await;
        }
        Ok(kept)
    }

    async fn remove(&self, ids: &[TransactionId]) -> Result<()> {
        let mut batch = WriteBatch::new();
        for id in ids {
            lock(&self.forgotten).insert(id.time());
            batch.delete(RECORDS, &id.0);
        }
        self.is_unsaved.store(true, Ordering::SeqCst);
        self.save().await?;
        self.engine.write(&batch, &self.write_options).await.map(drop)
    }

    /// Recovery yields a prefix of the log, so later removals need not wait for this write.
    async fn save(&self) -> Result<()> {
        if self.is_unsaved.load(Ordering::SeqCst) {
            let value = lock(&self.forgotten).encode();
            let options = self.write_options.applied();
            let put = async { self.engine.put(COORD, FORGOTTEN_KEY, &value, None, &options).await };
            // The records themselves may fill the store, and cannot be removed without this note.
            shrinking(true, put).await?;
            self.is_unsaved.store(false, Ordering::SeqCst);
        }
        Ok(())
    }
}
