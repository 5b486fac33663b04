//! Restores a moment: downloads a checkpoint, opens it, and replays the log on it.

use std::collections::VecDeque;
use std::sync::Arc;

use ferrokit_engine::deltas::apply;
use ferrokit_engine::{
    Durability, EngineUrl, Env, Error, ErrorKind, KvEngine, Result, Sequence, StoppableClock,
    UnixMillis, WriteOptions,
};
use ferrokit_storage::Host;
use ferrokit_storage::identity::Identity;

use crate::catalog::{Catalog, END_OF_TIME, Lack, Plan, Step, Stretch};
use crate::checkpoint::Manifest;
use crate::listing::{describe, missing_logs, spans_of};
use crate::location::Archive;
use crate::names::{Name, TimelineId};
use crate::objects::Objects;
use crate::segment::SegmentReader;
use crate::store_files::StoreFiles;
use crate::time;

/// So many segments are downloaded ahead of the replay, if they have no more than so many bytes.
const AHEAD_SEGMENTS: usize = 16;
const AHEAD_BYTES: u64 = 16 << 20;

/// The moment to restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Target {
    time: Option<UnixMillis>,
    timeline: Option<TimelineId>,
}

impl Target {
    /// All that the archive has.
    pub const fn latest() -> Self {
        Self { time: None, timeline: None }
    }

    /// The data after the last write of this millisecond.
    pub const fn at(time: UnixMillis) -> Self {
        Self { time: Some(time), timeline: None }
    }

    /// Chooses among timelines that have the same moment. The default is the newest one.
    #[must_use]
    pub const fn on_timeline(self, timeline: TimelineId) -> Self {
        Self { timeline: Some(timeline), ..self }
    }
}

/// What a restore has made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recovered {
    /// The moment whose data the store has.
    pub time: UnixMillis,
    /// Its timeline.
    pub timeline: TimelineId,
    /// The time of the checkpoint that the restore began with.
    pub checkpoint: UnixMillis,
    /// The writes that were replayed on it. A batch is one.
    pub writes: u64,
}

impl Archive {
    /// Makes a new store with the data of a moment, and closes it. Blocks.
    ///
    /// `url` names the archived store's engine, and a directory that is absent or empty. After a
    /// failure the directory is as it was. After a crash it is empty, complete, or refused by
    /// [`open`](ferrokit_engines::open).
    ///
    /// The moment may lie between the writes of a frontend's commit, as a crash may. `finish` gets
    /// the open engine after the replay, to complete such a commit.
    ///
    /// # Errors
    /// - `NotFound` for a moment that the archive lacks. The error names those that it has.
    /// - `NotFound` or `Corruption` for a missing or damaged object, with its name.
    /// - `InvalidArgument` for a directory that is in use, and for another engine.
    /// - Those of [`list`](Self::list), of the engine, and of `finish`.
    pub fn restore(
        &self,
        host: &Host,
        target: Target,
        url: &EngineUrl,
        finish: impl FnOnce(&Arc<dyn KvEngine>) -> Result<()>,
    ) -> Result<Recovered> {
        if url.path().is_empty() {
            return Err(Error::invalid("restore", "the new store needs a directory"));
        }
        let (objects, catalog, owner) = self.open_existing(host)?;
        let layers = Identity::new(url.wrapper(), url.engine()).to_string();
        if layers != owner.layers {
            let message = format!(
                "the archive is of {0}, not of {layers}: restore it as {0}, and convert that store",
                owner.layers
            );
            return Err(Error::invalid("restore", message));
        }
        let (stretch, plan) = choose(&catalog, target)?;
        let manifest = Manifest::get(&objects, &catalog, Name::Checkpoint(plan.checkpoint))?;
        let mut replay = Replay {
            host,
            objects: &objects,
            catalog: &catalog,
            until: target.time.unwrap_or(END_OF_TIME),
            writes: 0,
            last_sequence: Sequence(0),
        };
        ferrokit_engines::fill_directory(host, url.path(), |directory| {
            manifest.download(host, &objects, &catalog, directory)?;
            replay.run(&for_replay(url, directory)?, &plan, finish)?;
            StoreFiles::new(host, directory).set_archive_id(owner.id)
        })?;
        Ok(Recovered {
            time: target.time.unwrap_or(stretch.last().until),
            timeline: stretch.last().timeline,
            checkpoint: plan.checkpoint.time,
            writes: replay.writes,
        })
    }
}

/// Returns the URL without the options that would refuse or evict what the log has.
fn for_replay(url: &EngineUrl, directory: &str) -> Result<EngineUrl> {
    let url = url.clone().with_path(directory)?;
    for option in ["data_limit", "eviction", "read_only", "read_only_memory", "read_only_scratch"] {
        url.take(option);
    }
    Ok(url)
}

