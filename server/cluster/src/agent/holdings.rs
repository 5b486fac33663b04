//! Which slots the store has keys of; their moves and their purge.
//!
//! The store has a record of that, which its replicas get in the order of the writes. A slot is in it
//! before a key of it arrives or departs, and until the last is purged. So a server that takes over
//! finds what is left to purge.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_module::work::Reservation;
use ferrokit_redis::transfer::{Export, Import, Unread};
use ferrokit_redis::{Refusal, Store, Tally};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::system::rounds::next_round;
use ferrokit_server_replication::state::stream::changes_of;
use ferrokit_slots::wire::{Holdings, encode};
use ferrokit_slots::{Arrival, Backlog, Departure, SlotSet};
use tokio::task::JoinSet;

use super::tenants::{self, ArrivingTenants, DepartingTenants};
use super::{ClusterServices, OPERATION, regions, room};
use crate::state::slot_keys::{Listing, has_keys, holdings_of, other_used_database, selection};

/// An arrival syncs after so many bytes. A long sync would stall the writes of clients.
const SYNC_BYTES: usize = 2 << 20;

pub(super) fn error_of(refusal: Refusal) -> Error {
    refusal.into_error(OPERATION)
}

/// Refuses a store that cannot be a shard.
pub(super) async fn check_store(store: &Store) -> Result<()> {
    store.check_replicable()?;
    changes_of(store)?;
    if let Some(database) = other_used_database(store).await.map_err(error_of)? {
        let why = format!("database {database} has keys, and a cluster has only database 0");
        return Err(Error::invalid("--cluster-enabled", why));
    }
    Ok(())
}

/// Changes the record, and returns it.
pub(super) async fn change(
    services: &ClusterServices,
    change: impl FnOnce(&mut Holdings),
) -> Result<Holdings> {
    let store = services.store();
    let _turn = services.state.holdings_turn.lock().await;
    let stored = holdings_of(store).await?;
    let mut record = stored.clone().unwrap_or_default();
    if stored.is_none() && has_keys(store, SlotSet::all()).await? {
        record.own(&SlotSet::all(), store.env().random.next_u64());
    }
    change(&mut record);
    if stored.as_ref() != Some(&record) {
        store.committed(store.set_shard_record(&encode(&record)).await?).await?;
    }
    Ok(record)
}

pub(super) async fn note_owned(services: &ClusterServices, slots: &SlotSet) -> Result<SlotSet> {
    let term = services.state.gate.view().shard().map_or(0, |shard| shard.term);
    let own = |record: &mut Holdings| {
        record.own(slots, services.host.env.random.next_u64());
        record.written_in_term = term;
    };
    follow_slots(services).await?;
    Ok(change(services, own).await?.held())
}

/// Has the feeds follow the slots, before new ones are served and lost ones are purged.
pub(super) async fn follow_slots(services: &ClusterServices) -> Result<()> {
    services.store().follow_slots().await.map_err(error_of)?;
    tenants::follow_slots(services).await.map_err(error_of)
}

/// The slots that the store has owned last. A store with other keys, or of no cluster, claims all.
pub(super) async fn claim(store: &Store) -> Result<SlotSet> {
    let record = holdings_of(store).await?.unwrap_or_default();
    let unknown = &SlotSet::all() - &SlotSet::from_bounds(&record.held_bounds);
    if has_keys(store, unknown).await? {
        return Ok(SlotSet::all());
    }
    Ok(SlotSet::from_bounds(&record.owned_bounds))
}

pub(super) async fn purge(services: &ClusterServices, slots: &SlotSet) -> Result<()> {
    let store = services.store();
    let litter = slots & &change(services, |record| record.give_up(slots)).await?.held();
    store.forget_slots(&litter.to_string()).await.map_err(error_of)?;
    if !litter.is_empty() {
        store.remove_beside_moved(&selection(&litter)).await.map_err(error_of)?;
    }
    remove_keys(services, services.state.keys.list(store, litter.clone()).await?).await?;
    tenants::purge_all(services, &litter).await.map_err(error_of)?;
    change(services, |record| record.release(slots)).await.map(drop)
}

