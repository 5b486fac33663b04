//! Clears and erases the data of dropped tenants. Each step may be repeated after a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::atomic::Ordering;

use ferrokit_engine::PartitionId;
use ferrokit_module::Site;
use ferrokit_redis::Result;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::system::pool::retry;
use ferrokit_server_core::tenants::{Removal, erasures};
use tokio::time::{sleep, timeout};

use super::{Hosting, RETRY_TIME};

pub(super) async fn clear_dropped(hosting: Rc<Hosting>) {
    let mut news = hosting.server.tenants.subscribe();
    loop {
        let consequence = "the data of a dropped tenant are not removed yet";
        match retry(&hosting.server.host.env, consequence, async || clear_step(&hosting).await)
            .await
        {
            true => _ = news.changed().await,
            false => _ = timeout(RETRY_TIME / 10, news.changed()).await,
        }
        // Many changes in a row share one step.
        sleep(RETRY_TIME / 20).await;
    }
}

/// Returns whether nothing is left.
async fn clear_step(hosting: &Hosting) -> Result<bool> {
    let server = &hosting.server;
    let mut is_done = true;
    for (partition, removal) in server.tenants.removals() {
        let is_asleep = is_asleep(hosting, partition).await;
        if is_asleep && hosting.may_write() && !removal.is_cleared {
            server.tenants.clear(server.store(), partition).await?;
        }
        is_done &= is_asleep && removal.is_cleared;
    }
    if hosting.may_write() {
        server.tenants.forget_old_removals(server.store()).await?;
    }
    let _transition = hosting.server.awake_tenants.transition.lock().await;
    remove_unused_sites(server)?;
    Ok(is_done)
}

/// A dropped tenant that is asleep stays so.
async fn is_asleep(hosting: &Hosting, partition: PartitionId) -> bool {
    let _transition = hosting.server.awake_tenants.transition.lock().await;
    hosting.server.awake_tenants.on(partition).is_none()
}

/// Removes the files that modules have made for tenants that are gone.
fn remove_unused_sites(server: &Services) -> Result<()> {
    let fs = &server.host.fs;
    let Some(sites) = Site::of_partitions(server.store()) else { return Ok(()) };
    let sites = sites.to_string_lossy();
    if !fs.exists(&sites)? {
        return Ok(());
    }
    let is_unused = |it| !server.tenants.uses(it) && server.awake_tenants.on(it).is_none();
    for entry in fs.list(&sites)? {
        if entry.name.parse().ok().and_then(PartitionId::new).is_some_and(is_unused) {
            fs.remove_dir_all(&format!("{sites}/{}", entry.name))?;
        }
    }
    Ok(())
}

/// Replicas do this too, for their own files.
pub(super) async fn erase_cleared(hosting: Rc<Hosting>) {
    let mut news = hosting.server.tenants.subscribe();
    loop {
        let consequence = "the data of a tenant are not erased yet";
        retry(&hosting.server.host.env, consequence, async || erase_step(&hosting).await).await;
        _ = news.changed().await;
        sleep(RETRY_TIME / 20).await;
    }
}

async fn erase_step(hosting: &Hosting) -> Result<()> {
    let server = &hosting.server;
    let store = server.store();
    let finished = erasures::Finished::load(store).await?;
    let mut due: BTreeMap<PartitionId, Removal> = server.tenants.removals();
    // An import leaves a further partition with data of its tenant.
    let uncleared = due.values().filter(|it| !it.is_cleared).map(|it| it.name.clone());
    let uncleared = BTreeSet::from_iter(uncleared);
    due.retain(|_, it| !uncleared.contains(&it.name));
    due.retain(|partition, it| it.erases && it.is_cleared && finished.at(*partition, it).is_none());
    if due.is_empty() {
        return Ok(());
    }
    for partition in due.keys() {
        while !is_asleep(hosting, *partition).await {
            sleep(RETRY_TIME / 10).await;
        }
        store.clear_remains(*partition).await?;
    }
    remove_unused_sites(server)?;
    let partitions = store.partitions()?;
    server.tenants.is_erasing.store(true, Ordering::Relaxed);
    let erased = partitions.erase_cleared().await;
    server.tenants.is_erasing.store(false, Ordering::Relaxed);
    erased?;
    finished.store_with(&due, &server.tenants.removals(), store).await?;
    due.values().for_each(|it| tracing::info!(tenant = it.name, "the tenant is erased"));
    Ok(())
}
