//! [`ArrivingTenants`]: stores the chunks about tenants. One without feeds may sleep between two.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::KeyspaceId;
use ferrokit_redis::transfer::Import;
use ferrokit_redis::{ClientId, Refusal, Result, Tally, records};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::tenancy::Hold;
use ferrokit_server_core::system::pool::Lane;
use ferrokit_server_core::system::rounds::next_round;
use ferrokit_server_core::tenants::Tenant;
use ferrokit_server_core::tenants::definition::Definition;
use ferrokit_server_replication::links::tenants::reload_functions;
use ferrokit_slots::SlotSet;
use ferrokit_slots::wire::tenant_step::{Action, Metadata};
use ferrokit_slots::wire::{TenantChunk, TenantStep, decode};

use super::feeds::has_feeds;
use super::{blame, own_slots, purge};
use crate::state::slot_keys::{has_own_keys, selection};

const MALFORMED: Refusal = Refusal::text("ERR a chunk about tenants is malformed");

pub(in super::super) struct ArrivingTenants {
    server: Arc<Services>,
    slots: SlotSet,
    /// The shard has no slots yet, so it may have missed changes of quotas, indexes, functions and feeds.
    is_first: bool,
    tenants: HashMap<String, ArrivingTenant>,
}

struct ArrivingTenant {
    tenant: Arc<Tenant>,
    /// This move has created it.
    is_new: bool,
    /// Present once keys have come, with the tenant's flushes before them.
    keys: Option<(Import, u64)>,
    /// Keeps it awake for the handover of its feeds, during which the slots are held.
    hold: Option<Hold>,
}

impl ArrivingTenants {
    pub(crate) fn new(server: &Arc<Services>, slots: &SlotSet, is_first: bool) -> Self {
        Self { server: Arc::clone(server), slots: slots.clone(), is_first, tenants: HashMap::new() }
    }

    pub(crate) async fn store(&mut self, chunk: Bytes, tally: &mut Tally) -> Result<()> {
        let TenantChunk { steps } = decode(chunk)?;
        for TenantStep { tenant, action } in steps {
            let taken = Box::pin(self.take(tenant.clone(), action.ok_or(MALFORMED)?, tally)).await;
            taken.map_err(|refusal| blame(&tenant, &refusal))?;
            next_round().await;
        }
        Ok(self.server.store().committed(tally.ticket).await?)
    }

    /// Fails if anything has removed keys that have come.
    pub(crate) async fn check(&self) -> Result<()> {
        for (name, ArrivingTenant { tenant, keys, .. }) in &self.tenants {
            let Some((_, flushes)) = keys else { continue };
            if tenant.is_dropped() || flushes_of(&self.server, tenant).await != *flushes {
                let text =
                    format!("ERR the tenant '{name}' was flushed or dropped on the new owner");
                return Err(Refusal::Text(text.into()));
            }
        }
        Ok(())
    }

    async fn take(&mut self, name: String, action: Action, tally: &mut Tally) -> Result<()> {
        let server = &*self.server;
        let Some(arriving) = self.tenants.get_mut(&name) else {
            let Action::Definition(bytes) = action else { return Err(MALFORMED) };
            return self.begin(name, Definition::decode(&bytes).ok_or(MALFORMED)?).await;
        };
        match action {
            // Its name may belong to another tenant by now.
            Action::Definition(_) | Action::Metadata(_) if arriving.tenant.is_dropped() => {}
            Action::Definition(bytes) if arriving.is_new || self.is_first => {
                let definition = Definition::decode(&bytes).ok_or(MALFORMED)?;
                set_definition(server, &arriving.tenant, definition).await?;
            }
            Action::Metadata(metadata) if arriving.is_new || self.is_first => {
                set_metadata(server, &arriving.tenant, &metadata).await?;
            }
            // The commands that change these reach this shard too.
            Action::Definition(_) | Action::Metadata(_) => {}
            Action::Keys(chunk) => arriving.store_keys(server, &self.slots, &chunk, tally).await?,
            Action::HasFeeds(_) => {
                let woken = server.wake_unless_dropped(&arriving.tenant).await?;
                arriving.hold = woken.map(|(_, hold)| hold);
            }
            Action::Flushed(_) => arriving.discard_keys(server, &self.slots).await?,
            Action::Dropped(erases) => {
                // The command may have passed this shard before the tenant came. But a new
                // TENANT CREATE may have adopted it since, and then its keys must stay.
                if arriving.is_new
                    && !has_served_keys(server, &arriving.tenant).await?
                    && !arriving.tenant.is_dropped()
                {
                    server.tenants.remove(server.store(), name.as_bytes(), erases).await?;
                }
                arriving.discard_keys(server, &self.slots).await?;
                self.tenants.remove(&name);
            }
        }
        Ok(())
    }

