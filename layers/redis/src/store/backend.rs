//! [`Backend`]: a store's engine and clock, and its [`Role`] as a primary or a replica.

use std::cell::Cell;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use ferrokit_engine::{
    Capabilities, ChangePosition, CommitTicket, Env, Error, KeyspaceId, KvEngine, StoppableClock,
    UnixMillis,
};
use ferrokit_protocol::refusal::{Refusal, Result};

use super::Store;
use crate::concurrency::pace;
use crate::layout::keyspaces::DATABASES;
use crate::listeners::follow::Version;

thread_local! {
    static IS_APPLIER: Cell<bool> = const { Cell::new(false) };
}

/// The engine, its limits, and how each thread may use it.
pub(super) struct Backend {
    engine: Arc<dyn KvEngine>,
    /// The engine of which `engine` shows a partition.
    whole: Option<Arc<dyn KvEngine>>,
    /// Shared by the stores on one engine.
    open_commit: Arc<async_lock::Mutex<()>>,
    /// Shared likewise. Each store whose expiry cycle is paused has a weak reference.
    expiry_pauses: Arc<()>,
    env: Env,
    role: Role,
    databases: u32,
    key_bytes_max: usize,
}

impl Backend {
    pub(super) fn new(engine: Arc<dyn KvEngine>, env: &Env) -> Self {
        let capabilities = engine.capabilities();
        let databases = DATABASES.min(capabilities.max_keyspaces);
        let key_bytes_max = capabilities.max_key_bytes;
        Self {
            engine,
            whole: None,
            open_commit: Arc::default(),
            expiry_pauses: Arc::default(),
            env: env.clone(),
            role: Role::default(),
            databases,
            key_bytes_max,
        }
    }

    /// A replica with as many databases, on another engine.
    pub(super) fn replica_on(&self, engine: Arc<dyn KvEngine>) -> Self {
        let role = Role { is_replica: true.into(), ..Role::default() };
        Self { role, databases: self.databases, ..Self::new(engine, &self.env) }
    }

    pub(super) fn capabilities(&self) -> &Capabilities {
        self.engine.capabilities()
    }

    pub(super) fn databases(&self) -> u32 {
        self.databases
    }
}

/// Makes this thread the applier of any replica that it uses, until it is dropped.
pub struct Applier(PhantomData<*const ()>);

impl Applier {
    /// Begins to apply on this thread.
    pub fn begin() -> Self {
        IS_APPLIER.set(true);
        Self(PhantomData)
    }
}

impl Drop for Applier {
    fn drop(&mut self) {
        IS_APPLIER.set(false);
    }
}

/// Whether a store is a replica, and what it needs to be one.
#[derive(Default)]
pub(crate) struct Role {
    is_replica: AtomicBool,
    view: Option<Arc<dyn KvEngine>>,
    engine_clock: Option<Arc<StoppableClock>>,
}

impl Role {
    /// What this thread uses instead of the engine.
    #[inline]
    pub(crate) fn view(&self) -> Option<&Arc<dyn KvEngine>> {
        if self.is_replica.load(Ordering::Acquire) && !IS_APPLIER.get() {
            return self.view.as_ref();
        }
        None
    }

    pub(crate) fn stop_engine_clock(&self, is_stopped: bool) {
        self.engine_clock.iter().for_each(|clock| clock.set_stopped(is_stopped));
    }

    pub(crate) fn is_replicable(&self) -> bool {
        self.view.is_some()
    }

    /// The caller holds all keys.
    pub(crate) fn set_replica(&self, is_replica: bool) {
        self.is_replica.store(is_replica, Ordering::SeqCst);
    }
}

impl Store {
    /// Limits the number of databases.
    pub fn limited_to(mut self, databases: u32) -> Self {
        self.backend.databases = self.backend.databases.min(databases);
        self
    }

    /// The engine. On a [replica](crate::replica), all threads but the applier get a view of it.
    #[inline]
    pub fn engine(&self) -> &Arc<dyn KvEngine> {
        self.backend.role.view().unwrap_or(&self.backend.engine)
    }

    /// The engine itself, also on a replica.
    #[inline]
    pub fn own_engine(&self) -> &Arc<dyn KvEngine> {
        &self.backend.engine
    }

    /// This store, whose engine is a view of a partition of that of `whole`. A commit that fails
    /// halfway then closes the whole engine: no replica gets any write after half a commit.
    #[must_use]
    pub fn part_of(mut self, whole: &Self) -> Self {
        self.backend.whole = Some(Arc::clone(whole.whole_engine()));
        self.backend.open_commit = Arc::clone(&whole.backend.open_commit);
        self.backend.expiry_pauses = Arc::clone(&whole.backend.expiry_pauses);
        self.extensions.common = Arc::clone(&whole.extensions.common);
        self
    }

    /// The pause ends when the result is dropped.
    pub(super) fn begin_expiry_pause(&self) -> Weak<()> {
        Arc::downgrade(&self.backend.expiry_pauses)
    }

    /// Whether any store on the engine has paused its expiry cycle.
    pub(super) fn is_any_cycle_paused(&self) -> bool {
        Arc::weak_count(&self.backend.expiry_pauses) > 0
    }

