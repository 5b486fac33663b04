//! Operations of a transaction on ranges of keys.

use std::collections::BTreeSet;

use bytes::Bytes;
use ferrokit_engine::{
    CommitTicket, Direction, Entry, KeyRange, KvRead, ReadOptions, ScanLimits, Scanned,
    Transaction as _,
};
use ferrokit_redis::pace::note_work;
use ferrokit_transact::{Entries, Page, RangeOptions};

use super::tables::KeyChange;
use super::{Conflicts, OptimisticTransaction, Turn};
use crate::operations::owned;
use crate::paged_strings::{FoundString, PageReader};
use crate::scan::{CHUNK_BYTES, CHUNK_ENTRIES, no_order};
use crate::{Error, IntoKeyRange, Result};

const CHUNK: ScanLimits = ScanLimits { entries: CHUNK_ENTRIES, bytes: CHUNK_BYTES };

impl OptimisticTransaction {
    /// The strings of a range of keys, in key order. Collections are skipped. The transaction
    /// depends on the part that was fetched. On an unordered engine the stream has the error
    /// `Unsupported`.
    ///
    /// As in FoundationDB, each fetched chunk has the writes that the transaction made before it.
    pub fn range(&self, range: impl IntoKeyRange) -> Entries<Error> {
        self.range_with(range, RangeOptions::default())
    }

    /// Like [`range`](Self::range), with a direction and a limit.
    pub fn range_with(&self, range: impl IntoKeyRange, options: RangeOptions) -> Entries<Error> {
        let txn = self.clone();
        let range = range.into_key_range();
        Entries::repeatable(move || txn.clone().fetch(range.clone(), options))
    }

    /// Whether a range has a key of any type.
    ///
    /// # Errors
    /// `Unsupported` if the engine is unordered.
    pub async fn has_keys(&self, range: impl IntoKeyRange + Send) -> Result<bool> {
        let mut range = range.into_key_range();
        let mut turn = self.turn().await?;
        turn.mvcc.as_ordered().ok_or_else(|| self.no_order())?;
        let mut dropped = BTreeSet::new();
        for (name, change) in turn.tables.key_changes(&range) {
            match change {
                KeyChange::Created => return Ok(true),
                KeyChange::Dropped => dropped.insert(name.clone()),
            };
        }
        loop {
            let mut has_key = false;
            let mut visit = |key: &[u8], _: Entry<'_>| has_key = !dropped.contains(key);
            let scanned = self.scan(turn, &range, Direction::Forward, 1, &mut visit).await?;
            match scanned.rest {
                Some(rest) if !has_key => range = rest,
                _ => return Ok(has_key),
            }
            turn = self.turn().await?;
        }
    }

    /// Removes the keys of a range, of any type. That reads the range, and each key counts towards
    /// the size of the transaction.
    ///
    /// # Errors
    /// `Unsupported` if the engine is unordered.
    pub async fn clear_range(&self, range: impl IntoKeyRange + Send) -> Result<()> {
        self.clear_keys(range.into_key_range()).await
    }

    /// Makes the transaction depend on the strings of a range as if it had read them. The engine
    /// need not be ordered.
    pub async fn add_read_conflict(&self, range: impl IntoKeyRange + Send) -> Result<()> {
        Ok(self
            .turn()
            .await?
            .mvcc
            .add_read_conflict(self.kv().keyspace, &range.into_key_range())?)
    }

    /// Makes other optimistic transactions conflict as if this one wrote every key of a range.
    pub async fn add_write_conflict(&self, range: impl IntoKeyRange + Send) -> Result<()> {
        Ok(self
            .turn()
            .await?
            .mvcc
            .add_write_conflict(self.kv().keyspace, &range.into_key_range())?)
    }

