//! How durable a write is when it is answered: `appendonly` and `appendfsync`.

use std::sync::atomic::Ordering;

use ferrokit_engine::{CommitTicket, Durability, Error, Result};

use super::Persistence;
use crate::configuration::config::AppendFsync;
use crate::configuration::settings::list::SavePoints;

impl Persistence {
    /// Makes writes as durable as `appendonly` and `appendfsync` say.
    ///
    /// With `appendonly no`, an engine that keeps data still logs its writes, but replies do not
    /// wait for the log. So the data survives a clean shutdown, and `appendonly yes` needs no copy
    /// of it. Nothing is logged if `save` is empty as well.
    ///
    /// # Errors
    /// `Unsupported` if the engine cannot give that durability.
    pub(crate) fn apply_durability(&self) -> Result<()> {
        let capabilities = self.engine().capabilities();
        let logged = self.settings.appendfsync.get().durability_on(capabilities)?;
        let keeps_data = capabilities.strongest_durability > Durability::Memory;
        if !self.settings.appendonly.get() {
            let points = if keeps_data { SavePoints::of_redis() } else { SavePoints::default() };
            self.settings.default_save_points(points);
            self.awaits_log.store(false, Ordering::Relaxed);
            if self.is_nothing_to_be_kept() {
                self.saves().note_unlogged();
                return self.store().set_durability(Durability::Memory);
            }
            return self
                .store()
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
        self.store().set_durability(logged)?;
        // Every write is in the log, so no save is needed.
        self.settings.default_save_points(SavePoints::default());
        if !self.awaits_log.swap(true, Ordering::Relaxed) {
            self.saves().start_log(&self.settings, self.statistics.changes());
        }
        Ok(())
    }

    /// Whether neither `appendonly` nor `save` asks for durable data. Then nothing is logged,
    /// provided that the engine can write a checkpoint when one is asked for later.
    fn is_nothing_to_be_kept(&self) -> bool {
        let save = self.settings.save.get();
        save.is_given && save.points.is_empty() && self.engine().as_checkpoint().is_some()
    }

    /// Completes when the writes covered by `ticket` are as durable as a reply promises.
    ///
    /// # Errors
    /// `Poisoned` if it never will be.
    pub async fn committed(&self, ticket: CommitTicket) -> Result<()> {
        if self.awaits_log.load(Ordering::Relaxed) {
            self.store().committed(ticket).await
        } else {
            Ok(())
        }
    }

    /// `appendonly`, unless it was left at its default.
    pub fn given_appendonly(&self) -> Option<bool> {
        let is_on = self.settings.appendonly.get();
        (self.demands_durability || !is_on).then_some(is_on)
    }

    /// Whether writes are logged.
    pub fn is_durable(&self) -> bool {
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
        let outcome = self.engine().sync(Durability::Synced).await;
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
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use ferrokit_engine::{KeyspaceId, KvEngineExt, Op, WriteOptions, block_on};
    use ferrokit_storage::Host;
    use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan, OpKind, SimMachine};

    use super::*;
    use crate::configuration::config::Config;
    use crate::persistence::opening::Opening;
    use crate::statistics::Statistics;

    fn on(machine: &SimMachine) -> Persistence {
        on_host(&machine.host())
    }

    fn on_host(host: &Host) -> Persistence {
        let config = Config::default();
        config.settings.set("engine", "lsm:/data").unwrap();
        let pool = Arc::new(crate::system::pool::Pool::new(&host.env, 1));
        let data = Persistence::new(host, &pool, &config, Arc::new(Statistics::new(1, 0))).unwrap();
        data.open(Opening::default(), |_| Ok(()), |_| Ok(())).unwrap();
        set(&data, "everysec").unwrap();
        data
    }

    fn set(data: &Persistence, appendfsync: &str) -> Result<()> {
        data.settings.set("appendfsync", appendfsync)?;
        data.apply_durability()
    }

    fn put(data: &Persistence, key: &[u8]) {
        let options = WriteOptions::with_durability(data.store().durability()).applied();
        let write = data.engine().put(KeyspaceId::DEFAULT, key, b"v", None, &options);
        data.host.wait(write).unwrap();
    }

    /// A write that began before a sync and took effect after it is covered by the next sync.
    #[test]
    fn a_write_that_was_pending_across_a_sync_is_synced_by_the_next() {
        let machine = SimMachine::new(1);
        let data = on(&machine);
        put(&data, b"before");
        data.host.wait(data.sync_if_due());
        // Only the engine sees when a write takes effect; the server may have begun it long before.
        put(&data, b"pending");
        data.host.wait(data.sync_if_due());
        let after = machine.crash(CrashMode::DropUnsynced);
        drop(data);
        let data = on(&after);
        for key in [b"before".as_slice(), b"pending"] {
            let value = data.host.wait(data.engine().get(KeyspaceId::DEFAULT, key));
            assert!(value.unwrap().is_some(), "{} is lost", key.escape_ascii());
        }
    }

    /// A server that writes without waiting for the log.
    fn unlogged(machine: &SimMachine) -> Persistence {
        // Saves have threads of their own.
        let data = on_host(&machine.threaded_host());
        data.settings.set("appendonly", "no").unwrap();
        data.apply_durability().unwrap();
        put(&data, b"k");
        data
    }

    fn has_survived(machine: &SimMachine, data: Persistence) -> bool {
        let after = machine.crash(CrashMode::DropUnsynced);
        drop(data);
        let data = on(&after);
        let value = data.host.wait(data.engine().get(KeyspaceId::DEFAULT, b"k"));
        value.unwrap().is_some()
    }

    /// Waits for a thread of the server.
    fn wait_until(is_so: impl Fn() -> bool) {
        ferrokit_testing::until("the thread has done its work", is_so);
    }

    #[test]
    fn enabling_appendonly_syncs_earlier_writes() {
        let machine = SimMachine::new(4);
        let data = unlogged(&machine);
        assert!(!has_survived(&machine, data), "without a sync it is lost");
        let machine = SimMachine::new(5);
        let data = unlogged(&machine);
        data.settings.set("appendonly", "yes").unwrap();
        data.apply_durability().unwrap();
        wait_until(|| data.saves().histories().1.completed == 1);
        assert!(has_survived(&machine, data));
    }

    #[test]
    fn at_a_save_point_data_is_saved_though_the_log_is_not_waited_for() {
        let machine = SimMachine::new(6);
        let data = unlogged(&machine);
        let tick = || data.saves().tick(&data.settings, 1);
        tick();
        assert_eq!(data.saves().histories().0.running_since, None);
        machine.clock().advance(Duration::from_secs(3600));
        tick();
        wait_until(|| data.saves().histories().0.completed == 1);
        assert_eq!(data.saves().unsaved(1), 0);
        // No checkpoint was asked for.
        assert!(!data.host.fs.exists("/checkpoint").unwrap());
        assert!(has_survived(&machine, data));
    }

    #[test]
    fn with_nothing_new_a_sync_is_ready_at_once_and_touches_no_file() {
        let machine = SimMachine::new(2);
        let data = on(&machine);
        put(&data, b"k");
        data.host.wait(data.sync_if_due());
        data.host.settle();
        let changes = machine.io_count();
        let reads = machine.read_count();
        for _ in 0..100 {
            assert!(matches!(data.engine().sync(Durability::Synced), Op::Ready(Ok(()))));
            block_on(data.sync_if_due());
        }
        data.host.settle();
        assert_eq!((machine.io_count(), machine.read_count()), (changes, reads));
    }

    #[test]
    fn a_failing_sync_is_reported_and_other_settings_do_not_sync() {
        let machine = SimMachine::new(3);
        let data = on(&machine);
        set(&data, "no").unwrap();
        put(&data, b"k");
        machine.set_faults(FaultPlan::new().on(OpKind::Sync, "", FaultKind::Error, u64::MAX));
        data.host.wait(data.sync_if_due());
        assert!(!data.is_sync_failing());
        set(&data, "everysec").unwrap();
        data.host.wait(data.sync_if_due());
        assert!(data.is_sync_failing());
    }
}
