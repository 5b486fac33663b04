//! [`Store`]: an engine with the state that Redis semantics need.
//!
//! The state has ten parts. Each has a module, whose methods alone touch its fields. Nothing here
//! writes to the engine.

mod accesses;
pub(crate) mod backend;
mod cursors;
pub(crate) mod expiry;
mod extensions;
mod listeners;
mod locks;
mod paging;
mod quota;
pub(crate) mod recording;
pub(crate) mod settings;
pub(crate) mod timers;

use std::sync::Arc;

use ferrokit_engine::eviction::AccessTable;
use ferrokit_engine::{Env, KvEngine, PartitionId, PartitionView, Result};

use self::accesses::Accesses;
use self::backend::Backend;
use self::cursors::Cursors;
pub(crate) use self::cursors::{CURSORS_PER_STEP, cursor_key};
use self::expiry::ExpirySchedule;
use self::extensions::Extensions;
use self::listeners::Listeners;
use self::locks::Locks;
use self::paging::Paging;
pub(crate) use self::paging::{
    Judged, Orphan, Progress, Snapshot, StepOutcome, TOO_OLD, Task, pages_among,
};
pub(crate) use self::quota::LARGE_WRITE_BYTES;
use self::recording::Recording;
use self::settings::Settings;
pub use crate::layout::keyspaces::DATABASES;

/// An engine with Redis semantics. All threads of a frontend share one store; a [`Db`](crate::Db) is one
/// caller's view of one database.
pub struct Store {
    backend: Backend,
    settings: Settings,
    locks: Locks,
    listeners: Listeners,
    recording: Recording,
    paging: Paging,
    accesses: Accesses,
    expiry_schedule: ExpirySchedule,
    cursors: Cursors,
    extensions: Extensions,
}

impl Store {
    /// A store over `engine`. Writes have the engine's strongest durability until
    /// [`set_durability`](Self::set_durability) changes it.
    pub fn new(engine: Arc<dyn KvEngine>, env: &Env) -> Self {
        Self::with(engine, env, Some(AccessTable::default()))
    }

    /// Like [`new`](Self::new), for a frontend that does not evict keys or report their idle times.
    /// Accesses are not recorded.
    pub fn without_accesses(engine: Arc<dyn KvEngine>, env: &Env) -> Self {
        Self::with(engine, env, None)
    }

    fn with(engine: Arc<dyn KvEngine>, env: &Env, accesses: Option<AccessTable>) -> Self {
        let has_expiry_index = engine.as_expiries().is_some();
        let backend = Backend::new(engine, env);
        Self {
            settings: Settings::new(backend.capabilities()),
            locks: Locks::new(),
            listeners: Listeners::default(),
            recording: Recording::new(),
            paging: Paging::new(),
            accesses: Accesses::new(accesses, env.clock.monotonic()),
            expiry_schedule: ExpirySchedule::new(backend.databases(), has_expiry_index),
            cursors: Cursors::default(),
            extensions: Extensions::default(),
            backend,
        }
    }

    /// A store on a partition of the engine, with the types and the limits of this one. It shares no
    /// lock with any other store there, so it may write only while it is the only one.
    ///
    /// # Errors
    /// `Unsupported` if the engine has no partitions.
    pub fn on_partition(&self, partition: PartitionId) -> Result<Self> {
        let view = PartitionView::new(Arc::clone(self.own_engine()), partition)?;
        let empty = Self::without_accesses(Arc::new(view), self.env()).part_of(self);
        Ok(Self {
            settings: self.settings.clone(),
            paging: self.paging.with_same_policy(),
            extensions: self.extensions.without_hooks(),
            ..empty.limited_to(self.databases())
        })
    }

    /// A replica over another engine that writes values as this one does.
    pub(crate) fn replica_on(&self, engine: Arc<dyn KvEngine>) -> Self {
        let empty = Self::without_accesses(Arc::clone(&engine), self.env());
        Self {
            backend: self.backend.replica_on(engine),
            settings: self.settings.clone(),
            paging: self.paging.with_same_policy(),
            extensions: self.extensions.clone(),
            ..empty
        }
    }
}

impl AsRef<Self> for Store {
    fn as_ref(&self) -> &Self {
        self
    }
}
