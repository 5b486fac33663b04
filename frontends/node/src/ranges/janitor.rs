//! What a leader cleans up: old versions, locks whose proxy has gone, and decisions that all parts know.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::data::DECISIONS;
use super::draft::Draft;
use super::leader::Leader;
use super::span::key_in;
use super::wire::{Change, Decision, Outcome, Part};
use crate::lock;

const PERIOD: Duration = Duration::from_millis(200);
/// An inquiry or a resolution that has not ended by then is repeated.
const REPETITION_TIME: Duration = Duration::from_secs(2);

impl Leader {
    pub(super) async fn clean_up(self: &Arc<Self>) -> Outcome<Infallible> {
        let mut inquiries = BTreeMap::new();
        loop {
            sleep(PERIOD.min(self.context.transaction_age)).await;
            self.recover_overdue_locks(&mut inquiries);
            // Between two batches, all decisions are committed.
            let between_batches = self.turn.lock().await;
            self.repeat_overdue_decisions();
            let old_slices = lock(&self.view).window.slide();
            drop(between_batches);
            drop(old_slices);
            if lock(&self.decisions).values().any(|decided| decided.is_resolved)
                && self.state().frozen_for.is_none()
            {
                let turn = self.take_turn().await;
                let mut draft = Draft::new(self.state());
                self.forget_resolved(&mut draft);
                if !draft.changes.is_empty() {
                    turn.commit(draft).await?;
                }
            }
            if self.is_tidy() {
                self.has_written.notified().await;
            }
        }
    }

    /// Resolves the parts of a committed attempt, in the background.
    pub(super) fn tell_parts(self: &Arc<Self>, decision: Decision) {
        let context = Arc::clone(&self.context);
        let leader = Arc::downgrade(self);
        tokio::spawn(async move {
            if context
                .resolve(&decision.attempt, decision.timestamp, &decision.prepared)
                .await
                .is_ok()
                && let Some(leader) = leader.upgrade()
                && let Some(decided) = lock(&leader.decisions).get_mut(&decision.attempt)
            {
                decided.is_resolved = true;
            }
        });
    }

    /// No lock is left that could ask for these decisions.
    pub(super) fn forget_resolved(&self, draft: &mut Draft) {
        lock(&self.decisions).retain(|attempt, decided| {
            draft
                .changes
                .extend(decided.is_resolved.then(|| Change::removal(key_in(DECISIONS, attempt))));
            !decided.is_resolved
        });
    }

    fn repeat_overdue_decisions(self: &Arc<Self>) {
        for decided in lock(&self.decisions).values_mut() {
            if !decided.is_resolved && decided.told.elapsed() >= REPETITION_TIME {
                decided.told = Instant::now();
                self.tell_parts(decided.decision.clone());
            }
        }
    }

    fn is_tidy(&self) -> bool {
        let view = lock(&self.view);
        view.window.is_empty()
            && view.locks.all().next().is_none()
            && lock(&self.decisions).is_empty()
    }

    fn recover_overdue_locks(&self, inquiries: &mut BTreeMap<Bytes, Instant>) {
        inquiries.retain(|_, began| began.elapsed() < REPETITION_TIME);
        for held in lock(&self.view).locks.all() {
            let patience = Duration::from_millis(
                held.part.attempt.as_ref().map_or(0, |it| it.patience_ms).into(),
            );
            if held.since.elapsed() < patience || inquiries.contains_key(&held.part.lock_key()) {
                continue;
            }
            inquiries.insert(held.part.lock_key(), Instant::now());
            let part = Part { attempt: held.part.attempt.clone(), ..held.part.head() };
            let span = held.part.span().clone();
            let context = Arc::clone(&self.context);
            tokio::spawn(async move { context.finish(&part, &[span]).await });
        }
    }
}
