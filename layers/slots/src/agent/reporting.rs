//! A server's sign of life, which the leader answers with a lease.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::Agent;
use crate::wire::request::Order;
use crate::wire::{Claim, Progress, Report, Server};
use crate::{MapError, lock};

const REPORTS_PER_LEASE: u32 = 4;
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(1);
/// Until a server has a lease, or while its parameters may have changed.
const PERIOD_WITHOUT_LEASE: Duration = Duration::from_millis(200);

impl Agent {
    /// Tells the others of changed parameters.
    pub fn announce(&self) {
        // A later leader waits only for the lease that it finds in the map.
        self.gate.shorten_lease(self.now() + self.profile().lease() / 2);
        self.wants_report.notify_one();
    }

    pub(super) async fn report_for_ever(&self) {
        loop {
            let began = Instant::now();
            let outcome = self.report().await;
            let next = match &outcome {
                Ok(()) if self.gate.has_lease(self.now()) => {
                    began + self.profile().lease() / REPORTS_PER_LEASE
                }
                Ok(()) => began + PERIOD_WITHOUT_LEASE,
                Err(MapError::Refused(_)) => Instant::now() + PAUSE_AFTER_REFUSAL,
                Err(MapError::Unavailable) => Instant::now() + RETRY_PAUSE,
            };
            self.note_outcome(outcome);
            _ = timeout_at(next, self.wants_report.notified()).await;
        }
    }

    fn note_outcome(&self, outcome: Result<(), MapError>) {
        let refusal = match outcome {
            Ok(()) => None,
            Err(MapError::Refused(why)) => Some(why),
            Err(MapError::Unavailable) => return,
        };
        let before = std::mem::replace(&mut lock(&self.state).refusal, refusal.clone());
        if let Some(why) = refusal.filter(|why| before.as_ref() != Some(why)) {
            tracing::error!(why, "the cluster does not take this server");
        }
    }

    /// How far this server's copy has come.
    pub(super) async fn progress(&self) -> Progress {
        let progress = self.data.progress().await;
        Progress { run_id: self.run_id, is_intact: self.data.is_intact(), ..progress }
    }

    async fn report(&self) -> Result<(), MapError> {
        let failed = |error: ferrokit_engine::Error| MapError::Refused(error.to_string());
        let predecessor = self.check_identity().await.map_err(failed)?;
        let view = self.gate.view();
        let is_unchecked = view.shard().is_some_and(|shard| shard.unchecked.contains(&view.node));
        let is_compared = is_unchecked || !lock(&self.state).is_admitted;
        let progress = if is_compared { Some(self.progress().await) } else { None };
        let server = Server { keeps_keys: !self.kept().slots().is_empty(), ..self.own_server() };
        let profile = server.profile().clone();
        let report = Report {
            server: Some(server),
            oldest_protocol: *self.config.protocols.start(),
            is_intact: self.data.is_intact(),
            is_blank: self.data.is_blank(),
            claim: self.claim_of_newcomer().await.map_err(failed)?,
            progress,
            predecessor,
            proposal: lock(&self.state).proposal.clone(),
        };
        let sent = self.now();
        let lease = self.ask_leader(Order::Report(report)).await?;
        let needs_admission = {
            let state = lock(&self.state);
            !state.is_admitted && !state.is_suspended
        };
        if needs_admission {
            self.change(|state| state.is_admitted = true);
        }
        // The timeout may have become shorter meanwhile.
        if !lease.is_zero() && self.profile().timeout() >= profile.timeout() {
            self.gate.set_lease(self.now(), sent + lease, sent + profile.timeout());
        }
        if needs_admission && lock(&self.record).origin.is_some() {
            self.change_record(|record| record.origin = None).await.map_err(failed)?;
        }
        Ok(())
    }

    /// `None` once this server has had a place in the map.
    async fn claim_of_newcomer(&self) -> ferrokit_engine::Result<Option<Claim>> {
        let view = self.gate.view();
        if view.map.epoch > 0 && view.server().is_some()
            || view.map.forgotten.contains_key(&view.node)
        {
            return Ok(None);
        }
        let slot_bounds = self.claimed_slots().await?.bounds();
        let clone_of = lock(&self.record).origin.clone().unwrap_or_default().name;
        Ok(Some(Claim { slot_bounds, clone_of, has_keys: self.data.has_keys().await? }))
    }
}
