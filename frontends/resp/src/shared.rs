//! [`Shared`]: the state that all workers share.

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use ferrokit_engine::{CommitTicket, Durability, Error, Result, UnixMillis};
use ferrokit_redis::EncodingLimit;
use ferrokit_storage::Host;
use tokio::sync::Notify;

use crate::client::{Client, flag};
use crate::clients::Clients;
use crate::commands;
use crate::config::{AppendFsync, Config, Limits};
use crate::data_limit::DataLimit;
use crate::device_space::DeviceSpace;
use crate::key_events::KeyEvents;
use crate::listening::Listening;
use crate::logs::Logs;
use crate::measurements::{LatencyMonitor, SlowLog};
use crate::micros_clock::MicrosClock;
use crate::monitor::Monitors;
use crate::opening::OpenEngine;
use crate::pause::{Pause, Paused};
use crate::pubsub::PubSub;
use crate::resp::ParseLimits;
use crate::saves;
use crate::scripts::Scripts;
use crate::settings::Settings;
use crate::shutdown::Shutdowns;
use crate::stats::WorkerStats;
use crate::tracking::Tracking;

/// Reasons why the commands of all clients leave the fast path.
pub(crate) mod special {
    /// There are monitors.
    pub(crate) const MONITORED: u32 = 1;
    /// Clients are paused.
    pub(crate) const PAUSED: u32 = 1 << 1;
    /// The engine is not open yet.
    pub(crate) const LOADING: u32 = 1 << 2;
    /// A script has run for longer than `busy-reply-threshold`.
    pub(crate) const BUSY: u32 = 1 << 3;
}

/// The state of a server.
///
/// What exists only once the engine is open is one value, [`OpenEngine`]. `Shared` dereferences to
/// it, so `shared.engine`, `shared.store` and `shared.saves` are its fields.
pub(crate) struct Shared {
    opened: OnceLock<OpenEngine>,
    /// Stands in for `opened` while the server is loading.
    placeholder: OpenEngine,
    pub(crate) data_limit: DataLimit,
    pub(crate) host: Host,
    pub(crate) settings: Arc<Settings>,
    pub(crate) logs: Logs,
    pub(crate) listening: Listening,
    pub(crate) shutdowns: Shutdowns,
    pub(crate) limits: Limits,
    pub(crate) clients: Arc<Clients>,
    pub(crate) pubsub: Arc<PubSub>,
    pub(crate) tracking: Arc<Tracking>,
    key_events: Arc<KeyEvents>,
    pub(crate) pause: Pause,
    pub(crate) monitors: Monitors,
    pub(crate) scripts: Scripts,
    /// Why commands leave the fast path: bits of [`special`].
    special: AtomicU32,
    pub(crate) stats: Box<[WorkerStats]>,
    pub(crate) slow_log: SlowLog,
    pub(crate) latency: LatencyMonitor,
    /// Whether the expiry cycle runs. DEBUG SET-ACTIVE-EXPIRE stops it.
    pub(crate) expires_actively: AtomicBool,
    /// Set by DEBUG PAUSE-CRON: of all periodic work, only the sync of `appendfsync everysec` is
    /// done.
    pub(crate) pauses_jobs: AtomicBool,
    /// 40 hexadecimal digits, new at each start.
    pub(crate) run_id: String,
    replication_id: Mutex<String>,
    /// Seconds since the start, as of the last tick.
    pub(crate) uptime_secs: AtomicU64,
    /// Notified when the server is asked to stop.
    pub(crate) shutdown_requested: Notify,
    /// One for each worker, notified when the workers are to stop.
    pub(crate) stops: Box<[Notify]>,
    /// Whether replies wait for the log. They do not with `appendonly no`.
    awaits_log: AtomicBool,
    /// The last sync of `appendfsync everysec` failed.
    is_sync_failing: AtomicBool,
    micros: MicrosClock,
    pub(crate) device_space: DeviceSpace,
    /// When the server began to open the engine, in seconds of Unix time.
    pub(crate) loading_since: u64,
    /// The workers have ended, and the engine is to be closed.
    pub(crate) is_stopped: AtomicBool,
    pub(crate) is_closed: AtomicBool,
}

