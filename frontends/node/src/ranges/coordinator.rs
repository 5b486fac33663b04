//! The [`Coordinator`] hands out timestamps. It leads a group of its own, and counts within a durable
//! window.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use ferrokit_cluster::wire::{MapChange, decode, encode};
use ferrokit_cluster::{Deposed, MapError, MapLeader, MapSession};
use tokio::sync::Mutex;
use tonic::async_trait;

use super::wire::TimestampRequest;

/// No leader has handed out a timestamp from this one on.
const WINDOW_END_KEY: &[u8] = b"window-end";
const WINDOW: u64 = 1 << 24;

pub(super) struct Coordinator {
    session: Arc<MapSession>,
    /// The next timestamp, and the end of the window.
    counter: Mutex<(u64, u64)>,
    /// How many read indexes have begun.
    begun: AtomicU64,
    /// The number and the outcome of the last read index that has ended. Held during the next one.
    ended: Mutex<(u64, Result<(), Deposed>)>,
}

pub(super) fn window_end(timestamp: u64) -> MapChange {
    MapChange::put(WINDOW_END_KEY, &timestamp)
}

/// The read timestamp of a grant: after its other timestamps, and a number that a double holds.
pub(super) fn read_timestamp(first: u64, count: u64) -> u64 {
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
