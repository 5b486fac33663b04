//! [`Record`]: the outcome of a commit with an id. [`Records`] removes the old ones.
//!
//! A record has no expiry, because the engine would drop it unnoticed while the clock is ahead.
//! Its time is noted as [`Forgotten`] first, in memory and in the log.
//!
//! These writes bypass mvcc, which would keep older versions for them. No view reads the records.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_engine::{
    Entry, Error, ErrorKind, KeyspaceId, KvEngine, KvEngineExt, ReadOptions, Result, Sequence,
    SweepCursor, UnixMillis, Versionstamp, WriteBatch, WriteOptions, shrinking,
};
use ferrokit_proto::TransactionId;
use ferrokit_proto::v1::{Namespace, Reason};

use super::forgotten::Forgotten;
use super::keyspace_of;
use super::open::COORD;
use crate::lock;

/// Maps the ids of recent commits to their records.
pub(crate) const RECORDS: KeyspaceId = keyspace_of(Namespace::InternalTxn);
pub(super) const RECORD_BYTES: usize =
    size_of::<TransactionId>() + Versionstamp::BYTES + size_of::<u64>();
const FORGOTTEN_KEY: &[u8] = b"ferrokit-node/forgotten-ids";
const RECORDS_PER_STEP: usize = 1024;

/// Stored as the versionstamp, the digest, and the anchor.
pub(crate) struct Record<'a> {
    pub(crate) timestamp: Sequence,
    /// Of the writes. Older nodes stored none.
    pub(crate) digest: Option<u64>,
    /// In a cluster, the first bytes of the key whose range answers for the id.
    pub(crate) anchor: &'a [u8],
}

impl<'a> Record<'a> {
    pub(crate) fn decode(bytes: &'a [u8]) -> Result<Self> {
        let damaged =
            || Error::new(ErrorKind::Corruption, "node", "the record of an id is damaged");
        let ([timestamp @ .., _, _], rest) =
            bytes.split_first_chunk::<{ Versionstamp::BYTES }>().ok_or_else(damaged)?;
        let (digest, anchor) = rest.split_first_chunk().unzip();
        Ok(Self {
            timestamp: Sequence(u64::from_be_bytes(*timestamp)),
            digest: digest.copied().map(u64::from_le_bytes),
            anchor: anchor.unwrap_or_default(),
        })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let digest = self.digest.unwrap_or_default().to_le_bytes();
        [&Versionstamp::of(self.timestamp).0[..], &digest, self.anchor].concat()
    }

    /// The answer to a commit that has the id of this record.
    pub(crate) fn outcome(&self, digest: u64) -> tonic::Result<Sequence> {
        if self.digest.is_some_and(|own| own != digest) {
            return Err(
                Reason::Invalid.status("a commit with other writes has used the transaction id")
            );
        }
        Ok(self.timestamp)
    }
}

pub(crate) struct Records {
    engine: Arc<dyn KvEngine>,
    write_options: WriteOptions,
    forgotten: Mutex<Forgotten>,
    /// Whether the engine lacks a part of `forgotten`.
    is_unsaved: AtomicBool,
    saving: tokio::sync::Mutex<()>,
    /// Saves an idle node the sweeps.
    may_exist: AtomicBool,
}

impl Records {
    pub(super) async fn open(
        engine: Arc<dyn KvEngine>,
        write_options: WriteOptions,
    ) -> Result<Self> {
        let stored = engine.get(COORD, FORGOTTEN_KEY).await?.unwrap_or_default();
        Ok(Self {
            forgotten: Mutex::new(decode_forgotten(&stored)?),
            is_unsaved: false.into(),
            saving: Default::default(),
            may_exist: true.into(),
            engine,
            write_options,
        })
    }

    pub(super) fn first_unforgotten(&self, time: UnixMillis) -> UnixMillis {
        lock(&self.forgotten).first_free(time)
    }

    /// The forgotten times, for another node that gets the records of this one.
    pub(crate) fn forgotten(&self) -> Vec<u8> {
        lock(&self.forgotten).encode()
    }

    /// Adds the [forgotten times](Self::forgotten) of another node.
    pub(crate) async fn adopt_forgotten(&self, times: &[u8]) -> Result<()> {
        let times = decode_forgotten(times)?;
        lock(&self.forgotten).absorb(times);
        self.is_unsaved.store(true, Ordering::SeqCst);
        self.save().await
    }

    /// Called after a record was written.
    pub(crate) fn note_written(&self) {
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
        let _saving = self.saving.lock().await;
        if self.is_unsaved.swap(false, Ordering::SeqCst) {
            let value = lock(&self.forgotten).encode();
            let options = self.write_options.applied();
            let put = async { self.engine.put(COORD, FORGOTTEN_KEY, &value, None, &options).await };
            // The records themselves may fill the store, and cannot be removed without this note.
            let saved = shrinking(true, put).await;
            saved.inspect_err(|_| self.is_unsaved.store(true, Ordering::SeqCst))?;
        }
        Ok(())
    }
}

fn decode_forgotten(bytes: &[u8]) -> Result<Forgotten> {
    let damaged = || Error::new(ErrorKind::Corruption, "node", "the forgotten ids are damaged");
    Forgotten::decode(bytes).ok_or_else(damaged)
}
