//! The leader's decisions. It closes a batch, then gets its timestamps, decides each request in turn,
//! and answers all when the entry is applied. So even a refusal rests on committed state.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::Sequence;
use ferrokit_proto::TransactionId;
use ferrokit_proto::v1::Reason;
use prost::Message;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep, timeout};

use super::data::{ANCHOR_BYTES, record_key};
use super::draft::Draft;
use super::leader::{Decided, Job, Leader};
use super::room::Room;
use super::versions::Versions;
use super::wire::failure::Kind;
use super::wire::request::Call;
use super::wire::{Change, Decision, Failure, Outcome, Part, Response};
use crate::lock;
use crate::store::Record;

const BATCH_JOBS_MAX: usize = 4096;
/// A batch ends with the request that reaches this size.
const BATCH_BYTES: usize = 2 << 20;
/// How long a request waits here for locks. Then its proxy tries again.
const PARKING_TIME: Duration = Duration::from_secs(1);
/// A batch with fewer requests shows that the range is not busy, and one with more is large enough.
const LINGERING_JOBS: Range<usize> = 16..256;
const LINGER_TIME: Duration = Duration::from_millis(1);

/// `None` waits for a lock.
type Verdict = Outcome<Option<u64>>;

/// The requests that are not decided yet.
#[derive(Default)]
struct Backlog {
    ready: VecDeque<Job>,
    parked: Vec<Job>,
}

/// What the decisions of one batch share.
struct Batch {
    draft: Draft,
    number: u64,
    next_timestamp: u64,
    bytes: usize,
    room: Room,
    decisions: Vec<Decision>,
}

impl Leader {
    pub(super) async fn decide_batches(
        self: &Arc<Self>,
        mut jobs: UnboundedReceiver<Job>,
    ) -> Outcome<Infallible> {
        let mut backlog = Backlog::default();
        loop {
            if backlog.ready.is_empty() {
                tokio::select! {
                    biased;
                    job = jobs.recv() => backlog.ready.extend(job),
                    () = sleep(PARKING_TIME / 4), if !backlog.parked.is_empty() => {}
                }
            }
            for job in backlog.parked.extract_if(.., |job| job.arrived.elapsed() >= PARKING_TIME) {
                job.answer(Err(yielded()));
            }
            backlog.ready.extend(std::iter::from_fn(|| jobs.try_recv().ok()));
            if !backlog.ready.is_empty() {
                let count = backlog.ready.len();
                self.decide_batch(&mut backlog).await?;
                if backlog.ready.is_empty() && backlog.parked.is_empty() {
                    linger(&mut jobs, count, &mut backlog.ready).await;
                }
            }
        }
    }

    async fn decide_batch(self: &Arc<Self>, backlog: &mut Backlog) -> Outcome<()> {
        let turn = self.take_turn().await;
        let mut jobs: VecDeque<_> =
            backlog.ready.drain(..backlog.ready.len().min(BATCH_JOBS_MAX)).collect();
        let state = self.state();
        let commits =
            jobs.iter().filter(|job| matches!(job.request.call, Some(Call::Commit(_)))).count();
        let timestamps = async {
            if commits == 0 {
                Ok(0)
            } else {
                self.context.timestamps.take(commits as u64, state.last_timestamp).await
            }
        };
        // Dropping the jobs tells their callers that nothing was done.
        let (Ok(next_timestamp), Ok(())) = tokio::join!(timestamps, self.leadership.wake()) else {
            return Ok(());
        };
        let floor = state.last_timestamp;
        let records = self.context.retention.is_on().then(Vec::new);
        let draft = Draft { records, ..Draft::new(state) };
        let room = self.room();
        let mut batch = Batch {
            draft,
            number: turn.batch,
            next_timestamp,
            bytes: 0,
            room,
            decisions: Vec::new(),
        };
        let mut decided = Vec::new();
        while batch.bytes + batch.draft.versions.bytes < BATCH_BYTES
            && let Some(mut job) = jobs.pop_front()
        {
            match self.decide(&mut batch, &job).await.transpose() {
                None => backlog.parked.push(job),
                Some(Err(failure)) if failure.kind() != Kind::Refused => job.answer(Err(failure)),
                // This refusal is not final, so it needs no entry, for which there may be no room.
                Some(Err(failure)) if failure.is_full_store => job.answer(Err(failure)),
                Some(outcome) => {
                    job.is_proposed = true;
                    decided.push((job, outcome));
                }
            }
        }
        jobs.into_iter().rev().for_each(|job| backlog.ready.push_front(job));
        if decided.is_empty() {
            return Ok(());
        }
        if !batch.draft.resolved.is_empty() {
            backlog.parked.drain(..).rev().for_each(|job| backlog.ready.push_front(job));
        }
        self.forget_resolved(&mut batch.draft);
        self.file_records(&mut batch.draft, floor);
        let range = Some(Box::new(batch.draft.state.clone()));
        turn.commit(batch.draft).await?;
        for (job, outcome) in decided {
            let range = range
                .as_ref()
                .filter(|_| matches!(job.request.call, Some(Call::Resolve(_))))
                .cloned();
            job.answer(outcome.map(|timestamp| Response { range, ..Response::at(timestamp) }));
        }
        batch.decisions.into_iter().for_each(|decision| self.tell_parts(decision));
        Ok(())
    }

