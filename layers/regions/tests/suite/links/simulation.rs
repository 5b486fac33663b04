//! Random writes and accidents in three regions, one of them with two shards.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::network::region_of;
use super::server::Backup;
use super::world::{World, pass_ms};

const ADDRESSES: [&str; 4] = ["eu:0", "eu:1", "us:0", "ap:0"];
const SHARDS: [&str; 2] = ["eu:0", "eu:1"];

struct Simulation {
    world: World,
    random: SmallRng,
    /// The counters, and the keys that were set once and not deleted.
    expected: BTreeMap<String, u64>,
    created: u64,
    backups: BTreeMap<&'static str, Backup>,
}

impl Simulation {
    fn address(&mut self) -> &'static str {
        ADDRESSES.choose(&mut self.random).unwrap()
    }

    async fn write(&mut self, region: &str) {
        let kind = self.random.random_range(0..8);
        self.created += u64::from(kind == 3 || kind == 4);
        let key = match kind {
            0..3 => format!("counter{}", self.random.random_range(0..6)),
            3 | 4 => format!("once{}", self.created),
            5 => format!("once{}", self.random.random_range(0..=self.created)),
            _ => "text".to_owned(),
        };
        let server = self.world.owner(region, &key);
        match kind {
            0..3 => server.increment(&key).await,
            3 | 4 => server.set(&key, "1").await,
            5 if server.delete(&key).await => drop(self.expected.remove(&key)),
            5 => {}
            _ => server.append(&key, &region.repeat(40)).await,
        }
        if kind < 5 {
            *self.expected.entry(key).or_default() += 1;
        }
    }

    async fn load(&mut self) {
        for _ in 0..self.random.random_range(0..16) {
            let address = self.address();
            self.write(region_of(address)).await;
            pass_ms(self.random.random_range(0..20)).await;
        }
    }

    async fn accident(&mut self) {
        let address = self.address();
        let other = self.address();
        let kind = self.random.random_range(0..14);
        println!("accident {kind} of {address} and {other}");
        self.world.clock_ahead_ms = self.random.random_range(0..20_000);
        self.world.network().delay = Duration::from_millis(self.random.random_range(0..8));
        match kind {
            0 | 1 => self.world.cut(address, other),
            2 | 3 => self.world.heal(),
            4 => self.world.restart(address).await,
            5 | 6 => self.backups = ADDRESSES.map(|it| (it, self.world[it].backup())).into(),
            7 | 8 => self.restore(address).await,
            9 => self.fail_over(address).await,
            10..13 => self.move_slots().await,
            _ => self.remove_and_add(address, other).await,
        }
    }

    /// No accident may destroy the only copy of a write.
    async fn calm(&self) {
        self.world.heal();
        self.world.online().await;
    }

    async fn restore(&mut self, address: &str) {
        self.calm().await;
        self.world.restore(address, self.backups.get(address).unwrap_or(&Backup::new())).await;
    }

    /// The successor lacks the last writes, and so does one of the other regions.
    async fn fail_over(&mut self, address: &str) {
        self.calm().await;
        let replica = self.world[address].backup();
        self.world.cut(address, if address == "us:0" { "ap" } else { "us" });
        self.load().await;
        self.world.until("confirmed", &|| self.world[address].confirmed() > 0).await;
        self.world.restore(address, &replica).await;
    }

    async fn move_slots(&mut self) {
        if self.world.divide(SHARDS, self.random.random_range(1..16_384)).await.is_ok() {
            self.backups.retain(|address, _| !SHARDS.contains(address));
        }
    }

    async fn remove_and_add(&mut self, remover: &str, removed: &str) {
        if region_of(remover) == region_of(removed) {
            return;
        }
        self.calm().await;
        self.world[remover].region.remove(region_of(removed)).await.unwrap();
        self.load().await;
        pass_ms(self.random.random_range(0..600)).await;
        self.world[removed].region.add(remover).await.unwrap();
    }

    async fn check(&self) {
        self.calm().await;
        let texts = self.expected.iter().map(|(key, count)| (key.as_str(), count.to_string()));
        let mut texts: Vec<_> = texts.collect();
        self.world.settled().await;
        texts.extend(self.world["us:0"].get("text").await.map(|text| ("text", text)));
        let strings: Vec<_> = texts.iter().map(|(key, text)| (*key, text.as_str())).collect();
        self.world.assert_all_have(&strings).await;
    }
}

#[tokio::test(start_paused = true)]
async fn regions_end_equal_with_exact_counters_and_no_shadows() {
    let mut world = World::new();
    let random = SmallRng::seed_from_u64(world.seed);
    world.tuning.log_bytes_max = 1000;
    let world = world.linked(&ADDRESSES).await;
    let mut simulation = Simulation {
        world,
        random,
        expected: BTreeMap::new(),
        created: 0,
        backups: BTreeMap::new(),
    };
    for _ in 0..ferrokit_testing::effort(20, 300) {
        simulation.load().await;
        simulation.accident().await;
    }
    simulation.check().await;
}
