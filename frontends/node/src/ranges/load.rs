//! [`Load`]: counts the requests of a range, and samples their keys.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use tokio::sync::Notify;

use crate::lock;

/// A prime, so that it does not fall in step with a client's pattern.
const SAMPLE_PERIOD: u64 = 31;
const SAMPLES_MAX: usize = 128;

#[derive(Default)]
pub(super) struct Load {
    requests: AtomicU64,
    samples: Mutex<Vec<Bytes>>,
    activity: Notify,
}

impl Load {
    pub(super) fn note(&self, key: &[u8]) {
        let earlier = self.requests.fetch_add(1, Ordering::Relaxed);
        if earlier == 0 {
            self.wake();
        }
        if earlier.is_multiple_of(SAMPLE_PERIOD) {
            let mut samples = lock(&self.samples);
            let key = Bytes::copy_from_slice(key);
            match samples.get_mut((earlier / SAMPLE_PERIOD) as usize % SAMPLES_MAX) {
                Some(sample) => *sample = key,
                None => samples.push(key),
            }
        }
    }

    pub(super) fn wake(&self) {
        self.activity.notify_one();
    }

    /// Completes if there was a request or an entry since the last call.
    pub(super) async fn activity(&self) {
        self.activity.notified().await;
    }

    /// The requests since the last call.
    pub(super) fn take_count(&self) -> u64 {
        self.requests.swap(0, Ordering::Relaxed)
    }

    /// A key with at least a quarter of the requests before it, and half from it on.
    pub(super) fn middle_key(&self) -> Option<Bytes> {
        let mut samples = std::mem::take(&mut *lock(&self.samples));
        samples.sort_unstable();
        let middle = samples.get(samples.len() / 2)?;
        (samples.partition_point(|key| key < middle) > samples.len() / 4).then(|| middle.clone())
    }
}
