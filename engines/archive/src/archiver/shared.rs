//! [`Shared`]: the state of an archiver, and how its tasks wake each other.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use ferrokit_engine::{Changes, DeltaFeed, Error, ErrorKind, KvEngine, Result, UnixMillis};
use ferrokit_primitives::lock;
use ferrokit_storage::{Host, KeyRing};

use super::ArchiveOptions;
use crate::location::Archive;
use crate::names::{TimelineId, TimelineName};
use crate::objects::{Objects, Owner};
use crate::store_files::StoreFiles;

/// The tasks of an archiver. Each has a thread, so a destination that hangs delays no other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Task {
    Log,
    Checkpoints,
    Backlog,
}

pub(super) struct Shared {
    pub(super) host: Host,
    /// A thread that hangs must not keep the directory locked.
    pub(super) engine: Weak<dyn KvEngine>,
    /// The engine and its wrapper, as in a URL.
    pub(super) layers: String,
    pub(super) files: StoreFiles,
    pub(super) archive: Archive,
    pub(super) keys: Option<Arc<KeyRing>>,
    /// The wall clock at the start.
    pub(super) started_at: UnixMillis,
    /// The end of the log at the start.
    pub(super) end_at_start: u64,
    /// It keeps the unread log, and makes the engine log every write. So it is only ever replaced,
    /// until the archiver is dropped. The lock is never held during a request to the destination.
    pub(super) feed: Mutex<Option<Box<dyn DeltaFeed>>>,
    /// Held while the archive is listed for the retention, and by the shipper, whose work would disturb that.
    pub(super) listing: Mutex<()>,
    pub(super) state: Mutex<State>,
    /// Notified after each step of a task, and by each wake.
    pub(super) changed: Condvar,
}

/// A destination that has proved to be this store's.
pub(super) struct Connection {
    pub(super) objects: Objects,
    pub(super) owner: Owner,
}

/// The timeline that is being written.
#[derive(Clone, Copy)]
pub(super) struct Current {
    pub(super) beginning: TimelineName,
    /// The log before it is uploaded.
    pub(super) position: u64,
    /// No record lies between `position` and this one, though the mark of a closing may.
    pub(super) covered: u64,
    /// All records up to this time are uploaded.
    pub(super) until: UnixMillis,
    /// Whether a checkpoint leads to it.
    pub(super) has_base: bool,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) options: ArchiveOptions,
    /// Until then, a refusal is the error of the start.
    pub(super) has_started: bool,
    pub(super) is_stopped: bool,
    pub(super) threads: usize,
    /// For each task: whether it is to run at once.
    pub(super) is_woken: [bool; 3],
    /// For each task: the failure of its last step.
    pub(super) errors: [Option<Error>; 3],
    pub(super) failures: u64,
    pub(super) gaps: u64,
    pub(super) connection: Option<Arc<Connection>>,
    pub(super) current: Option<Current>,
    /// A timeline whose beginning has vanished from the destination.
    pub(super) lost: Option<TimelineId>,
    /// The first and the last restorable moment.
    pub(super) restorable: Option<(UnixMillis, UnixMillis)>,
    /// When all writes were last restorable, by the monotonic clock.
    pub(super) complete_at: Duration,
    /// Counts the requests to upload all that is written, and tells when the last one was made.
    pub(super) asked: u64,
    pub(super) asked_at: UnixMillis,
    /// The requests that are fulfilled.
    pub(super) served: u64,
}

impl State {
    pub(super) fn error_of(&self, task: Task) -> Option<&Error> {
        self.errors[task as usize].as_ref()
    }

    pub(super) fn note_lost(&mut self, timeline: TimelineId) {
        self.lost = Some(timeline);
        if let Some(current) = self.current.as_mut().filter(|it| it.beginning.id == timeline) {
            current.has_base = false;
        }
    }

    pub(super) fn has_base(&self) -> bool {
        self.current.is_some_and(|current| current.has_base)
    }
}

impl Shared {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub(super) fn now(&self) -> UnixMillis {
        self.host.env.clock.timestamp()
    }

    pub(super) fn monotonic(&self) -> Duration {
        self.host.env.clock.monotonic()
    }

    pub(super) fn engine(&self) -> Result<Arc<dyn KvEngine>> {
        self.engine.upgrade().ok_or_else(stopped)
    }

    pub(super) fn with_changes<T>(
        &self,
        call: impl FnOnce(&dyn Changes) -> Result<T>,
    ) -> Result<T> {
        call(self.engine()?.as_changes().ok_or_else(stopped)?)
    }

    pub(super) fn log_end(&self) -> Result<u64> {
        self.with_changes(|changes| Ok(changes.position().0))
    }

    pub(super) fn check_running(&self) -> Result<()> {
        if self.state().is_stopped { Err(stopped()) } else { Ok(()) }
    }

    pub(super) fn wake(&self, task: Task) {
        self.state().is_woken[task as usize] = true;
        self.changed.notify_all();
    }

    /// Asks for the upload of all that is written. Returns the value of `served` at which it is done.
    pub(super) fn ask_for_upload(&self) -> u64 {
        let mut state = self.state();
        state.asked += 1;
        state.asked_at = self.now();
        state.is_woken[Task::Log as usize] = true;
        self.changed.notify_all();
        state.asked
    }

    /// Waits while `is_pending`, for at most `patience` of real time.
    pub(super) fn wait_while(
        &self,
        patience: Duration,
        is_pending: impl FnMut(&mut State) -> bool,
    ) -> MutexGuard<'_, State> {
        let waited = self.changed.wait_timeout_while(self.state(), patience, is_pending);
        waited.unwrap_or_else(PoisonError::into_inner).0
    }
}

pub(super) fn stopped() -> Error {
    Error::new(ErrorKind::Closed, "archive", "the archiver has stopped")
}

/// Returns whether a retry cannot help.
pub(super) fn is_refusal(error: &Error) -> bool {
    use ErrorKind::{InvalidArgument, Unsupported, VersionTooNew};
    matches!(error.kind(), InvalidArgument | Unsupported | VersionTooNew)
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
