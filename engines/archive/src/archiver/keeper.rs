//! [`Keeper`]: takes and uploads checkpoints, and deletes what the retention does not need.

use std::collections::HashSet;
use std::time::Duration;

use ferrokit_engine::{Durability, Error, ErrorKind, Result, UnixMillis};
use ferrokit_primitives::lock;

use super::runner::Steps;
use super::shared::{Connection, Current, Shared, Task, millis, stopped};
use crate::catalog::{Catalog, END_OF_TIME};
use crate::checkpoint::Manifest;
use crate::listing::spans_of;
use crate::names::{CheckpointName, Name, TimelineId};
use crate::retention;

const PERIOD: Duration = Duration::from_millis(500);
/// The archive is surveyed eight times within the retention, and at least this often.
const SURVEY_INTERVAL_MAX: Duration = Duration::from_secs(3600);
const DELETIONS_AT_ONCE: usize = 32;

#[derive(Default)]
pub(super) struct Keeper {
    /// When the archive was last surveyed, by the monotonic clock, and for which timeline.
    surveyed: Option<(Duration, Option<TimelineId>)>,
    /// The checkpoint from which the end of that timeline would be restored, if it is intact.
    base: Option<CheckpointName>,
    pending: Option<Pending>,
}

/// A checkpoint whose chunks are uploaded. It gets its name once the log that it has is uploaded.
struct Pending {
    timeline: TimelineId,
    low: u64,
    high: u64,
    manifest: Manifest,
    /// The request for the upload of that log.
    asked: u64,
}

impl Pending {
    /// Returns whether an object is a segment that will be replayed on it.
    fn needs(&self, name: Name) -> bool {
        matches!(name, Name::Segment(it) if it.timeline == self.timeline && it.to > self.low)
    }
}

impl Steps for Keeper {
    const TASK: Task = Task::Checkpoints;
    const NAME: &'static str = "archive-keeper";
    const FIRST_RETRY: Duration = Duration::from_secs(4);

    fn step(&mut self, shared: &Shared) -> Result<Duration> {
        let Some(connection) = shared.state().connection.clone() else { return Ok(PERIOD) };
        let outcome = self.work(shared, &connection);
        if outcome.is_err() {
            self.surveyed = None;
        }
        outcome.map(|()| PERIOD)
    }
}

impl Keeper {
    fn work(&mut self, shared: &Shared, connection: &Connection) -> Result<()> {
        self.publish(shared, connection)?;

        let state = shared.state();
        let options = state.options;
        let current = state.current;
        drop(state);
        let timeline = current.map(|current| current.beginning.id);
        let survey_interval = (options.retention / 8).min(SURVEY_INTERVAL_MAX);
        let is_recent = |at| shared.monotonic().saturating_sub(at) < survey_interval;
        let is_surveyed = self.surveyed.is_some_and(|(at, of)| of == timeline && is_recent(at));
        let is_due = |base: Option<CheckpointName>, current: Current| {
            base.is_none_or(|base| {
                let age = shared.now().0.saturating_sub(base.time.0);
                age >= millis(options.checkpoint_interval) && current.position > base.high
            })
        };
        // The survey goes on beside a pending checkpoint: its log may be waiting for room.
        let to_take = current.filter(|_| self.pending.is_none());
        if is_surveyed && !to_take.is_some_and(|current| is_due(self.base, current)) {
            return Ok(());
        }
        let (catalog, current) = self.survey(shared, connection)?;
        if self.pending.is_none()
            && let Some(current) = current.filter(|current| is_due(self.base, *current))
        {
            self.pending = Some(take_checkpoint(shared, connection, &catalog, current)?);
        }
        Ok(())
    }

    /// Lists the archive, deletes what is obsolete, and finds the base. Returns what is left, and
    /// the current timeline if it is intact.
    fn survey(
        &mut self,
        shared: &Shared,
        connection: &Connection,
    ) -> Result<(Catalog, Option<Current>)> {
        let listing = lock(&shared.listing);
        let current = shared.state().current;
        let mut catalog = connection.objects.catalog()?;
        drop(listing);
        let id = current.map(|current| current.beginning.id);
        if let Some(current) = current {
            let names = [Name::Archive(connection.owner.id), Name::Timeline(current.beginning)];
            if !names.iter().all(|name| catalog.has(*name)) {
                shared.state().note_lost(current.beginning.id);
                shared.wake(Task::Log);
                return Ok((catalog, None));
            }
            // A listing may have any of the segments that were uploaded while it was made.
            if let Some(timeline) = catalog.timelines.get_mut(&current.beginning.id) {
                timeline
                    .segments
                    .retain(|it| it.to <= current.position && it.until <= current.until);
            }
        }
        let horizon = shared.now().0.saturating_sub(millis(shared.state().options.retention));
        let mut obsolete = retention::obsolete(&catalog, UnixMillis(horizon), id);
        let pending = self.pending.as_ref();
        obsolete.names.retain(|name| pending.is_none_or(|pending| !pending.needs(*name)));
        delete(shared, connection, &mut catalog, &obsolete.names)?;
        let kept = &obsolete.kept_checkpoints;
        let broken = delete_unused_chunks(shared, connection, &mut catalog, kept, pending)?;
        let plan =
            current.and_then(|it| catalog.plan(it.beginning.id, it.position, END_OF_TIME).ok());
        self.base = plan.map(|plan| plan.checkpoint);
        self.base.take_if(|base| broken.contains(&Name::Checkpoint(*base)));
        self.surveyed = Some((shared.monotonic(), id));
        self.report(shared, &catalog, id);
        Ok((catalog, current))
    }

