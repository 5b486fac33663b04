//! [`Loading`]: gives the keys of the sources to the primaries of a cluster.
//!
//! The slots have no owner meanwhile, and get theirs back when all primaries have their keys.

use std::collections::BTreeSet;
use std::time::Duration;

use ferrokit_engine::{Clock, Result};
use ferrokit_redis::Store;
use ferrokit_redis::records::Records;
use ferrokit_redis::transfer::{
    RestoredFeeds, Selection, StillExport, records_chunk, region_chunk,
};
use ferrokit_server_cluster::state::slot_keys::{Listing, selection};
use ferrokit_server_core::commands::importing::error_of;
use ferrokit_server_core::system::rounds::next_round;
use ferrokit_slots::{Precision, SLOTS, SlotSet};
use futures_util::future::try_join_all;

use super::super::progress::{Ticker, tell};
use super::connection::{Access, Connection};
use super::layout::Layout;
use super::refused;
use super::sources::Source;
use super::tenants::RestoredTenant;

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Below the lowest `proto-max-bulk-len`.
const PIECE_BYTES: usize = 512 << 10;
/// So many pieces travel while the next one is read.
const PIECES_IN_FLIGHT: usize = 4;
/// A step may wait for a flush, a sync or a replica.
const STEP_PATIENCE: Duration = Duration::from_secs(600);
/// A slot is free once its last owner has reported.
const ASSIGN_PAUSE: Duration = Duration::from_millis(100);
const ASSIGN_ATTEMPTS: usize = 300;

/// A primary, with the slots that it has in the end.
pub(super) struct Target {
    connection: Connection,
    slots: SlotSet,
    /// The names of those that it has before the restore.
    tenants: Vec<Vec<u8>>,
    volume: Volume,
}

/// What the sources have in some slots.
#[derive(Default)]
pub(super) struct Volume {
    /// Those of all tenants.
    pub(super) keys: u64,
    /// Those of the default tenant, which alone count for `maxmemory`.
    bytes: u64,
    tenant_bytes: u64,
}

/// Connects to all primaries, and refuses a cluster that cannot be restored into. Returns them with
/// the slots that have an owner.
pub(super) async fn find_targets(
    access: &Access,
    replaces: bool,
) -> Result<(Vec<Target>, SlotSet)> {
    let layout = Layout::read(access, &access.seed).await?;
    let assigned = layout.assigned();
    let count = layout.primaries.len();
    if count == 0 {
        return Err(refused("the cluster has no primary"));
    }
    let mut targets = Vec::new();
    for (index, primary) in layout.primaries.into_iter().enumerate() {
        let mut connection = access.connect(&primary.place).await?;
        check_primary(&mut connection, replaces).await?;
        let tenants = connection.ask_strings(&[b"CLUSTER", b"RESTORESLOTS", b"TENANTS"]).await?;
        if !tenants.is_empty() && !replaces {
            return Err(occupied(&primary.place, "tenants"));
        }
        connection.patience = STEP_PATIENCE;
        let even_share = (SLOTS * index / count..SLOTS * (index + 1) / count).map(|it| it as u16);
        let slots = if assigned.len() == SLOTS { primary.slots } else { even_share.collect() };
        targets.push(Target { connection, slots, tenants, volume: Volume::default() });
    }
    Ok((targets, assigned))
}

async fn check_primary(connection: &mut Connection, replaces: bool) -> Result<()> {
    let place = connection.place.clone();
    for field in ["cluster_rebalancing", "cluster_slot_moves"] {
        if connection.info("cluster", field).await?.is_none_or(|it| it != "0") {
            return Err(refused("slots are moving: wait, or send CLUSTER CANCELSLOTMIGRATIONS"));
        }
    }
    if connection.info("replication", "role").await?.is_none_or(|it| it != "master") {
        return Err(refused(format!("{place} follows another server")));
    }
    if replaces && connection.info("regions", "region_name").await?.is_some_and(|it| !it.is_empty())
    {
        let advice = "restore into new servers, without --replace";
        return Err(refused(format!("{place} is in a region, and cannot be flushed: {advice}")));
    }
    connection.ask_line(&format!("CLUSTER RESTORESLOTS CHECK {VERSION}")).await?;
    let mut has_keys = match connection.ask(&[b"RANDOMKEY"]).await {
        // Some keys have a route to an upstream.
        Err(error) if error.to_string().contains("CROSSSERVER") => {
            connection.info("keyspace", "db0").await?.is_some()
        }
        key => key?.is_some(),
    };
    // RANDOMKEY hides the keys of other shards.
    for field in ["cluster_slots_stranded", "cluster_slots_unconfirmed"] {
        has_keys |= connection.info("cluster", field).await?.is_some_and(|it| it != "0");
    }
    if has_keys && !replaces { Err(occupied(&place, "keys")) } else { Ok(()) }
}