    async fn begin(&mut self, name: String, definition: Definition) -> Result<()> {
        let server = &*self.server;
        let known = server.tenants.get(name.as_bytes()).ok();
        let is_new = known.is_none();
        match known {
            None => _ = server.tenants.create(server.store(), name.as_bytes(), definition).await?,
            Some(tenant) if self.is_first => set_definition(server, &tenant, definition).await?,
            Some(_) => {}
        }
        let tenant = server.tenants.get(name.as_bytes())?;
        if self.is_first && !is_new && has_metadata(server, &tenant).await? {
            set_metadata(server, &tenant, &Metadata::default()).await?;
        }
        if self.is_first && has_feeds(server, &tenant).await? {
            let (services, _hold) = server.awake_tenants.wake(&tenant).await?;
            services.store().forget_feeds(&mut Tally::default()).await?;
        }
        self.tenants.insert(name, ArrivingTenant { tenant, is_new, keys: None, hold: None });
        Ok(())
    }
}

impl Drop for ArrivingTenants {
    fn drop(&mut self) {
        self.tenants.values_mut().for_each(|arriving| arriving.end(&self.server));
    }
}

impl ArrivingTenant {
    async fn store_keys(
        &mut self,
        server: &Services,
        slots: &SlotSet,
        chunk: &[u8],
        tally: &mut Tally,
    ) -> Result<()> {
        let are_first = self.keys.is_none();
        let (import, _) = match &mut self.keys {
            Some(keys) => keys,
            None => {
                let flushes = flushes_of(server, &self.tenant).await;
                self.keys.insert((Import::of_tenant(selection(slots)), flushes))
            }
        };
        // The move fails at its end, unless the source drops the tenant too.
        let Some((services, _hold)) = server.wake_unless_dropped(&self.tenant).await? else {
            return Ok(());
        };
        if are_first {
            import.await_feeds(services.store()).await?;
        }
        import.apply(services.store(), chunk, tally).await
    }

    async fn discard_keys(&mut self, server: &Services, slots: &SlotSet) -> Result<()> {
        self.end(server);
        // No page can be freed while the slots are reserved.
        purge(server, &self.tenant, slots, Duration::ZERO).await
    }

    /// A tenant that sleeps finds the new collections when it wakes.
    fn end(&mut self, server: &Services) {
        if let Some((mut import, _)) = self.keys.take()
            && let Some(services) = server.awake_tenants.of(&self.tenant)
        {
            import.end(services.store());
        }
    }
}

async fn set_definition(server: &Services, tenant: &Arc<Tenant>, new: Definition) -> Result<()> {
    if *tenant.definition() == new {
        return Ok(());
    }
    let replace = |old: &mut Definition| {
        old.clone_from(&new);
        Ok(())
    };
    server.tenants.alter(server.store(), tenant.name.as_bytes(), replace).await?;
    server.awake_tenants.of(tenant).iter().for_each(|awake| awake.refresh_tenant());
    Ok(())
}

async fn flushes_of(server: &Services, tenant: &Arc<Tenant>) -> u64 {
    let _transition = server.awake_tenants.transition.lock().await;
    let recent = server.awake_tenants.of(tenant).map_or(0, |it| it.store().flush_count());
    tenant.past_flushes.load(Ordering::SeqCst) + recent
}

async fn has_served_keys(server: &Services, tenant: &Tenant) -> Result<bool> {
    let store = server.store().on_partition(tenant.partition)?;
    Ok(has_own_keys(&store, &own_slots(server)).await?)
}

async fn has_metadata(server: &Services, tenant: &Tenant) -> Result<bool> {
    let store = server.store().on_partition(tenant.partition)?;
    let mut tally = Tally::default();
    let records = store.db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally).records().await?;
    Ok(!records.is_empty() || !store.libraries().await?.is_empty())
}

/// Loading a library runs the code of its tenant.
const LIBRARIES: Lane = Lane::new("ferrokit-library", 1);

async fn set_metadata(server: &Services, tenant: &Arc<Tenant>, metadata: &Metadata) -> Result<()> {
    let (services, _hold) = server.awake_tenants.wake(tenant).await?;
    let records = records::decode(&metadata.records)?;
    let libraries = Vec::from_iter(metadata.libraries.iter().map(|source| &source[..]));
    let mut tally = Tally::default();
    let mut db = services.store().db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally);
    db.set_records(&records).await?;
    db.set_libraries(&libraries).await?;
    // An interpreter must stay on one thread.
    Ok(server.pool.spawn(LIBRARIES, async move |_| reload_functions(&services).await)?.await?)
}