impl Shared {
    /// The state of a server whose engine is not open yet.
    ///
    /// # Errors
    /// Those of the placeholder's opening.
    pub(crate) fn new(host: &Host, config: &Config, listening: Listening) -> Result<Self> {
        let workers = listening.workers();
        let settings = Arc::clone(&config.settings);
        let bound = config.limits.output_hard_bytes;
        let clients = Arc::new(Clients::new(workers, Arc::clone(&settings), bound));
        let pubsub = Arc::new(PubSub::new(config.limits.subscription_bytes));
        let tracking = Arc::new(Tracking::new(Arc::clone(&clients), Arc::clone(&settings)));
        let key_events = Arc::new(KeyEvents::new(Arc::clone(&pubsub), Arc::clone(&tracking)));
        Ok(Self {
            opened: OnceLock::new(),
            placeholder: OpenEngine::placeholder(host, &settings)?,
            listening,
            shutdowns: Shutdowns::default(),
            data_limit: DataLimit::default(),
            host: host.clone(),
            settings: Arc::clone(&settings),
            logs: config.logs.clone(),
            limits: config.limits,
            clients,
            pubsub,
            tracking,
            key_events,
            pause: Pause::default(),
            monitors: Monitors::default(),
            scripts: Scripts::new(workers),
            special: AtomicU32::new(special::LOADING),
            stats: (0..workers).map(|_| WorkerStats::new(commands::by_number().len())).collect(),
            slow_log: SlowLog::default(),
            latency: LatencyMonitor::default(),
            expires_actively: AtomicBool::new(true),
            pauses_jobs: AtomicBool::new(false),
            run_id: random_id(host),
            replication_id: Mutex::new(random_id(host)),
            uptime_secs: AtomicU64::new(0),
            shutdown_requested: Notify::new(),
            stops: (0..workers).map(|_| Notify::new()).collect(),
            awaits_log: AtomicBool::new(true),
            is_sync_failing: AtomicBool::new(false),
            micros: MicrosClock::default(),
            device_space: DeviceSpace::default(),
            loading_since: host.env.clock.now().0 / 1000,
            is_stopped: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
        })
    }

    /// Why the commands of all clients leave the fast path now: bits of [`special`].
    #[inline]
    pub(crate) fn special(&self) -> u32 {
        self.special.load(Ordering::Relaxed)
    }

    pub(crate) fn set_special(&self, bit: u32, is_set: bool) {
        if is_set {
            self.special.fetch_or(bit, Ordering::SeqCst);
        } else {
            self.special.fetch_and(!bit, Ordering::SeqCst);
        }
    }

    /// Serves commands from this engine from now on. It is called once.
    pub(crate) fn hand_over(&self, opened: OpenEngine) {
        let is_first = self.opened.set(opened).is_ok();
        debug_assert!(is_first, "a server opens one engine");
    }

    /// Makes the store publish the events of keys. It is called once.
    pub(crate) fn publish_key_events(&self) {
        // The store is new: it has no other observer.
        let _ = self.store.set_observer(Arc::clone(&self.key_events) as _);
        self.refresh_interest();
    }

    /// Tells the store which events are wanted. It is called whenever that has changed.
    pub(crate) fn refresh_interest(&self) {
        self.key_events.refresh_interest(&self.settings, &self.store);
    }

    /// Makes a client a monitor.
    pub(crate) fn add_monitor(&self, client: &Arc<Client>) {
        client.set_flag(flag::MONITOR, true);
        self.monitors.add(client, || self.set_special(special::MONITORED, true));
    }

    /// Ends MONITOR for a client.
    pub(crate) fn remove_monitor(&self, client: &Client) {
        if client.is(flag::MONITOR) {
            client.set_flag(flag::MONITOR, false);
            self.monitors.remove(client, || self.set_special(special::MONITORED, false));
        }
    }

    /// Begins CLIENT PAUSE.
    pub(crate) fn begin_pause(&self, what: Paused, duration: Duration) {
        let now = self.host.env.clock.monotonic();
        let until = now.saturating_add(duration);
        self.pause.begin(what, now, until, || self.set_special(special::PAUSED, true));
    }

    pub(crate) fn end_pause(&self) {
        self.pause.end(|| self.set_special(special::PAUSED, false));
    }

    /// Which commands are paused now.
    pub(crate) fn paused(&self) -> Option<Paused> {
        let now = self.host.env.clock.monotonic();
        self.pause.check(now, || self.set_special(special::PAUSED, false))
    }

