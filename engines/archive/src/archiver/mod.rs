//! [`Archiver`]: sends the checkpoints and the log of an open engine to an archive.
//!
//! | module | subject |
//! |---|---|
//! | `shipper`, `beginning` | the task that uploads the log; where its timeline begins |
//! | `keeper` | the task that uploads checkpoints, and deletes by the retention |
//! | `backlog` | the task that bounds the log which waits for its upload |
//! | `shared`, `runner` | their common state; their threads and retries |

mod backlog;
mod beginning;
mod keeper;
mod options;
mod runner;
mod shared;
mod shipper;

use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use ferrokit_engine::{ChangePosition, EngineUrl, Error, ErrorKind, KvEngine, Result};
use ferrokit_primitives::lock;
use ferrokit_storage::Host;
use ferrokit_storage::identity::Identity;

use self::backlog::Backlog;
use self::keeper::Keeper;
pub use self::options::{ArchiveOptions, ArchiveStatus};
use self::runner::Runner;
use self::shared::{Shared, State, Task, is_refusal, stopped};
use self::shipper::Shipper;
use crate::location::Archive;
use crate::store_files::StoreFiles;

/// Their checkpoints say where in the log they were taken.
const ENGINES: [&str; 2] = ["hybridlog", "lsm"];
/// How long the start waits for the destination, and the stop for the threads.
const PATIENCE: Duration = Duration::from_secs(3);

/// Runs beside an engine, on three threads. A destination that fails or hangs delays no write.
///
/// Start it before the first write to the engine, and drop it after the last one. An opening of the
/// store without an archiver must [say so](crate::note_unarchived_opening).
///
/// A stepped machine has no threads. There it works only within [`catch_up`](Self::catch_up).
pub struct Archiver {
    shared: Arc<Shared>,
    /// The tasks, on a stepped machine.
    stepped: Option<Mutex<Tasks>>,
}

struct Tasks {
    backlog: Runner<Backlog>,
    shipper: Runner<Shipper>,
    keeper: Runner<Keeper>,
}

impl Archiver {
    /// Checks that the store at `url` can be archived so, before it is opened. Blocks.
    ///
    /// # Errors
    /// `Unsupported` for an engine other than hybridlog and lsm, and for one without a directory.
    /// `InvalidArgument` for a read-only store, for an encrypted store if the archive has no key,
    /// for a bad key file or option, and for an archive within the store's directory.
    pub fn check(
        host: &Host,
        url: &EngineUrl,
        archive: &Archive,
        options: &ArchiveOptions,
    ) -> Result<()> {
        options.check()?;
        if !ENGINES.contains(&url.engine()) {
            let message = format!("{} cannot be archived; hybridlog and lsm can", url.engine());
            return Err(Error::unsupported("archive", message));
        }
        if url.path().is_empty() {
            return Err(Error::unsupported("archive", "an engine without a directory has no log"));
        }
        let url = url.clone();
        if url.take_bool("read_only")? == Some(true) {
            return Err(Error::invalid("archive", "a read-only store has nothing to archive"));
        }
        let keys = archive.resolved(host, &host.fs.absolute(url.path())?)?.read_keys(host)?;
        if url.take("object_key").is_some() && keys.is_none() {
            let message = "the store has an object_key, so its archive needs a key file too";
            return Err(Error::invalid("archive", message));
        }
        Ok(())
    }

    /// Begins to archive the engine that was opened from `url`. Blocks for up to three seconds,
    /// until the destination has answered. One that is unreachable is tried again later.
    ///
    /// # Errors
    /// Those of [`check`](Self::check). `InvalidArgument` if the destination belongs to another
    /// store, has another key, or is no valid URL. `Unsupported` for a URL without the feature
    /// `object-store`. `VersionTooNew`, `Io`.
    pub fn start(
        host: &Host,
        engine: &Arc<dyn KvEngine>,
        url: &EngineUrl,
        archive: &Archive,
        options: ArchiveOptions,
    ) -> Result<Self> {
        Self::check(host, url, archive, &options)?;
        let shared = Arc::new(shared_of(host, engine, url, archive, options)?);
        let mut tasks = Tasks {
            backlog: Runner::new(Backlog),
            shipper: Runner::new(Shipper::default()),
            keeper: Runner::new(Keeper::default()),
        };
        let mut archiver = Self { shared, stepped: None };
        let shared = &archiver.shared;
        if host.background.is_stepped() {
            tasks.shipper.step(shared);
            archiver.stepped = Some(Mutex::new(tasks));
        } else {
            tasks.backlog.spawn(shared)?;
            tasks.shipper.spawn(shared)?;
            tasks.keeper.spawn(shared)?;
            drop(shared.wait_while(PATIENCE, |it| it.current.is_none() && it.failures == 0));
        }
        let mut state = archiver.shared.state();
        state.has_started = true;
        let refusal = state.error_of(Task::Log).cloned().filter(is_refusal);
        drop(state);
        refusal.map_or(Ok(archiver), Err)
    }

    /// Changes the options.
    ///
    /// # Errors
    /// `InvalidArgument` for one that is out of its range.
    pub fn set_options(&self, options: ArchiveOptions) -> Result<()> {
        options.check()?;
        self.shared.state().options = options;
        self.shared.wake(Task::Log);
        Ok(())
    }

