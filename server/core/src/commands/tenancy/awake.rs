//! [`AwakeTenants`]: the tenants that have their services. A feature opens and closes them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use ferrokit_engine::PartitionId;
use ferrokit_redis::{Refusal, Result};
use tokio::sync::{mpsc, oneshot};

use crate::commands::services::Services;
use crate::system::lock;
use crate::tenants::Tenant;

const STOPPING: Refusal = Refusal::text("ERR the server is shutting down");

/// Asks for the services of a tenant.
pub struct WakeCall {
    pub tenant: Arc<Tenant>,
    pub answer: oneshot::Sender<Result<Arc<Services>>>,
}

pub struct AwakeTenants {
    /// Held while a tenant is opened or closed, and by what must reach all that are awake: a write of
    /// the applier, and a change of the role. It comes before the locks of the catalog and of keys.
    pub transition: tokio::sync::Mutex<()>,
    /// Held by an import. Its writes take no keys, so a demotion waits for this, before `transition`.
    pub importing: tokio::sync::Mutex<()>,
    by_partition: Mutex<Arc<BTreeMap<PartitionId, Arc<Services>>>>,
    /// Each caller waits for its answer, so there are no more calls than clients.
    calls: mpsc::UnboundedSender<WakeCall>,
    receiver: Mutex<Option<mpsc::UnboundedReceiver<WakeCall>>>,
}

/// Keeps a tenant awake.
pub struct Hold(Arc<Tenant>);

impl Drop for Hold {
    fn drop(&mut self) {
        if self.0.holders.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.bell.notify_one();
        }
    }
}

impl Default for AwakeTenants {
    fn default() -> Self {
        let (calls, receiver) = mpsc::unbounded_channel();
        Self {
            transition: Default::default(),
            importing: Default::default(),
            by_partition: Mutex::default(),
            calls,
            receiver: Mutex::new(Some(receiver)),
        }
    }
}

impl AwakeTenants {
    /// Returns the services of a tenant. They stay open for as long as the hold lasts.
    pub async fn wake(&self, tenant: &Arc<Tenant>) -> Result<(Arc<Services>, Hold)> {
        tenant.holders.fetch_add(1, Ordering::SeqCst);
        let hold = Hold(Arc::clone(tenant));
        if let Some(services) = self.of(tenant) {
            return Ok((services, hold));
        }
        let (answer, answered) = oneshot::channel();
        self.calls.send(WakeCall { tenant: Arc::clone(tenant), answer }).map_err(|_| STOPPING)?;
        Ok((answered.await.map_err(|_| STOPPING)??, hold))
    }

    pub fn of(&self, tenant: &Arc<Tenant>) -> Option<Arc<Services>> {
        // After a full sync, a dropped tenant may still be open on the partition of another one.
        let is_same = |it: &Arc<Services>| it.tenant().is_some_and(|it| Arc::ptr_eq(it, tenant));
        self.on(tenant.partition).filter(is_same)
    }

    pub fn on(&self, partition: PartitionId) -> Option<Arc<Services>> {
        lock(&self.by_partition).get(&partition).cloned()
    }

    pub fn all(&self) -> Vec<Arc<Services>> {
        lock(&self.by_partition).values().cloned().collect()
    }

    /// Like [`all`](Self::all), without a copy.
    pub fn by_partition(&self) -> Arc<BTreeMap<PartitionId, Arc<Services>>> {
        Arc::clone(&lock(&self.by_partition))
    }

    pub fn count(&self) -> usize {
        lock(&self.by_partition).len()
    }

    /// Only the first caller gets them.
    pub fn take_calls(&self) -> Option<mpsc::UnboundedReceiver<WakeCall>> {
        lock(&self.receiver).take()
    }

    pub fn insert(&self, tenant: &Tenant, services: Arc<Services>) {
        Arc::make_mut(&mut lock(&self.by_partition)).insert(tenant.partition, services);
    }

    /// Returns whether it is removed. A later [`wake`](Self::wake) then makes a call.
    pub fn remove_unless_held(&self, tenant: &Tenant) -> bool {
        let mut by_partition = lock(&self.by_partition);
        !tenant.is_held() && Arc::make_mut(&mut by_partition).remove(&tenant.partition).is_some()
    }

    /// A tenant refers to the server, which could not be freed otherwise.
    pub fn clear(&self) {
        *lock(&self.by_partition) = Arc::default();
    }
}
