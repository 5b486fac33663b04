//! [`Keeper`]: the task of one tenant, from its waking until it sleeps.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_engine::KeyspaceId;
use ferrokit_module::{JobBody, Jobs};
use ferrokit_redis::{ClientId, Refusal, Result, Tally};
use ferrokit_server_core::clients::client::Ending;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::tenancy::{Tenancy, WakeCall};
use ferrokit_server_core::statistics::counters::Rates;
use ferrokit_server_core::system::pool::Task;
use ferrokit_server_core::tenants::Tenant;
use tokio::time::{sleep, timeout};

use super::Hosting;
use super::saving::{self, SAVE_PERIOD};

/// The period of the expiry cycle.
const CYCLE_TIME: Duration = Duration::from_millis(100);
/// Beyond so many tenants that are awake without a client, the next one sleeps at once.
const LINGERING_MAX: usize = 128;

/// Answers a call. If the tenant has to be opened for that, this keeps it until it sleeps again.
pub(super) async fn answer(hosting: Rc<Hosting>, WakeCall { tenant, answer }: WakeCall) {
    let transition = hosting.server.awake_tenants.transition.lock().await;
    if let Some(services) = hosting.server.awake_tenants.of(&tenant) {
        _ = answer.send(Ok(services));
        return;
    }
    let opened = open(&hosting, &tenant).await;
    drop(transition);
    _ = answer.send(opened.as_ref().map(|it| Arc::clone(&it.0)).map_err(Refusal::clone));
    if let Ok((services, relay, waiting_jobs)) = opened
        && let Some(tenancy) = &services.tenancy
    {
        let services = &services;
        Keeper { hosting: &hosting, services, tenancy }.run(relay, waiting_jobs).await;
    }
}

type JobList = Vec<(&'static str, JobBody)>;

async fn open(hosting: &Hosting, tenant: &Arc<Tenant>) -> Result<(Arc<Services>, Task, JobList)> {
    let server = &hosting.server;
    if tenant.is_dropped() || server.awake_tenants.on(tenant.partition).is_some() {
        return Err(Refusal::text("TRYAGAIN The tenant is being replaced"));
    }
    let modules = hosting.modules.iter().map(|make| make()).collect();
    let opened = server.open_tenant(tenant, modules).await;
    let (services, jobs) = opened.inspect_err(|error| {
        tracing::error!(tenant = &*tenant.name, %error, "the tenant cannot be opened");
    })?;
    let relay = services.start_relay()?;
    server.awake_tenants.insert(tenant, Arc::clone(&services));
    // A change of the parameters before this moment has not found it.
    services.refresh_tenant();
    Ok((services, relay, jobs))
}

struct Keeper<'k> {
    hosting: &'k Hosting,
    services: &'k Arc<Services>,
    tenancy: &'k Tenancy,
}

