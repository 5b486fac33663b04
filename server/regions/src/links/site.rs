//! [`OwnSite`]: the server, as its region sees it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use ferrokit_redis::{Refusal, Result};
use ferrokit_regions::{Homes, Pass, Servers, Site, Slots, Stream};
use ferrokit_server_core::commands::seams::DOWN;
use ferrokit_server_core::configuration::config::AppendFsync;
use ferrokit_server_replication::state::stream::changes_of;
use ferrokit_slots::Route;
use tokio::time::sleep;

use super::{RegionServices, dialing};
use crate::parameters::RegionSettings;
use crate::state::addresses;

/// Neither the end of a lease nor the silence of a replica wakes a task, so a wait looks this often.
const RECHECK_PERIOD: Duration = Duration::from_millis(10);

pub(super) struct OwnSite(pub(super) Arc<RegionServices>);

/// A batch of the region. Its end sends the invalidations of client-side caches.
struct Batch {
    services: Arc<RegionServices>,
    _pass: Option<ferrokit_slots::Pass>,
}

impl Drop for Batch {
    fn drop(&mut self) {
        self.services.clients.tracking.flush();
    }
}

pub(super) fn servers(services: &RegionServices) -> Servers {
    match &services.state.gate {
        Some(gate) => addresses::of_cluster(&services.settings, &gate.view()),
        None => services.state.servers(&services.settings),
    }
}

impl OwnSite {
    /// `None` while a client's write of any key would wait. `maxmemory` does not count: the other
    /// regions have acknowledged their writes, and their deletions free memory.
    fn try_pass(&self) -> Result<Option<Batch>> {
        let services = &self.0;
        let now = services.monotonic();
        let pause = &services.clients.pause;
        if pause.may_be_on() && pause.check(now).is_some()
            || services.state.replication.role.is_replica()
        {
            return Ok(None);
        }
        let gate = services.state.gate.as_ref();
        let pass = gate.map(|gate| gate.pass(0));
        match gate.zip(pass.as_ref()).map(|(gate, pass)| gate.route_any(pass, now)) {
            None | Some(Route::Here) => {}
            Some(Route::Down) => return Err(DOWN),
            Some(_) => return Ok(None),
        }
        Ok(Some(Batch { services: Arc::clone(services), _pass: pass }))
    }

    /// Syncs as WAIT does.
    async fn sync(&self) -> Result<()> {
        let persistence = &self.0.persistence;
        let settings = &self.0.settings;
        if !persistence.is_durable() || settings.appendfsync.get() == AppendFsync::No {
            return self.committed().await;
        }
        let engine = persistence.engine();
        Ok(engine.sync(engine.capabilities().strongest_durability).await?)
    }

    async fn replicated(&self) {
        let Ok(offset) = changes_of(self.0.store()).map(|it| it.position().0) else { return };
        self.0.state.replication.replicas.secured(offset).await;
    }

    /// Fails if another server may have taken over since `tenure`.
    async fn confirm(&self, tenure: Option<u64>) -> Result<()> {
        let Some((gate, tenure)) = self.0.state.gate.as_ref().zip(tenure) else { return Ok(()) };
        loop {
            match gate.confirms(tenure, self.0.monotonic()) {
                Some(true) => return Ok(()),
                Some(false) => return Err(DOWN),
                None => sleep(RECHECK_PERIOD).await,
            }
        }
    }
}

#[async_trait]
impl Site for OwnSite {
    async fn dial(&self, address: &str) -> Result<Box<dyn Stream>> {
        self.0.state.replication.check_attached()?;
        dialing::dial(&self.0, address).await.map_err(|error| {
            let why = ferrokit_tls::with_advice(&error);
            Refusal::Text(format!("ERR {why}").into())
        })
    }

    fn servers(&self) -> Servers {
        servers(&self.0)
    }

    fn homes(&self) -> Homes {
        self.0.settings.region().homes.get().0.clone()
    }

    fn slots(&self) -> Slots {
        let Some(gate) = &self.0.state.gate else { return Slots::all() };
        let view = gate.view();
        let led = view.map.shard_led_by(view.node);
        led.map(|shard| Slots::from_ranges(&shard.slots().ranges())).unwrap_or_default()
    }

    fn is_moving_slots(&self) -> bool {
        self.0.state.gate.as_ref().is_some_and(|gate| !gate.view().map.moves.is_empty())
    }

    fn is_detached(&self) -> bool {
        self.0.state.replication.is_detached()
    }

    fn pauses_jobs(&self) -> bool {
        self.0.instance.pauses_jobs()
    }

    fn slot_of(&self, key: &[u8]) -> u16 {
        ferrokit_slots::slot_of(key)
    }

    async fn pass(&self) -> Result<Pass> {
        loop {
            if let Some(batch) = self.try_pass()? {
                return Ok(Box::new(batch));
            }
            sleep(RECHECK_PERIOD).await;
        }
    }

    fn note_applied(&self, count: usize) {
        // Saves are due by this count.
        self.0.statistics.of_applier().changes.add(count as u64);
    }

    async fn committed(&self) -> Result<()> {
        let store = self.0.store();
        Ok(store.own_engine().sync(store.durability()).await?)
    }

    async fn secured(&self) -> Result<()> {
        let tenure = self.0.state.gate.as_ref().map(|gate| gate.view().tenure());
        tokio::join!(self.sync(), self.replicated()).0?;
        self.confirm(tenure).await
    }
}
