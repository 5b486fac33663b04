//! Reads the next records of the journal, for a step of the relay.

use std::ops::Range;
use std::sync::Arc;

use ferrokit_engine::{BatchOp, Entry, KvEngineExt, ReadOptions, UnixMillis};
use ferrokit_protocol::refusal::Result;

use crate::layout::changes::Changes;
use crate::layout::journal::{
    LEASE_KEY, PROGRESS_KEY, Progress, RecordHead, damaged, head_key, part_key, ring_key,
};
use crate::layout::keyspaces::JOURNAL;
use crate::store::Store;
use crate::store::recording::Slot;
use crate::write_path::Overlay;

/// What a step may still take. It takes at least one change.
#[derive(Debug, Clone, Copy)]
pub(super) struct Budget {
    /// Changes, and records without any.
    pub(super) count: usize,
    pub(super) bytes: usize,
}

impl Budget {
    fn spend(&mut self, bytes: usize) {
        self.count = self.count.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    fn is_spent(self) -> bool {
        self.count == 0 || self.bytes == 0
    }
}

/// Consecutive changes of one record.
pub(super) struct Excerpt {
    pub(super) number: u64,
    pub(super) time: UnixMillis,
    bytes: Arc<[u8]>,
    range: Range<usize>,
}

impl Excerpt {
    pub(super) fn changes(&self) -> Changes<'_> {
        Changes::new(&self.bytes[self.range.clone()])
    }
}

pub(super) async fn read_progress(store: &Store) -> Result<Progress> {
    read(store, PROGRESS_KEY).await?.map_or(Ok(Progress::default()), |it| Progress::decode(&it))
}

/// `None` if the store has never had a record.
pub(super) async fn read_lease(store: &Store) -> Result<Option<u64>> {
    let Some(lease) = read(store, LEASE_KEY).await? else { return Ok(None) };
    Ok(Some(u64::from_be_bytes((*lease).try_into().map_err(|_| damaged())?)))
}

/// The relay need not wait until a record is durable: its own write follows it in the log.
async fn read(store: &Store, key: &[u8]) -> Result<Option<Arc<[u8]>>> {
    let mut value = None;
    let mut keep = |entry: Entry<'_>| value = Some(Arc::from(entry.value));
    store.engine().get_with(JOURNAL, key, &ReadOptions::APPLIED, &mut keep).await?;
    Ok(value)
}

/// Takes records from the journal. Their deletes go to the overlay.
pub(super) struct Reader<'a> {
    pub(super) store: &'a Store,
    pub(super) overlay: &'a mut Overlay,
    pub(super) progress: &'a mut Progress,
    pub(super) budget: Budget,
    pub(super) excerpts: Vec<Excerpt>,
}

impl Reader<'_> {
    pub(super) async fn read(mut self) -> Result<Vec<Excerpt>> {
        let journal = &self.store.recording().journal;
        for slot in journal.settled(self.progress.number, self.budget.count) {
            let stored = match slot {
                Slot::Held(head) => Some(head),
                Slot::Open | Slot::Stored => self.read_head().await?,
            };
            let is_finished = match stored {
                Some(head) => self.take_record(head).await?,
                None => self.delete_orphans().await?,
            };
            if is_finished {
                self.progress.number += 1;
                self.progress.part = 0;
            }
            if !is_finished || self.budget.is_spent() {
                break;
            }
        }
        Ok(self.excerpts)
    }

    async fn read_head(&self) -> Result<Option<Arc<[u8]>>> {
        let number = self.progress.number;
        match read(self.store, &ring_key(number)).await? {
            Some(head) if RecordHead::decode(&head)?.number == number => Ok(Some(head)),
            _ => read(self.store, &head_key(number)).await,
        }
    }

    /// Returns whether nothing is left of the record.
    async fn take_record(&mut self, stored: Arc<[u8]>) -> Result<bool> {
        let number = self.progress.number;
        let RecordHead { changes, time, parts, is_in_ring, .. } = RecordHead::decode(&stored)?;
        let len = changes.len();
        while self.progress.part < parts {
            let key = part_key(number, self.progress.part);
            let part = read(self.store, &key).await?.ok_or_else(damaged)?;
            if !self.take_changes(part.len(), part, time)? {
                return Ok(false);
            }
            self.delete(&key);
            self.progress.part += 1;
        }
        let is_finished = self.take_changes(len, stored, time)?;
        if is_finished && !is_in_ring {
            self.delete(&head_key(number));
        }
        Ok(is_finished)
    }

    /// Takes changes from the first `len` bytes, and returns whether none is left there.
    fn take_changes(&mut self, len: usize, bytes: Arc<[u8]>, time: UnixMillis) -> Result<bool> {
        let start = self.progress.offset;
        let mut changes = Changes::new(bytes.get(start..len).ok_or_else(damaged)?);
        while !self.budget.is_spent() && !changes.rest().is_empty() {
            self.budget.spend(changes.next().ok_or_else(damaged)?.encoded.len());
        }
        let end = len - changes.rest().len();
        self.progress.offset = if end == len { 0 } else { end };
        self.excerpts.push(Excerpt {
            number: self.progress.number,
            time,
            bytes,
            range: start..end,
        });
        Ok(end == len)
    }

    /// Deletes the parts of a commit that has failed. Returns whether none is left.
    async fn delete_orphans(&mut self) -> Result<bool> {
        while !self.budget.is_spent() {
            self.budget.spend(0);
            let key = part_key(self.progress.number, self.progress.part);
            if !self.store.engine().contains(JOURNAL, &key).await? {
                return Ok(true);
            }
            self.delete(&key);
            self.progress.part += 1;
        }
        Ok(false)
    }

    fn delete(&mut self, key: &[u8]) {
        self.overlay.add_untold(BatchOp::Delete { keyspace: JOURNAL, key });
    }
}