/// `services` are those of the tenant that has the keys.
pub(super) async fn remove_keys(services: &Services, mut listing: Listing) -> Result<()> {
    let store = services.store();
    while let Some(keys) = listing.next(store).await? {
        let mut tally = Tally::default();
        store.remove_moved(&keys, &mut tally).await.map_err(error_of)?;
        services.server().statistics.of_applier().changes.add(tally.changes);
        services.clients.tracking.flush();
        store.committed(tally.ticket).await?;
        next_round().await;
    }
    Ok(())
}

pub(super) async fn depart(
    services: &Arc<ClusterServices>,
    slots: &SlotSet,
) -> Result<Box<dyn Departure>> {
    tenants::check_no_import(services)?;
    let store = services.store();
    let view = services.state.gate.view();
    let copies = view.shard().map_or(1, |shard| view.map.size_of(shard));
    change(services, |record| record.copies = copies).await?;
    let mut export = Export::begin(store, selection(slots)).await.map_err(error_of)?;
    if let Some(keys) = services.state.keys.noted(store, slots, &mut Reservation::default()).await?
    {
        export.skip_sweep(keys);
    }
    export.include_tenants(store).await.map_err(error_of)?;
    let tenants = DepartingTenants::begin(services).await.map_err(error_of)?;
    let slots = slots.to_string();
    Ok(Box::new(Departing {
        services: Arc::clone(services),
        export,
        slots,
        needs_cut: false,
        owes_region: true,
        tenants,
        is_within_round: false,
    }))
}

pub(super) async fn arrive(
    services: &Arc<ClusterServices>,
    slots: &SlotSet,
) -> Result<Box<dyn Arrival>> {
    tenants::check_no_import(services)?;
    let store = services.store();
    purge(services, slots).await?;
    change(services, |record| record.hold(slots)).await?;
    let mut import = Import::begin(store, selection(slots));
    import.await_feeds(store).await.map_err(error_of)?;
    let is_first = services.state.gate.view().shard().is_none_or(|shard| shard.slots().is_empty());
    if is_first {
        import.take_records(store, &mut Tally::default()).await.map_err(error_of)?;
    }
    Ok(Box::new(Arriving {
        services: Arc::clone(services),
        import,
        tenants: ArrivingTenants::new(services, slots, is_first),
        may_enter_region: (slots & &services.state.gate.view().map.assigned()).is_empty(),
        unsynced_bytes: 0,
        syncing: JoinSet::new(),
    }))
}

struct Departing {
    services: Arc<ClusterServices>,
    export: Export,
    slots: String,
    /// The keys are frozen, and the feeds have yet to get their last changes.
    needs_cut: bool,
    /// The next chunk has the record of the region.
    owes_region: bool,
    tenants: DepartingTenants,
    is_within_round: bool,
}

impl Departing {
    /// Returns the chunk that hands the default tenant's feeds over, if it has any.
    async fn cut_feeds(&mut self) -> Result<Option<Vec<u8>>> {
        let store = self.services.store();
        let chunk = self.export.cut_feeds(store, &self.slots).await.map_err(error_of)?;
        let of_tenants = self.tenants.cut_feeds(&self.services, &mut self.export, &self.slots);
        let has_cut_others = of_tenants.await.map_err(error_of)?;
        if chunk.is_some() || has_cut_others {
            // A successor without these entries would lack changes that the new owner has.
            let engine = store.own_engine();
            let offset = changes_of(store)?.position().0;
            let replicated = self.services.state.replication.replicas.reached_by(None, offset);
            tokio::join!(engine.sync(engine.capabilities().strongest_durability), replicated).0?;
        }
        Ok(chunk)
    }
}

#[async_trait]
impl Departure for Departing {
    fn take_outrun(&mut self) -> bool {
        self.export.take_outrun()
    }

