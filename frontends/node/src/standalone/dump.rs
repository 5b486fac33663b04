//! The pages of a backup: a sweep of one snapshot.

use std::collections::VecDeque;
use std::sync::Arc;

use ferrokit_engine::{Entry, ReadOptions, Snapshot, SweepCursor};
use ferrokit_proto::v1::{BackupResponse, KeyValue, Namespace, Reason};
use futures_util::stream::try_unfold;
use tonic::Result;

use super::versioned::{Versioned, copy};
use crate::backend::{PAGE, Pages};
use crate::store::keyspace_of;

/// A sweep has no limit of bytes, and each entry may have the largest size.
const ENTRIES_PER_STEP: usize = 128;

struct Dump {
    data: Arc<Versioned>,
    snapshot: Arc<dyn Snapshot>,
    namespace: Namespace,
    cursor: Option<SweepCursor>,
    swept: VecDeque<KeyValue>,
}

pub(super) async fn begin(data: Arc<Versioned>) -> Result<Pages<BackupResponse>> {
    let snapshot = data.store.report(data.mvcc.named_snapshot("backup").await)?;
    let cursor = Some(SweepCursor::start());
    let dump = Dump { data, snapshot, namespace: Namespace::User, cursor, swept: VecDeque::new() };
    Ok(Box::pin(try_unfold(dump, Dump::next)))
}

impl Dump {
    async fn next(mut self) -> Result<Option<(BackupResponse, Self)>> {
        if !self.data.store.engine.capabilities().snapshots && self.data.is_crowded() {
            let message = "the backup needs more older versions than the node may keep";
            return Err(Reason::Busy.status(message));
        }
        let mut entries = self.fill_page().await?;
        if entries.is_empty() && self.namespace == Namespace::User {
            self.namespace = Namespace::System;
            self.cursor = Some(SweepCursor::start());
            entries = self.fill_page().await?;
        }
        let namespace = self.namespace.into();
        Ok((!entries.is_empty()).then_some((BackupResponse { namespace, entries }, self)))
    }

    async fn fill_page(&mut self) -> Result<Vec<KeyValue>> {
        let keyspace = keyspace_of(self.namespace);
        let options = ReadOptions::default();
        let mut entries = Vec::new();
        let mut bytes = 0;
        while entries.len() < PAGE.entries && bytes < PAGE.bytes {
            if let Some(entry) = self.swept.pop_front() {
                bytes += entry.key.len() + entry.value.len();
                entries.push(entry);
                continue;
            }
            let Some(cursor) = self.cursor.take() else { break };
            let mut visit = |key: &[u8], entry: Entry<'_>| self.swept.push_back(copy(key, entry));
            let step =
                self.snapshot.sweep(keyspace, &cursor, ENTRIES_PER_STEP, &options, &mut visit);
            self.cursor = self.data.store.report(step.await)?.next;
            tokio::task::yield_now().await;
        }
        Ok(entries)
    }
}
