//! [`CommandStream`]: the commands for the replicas of one edition.
//!
//! Its offsets only grow, also from one id to the next. So an acknowledgement under an earlier id
//! never covers a later write.
//!
//! Lock order: `state` is a leaf. Writers take it while they hold their keys.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferrokit_engine::Env;
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::configuration::settings::output_limits::Class;
use ferrokit_server_core::system::lock;
use tokio::sync::Notify;

use super::backlog::Backlog;
use super::edition::Edition;
use super::encoding::{Commit, GETACK, PING};
use super::refusal::SyncRefusal;
use crate::parameters::{ReplicationSettings, memory_backlog_bytes};
use crate::state::records::{Id, Progress, RedisPosition};

/// A place between two commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Position {
    pub offset: u64,
    /// The database that is selected there.
    pub database: u32,
}

/// What an open stream has.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Extent {
    pub(crate) edition: Edition,
    pub id: Id,
    pub kept_from: u64,
    /// Its end.
    pub position: Position,
}

impl Extent {
    pub(crate) fn kept_bytes(&self) -> u64 {
        self.position.offset - self.kept_from
    }

    /// The progress of a replica that is at the end.
    pub(crate) fn progress(&self) -> Progress {
        let Position { offset, database } = self.position;
        Progress::Redis { stream: self.id, offset, database }
    }
}

pub struct CommandStream {
    pub(crate) edition: Edition,
    /// A copy of `state.open.is_some()`, which every commit reads.
    is_open: AtomicBool,
    state: Mutex<State>,
    /// Notified when the stream grows while a reader waits, and when it ends.
    has_news: Notify,
    settings: Arc<Settings>,
    env: Env,
}

struct State {
    open: Option<Open>,
    /// The offset after the last command that is no PING or GETACK. While the stream is closed, the
    /// offset at which it will begin.
    writes_end: u64,
    /// Why it has last ended.
    ending: String,
    refusal: Option<SyncRefusal>,
}

struct Open {
    id: Id,
    backlog: Backlog,
    database: u32,
    /// The offset of each reader, by its client's id.
    readers: Vec<(u64, u64)>,
    is_awaited: bool,
    /// The offset after the last GETACK.
    asked_through: u64,
    /// The end of the stream at the last upkeep.
    seen_end: u64,
    /// When it last had a reader. `None` until a full sync has begun in it.
    used_at: Option<Duration>,
    /// During a cut: where the commits so far have ended. The first is the end of none.
    cut: Option<Vec<Position>>,
}

impl Open {
    fn position(&self) -> Position {
        Position { offset: self.backlog.end(), database: self.database }
    }
}

impl CommandStream {
    pub fn new(edition: Edition, env: &Env, settings: &Arc<Settings>) -> Self {
        // A replica without an append-only file has synced the offset 0.
        let state = State { open: None, writes_end: 1, ending: String::new(), refusal: None };
        Self {
            edition,
            is_open: AtomicBool::new(false),
            state: Mutex::new(state),
            has_news: Notify::new(),
            settings: Arc::clone(settings),
            env: env.clone(),
        }
    }

