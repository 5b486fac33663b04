//! Founding and joining a cluster, and what a server stores for that.
//!
//! A server changes its cluster by a [`Record`] that says so, and a new run. So a crash on the way
//! does no harm.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::wire::Member;
use ferrokit_cluster::{CONTROLLER_ROLE, Cluster, Founding, found, is_clone, is_removal};
use ferrokit_engine::{Durability, KeyspaceId, KvEngineExt, Result, WriteBatch, WriteOptions};
use futures_util::future::BoxFuture;
use prost::Message;
use tokio::time::sleep;

use super::meeting::host_of;
use super::{Agent, Config};
use crate::map::VOTERS;
use crate::wire::{Profile, Record, Server, Shard, SlotMap, Slots, decode, encode};
use crate::{SlotSet, lock};

/// What belongs to one cluster: the state of `ferrokit-cluster`, and the last map.
const CLUSTER_KEYSPACE: KeyspaceId = KeyspaceId(0);
const OWN_KEYSPACE: KeyspaceId = KeyspaceId(1);
const RECORD_KEY: &[u8] = b"record";
const MAP_KEY: &[u8] = b"last-slot-map";
/// Identifies the store to the Raft group.
const STORE_KEY: &[u8] = b"store";

const NAME_BYTES: usize = 20;
const ID_BYTES: usize = 12;
/// After so long the place of a dead member of the Raft group goes to another server.
const VOTER_TIMEOUT: Duration = Duration::from_secs(30);
/// Gossip decides only that. Failover has the leases.
const GOSSIP_ROUND: Duration = Duration::from_secs(3);
const LOG_BYTES: u64 = 4 << 20;
/// Changes of the map within this time are stored together.
const STORING_PAUSE: Duration = Duration::from_millis(100);

impl Config {
    async fn load<M: Message + Default>(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
    ) -> Result<Option<M>> {
        self.engine.get(keyspace, key).await?.map(|bytes| decode(bytes.into())).transpose()
    }

    async fn store(&self, keyspace: KeyspaceId, key: &[u8], value: &impl Message) -> Result<()> {
        let options = WriteOptions::with_durability(Durability::Synced);
        self.engine.put(keyspace, key, &encode(value), None, &options).await.map(drop)
    }

    fn random_bytes(&self, len: usize) -> Bytes {
        (0..len).map(|_| self.host.env.random.next_u64() as u8).collect()
    }

