//! The streamed answers. Between two messages, ranges and watches hold no view and no lock.

use std::sync::Arc;

use bytes::Bytes;
use ferrokit_proto::v1::{GetRangeResponse, Reason, WatchResponse};
use futures_util::stream::{StreamExt, TryStreamExt, try_unfold};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Result;

use crate::backend::{Backend, Pages, Scan, until_refused};
use crate::drain::Drain;

/// How often a range begins again, if the client has left the timestamp to the node.
pub(super) const RESTARTS_MAX: usize = 3;

/// A change of leader can make a new timestamp too old. Before the first page, the range begins again
/// with another one, up to `restarts` times.
pub(super) fn range(
    backend: Arc<dyn Backend>,
    scan: Scan,
    restarts: usize,
) -> Pages<GetRangeResponse> {
    Box::pin(try_unfold(Some((backend, scan, restarts)), |state| async move {
        let Some((backend, mut scan, restarts)) = state else { return Ok(None) };
        let page = page_with_restarts(&*backend, &mut scan, restarts).await?;
        let goes_on = page.more && scan.wanted.entries > 0 && scan.wanted.bytes > 0;
        Ok(Some((page, goes_on.then_some((backend, scan, 0)))))
    }))
}

async fn page_with_restarts(
    backend: &dyn Backend,
    scan: &mut Scan,
    restarts: usize,
) -> Result<GetRangeResponse> {
    for _ in 0..restarts {
        let whole = scan.range.clone();
        match next_page(backend, scan).await {
            Err(status) if Reason::of(&status) == Reason::TooOld => {}
            page => return page,
        }
        scan.range = whole;
        scan.at = backend.read_timestamp().await?;
    }
    next_page(backend, scan).await
}

async fn next_page(backend: &dyn Backend, scan: &mut Scan) -> Result<GetRangeResponse> {
    loop {
        let (entries, rest) = backend.scan(scan).await?;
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

pub(super) fn watch(values: Pages<Option<Bytes>>, drain: Arc<Drain>) -> Pages<WatchResponse> {
    Box::pin(until_drained(values, drain).map_ok(|value| WatchResponse { value }))
}

/// Ends an endless stream with a refusal when the node drains.
pub(super) fn until_drained<T: Send + 'static>(items: Pages<T>, drain: Arc<Drain>) -> Pages<T> {
    until_refused(items, async move { drain.begun().await })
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

#[cfg(test)]
mod tests {
    use ferrokit_engine::{Direction, KeyRange, KeyspaceId, Sequence};
    use ferrokit_storage::sim::SimMachine;

    use super::*;
    use crate::Config;
    use crate::backend::PAGE;
    use crate::standalone::Standalone;

    #[tokio::test]
    async fn a_range_whose_timestamp_is_too_old_begins_again_if_it_may() {
        let config = Config { engine: "lsm:/data".into(), ..Config::default() };
        let backend =
            Arc::new(Standalone::open(&SimMachine::new(1).threaded_host(), &config).unwrap());
        let keyspace = KeyspaceId(0);
        backend.write(keyspace, b"key", Some("value".into())).await.unwrap();
        let first_page = async |restarts| {
            let direction = Direction::Forward;
            let scan =
                Scan { keyspace, range: KeyRange::ALL, direction, wanted: PAGE, at: Sequence(1) };
            range(Arc::clone(&backend) as _, scan, restarts).next().await.unwrap()
        };
        assert_eq!(Reason::of(&first_page(0).await.unwrap_err()), Reason::TooOld);
        assert_eq!(first_page(1).await.unwrap().entries.len(), 1);
    }
}