    /// Held during a commit of several batches, after its keys. Replicas get the log only up to a place
    /// outside such commits, and there might be none if those of tenants overlapped.
    pub(crate) fn open_commit(&self) -> &async_lock::Mutex<()> {
        &self.backend.open_commit
    }

    /// Whether it is [a part](Self::part_of) of another store, whose log it shares.
    pub fn is_part(&self) -> bool {
        self.backend.whole.is_some()
    }

    /// The engine that has the log.
    pub(crate) fn whole_engine(&self) -> &Arc<dyn KvEngine> {
        self.backend.whole.as_ref().unwrap_or(&self.backend.engine)
    }

    /// The environment.
    pub fn env(&self) -> &Env {
        &self.backend.env
    }

    /// The number of databases.
    pub fn databases(&self) -> u32 {
        self.backend.databases
    }

    /// The database with this number.
    ///
    /// # Errors
    /// [`Refusal::NO_SUCH_DATABASE`].
    pub fn database(&self, number: i64) -> Result<KeyspaceId> {
        u32::try_from(number)
            .ok()
            .filter(|number| *number < self.backend.databases)
            .map(KeyspaceId)
            .ok_or(Refusal::NO_SUCH_DATABASE)
    }

    /// Counts a unit of work, and lets the other tasks of this thread run if its turn is over; see
    /// [`pace`].
    #[inline]
    pub async fn pause(&self) {
        pace::pause(&*self.backend.env.clock).await;
    }

    /// The time that decides what is expired: the system's clock, even if it is set back. For the
    /// applier of a [replica](crate::replica) it is 0.
    pub fn now(&self) -> UnixMillis {
        if self.is_applying() { UnixMillis(0) } else { self.backend.env.clock.now() }
    }

    /// Waits until everything that `ticket` covers is durable.
    ///
    /// # Errors
    /// `Poisoned` if that is no longer possible.
    pub async fn committed(&self, ticket: CommitTicket) -> ferrokit_engine::Result<()> {
        if ticket == CommitTicket::NONE {
            Ok(())
        } else {
            self.backend.engine.committed(ticket).await
        }
    }

    /// Whether a key is too long for the engine.
    #[inline]
    pub(crate) fn is_too_long(&self, key: &[u8]) -> bool {
        key.len() > self.backend.key_bytes_max
    }

    /// The refusal of a write to such a key.
    #[cold]
    pub(crate) fn too_long(&self, key: &[u8]) -> Refusal {
        let len = key.len();
        let limit = self.backend.key_bytes_max;
        let why = format!("the key has {len} bytes; this engine's keys have up to {limit}");
        Error::invalid("key", why).into()
    }

    #[inline]
    pub(crate) fn role(&self) -> &Role {
        &self.backend.role
    }

    /// Whether this thread is the applier of a replica.
    #[inline]
    pub(crate) fn is_applying(&self) -> bool {
        self.is_replica() && IS_APPLIER.get()
    }

    #[inline]
    pub(crate) fn refuses_writes(&self) -> bool {
        self.backend.role.view().is_some()
    }

    /// This store, but it can [become a replica](Self::become_replica). Its engine must run on
    /// `engine_clock`. `view` must read that engine, refuse writes, and hide expired entries.
    #[must_use]
    pub fn replicable(
        mut self,
        engine_clock: Arc<StoppableClock>,
        view: Arc<dyn KvEngine>,
    ) -> Self {
        self.backend.role.view = Some(view);
        self.backend.role.engine_clock = Some(engine_clock);
        self
    }

    /// Whether only an [`Applier`] can write.
    #[inline]
    pub fn is_replica(&self) -> bool {
        self.backend.role.is_replica.load(Ordering::Acquire)
    }

    /// Whether the engine has so many keyspaces.
    pub(crate) fn has_keyspace(&self, keyspace: KeyspaceId) -> bool {
        keyspace.0 < self.engine().capabilities().max_keyspaces
    }

    /// The keyspaces of all tenants that may have entries, in ascending order.
    pub(crate) async fn keyspaces_of_tenants(&self) -> ferrokit_engine::Result<Vec<KeyspaceId>> {
        let Some(partitions) = self.own_engine().as_partitions() else { return Ok(Vec::new()) };
        partitions.used_keyspaces(None).await
    }

    /// Whether the engine may remove any entry of any keyspace, to stay within its own data limit.
    pub(crate) fn evicts_by_itself(&self) -> bool {
        self.engine().stats().get("data_limit_bytes").is_some()
    }

    /// The version of the contents, if the engine has a log that outlasts it. A write without
    /// durability may leave it as it is.
    pub fn version(&self) -> Option<Version> {
        let changes = self.own_engine().as_changes()?;
        let ChangePosition(position) = changes.position();
        Some(Version { history: changes.history()?.id, position })
    }

    /// Whether the store has had two versions, and certainly no logged write between them.
    pub fn is_unchanged_between(&self, earlier: Version, later: Version) -> bool {
        let Some(changes) = self.own_engine().as_changes() else { return false };
        let from = ChangePosition(earlier.position);
        changes.history().is_some_and(|history| history.contains(earlier.history, from))
            && changes.has_no_change_between(from, ChangePosition(later.position))
    }
}