impl Keeper<'_> {
    async fn run(&self, relay: Task, mut waiting_jobs: JobList) {
        let tenant = &self.tenancy.tenant;
        let mut jobs = None;
        loop {
            // The cycle may wait for the keys of a script that only the watch can end.
            let watch = self.watch(&mut waiting_jobs, &mut jobs);
            let (ending, ended) = tokio::sync::watch::channel(());
            let watch = async {
                watch.await;
                drop(ending);
            };
            tokio::join!(watch, self.cycle(ended));
            saving::save(self.hosting, &self.tenancy.tenant).await;
            let _transition = self.hosting.server.awake_tenants.transition.lock().await;
            if self.hosting.server.awake_tenants.remove_unless_held(tenant) {
                let flushes = self.services.store().flush_count();
                tenant.past_flushes.fetch_add(flushes, Ordering::SeqCst);
                let is_unsaved = tenant.is_unsaved() && !tenant.is_dropped();
                self.hosting.has_unsaved_sleepers.update(|has| has || is_unsaved);
                relay.finish().await;
                drop(jobs);
                // It only closes the view, so that nothing can write beside the tenant's next store.
                _ = self.services.persistence.engine().close().await;
                return;
            }
        }
    }

    /// Follows the state of the tenant. Returns when it should sleep.
    async fn watch(&self, waiting_jobs: &mut JobList, jobs: &mut Option<Jobs>) {
        let tenant = &self.tenancy.tenant;
        let mut definition = Arc::default();
        let mut lingering = None;
        let mut tally = Tally::default();
        let mut db = self.services.store().db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally);
        let has_indexes = db.records().await.is_ok_and(|it| !it.is_empty());
        loop {
            let earlier = std::mem::replace(&mut definition, tenant.definition());
            if earlier != definition {
                self.services.refresh_tenant();
            }
            let needs_jobs = has_indexes || self.tenancy.needs_jobs.load(Ordering::Relaxed);
            if needs_jobs && !waiting_jobs.is_empty() {
                *jobs = self.start(std::mem::take(waiting_jobs));
            }
            if tenant.is_dropped() {
                self.services.clients.table.all().iter().for_each(|client| client.end(Ending::Cut));
            }
            if tenant.is_held() {
                lingering = None;
            } else if self
                .should_sleep(lingering.get_or_insert_with(|| Lingering::new(self.hosting)))
            {
                return;
            }
            _ = timeout(super::RETRY_TIME, tenant.bell.notified()).await;
        }
    }

    fn should_sleep(&self, lingering: &Lingering<'_>) -> bool {
        let idle_secs = self.services.monotonic().saturating_sub(lingering.since).as_secs();
        let is_due = self.hosting.lingering.get() > LINGERING_MAX
            || idle_secs >= self.services.settings.tenant_idle_time.get_unsigned();
        // The pages of removed collections would go on counting as its bytes.
        let store = self.services.store();
        let has_garbage = !store.is_replica() && store.may_reclaim();
        self.tenancy.tenant.is_dropped() || self.hosting.is_stopping.get() || is_due && !has_garbage
    }

    fn start(&self, jobs: JobList) -> Option<Jobs> {
        let started = self.services.start_jobs(jobs);
        let tenant = &*self.tenancy.tenant.name;
        started.inspect_err(|error| tracing::error!(tenant, %error, "its jobs do not run")).ok()
    }

    /// Does the periodic work until the sender of `ended` is dropped.
    async fn cycle(&self, mut ended: tokio::sync::watch::Receiver<()>) {
        let workers = &self.services.statistics.workers;
        let mut rates = Vec::from_iter(workers.iter().map(Rates::new));
        let mut saved_at = self.services.monotonic();
        loop {
            let is_used = workers.iter().any(|stats| stats.commands_per_second.get() > 0);
            let has_work = is_used || self.services.store().has_cycle_work_within(SAVE_PERIOD);
            tokio::select! {
                _ = ended.changed() => return,
                () = sleep(if has_work { CYCLE_TIME } else { SAVE_PERIOD }) => {}
            }
            self.expire_and_evict().await;
            let now = self.services.monotonic();
            if now >= saved_at + SAVE_PERIOD {
                saved_at = now;
                rates.iter_mut().for_each(Rates::tick);
                saving::save(self.hosting, &self.tenancy.tenant).await;
            }
        }
    }

    async fn expire_and_evict(&self) {
        self.services.store().tick();
        if self.hosting.is_paused() || self.tenancy.tenant.is_dropped() {
            return;
        }
        self.services.run_expiry_step().await;
        let mut tally = Tally::default();
        self.services.persistence.evict_surplus(&mut tally).await;
        self.hosting.server.statistics.of_applier().add(&tally);
    }
}

/// Counts a tenant among those that nothing holds.
struct Lingering<'h> {
    hosting: &'h Hosting,
    since: Duration,
}

impl<'h> Lingering<'h> {
    fn new(hosting: &'h Hosting) -> Self {
        hosting.lingering.update(|count| count + 1);
        Self { hosting, since: hosting.server.monotonic() }
    }
}

impl Drop for Lingering<'_> {
    fn drop(&mut self) {
        self.hosting.lingering.update(|count| count - 1);
    }
}
