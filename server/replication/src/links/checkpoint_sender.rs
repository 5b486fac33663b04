//! Sends a new replica the files of a checkpoint. It opens them, and then resumes from the log.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_server_core::persistence::frozen::{Frozen, SEEDS};
use ferrokit_storage::OpenMode;
use ferrokit_storage::atomic_file::join;
use tokio::sync::mpsc;

use super::ReplicationServices;
use super::fault::{Fault, Result};
use super::outlet::Outlet;
use crate::state::message::FromPrimary;
use crate::state::stream::changes_of;

/// With its path, so much of a file fits into one block.
const PART_BYTES: u64 = 500 << 10;
const HEARTBEAT_TIME: Duration = Duration::from_millis(500);

/// A path within the checkpoint, and the next bytes of its file.
type Part = (String, Vec<u8>);

pub(super) async fn send(
    services: &Arc<ReplicationServices>,
    outlet: &mut Outlet<'_>,
) -> Result<Infallible> {
    let changes = changes_of(services.store())?;
    // It keeps the log from before the checkpoint, until the replica has resumed and hangs up.
    let feed = changes.subscribe_deltas(None).await?;
    outlet.replica.sent_offset.store(feed.position().0, Ordering::Relaxed);
    tracing::info!(replica = %outlet.replica.client.peer, "a replica gets a checkpoint");
    services.state.counts.full_syncs.fetch_add(1, Ordering::Relaxed);
    let history = changes.history().map_or(0, |history| history.id);
    outlet.send(FromPrimary::Checkpoint { history }).await?;
    let (sender, mut parts) = mpsc::channel(2);
    let shared = Arc::clone(services);
    let client = outlet.replica.client.id;
    let reading = services.pool.spawn_blocking(SEEDS, move |_| {
        let frozen = Frozen::begin(&shared.persistence, client)?;
        frozen.take()?;
        read_directory(&shared, &frozen.path, "", &sender)
    })?;
    loop {
        match tokio::time::timeout(HEARTBEAT_TIME, parts.recv()).await {
            Ok(Some((path, bytes))) => {
                outlet.send(FromPrimary::File { path: path.as_bytes(), bytes: &bytes }).await?;
            }
            Ok(None) => break,
            Err(_) => outlet.send(FromPrimary::Heartbeat { wants_sync: false }).await?,
        }
    }
    reading.await??;
    outlet.send(FromPrimary::Swept(0)).await?;
    std::future::pending().await
}

/// Blocks. `within` is empty, or ends with a slash.
fn read_directory(
    services: &ReplicationServices,
    root: &str,
    within: &str,
    parts: &mpsc::Sender<Part>,
) -> Result<()> {
    let fs = &services.host.fs;
    for entry in fs.list(join(root, within).trim_end_matches('/'))? {
        let path = format!("{within}{}", entry.name);
        if entry.is_dir {
            read_directory(services, root, &format!("{path}/"), parts)?;
            continue;
        }
        let file = fs.open(&join(root, &path), OpenMode::Read)?;
        let len = file.len()?;
        // An empty file has one part.
        for offset in (0..len.max(1)).step_by(PART_BYTES as usize) {
            let bytes = file.read_now(offset, PART_BYTES.min(len - offset) as usize)?;
            let is_gone = |_| Fault::passing("the replica is gone");
            parts.blocking_send((path.clone(), bytes)).map_err(is_gone)?;
        }
    }
    Ok(())
}