fn choose(catalog: &Catalog, target: Target) -> Result<(Stretch<'_>, Plan)> {
    let is_on_timeline =
        |it: &Stretch<'_>| target.timeline.is_none_or(|id| id == it.last().timeline);
    let has_moment = |stretch: &Stretch<'_>| match target.time {
        Some(time) => {
            time <= stretch.last().until
                && catalog.oldest_moment(*stretch).is_some_and(|oldest| oldest <= time)
        }
        // If the end cannot be reached, an earlier moment must not pass for the latest.
        None => catalog.timelines[&stretch.last().timeline].has_base(),
    };
    let stretch = catalog.stretches().filter(is_on_timeline).filter(has_moment).last();
    let stretch = stretch.ok_or_else(|| not_restorable(catalog, target, None))?;
    let plan = catalog.plan_moment(stretch, target.time.unwrap_or(END_OF_TIME));
    Ok((stretch, plan.map_err(|lack| not_restorable(catalog, target, Some(lack)))?))
}

fn not_restorable(catalog: &Catalog, target: Target, lack: Option<Lack>) -> Error {
    let mut spans = spans_of(catalog);
    spans.retain(|span| target.timeline.is_none_or(|id| id == span.timeline));
    let wanted = target.time.map_or("the latest moment".to_owned(), time::format);
    let holder = target.timeline.map_or("the archive".to_owned(), |id| format!("timeline {id}"));
    let mut message = format!("{wanted} cannot be restored; {holder} has {}", describe(&spans));
    for problem in lack.map_or_else(|| missing_logs(catalog), |lack| vec![lack.to_string()]) {
        message = format!("{message}; {problem}");
    }
    Error::new(ErrorKind::NotFound, "restore", message)
}

struct Replay<'a> {
    host: &'a Host,
    objects: &'a Objects,
    catalog: &'a Catalog,
    until: UnixMillis,
    writes: u64,
    last_sequence: Sequence,
}

#[derive(PartialEq, Eq)]
enum Replayed {
    WholeSegment,
    UpToTheMoment,
}

impl Replay<'_> {
    fn run(
        &mut self,
        url: &EngineUrl,
        plan: &Plan,
        finish: impl FnOnce(&Arc<dyn KvEngine>) -> Result<()>,
    ) -> Result<()> {
        // An edit must find its key, though the expiry that the key had then may have passed. The
        // record's own time would not do: the key may have expired while the edit was logged.
        let clock = Arc::new(StoppableClock::stopped(Arc::clone(&self.host.env.clock)));
        let stopped = Host { env: Env { clock, ..self.host.env.clone() }, ..self.host.clone() };
        let engine = ferrokit_engines::open_parsed(&stopped, url)?;
        let replayed = self.replay(&*engine, plan).and_then(|()| finish(&engine));
        let closed = self.host.wait(engine.close());
        drop(engine);
        replayed.and(closed)?;
        ferrokit_engines::continue_timestamps(&stopped, url, self.last_sequence)
    }

    fn replay(&mut self, engine: &dyn KvEngine, plan: &Plan) -> Result<()> {
        // The log of a checkpoint leaves that of its store at the checkpoint's position.
        let history = engine.as_changes().and_then(|changes| changes.history());
        let fork = history.and_then(|history| history.forks.first().copied());
        let after = fork.map(|(_, position)| position.0).ok_or_else(|| {
            let name = Name::Checkpoint(plan.checkpoint);
            self.objects.damaged(name, "the checkpoint does not say where its log begins")
        })?;
        let mut steps = plan.steps.iter().filter(|step| step.segment.to > after);
        let mut downloads = VecDeque::new();
        let mut ahead_bytes = 0;
        loop {
            while downloads.len() < AHEAD_SEGMENTS
                && ahead_bytes < AHEAD_BYTES
                && let Some(step) = steps.next()
            {
                let name = Name::Segment(step.segment);
                let bytes = self.catalog.bytes_of(name).unwrap_or(0).min(AHEAD_BYTES);
                ahead_bytes += bytes;
                downloads.push_back((step, bytes, self.objects.begin_get(self.catalog, name)));
            }
            let Some((step, bytes, download)) = downloads.pop_front() else { return Ok(()) };
            ahead_bytes -= bytes;
            let content = self.objects.finish_get(Name::Segment(step.segment), download)?;
            let replayed = self.host.wait(self.replay_segment(engine, step, after, &content))?;
            if replayed == Replayed::UpToTheMoment {
                return Ok(());
            }
        }
    }

    async fn replay_segment(
        &mut self,
        engine: &dyn KvEngine,
        step: &Step,
        after: u64,
        content: &[u8],
    ) -> Result<Replayed> {
        // The writes are logged, so that the new store's positions differ from the checkpoint's.
        let options = WriteOptions::with_durability(Durability::Os).applied();
        let mut reader = SegmentReader::new(content);
        let mut deltas = Vec::new();
        while !reader.is_at_end() {
            let record = reader.next(&mut deltas).ok_or_else(|| {
                self.objects.damaged(Name::Segment(step.segment), "a record is malformed")
            })?;
            if record.next <= after {
                continue;
            }
            if record.next > step.limit {
                break;
            }
            if record.time > self.until {
                return Ok(Replayed::UpToTheMoment);
            }
            apply(engine, &deltas, &options).await?;
            self.writes += 1;
            self.last_sequence = self.last_sequence.max(record.sequence);
        }
        Ok(Replayed::WholeSegment)
    }
}
