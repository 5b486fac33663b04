//! The task that wakes tenants, does their periodic work, and removes the dropped ones.
//!
//! | module | subject |
//! |---|---|
//! | `keeper` | the task of one tenant, from its waking until it sleeps |
//! | `removing` | clears and erases the data of dropped tenants |
//! | `saving` | stores their counters, parameters and users |

mod keeper;
mod removing;
mod saving;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_module::Module;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::system::pool::{Lane, Stop, retry};
use ferrokit_server_core::system::rounds::next_round;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::users::StoredUsers;

/// Apart from the relays, because a login waits for it.
pub(crate) const LANE: Lane = Lane::new("ferrokit-tenants", 1);
/// The pause between two looks at what rings no bell.
const RETRY_TIME: Duration = Duration::from_secs(1);

struct Hosting {
    server: Arc<Services>,
    /// Each makes an instance of a module.
    modules: Vec<fn() -> Module>,
    users: Arc<StoredUsers>,
    /// The tenants that are awake, although nothing holds them.
    lingering: Cell<usize>,
    has_unsaved_sleepers: Cell<bool>,
    is_stopping: Cell<bool>,
}

impl Hosting {
    /// During a pause the data must stand still, so that a replica can catch up and take over.
    fn is_paused(&self) -> bool {
        self.server.clients.pause.check(self.server.monotonic()).is_some()
    }

    fn may_write(&self) -> bool {
        !self.server.store().is_replica() && !self.is_paused()
    }
}

pub(crate) async fn run(
    server: Arc<Services>,
    modules: Vec<fn() -> Module>,
    users: Arc<StoredUsers>,
    stop: Stop,
) {
    let catalog = &server.tenants;
    let mut news = catalog.subscribe();
    let is_needed = news.wait_for(|()| catalog.count() > 0 || !catalog.removals().is_empty());
    if stop.cancels(is_needed).await.is_none() {
        return drop(server.awake_tenants.take_calls());
    }
    let hosting = Rc::new(Hosting {
        server,
        modules,
        users,
        lingering: Cell::new(0),
        has_unsaved_sleepers: Cell::new(false),
        is_stopping: Cell::new(false),
    });
    answer_calls(&hosting, &stop).await;
    hosting.server.awake_tenants.clear();
}

async fn answer_calls(hosting: &Rc<Hosting>, stop: &Stop) {
    let server = &hosting.server;
    let Some(mut calls) = server.awake_tenants.take_calls() else { return };
    let mut chores = JoinSet::new();
    chores.spawn_local(count_data(Arc::clone(server)));
    chores.spawn_local(removing::clear_dropped(Rc::clone(hosting)));
    chores.spawn_local(removing::erase_cleared(Rc::clone(hosting)));
    chores.spawn_local(saving::save_sleepers_for_ever(Rc::clone(hosting)));
    chores.spawn_local(saving::keep_users(Rc::clone(hosting)));
    let mut keepers = JoinSet::new();
    while let Some(Some(call)) = stop.cancels(calls.recv()).await {
        while keepers.try_join_next().is_some() {}
        keepers.spawn_local(keeper::answer(Rc::clone(hosting), call));
    }
    drop(calls);
    hosting.is_stopping.set(true);
    let _urge = server.urgencies.shutdown.urge();
    for services in server.awake_tenants.all() {
        services.tenant().into_iter().for_each(|tenant| tenant.bell.notify_one());
    }
    // The workers give their clients as long. Each keeper then stores its counters.
    let grace = Duration::from_secs(server.settings.shutdown_timeout.get_unsigned());
    let all_ended = async {
        saving::save_sleepers(hosting).await;
        while keepers.join_next().await.is_some() {}
    };
    _ = timeout(grace.saturating_add(RETRY_TIME), all_ended).await;
    chores.shutdown().await;
    keepers.shutdown().await;
    _ = timeout(RETRY_TIME, saving::save_users(hosting)).await;
}

/// Has the engine count its data, so that the bytes of idle tenants are known too.
async fn count_data(server: Arc<Services>) {
    let Some(inventory) = server.persistence.engine().as_inventory() else { return };
    let consequence = "the data of the tenants cannot be counted";
    while !retry(&server.host.env, consequence, async || inventory.count().await).await {
        next_round().await;
    }
}
