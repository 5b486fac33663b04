//! The [`Persistence`] of a tenant: a store on a partition of the server's engine.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_engine::{Durability, KvEngine, PartitionId, PartitionView, Result, StoppableClock};
use ferrokit_engines::read_only_view;
use ferrokit_module::{Site, StoreSetup};

use super::Persistence;
use super::data_limit::DataLimit;
use super::opening::{OpenEngine, new_store};
use super::setups::run_setups;
use crate::configuration::settings::Settings;
use crate::statistics::Statistics;

impl Persistence {
    /// Opens the store of a tenant. It shares the saves and the health of this engine.
    pub(crate) async fn open_partition(
        &self,
        partition: PartitionId,
        settings: Arc<Settings>,
        statistics: Arc<Statistics>,
        setups: Vec<(&'static str, StoreSetup)>,
    ) -> Result<Self> {
        let engine: Arc<dyn KvEngine> =
            Arc::new(PartitionView::new(Arc::clone(self.engine()), partition)?);
        let clock = &self.host.env.clock;
        let view = read_only_view(Arc::clone(&engine), Arc::clone(clock));
        let mut store = new_store(engine, &self.host, &settings);
        // Only the server's own store stops the clock of the engine.
        let unused_clock = Arc::new(StoppableClock::stopped(Arc::clone(clock)));
        store = store.replicable(unused_clock, view).moving_with(self.store());
        store = store.part_of(self.store());
        if !self.store().is_replica() {
            store.finish_interrupted_commit().await?;
        }
        if let Some(site) = Site::of_partition(self.store(), partition) {
            store.attach(site);
        }
        run_setups(&mut store, setups).await?;
        Ok(Self {
            host: self.host.clone(),
            pool: Arc::clone(&self.pool),
            settings,
            statistics,
            opened: OpenEngine::new(store, Arc::clone(self.saves())).into(),
            placeholder: Arc::clone(&self.placeholder),
            is_loading: AtomicBool::new(false),
            loading_since: self.loading_since,
            demands_durability: self.demands_durability,
            awaits_log: AtomicBool::new(true),
            is_sync_failing: AtomicBool::new(false),
            data_limit: DataLimit::of_tenant(self.capacity_bytes()),
            engine_health: Arc::clone(&self.engine_health),
            shutdowns: Default::default(),
            archiver: Default::default(),
            is_stopped: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
        })
    }

    /// The bytes of a tenant's data, as far as the engine has counted them.
    pub fn bytes_of(&self, partition: PartitionId) -> u64 {
        self.engine().as_partitions().map_or(0, |it| it.partition_usage(partition).bytes)
    }

    /// Makes a tenant's writes as durable as those of the server. They are always logged, so that the
    /// server can begin to rely on its log without asking each tenant.
    pub(crate) fn inherit_durability(&self, server: &Self) -> Result<()> {
        let least = self.engine().capabilities().strongest_durability.min(Durability::Os);
        self.awaits_log.store(server.awaits_log.load(Ordering::Relaxed), Ordering::Relaxed);
        self.store().set_durability(server.store().durability().max(least))
    }
}
