//! The leader as the steward of its range: it reports to the controller, moves the replicas to where
//! that wants them, and decides when to split and merge. It does one of these at a time, and sleeps
//! while the range is idle.

use std::convert::Infallible;
use std::time::Duration;

use ferrokit_cluster::wire::encode;
use ferrokit_cluster::{METADATA, NodeId, Placing};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep, sleep_until};

use super::controller::record_at;
use super::leader::{Job, Leader};
use super::reshape::Boundary;
use super::wire::{ControllerRequest, Outcome, RangeRecord};

const PERIOD: Duration = Duration::from_secs(1);
const PLACING_PERIOD: Duration = Duration::from_millis(50);
/// A range splits if its load has been too high for so many periods.
const HOT_PERIODS: u32 = 10;
/// A range merges if it has this fraction of the size and the load at which it would split.
const SMALL_FRACTION: u64 = 4;
/// The pause after a merge has failed, and between two moves of the leader for balance.
const BACKOFF: Duration = Duration::from_secs(10);

/// What the steward remembers.
struct Notes {
    period_start: Instant,
    hot_periods: u32,
    is_idle: bool,
    /// Since then the load has been low.
    quiet_since: Instant,
    next_merge: Instant,
    next_hand_over: Instant,
}

impl Leader {
    pub(super) async fn shape(&self, mut orders: UnboundedReceiver<Job>) -> Outcome<Infallible> {
        let mut draining = self.context.cluster.draining();
        let now = Instant::now();
        let mut notes = Notes {
            period_start: now,
            hot_periods: 0,
            is_idle: false,
            quiet_since: now,
            next_merge: now,
            next_hand_over: now + self.context.jitter(PERIOD),
        };
        loop {
            self.note_load(&mut notes);
            let pause = self.take_step(&mut notes).await?;
            let pause = pause.or((!notes.is_idle).then_some(PERIOD));
            let quiet_enough = notes.quiet_since + self.context.config.merge_delay;
            tokio::select! {
                biased;
                Some(order) = orders.recv() => self.obey(order).await?,
                () = self.has_new_record.notified() => {}
                _ = draining.changed() => {}
                () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
                () = sleep_until(quiet_enough), if Instant::now() < quiet_enough => {}
                () = self.load.activity(), if notes.is_idle => {
                    notes.is_idle = false;
                    notes.period_start = Instant::now();
                }
            }
        }
    }

    fn note_load(&self, notes: &mut Notes) {
        let elapsed = notes.period_start.elapsed();
        if elapsed < PERIOD {
            return;
        }
        let requests = self.load.take_count();
        let rate = requests * 1000 / elapsed.as_millis() as u64;
        let rate_max = self.context.config.range_load;
        notes.period_start = Instant::now();
        notes.is_idle = requests == 0;
        notes.hot_periods = if rate > rate_max { notes.hot_periods + 1 } else { 0 };
        if rate > rate_max / SMALL_FRACTION {
            notes.quiet_since = Instant::now();
        }
    }