fn occupied(place: &str, what: &str) -> ferrokit_engine::Error {
    refused(format!("{place} has {what}; --replace deletes all data of the cluster"))
}

pub(super) struct Loading<'l> {
    pub clock: &'l dyn Clock,
    pub(super) sources: &'l [Source],
    pub(super) records: &'l Records,
    /// By name.
    pub(super) tenants: &'l [RestoredTenant],
    /// The keys that a hook of a module covers.
    pub(super) hooked: Selection,
    pub(super) replaces: bool,
    pub(super) drops_other_tenants: bool,
}

impl Loading<'_> {
    /// Returns how many keys the cluster has got.
    pub(super) async fn run(&self, access: &Access) -> Result<u64> {
        let (mut targets, assigned) = find_targets(access, self.replaces).await?;
        for target in &mut targets {
            self.check_other_tenants(target)?;
            target.volume = measure(self.sources, &target.slots).await?;
            self.check_permissions(&mut target.connection).await?;
            if self.replaces {
                let Volume { bytes, tenant_bytes, .. } = target.volume;
                let request = format!("CLUSTER RESTORESLOTS ROOM {bytes} {tenant_bytes}");
                target.connection.ask_line(&request).await.inspect_err(|_| {
                    tell("the cluster is untouched: make room, or flush its primaries yourself");
                })?;
            }
        }
        if assigned.len() == SLOTS {
            drop_feeds(&mut targets).await?;
        }
        if let Some(first) = targets.first_mut().filter(|_| !assigned.is_empty()) {
            first.connection.ask_line(&with_ranges("CLUSTER DELSLOTSRANGE", &assigned)).await?;
        }
        let filled = async {
            try_join_all(targets.iter_mut().map(|target| self.fill(target))).await?;
            try_join_all(targets.iter_mut().map(assign)).await
        };
        filled.await.inspect_err(|_| {
            tell("the cluster stays down until a restore with --replace succeeds");
        })?;
        tell_if_detached(&mut targets).await;
        Ok(targets.iter().map(|target| target.volume.keys).sum())
    }

    fn lacks_tenant(&self, name: &[u8]) -> bool {
        self.tenants.binary_search_by(|tenant| tenant.name.as_bytes().cmp(name)).is_err()
    }

    /// The backup may have been made without the tenants, so `--replace` alone must not drop one.
    fn check_other_tenants(&self, target: &Target) -> Result<()> {
        match target.tenants.iter().find(|name| self.lacks_tenant(name)) {
            Some(name) if !self.drops_other_tenants => Err(refused(format!(
                "the sources lack the tenant '{}'; --drop-other-tenants deletes such tenants",
                name.escape_ascii()
            ))),
            _ => Ok(()),
        }
    }

    /// Queues the commands without running them, so that none is denied after the flush.
    async fn check_permissions(&self, connection: &mut Connection) -> Result<()> {
        let has_libraries = self.sources.iter().any(|source| !source.metadata.libraries.is_empty());
        let commands = [
            ("FLUSHALL", self.replaces),
            ("FUNCTION FLUSH", self.replaces),
            ("FUNCTION LOAD text", has_libraries),
            ("CLUSTER ADDSLOTSRANGE 0 0", true),
        ];
        if connection.ask_line("MULTI").await.is_err() {
            tell("without the permission for MULTI, the other permissions are not checked first");
            return Ok(());
        }
        for (command, _) in commands.into_iter().filter(|(_, is_needed)| *is_needed) {
            // Other refusals, such as that of `maxmemory`, may end with the flush.
            if let Err(error) = connection.ask_line(command).await
                && error.to_string().contains("NOPERM")
            {
                return Err(error);
            }
        }
        connection.ask_line("DISCARD").await.map(drop)
    }

    async fn fill(&self, target: &mut Target) -> Result<()> {
        let Target { connection, slots, tenants, volume } = target;
        if self.replaces {
            connection.ask_line("FLUSHALL SYNC").await?;
            connection.ask_line("FUNCTION FLUSH").await?;
        }
        self.load_libraries(connection).await?;
        self.renew_tenants(connection, tenants).await?;
        if slots.is_empty() {
            return Ok(());
        }
        let ranges = slots.to_string();
        let bytes = volume.bytes.to_string();
        let begin = ["CLUSTER", "RESTORESLOTS", "BEGIN", VERSION, &ranges, &bytes];
        connection.ask(&begin.map(str::as_bytes)).await?;

        let ticker = Ticker::new(self.clock);
        let expected_bytes = volume.bytes + volume.tenant_bytes;
        let mut sender = Sender { connection, unanswered: 0, bytes: 0, expected_bytes, ticker };
        sender.send(&records_chunk(self.records)).await?;
        if let Some(record) = self.sources.iter().find_map(|it| it.metadata.region.as_ref()) {
            sender.send(&region_chunk(record)).await?;
        }
        for (source, shared) in parts(self.sources, slots) {
            self.send_keys(&mut sender, &source.store, &shared, |chunk| chunk).await?;
        }
        if let Some(chunk) = self.feeds_chunk(slots, None).await? {
            sender.send(&chunk).await?;
        }
        for tenant in self.tenants {
            sender.send(&tenant.first_chunk()).await?;
            for (source, shared) in parts(self.sources, slots) {
                let Some(part) = source.tenants.get(&tenant.name) else { continue };
                let store = source.store.on_partition(part.partition)?;
                self.send_keys(&mut sender, &store, &shared, |it| tenant.keys_chunk(it)).await?;
            }
            if let Some(chunk) = self.feeds_chunk(slots, Some(&tenant.name)).await? {
                sender.send(&tenant.keys_chunk(chunk)).await?;
            }
        }
        sender.await_answers(0).await?;
        connection.ask_line("CLUSTER RESTORESLOTS END").await.map(drop)
    }

    /// The feeds of a tenant, or of the default one, for the primary of these slots.
    async fn feeds_chunk(&self, slots: &SlotSet, tenant: Option<&str>) -> Result<Option<Vec<u8>>> {
        let mut restored = RestoredFeeds::new(selection(slots));
        for source in self.sources {
            let supplied = selection(&source.slots);
            let added = match tenant.map(|name| source.tenants.get(name)) {
                None => restored.add(&source.store, &source.metadata.feeds, &supplied).await,
                Some(None) => continue,
                Some(Some(part)) => {
                    let store = source.store.on_partition(part.partition)?;
                    restored.add(&store, &part.metadata.feeds, &supplied).await
                }
            };
            added.map_err(error_of)?;
        }
        Ok(restored.into_chunk())
    }

    async fn send_keys(
        &self,
        sender: &mut Sender<'_>,
        store: &Store,
        slots: &SlotSet,
        wrap: impl Fn(Vec<u8>) -> Vec<u8>,
    ) -> Result<()> {
        let mut export = StillExport::new(selection(slots), Selection::clone(&self.hooked));
        while let Some(chunk) = export.next(store).await.map_err(error_of)? {
            let chunk = if chunk.is_empty() { chunk } else { wrap(chunk) };
            sender.send(&chunk).await?;
        }
        Ok(())
    }

    /// Leaves a primary with the tenants of the sources, all empty.
    async fn renew_tenants(&self, connection: &mut Connection, present: &[Vec<u8>]) -> Result<()> {
        for name in present.iter().filter(|name| self.lacks_tenant(name)) {
            connection.ask(&[b"CLUSTER", b"RESTORESLOTS", b"DROP", name]).await?;
            tell(&format!("{}: the tenant '{}' is dropped", connection.place, name.escape_ascii()));
        }
        for RestoredTenant { name, definition, .. } in self.tenants {
            connection
                .ask(&[b"CLUSTER", b"RESTORESLOTS", b"TENANT", name.as_bytes(), definition])
                .await?;
        }
        Ok(())
    }

    async fn load_libraries(&self, connection: &mut Connection) -> Result<()> {
        let mut texts = BTreeSet::new();
        let mut names = BTreeSet::new();
        for source in self.sources {
            for text in source.metadata.libraries.iter().filter(|text| texts.insert(*text)) {
                let name = connection.ask(&[b"FUNCTION", b"LOAD", b"REPLACE", text]).await?;
                if let Some(name) = names.replace(name.unwrap_or_default()) {
                    let taken = format!("{} gets that of {}", connection.place, source.name);
                    tell(&format!("the shards differed in the library {name}: {taken}"));
                }
            }
        }
        Ok(())
    }
}

