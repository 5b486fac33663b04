//! Stores the counters of tenants, and the parameters that they have set.

use std::rc::Rc;
use std::time::Duration;

use ferrokit_server_core::tenants::Tenant;
use tokio::time::sleep;

use super::Hosting;

pub(super) const SAVE_PERIOD: Duration = Duration::from_secs(1);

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
