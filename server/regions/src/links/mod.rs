//! Opens the region of a primary, runs it, and closes it.
//!
//! The writes of clients are held from before the store becomes a primary until its region is open.
//! If that fails, a store with a region's record refuses the writes of shared keys by itself.
//!
//! | module | subject |
//! |---|---|
//! | `site` | the server, as the region sees it |
//! | `dialing`, `accepting` | the two ends of a link, up to REGION LINK |

mod accepting;
mod dialing;
mod site;

pub(crate) use accepting::accept;

use std::sync::Arc;

use ferrokit_engine::{Error, ErrorKind, KeyspaceId, Result, block_on};
use ferrokit_redis::{ClientId, Refusal, Store, Tally};
use ferrokit_regions::{Options, Region, check_shareable};
use ferrokit_server_core::commands::ServicesWith;
use ferrokit_server_core::commands::session::Arrival;
use ferrokit_server_core::system::lock;
use ferrokit_server_core::system::pool::{Lane, Stop};
use ferrokit_server_replication::state::role::Renewal;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use self::site::OwnSite;
use crate::parameters::RegionSettings;
use crate::state::options::{self, OPERATION};
use crate::state::{OpenRegion, Regions};

/// Connections on their way to the region. Further ones are closed.
const ARRIVALS_MAX: usize = 1024;
const LINKS: Lane = Lane::new("ferrokit-region", 1);

fn error_of(refusal: Refusal) -> Error {
    refusal.into_error(OPERATION)
}

/// Refuses a store that cannot be the configured region. It runs while the server is loading.
pub(crate) fn prepare(services: &RegionServices, store: &Store) -> Result<()> {
    let host = &services.host;
    let settings = &services.settings;
    if ferrokit_engines::is_read_only(&**store.own_engine()) {
        let why = "an engine that is opened read-only cannot be a region";
        let is_plain = settings.region().name.is_empty();
        return if is_plain { Ok(()) } else { Err(Error::invalid(OPERATION, why)) };
    }
    let options = host.wait(options::resolve(settings, store))?;
    // A member of a cluster opens its region too late to refuse the start.
    if let Some(options) = options.as_ref().filter(|_| services.router.is_some())
        && !host.wait(store.has_region_record()).map_err(error_of)?
    {
        host.wait(check_shareable(store, &options.scope)).map_err(error_of)?;
    }
    Ok(())
}

/// Opens the region of a server that starts as a primary, before its loading ends.
pub(crate) fn start(services: &Arc<RegionServices>) -> Result<()> {
    match open(services) {
        // A server must start on a full device too. `keep_open` tries again.
        Err(error) if error.kind() == ErrorKind::OutOfSpace => Ok(()),
        opened => opened,
    }
}

/// Carries a renewal out, and opens the region. Returns false after a failure, which INFO then shows.
pub(crate) fn keep_open(services: &Arc<RegionServices>, renewal: Option<Renewal>) -> bool {
    let renewed = renewal.map_or(Ok(()), |renewal| renew(services, renewal));
    let failure = renewed.and_then(|()| open(services)).err().map(|error| error.to_string());
    if services.state.set_failure(failure.clone())
        && let Some(error) = &failure
    {
        tracing::error!(error, "the region is not open");
    }
    failure.is_none()
}

/// Closes the region of a primary whose clients are gone, or wait.
pub(crate) fn end(services: &RegionServices) {
    close(&services.state);
    let store = services.store();
    // The replicator and the store keep each other alive.
    if store.has_shared_keys()
        && let Err(refusal) = services.host.wait(store.set_replicator(None))
    {
        tracing::debug!(%refusal, "the store has failed while its region was closed");
    }
}

/// Opens the region of a primary, unless it is open.
fn open(services: &Arc<RegionServices>) -> Result<()> {
    let host = &services.host;
    let settings = &services.settings;
    let regions = &services.state;
    let replication = &services.state.replication;
    let store = services.store();
    let mut task = lock(&regions.task);
    let takes_writes =
        !store.is_replica() && !ferrokit_engines::is_read_only(&**store.own_engine());
    if task.is_some() || !takes_writes || replication.role.is_stopping() {
        return Ok(());
    }
    let Some(options) = host.wait(options::resolve(settings, store))? else {
        return host.wait(make_plain(services)).map_err(error_of);
    };
    let name = options.name.clone();
    let shared = Arc::clone(services);
    let opening = async move |_| open_unless_stopped(&shared, options).await;
    let Some(region) = host.wait(services.pool.spawn(LINKS, opening)?)?? else {
        return Ok(());
    };
    let (arrivals, arrived) = mpsc::channel(ARRIVALS_MAX);
    let run = replication.role.order().number;
    let open = Arc::new(OpenRegion { region, name, run, arrivals });
    let shared = Arc::clone(services);
    let served = Arc::clone(&open);
    let work = async move |stop| Box::pin(serve(shared, served, arrived, stop)).await;
    *task = Some(services.pool.spawn(LINKS, work)?);
    tracing::info!(region = open.name, "the region is open");
    regions.open.store(Some(open));
    // CONFIG SET may have come meanwhile.
    regions.tune(services);
    Ok(())
}

/// The first opening examines every key, which must not delay a shutdown.
async fn open_unless_stopped(
    services: &Arc<RegionServices>,
    options: Options,
) -> Result<Option<Region>> {
    // That of a failed attempt must not write to the log while this one reads it.
    services.store().set_replicator(None).await.map_err(error_of)?;
    let site = Arc::new(OwnSite(Arc::clone(services)));
    let opening = Box::pin(Region::open(services.persistence.shared_store(), options, site));
    tokio::select! {
        region = opening => region.map(Some).map_err(error_of),
        () = services.state.replication.role.stopped() => Ok(None),
    }
}

async fn make_plain(services: &RegionServices) -> ferrokit_redis::Result<()> {
    let store = services.store();
    if options::wants_plain_store(&services.settings) && store.has_region_record().await? {
        store.forget_region().await?;
        tracing::warn!("the store is no region any more, and keeps its keys");
    }
    options::drop_restored_record(store).await
}

fn renew(services: &RegionServices, renewal: Renewal) -> Result<()> {
    end(services);
    let store = services.store();
    let work = async {
        if renewal == Renewal::Reset || store.restored_region().await?.is_none() {
            store.forget_region().await?;
        }
        if renewal == Renewal::Reset {
            let mut tally = Tally::default();
            store.db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally).flush_all().await?;
            store.committed(tally.ticket).await?;
        }
        Ok(())
    };
    services.host.wait(Box::pin(work)).map_err(error_of)
}

async fn serve(
    services: Arc<RegionServices>,
    open: Arc<OpenRegion>,
    mut arrived: mpsc::Receiver<Arrival>,
    stop: Stop,
) {
    let mut links = JoinSet::new();
    let accepting = async {
        while let Some(arrival) = arrived.recv().await {
            while links.try_join_next().is_some() {}
            links.spawn_local(accepting::serve(Arc::clone(&services), Arc::clone(&open), arrival));
        }
    };
    let closing = async {
        stop.cancels(accepting).await;
        open.region.close().await;
    };
    tokio::join!(open.region.run(), closing);
    links.shutdown().await;
}

/// Ends the links, and waits for their last write. The writes of clients are still captured.
pub(crate) fn close(regions: &Regions) {
    let mut task = lock(&regions.task);
    regions.set_failure(None);
    let Some(open) = regions.open.swap(None) else { return };
    task.take().into_iter().for_each(|task| block_on(task.finish()));
    tracing::info!(region = open.name, "the region is closed");
}

pub(crate) type RegionServices = ServicesWith<Regions>;
