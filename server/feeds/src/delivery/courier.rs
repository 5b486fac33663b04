//! [`Courier`]: carries the entries of one source stream to a pipeline's destination.
//!
//! An attempt reads a batch after the position, transforms it, sends what leaves this slot, and then
//! commits. The commit moves the position and writes the other streams, in one transaction. After a
//! failure the next attempt reads again, so a pipeline holds one batch however far behind it is.
//!
//! A stop cancels an attempt anywhere but in its commit.

use std::time::Duration;

use ferrokit_redis::streams::{Backlog, BatchLimits, StreamEntry};
use ferrokit_redis::{Refusal, Tally};
use ferrokit_server_core::system::rounds::next_round;
use ferrokit_sinks::{Batch, Sink};
use tokio::time::{sleep, timeout};

use super::assignment::{Assignment, Ending, GATE_PERIOD};
use super::online_replicas::OnlineReplicas;
use super::parent::Parent;
use super::remote::Remote;
use super::retry::{Blame, Failure, Retries};
use super::step::{BATCH_BYTES, Step, concerns_all_keys};
use super::transformer::{Judged, Transformer};
use super::whole;
use crate::pipelines::histories::Histories;
use crate::pipelines::sources;
use crate::pipelines::transform::Verdict;

/// An idle courier looks so often for a change of its source that wakes no waiter, such as a trim.
const IDLE_PERIOD: Duration = Duration::from_secs(1);
const GAP_ADVICE: &str = "PIPELINE.REWIND or ONGAP CONTINUE accepts the loss, and for a feed \
                          CDC.SNAPSHOT then sends all keys again";

pub(super) async fn run(assignment: &Assignment) {
    let mut courier = Courier::new(assignment);
    while Box::pin(courier.attempt()).await.is_some() {
        next_round().await;
    }
    assignment.status.set_error(&assignment.source, None);
}

struct Courier<'c> {
    assignment: &'c Assignment,
    group: Vec<u8>,
    retries: Retries<'c>,
    replicas: OnlineReplicas,
    /// These two are made at their first use, where a failure is reported and retried.
    transformer: Option<Transformer>,
    sink: Option<Box<dyn Sink>>,
    remote: Option<Remote<'c>>,
}

impl<'c> Courier<'c> {
    fn new(assignment: &'c Assignment) -> Self {
        Self {
            assignment,
            group: assignment.definition.group(),
            retries: Retries::new(&assignment.definition),
            replicas: OnlineReplicas::default(),
            transformer: None,
            sink: None,
            remote: assignment
                .services
                .state
                .cluster
                .as_ref()
                .map(|it| Remote::new(assignment, it)),
        }
    }

    /// `None` if the courier is stopped.
    async fn attempt(&mut self) -> Option<()> {
        let assignment = self.assignment;
        let step = match assignment.stop.cancels(self.prepare()).await? {
            Ok(step) => step,
            Err(failure) => return self.back_off(&failure).await,
        };
        match self.carry_out(&step).await? {
            Ok(Ending::Committed) => self.note_success(&step),
            // If the definition has changed, the supervisor ends this courier meanwhile.
            Ok(_) => assignment.stop.cancels(sleep(GATE_PERIOD)).await?,
            Err(failure) if self.retries.tolerates(&failure) => {
                assignment.status.throttled.add(1);
                self.pause(&failure).await?;
            }
            Err(failure) if self.retries.narrow_down(&step, &failure) => {
                assignment.status.retries.add(1);
            }
            Err(failure) => self.back_off(&failure).await?,
        }
        Some(())
    }

    async fn back_off(&mut self, failure: &Failure) -> Option<()> {
        let assignment = self.assignment;
        assignment.status.retries.add(1);
        assignment.report(Some(&failure.text));
        self.pause(failure).await
    }

    async fn pause(&mut self, failure: &Failure) -> Option<()> {
        let assignment = self.assignment;
        let random = assignment.services.host.env.random.next_u64();
        assignment.stop.cancels(sleep(self.retries.next_pause(failure, random))).await
    }

    fn note_success(&mut self, step: &Step) {
        let Assignment { status, definition, .. } = self.assignment;
        let Step { originals, results, dead_letters, lost, .. } = step;
        self.retries.note_success();
        self.assignment.report(None);
        if *lost > 0 || step.from.is_none() && self.assignment.must_have_group() {
            let pipeline = &definition.name;
            tracing::warn!(pipeline, lost, "a pipeline has passed a gap in its source");
            status.lost.add(*lost);
            status.gaps.add(1);
        }
        status.filtered.add((originals.len() - results.len() - dead_letters.len()) as u64);
        status.failed.add(dead_letters.len() as u64);
        status.delivered.add(results.len() as u64);
    }

