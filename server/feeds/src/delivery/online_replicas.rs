//! [`OnlineReplicas`]: keeps a failover from taking back entries that have left the server.

use std::time::Duration;

use ferrokit_redis::streams::StreamId;
use ferrokit_redis::{Result, Tally};
use ferrokit_server_replication::state::deliveries;
use ferrokit_server_replication::state::stream::changes_of;
use tokio::time::timeout;

use super::assignment::{Assignment, REPLICAS_TIME_MAX};
use super::step::Step;

/// For so long a replica that lags is not awaited again. The source could overflow otherwise.
const IMPATIENT_TIME: Duration = Duration::from_secs(60);

/// What a courier knows of the replicas, if its pipeline names no number of them.
#[derive(Default)]
pub(super) struct OnlineReplicas {
    /// They have the source up to this id, which lies behind the last batch. So a backlog waits once,
    /// and not for each batch.
    have_up_to: Option<StreamId>,
    /// When the last wait was given up, on the monotonic clock.
    given_up_at: Option<Duration>,
}

impl OnlineReplicas {
    pub(super) async fn await_having(
        &mut self,
        assignment: &Assignment,
        step: &Step,
    ) -> Result<()> {
        let Assignment { services, definition, .. } = assignment;
        // A cluster may promote a replica that is not connected now.
        let has_replicas =
            services.router.is_some() || services.state.replication.replicas.count() > 0;
        if definition.replicas > 0 || !has_replicas || self.is_impatient(assignment) {
            return Ok(());
        }
        let last = step.originals.last().map(|entry| entry.id);
        // A new source may repeat ids, and a whole value is newer than its entry.
        let may_be_newer = step.from.is_none() || definition.sends_whole_values;
        if may_be_newer || self.have_up_to.is_none() || self.have_up_to < last {
            self.await_source(assignment).await?;
        }
        self.have_up_to.take_if(|end| Some(*end) <= last);
        Ok(())
    }

    /// Comes before a sink gets entries. If no replica has them, the store remembers that.
    pub(super) async fn note_delivery(&self, assignment: &Assignment) {
        let Assignment { services, definition, .. } = assignment;
        let is_awaited =
            services.state.replication.replicas.has_online() && !self.is_impatient(assignment);
        if definition.replicas > 0 || is_awaited {
            return;
        }
        // A backlog must drain on a full device too.
        if let Err(error) = deliveries::note_unconfirmed(services.store()).await {
            tracing::debug!(%error, "a delivery without replicas is not recorded");
        }
    }

    fn is_impatient(&self, assignment: &Assignment) -> bool {
        self.given_up_at.is_some_and(|at| assignment.services.monotonic() < at + IMPATIENT_TIME)
    }

    async fn await_source(&mut self, assignment: &Assignment) -> Result<()> {
        let Assignment { services, definition, source, .. } = assignment;
        let mut tally = Tally::default();
        let end = assignment.db(&mut tally).stream_backlog_after(source, StreamId::MAX).await?;
        let offset = changes_of(services.store()).map_or(0, |changes| changes.position().0);
        let secured = services.state.replication.replicas.secured(offset);
        let is_secured = timeout(REPLICAS_TIME_MAX, secured).await.is_ok();
        self.have_up_to = is_secured.then_some(end.position);
        if !is_secured {
            let pipeline = &definition.name;
            tracing::warn!(%pipeline, "a replica lags: a failover to it may lose what is delivered");
            self.given_up_at = Some(services.monotonic());
        }
        Ok(())
    }
}
