//! Stores the counters and users of tenants, and the parameters that they have set.

use std::rc::Rc;
use std::time::Duration;

use ferrokit_server_core::tenants::Tenant;
use tokio::time::sleep;

use super::Hosting;

pub(super) const SAVE_PERIOD: Duration = Duration::from_secs(1);
/// A look at the users costs as much as there are, so a burst of changes shares a few.
const USERS_PAUSE: Duration = Duration::from_millis(10);

/// Returns whether they are stored.
pub(super) async fn save(hosting: &Hosting, tenant: &Tenant) -> bool {
    if !hosting.may_write() {
        return false;
    }
    let server = &hosting.server;
    let Err(refusal) = server.tenants.save(server.store(), tenant).await else { return true };
    server.persistence.note_refusal(&refusal);
    tracing::debug!(%refusal, "a tenant's counters are stored later");
    false
}

/// A tenant may have gone to sleep on a replica, during a pause, or while the device was full.
pub(super) async fn save_sleepers(hosting: &Hosting) {
    if !hosting.may_write() || !hosting.has_unsaved_sleepers.take() {
        return;
    }
    for tenant in hosting.server.tenants.all() {
        if tenant.is_unsaved() && !save(hosting, &tenant).await {
            hosting.has_unsaved_sleepers.set(true);
            return;
        }
    }
}

pub(super) async fn save_sleepers_for_ever(hosting: Rc<Hosting>) {
    loop {
        sleep(SAVE_PERIOD).await;
        save_sleepers(&hosting).await;
    }
}

pub(super) async fn keep_users(hosting: Rc<Hosting>) {
    let server = &hosting.server;
    let mut of_tenants = server.tenants.subscribe();
    let mut of_users = server.access.users.subscribe();
    loop {
        let began = server.monotonic();
        let is_done = save_users(&hosting).await;
        sleep(USERS_PAUSE.max(server.monotonic().saturating_sub(began))).await;
        tokio::select! {
            _ = of_tenants.changed() => {}
            _ = of_users.changed() => {}
            () = sleep(SAVE_PERIOD), if !is_done => {}
        }
    }
}

/// Returns whether all are stored.
pub(super) async fn save_users(hosting: &Hosting) -> bool {
    let server = &hosting.server;
    hosting.users.follow(server);
    // After a stop there is no later chance, and a removed user would come back.
    let is_last_chance = hosting.is_stopping.get() && !server.store().is_replica();
    if !hosting.may_write() && !is_last_chance {
        return hosting.users.are_saved(server);
    }
    let Err(refusal) = hosting.users.save(server).await else { return true };
    server.persistence.note_refusal(&refusal);
    tracing::warn!(%refusal, "a change of the users of a tenant is not stored yet");
    false
}
