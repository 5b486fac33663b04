//! [`Meter`]: counts the bytes that arrive on a connection. On a slow link they are the only sign of
//! life until a large message is whole.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio_util::io::InspectReader;

use super::Socket;

/// The slowest link on which large messages get through: 2 Mbit/s.
const NANOS_PER_BYTE_MAX: u64 = 4000;
const STEP_BYTES: usize = 16 << 10;

#[derive(Default)]
pub(super) struct Meter {
    bytes: AtomicUsize,
    has_stepped: Notify,
}

/// What a time limit allows for so many bytes.
pub(crate) const fn transfer_time(bytes: usize) -> Duration {
    Duration::from_nanos(NANOS_PER_BYTE_MAX.saturating_mul(bytes as u64))
}

impl Meter {
    pub(super) fn attach(self: Arc<Self>, socket: Box<dyn Socket>) -> impl Socket {
        InspectReader::new(socket, move |bytes| self.count(bytes.len()))
    }

    /// The count wraps around.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Completes each time that some kilobytes have arrived.
    pub(super) async fn step(&self) {
        self.has_stepped.notified().await;
    }

    fn count(&self, bytes: usize) {
        let before = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if before % STEP_BYTES + bytes >= STEP_BYTES {
            self.has_stepped.notify_one();
        }
    }
}
