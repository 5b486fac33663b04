//! [`Saves`]: SAVE, BGSAVE and the save points (`save`), which Redis serves with RDB files.
//!
//! Writes are in the engine's log, even with `appendonly no`, so syncing the log saves them. At the
//! default save points that is all. Other saves also write a checkpoint, which is a directory that
//! the engine can open. A new checkpoint is written beside the last one and takes its name when it
//! is complete. Then the last one is removed. One save runs at a time.
//!
//! With `appendonly no` and `save ""` writes are not logged. A save that is asked for later saves
//! them with its checkpoint, for which the engine also writes all its data to its own tables.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferrokit_engine::{Durability, Error, KvEngine, Result};
use ferrokit_storage::Host;
use tokio::sync::oneshot;

use super::checkpoints::{CheckpointName, unmark};
use crate::configuration::settings::Settings;
use crate::configuration::settings::list::SavePoint;
use crate::system::lock;
use crate::system::pool::{Lane, Pool, Task};

/// Seconds before a failed save is tried again.
const RETRY_SECS: u64 = 5;
/// One save, and one sync of the log.
const SAVES: Lane = Lane::new("ferrokit-save", 2);

/// What a save is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Write a checkpoint and keep it.
    Save,
    /// Sync the log without a checkpoint.
    Sync,
    /// Make the engine move its log to its other files: by a flush, or else by a discarded checkpoint.
    Rewrite,
}

/// The saves of an engine, and their state.
pub struct Saves {
    engine: Arc<dyn KvEngine>,
    /// The engine's directory, if it has one.
    engine_directory: Option<PathBuf>,
    /// The engine's directory is known not to be marked as a checkpoint.
    is_unmarked: AtomicBool,
    host: Host,
    pool: Arc<Pool>,
    state: Mutex<State>,
    /// When the last save was complete, in seconds of Unix time.
    last_at: AtomicU64,
    /// The number of changes that the last save covers.
    saved_changes: AtomicU64,
    has_failed: AtomicBool,
    /// `appendonly` was switched on, and the log is not synced yet.
    is_log_starting: AtomicBool,
    /// There may be writes that are not in the log.
    has_unlogged: AtomicBool,
    /// The log already says that the engine takes no checkpoints.
    is_told_unable: AtomicBool,
}

/// What INFO shows of saves, or of rewrites of the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct History {
    /// When the running one began, on the monotonic clock.
    pub(crate) running_since: Option<Duration>,
    /// The duration of the last one.
    pub last: Option<Duration>,
    /// How many succeeded.
    pub(crate) completed: u64,
    /// How many failed since the last success.
    pub(crate) failures: u64,
}

impl History {
    fn begin(&mut self, now: Duration) {
        self.running_since = Some(now);
    }

    fn end(&mut self, now: Duration, error: Option<&Error>) {
        self.last = self.running_since.take().map(|since| now.saturating_sub(since));
        if error.is_none() {
            self.completed += 1;
            self.failures = 0;
        } else {
            self.failures += 1;
        }
    }
}

#[derive(Default)]
struct State {
    running: Option<Purpose>,
    saves: History,
    rewrites: History,
    /// A checkpoint follows the running save.
    is_scheduled: bool,
    /// A rewrite follows the running save.
    is_rewrite_scheduled: bool,
    failed_at: u64,
}

impl State {
    fn history_of(&mut self, purpose: Purpose) -> &mut History {
        if purpose == Purpose::Rewrite { &mut self.rewrites } else { &mut self.saves }
    }
}

/// Receives the outcome of a save.
pub(crate) type Outcome = oneshot::Receiver<Result<()>>;

impl Saves {
    pub fn new(
        engine: Arc<dyn KvEngine>,
        engine_directory: Option<PathBuf>,
        host: &Host,
        pool: &Arc<Pool>,
    ) -> Self {
        let now = host.env.clock.now().0 / 1000;
        Self {
            engine,
            engine_directory,
            is_unmarked: AtomicBool::new(false),
            host: host.clone(),
            pool: Arc::clone(pool),
            state: Mutex::default(),
            last_at: AtomicU64::new(now),
            saved_changes: AtomicU64::new(0),
            has_failed: AtomicBool::new(false),
            is_log_starting: AtomicBool::new(false),
            has_unlogged: AtomicBool::new(false),
            is_told_unable: AtomicBool::new(false),
        }
    }

