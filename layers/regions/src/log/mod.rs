//! The deltas of this store's commits, until all regions have them.
//!
//! A commit writes its entry in its own batch, usually into a *ring* of keys. The engine overwrites
//! those in place, and has nothing to compact. [`Log::maintain`] frees the ring: it packs the entries
//! that some region still lacks into *segments*.
//!
//! The shadows have all that the log has. The log adds the order and the bounds of commits.

mod format;
mod maintenance;
mod reading;
#[cfg(test)]
mod tests;
mod window;

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};

use ferrokit_engine::{Error, UnixMillis, WriteBatch};
use ferrokit_primitives::lock;
use ferrokit_redis::backlog::Share;
use ferrokit_redis::keyspaces::REGION;
use ferrokit_redis::{Result, Store};
use tokio::sync::Notify;

use self::format::{MARGIN_BYTES, entry_key, push_entry_end};
pub(crate) use self::maintenance::Retention;
pub use self::reading::Commits;
use self::window::Window;

/// The log of one store. Its numbers mean nothing to another writer. The `async` methods fail with
/// the engine's errors.
pub struct Log {
    window: Mutex<Window>,
    /// Keeps maintenance from moving entries while they are read from the engine.
    moving: tokio::sync::RwLock<()>,
    ended: Notify,
    share: Share,
}

impl Log {
    /// Finds the commits of earlier writers.
    pub async fn open(store: &Store) -> Result<Self> {
        let window = Mutex::new(reading::recover(store).await?);
        let share = store.backlogs().share();
        let log = Self { window, moving: Default::default(), ended: Notify::new(), share };
        log.account(&log.window());
        Ok(log)
    }

    /// Takes the next number, while the commit holds its keys. No later commit can be read before
    /// this one has [ended](Self::end), so that must follow in any case.
    pub fn reserve(&self, now: UnixMillis) -> u64 {
        self.window().reserve(now)
    }

    /// Adds the entry of a commit to its batch. This empties `commit`.
    ///
    /// # Errors
    /// `InvalidArgument` if the engine cannot hold it.
    pub fn add_to(
        &self,
        store: &Store,
        number: u64,
        commit: &mut Vec<u8>,
        batch: &mut WriteBatch,
    ) -> Result<()> {
        let limits = store.engine().capabilities();
        let limit = limits.max_value_bytes.min(limits.max_batch_bytes).saturating_sub(MARGIN_BYTES);
        if commit.len() > limit {
            let why = format!("a commit may change up to {limit} bytes of shared keys");
            return Err(Error::invalid("regions", why).into());
        }
        let held = Arc::from(commit.as_slice());
        let mut window = self.window();
        let (place, time) = window.fill(number, held);
        self.account(&window);
        drop(window);
        push_entry_end(commit, number, time);
        batch.put(REGION, &entry_key(number, place), commit, None);
        commit.clear();
        Ok(())
    }

    /// Ends a commit. If it may have failed, the engine decides whether the log has it.
    pub fn end(&self, number: u64, is_written: bool) {
        let is_awaited = self.window().end(number, is_written);
        if is_awaited {
            self.ended.notify_waiters();
        }
    }

    /// The lowest number that the log still has.
    pub fn first(&self) -> u64 {
        self.window().first()
    }

    /// The lowest number that is not reserved.
    pub fn next(&self) -> u64 {
        self.window().next()
    }

    /// The bytes of the commits.
    pub fn bytes(&self) -> u64 {
        self.window().bytes()
    }

    /// When a commit began, or else the first one of its segment or of the log. `None` if the log
    /// has none from this number on.
    pub fn time_of(&self, number: u64) -> Option<UnixMillis> {
        self.window().time_of(number)
    }

    /// Waits until a [read](Self::read) from this number would advance.
    pub async fn wait_for(&self, number: u64) {
        loop {
            let ended = pin!(self.ended.notified());
            if self.window().has_ended_or_await(number) {
                return;
            }
            ended.await;
        }
    }

    /// Tells the store what the log takes, so that it does not count as data.
    fn account(&self, window: &Window) {
        self.share.set(window.backlog_bytes());
    }

    fn window(&self) -> MutexGuard<'_, Window> {
        lock(&self.window)
    }
}