    #[inline]
    pub fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }

    pub(crate) fn extent(&self) -> Option<Extent> {
        lock(&self.state).open.as_ref().map(|open| self.extent_of(open))
    }

    fn extent_of(&self, open: &Open) -> Extent {
        let kept_from = open.backlog.start();
        Extent { edition: self.edition, id: open.id, kept_from, position: open.position() }
    }

    /// A replica that has acknowledged this offset has all writes so far.
    pub(crate) fn writes_end(&self) -> u64 {
        lock(&self.state).writes_end
    }

    pub fn refusal(&self) -> Option<SyncRefusal> {
        lock(&self.state).refusal.clone()
    }

    pub(crate) fn set_refusal(&self, refusal: Option<SyncRefusal>) {
        lock(&self.state).refusal = refusal;
    }

    /// Opens the stream unless it is open, and reads it from its end. The store must have the tap.
    pub(crate) fn read_from_end(&self, client: u64) -> Reader<'_> {
        let State { open, writes_end, .. } = &mut *lock(&self.state);
        let open = open.get_or_insert_with(|| Open {
            id: Id::random(&*self.env.random),
            backlog: Backlog::empty_at(*writes_end),
            database: 0,
            readers: Vec::new(),
            is_awaited: false,
            asked_through: 0,
            seen_end: 0,
            used_at: None,
            cut: None,
        });
        self.is_open.store(true, Ordering::SeqCst);
        let offset = open.backlog.end();
        open.readers.push((client, offset));
        Reader { stream: self, id: open.id, client, offset }
    }

    /// Reads the stream from a position on, if the backlog has it.
    pub(crate) fn resume(&self, client: u64, asked: RedisPosition) -> Option<Reader<'_>> {
        let RedisPosition { stream: id, offset } = asked;
        let mut state = lock(&self.state);
        let open = state.open.as_mut().filter(|open| open.id == id)?;
        if !(open.backlog.start()..=open.backlog.end()).contains(&offset) {
            return None;
        }
        open.readers.push((client, offset));
        Some(Reader { stream: self, id, client, offset })
    }

    /// Disconnects the replicas. They need a full sync.
    pub fn end(&self, why: &str) {
        self.end_locked(&mut lock(&self.state), why);
    }

    /// Ends the stream, and refuses a full sync.
    pub(crate) fn refuse(&self, refusal: SyncRefusal) {
        let mut state = lock(&self.state);
        if state.open.is_some() {
            tracing::error!(edition = %self.edition, %refusal, "replication to Redis has stopped");
        }
        self.end_locked(&mut state, &refusal.to_string());
        state.refusal = Some(refusal);
    }

    fn end_locked(&self, state: &mut State, why: &str) {
        let Some(open) = state.open.take() else { return };
        self.is_open.store(false, Ordering::SeqCst);
        state.writes_end = open.backlog.end() + 1;
        why.clone_into(&mut state.ending);
        self.has_news.notify_waiters();
    }

    /// Appends the commands of a commit. `cut_count` is its number in the store's cut.
    pub(super) fn append_commit(&self, commit: &Commit, cut_count: Option<u64>) {
        let State { open: Some(open), writes_end, .. } = &mut *lock(&self.state) else { return };
        let before = open.position();
        let selected = commit.write(open.database, |bytes| self.push(open, bytes));
        open.database = selected;
        let after = open.position();
        if after != before {
            *writes_end = after.offset;
        }
        if let Some(ends) = open.cut.as_mut().filter(|_| cut_count.is_some()) {
            ends.extend(ends.is_empty().then_some(before));
            ends.push(after);
        }
    }

    /// Appends a command that belongs to no database.
    pub(super) fn append_command(&self, command: &[u8]) {
        let State { open: Some(open), writes_end, .. } = &mut *lock(&self.state) else { return };
        self.push(open, command);
        *writes_end = open.backlog.end();
    }

    /// Asks the replicas to acknowledge the last writes, unless that was done.
    pub(crate) fn ask_for_news(&self) {
        let State { open: Some(open), writes_end, .. } = &mut *lock(&self.state) else { return };
        if open.asked_through <= *writes_end {
            self.ask(open);
        }
    }

    /// Asks the replicas to acknowledge the whole stream. Returns what it has had before that.
    pub(super) fn ask_for_ack(&self) -> Option<Extent> {
        let mut state = lock(&self.state);
        let open = state.open.as_mut()?;
        let extent = self.extent_of(open);
        self.ask(open);
        Some(extent)
    }

    fn ask(&self, open: &mut Open) {
        self.push(open, GETACK);
        open.asked_through = open.backlog.end();
    }

    fn push(&self, open: &mut Open, bytes: &[u8]) {
        if open.backlog.append(bytes) {
            self.trim(open);
        }
        if std::mem::take(&mut open.is_awaited) {
            self.has_news.notify_waiters();
        }
    }

    /// Keeps `repl-backlog-size`. A reader that lags may hold on to more, up to its output limit.
    fn trim(&self, open: &mut Open) {
        let wanted_from = open.backlog.end().saturating_sub(memory_backlog_bytes(&self.settings));
        let held_from = match self.settings.client_output_buffer_limit.hard_bytes(Class::Replica) {
            0 => 0,
            bytes => wanted_from.saturating_sub(bytes as u64),
        };
        let offsets = open.readers.iter().map(|(_, offset)| *offset);
        let needed_from = offsets.filter(|offset| *offset >= held_from).fold(wanted_from, u64::min);
        open.backlog.drop_before(needed_from);
    }

    /// Sends a heartbeat in a quiet stream, and ends one that nobody uses.
    pub fn upkeep(&self) {
        let mut state = lock(&self.state);
        let Some(open) = &mut state.open else { return };
        let now = self.env.clock.monotonic();
        self.trim(open);
        if !open.readers.is_empty() {
            open.used_at = open.used_at.and(Some(now));
            if open.seen_end == open.backlog.end() {
                self.push(open, PING);
            }
            open.seen_end = open.backlog.end();
            return;
        }
        let ttl = Duration::from_secs(self.settings.replication().repl_backlog_ttl.get_unsigned());
        if open.used_at.is_none_or(|at| !ttl.is_zero() && now.saturating_sub(at) > ttl) {
            self.end_locked(&mut state, "no replica has come within repl-backlog-ttl");
        }
    }

    pub(crate) fn has_readers(&self) -> bool {
        lock(&self.state).open.as_ref().is_some_and(|open| !open.readers.is_empty())
    }

    /// Works on the stream, if it still has this id. The error says why it has ended.
    fn with_open<T>(&self, id: Id, work: impl FnOnce(&mut Open) -> T) -> Result<T, String> {
        let State { open, ending, .. } = &mut *lock(&self.state);
        open.as_mut().filter(|open| open.id == id).map(work).ok_or_else(|| ending.clone())
    }

    /// Records where each commit of the next cut ends. There is one cut at a time.
    pub(crate) fn mark_commits(&self, id: Id) -> Result<CommitMarks<'_>, String> {
        self.with_open(id, |open| open.cut = Some(Vec::new()))?;
        Ok(CommitMarks { stream: self, id })
    }
}

