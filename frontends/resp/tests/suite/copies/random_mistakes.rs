//! Operators' mistakes at random, with regions, a tenant and a sink. None changes production.
//!
//! `FERROKIT_SEED` repeats a run's events, and `FERROKIT_ROUNDS` makes it longer.

use std::collections::BTreeMap;

use super::deployment::Deployment;
use super::{mirror, mirrored_values, with_sink};
use crate::pipelines::order;
use crate::pipelines::receiver::Receiver;
use crate::regions::{self, await_exchange};
use crate::replication::load::Dice;
use crate::replication::seed_and_rounds;
use crate::site::Site;
use crate::support::{Client, Value, sleep, until};

const KEYS: u64 = 8;
const SETTLING: &str = "--region-settle-time 100";
/// A copy that would reach production has done so by then.
const HARM_MILLIS: u64 = 500;
const MISTAKES: [fn(&mut World); 6] = [
    World::test_on_backup,
    World::test_on_former_replica,
    World::restore_backup,
    World::fail_over,
    World::add_removed_region,
    World::add_seeded_region,
];

struct World {
    dice: Dice,
    receiver: Receiver,
    eu: Deployment,
    us: Site,
    /// What both regions and the sink must have.
    values: BTreeMap<String, String>,
    /// The tenant's counter.
    orders: i64,
    /// A stopped copy of `eu` from before the last writes, with that counter.
    backup: Option<(Deployment, i64)>,
}

#[test]
fn no_mistake_changes_the_regions_a_tenant_or_a_sink() {
    let (seed, rounds) = seed_and_rounds(MISTAKES.len() as u64);
    let mut world = World::new(Dice::new(seed));
    let mut untried = Vec::new();
    for _ in 0..rounds {
        if untried.is_empty() {
            untried.extend(0..MISTAKES.len());
        }
        let number = untried.swap_remove(world.dice.below(untried.len() as u64) as usize);
        println!("mistake {number}");
        world.write();
        world.back_up();
        world.write();
        MISTAKES[number](&mut world);
        world.check();
    }
}

impl World {
    fn new(dice: Dice) -> Self {
        let receiver = Receiver::start();
        let eu = Deployment::single(&format!("--region eu {SETTLING} {}", with_sink(&receiver)));
        mirror(eu.entry());
        order(&mut eu.client(), "TENANT CREATE shop");
        order(&mut eu.client(), "ACL SETUSER shop on noname >secret namespace:shop ~* +@all");
        let us = Site::new(&format!("--region us {SETTLING}"));
        assert_eq!(regions::add(&mut eu.client(), us.port(), "").text(), "OK");
        Self { dice, receiver, eu, us, values: BTreeMap::new(), orders: 0, backup: None }
    }

    fn tenant(&self) -> Client {
        let mut client = self.eu.client();
        order(&mut client, "AUTH secret");
        client
    }

    fn exchange(&self) {
        await_exchange(&mut self.eu.client(), &mut self.us.client());
    }

    fn set(&mut self, mut client: Client, key: String) {
        let value = self.dice.below(1 << 30).to_string();
        order(&mut client, &format!("SET {key} {value}"));
        self.values.insert(key, value);
    }

    fn write(&mut self) {
        for connect in [|it: &Self| it.us.client(), |it: &Self| it.eu.client()] {
            self.exchange();
            let [deleted, changed] = [(); 2].map(|()| format!("k{}", self.dice.below(KEYS)));
            order(&mut connect(self), &format!("DEL {deleted}"));
            self.values.remove(&deleted);
            self.set(connect(self), changed);
        }
        self.exchange();
        self.orders = self.tenant().ask("INCR orders").integer();
    }

    fn back_up(&mut self) {
        let (mut copy, _) = self.eu.restored(&self.eu.entry().options);
        copy.primaries[0].process = None;
        self.backup = Some((copy, self.orders));
    }

    fn start_backup(&mut self) -> (Deployment, i64) {
        let (mut copy, orders) = self.backup.take().unwrap();
        copy.primaries[0].restart();
        (copy, orders)
    }

    /// Production is down meanwhile, so nothing else keeps the copy from taking its place.
    fn misuse(&mut self, copy: &Site) {
        self.eu.primaries[0].process = None;
        (0..KEYS).for_each(|key| order(&mut copy.client(), &format!("SET k{key} test")));
        sleep(HARM_MILLIS);
        self.eu.primaries[0].restart();
    }

    fn test_on_backup(&mut self) {
        let (copy, _) = self.start_backup();
        self.misuse(copy.entry());
    }

    fn test_on_former_replica(&mut self) {
        let replica = Site::new(&self.eu.entry().options);
        replica.follow(self.eu.entry());
        replica.promote();
        self.misuse(&replica);
    }

    fn restore_backup(&mut self) {
        (self.eu, self.orders) = self.start_backup();
        order(&mut self.eu.client(), "ATTACH");
    }

    fn fail_over(&mut self) {
        self.eu.fail_over();
    }

    fn add_removed_region(&mut self) {
        order(&mut self.eu.client(), "REGION REMOVE us");
        until("it knows", || self.us.info("region_state") == "removed");
        order(&mut self.us.client(), "SET k0 older");
        self.set(self.eu.client(), "k0".to_owned());
        until("that has settled", || self.eu.entry().info("region_shadow_entries") == "0");
        if matches!(regions::add(&mut self.eu.client(), self.us.port(), ""), Value::Error(_)) {
            self.us = Site::new(&self.us.options);
            assert_eq!(regions::add(&mut self.eu.client(), self.us.port(), "").text(), "OK");
        }
    }

    /// Its stale values are written later than those of production.
    fn add_seeded_region(&mut self) {
        let asia = Site::new(&format!("--region asia {SETTLING}"));
        self.values.keys().for_each(|key| order(&mut asia.client(), &format!("SET {key} stale")));
        regions::add(&mut asia.client(), self.eu.entry().port(), "");
        sleep(HARM_MILLIS);
    }

    fn check(&self) {
        self.exchange();
        for mut client in [self.eu.client(), self.us.client()] {
            let keys = client.ask("KEYS k*");
            let with_value = |key: &Value| {
                let value = client.ask(&format!("GET {}", key.text()));
                (key.text().to_owned(), value.text().to_owned())
            };
            assert_eq!(BTreeMap::from_iter(keys.array().iter().map(with_value)), self.values);
        }
        until("the sink has the same", || mirrored_values(&self.receiver) == self.values);
        assert_eq!(self.tenant().ask("GET orders").text(), self.orders.to_string());
    }
}