    async fn fetch(self, range: KeyRange, options: RangeOptions) -> Result<Page<Error>> {
        let wanted = options.limit.unwrap_or(usize::MAX);
        let mut found = Vec::new();
        let mut visit = |key: &[u8], entry: Entry<'_>| {
            found.extend(FoundString::of(entry).map(|string| (owned(key), string)));
        };
        let turn = self.turn().await?;
        let mut rest = self.scan(turn, &range, options.direction, wanted, &mut visit).await?.rest;
        let entries = self.with_pages(found, (&range, options.direction), &mut rest).await?;
        let left = wanted.saturating_sub(entries.len());
        let rest = rest.filter(|_| left > 0);
        Ok((entries, rest.map(|rest| self.range_with(rest, options.limit(left)))))
    }

    /// Reads the pages of a chunk; see [`PageReader::chunk`].
    async fn with_pages(
        &self,
        found: Vec<(Bytes, FoundString)>,
        scanned: (&KeyRange, Direction),
        rest: &mut Option<KeyRange>,
    ) -> Result<Vec<(Bytes, Bytes)>> {
        let turn = self.turn().await?;
        let (entries, ticket) = {
            // A string changes only with its head, which the scan has read.
            let source = turn.mvcc.without_conflicts();
            let mut pages = PageReader::new(&source, ReadOptions::APPLIED);
            (pages.chunk(found, scanned, rest).await, pages.ticket)
        };
        turn.settle(entries.as_ref().map(|_| ticket).map_err(Clone::clone)).await?;
        Ok(entries?)
    }

    /// Visits one chunk of at most `wanted` keys of any type.
    async fn scan(
        &self,
        turn: Turn<'_>,
        range: &KeyRange,
        direction: Direction,
        wanted: usize,
        visit: &mut (dyn FnMut(&[u8], Entry<'_>) + Send + '_),
    ) -> Result<Scanned> {
        let keyspace = self.kv().keyspace;
        let scanned = {
            let unnoted = turn.mvcc.without_conflicts();
            let source: &dyn KvRead = match self.conflicts {
                Conflicts::Added => &turn.mvcc,
                Conflicts::Ignored => &unnoted,
            };
            let ordered = source.as_ordered().ok_or_else(|| self.no_order())?;
            if wanted == 0 {
                return Ok(Scanned { visited: 0, rest: None, ticket: CommitTicket::NONE });
            }
            let limits = ScanLimits { entries: wanted.min(CHUNK_ENTRIES), ..CHUNK };
            ordered
                .scan_with(keyspace, range, direction, limits, &ReadOptions::APPLIED, visit)
                .await
        };
        turn.settle(scanned.as_ref().map(|it| it.ticket).map_err(Clone::clone)).await?;
        let scanned = scanned?;
        note_work(scanned.visited);
        Ok(scanned)
    }

    async fn clear_keys(&self, range: KeyRange) -> Result<()> {
        let mut turn = self.turn().await?;
        let keyspace = self.kv().keyspace;
        turn.mvcc.as_ordered().ok_or_else(|| self.no_order())?;
        turn.tables.check_range(&range)?;
        turn.begin_writes();
        let mut keys = Vec::new();
        // The scan could fail on these values, so they go first.
        if turn.has_deferred_values {
            keys.extend(turn.written.keys_in(keyspace, &range).map(owned));
            keys.sort_unstable();
            keys.dedup();
        }
        let mut rest = Some(range);
        loop {
            for key in keys.drain(..) {
                turn.mvcc.delete(keyspace, &key)?;
                turn.written.note_delete(keyspace, &key);
            }
            let (Some(range), Some(ordered)) = (rest, turn.mvcc.as_ordered()) else { break };
            let mut visit = |key: &[u8], _: Entry<'_>| keys.push(owned(key));
            let scan = ordered.scan_with(
                keyspace,
                &range,
                Direction::Forward,
                CHUNK,
                &ReadOptions::APPLIED,
                &mut visit,
            );
            let scanned = scan.await.map_err(Error::from);
            let scanned = scanned.inspect_err(|error| self.shared.note_failure(error))?;
            // Later reads of these keys see only the deletes, so no ticket is needed.
            rest = scanned.rest;
            note_work(scanned.visited);
            self.kv().shared.store.pause().await;
        }
        turn.end_writes();
        Ok(())
    }

    fn no_order(&self) -> Error {
        no_order(self.kv().capabilities().engine).into()
    }
}
