//! The ranges of a transaction. Each batch is a call of its own, so it can be sent again, and a
//! range that is not read to its end holds nothing in the node.

use bytes::Bytes;
use ferrokit_proto::v1::{GetRangeRequest, GetRangeResponse, KeyValue, Range};
use ferrokit_transact::{Direction, Entries, KeyRange, Page, RangeOptions};

use super::Transaction;
use super::buffer::Buffer;
use crate::copy;
use crate::error::{Error, Result};
use crate::pool::Effect;
use crate::task::Task;

/// Batches begin small, because the transaction depends on all that it fetches. Then they double.
const FIRST_BATCH_ENTRIES: usize = 128;
const BATCH_ENTRIES_MAX: usize = 8192;
const BATCH_BYTES: u64 = 1 << 20;

struct Cursor {
    txn: Transaction,
    range: Range,
    is_reverse: bool,
    wanted: usize,
    batch_entries: usize,
}

pub(super) fn begin(txn: Transaction, range: &KeyRange, options: RangeOptions) -> Entries<Error> {
    let cursor = Cursor {
        txn,
        range: range.into(),
        is_reverse: options.direction == Direction::Backward,
        wanted: options.limit.unwrap_or(usize::MAX),
        batch_entries: options.limit.unwrap_or(FIRST_BATCH_ENTRIES).min(BATCH_ENTRIES_MAX),
    };
    cursor.into_entries()
}

impl Cursor {
    fn into_entries(self) -> Entries<Error> {
        Entries::new(async { Task::spawn(self.next()).await })
    }

    async fn next(mut self) -> Result<Page<Error>> {
        drop(self.txn.buffer()?);
        if self.wanted == 0 || self.range.is_empty() {
            return Ok((Vec::new(), None));
        }
        let batch = self.txn.at_timestamp(|at| self.fetch(at)).await?;
        let (mut covered, mut rest) = match batch.entries.last().filter(|_| batch.more) {
            Some(last) => self.split_after(&last.key),
            None => (self.range.clone(), None),
        };
        let mut buffer = self.txn.buffer()?;
        let entries = self.merge(&buffer, &covered, batch.entries)?;
        self.wanted -= entries.len();
        if let Some((last, _)) = entries.last().filter(|_| self.wanted == 0) {
            covered = self.split_after(last).0;
            rest = None;
        }
        if self.txn.adds_conflicts {
            buffer.note_range(covered);
        }
        drop(buffer);
        let batch_entries = (2 * self.batch_entries).min(BATCH_ENTRIES_MAX);
        Ok((entries, rest.map(|range| Self { range, batch_entries, ..self }.into_entries())))
    }

    async fn fetch(&self, read_timestamp: u64) -> Result<(GetRangeResponse, u64)> {
        let client = &self.txn.shared.client;
        let batch = client
            .pool
            .call(Effect::None, &|link| {
                let request = link.request(GetRangeRequest {
                    shard_epoch: link.epoch,
                    namespace: client.namespace,
                    range: Some(self.range.clone()),
                    read_timestamp,
                    reverse: self.is_reverse,
                    limit: self.batch_entries as u64,
                    limit_bytes: BATCH_BYTES,
                });
                Box::pin(async move {
                    let mut pages = link.stub().get_range(request).await?.into_inner();
                    let cut = || tonic::Status::unavailable("the range ended without a page");
                    let mut batch = pages.message().await?.ok_or_else(cut)?;
                    while let Some(page) = pages.message().await? {
                        batch.entries.extend(page.entries);
                        batch.more = page.more;
                    }
                    Ok(batch)
                })
            })
            .await?;
        let timestamp = batch.read_timestamp;
        Ok((batch, timestamp))
    }

    /// The part of the range up to and with `key` in the order of reading, and the rest.
    fn split_after(&self, key: &[u8]) -> (Range, Option<Range>) {
        let middle = if self.is_reverse { copy(key) } else { [key, &[0]].concat().into() };
        let lower = Range { begin: self.range.begin.clone(), end: Some(middle.clone()) };
        let upper = Range { begin: middle, end: self.range.end.clone() };
        if self.is_reverse { (upper, Some(lower)) } else { (lower, Some(upper)) }
    }

    /// Lays the transaction's writes over the stored entries of `covered`.
    fn merge(
        &self,
        buffer: &Buffer,
        covered: &Range,
        stored: Vec<KeyValue>,
    ) -> Result<Vec<(Bytes, Bytes)>> {
        let mut keys = buffer.keys_in(covered);
        let next_key = || if self.is_reverse { keys.next_back() } else { keys.next() };
        let mut written = std::iter::from_fn(next_key).peekable();
        let mut stored = stored.into_iter().peekable();
        let mut entries = Vec::new();
        while entries.len() < self.wanted {
            let heads = stored.peek().map(|it| &it.key).into_iter().chain(written.peek().copied());
            let first = if self.is_reverse { heads.max() } else { heads.min() };
            let Some(key) = first.cloned() else { break };
            written.next_if(|it| **it == key);
            let value = stored.next_if(|it| it.key == key).map(|it| it.value);
            entries.extend(buffer.own(&key).apply(value)?.map(|value| (key, value)));
        }
        Ok(entries)
    }
}