    fn report(&self, shared: &Shared, catalog: &Catalog, timeline: Option<TimelineId>) {
        let spans = spans_of(catalog);
        let oldest = spans.iter().map(|span| span.oldest).min();
        let state = &mut *shared.state();
        state.restorable = oldest.zip(spans.last().map(|span| span.newest));
        let current = state.current.as_mut().filter(|it| Some(it.beginning.id) == timeline);
        let Some(current) = current else { return };
        current.has_base = self.base.is_some();
        if let Some(base) = self.base {
            state.restorable = Some((oldest.unwrap_or(base.time), current.until));
        }
    }

    /// Gives the pending checkpoint its name, if the log has come far enough.
    fn publish(&mut self, shared: &Shared, connection: &Connection) -> Result<()> {
        let state = shared.state();
        let served = state.served;
        let current = state.current;
        drop(state);
        self.pending
            .take_if(|it| current.is_none_or(|current| current.beginning.id != it.timeline));
        let Some(current) = current else { return Ok(()) };
        let is_ready = |it: &mut Pending| served >= it.asked && current.covered >= it.high;
        let Some(pending) = self.pending.take_if(is_ready) else { return Ok(()) };
        let Pending { timeline, low, high, manifest, .. } = pending;
        // No segment has the mark of a closing until a record follows it.
        let low = low.min(current.position);
        let high = high.min(current.position);
        let name = CheckpointName { timeline, low, high, time: current.until };
        connection.objects.put(Name::Checkpoint(name), &manifest.encode())?;
        tracing::info!(%timeline, "a checkpoint is archived");
        self.surveyed = None;
        Ok(())
    }
}

/// Takes a checkpoint, and uploads the chunks that the archive lacks.
fn take_checkpoint(
    shared: &Shared,
    connection: &Connection,
    catalog: &Catalog,
    current: Current,
) -> Result<Pending> {
    let host = &shared.host;
    shared.files.remove_checkpoints()?;
    let directory = shared.files.new_checkpoint_path();
    let upload = || {
        let engine = shared.engine()?;
        let low = shared.log_end()?;
        host.wait(engine.as_checkpoint().ok_or_else(stopped)?.checkpoint(&directory))?;
        let high = shared.log_end()?;
        // A crash must not take the log back before `high`: the checkpoint would be of no use then.
        host.wait(engine.sync(Durability::Synced))?;
        drop(engine);
        let seed = connection.owner.seed;
        let manifest = Manifest::of_directory(host, &directory, seed, &mut |name, content| {
            shared.check_running()?;
            if catalog.has(name) { Ok(()) } else { connection.objects.put(name, content) }
        })?;
        let asked = shared.ask_for_upload();
        Ok::<_, Error>(Pending { timeline: current.beginning.id, low, high, manifest, asked })
    };
    let uploaded = upload();
    // Its links would keep the space of files that the engine has replaced.
    let removed = host.fs.remove_dir_all(&directory);
    uploaded.and_then(|pending| removed.map(|()| pending))
}

/// Deletes the chunks that none of these checkpoints has. Returns the checkpoints that are broken.
fn delete_unused_chunks(
    shared: &Shared,
    connection: &Connection,
    catalog: &mut Catalog,
    checkpoints: &[Name],
    pending: Option<&Pending>,
) -> Result<Vec<Name>> {
    let mut used: HashSet<_> = pending.iter().flat_map(|it| it.manifest.chunks()).collect();
    let mut broken = Vec::new();
    let mut is_all_known = true;
    for &name in checkpoints {
        match Manifest::get(&connection.objects, catalog, name) {
            Ok(manifest) => {
                if !manifest.chunks().all(|chunk| catalog.has(chunk)) {
                    tracing::warn!(checkpoint = %name, "a chunk is missing from the archive");
                    broken.push(name);
                }
                used.extend(manifest.chunks());
            }
            Err(error) if error.kind() == ErrorKind::Corruption => {
                tracing::warn!(%error, "a checkpoint in the archive is damaged");
                broken.push(name);
                is_all_known = false;
            }
            Err(error) => return Err(error),
        }
    }
    // Until there is a checkpoint, the chunks are those of an attempt that is to be repeated.
    if is_all_known && !checkpoints.is_empty() {
        let is_unused = |name: &Name| matches!(name, Name::Chunk(_)) && !used.contains(name);
        let mut unused: Vec<_> = catalog.lengths.keys().copied().filter(is_unused).collect();
        unused.sort_by_cached_key(Name::to_string);
        delete(shared, connection, catalog, &unused)?;
    }
    Ok(broken)
}

fn delete(
    shared: &Shared,
    connection: &Connection,
    catalog: &mut Catalog,
    names: &[Name],
) -> Result<()> {
    for group in names.chunks(DELETIONS_AT_ONCE) {
        shared.check_running()?;
        connection.objects.delete(group)?;
    }
    catalog.remove(names);
    Ok(())
}