    /// The replication ID.
    pub(crate) fn replication_id(&self) -> String {
        self.replication_id.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Replaces the replication ID.
    pub(crate) fn change_replication_id(&self) {
        let id = random_id(&self.host);
        *self.replication_id.lock().unwrap_or_else(PoisonError::into_inner) = id;
    }

    /// The time by which keys expire: the system's clock, even if it is set back.
    pub(crate) fn now(&self) -> UnixMillis {
        self.store.now()
    }

    /// The Unix time in microseconds.
    pub(crate) fn unix_micros(&self) -> u64 {
        let clock = &self.host.env.clock;
        self.micros.now(clock.now(), clock.monotonic())
    }

    /// Seconds since the start, to the second.
    pub(crate) fn uptime(&self) -> u64 {
        self.uptime_secs.load(Ordering::Relaxed)
    }

    /// The current limits of a request.
    #[inline]
    pub(crate) fn parse_limits(&self) -> ParseLimits {
        ParseLimits {
            bulk_bytes: u32::try_from(self.settings.proto_max_bulk_len.get()).unwrap_or(u32::MAX),
            request_bytes: usize::try_from(self.settings.client_query_buffer_limit.get())
                .unwrap_or(usize::MAX),
            ..ParseLimits::default()
        }
    }

    /// Makes writes as durable as `appendonly` and `appendfsync` say.
    ///
    /// With `appendonly no`, an engine that keeps data still logs its writes, but replies do not
    /// wait for the log. So the data survives a clean shutdown, and `appendonly yes` needs no copy
    /// of it. Nothing is logged if `save` is empty as well.
    ///
    /// # Errors
    /// `Unsupported` if the engine cannot give that durability.
    pub(crate) fn apply_durability(&self) -> Result<()> {
        let capabilities = self.engine.capabilities();
        let logged = self.settings.appendfsync.get().durability_on(capabilities)?;
        let keeps_data = capabilities.strongest_durability > Durability::Memory;
        if !self.settings.appendonly.get() {
            self.settings.derive_save_points(!keeps_data);
            self.awaits_log.store(false, Ordering::Relaxed);
            if self.is_nothing_to_be_kept() {
                self.saves.note_unlogged();
                return self.store.set_durability(Durability::Memory);
            }
            return self
                .store
                .set_durability(capabilities.strongest_durability.min(Durability::Os));
        }
        if logged == Durability::Memory {
            return Err(Error::unsupported(
                "appendonly",
                format!(
                    "\"yes\" needs an engine that keeps data, and {} does not; use another --engine",
                    capabilities.engine
                ),
            ));
        }
        self.store.set_durability(logged)?;
        self.settings.derive_save_points(true);
        if !self.awaits_log.swap(true, Ordering::Relaxed) {
            self.saves.start_log(&self.settings, self.changes());
        }
        Ok(())
    }

    /// Whether neither `appendonly` nor `save` asks for durable data. Then nothing is logged,
    /// provided that the engine can write a checkpoint when one is asked for later.
    fn is_nothing_to_be_kept(&self) -> bool {
        let save = self.settings.save.get();
        save.is_given && save.points.is_empty() && self.engine.as_checkpoint().is_some()
    }

    /// Completes when the writes covered by `ticket` are as durable as a reply promises.
    ///
    /// # Errors
    /// `Poisoned` if it never will be.
    pub(crate) async fn committed(&self, ticket: CommitTicket) -> Result<()> {
        if self.awaits_log.load(Ordering::Relaxed) {
            self.store.committed(ticket).await
        } else {
            Ok(())
        }
    }

    /// Allows strings to be as long as arguments.
    pub(crate) fn apply_string_limit(&self) {
        self.store.set_string_bytes_max(self.parse_limits().bulk_bytes as usize);
    }

    /// Applies the sizes up to which values have their compact encodings.
    pub(crate) fn apply_encoding_limits(&self) {
        let bytes = usize::try_from(self.settings.hll_sparse_max_bytes.get()).unwrap_or(usize::MAX);
        self.store.set_sparse_sketch_bytes_max(bytes);
        let settings = &self.settings;
        for (limit, value) in [
            (EncodingLimit::HashEntries, settings.hash_max_listpack_entries.get()),
            (EncodingLimit::HashValue, settings.hash_max_listpack_value.get().cast_signed()),
            (EncodingLimit::ListSize, settings.list_max_listpack_size.get()),
            (EncodingLimit::IntsetEntries, settings.set_max_intset_entries.get()),
            (EncodingLimit::SetEntries, settings.set_max_listpack_entries.get()),
            (EncodingLimit::SetValue, settings.set_max_listpack_value.get()),
            (EncodingLimit::SortedSetEntries, settings.zset_max_listpack_entries.get()),
            (EncodingLimit::SortedSetValue, settings.zset_max_listpack_value.get().cast_signed()),
            (EncodingLimit::StreamNodeBytes, settings.stream_node_max_bytes.get().cast_signed()),
            (EncodingLimit::StreamNodeEntries, settings.stream_node_max_entries.get()),
        ] {
            self.store.set_encoding_limit(limit, value);
        }
    }

    /// Whether writes are logged.
    pub(crate) fn is_durable(&self) -> bool {
        self.settings.appendonly.get()
    }

    /// With `appendfsync everysec`, syncs all writes so far. It is called every second.
    ///
    /// The engine decides whether there is anything to sync. A flag set here would be set before or
    /// after the write, and a sync between the two would miss it. With nothing new an engine
    /// answers at once, without I/O.
    pub(crate) async fn sync_if_due(&self) {
        let is_asked = self.settings.appendfsync.get() == AppendFsync::EverySecond;
        if !is_asked || !self.is_durable() || self.is_loading() {
            return;
        }
        let outcome = self.engine.sync(Durability::Synced).await;
        let was_failing = self.is_sync_failing.swap(outcome.is_err(), Ordering::Relaxed);
        match outcome {
            Err(error) if !was_failing => {
                tracing::error!(%error, "the sync of every second fails: writes are not durable");
            }
            Ok(()) if was_failing => tracing::info!("the sync of every second succeeds again"),
            _ => {}
        }
    }

    /// Whether the last sync of `appendfsync everysec` failed.
    pub(crate) fn is_sync_failing(&self) -> bool {
        self.is_sync_failing.load(Ordering::Relaxed)
    }

    /// Keys changed since the server started.
    pub(crate) fn changes(&self) -> u64 {
        self.stats.iter().map(|stats| stats.changes.get()).sum()
    }

    /// Begins a save. If one is running already, returns its purpose.
    pub(crate) fn begin_save(
        &self,
        purpose: saves::Purpose,
    ) -> std::result::Result<saves::Outcome, saves::Purpose> {
        self.saves.begin(purpose, &self.settings, self.changes())
    }

    /// Asks for the server to be stopped.
    pub(crate) fn request_shutdown(&self) {
        self.shutdown_requested.notify_one();
    }
}

impl Deref for Shared {
    type Target = OpenEngine;