    /// Returns how far it has come. It waits for no I/O.
    pub fn status(&self) -> ArchiveStatus {
        let shared = &self.shared;
        let end = shared.log_end().unwrap_or(0);
        let state = shared.state();
        let covered = state.current.map_or(shared.end_at_start, |current| current.covered);
        let backlog_bytes = end.saturating_sub(covered);
        let is_complete = backlog_bytes == 0 && state.has_base();
        let since_complete = shared.monotonic().saturating_sub(state.complete_at);
        ArchiveStatus {
            oldest: state.restorable.map(|(oldest, _)| oldest),
            newest: state.restorable.map(|(_, newest)| newest),
            position: ChangePosition(state.current.map_or(0, |current| current.position)),
            lag: if is_complete { Duration::ZERO } else { since_complete },
            backlog_bytes,
            failures: state.failures,
            gaps: state.gaps,
            error: state.errors.iter().flatten().next().cloned(),
        }
    }

    /// Uploads all that is written, and returns when this moment can be restored. Blocks.
    ///
    /// # Errors
    /// The first failure from now on that keeps it from that; `Busy` after `patience`; `Closed`
    /// after [`stop`](Self::stop). The archiver goes on trying.
    pub fn catch_up(&self, patience: Duration) -> Result<()> {
        let shared = &self.shared;
        let failures = shared.state().failures;
        let asked = shared.ask_for_upload();
        shared.wake(Task::Checkpoints);
        let outcome = |state: &State| {
            if state.served >= asked && state.has_base() {
                return Some(Ok(()));
            }
            let of_base = state.error_of(Task::Checkpoints).filter(|_| !state.has_base());
            let error = state.error_of(Task::Log).or(of_base).filter(|_| state.failures > failures);
            error.cloned().or_else(|| state.is_stopped.then(stopped)).map(Err)
        };
        let outcome = match &self.stepped {
            Some(tasks) => lock(tasks).run_until(shared, outcome),
            None => outcome(&shared.wait_while(patience, |state| outcome(state).is_none())),
        };
        outcome.unwrap_or_else(|| {
            let message = format!("the upload has not caught up within {patience:?}");
            Err(Error::new(ErrorKind::Busy, "archive", message))
        })
    }

    /// Ends the uploads. Call it before the engine is closed, after a last
    /// [`catch_up`](Self::catch_up). The engine goes on logging every write until the archiver is
    /// dropped, and the next archiver uploads those. Blocks for up to three seconds.
    pub fn stop(&self) {
        let was_stopped = std::mem::replace(&mut self.shared.state().is_stopped, true);
        self.shared.changed.notify_all();
        if !was_stopped {
            drop(self.shared.wait_while(PATIENCE, |state| state.threads > 0));
        }
    }
}

impl Drop for Archiver {
    fn drop(&mut self) {
        self.stop();
        *lock(&self.shared.feed) = None;
    }
}

impl std::fmt::Debug for Archiver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Archiver").field("archive", &self.shared.archive).finish_non_exhaustive()
    }
}

impl Tasks {
    /// Steps the tasks in turn, until there is an outcome and no upload is asked for.
    fn run_until(
        &mut self,
        shared: &Shared,
        outcome: impl Fn(&State) -> Option<Result<()>>,
    ) -> Option<Result<()>> {
        while shared.check_running().is_ok() {
            self.backlog.step(shared);
            self.shipper.step(shared);
            self.keeper.step(shared);
            let state = shared.state();
            let is_at_rest = state.served == state.asked;
            match outcome(&state) {
                Some(Ok(())) if !is_at_rest && state.error_of(Task::Log).is_none() => {}
                None => {}
                done => return done,
            }
        }
        Some(Err(stopped()))
    }
}

fn shared_of(
    host: &Host,
    engine: &Arc<dyn KvEngine>,
    url: &EngineUrl,
    archive: &Archive,
    options: ArchiveOptions,
) -> Result<Shared> {
    let changes = engine.as_changes().filter(|changes| changes.history().is_some());
    let changes = changes.filter(|_| engine.as_checkpoint().is_some()).ok_or_else(|| {
        Error::unsupported("archive", "the engine lacks checkpoints or a durable change feed")
    })?;
    // Only the destination knows how much of the log it lacks. Until it answers, all is kept.
    let feed = match host.wait(changes.subscribe_deltas(changes.oldest_position())) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            host.wait(changes.subscribe_deltas(None))
        }
        feed => feed,
    };
    let directory = host.fs.absolute(url.path())?;
    let files = StoreFiles::new(host, &directory);
    files.remove_checkpoints()?;
    let complete_at = host.env.clock.monotonic();
    Ok(Shared {
        host: host.clone(),
        engine: Arc::downgrade(engine),
        layers: Identity::new(url.wrapper(), url.engine()).to_string(),
        files,
        archive: archive.resolved(host, &directory)?,
        keys: archive.read_keys(host)?,
        started_at: host.env.clock.timestamp(),
        end_at_start: changes.position().0,
        feed: Mutex::new(Some(feed?)),
        listing: Mutex::default(),
        state: Mutex::new(State { options, complete_at, ..State::default() }),
        changed: Condvar::new(),
    })
}
