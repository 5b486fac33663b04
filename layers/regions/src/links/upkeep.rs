//! The jobs that settle shadows, trim the log, and keep the record current.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::primary::State;
use super::sessions::Session;
use super::{PeerState, Primary};
use crate::log::Retention;
use crate::state::{About, Acknowledged, Record};
use crate::{Result, shadows};

const SETTLE_INTERVAL: Duration = Duration::from_millis(20);
const TRIM_INTERVAL: Duration = Duration::from_millis(4);
const QUIET_TRIM_INTERVAL: Duration = Duration::from_millis(100);
/// After this long without commits, the log's ring is emptied.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// The log keeps at most so much while the engine is full.
const SCARCE_LOG_BYTES: u64 = 256 << 10;
const RECORD_INTERVAL: Duration = Duration::from_millis(250);
const PAUSED_INTERVAL: Duration = Duration::from_millis(100);

impl Primary {
    pub(super) async fn keep_settling(&self) -> Result<()> {
        let mut counted = None;
        let mut swept_in = None;
        let mut meter = shadows::Meter::of(&self.store);
        loop {
            self.rest_while_paused().await;
            self.local.set_detached(self.site.is_detached());
            let has_more = self.settle_step().await?;
            let entries = shadows::entry_count(&self.store).await?;
            let is_at_rest = !has_more && self.local.epoch() >= self.state().wanted;
            if counted.replace((entries, is_at_rest)) != Some((entries, is_at_rest)) {
                // The estimate of an engine need not reach 0.
                let is_empty = is_at_rest && entries > 0 && shadows::is_empty(&self.store).await?;
                let left = if is_empty { 0 } else { entries };
                self.state().shadow_entries = left;
                meter.update(&self.store, &self.keys.budget, left).await?;
                // No queue has what is left at rest. One sweep will do: it may be another shard's.
                let epoch = Some(self.local.epoch());
                if is_at_rest && entries > 0 && !is_empty && swept_in != epoch {
                    swept_in = epoch;
                    self.keys.request_sweep();
                }
            }
            if has_more {
                tokio::task::yield_now().await;
            } else {
                sleep(SETTLE_INTERVAL).await;
            }
        }
    }

    pub(super) async fn keep_trimming(&self) -> Result<()> {
        let mut last_commit = self.now();
        loop {
            self.rest_while_paused().await;
            let end = self.log.next();
            self.trim(self.now() > last_commit + QUIET_TIME).await?;
            if timeout(QUIET_TRIM_INTERVAL, self.log.wait_for(end)).await.is_ok() {
                last_commit = self.now();
                sleep(TRIM_INTERVAL).await;
            }
        }
    }

    pub(super) async fn keep_recording(&self) -> Result<()> {
        let mut announced = None;
        let mut recorded_end = self.log.next();
        loop {
            self.rest_while_paused().await;
            // Shards can see their region differently, so each speaks only when its view changes.
            let view = (self.state().term, self.site.servers().addresses());
            let end = self.log.next();
            self.recover_early_expiries().await?;
            self.update(&|record| {
                let mut state = self.state();
                if announced.as_ref() != Some(&view) && !state.slots.is_empty() {
                    self.announce(record, &view.1);
                }
                if end != recorded_end || state.seen != Default::default() {
                    record.time = self.local.tick();
                }
                record.acknowledged.clone_from(&state.acknowledged);
                record.merging.retain(|name| state.awaits_merge_of(name));
                state.forget_mended_errors();
                Ok(())
            })
            .await?;
            announced = Some(view);
            recorded_end = end;
            sleep(RECORD_INTERVAL).await;
        }
    }

    /// Each job that runs by the clock calls this before a step.
    pub(super) async fn rest_while_paused(&self) {
        while self.site.pauses_jobs() {
            sleep(PAUSED_INTERVAL).await;
        }
    }

    /// Drops all commits that have begun.
    pub(super) async fn drop_log(&self) -> Result<()> {
        let end = self.log.next();
        while self.log.first() < end {
            self.log.wait_for(self.log.first()).await;
            let _gate = self.gate.read().await;
            self.log.maintain(&self.store, end, u64::MAX).await?;
        }
        Ok(())
    }

