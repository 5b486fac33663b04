//! The task that lives while the store has the tap. It sends heartbeats and the DELs of expired
//! keys, and removes the tap when the last stream has ended.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::{ClientId, Tally};
use ferrokit_server_core::system::pool::Task;

use super::expiries::Expiries;
use super::obstacles;
use crate::links::fault::{Fault, Result};
use crate::links::{ReplicationServices, SENDERS};
use crate::state::command_streams::{CommandStream, Reader};

const UPKEEP_TIME: Duration = Duration::from_millis(500);

/// Gives the store the tap unless it has it, and reads a stream from its end.
pub(super) async fn open<'s>(
    services: &Arc<ReplicationServices>,
    stream: &'s CommandStream,
    client: u64,
) -> Result<Reader<'s>> {
    let mut is_tapped = services.state.command_streams.is_tapped.lock().await;
    if !*is_tapped {
        start(services).await?;
        *is_tapped = true;
    }
    let reader = stream.read_from_end(client);
    // A later change of the role ends the stream.
    if services.store().is_replica() {
        return Err(Fault::passing("this server changes its role"));
    }
    Ok(reader)
}

async fn start(services: &Arc<ReplicationServices>) -> Result<()> {
    let store = services.store();
    let streams = &services.state.command_streams;
    // Before the first checkpoint, whose keys may expire at any moment.
    let expiries = Expiries::watch(services).await?;
    store.set_tap(Some(Arc::clone(streams) as _)).await?;
    let shared = Arc::clone(services);
    let work = async move |_| keep(&shared, expiries).await;
    if let Err(error) = services.pool.spawn(SENDERS, work).map(Task::detach) {
        store.set_tap(None).await?;
        return Err(error.into());
    }
    Ok(())
}

async fn keep(services: &ReplicationServices, mut expiries: Expiries) {
    let streams = &services.state.command_streams;
    loop {
        // A key that a script holds delays its DEL, and must not delay the heartbeats.
        tokio::select! {
            () = expiries.report_for_ever(services) => {}
            () = tend_streams(services) => {}
        }
        let mut is_tapped = streams.is_tapped.lock().await;
        if streams.has_open() {
            continue;
        }
        if let Err(refusal) = services.store().set_tap(None).await {
            tracing::debug!(%refusal, "the tap stays");
        }
        *is_tapped = false;
        return;
    }
}

/// Completes when no stream is open.
async fn tend_streams(services: &ReplicationServices) {
    let streams = &services.state.command_streams;
    let mut checked_version = None;
    loop {
        tokio::time::sleep(UPKEEP_TIME).await;
        streams.iter().for_each(CommandStream::upkeep);
        if services.state.role.is_stopping() && !streams.iter().any(|it| it.has_readers()) {
            streams.end_all("the server stops");
        }
        if !streams.has_open() {
            return;
        }
        let version = records_version(services);
        if version != checked_version
            && let Ok(refusal) = obstacles::for_index(services).await
        {
            checked_version = version;
            for stream in streams.open_ones() {
                refusal.iter().for_each(|refusal| stream.refuse(refusal.clone()));
            }
        }
    }
}

fn records_version(services: &ReplicationServices) -> Option<u64> {
    let mut tally = Tally::default();
    services.store().db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally).records_version()
}