/// The ends of the commits of a cut.
pub(crate) struct CommitMarks<'s> {
    stream: &'s CommandStream,
    id: Id,
}

impl CommitMarks<'_> {
    /// Where the stream was after so many commits of the cut. `None` if it has not got them yet.
    pub(crate) fn after(&self, commits: u64) -> Result<Option<Position>, String> {
        self.stream.with_open(self.id, |open| match open.cut.as_deref()? {
            [] if commits == 0 => Some(open.position()),
            ends => ends.get(usize::try_from(commits).ok()?).copied(),
        })
    }
}

impl Drop for CommitMarks<'_> {
    fn drop(&mut self) {
        _ = self.stream.with_open(self.id, |open| open.cut = None);
    }
}

/// Reads a stream for one replica. Its errors say why that must be disconnected.
pub(crate) struct Reader<'s> {
    pub stream: &'s CommandStream,
    pub id: Id,
    pub client: u64,
    offset: u64,
}

impl<'s> Reader<'s> {
    /// The offset of the next byte.
    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    pub(crate) fn unread_bytes(&self) -> Result<u64, String> {
        self.stream.with_open(self.id, |open| open.backlog.end() - self.offset)
    }

    /// Keeps the stream for `repl-backlog-ttl`, because a replica has a position in it.
    pub(crate) fn note_used(&self) -> Result<(), String> {
        let now = self.stream.env.clock.monotonic();
        self.stream.with_open(self.id, |open| open.used_at = Some(now))
    }

    /// Appends up to `bytes_max` bytes to `out`.
    pub(crate) fn read(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> Result<(), String> {
        let read = self.stream.with_open(self.id, |open| {
            self.offset += open.backlog.copy(self.offset, bytes_max, out)? as u64;
            let own = open.readers.iter_mut().find(|(client, _)| *client == self.client)?;
            own.1 = self.offset;
            Some(())
        });
        read?.ok_or_else(|| "it has passed its client-output-buffer-limit".to_owned())
    }

    /// Completes when the stream has bytes after the present offset, or has ended.
    pub(crate) fn news(&self) -> impl Future<Output = ()> + use<'s> {
        let Self { stream, id, offset, .. } = *self;
        async move {
            let notified = stream.has_news.notified();
            let must_wait = stream.with_open(id, |open| {
                let is_at_end = open.backlog.end() == offset;
                open.is_awaited |= is_at_end;
                is_at_end
            });
            if must_wait == Ok(true) {
                notified.await;
            }
        }
    }
}

impl Drop for Reader<'_> {
    fn drop(&mut self) {
        let leave = |open: &mut Open| open.readers.retain(|(client, _)| *client != self.client);
        _ = self.stream.with_open(self.id, leave);
    }
}
