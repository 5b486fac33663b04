//! The commit of a batch. Plain puts, collections and transactions all end here.

use std::cell::RefCell;
use std::ops::{Deref, DerefMut};

use ferrokit_engine::{
    BatchOp, EditBatch, ErrorKind, Op, WriteOptions, Written, is_shrinking, shrinking,
};
use ferrokit_protocol::refusal::Refusal;

use super::{Record, Write};
use crate::store::Store;

/// A commit has its own batch, and perhaps that of the replicator.
const SPARE_BATCHES_MAX: usize = 2;
/// A longer batch is not kept for the next commit.
const KEPT_WRITES_MAX: usize = 256;
const KEPT_BYTES_MAX: usize = 192 << 10;

thread_local! {
    static SPARE: RefCell<Vec<EditBatch>> = const { RefCell::new(Vec::new()) };
}

/// A batch that leaves its buffers to the thread's next one.
pub(crate) struct Batch(EditBatch);

impl Batch {
    #[inline]
    pub(crate) fn new() -> Self {
        Self(SPARE.try_with(|spare| spare.borrow_mut().pop()).ok().flatten().unwrap_or_default())
    }
}

impl Deref for Batch {
    type Target = EditBatch;

    fn deref(&self) -> &EditBatch {
        &self.0
    }
}

impl DerefMut for Batch {
    fn deref_mut(&mut self) -> &mut EditBatch {
        &mut self.0
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        let edits = self.edits().map(|edit| edit.key.len() + edit.splices.as_bytes().len());
        if self.writes.len() + edits.len() > KEPT_WRITES_MAX
            || self.writes.bytes() + edits.sum::<usize>() > KEPT_BYTES_MAX
        {
            return;
        }
        self.clear();
        // While the thread ends, the batch is just dropped.
        _ = SPARE.try_with(|spare| {
            let mut spare = spare.borrow_mut();
            if spare.len() < SPARE_BATCHES_MAX {
                spare.push(std::mem::take(&mut self.0));
            }
        });
    }
}

impl Store {
    /// Writes a batch together with the sealed record of its changes, and tells the record's readers
    /// of the outcome. The caller holds the keys.
    #[inline]
    pub(crate) fn commit_batch<'a>(
        &'a self,
        batch: &'a mut EditBatch,
        record: Option<&'a mut Record<'_>>,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        match record {
            None => self.commit(Write::EditBatch(batch), options),
            Some(record) => self.commit_recorded(batch, record, options),
        }
    }

    fn commit_recorded<'a>(
        &'a self,
        batch: &'a mut EditBatch,
        record: &'a mut Record<'_>,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        let options = record.options(options);
        Op::pending(async move {
            record.add_to(&mut batch.writes);
            let write = async { self.commit(cheapest_write(batch), &options).await };
            let written = shrinking(record.shrinks || is_shrinking(), write).await;
            match &written {
                // An edited key has expired.
                Err(error) if error.kind() == ErrorKind::NotFound && batch.edits().len() > 0 => {
                    record.end_unwritten()
                }
                written => record.end(&written.clone().map_err(Refusal::from)),
            }
            written
        })
    }
}

/// An engine takes a single put faster than a batch.
fn cheapest_write(batch: &EditBatch) -> Write<'_> {
    let is_single = batch.writes.len() == 1 && batch.edits().len() == 0;
    match batch.writes.iter().next().filter(|_| is_single) {
        Some(BatchOp::Put { keyspace, key, value, expire_at }) => {
            Write::put(keyspace, key, value, expire_at)
        }
        _ => Write::EditBatch(batch),
    }
}

/// Whether the engine may have refused a batch for its size.
pub(crate) fn is_too_large(refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::Engine(error) if error.kind() == ErrorKind::InvalidArgument)
}
