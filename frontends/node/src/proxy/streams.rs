//! The streamed answers. Between two messages, ranges and watches hold no view and no lock.

use std::sync::Arc;

use bytes::Bytes;
use ferrokit_engine::KeyspaceId;
use ferrokit_proto::v1::{GetRangeResponse, Reason, WatchResponse};
use futures_util::stream::{StreamExt, try_unfold};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Result;

use super::{Pages, Shard};
use crate::storage::{Change, Scan};

pub(super) fn range(shard: Shard, scan: Scan) -> Pages<GetRangeResponse> {
    Box::pin(try_unfold(Some((shard, scan)), |state| async move {
        let Some((shard, mut scan)) = state else { return Ok(None) };
        let page = next_page(&shard, &mut scan).await?;
        let goes_on = page.more && scan.wanted.entries > 0 && scan.wanted.bytes > 0;
        Ok(Some((page, goes_on.then_some((shard, scan)))))
    }))
}

async fn next_page(shard: &Shard, scan: &mut Scan) -> Result<GetRangeResponse> {
    loop {
        shard.coordinator.check_age(scan.at)?;
        let (entries, rest) = shard.storage.scan(scan).await?;
        let page = GetRangeResponse { entries, read_timestamp: scan.at.0, more: rest.is_some() };
        let Some(rest) = rest else { return Ok(page) };
        let bytes = page.entries.iter().map(|entry| entry.key.len() + entry.value.len()).sum();
        scan.range = rest;
        scan.wanted.entries = scan.wanted.entries.saturating_sub(page.entries.len());
        scan.wanted.bytes = scan.wanted.bytes.saturating_sub(bytes);
        if !page.entries.is_empty() {
            return Ok(page);
        }
        tokio::task::yield_now().await;
    }
}

pub(super) fn watch(shard: Shard, keyspace: KeyspaceId, key: Bytes) -> Pages<WatchResponse> {
    let at_once: Change = Box::pin(async { Ok(()) });
    Box::pin(try_unfold((shard, key, at_once), move |(shard, key, change)| async move {
        tokio::select! {
            changed = change => changed?,
            status = shard.controller.resigned() => return Err(status),
        }
        let (value, change) = shard.storage.watch(keyspace, &key).await?;
        Ok(Some((WatchResponse { value }, (shard, key, change))))
    }))
}

/// Limits the streams of one kind.
pub(super) struct Slots {
    name: &'static str,
    limit: usize,
    free: Arc<Semaphore>,
}

pub(super) struct Slot(OwnedSemaphorePermit);

impl Slots {
    pub(super) fn new(name: &'static str, limit: usize) -> Self {
        Self { name, limit, free: Arc::new(Semaphore::new(limit)) }
    }

    pub(super) fn take(&self) -> Result<Slot> {
        let busy = |_| Reason::Busy.status(format!("the limit of {} is {}", self.name, self.limit));
        Arc::clone(&self.free).try_acquire_owned().map(Slot).map_err(busy)
    }
}

impl Slot {
    /// Keeps the slot until the stream is dropped.
    pub(super) fn hold<T: 'static>(self, pages: Pages<T>) -> Pages<T> {
        Box::pin(pages.inspect(move |_| {
            let _permit = &self.0;
        }))
    }
}
