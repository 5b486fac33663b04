//! [`Store`]: an engine with the databases, locks, watches and the observer that Redis semantics
//! need.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU8, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use ferrokit_engine::eviction::{AccessTable, FrequencyOptions, VictimSearch};
use ferrokit_engine::{
    CommitTicket, Durability, Env, Error, KeyspaceId, KvEngine, SweepCursor, UnixMillis,
    WriteOptions,
};

use crate::collection::Paging;
use crate::commit::Hooks;
use crate::db::{Db, Tally};
use crate::encoding_limits::EncodingLimits;
use crate::events::{ClientId, Event, Interest, Observer};
use crate::expiry::ExpirySchedule;
use crate::follow::Followers;
pub use crate::keyspaces::DATABASES;
use crate::pace;
use crate::paged_strings::StringPaging;
use crate::read_ahead::ColdKeys;
use crate::refusal::{Refusal, Result};
use crate::replica::Role;
use crate::scan_cursors::ScanCursors;
use crate::stripes::Stripes;
use crate::swap_seqlock::SwapSeqlock;
use crate::transfer::Reservations;
use crate::types::TypeRegistry;
use crate::waiters::Waiters;

/// The default limit for the length of a string.
const STRING_BYTES_MAX: usize = 512 << 20;
/// The stored form of a string is at most this much longer.
const VALUE_SPARE_BYTES: usize = 16;
/// The default limit for the length of a sparse HyperLogLog.
const SPARSE_SKETCH_BYTES_MAX: usize = 3000;

/// An engine with Redis semantics. All threads of a frontend share one store; a [`Db`] is one
/// caller's view of one database.
pub struct Store {
    engine: Arc<dyn KvEngine>,
    env: Env,
    pub(crate) role: Role,
    databases: u32,
    pub(crate) stripes: Stripes,
    pub(crate) swap_seqlock: SwapSeqlock,
    pub(crate) paging: Paging,
    pub(crate) cold_keys: ColdKeys,
    pub(crate) string_paging: StringPaging,
    pub(crate) waiters: Arc<Waiters>,
    pub(crate) accesses: Option<AccessTable>,
    pub(crate) expiry_schedule: ExpirySchedule,
    pub(crate) victims: VictimSearch,
    pub(crate) types: TypeRegistry,
    pub(crate) hooks: Hooks,
    pub(crate) followers: Arc<Followers>,
    pub(crate) records_version: AtomicU64,
    pub(crate) attached: Vec<Arc<dyn std::any::Any + Send + Sync>>,
    pub(crate) reservations: Arc<Reservations>,
    /// Counts the flushes and swaps of databases.
    pub(crate) flushes: AtomicU64,
    opened_at: Duration,
    durability: AtomicU8,
    key_bytes_max: usize,
    string_bytes_max: AtomicUsize,
    sparse_sketch_bytes_max: AtomicUsize,
    pub(crate) encoding_limits: EncodingLimits,
    pub(crate) scan_cursors: ScanCursors,
    /// The cursor from which RANDOMKEY continues in each database.
    random_cursors: Mutex<HashMap<KeyspaceId, SweepCursor>>,
    counts_frequencies: AtomicU32,
    interest: AtomicU32,
    observer: OnceLock<Arc<dyn Observer>>,
}

/// The longest string that an engine can store, with its mark and the end of a BITFIELD's last
/// field.
fn longest_string(value_bytes_max: usize) -> usize {
    STRING_BYTES_MAX.min(value_bytes_max.saturating_sub(VALUE_SPARE_BYTES))
}