    /// Returns the pause before the next step, if there is more to do.
    async fn take_step(&self, notes: &mut Notes) -> Outcome<Option<Duration>> {
        let members = self.leadership.members();
        if *self.context.cluster.draining().borrow() {
            self.hand_over_to_any(&members.nodes()).await;
        }
        self.hand_over_to_any(&self.better_leaders()).await;
        // An entry that cannot commit would end the leader, and with it the reads.
        if !self.room().takes_entries() {
            return Ok(Some(PERIOD));
        }
        let state = self.state();
        if state.absorbing.is_some() {
            self.abandon_merge().await?;
            return Ok(Some(PLACING_PERIOD));
        }
        // A learner without room would keep the range from being measured and split for ever.
        if self.is_unmeasured(notes) && members.learners.iter().any(|it| !self.has_room_on(it.node))
        {
            let voters: Vec<_> = members.voting().map(|voter| voter.node).collect();
            _ = self.leadership.place(&voters).await;
            return Ok(Some(PLACING_PERIOD));
        }
        let is_free = members.is_settled() && state.frozen_for.is_none();
        if is_free && self.split_if_due(notes).await? {
            return Ok(Some(Duration::ZERO));
        }
        let Some(record) = self.report(notes).await else { return Ok(Some(PERIOD)) };
        if state.frozen_for.is_some() || record.target.is_empty() {
            return Ok(None);
        }
        match self.leadership.place(&record.target).await {
            Ok(Placing::Done) => {}
            Ok(Placing::UnderWay) => return Ok(Some(PLACING_PERIOD)),
            Ok(Placing::HandOver(successor)) => self.hand_over_to_any(&[successor]).await,
            Err(_) => return Ok(Some(PERIOD)),
        }
        if record.absorbs != 0 && Instant::now() >= notes.next_merge {
            if self.merge(record.absorbs).await? == Some(false) {
                notes.next_merge = Instant::now() + BACKOFF;
            }
            return Ok(Some(PERIOD / 4));
        }
        let is_in_place = record.target[0] == self.context.cluster.id();
        if !is_in_place
            && Instant::now() >= notes.next_hand_over
            && self.has_room_on(record.target[0])
        {
            self.hand_over_to_any(&record.target[..1]).await;
            notes.next_hand_over = Instant::now() + PERIOD;
        }
        Ok((!is_in_place || record.absorbs != 0).then_some(PERIOD))
    }

    /// Between two batches, so that no commit is left in doubt.
    async fn hand_over_to_any(&self, nodes: &[NodeId]) {
        let can_succeed = |node: &&NodeId| {
            **node != self.context.cluster.id() && self.leadership.can_succeed(**node)
        };
        if let Some(successor) = nodes.iter().find(can_succeed) {
            let _between_batches = self.turn.lock().await;
            self.leadership.hand_over(*successor).await;
        }
    }

    /// Measuring reads the range, so it waits for writes of a like size.
    fn is_unmeasured(&self, notes: &Notes) -> bool {
        let state = self.state();
        state.churn >= self.context.config.range_bytes / SMALL_FRACTION
            || notes.is_idle && state.churn > state.bytes / 8
    }

    async fn split_if_due(&self, notes: &mut Notes) -> Outcome<bool> {
        let bytes_max = self.context.config.range_bytes;
        let state = self.state();
        // A full follower judges by the size whether an image would free space.
        let is_size_awaited = state.churn > state.bytes / 8
            && self.leadership.members().voting().any(|voter| !self.has_room_on(voter.node));
        if self.is_unmeasured(notes) || is_size_awaited {
            return self.measure_and_split(bytes_max).await;
        }
        if notes.hot_periods < HOT_PERIODS {
            return Ok(false);
        }
        notes.hot_periods = 0;
        match self
            .load
            .middle_key()
            .filter(|key| state.span().contains(key) && *key != state.span().start)
        {
            Some(key) => self.split(key, Boundary::Free).await,
            None => Ok(false),
        }
    }

    /// Returns the range's record if that is up to date, and otherwise sends a new one.
    async fn report(&self, notes: &Notes) -> Option<RangeRecord> {
        let config = &self.context.config;
        let state = self.state();
        let known = record_at(&self.context.catalog(), &state.span().start).unwrap_or_default();
        let is_quiet = notes.quiet_since.elapsed() >= config.merge_delay;
        let record = RangeRecord {
            id: state.id,
            generation: state.generation,
            term: self.leadership.term(),
            leader: self.context.cluster.id(),
            nodes: self.leadership.members().nodes(),
            is_pinned: state.is_pinned,
            // A new leader does not know the load yet, and must not undo the moves for a merge.
            is_small: state.bytes < config.range_bytes / SMALL_FRACTION
                && state.churn < config.range_bytes / SMALL_FRACTION
                && (is_quiet || known.is_small && known.id == state.id && notes.hot_periods == 0),
            span: state.span,
            ..known.clone()
        };
        if record == known {
            return Some(known);
        }
        let cluster = &self.context.cluster;
        let mut draining = cluster.draining();
        // A hand-over must not wait for a controller that is changing its own leader.
        tokio::select! {
            _ = cluster.ask(METADATA, encode(&ControllerRequest { report: Some(record) })) => {}
            _ = draining.changed() => {}
        }
        None
    }
}