    pub(super) fn new_name(&self) -> String {
        self.random_bytes(NAME_BYTES).iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

pub(super) async fn begin_run(config: &Config) -> Result<Record> {
    let stored = config.load(OWN_KEYSPACE, RECORD_KEY).await?;
    let mut record =
        stored.unwrap_or_else(|| Record { name: config.new_name(), ..Record::default() });
    record.run += 1;
    config.store(OWN_KEYSPACE, RECORD_KEY, &record).await?;
    Ok(record)
}

impl Agent {
    pub(super) fn profile(&self) -> Profile {
        let toward = lock(&self.record).toward.clone();
        self.data.profile(&toward)
    }

    pub(super) fn own_server(&self) -> Server {
        let Record { name, run, .. } = lock(&self.record).clone();
        let newest_protocol = *self.config.protocols.end();
        Server {
            name,
            run,
            run_id: self.run_id,
            profile: Some(self.profile()),
            newest_protocol,
            ..Server::default()
        }
    }

    pub(super) async fn change_record(&self, change: impl FnOnce(&mut Record)) -> Result<()> {
        let record = {
            let mut record = lock(&self.record);
            change(&mut record);
            record.clone()
        };
        self.config.store(OWN_KEYSPACE, RECORD_KEY, &record).await
    }

    /// The slots that this server brings, if the map does not know it.
    pub(super) async fn claimed_slots(&self) -> Result<SlotSet> {
        if let Some(claim) = &lock(&self.record).claim {
            return Ok(SlotSet::from_bounds(&claim.slot_bounds));
        }
        let slots = self.data.claim().await?;
        lock(&self.record).claim = Some(Slots { slot_bounds: slots.bounds() });
        Ok(slots)
    }

    pub(super) fn cluster_config(
        &self,
        store: Bytes,
        seeds: Vec<String>,
    ) -> ferrokit_cluster::Config {
        let profile = self.profile();
        let member = Member {
            store,
            peer_address: profile.peer_address(),
            zone: profile.zone,
            roles: vec![CONTROLLER_ROLE.into()],
            may_take_address: lock(&self.record).origin.is_some(),
            ..Member::default()
        };
        ferrokit_cluster::Config {
            engine: Arc::clone(&self.config.engine),
            keyspace: CLUSTER_KEYSPACE,
            directory: self.config.directory.clone(),
            member,
            seeds,
            network: Arc::clone(&self.config.network),
            security: self.config.security.clone(),
            maps: Vec::new(),
            failure_timeout: VOTER_TIMEOUT,
            log_bytes: LOG_BYTES,
        }
    }

    /// Opens the stored cluster. Without one, it joins as the record says, or founds one.
    pub(super) fn enter_cluster(&self) -> BoxFuture<'_, Result<Arc<Cluster>>> {
        Box::pin(async move {
            self.renew_route().await?;
            let Record { is_leaving, mut joining, origin, .. } = lock(&self.record).clone();
            if is_leaving {
                self.erase_cluster().await?;
                self.change_record(|record| record.is_leaving = false).await?;
            }
            if let Some(origin) = &origin
                && !self.is_member().await?
            {
                joining = self.find_cluster_of(origin).await;
            }
            let cluster = match self.open_cluster(&joining).await {
                Err(error) if is_clone(&error) => {
                    self.give_up_identity().await?;
                    return self.enter_cluster().await;
                }
                Err(error)
                    if origin.is_none() && !joining.is_empty() && !self.is_member().await? =>
                {
                    tracing::error!(seed = joining, %error, "the server cannot join, and stays alone");
                    self.open_cluster("").await?
                }
                Err(error) if is_removal(&error) => {
                    tracing::warn!(
                        "the cluster has forgotten this server: it begins alone, without slots"
                    );
                    self.change_record(|record| record.claim = Some(Slots::default())).await?;
                    self.erase_cluster().await?;
                    self.open_cluster("").await?
                }
                opened => opened?,
            };
            cluster.slow_gossip_to(GOSSIP_ROUND);
            let stored = self.config.load(CLUSTER_KEYSPACE, MAP_KEY).await?;
            let map = match stored {
                Some(map) => map,
                None => self.lone_map(&cluster).await?,
            };
            self.begin_in(&cluster, map);
            lock(&self.company).settle();
            Ok(cluster)
        })
    }

    /// In another network there may be no route to the host that has told this server's address.
    async fn renew_route(&self) -> Result<()> {
        let is_local = |it: Profile| it.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        let has_met = !lock(&self.record).toward.is_empty();
        if !has_met || !is_local(self.profile()) {
            return Ok(());
        }
        let mut hosts = self.config.seeds.iter().map(|seed| host_of(seed));
        let Some(host) = hosts.find(|host| !is_local(self.data.profile(host))) else {
            return Ok(());
        };
        self.change_record(|record| record.toward = host).await
    }

    async fn is_member(&self) -> Result<bool> {
        Cluster::is_member(&self.cluster_config(Bytes::new(), Vec::new())).await
    }

    async fn erase_cluster(&self) -> Result<()> {
        let Config { engine, host, directory, .. } = &self.config;
        let options = WriteOptions::with_durability(Durability::Synced);
        engine.clear_keyspace(CLUSTER_KEYSPACE, &options).await?;
        host.fs.remove_dir_all(directory)
    }

    async fn open_cluster(&self, seed: &str) -> Result<Arc<Cluster>> {
        let stored = self.config.load(CLUSTER_KEYSPACE, STORE_KEY).await?;
        let store = stored.unwrap_or_else(|| self.config.random_bytes(ID_BYTES));
        self.config.store(CLUSTER_KEYSPACE, STORE_KEY, &store).await?;
        let is_member = self.is_member().await?;
        let seeds = Vec::from_iter((!is_member && !seed.is_empty()).then(|| seed.to_owned()));
        let config = self.cluster_config(store, seeds);
        if !is_member && seed.is_empty() {
            let cluster = self.config.random_bytes(ID_BYTES);
            let mut batch = WriteBatch::new();
            let founding = Founding { cluster, replicas: VOTERS, entries: Vec::new() };
            found(&self.config.host, &config, founding, &mut batch).await?;
            config.engine.write(&batch, &WriteOptions::with_durability(Durability::Synced)).await?;
        }
        let hints = self.config.seeds.clone();
        #[cfg(test)]
        let hints = crate::simulation::planted::hints(hints);
        Cluster::open_with_hints(&self.config.host, config, hints).await
    }

    /// What clients see until the leader has answered.
    async fn lone_map(&self, cluster: &Cluster) -> Result<SlotMap> {
        let node = cluster.id();
        let slot_bounds = self.claimed_slots().await?.bounds();
        let shard = Shard { id: u64::MAX, primary: node, slot_bounds, ..Shard::default() };
        let server = Server { node, shard: shard.id, run: 0, ..self.own_server() };
        let servers = [(node, server)].into();
        Ok(SlotMap { servers, shards: [(shard.id, shard)].into(), ..SlotMap::default() })
    }

    /// A stored map serves a recovery, and shows the cluster after a start without a majority.
    pub(super) async fn keep_map_stored(&self) {
        let mut views = self.gate.subscribe();
        let mut stored_epoch = 0;
        while views.wait_for(|view| view.map.epoch > stored_epoch).await.is_ok() {
            let map = self.map();
            let options = WriteOptions::with_durability(Durability::Os);
            let bytes = encode(&*map);
            match self.config.engine.put(CLUSTER_KEYSPACE, MAP_KEY, &bytes, None, &options).await {
                Ok(_) => stored_epoch = map.epoch,
                Err(error) => tracing::debug!(%error, "the slot map is stored later"),
            }
            sleep(STORING_PAUSE).await;
        }
    }
}
