//! Notices a device that hangs. Such a node still answers, so without this it would keep its
//! leaderships.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::Durability;
use tokio::time::{Instant, sleep, timeout};

use super::groups::Groups;
use crate::planted::{self, Fault};

/// A sync that takes so many election times counts as hanging.
const HANG_ELECTIONS: u32 = 2;

impl Groups {
    /// How long a sync of the log has been pending, if that is too long.
    pub fn hang_time(&self) -> Option<Duration> {
        self.pulse.hangs_since.borrow().map(|since| since.elapsed())
    }

    /// It waits for what the replicas have written, and writes nothing itself.
    pub(super) async fn watch_device(self: Arc<Self>) {
        let election_time = self.peers.election_time;
        while !planted::is(Fault::HungLeaderStays) {
            sleep(election_time / 2).await;
            let began = Instant::now();
            let mut sync = pin!(self.log.files.sync(Durability::Synced));
            if timeout(HANG_ELECTIONS * election_time, &mut sync).await.is_ok() {
                self.note_hang(None);
                continue;
            }
            self.note_hang(Some(began));
            _ = sync.await;
        }
    }

    fn note_hang(&self, since: Option<Instant>) {
        let before = *self.pulse.hangs_since.borrow();
        match (before, since) {
            (None, Some(_)) => tracing::warn!("the device hangs; the leaders here hand over"),
            (Some(_), None) => tracing::info!("the device works again"),
            _ => return,
        }
        self.pulse.hangs_since.send_replace(since);
    }
}
