//! Some regions, and what an operator or an accident does to them.

use std::collections::BTreeMap;
use std::ops::Index;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use ferrokit_redis::Store;
use ferrokit_redis::keyspaces::{SHADOWS, split_side_key};
use ferrokit_regions::{Options, PeerState, Region, Scope, Slots, Tuning};
use ferrokit_storage::sim::SimMachine;
use tokio::time::{Instant, sleep};

use super::network::{Network, PipeSite, region_of, slot_of};
use super::server::{Backup, DATABASE, PausedClock, Server, write_raw};

pub(super) async fn pass_ms(ms: u64) {
    sleep(Duration::from_millis(ms)).await;
}

pub(super) fn prefixes(prefixes: &[&str]) -> Scope {
    Scope::new(&[], &prefixes.iter().map(|it| it.as_bytes().to_vec()).collect::<Vec<_>>())
}

pub(super) struct World {
    network: Arc<Mutex<Network>>,
    pub(super) servers: BTreeMap<String, Server>,
    /// These four hold for the servers that start later.
    pub(super) scopes: BTreeMap<&'static str, Scope>,
    pub(super) engines: BTreeMap<&'static str, &'static str>,
    pub(super) tuning: Tuning,
    pub(super) clock_ahead_ms: u64,
    start: Instant,
    pub(super) seed: u64,
}

impl Index<&str> for World {
    type Output = Server;

    fn index(&self, address: &str) -> &Server {
        &self.servers[address]
    }
}

impl World {
    pub(super) fn new() -> Self {
        Self {
            network: Arc::default(),
            servers: BTreeMap::new(),
            scopes: BTreeMap::new(),
            engines: BTreeMap::new(),
            tuning: Tuning { settle_time: Duration::from_millis(256), ..Tuning::default() },
            clock_ahead_ms: 0,
            start: Instant::now(),
            seed: ferrokit_testing::seed(),
        }
    }

    /// Starts servers without peers. Those of one region divide its slots.
    pub(super) async fn lone(mut self, addresses: &[&str]) -> Self {
        for shards in addresses.chunk_by(|one, other| region_of(one) == region_of(other)) {
            let bound = |index: usize| (16_384 * index / shards.len()) as u16;
            for (index, address) in shards.iter().enumerate() {
                let range = bound(index)..=bound(index + 1) - 1;
                self.assign(address, Slots::from_ranges(&[range]));
                self.start(address, &Backup::new()).await;
            }
        }
        self
    }

    /// Starts servers, and lets their regions join the first one.
    pub(super) async fn linked(self, addresses: &[&str]) -> Self {
        let world = self.lone(addresses).await;
        for address in addresses[1..].iter().filter(|address| address.ends_with(":0")) {
            world[address].region.add(addresses[0]).await.unwrap();
        }
        world.online().await;
        world
    }

