//! [`Scripts`]: the server's Lua scripts, libraries of functions and interpreters.
//!
//! Lock order: the keys of a transaction come first, then an interpreter or the right to change the
//! libraries. EXEC keeps that right until its commit, and holds all keys meanwhile. The holder of
//! one of those two never waits for another transaction.

pub(crate) mod cache;
mod libraries;
mod outbox;
mod pool;
mod source;
pub mod wasm;
mod watchdog;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use arc_swap::ArcSwap;
use ferrokit_redis::Refusal;

pub use cache::Script;
pub use libraries::{
    Existing, LIBRARIES_BYTES_MAX, Libraries, Library, LibraryChange, Loader, log, reload,
};
pub(crate) use outbox::Outbox;
pub(crate) use watchdog::{Kind, OVERTIME, Watchdog};

/// What all workers share about scripts.
pub struct Scripts {
    pub cache: cache::Cache,
    pub libraries: ArcSwap<Libraries>,
    /// Held while the libraries are changed.
    pub changing: Arc<tokio::sync::Mutex<()>>,
    pub(crate) pool: pool::Pool,
    pub running: watchdog::RunningScripts,
    /// Set by DEBUG SET-DISABLE-DENY-SCRIPTS.
    pub(crate) allows_noscript: AtomicBool,
}

impl Scripts {
    /// The memory of the texts and of the idle interpreters. Running ones have reservations.
    pub(crate) fn kept_bytes(&self) -> u64 {
        let texts = self.cache.size().1 + self.libraries.load().bytes() as u64;
        texts + self.pool.bytes() + self.pool.sandbox_bytes()
    }

    pub fn new(workers: usize, memory: ferrokit_work::Allowance) -> Self {
        Self {
            cache: cache::Cache::new(memory),
            libraries: ArcSwap::default(),
            changing: Arc::default(),
            pool: pool::Pool::new(workers),
            running: watchdog::RunningScripts::default(),
            allows_noscript: AtomicBool::new(false),
        }
    }
}

/// A refusal with a text that begins with its code.
pub fn refusal(text: String) -> Refusal {
    Refusal::Text(text.into())
}