impl AsRef<Self> for Store {
    fn as_ref(&self) -> &Self {
        self
    }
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
        let capabilities = engine.capabilities();
        let durability = capabilities.strongest_durability;
        let string_bytes_max = longest_string(capabilities.max_value_bytes);
        let key_bytes_max = capabilities.max_key_bytes;
        let databases = DATABASES.min(capabilities.max_keyspaces);
        Self {
            databases,
            expiry_schedule: ExpirySchedule::new(databases),
            victims: VictimSearch::default(),
            types: TypeRegistry::default(),
            hooks: Hooks::default(),
            followers: Arc::default(),
            records_version: AtomicU64::new(0),
            attached: Vec::new(),
            reservations: Arc::default(),
            flushes: AtomicU64::new(0),
            engine,
            env: env.clone(),
            role: Role::default(),
            stripes: Stripes::new(),
            swap_seqlock: SwapSeqlock::default(),
            paging: Paging::new(),
            cold_keys: ColdKeys::default(),
            string_paging: StringPaging::default(),
            waiters: Arc::new(Waiters::new()),
            accesses,
            opened_at: env.clock.monotonic(),
            durability: AtomicU8::new(durability as u8),
            key_bytes_max,
            string_bytes_max: AtomicUsize::new(string_bytes_max),
            sparse_sketch_bytes_max: AtomicUsize::new(SPARSE_SKETCH_BYTES_MAX),
            encoding_limits: EncodingLimits::default(),
            scan_cursors: ScanCursors::default(),
            random_cursors: Mutex::default(),
            counts_frequencies: AtomicU32::new(0),
            interest: AtomicU32::new(0),
            observer: OnceLock::new(),
        }
    }

    /// A store over another engine that writes values as this one does.
    pub(crate) fn like_this_on(&self, engine: Arc<dyn KvEngine>) -> Self {
        Self {
            databases: self.databases,
            types: self.types.clone(),
            hooks: self.hooks.clone(),
            attached: self.attached.clone(),
            string_paging: self.string_paging.clone(),
            encoding_limits: self.encoding_limits.clone(),
            durability: AtomicU8::new(self.durability() as u8),
            string_bytes_max: self.string_bytes_max().into(),
            sparse_sketch_bytes_max: self.sparse_sketch_bytes_max().into(),
            ..Self::without_accesses(engine, &self.env)
        }
    }

    /// Limits the number of databases.
    pub fn limited_to(mut self, databases: u32) -> Self {
        self.databases = self.databases.min(databases);
        self
    }

    /// The engine. On a [replica](crate::replica), all threads but the applier get a view of it.
    #[inline]
    pub fn engine(&self) -> &Arc<dyn KvEngine> {
        self.role.view().unwrap_or(&self.engine)
    }

    /// The engine itself, also on a replica.
    #[inline]
    pub fn own_engine(&self) -> &Arc<dyn KvEngine> {
        &self.engine
    }

    /// The environment.
    pub fn env(&self) -> &Env {
        &self.env
    }

    /// The number of databases.
    pub fn databases(&self) -> u32 {
        self.databases
    }

    /// The database with this number.
    ///
    /// # Errors
    /// [`Refusal::NO_SUCH_DATABASE`].
    pub fn database(&self, number: i64) -> Result<KeyspaceId> {
        u32::try_from(number)
            .ok()
            .filter(|number| *number < self.databases)
            .map(KeyspaceId)
            .ok_or(Refusal::NO_SUCH_DATABASE)
    }

    /// A view of a database for `client`. What it reads and writes is added to `tally`.
    #[inline]
    pub fn db<'s>(
        &'s self,
        keyspace: KeyspaceId,
        client: ClientId,
        tally: &'s mut Tally,
    ) -> Db<'s> {
        Db::new(self, keyspace, client, tally)
    }

    /// Counts a unit of work, and lets the other tasks of this thread run if its turn is over; see
    /// [`pace`].
    #[inline]
    pub async fn pause(&self) {
        pace::pause(&*self.env.clock).await;
    }

    /// The time that decides what is expired: the system's clock, even if it is set back. For the
    /// applier of a [replica](crate::replica) it is 0.
    pub fn now(&self) -> UnixMillis {
        if self.role.is_applying() { UnixMillis(0) } else { self.env.clock.now() }
    }

    /// Updates the time of accesses. Call it at least once a second. Eviction cannot tell the
    /// accesses between two calls apart.
    pub fn tick(&self) {
        if let Some(accesses) = &self.accesses {
            accesses.tick(self.env.clock.monotonic().saturating_sub(self.opened_at));
        }
    }

    /// Sets the durability of later writes.
    ///
    /// # Errors
    /// `Unsupported` if the engine cannot give it.
    pub fn set_durability(&self, level: Durability) -> ferrokit_engine::Result<()> {
        self.engine.capabilities().check_durability("store.durability", level)?;
        self.durability.store(level as u8, Ordering::Relaxed);
        Ok(())
    }

    /// How durable writes are.
    pub fn durability(&self) -> Durability {
        match self.durability.load(Ordering::Relaxed) {
            0 => Durability::Memory,
            1 => Durability::Os,
            _ => Durability::Synced,
        }
    }

    /// The options for writes at `level`, or at the store's durability. They complete when applied;
    /// [`committed`](Self::committed) awaits their tickets.
    #[inline]
    pub(crate) fn write_options(&self, level: Option<Durability>) -> WriteOptions {
        let level = level.unwrap_or_else(|| self.durability());
        if level == Durability::Memory {
            self.paging.note_unlogged_write();
        }
        WriteOptions::with_durability(level).applied()
    }

    /// Waits until everything that `ticket` covers is durable.
    ///
    /// # Errors
    /// `Poisoned` if that is no longer possible.
    pub async fn committed(&self, ticket: CommitTicket) -> ferrokit_engine::Result<()> {
        if ticket == CommitTicket::NONE { Ok(()) } else { self.engine.committed(ticket).await }
    }

    /// Whether a key is too long for the engine.
    #[inline]
    pub(crate) fn is_too_long(&self, key: &[u8]) -> bool {
        key.len() > self.key_bytes_max
    }

    /// The refusal of a write to such a key.
    #[cold]
    pub(crate) fn too_long(&self, key: &[u8]) -> Refusal {
        let len = key.len();
        let limit = self.key_bytes_max;
        let why = format!("the key has {len} bytes; this engine's keys have up to {limit}");
        Error::invalid("key", why).into()
    }

    /// The longest string that commands such as APPEND may make. The last field of a BITFIELD that
    /// begins within it may end a few bytes beyond.
    pub fn string_bytes_max(&self) -> usize {
        self.string_bytes_max.load(Ordering::Relaxed)
    }

    /// Limits the strings that commands such as APPEND may make, up to what the engine allows.
    pub fn set_string_bytes_max(&self, bytes: usize) {
        let longest = longest_string(self.engine.capabilities().max_value_bytes);
        self.string_bytes_max.store(bytes.min(longest), Ordering::Relaxed);
    }

    /// The longest HyperLogLog that stays sparse (`hll-sparse-max-bytes`).
    pub fn sparse_sketch_bytes_max(&self) -> usize {
        self.sparse_sketch_bytes_max.load(Ordering::Relaxed)
    }

    /// Bounds HyperLogLogs that are kept sparse.
    pub fn set_sparse_sketch_bytes_max(&self, bytes: usize) {
        self.sparse_sketch_bytes_max.store(bytes, Ordering::Relaxed);
    }

    /// The cursor from which RANDOMKEY continues.
    pub(crate) fn random_cursor(&self, keyspace: KeyspaceId) -> SweepCursor {
        let cursors = self.random_cursors.lock().unwrap_or_else(PoisonError::into_inner);
        cursors.get(&keyspace).cloned().unwrap_or_default()
    }

    pub(crate) fn keep_random_cursor(&self, keyspace: KeyspaceId, next: Option<SweepCursor>) {
        let mut cursors = self.random_cursors.lock().unwrap_or_else(PoisonError::into_inner);
        match next {
            Some(next) => cursors.insert(keyspace, next),
            None => cursors.remove(&keyspace),
        };
    }

    /// Turns the counting of accesses on or off, for the LFU policies.
    pub fn set_frequency_counting(&self, options: Option<FrequencyOptions>) {
        let bits = options.map_or(0, |options| {
            1 << 31 | options.log_factor.min(0x7FFF) << 16 | options.decay_minutes.min(0xFFFF)
        });
        self.counts_frequencies.store(bits, Ordering::Relaxed);
    }

    /// The options of the counting, if it is on.
    pub fn frequency_counting(&self) -> Option<FrequencyOptions> {
        match self.counts_frequencies.load(Ordering::Relaxed) {
            0 => None,
            bits => Some(FrequencyOptions {
                log_factor: bits >> 16 & 0x7FFF,
                decay_minutes: bits & 0xFFFF,
            }),
        }
    }

    /// Sets the observer that receives notifications. There can be one.
    ///
    /// # Errors
    /// The given observer, if the store already has one.
    pub fn set_observer(&self, observer: Arc<dyn Observer>) -> Result<(), Arc<dyn Observer>> {
        self.observer.set(observer)
    }

    /// Sets which notifications the observer receives.
    pub fn set_interest(&self, interest: Interest) {
        self.interest.store(interest.bits(), Ordering::Release);
    }

    /// The kinds of notification that the observer receives.
    #[inline]
    pub fn interest(&self) -> Interest {
        Interest::from_bits_retain(self.interest.load(Ordering::Relaxed))
    }

    /// Notifies the observer of an event, if it is interested.
    #[inline]
    pub fn tell_event(&self, event: Event, keyspace: KeyspaceId, key: &[u8]) {
        if self.interest().includes(Interest::in_events(event.class))
            && let Some(observer) = self.observer.get()
        {
            observer.event(event, keyspace, key);
        }
    }

    /// Tells the reclaimer, the waiters and the observer of a write that has ended.
    #[inline]
    pub(crate) fn tell_modified(&self, keyspace: KeyspaceId, key: &[u8], client: ClientId) {
        self.paging.reclaimer.note_write(key);
        self.tell_edited(keyspace, key, client);
    }

    /// Like [`tell_modified`](Self::tell_modified), for a write that has set no new expiry and has
    /// named any pages that it made orphans.
    #[inline]
    pub(crate) fn tell_edited(&self, keyspace: KeyspaceId, key: &[u8], client: ClientId) {
        self.waiters.signal(keyspace, key, client);
        self.tell_observer(keyspace, key, client);
    }

    /// Like [`tell_modified`](Self::tell_modified), for a write that can serve no waiter.
    pub(crate) fn tell_modified_without_waking(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        client: ClientId,
    ) {
        self.paging.reclaimer.note_write(key);
        self.tell_observer(keyspace, key, client);
    }

    /// Like [`tell_edited`](Self::tell_edited), for a write that can serve no waiter.
    #[inline]
    pub(crate) fn tell_observer(&self, keyspace: KeyspaceId, key: &[u8], client: ClientId) {
        self.followers.note(keyspace, key);
        self.tell_observer_only(keyspace, key, client);
    }

    /// Like [`tell_observer`](Self::tell_observer), for a write that concerns no follower.
    #[inline]
    pub(crate) fn tell_observer_only(&self, keyspace: KeyspaceId, key: &[u8], client: ClientId) {
        if self.interest().includes(Interest::MODIFICATIONS)
            && let Some(observer) = self.observer.get()
        {
            observer.modified(keyspace, key, client);
        }
    }

    pub(crate) fn tell_flushed(&self, keyspace: Option<KeyspaceId>, client: ClientId) {
        self.flushes.fetch_add(1, Ordering::SeqCst);
        self.followers.note_gap(keyspace);
        self.waiters.signal_all(keyspace, client);
        if self.interest().includes(Interest::MODIFICATIONS)
            && let Some(observer) = self.observer.get()
        {
            observer.flushed(keyspace, client);
        }
    }
}