    /// When the last save was complete, or the server started.
    pub(crate) fn last_at(&self) -> u64 {
        self.last_at.load(Ordering::Relaxed)
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// Whether a rewrite of the log follows the running save.
    pub(crate) fn is_rewrite_scheduled(&self) -> bool {
        lock(&self.state).is_rewrite_scheduled
    }

    /// The histories of saves and of rewrites.
    pub(crate) fn histories(&self) -> (History, History) {
        let state = lock(&self.state);
        (state.saves, state.rewrites)
    }

    /// Whether the engine keeps data beyond the process.
    fn keeps_data(&self) -> bool {
        self.engine.capabilities().strongest_durability > Durability::Memory
    }

    /// Whether all data is in the engine's log, and so there at the next start.
    pub fn has_all_logged(&self) -> bool {
        self.keeps_data() && !self.has_unlogged.load(Ordering::Relaxed)
    }

    /// How the engine is saved at a save point and when the server ends. `None` if it keeps nothing
    /// and takes no checkpoints.
    pub(crate) fn automatic_purpose(&self, settings: &Settings) -> Option<Purpose> {
        if settings.save.get().is_given && self.engine.as_checkpoint().is_some() {
            Some(Purpose::Save)
        } else {
            self.keeps_data().then_some(Purpose::Sync)
        }
    }

    /// Notes that writes are not logged from now on.
    pub(crate) fn note_unlogged(&self) {
        self.has_unlogged.store(true, Ordering::Relaxed);
    }

    /// Makes all earlier writes durable, for `appendonly yes`. The log is synced; if some writes
    /// are not in it, the engine writes all data to its tables.
    pub(crate) fn start_log(self: &Arc<Self>, settings: &Settings, changes: u64) {
        if self.has_unlogged.load(Ordering::Relaxed) {
            if self.begin(Purpose::Rewrite, settings, changes).is_err() {
                lock(&self.state).is_rewrite_scheduled = true;
            }
            return;
        }
        if self.is_log_starting.swap(true, Ordering::Relaxed) {
            return;
        }
        lock(&self.state).rewrites.begin(self.host.env.clock.monotonic());
        let saves = Arc::clone(self);
        let work = move |_| {
            let outcome = saves.host.wait(saves.engine.sync(Durability::Synced));
            lock(&saves.state)
                .rewrites
                .end(saves.host.env.clock.monotonic(), outcome.as_ref().err());
            match outcome {
                Ok(()) => tracing::info!("appendonly: all data is in the log and on the device"),
                Err(error) => tracing::error!(%error, "appendonly: the log is not on the device"),
            }
            saves.is_log_starting.store(false, Ordering::Relaxed);
        };
        if let Err(error) = self.pool.spawn_blocking(SAVES, work).map(Task::detach) {
            tracing::error!(%error, "appendonly: no thread to bring the log to the device");
            lock(&self.state).rewrites.end(self.host.env.clock.monotonic(), Some(&error));
            self.is_log_starting.store(false, Ordering::Relaxed);
        }
    }

    /// How many of `changes` the last save does not cover.
    pub(crate) fn unsaved(&self, changes: u64) -> u64 {
        changes.saturating_sub(self.saved_changes.load(Ordering::Relaxed))
    }

    /// Begins a save. If one is running already, returns its purpose.
    pub fn begin(
        self: &Arc<Self>,
        purpose: Purpose,
        settings: &Settings,
        changes: u64,
    ) -> std::result::Result<Outcome, Purpose> {
        let mut state = lock(&self.state);
        if let Some(running) = state.running {
            return Err(running);
        }
        let (sender, receiver) = oneshot::channel();
        state.running = Some(purpose);
        if purpose == Purpose::Rewrite {
            state.is_rewrite_scheduled = false;
        } else {
            state.is_scheduled = false;
        }
        state.history_of(purpose).begin(self.host.env.clock.monotonic());
        let saves = Arc::clone(self);
        let name = CheckpointName::new(settings);
        let work = move |_| {
            let outcome = saves.host.wait(saves.take(purpose, &name));
            saves.note(purpose, changes, outcome.as_ref().err());
            // The client that asked may have disconnected.
            let _ = sender.send(outcome);
        };
        if let Err(error) = self.pool.spawn_blocking(SAVES, work).map(Task::detach) {
            tracing::error!(%error, "no thread for a checkpoint");
            state.running = None;
            state.history_of(purpose).end(self.host.env.clock.monotonic(), Some(&error));
        }
        Ok(receiver)
    }

    /// Schedules a checkpoint after the running save.
    pub(crate) fn schedule(&self) {
        lock(&self.state).is_scheduled = true;
    }

    /// Drops the scheduled checkpoint, and returns whether there was one.
    pub(crate) fn unschedule(&self) -> bool {
        std::mem::take(&mut lock(&self.state).is_scheduled)
    }

    /// The purpose of the running save.
    pub(crate) fn running(&self) -> Option<Purpose> {
        lock(&self.state).running
    }

    /// Begins a save that is scheduled or due. It is called every second.
    pub fn tick(self: &Arc<Self>, settings: &Settings, changes: u64) {
        self.unmark_if_changed(changes);
        let now = self.host.env.clock.now().0 / 1000;
        let elapsed = now.saturating_sub(self.last_at());
        let unsaved = self.unsaved(changes);
        let save = settings.save.get();
        let is_due = |it: &&SavePoint| elapsed >= it.secs && unsaved >= it.changes.max(1);
        let point = save.points.iter().find(is_due);
        let purpose = self.automatic_purpose(settings);
        if point.is_some() && save.is_given && purpose != Some(Purpose::Save) {
            self.tell_unable();
        }
        let due = {
            let state = lock(&self.state);
            let may_retry = now.saturating_sub(state.failed_at) >= RETRY_SECS;
            match state.running {
                Some(_) => None,
                None if state.is_rewrite_scheduled => Some(Purpose::Rewrite),
                None if state.is_scheduled => Some(Purpose::Save),
                None => purpose.filter(|_| point.is_some() && may_retry),
            }
        };
        if let Some(purpose) = due
            && self.begin(purpose, settings, changes).is_ok()
        {
            tracing::info!(unsaved, elapsed, ?purpose, "a save begins");
        }
    }

    /// Logs once that `save` has no effect because the engine takes no checkpoints. Trying one
    /// would fail, and a failed save stops all writes.
    fn tell_unable(&self) {
        if !self.is_told_unable.swap(true, Ordering::Relaxed) {
            let engine = self.engine.capabilities().engine;
            tracing::warn!(engine, "save writes no checkpoint: the engine takes none");
        }
    }

    /// Refuses paths of checkpoints that touch the engine's directory. If checkpoints are
    /// configured, the paths must also be free or hold a checkpoint.
    pub(crate) fn check_paths(&self, settings: &Settings) -> Result<()> {
        let paths = CheckpointName::new(settings).paths(self.host.fs.as_ref());
        paths.check_apart_from(self.engine_directory.as_deref())?;
        let save = settings.save.get();
        if save.is_given && !save.points.is_empty() {
            paths.check_replaceable(self.host.fs.as_ref())?;
        }
        Ok(())
    }

    /// Removes the mark from a checkpoint that the engine was opened from, once it was written to.
    /// Otherwise another server might replace it.
    pub(crate) fn unmark_if_changed(&self, changes: u64) {
        let directory = self.engine_directory.as_deref().and_then(|it| it.to_str());
        let (Some(directory), 1..) = (directory, changes) else { return };
        if self.is_unmarked.swap(true, Ordering::Relaxed) {
            return;
        }
        if let Err(error) = unmark(self.host.fs.as_ref(), directory) {
            tracing::warn!(%error, "the engine's directory still counts as a checkpoint");
        }
    }

    async fn take(&self, purpose: Purpose, name: &CheckpointName) -> Result<()> {
        if self.keeps_data() {
            // The next start opens the engine's own files, not the checkpoint.
            self.engine.sync(Durability::Synced).await?;
        }
        if purpose == Purpose::Sync {
            return Ok(());
        }
        let Some(checkpoint) = self.engine.as_checkpoint() else {
            return Err(Error::unsupported(
                "checkpoint",
                format!("the engine {} takes none", self.engine.capabilities().engine),
            ));
        };
        if purpose == Purpose::Rewrite && checkpoint.can_flush() {
            return checkpoint.flush().await;
        }
        let fs = self.host.fs.as_ref();
        let paths = name.paths(fs);
        let engine_directory = self.engine_directory.as_deref();
        if purpose == Purpose::Rewrite {
            paths.check_new_apart_from(engine_directory)?;
        } else {
            paths.check_apart_from(engine_directory)?;
            paths.restore_name(fs, engine_directory)?;
            paths.check_replaceable(fs)?;
        }
        let begun_at = self.host.env.clock.now();
        let written = async {
            let (new, _lock) = paths.begin(fs, begun_at).await?;
            checkpoint.checkpoint(&new).await
        };
        written.await.inspect_err(|_| paths.discard_unfinished(fs, engine_directory))?;
        match purpose {
            Purpose::Rewrite => paths.discard(fs),
            Purpose::Save | Purpose::Sync => paths.publish(fs, begun_at).await,
        }
    }

    fn note(&self, purpose: Purpose, changes: u64, error: Option<&Error>) {
        let now = self.host.env.clock.now().0 / 1000;
        let mut state = lock(&self.state);
        state.running = None;
        state.history_of(purpose).end(self.host.env.clock.monotonic(), error);
        match error {
            Some(error) => {
                state.failed_at = now;
                tracing::error!(%error, ?purpose, "the save failed");
            }
            None if purpose == Purpose::Rewrite => {}
            None => {
                self.last_at.store(now, Ordering::Relaxed);
                self.saved_changes.store(changes, Ordering::Relaxed);
                tracing::info!(?purpose, "the save is complete");
            }
        }
        if purpose != Purpose::Rewrite {
            self.has_failed.store(error.is_some(), Ordering::Relaxed);
        }
    }
}