    /// Waits for the next batch, and transforms it.
    async fn prepare(&mut self) -> Result<Step, Failure> {
        let Assignment { services, definition, source, .. } = self.assignment;
        self.assignment.await_gate().await;
        self.assignment.await_attachment().await;
        if definition.linger_ms > 0 {
            self.await_backlog(1).await?;
            let linger = Duration::from_millis(definition.linger_ms);
            _ = timeout(linger, self.await_backlog(self.retries.batch_entries)).await;
        }
        let backlog = self.await_backlog(1).await?;
        self.assignment.check_user()?;
        sources::check_order(services, definition, source)?;
        let mut step = Step::new(backlog.as_ref());
        if step.lost > 0 && !definition.passes_gaps {
            let why = format!("entries of the source were removed unread: {}", step.lost);
            return Err(Failure::other(&format!("{why}; {GAP_ADVICE}")));
        }
        let mut entries = backlog.map(|backlog| backlog.entries).unwrap_or_default();
        let Some((first, later)) = entries.split_first() else { return Ok(step) };
        if let Some(parent) = self.parent_of(first) {
            self.await_parent(&parent).await?;
        }
        // The part that a later marker names may in turn wait for the entries before it.
        let mut len = 1 + later.iter().take_while(|entry| self.parent_of(entry).is_none()).count();
        if services.state.pipelines.is_partitioned(definition) && self.assignment.reads_feed() {
            step.has_tombstones = definition.sends_whole_values;
            step.is_for_all = concerns_all_keys(first);
            len = len.min(entries.iter().position(concerns_all_keys).unwrap_or(len).max(1));
        }
        entries.truncate(len);
        let judged = match definition.sends_whole_values {
            true => self.judge_whole(entries).await?,
            false => self.judge(entries).await?,
        };
        for (entry, verdict) in judged {
            match self.add(&mut step, entry, verdict) {
                Err(failure) if step.originals.is_empty() => return Err(failure),
                // The entries before it are delivered first.
                Err(_) => break,
                Ok(()) if step.bytes >= BATCH_BYTES => break,
                Ok(()) => {}
            }
        }
        Ok(step)
    }

    fn parent_of(&self, entry: &StreamEntry) -> Option<Parent> {
        // Any other stream may have a copy of a marker.
        Parent::of(entry).filter(|_| self.assignment.reads_feed())
    }

    async fn await_parent(&mut self, parent: &Parent) -> Result<(), Failure> {
        let Some(remote) = &mut self.remote else { return Ok(()) };
        while !remote.has_passed(parent).await? {
            sleep(GATE_PERIOD).await;
        }
        Ok(())
    }

    /// Waits for so many entries, or for a gap. `None` if the source needs a group.
    async fn await_backlog(&self, len_min: usize) -> Result<Option<Backlog>, Failure> {
        let Assignment { services, definition, source, .. } = self.assignment;
        // A wait for more entries would copy the first ones at each write.
        let entries = if len_min == 1 { self.retries.batch_entries } else { 0 };
        let limits = BatchLimits { entries, bytes: BATCH_BYTES };
        let mut tally = Tally::default();
        let mut db = self.assignment.db(&mut tally);
        let mut waiter = None;
        loop {
            match db.stream_backlog(source, &self.group, limits).await? {
                Some(backlog) if backlog.len >= len_min || backlog.lost > 0 => {
                    return Ok(Some(backlog));
                }
                // A source that has moved to another shard is no loss.
                None if !self.assignment.may_write() => {}
                None if self.assignment.must_have_group() && !definition.passes_gaps => {
                    let why = "the source or the pipeline's group in it was removed";
                    return Err(Failure::other(&format!("{why}; {GAP_ADVICE}")));
                }
                None if db.key_info(source).await?.is_some() => return Ok(None),
                Some(backlog) if backlog.len > 0 => {}
                Some(_) | None => self.assignment.report(None),
            }
            let waiter = waiter.get_or_insert_with(|| db.wait_in_group(&[source], &self.group));
            timeout(IDLE_PERIOD, waiter.turn(services.store())).await.unwrap_or(Ok(()))?;
        }
    }

    /// Fails if the entry fails for good, and the pipeline has no stream for that.
    fn add(&self, step: &mut Step, entry: StreamEntry, verdict: Verdict) -> Result<(), Failure> {
        let Assignment { definition, source, .. } = self.assignment;
        let condemned = self.retries.condemned.as_ref().filter(|(id, _)| *id == entry.id);
        match condemned.map_or(verdict, |(_, error)| Verdict::Fail(error.clone())) {
            Verdict::Keep => step.add_result(entry.clone()),
            Verdict::Drop => {}
            Verdict::Replace(fields) => step.add_result(StreamEntry { id: entry.id, fields }),
            Verdict::Fail(error) if definition.dead_letters.is_some() => {
                let error = Failure::new(Blame::Entries, &error).text;
                step.add_dead_letter(
                    [definition.name.as_bytes(), source, error.as_bytes()],
                    &entry,
                );
            }
            Verdict::Fail(error) => return Err(Failure::other(&format!("{}: {error}", entry.id))),
        }
        step.originals.push(entry);
        Ok(())
    }