    pub(super) fn network(&self) -> MutexGuard<'_, Network> {
        self.network.lock().unwrap()
    }

    pub(super) fn assign(&self, address: &str, slots: Slots) {
        self.network().slots.insert(address.to_owned(), slots);
    }

    pub(super) fn cut(&self, one: &str, other: &str) {
        self.network().cuts.push([one.to_owned(), other.to_owned()]);
    }

    pub(super) fn heal(&self) {
        self.network().cuts.clear();
    }

    pub(super) async fn start(&mut self, address: &str, backup: &Backup) {
        self.network().slots.entry(address.to_owned()).or_insert_with(Slots::all);
        self.seed = self.seed.wrapping_add(1);
        let mut host = SimMachine::new(self.seed).threaded_host();
        host.env.clock = Arc::new(PausedClock { start: self.start, ahead_ms: self.clock_ahead_ms });
        let url = self.engines.get(region_of(address)).unwrap_or(&"memory:");
        let engine = ferrokit_engines::open(&host, url).unwrap();
        let mut store = Store::new(engine, &host.env);
        store.register_type(ferrokit_json::Json).unwrap();
        let store = Arc::new(store);
        write_raw(&store, backup, &Backup::new()).await;
        let name = region_of(address);
        let scope = self.scopes.get(name).cloned().unwrap_or_else(Scope::all);
        let options = Options { name: name.to_owned(), scope, tuning: self.tuning };
        let site = PipeSite { network: Arc::clone(&self.network), address: address.to_owned() };
        let region = Region::open(Arc::clone(&store), options.clone(), Arc::new(site)).await;
        let region = Arc::new(region.unwrap());
        self.network().listeners.insert(address.to_owned(), Arc::downgrade(&region));
        let running = Arc::clone(&region);
        tokio::spawn(async move { running.run().await });
        self.servers.insert(address.to_owned(), Server { store, region, options });
    }

    pub(super) async fn stop(&mut self, address: &str) -> Backup {
        let server = self.servers.remove(address).unwrap();
        self.network().listeners.remove(address);
        server.region.close().await;
        server.backup()
    }

    pub(super) async fn restart(&mut self, address: &str) {
        let files = self.stop(address).await;
        self.start(address, &files).await;
    }

    pub(super) async fn restore(&mut self, address: &str, backup: &Backup) {
        self.stop(address).await;
        self.start(address, backup).await;
    }

    /// Gives the slots below `bound` to the first of two shards, and the rest to the second.
    pub(super) async fn divide(&self, shards: [&str; 2], bound: u16) -> ferrokit_redis::Result<()> {
        let moving = Arc::clone(&self.network().moving);
        let _moving = moving.write().await;
        let slots = [0..=bound - 1, bound..=16_383].map(|range| Slots::from_ranges(&[range]));
        let taker = usize::from(self.network().slots[shards[0]].contains(bound));
        let target = &self[shards[taker]];
        let source = &self[shards[1 - taker]];
        target.region.admit_move(&source.region.record_for_move()).await?;
        let mut moved = source.entries(DATABASE);
        moved.extend(source.entries(SHADOWS));
        moved.retain(|(keyspace, name), _| {
            let key = if *keyspace == SHADOWS { split_side_key(name).unwrap().1 } else { name };
            slots[taker].contains(slot_of(key))
        });
        write_raw(&target.store, &moved, &Backup::new()).await;
        write_raw(&source.store, &Backup::new(), &moved).await;
        shards.iter().zip(slots).for_each(|(address, slots)| self.assign(address, slots));
        Ok(())
    }

    /// Returns the shard of a region that has a key.
    pub(super) fn owner(&self, region: &str, key: &str) -> &Server {
        let mut shards = self.servers.keys().filter(|address| region_of(address) == region);
        &self[shards.find(|address| self.owns(address, key)).unwrap()]
    }

    pub(super) async fn until(&self, what: &str, is_so: &dyn Fn() -> bool) {
        let deadline = Instant::now() + Duration::from_secs(30);
        while !is_so() {
            if Instant::now() > deadline {
                for (address, server) in &self.servers {
                    println!("{address}: {:?}", server.region.status());
                }
                panic!("never: {what}");
            }
            pass_ms(10).await;
        }
    }

    /// Waits until each running server has all that the others have written.
    pub(super) async fn online(&self) {
        let is_online = |server: &Server| {
            let mut peers = server.region.status().peers;
            peers.retain(|peer| peer.state == PeerState::Online && peer.pending_commits == 0);
            let mut names = self.servers.keys().map(|address| region_of(address));
            names.all(|name| name == server.options.name || peers.iter().any(|it| it.name == name))
        };
        self.until("online", &|| self.servers.values().all(is_online)).await;
    }

    /// Waits until no server has a shadow or a log.
    pub(super) async fn settled(&self) {
        self.online().await;
        pass_ms(25).await;
        let statuses = || self.servers.values().map(|server| server.region.status());
        self.until("settled", &|| statuses().all(|it| it.shadow_entries + it.log_bytes == 0)).await;
    }

    /// Checks that each server has exactly its part of some strings, once all are online.
    pub(super) async fn assert_all_have(&self, strings: &[(&str, &str)]) {
        self.online().await;
        for (address, server) in &self.servers {
            let is_shared = |key: &str| server.options.scope.contains(DATABASE, key.as_bytes());
            let own = strings.iter().filter(|(key, _)| is_shared(key) && self.owns(address, key));
            let mut expected: BTreeMap<&str, &str> = own.copied().collect();
            let keys =
                server.entries(DATABASE).into_keys().map(|it| String::from_utf8(it.1).unwrap());
            for key in keys.filter(|key| is_shared(key)) {
                let found = server.get(&key).await;
                assert_eq!(found.as_deref(), expected.remove(key.as_str()), "{key} on {address}");
            }
            assert!(expected.is_empty(), "{address} lacks {expected:?}");
        }
    }

    fn owns(&self, address: &str, key: &str) -> bool {
        self.network().slots[address].contains(slot_of(key.as_bytes()))
    }
}
