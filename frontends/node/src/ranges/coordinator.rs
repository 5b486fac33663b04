//! Timestamps. The [`Coordinator`] leads a group of its own and counts within a durable window. Each
//! node has one request in flight at most, which serves all who were waiting when it left.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use ferrokit_cluster::wire::{MapChange, decode, encode};
use ferrokit_cluster::{Cluster, Deposed, MapError, MapLeader, MapSession};
use tokio::sync::{Mutex, mpsc, oneshot};
use tonic::async_trait;

use super::context::COORDINATOR;
use super::wire::{Failure, Outcome, TimestampRequest};

/// No leader has handed out a timestamp from this one on.
const WINDOW_END_KEY: &[u8] = b"window-end";
const WINDOW: u64 = 1 << 24;

pub(super) type Waiter = (TimestampRequest, oneshot::Sender<u64>);

pub(super) struct Coordinator {
    session: Arc<MapSession>,
    /// The next timestamp, and the end of the window.
    counter: Mutex<(u64, u64)>,
    /// How many read indexes have begun.
    begun: AtomicU64,
    /// The number and the outcome of the last read index that has ended. Held during the next one.
    ended: Mutex<(u64, Result<(), Deposed>)>,
}

/// A node's access to the coordinator.
pub(super) struct Timestamps {
    waiters: mpsc::UnboundedSender<Waiter>,
    /// The greatest that this node has got.
    newest: AtomicU64,
}

pub(super) fn window_end(timestamp: u64) -> MapChange {
    MapChange::put(WINDOW_END_KEY, &timestamp)
}

/// The read timestamp of a grant: after its other timestamps, and a number that a double holds.
fn read_timestamp(first: u64, count: u64) -> u64 {
    let end = first + count;
    let lost_bits = (u64::BITS - end.leading_zeros()).saturating_sub(f64::MANTISSA_DIGITS);
    end.next_multiple_of(1 << lost_bits)
}

impl Coordinator {
    pub(super) fn new(session: Arc<MapSession>) -> Self {
        let end = session.catalog().get(WINDOW_END_KEY).unwrap_or(1);
        let ended = Mutex::new((0, Err(Deposed)));
        Self { session, counter: Mutex::new((end, end)), begun: 0.into(), ended }
    }

    /// Passes a read index that begins after this call. All calls that wait for one share it.
    async fn confirm(&self) -> Result<(), Deposed> {
        let begun_earlier = self.begun.load(Ordering::SeqCst);
        let (number, outcome) = &mut *self.ended.lock().await;
        if *number <= begun_earlier {
            let own_number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
            *outcome = self.session.confirm().await;
            *number = own_number;
        }
        *outcome
    }
}

#[async_trait]
impl MapLeader for Coordinator {
    async fn answer(&self, request: Bytes) -> Result<Bytes, MapError> {
        let TimestampRequest { count, after } =
            decode(request).map_err(|error| MapError::Refused(error.to_string()))?;
        // A later leader may have handed out greater timestamps.
        self.confirm().await?;
        let (next, end) = &mut *self.counter.lock().await;
        let first = (*next).max(after + 1);
        let last = read_timestamp(first, count);
        if last >= *end {
            let extension = self.session.update(|_, changes| {
                changes.push(window_end(last + WINDOW));
                Ok(last + WINDOW)
            });
            *end = extension.await?;
        }
        *next = last + 1;
        Ok(encode(&first))
    }

    async fn run(&self) {
        std::future::pending().await
    }
}

impl Timestamps {
    pub(super) fn new() -> (Self, mpsc::UnboundedReceiver<Waiter>) {
        let (waiters, waiting) = mpsc::unbounded_channel();
        (Self { waiters, newest: 0.into() }, waiting)
    }

    pub(super) fn newest(&self) -> u64 {
        self.newest.load(Ordering::SeqCst)
    }

    /// The first of `count` timestamps, or a read timestamp for 0. They are greater than `after`,
    /// and than all that any node had got when the call began.
    pub(super) async fn take(&self, count: u64, after: u64) -> Outcome<u64> {
        let (waiter, timestamp) = oneshot::channel();
        _ = self.waiters.send((TimestampRequest { count, after }, waiter));
        timestamp.await.map_err(|_| Failure::from(MapError::Unavailable))
    }

    pub(super) async fn serve(
        &self,
        cluster: &Cluster,
        mut waiting: mpsc::UnboundedReceiver<Waiter>,
    ) {
        let mut waiters = Vec::new();
        while waiting.recv_many(&mut waiters, usize::MAX).await > 0 {
            let count = waiters.iter().map(|(request, _)| request.count).sum();
            let after = waiters.iter().map(|(request, _)| request.after).max().unwrap_or(0);
            let answer = cluster.ask(COORDINATOR, encode(&TimestampRequest { count, after })).await;
            let Some(mut next) = answer.ok().and_then(|answer| decode::<u64>(answer).ok()) else {
                waiters.clear();
                continue;
            };
            let last = read_timestamp(next, count);
            self.newest.fetch_max(last, Ordering::SeqCst);
            for (request, waiter) in waiters.drain(..) {
                _ = waiter.send(if request.count == 0 { last } else { next });
                next += request.count;
            }
        }
    }
}
