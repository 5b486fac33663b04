//! One region writes a key with short lifetimes. The other lags, and so expires it too early. Its
//! repairs must not change what the writer sees.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::harness::{Regions, START};

// In a command, `#` stands for a digit, and `@` for a deadline.
const TYPES: [&[&str]; 4] = [
    &["INCRBY k #", "INCRBY k #", "SET k # KEEPTTL", "SET k # PXAT @"],
    &["HSET k # 1", "HINCRBY k # 1", "HDEL k #"],
    &["SADD k #", "SADD k #", "SREM k #"],
    &["RPUSH k #", "LPUSH k #", "LPOP k 1"],
];

#[test]
fn a_lone_writer_sees_what_it_would_without_the_other_region() {
    let first = ferrokit_testing::seed();
    (first..first + ferrokit_testing::effort(12, 400)).for_each(check);
}

fn check(seed: u64) {
    let mut random = SmallRng::seed_from_u64(seed);
    let writes = TYPES[seed as usize % TYPES.len()];
    let regions = Regions::new(2, seed);
    let alone = Regions::new(1, seed);
    let mut trace = Vec::new();
    for _ in 0..100 {
        let step = match random.random_range(0..24) {
            0..6 => write(&[&regions, &alone], writes, &mut random),
            6..15 => write(&[&regions, &alone], &["PEXPIREAT k @"], &mut random),
            15 => write(&[&regions, &alone], &["PERSIST k", "DEL k"], &mut random),
            _ => exchange(&regions, &mut random),
        };
        trace.push(step);
        assert_eq!(regions[0].show("k"), alone[0].show("k"), "seed {seed}: {trace:?}");
    }
    regions.settle();
    assert_eq!(regions.agreed("k"), alone[0].show("k"), "seed {seed}: {trace:?}");
}

fn write(worlds: &[&Regions], patterns: &[&str], random: &mut SmallRng) -> String {
    let deadline = worlds[0][0].store.now().0 - START.0 + random.random_range(4..8);
    let pattern = patterns.choose(random).unwrap().replace('@', &deadline.to_string());
    let command = pattern.replace('#', &random.random_range(1..4).to_string());
    worlds.iter().for_each(|regions| regions.run(0, &command));
    command
}

fn exchange(regions: &Regions, random: &mut SmallRng) -> String {
    let from = random.random_range(0..regions.len());
    let to = random.random_range(0..regions.len());
    if from == to {
        let has_advanced = regions.advance(to);
        regions[to].settle();
        return format!("{to} advances: {has_advanced}");
    }
    let pending = regions.pending(from, to).into_iter().take(random.random_range(1..8));
    let commits = Vec::from_iter(pending.map(|index| (from, index)));
    regions.deliver(&commits, to);
    format!("{to} gets {commits:?}")
}