    async fn decide(&self, batch: &mut Batch, job: &Job) -> Verdict {
        let state = &batch.draft.state;
        let has_keys = match &job.request.call {
            Some(Call::Commit(part) | Call::Prepare(part)) => state.span().covers(part.span()),
            _ => state.span().contains(&job.request.key),
        };
        state.check(has_keys)?;
        self.load.note(&job.request.key);
        match &job.request.call {
            Some(Call::Commit(part)) => self.commit(batch, part).await,
            Some(Call::Prepare(part)) => self.prepare(batch, part).await,
            Some(Call::Resolve(decision)) => self.resolve(batch, decision).await.map(|()| Some(0)),
            Some(Call::Inquire(part)) => Ok(Some(self.inquire(batch, part))),
            Some(Call::LookUp(part)) => Ok(Some(self.look_up(batch, part).await?.unwrap_or(0))),
            _ => Err(Failure::no_leader()),
        }
    }

    /// Commits a transaction of this range alone, or decides one whose other parts are prepared.
    async fn commit(&self, batch: &mut Batch, part: &Part) -> Verdict {
        let timestamp = batch.next_timestamp;
        batch.next_timestamp += 1;
        if let Some(earlier) = self.look_up(batch, part).await? {
            return match part.attempt {
                // This attempt has not committed, and its proxy must abort it.
                Some(_) => Err(committed_by_copy()),
                None => Ok(Some(earlier)),
            };
        }
        let is_fenced = part.attempt.is_some() && part.start <= batch.draft.state.fence;
        if is_fenced || !part.admits(timestamp) {
            return Err(yielded());
        }
        if !self.validate(batch, part)? {
            return Ok(None);
        }
        let store = &self.context.store;
        let effects =
            batch.draft.evaluate(&*store.engine, part, timestamp, Some(&store.limits)).await;
        batch.draft.add(part, store.report(effects)?, timestamp);
        if !part.id.is_empty() {
            let anchor = &part.anchor[..part.anchor.len().min(ANCHOR_BYTES)];
            let record =
                Record { timestamp: Sequence(timestamp), digest: Some(part.digest), anchor };
            batch
                .draft
                .changes
                .push(Change { key: record_key(&part.id), value: Some(record.encode().into()) });
            batch.draft.ids.insert(part.id.clone(), (timestamp, part.digest));
        }
        if let Some(attempt) = part.attempt.clone() {
            let anchor = part.anchor.clone();
            let decision =
                Decision { attempt: attempt.id, anchor, timestamp, prepared: attempt.prepared };
            batch.bytes += decision.encoded_len();
            batch.draft.changes.push(Change::decision(&decision));
            let decided =
                Decided { decision: decision.clone(), told: Instant::now(), is_resolved: false };
            lock(&self.decisions).insert(decision.attempt.clone(), decided);
            batch.decisions.push(decision);
        }
        Ok(Some(timestamp))
    }

    /// Promises that the part can commit at any later timestamp.
    async fn prepare(&self, batch: &mut Batch, part: &Part) -> Verdict {
        if !self.validate(batch, part)? {
            return Ok(None);
        }
        let store = &self.context.store;
        store.report(
            batch.draft.evaluate(&*store.engine, part, part.start, Some(&store.limits)).await,
        )?;
        lock(&self.view).locks.insert(part.clone(), batch.number);
        #[cfg(test)]
        if super::simulation::planted::is(super::simulation::planted::Fault::VolatilePrepare) {
            return Ok(Some(0));
        }
        batch.bytes += part.encoded_len();
        batch.draft.changes.push(Change::lock(part));
        batch.draft.is_growing |= !part.only_removes();
        Ok(Some(0))
    }