    async fn next(&mut self) -> Result<(Bytes, Backlog)> {
        // A move that reads only memory would keep this thread from all other tasks.
        next_round().await;
        if std::mem::take(&mut self.owes_region)
            && let Some(chunk) = regions::chunk(&self.services)?
        {
            return Ok((chunk.into(), Backlog::Round));
        }
        if std::mem::take(&mut self.needs_cut)
            && let Some(chunk) = self.cut_feeds().await?
        {
            return Ok((chunk.into(), Backlog::Round));
        }
        let begins_round = !std::mem::replace(&mut self.is_within_round, true);
        if (begins_round || self.tenants.has_news())
            && let Some(chunk) = self.tenants.catalog_chunk(&self.services.tenants)
        {
            return Ok((chunk.into(), Backlog::Round));
        }
        let (chunk, unread) = self.export.next(self.services.store()).await.map_err(error_of)?;
        let portions = self.export.take_portions();
        let chunk = self.tenants.chunk_of(portions, &self.services.tenants).unwrap_or(chunk);
        self.is_within_round = unread == Unread::Round;
        let backlog = match unread {
            Unread::Round => Backlog::Round,
            Unread::Changes => Backlog::Changes,
            Unread::Nothing => Backlog::Nothing,
        };
        Ok((chunk.into(), backlog))
    }

    fn freeze(&mut self) {
        self.export.freeze(self.services.store());
        self.needs_cut = true;
        self.owes_region = true;
    }
}

struct Arriving {
    services: Arc<ClusterServices>,
    import: Import,
    tenants: ArrivingTenants,
    /// The source has sent the record of its region, or the keys are those of a backup.
    may_enter_region: bool,
    unsynced_bytes: usize,
    syncing: JoinSet<Result<()>>,
}

impl Arriving {
    fn check_region(&self) -> Result<()> {
        if self.may_enter_region { Ok(()) } else { regions::admit_plain(&self.services) }
    }

    /// Waits for the last sync, and begins the next. So the device sets the pace of the move.
    async fn sync_in_background(&mut self) -> Result<()> {
        if let Some(Ok(synced)) = self.syncing.join_next().await {
            synced?;
        }
        self.unsynced_bytes = 0;
        let services = Arc::clone(&self.services);
        self.syncing.spawn(async move {
            let engine = services.store().own_engine();
            engine.sync(engine.capabilities().strongest_durability).await
        });
        Ok(())
    }
}

#[async_trait]
impl Arrival for Arriving {
    async fn store(&mut self, chunk: Bytes) -> Result<()> {
        if let Some(record) = chunk.strip_prefix(&[regions::CHUNK_MARK]) {
            self.may_enter_region = true;
            return regions::admit(&self.services, record).await;
        }
        self.check_region()?;
        let persistence = &self.services.persistence;
        let statistics = &self.services.statistics;
        // `maxmemory` is the limit of the default tenant.
        let is_of_tenants = chunk.first() == Some(&tenants::CHUNK_MARK);
        let lack_of = if is_of_tenants { room::lack_on_device } else { room::lack };
        if let Some(lack) = lack_of(&self.services, chunk.len() as u64) {
            let why = format!("the new primary has no room: {lack}");
            return Err(Error::new(ErrorKind::OutOfSpace, OPERATION, why));
        }
        let mut tally = Tally::default();
        if is_of_tenants {
            self.tenants.store(chunk.slice(1..), &mut tally).await.map_err(error_of)?;
        } else {
            self.import.store(persistence.store(), &chunk, &mut tally).await.map_err(error_of)?;
        }
        statistics.of_applier().changes.add(tally.changes);
        self.unsynced_bytes += chunk.len();
        if self.unsynced_bytes >= SYNC_BYTES {
            self.sync_in_background().await?;
        }
        Ok(())
    }

    async fn sync(&mut self) -> Result<()> {
        self.check_region()?;
        self.tenants.check().await.map_err(error_of)?;
        self.import.sync(self.services.store()).await.map_err(error_of)
    }
}

impl Drop for Arriving {
    fn drop(&mut self) {
        self.import.end(self.services.store());
    }
}
