//! A batch that waits, or gives way as a long script does, runs in several *slices*. Each counts for
//! its tenant's share of the worker.

use std::future::poll_fn;
use std::mem::take;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use super::BatchEnd;
use crate::statistics::thread_time;
use crate::tenants::usage::Work;
use crate::workers::Worker;
use crate::workers::desk::Desk;
use crate::workers::fair_share::{Slice, TURN_TIME};

#[expect(clippy::manual_async_fn, reason = "every connection would hold the arguments twice")]
#[inline]
pub(super) fn run(
    mut batch: Pin<&mut impl Future<Output = BatchEnd>>,
    worker: &Worker,
    desk: &Desk,
) -> impl Future<Output = BatchEnd> {
    async move {
        if let Poll::Ready(end) = run_one(batch.as_mut(), desk).await {
            return end;
        }
        // Boxed, since it would make every connection larger.
        Box::pin(run_rest(batch, worker, desk)).await
    }
}

/// Runs a batch until it ends or waits.
#[inline]
fn run_one(
    mut batch: Pin<&mut impl Future<Output = BatchEnd>>,
    desk: &Desk,
) -> impl Future<Output = Poll<BatchEnd>> {
    poll_fn(move |cx| {
        // The two system calls would slow down short commands.
        let is_monitored = desk.services.settings.latency_monitor_threshold.get() > 0;
        let began = is_monitored.then(thread_time);
        let polled = batch.as_mut().poll(cx);
        if let Some(began) = began {
            note_slice(desk, began);
        }
        Poll::Ready(polled)
    })
}

#[cold]
fn note_slice(desk: &Desk, began: Duration) {
    let micros = thread_time().saturating_sub(began).as_micros();
    let micros = u64::try_from(micros).unwrap_or(u64::MAX);
    desk.stats().slice_micros.add(micros);
    desk.stats().longest_slice_micros.raise_to(micros);
}

/// Finishes a batch that has begun to wait. The connection's turn counts only the last slice.
async fn run_rest(
    mut batch: Pin<&mut impl Future<Output = BatchEnd>>,
    worker: &Worker,
    desk: &Desk,
) -> BatchEnd {
    let slice = &worker.fair_share.slice;
    let mut turn_time = Duration::ZERO;
    loop {
        let now = desk.services.monotonic();
        let time = now.saturating_sub(slice.get().began);
        worker.fair_share.tenants.charge(&desk.share, time, now);
        worker.note_time_taken(desk, time, now);
        if let Some(tenant) = desk.services.tenant() {
            tenant.usage.add(&Work { commands: 0, request_bytes: 0, reply_bytes: 0, time }, false);
        }
        woken().await;
        // After less than a turn it goes on at once, since it may hold keys.
        turn_time += time;
        if turn_time >= TURN_TIME {
            worker.fair_share.wait_after_turn(&desk.share, take(&mut turn_time), now).await;
            // The replies of this round would otherwise wait for another long slice.
            worker.outgoing.flush(worker.stats());
        }
        slice.set(Slice { began: desk.services.monotonic(), follows_wait: true });
        if let Poll::Ready(end) = run_one(batch.as_mut(), desk).await {
            return end;
        }
    }
}

/// Continues when the task is polled again. The batch has its waker.
async fn woken() {
    let mut has_slept = false;
    poll_fn(
        |_| if std::mem::replace(&mut has_slept, true) { Poll::Ready(()) } else { Poll::Pending },
    )
    .await;
}
