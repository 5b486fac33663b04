//! When the server runs the relay of the feeds: in a job, and before a client reads a feed.

use std::sync::Arc;

use ferrokit_module::{Categories, Flags};

use super::context::{Context, Origin};
use super::services::Services;
use crate::system::pool::{Lane, Task};

impl Services {
    /// Starts the relay of this tenant.
    pub fn start_relay(self: &Arc<Self>) -> ferrokit_engine::Result<Task> {
        let services = Arc::clone(self);
        self.pool.spawn(Lane::UPKEEP, async move |stop| {
            let may_write = || services.may_relay();
            let report = |refusal: &_| tracing::error!(%refusal, "the feeds get no entries");
            stop.cancels(services.store().run_feeds(&may_write, &report)).await;
        })
    }

    /// During a pause the data must stand still, so that a replica can catch up and take over. The
    /// relay goes on at `maxmemory`, because it frees the records.
    fn may_relay(&self) -> bool {
        let pause = &self.clients.pause;
        !pause.may_be_on() || pause.check(self.monotonic()).is_none()
    }
}

/// Whether a command may read a feed, and holds no key.
#[inline]
pub(super) fn may_read_feed(cx: &Context<'_>) -> bool {
    cx.entry.categories.contains(Categories::STREAM)
        && cx.db.store().is_recording()
        && cx.entry.flags.intersects(Flags::READONLY | Flags::BLOCKING)
        && matches!(cx.origin, Origin::Client)
}

/// Has the feeds of a command show every write that was acknowledged before it.
pub(super) async fn catch_up(cx: &Context<'_>) {
    let store = cx.db.store();
    let reads_feed = cx.entry.keys_of(cx.args).any(|key| store.is_feed(cx.db.keyspace(), key));
    if reads_feed && cx.services.may_relay() {
        // What the feed has can be read all the same. The job reports the failure.
        _ = store.relay_changes().await;
    }
}