    #[inline]
    fn deref(&self) -> &OpenEngine {
        self.opened.get().unwrap_or(&self.placeholder)
    }
}

/// 40 hexadecimal digits.
fn random_id(host: &Host) -> String {
    let random = || host.env.random.next_u64();
    format!("{:016x}{:016x}{:08x}", random(), random(), random() as u32)
}

#[cfg(test)]
mod tests {
    use ferrokit_engine::{KeyspaceId, KvEngineExt, Op, WriteOptions, block_on};
    use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan, OpKind, SimMachine};

    use super::*;
    use crate::opening;

    fn on(machine: &SimMachine) -> Shared {
        on_host(&machine.host())
    }

    fn on_host(host: &Host) -> Shared {
        let config = Config::default();
        config.settings.set("engine", "lsm:/data").unwrap();
        let shared = Shared::new(host, &config, Listening::nowhere(1)).unwrap();
        opening::open(&shared, false).unwrap();
        set(&shared, "everysec").unwrap();
        shared
    }

    fn set(shared: &Shared, appendfsync: &str) -> Result<()> {
        shared.settings.set("appendfsync", appendfsync)?;
        shared.apply_durability()
    }

    fn put(shared: &Shared, key: &[u8]) {
        let options = WriteOptions::with_durability(shared.store.durability()).applied();
        let write = shared.engine.put(KeyspaceId::DEFAULT, key, b"v", None, &options);
        shared.host.wait(write).unwrap();
    }

