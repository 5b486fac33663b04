//! Random commands on both sides, before and during a copy that crashes.

use ferrokit_regions::Scope;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::pair::{Pair, age, run};
use crate::harness::Node;

const KEYS: [&str; 7] = ["count", "s", "h", "l", "j", "x", "any"];
/// `#` stands for a digit.
const COMMANDS: &[&str] = &[
    "SET s #",
    "SET s # PXAT 9#000",
    "INCRBYFLOAT s 0.#",
    "DEL s",
    "PERSIST s",
    "HSET h # 1",
    "HINCRBY h # 2",
    "HDEL h #",
    "HPEXPIREAT h # 9#000",
    "HSETEX h # 1 8#000",
    "HPERSIST h #",
    "DEL h",
    "PEXPIREAT h 9#000",
    "RPUSH l #",
    "LPUSH l #",
    "DEL l",
    r#"JSON.SET j $ {"a":{"b":#}}"#,
    "JSON.SET j $.a #",
    "JSON.SET j $.a.c #",
    "JSON.NUMINCRBY j $.a.b #",
    "JSON.DEL j $.a",
    "ZINCRBY x 0.1 #",
    "ZREM x #",
    "SET any #",
    "SADD any #",
    "HINCRBY any # 1",
    "DEL any",
];

struct Clients {
    random: SmallRng,
    count: u64,
}

impl Clients {
    /// A command may be refused for its type or its path.
    fn write(&mut self, node: &Node, commands_max: usize) {
        for _ in 0..self.random.random_range(0..=commands_max) {
            let digit = self.random.random_range(1..4).to_string();
            let command = COMMANDS.choose(&mut self.random).unwrap().replace('#', &digit);
            println!("{} in {:?}: {command}", node.local.name(), node.local.epoch());
            node.try_run(&command).ok();
        }
    }

    fn write_and_count(&mut self, node: &Node, commands_max: usize) {
        self.write(node, commands_max);
        run(node, "INCRBY count 1");
        self.count += 1;
    }

    fn write_both(&mut self, pair: &Pair, commands_max: usize) {
        self.write_and_count(&pair.source, commands_max);
        self.write_and_count(&pair.own, commands_max);
        pair.pass(1);
    }

    fn begin(&mut self, pair: &mut Pair) {
        let joins = self.random.random();
        if joins {
            self.write(&pair.own, 15);
            age(&pair.own, self.random.random_range(0..15));
        } else {
            self.write_both(pair, 15);
            pair.exchange();
            pair.age_both(self.random.random_range(0..5));
            pair.crash();
        }
        for _ in 0..2 {
            self.write_both(pair, 8);
            age(&pair.source, self.random.random_range(0..5));
        }
        println!("the copy begins, joins: {joins}");
        pair.begin(if joins { Scope::default() } else { Scope::all() });
    }
}

#[test]
fn stores_agree_after_a_copy_and_each_increment_counts_once() {
    let first = ferrokit_testing::seed();
    for seed in (0..ferrokit_testing::effort(8, 200)).map(|case| first.wrapping_add(case)) {
        println!("seed {seed}");
        let mut clients = Clients { random: SmallRng::seed_from_u64(seed), count: 0 };
        let mut pair = Pair::new(seed);
        clients.begin(&mut pair);
        (0..2).for_each(|_| clients.write_both(&pair, 3));
        while pair.step() {
            match clients.random.random_range(0..50) {
                0 => pair.crash(),
                1..6 => clients.write_both(&pair, 3),
                _ => {}
            }
        }
        pair.complete();
        assert_eq!(pair.agreed(&KEYS)[0], clients.count.to_string());
    }
}
