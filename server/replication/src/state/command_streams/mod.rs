//! [`CommandStreams`]: the changes of this server as commands, for replicas that run Redis or Valkey.
//!
//! The streams are the store's [`Tap`] while one of them is open. Each [`Edition`] has its own, so a
//! value that one kind of replica cannot hold stops only that kind.
//!
//! | module | subject |
//! |---|---|
//! | `edition` | what a replica is, by its handshake |
//! | `stream`, `backlog`, `encoding` | one stream and its readers; its memory; its bytes |
//! | `refusal` | why there is no full sync |
//! | `early_expiries` | the keys that may expire before the server looks for that |
//!
//! Lock order: `is_tapped` or `cutting`, then the keys of the store, then one stream.

mod backlog;
mod early_expiries;
mod edition;
mod encoding;
mod refusal;
mod stream;

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ferrokit_engine::Env;
use ferrokit_redis::changes::{Change, Changes, Op, Tap};
use ferrokit_redis::dump::functions;
use ferrokit_redis::rdb::Abilities;
use ferrokit_redis_client::push_request;
use ferrokit_server_core::clients::pubsub::{Kind, Relay};
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::scripts::{Libraries, Library};

use self::early_expiries::EarlyExpiries;
use self::encoding::Commit;
use crate::parameters::ReplicationSettings;

pub(crate) use self::early_expiries::KeyName;
pub(crate) use self::edition::{Edition, Handshake};
pub(crate) use self::refusal::{Obstacle, SyncRefusal};
pub(crate) use self::stream::{CommandStream, Extent, Position, Reader};

thread_local! {
    static COMMIT: RefCell<Commit> = RefCell::default();
}

pub struct CommandStreams {
    streams: [CommandStream; Edition::ALL.len()],
    /// Whether the store has the tap. It is held while that changes.
    pub(crate) is_tapped: tokio::sync::Mutex<bool>,
    /// Held during a cut of the store.
    pub(crate) cutting: tokio::sync::Mutex<()>,
    pub(crate) early_expiries: EarlyExpiries,
    /// The databases that were swapped, as bits.
    swapped: AtomicU64,
    settings: Arc<Settings>,
}

/// The offset after all writes so far, in each stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Ends([u64; Edition::ALL.len()]);

impl Ends {
    /// No replica ever has these.
    pub(crate) const UNREACHABLE: Self = Self([u64::MAX; Edition::ALL.len()]);

    pub fn of(&self, edition: Edition) -> u64 {
        self.0[edition as usize]
    }
}

impl CommandStreams {
    pub fn new(env: &Env, settings: &Arc<Settings>) -> Self {
        Self {
            streams: Edition::ALL.map(|edition| CommandStream::new(edition, env, settings)),
            is_tapped: tokio::sync::Mutex::default(),
            cutting: tokio::sync::Mutex::default(),
            early_expiries: EarlyExpiries::default(),
            swapped: AtomicU64::new(0),
            settings: Arc::clone(settings),
        }
    }

    pub fn of(&self, edition: Edition) -> &CommandStream {
        &self.streams[edition as usize]
    }

    pub fn iter(&self) -> impl Iterator<Item = &CommandStream> {
        self.streams.iter()
    }

    pub(crate) fn open_ones(&self) -> impl Iterator<Item = &CommandStream> {
        self.iter().filter(|stream| stream.is_open())
    }

    pub(crate) fn has_open(&self) -> bool {
        self.open_ones().next().is_some()
    }

    pub(crate) fn extents(&self) -> impl Iterator<Item = Extent> {
        self.open_ones().filter_map(CommandStream::extent)
    }

    pub fn ends(&self) -> Ends {
        Ends(self.streams.each_ref().map(CommandStream::writes_end))
    }

    /// Asks all replicas for their offsets. Returns what the streams have had before that.
    pub(crate) fn ask_for_acks(&self) -> Vec<Extent> {
        self.iter().filter_map(CommandStream::ask_for_ack).collect()
    }

    pub(crate) fn end_all(&self, why: &str) {
        self.iter().for_each(|stream| stream.end(why));
    }

    /// The databases that were swapped since the last call, as bits.
    pub(crate) fn take_swapped(&self) -> u64 {
        self.swapped.swap(0, Ordering::AcqRel)
    }

    /// Sends the libraries that were just stored. The caller still has the right to change them.
    ///
    /// The command replaces them all, so it may also follow a file that has the change already.
    pub(crate) fn note_libraries(&self, libraries: &Libraries) {
        if !self.has_open() {
            return;
        }
        if let Some(refusal) = SyncRefusal::for_libraries(libraries, &self.settings) {
            return self.open_ones().for_each(|stream| stream.refuse(refusal.clone()));
        }
        let texts = || libraries.of_engine(Library::LUA).map(|library| &*library.source.text);
        match texts().count() {
            0 => self.send(&[b"FUNCTION", b"FLUSH"]),
            _ => self.send(&[b"FUNCTION", b"RESTORE", &functions::write(texts()), b"FLUSH"]),
        }
    }

    fn send(&self, words: &[&[u8]]) {
        let mut command = Vec::new();
        push_request(&mut command, words);
        self.open_ones().for_each(|stream| stream.append_command(&command));
    }

    fn note_for_expiry(&self, change: &Change<'_>) {
        if change.op == Op::Swap {
            self.swapped.fetch_or(1 << change.database.0, Ordering::AcqRel);
        }
        if change.expire_at.is_some() && !self.early_expiries.is_watched() {
            self.early_expiries.add(change.database, change.key);
        }
    }

    /// Ends the streams whose replicas cannot repeat a change.
    fn stop_unable(&self, change: &Change<'_>) {
        // Nearly all changes pass this test, which needs no parameter.
        if Abilities::default().check(change).is_ok() {
            return;
        }
        let features = *self.settings.replication().repl_redis_features.get();
        for stream in self.open_ones() {
            if let Err(key) = stream.edition.abilities(features).check(change) {
                let obstacle = Obstacle::Keys { listed: vec![key], count: 1 };
                stream.refuse(SyncRefusal::while_there_is(obstacle));
            }
        }
    }
}

impl Tap for CommandStreams {
    fn committed(&self, changes: Changes<'_>, cut_count: Option<u64>) {
        COMMIT.with_borrow_mut(|commit| {
            let mut suits_all = true;
            for change in changes.clone() {
                self.note_for_expiry(&change);
                self.stop_unable(&change);
                suits_all &= !Abilities::default().skips(&change);
                commit.add(&change);
            }
            for stream in self.open_ones() {
                if !suits_all {
                    let features = *self.settings.replication().repl_redis_features.get();
                    let abilities = stream.edition.abilities(features);
                    commit.clear();
                    let kept = changes.clone().filter(|it| !abilities.skips(it));
                    kept.for_each(|it| commit.add(&it));
                }
                stream.append_commit(commit, cut_count);
            }
            commit.clear();
        });
    }

    fn lost(&self) {
        self.end_all("a write was too large for the stream, or its outcome is not known");
    }
}

impl Relay for CommandStreams {
    fn relay(&self, kind: Kind, channel: &[u8], text: &[u8]) {
        if self.has_open() {
            let name: &[u8] = if kind == Kind::ShardChannel { b"SPUBLISH" } else { b"PUBLISH" };
            self.send(&[name, channel, text]);
        }
    }
}