async fn tell_if_detached(targets: &mut [Target]) {
    for Target { connection, .. } in targets {
        let detached = connection.info("replication", "detached").await;
        if detached.is_ok_and(|it| it.as_deref() == Some("1")) {
            return tell(
                "the cluster joins no region and feeds no sink: send ATTACH once its original is stopped",
            );
        }
    }
}

/// The parts of a feed outlast a flush, and would then be in the way. A shard without slots loses its
/// feeds when its restore begins.
async fn drop_feeds(targets: &mut [Target]) -> Result<()> {
    for Target { connection, .. } in targets {
        if connection.info("cdc", "cdc_feeds").await?.is_none_or(|count| count == "0") {
            continue;
        }
        for name in connection.ask_strings(&[b"CDC.LIST"]).await? {
            connection.ask(&[b"CDC.DROP", &name]).await?;
            tell(&format!("the feed {} is dropped", name.escape_ascii()));
        }
    }
    Ok(())
}

/// The sources that supply some of these slots, each with those slots.
fn parts<'s>(
    sources: &'s [Source],
    slots: &SlotSet,
) -> impl Iterator<Item = (&'s Source, SlotSet)> {
    sources.iter().map(move |it| (it, &it.slots & slots)).filter(|(_, shared)| !shared.is_empty())
}