    /// The locks stay until the entry is applied, so nothing in this batch passes the writes.
    async fn resolve(&self, batch: &mut Batch, decision: &Decision) -> Outcome<()> {
        if batch.draft.resolved.contains(&decision.attempt) {
            return Ok(());
        }
        let store = &self.context.store;
        let locks = lock(&self.view).locks.of_attempt(&decision.attempt);
        let mut effects = Vec::new();
        for held in locks.iter().filter(|_| decision.timestamp != 0) {
            effects.push(store.report(
                batch.draft.evaluate(&*store.engine, &held.part, decision.timestamp, None).await,
            )?);
        }
        for (held, effects) in locks.iter().zip(effects) {
            batch.draft.add(&held.part, effects, decision.timestamp);
        }
        batch.draft.changes.extend(locks.iter().map(|held| Change::removal(held.part.lock_key())));
        batch.draft.resolved.extend((!locks.is_empty()).then(|| decision.attempt.clone()));
        Ok(())
    }

    /// The timestamp of an attempt, or 0 after making sure that it never gets one.
    fn inquire(&self, batch: &mut Batch, part: &Part) -> u64 {
        let timestamp =
            lock(&self.decisions).get(part.attempt_id()).map(|it| it.decision.timestamp);
        if timestamp.is_none() {
            batch.draft.state.fence = batch.draft.state.fence.max(part.start);
        }
        timestamp.unwrap_or(0)
    }

    async fn look_up(&self, batch: &Batch, part: &Part) -> Outcome<Option<u64>> {
        let Ok(id) = part.id[..].try_into().map(TransactionId) else { return Ok(None) };
        let earlier = match batch.draft.ids.get(&part.id) {
            Some(&(timestamp, digest)) => Some(
                Record { timestamp: Sequence(timestamp), digest: Some(digest), anchor: &[] }
                    .outcome(part.digest)?,
            ),
            None => self.context.store.outcome(id, part.digest).await?,
        };
        Ok(earlier.map(|timestamp| timestamp.0))
    }

    /// Whether the part can go on now. Locks come first: while a copy of the commit is prepared here,
    /// it may still commit, and no refusal would be final.
    fn validate(&self, batch: &Batch, part: &Part) -> Outcome<bool> {
        let view = lock(&self.view);
        if let Some(holder) = view.locks.lowest_rank_against(part) {
            return if part.rank().is_some_and(|own| holder < own) {
                Err(yielded())
            } else {
                Ok(false)
            };
        }
        if !part.read_keys.is_empty() || !part.read_spans.is_empty() {
            let after = part.read_timestamp;
            let has_changed = |versions: &Versions| {
                part.read_keys.iter().any(|key| versions.has_written_key(key, after))
                    || part
                        .read_spans
                        .iter()
                        .any(|span| versions.has_written_span(&span.within(part.span()), after))
            };
            if view.window.at(after)?.any(|slice| has_changed(&slice.versions))
                || has_changed(&batch.draft.versions)
            {
                return Err(Failure::refused(
                    Reason::Conflict,
                    "another commit has changed what the transaction read",
                ));
            }
        }
        self.check_room(&batch.room, batch.bytes + batch.draft.versions.bytes, part)?;
        Ok(true)
    }
}

/// After a batch of `answered` requests, waits briefly for as many new ones. Their callers would
/// otherwise just miss the next batch, and two halves of the callers would take turns for ever.
async fn linger<T>(queue: &mut UnboundedReceiver<T>, answered: usize, ready: &mut VecDeque<T>) {
    if !LINGERING_JOBS.contains(&answered) {
        return;
    }
    let expected = LINGERING_JOBS.end.min(queue.len() + answered);
    let arrivals = async {
        while ready.len() < expected
            && let Some(job) = queue.recv().await
        {
            ready.push_back(job);
        }
    };
    _ = timeout(LINGER_TIME, arrivals).await;
}

fn yielded() -> Failure {
    Failure::new(Kind::Yielded, "undecided transactions keep holding the keys")
}

/// The proxy looks the id up after every conflict, and so finds the copy's timestamp.
fn committed_by_copy() -> Failure {
    Failure::refused(Reason::Conflict, "another copy has committed")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_busy_leader_lingers_and_only_until_its_callers_are_back() {
        for (answered, returning, taken, time) in [
            (1, 1, 0, Duration::ZERO),
            (30, 30, 35, Duration::ZERO),
            (30, 29, 34, LINGER_TIME),
            (1000, 1, 0, Duration::ZERO),
        ] {
            let (sender, mut queue) = tokio::sync::mpsc::unbounded_channel();
            let send = |count| (0..count).for_each(|job| sender.send(job).unwrap());
            send(5);
            let mut ready = VecDeque::new();
            let started = Instant::now();
            tokio::join!(linger(&mut queue, answered, &mut ready), async { send(returning) });
            assert_eq!((ready.len(), started.elapsed()), (taken, time), "after {answered}");
        }
    }
}