    /// A write that began before a sync and took effect after it is covered by the next sync.
    #[test]
    fn a_write_that_was_pending_across_a_sync_is_synced_by_the_next() {
        let machine = SimMachine::new(1);
        let shared = on(&machine);
        put(&shared, b"before");
        shared.host.wait(shared.sync_if_due());
        // Only the engine sees when a write takes effect; the server may have begun it long before.
        put(&shared, b"pending");
        shared.host.wait(shared.sync_if_due());
        let after = machine.crash(CrashMode::DropUnsynced);
        drop(shared);
        let shared = on(&after);
        for key in [b"before".as_slice(), b"pending"] {
            let value = shared.host.wait(shared.engine.get(KeyspaceId::DEFAULT, key));
            assert!(value.unwrap().is_some(), "{} is lost", key.escape_ascii());
        }
    }

    /// A server that writes without waiting for the log.
    fn unlogged(machine: &SimMachine) -> Shared {
        // Saves have threads of their own.
        let shared = on_host(&machine.threaded_host());
        shared.settings.set("appendonly", "no").unwrap();
        shared.apply_durability().unwrap();
        put(&shared, b"k");
        shared
    }

    fn has_survived(machine: &SimMachine, shared: Shared) -> bool {
        let after = machine.crash(CrashMode::DropUnsynced);
        drop(shared);
        let shared = on(&after);
        let value = shared.host.wait(shared.engine.get(KeyspaceId::DEFAULT, b"k"));
        value.unwrap().is_some()
    }

    /// Waits for a thread of the server.
    fn wait_until(is_so: impl Fn() -> bool) {
        for _ in 0..10_000_000 {
            if is_so() {
                return;
            }
            std::thread::yield_now();
        }
        panic!("it does not come to pass");
    }

    #[test]
    fn enabling_appendonly_syncs_earlier_writes() {
        let machine = SimMachine::new(4);
        let shared = unlogged(&machine);
        assert!(!has_survived(&machine, shared), "without a sync it is lost");
        let machine = SimMachine::new(5);
        let shared = unlogged(&machine);
        shared.settings.set("appendonly", "yes").unwrap();
        shared.apply_durability().unwrap();
        wait_until(|| shared.saves.histories().1.completed == 1);
        assert!(has_survived(&machine, shared));
    }

    #[test]
    fn at_a_save_point_data_is_saved_though_the_log_is_not_waited_for() {
        let machine = SimMachine::new(6);
        let shared = unlogged(&machine);
        let tick = || shared.saves.tick(&shared.settings, 1);
        tick();
        assert_eq!(shared.saves.histories().0.running_since, None);
        machine.clock().advance(Duration::from_secs(3600));
        tick();
        wait_until(|| shared.saves.histories().0.completed == 1);
        assert_eq!(shared.saves.unsaved(1), 0);
        // No checkpoint was asked for.
        assert!(!shared.host.fs.exists("/checkpoint").unwrap());
        assert!(has_survived(&machine, shared));
    }

    #[test]
    fn with_nothing_new_a_sync_is_ready_at_once_and_touches_no_file() {
        let machine = SimMachine::new(2);
        let shared = on(&machine);
        put(&shared, b"k");
        shared.host.wait(shared.sync_if_due());
        shared.host.settle();
        let (changes, reads) = (machine.io_count(), machine.read_count());
        for _ in 0..100 {
            assert!(matches!(shared.engine.sync(Durability::Synced), Op::Ready(Ok(()))));
            block_on(shared.sync_if_due());
        }
        shared.host.settle();
        assert_eq!((machine.io_count(), machine.read_count()), (changes, reads));
    }

    #[test]
    fn a_failing_sync_is_reported_and_other_settings_do_not_sync() {
        let machine = SimMachine::new(3);
        let shared = on(&machine);
        set(&shared, "no").unwrap();
        put(&shared, b"k");
        machine.set_faults(FaultPlan::new().on(OpKind::Sync, "", FaultKind::Error, u64::MAX));
        shared.host.wait(shared.sync_if_due());
        assert!(!shared.is_sync_failing());
        set(&shared, "everysec").unwrap();
        shared.host.wait(shared.sync_if_due());
        assert!(shared.is_sync_failing());
    }
}
