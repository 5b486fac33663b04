//! Pipes with a delay and with cuts, and the [`Site`] of a server on them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use async_trait::async_trait;
use ferrokit_redis::{Refusal, Result};
use ferrokit_regions::{Pass, Region, Servers, Site, Slots, Stream, redirect};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::{RwLock, mpsc};
use tokio::time::{Instant, sleep_until};

const PIPE_BYTES: usize = 16 << 10;

/// An address is the name of its region, a colon and a number.
pub(super) fn region_of(address: &str) -> &str {
    address.split(':').next().unwrap()
}

pub(super) fn slot_of(key: &[u8]) -> u16 {
    (xxhash_rust::xxh3::xxh3_64(key) % 16_384) as u16
}

#[derive(Default)]
pub(super) struct Network {
    pub(super) listeners: BTreeMap<String, Weak<Region>>,
    pub(super) slots: BTreeMap<String, Slots>,
    pub(super) replicas: BTreeSet<String>,
    pub(super) proxies: BTreeMap<String, String>,
    /// Nothing passes between addresses with these beginnings.
    pub(super) cuts: Vec<[String; 2]>,
    /// Regions that no other can dial.
    pub(super) hidden: BTreeSet<String>,
    pub(super) delay: Duration,
    /// How long each byte occupies its direction of a connection.
    pub(super) byte_time: Duration,
    /// Whether a busy wire makes its sender wait. Otherwise it has a queue without end.
    pub(super) pushes_back: bool,
    /// Changes one bit of the next bytes.
    pub(super) damages: bool,
    /// The bytes of the connections to each dialed address.
    pub(super) traffic: BTreeMap<String, usize>,
    /// Held while slots move.
    pub(super) moving: Arc<RwLock<()>>,
    /// Held while no server's writes become durable.
    pub(super) syncing: Arc<RwLock<()>>,
}

impl Network {
    fn is_cut(&self, ends: &[String; 2]) -> bool {
        let parts = |one: &str, other: &str| ends[0].starts_with(one) && ends[1].starts_with(other);
        self.cuts.iter().any(|[one, other]| parts(one, other) || parts(other, one))
    }

    fn servers(&self, own: &str) -> Servers {
        let is_near = |address: &&String| region_of(address) == region_of(own);
        let owners = self.slots.keys().filter(|address| !self.slots[*address].is_empty());
        Servers {
            own: own.to_owned(),
            primaries: owners.filter(is_near).cloned().collect(),
            replicas: self.replicas.iter().filter(is_near).cloned().collect(),
        }
    }
}

pub(super) struct PipeSite {
    pub(super) network: Arc<Mutex<Network>>,
    pub(super) address: String,
}

#[async_trait]
impl Site for PipeSite {
    async fn dial(&self, dialed: &str) -> Result<Box<dyn Stream>> {
        let network = self.network.lock().unwrap();
        let address = network.proxies.get(dialed).map_or(dialed, String::as_str);
        let name = region_of(address).to_owned();
        let ends = [self.address.clone(), address.to_owned()];
        let is_hidden = network.hidden.contains(&name) && name != region_of(&self.address);
        let listener = network.listeners.get(address).and_then(Weak::upgrade);
        let is_there = listener.is_some() || network.replicas.contains(address);
        if network.is_cut(&ends) || is_hidden || !is_there {
            return Err(Refusal::text("ERR connection refused"));
        }
        let wire = Wire { network: Arc::clone(&self.network), ends, dialed: dialed.to_owned() };
        let (near, far) = wire.connect();
        let servers = network.servers(address);
        match listener {
            Some(region) => region.accept(far),
            None => drop(tokio::spawn(async move { redirect(far, &name, servers).await })),
        }
        Ok(near)
    }

    fn servers(&self) -> Servers {
        self.network.lock().unwrap().servers(&self.address)
    }

    fn slots(&self) -> Slots {
        self.network.lock().unwrap().slots[&self.address].clone()
    }

    fn slot_of(&self, key: &[u8]) -> u16 {
        slot_of(key)
    }

    async fn pass(&self) -> Result<Pass> {
        let moving = Arc::clone(&self.network.lock().unwrap().moving);
        Ok(Box::new(moving.read_owned().await))
    }

    async fn committed(&self) -> Result<()> {
        self.secured().await
    }

    async fn secured(&self) -> Result<()> {
        let syncing = Arc::clone(&self.network.lock().unwrap().syncing);
        drop(syncing.read().await);
        Ok(())
    }
}

#[derive(Clone)]
struct Wire {
    network: Arc<Mutex<Network>>,
    ends: [String; 2],
    dialed: String,
}

impl Wire {
    fn connect(self) -> (Box<dyn Stream>, Box<dyn Stream>) {
        let (near, near_inside) = duplex(PIPE_BYTES);
        let (far, far_inside) = duplex(PIPE_BYTES);
        let (from_near, to_near) = split(near_inside);
        let (from_far, to_far) = split(far_inside);
        tokio::spawn(self.clone().carry(from_near, to_far));
        tokio::spawn(self.carry(from_far, to_near));
        (Box::new(near), Box::new(far))
    }

    /// A cut swallows bytes in silence. The connection breaks when it ends.
    async fn carry(self, mut from: ReadHalf<DuplexStream>, mut to: WriteHalf<DuplexStream>) {
        let (sent, mut under_way) = mpsc::unbounded_channel();
        let mut idle_from = Instant::now();
        tokio::spawn(async move {
            while let Some((due, bytes)) = under_way.recv().await {
                sleep_until(due).await;
                to.write_all(Vec::as_slice(&bytes)).await.ok();
            }
            to.shutdown().await.ok();
        });
        let mut buffer = vec![0; PIPE_BYTES];
        let mut has_lost = false;
        while let Ok(len @ 1..) = from.read(&mut buffer).await {
            if self.network.lock().unwrap().pushes_back {
                sleep_until(idle_from).await;
            }
            let mut network = self.network.lock().unwrap();
            if network.is_cut(&self.ends) {
                has_lost = true;
                continue;
            }
            if has_lost {
                return;
            }
            buffer[len - 1] ^= u8::from(std::mem::take(&mut network.damages));
            *network.traffic.entry(self.dialed.clone()).or_default() += len;
            idle_from = idle_from.max(Instant::now()) + network.byte_time * len as u32;
            sent.send((idle_from + network.delay, buffer[..len].to_vec())).ok();
        }
    }
}