    async fn judge_whole(&mut self, entries: Vec<StreamEntry>) -> Result<Judged, Refusal> {
        let Assignment { services, definition, .. } = self.assignment;
        sources::check_whole(services, &services.store().feeds().await?, definition)?;
        let mut tally = Tally::default();
        let restated = whole::read(&mut self.assignment.db(&mut tally), entries).await?;
        let open = restated.iter().filter(|(_, verdict)| verdict.is_none());
        let mut judged =
            self.judge(open.map(|(entry, _)| entry.clone()).collect()).await?.into_iter();
        let complete = |(entry, verdict)| match verdict {
            Some(verdict) => Some((entry, verdict)),
            None => judged.next(),
        };
        Ok(restated.into_iter().map_while(complete).collect())
    }

    async fn judge(&mut self, entries: Vec<StreamEntry>) -> Result<Judged, Refusal> {
        let Assignment { services, definition, .. } = self.assignment;
        let Some(code) = &definition.function else {
            return Ok(entries.into_iter().map(|entry| (entry, Verdict::Keep)).collect());
        };
        // After a failure, the next attempt starts another one.
        let start = || Transformer::start(services, definition, code);
        let transformer = self.transformer.take().map_or_else(start, Ok)?;
        let judged = transformer.judge(entries).await?;
        self.transformer = Some(transformer);
        Ok(judged)
    }

    /// `None` if the courier is stopped.
    async fn carry_out(&mut self, step: &Step) -> Option<Result<Ending, Failure>> {
        let assignment = self.assignment;
        match assignment.stop.cancels(self.send(step)).await? {
            Ok(None) => {}
            Ok(Some(ending)) => return Some(Ok(ending)),
            Err(failure) => return Some(Err(failure)),
        }
        // A batch that was sent waits for its commit, rather than being sent again.
        loop {
            match assignment.commit(step).await {
                Ok(Ending::Held) => assignment.stop.cancels(assignment.await_gate()).await?,
                Ok(ending) => return Some(Ok(ending)),
                Err(refusal) => {
                    assignment.services.persistence.note_refusal(&refusal);
                    return Some(Err(refusal.into()));
                }
            }
            assignment.stop.cancels(sleep(GATE_PERIOD)).await?;
        }
    }

    /// Sends what the commit cannot write. Returns an ending if the attempt must not go on.
    async fn send(&mut self, step: &Step) -> Result<Option<Ending>, Failure> {
        let assignment = self.assignment;
        let Assignment { services, definition, .. } = assignment;
        let mut remote_writes: Vec<_> = step.writes(definition).collect();
        remote_writes.retain(|(target, _)| assignment.is_remote(&target.key));
        let sink = definition.sink().filter(|_| !step.results.is_empty());
        if sink.is_some() || !remote_writes.is_empty() {
            assignment.secure_source().await?;
            self.replicas.await_having(assignment, step).await?;
        }
        let catalog =
            services.state.pipelines.catalog(&mut assignment.db(&mut Tally::default())).await?;
        if !assignment.is_current_in(&catalog) {
            return Ok(Some(Ending::Outdated));
        }
        if !assignment.may_write() || assignment.check_attached().is_err() {
            return Ok(Some(Ending::Held));
        }
        // A feed that closes a loop may be younger than the pipeline.
        catalog.check_targets(&services.store().feeds().await?, definition)?;
        if let Some(sink) = sink {
            self.replicas.note_delivery(assignment).await;
            self.send_to_sink(sink, step).await?;
        }
        if let Some(remote) = &mut self.remote {
            for (target, entries) in remote_writes {
                remote.append(&target.key, entries).await?;
            }
        }
        Ok(None)
    }

    async fn send_to_sink(&mut self, name: &str, step: &Step) -> Result<(), Failure> {
        let Assignment { services, definition, source, .. } = self.assignment;
        let sink = match &mut self.sink {
            Some(sink) => sink,
            absent => {
                let undeclared = || format!("pipeline-sinks declares no sink '{name}'");
                let declaration = services
                    .state
                    .pipelines
                    .sink(name)
                    .ok_or_else(|| Failure::other(&undeclared()))?;
                absent.insert(declaration.open().map_err(|it| Failure::other(&it.to_string()))?)
            }
        };
        let mut tally = Tally::default();
        let histories =
            Histories::read(&mut self.assignment.db(&mut tally), source, &self.group).await?;
        let messages = &step.messages(&definition.name, source, &histories);
        let sent_at_ms = services.host.env.clock.now().0;
        let batch = Batch { messages, origin: source, sent_at_ms };
        let sending = if step.is_for_all { sink.send_to_all(batch) } else { sink.send(batch) };
        Ok(sending.await?)
    }
}