pub(super) async fn measure(sources: &[Source], slots: &SlotSet) -> Result<Volume> {
    let mut volume = Volume::default();
    for (source, shared) in parts(sources, slots) {
        let listing = || Listing::by_sweep(shared.clone());
        let part = listing().measure(&source.store, Precision::Sampled).await?;
        volume.keys += part.keys;
        volume.bytes += part.bytes;
        for tenant in source.tenants.values() {
            let store = source.store.on_partition(tenant.partition)?;
            let part = listing().measure(&store, Precision::Sampled).await?;
            volume.keys += part.keys;
            volume.tenant_bytes += part.bytes;
        }
    }
    Ok(volume)
}

fn with_ranges(command: &str, slots: &SlotSet) -> String {
    let bounds: Vec<String> = slots.bounds().iter().map(u32::to_string).collect();
    format!("{command} {}", bounds.join(" "))
}

async fn assign(target: &mut Target) -> Result<()> {
    if target.slots.is_empty() {
        return Ok(());
    }
    let request = with_ranges("CLUSTER ADDSLOTSRANGE", &target.slots);
    let mut attempts = 1;
    while let Err(error) = target.connection.ask_line(&request).await {
        if attempts == ASSIGN_ATTEMPTS || !error.to_string().contains("already busy") {
            return Err(error);
        }
        attempts += 1;
        tokio::time::sleep(ASSIGN_PAUSE).await;
    }
    Ok(())
}

/// Sends chunks in pieces, some of them ahead of their answers.
struct Sender<'s> {
    connection: &'s mut Connection,
    unanswered: usize,
    bytes: usize,
    expected_bytes: u64,
    ticker: Ticker<'s>,
}

impl Sender<'_> {
    async fn send(&mut self, chunk: &[u8]) -> Result<()> {
        let mut pieces = chunk.chunks(PIECE_BYTES).peekable();
        while let Some(piece) = pieces.next() {
            let step = if pieces.peek().is_some() { b"PIECE" } else { b"CHUNK" };
            self.connection.send(&[b"CLUSTER", b"RESTORESLOTS", step, piece]).await?;
            self.unanswered += 1;
            self.bytes += piece.len();
            self.await_answers(PIECES_IN_FLIGHT).await?;
        }
        self.ticker.tell_if_due(|| {
            let place = &self.connection.place;
            format!("{place}: {} of about {} MiB", self.bytes >> 20, self.expected_bytes >> 20)
        });
        // The other primaries get their turn.
        next_round().await;
        Ok(())
    }

    async fn await_answers(&mut self, left: usize) -> Result<()> {
        while self.unanswered > left {
            self.connection.receive().await?;
            self.unanswered -= 1;
        }
        Ok(())
    }
}