    /// Brings what each region has acknowledged up to date.
    pub(super) fn refresh_acknowledged(&self, state: &mut State) {
        for (name, known) in &mut state.acknowledged {
            let confirmed = state.sessions.confirmed_by(name);
            if let Some(position) = confirmed.filter(|position| *position > known.position) {
                *known = Acknowledged { position, pending_since_ms: None };
            }
            if known.pending_since_ms.is_none() && known.position < self.log.next() {
                let since = self.log.time_of(known.position).unwrap_or_else(|| self.store.now());
                known.pending_since_ms = Some(since.0);
            }
        }
    }

    async fn recover_early_expiries(&self) -> Result<()> {
        let slowest = self.state().sessions.slowest_clock();
        self.local.set_slowest_clock(slowest);
        if !self.local.take_early_expiry() && !self.record().has_expired_early {
            return Ok(());
        }
        let clocks_agree = slowest.is_some() && !self.local.is_expired_early(self.store.now());
        let edit = |record: &mut Record| {
            record.has_expired_early = record.has_peers();
            if clocks_agree && record.has_peers() && record.stale.is_none() {
                record.has_expired_early = false;
                record.outdate();
            }
            Ok(())
        };
        self.update(&edit).await.inspect_err(|_| self.local.note_early_expiry())
    }

    /// Returns whether more is due.
    async fn settle_step(&self) -> Result<bool> {
        let (term, slots) = self.refresh_slots();
        if !self.state().is_live() {
            return Ok(false);
        }
        let Some(_step) = self.step(term).await? else { return Ok(true) };
        let has_more = self.keys.settle_step(&self.store, &|_, key| self.is_in(&slots, key)).await;
        // Slots that have arrived meanwhile may have lost their sweep to the old filter.
        if self.refresh_slots().0 != term {
            self.keys.request_sweep();
        }
        has_more
    }

    async fn trim(&self, is_quiet: bool) -> Result<()> {
        let _gate = self.gate.read().await;
        let mut retention = {
            let mut state = self.state();
            self.refresh_acknowledged(&mut state);
            state.sessions.drop_merges_before(self.log.first());
            let record = &state.record;
            let awaited = state.acknowledged.iter().filter(|(name, _)| record.must_await(name));
            let lowest = awaited.map(|(_, known)| known.position).min();
            let links = state.sessions.iter().filter_map(Session::link);
            let unsent = links.map(|link| link.unsent.load(Relaxed)).min().unwrap_or(u64::MAX);
            let needed = lowest.filter(|_| record.stale.is_none()).unwrap_or(self.log.next());
            Retention {
                acknowledged: needed.min(unsent),
                unsent,
                bytes_max: state.tuning.log_bytes_max,
            }
        };
        if self.store.backlogs().lack_space() {
            // A merge replaces what is dropped, and the clients need the space.
            retention.bytes_max = retention.bytes_max.min(SCARCE_LOG_BYTES);
        }
        self.log.retain(&self.store, retention).await?;
        if is_quiet {
            self.log.empty_ring(&self.store).await?;
        }
        Ok(())
    }

    fn announce(&self, record: &mut Record, addresses: &[String]) {
        let Some(member) = record.mesh.members.get_mut(&record.name) else { return };
        // The wall clock lets a restored store outbid what it has forgotten.
        let version = member.about.version.saturating_add(1).max(self.store.now().0);
        member.about =
            About { version, scope: record.scope.clone(), addresses: addresses.to_vec() };
    }
}

impl State {
    fn awaits_merge_of(&self, name: &str) -> bool {
        self.record.has_peer(name)
            && self.record.must_await(name)
            && !self.sessions.cover(name, &|it| it.is_up() && it.is_whole)
    }

    fn forget_mended_errors(&mut self) {
        let record = std::sync::Arc::clone(&self.record);
        for (name, _) in record.peers() {
            if self.state_of(name) == PeerState::Online
                && let Some(contact) = self.contacts.get_mut(name)
            {
                contact.error.clear();
            }
        }
    }
}
