//! The shadows, positions, logs and records of each released format stay readable.
//!
//! A fixture has two stores that were stopped during a partition. For each it has the number of its
//! entries, and their keyspaces, keys and values, in LEB128. `FERROKIT_FIXTURE_REGIONS=FILE` makes
//! the test write one of the present format.

use ferrokit_engine::KeyspaceId;
use ferrokit_primitives::leb128;
use ferrokit_redis::keyspaces::{POSITIONS, REGION, SHADOWS};

use super::server::Backup;
use super::world::{World, pass_ms};

const SERVERS: [&str; 2] = ["eu:0", "us:0"];

/// A write that settles, a concurrent one of each server, and what their key then shows.
const CASES: [[&str; 4]; 9] = [
    ["SET s old", "SET s eu", "SET s us", "us"],
    ["SET n 10", "INCRBY n 1", "INCRBYFLOAT n 0.5", "11.5"],
    ["PFADD p a", "PFADD p b", "PFADD p c", "about 3"],
    ["HSET h a 1", "HINCRBY h a 2; DEL h", "HSET h b 2", "hash b=2"],
    [
        "SADD m z",
        "SADD m a b c d e f g h i j k l m n o p q r",
        "SREM m z",
        "set a b c d e f g h i j k l m n o p q r",
    ],
    ["ZADD z 1 a", "ZINCRBY z 0.25 a", "ZADD z 5 a", "zset a=5.25"],
    ["RPUSH l a c", "LINSERT l AFTER a b", "RPUSH l d; LPOP l 1", "list b c d"],
    ["XADD x * a", "XADD x * b", "XADD x * c; XGROUP x CREATE g 0-0", "stream a b c #g"],
    [
        r#"JSON.SET j $ {"l":[],"n":1}"#,
        "JSON.ARRAPPEND j $.l 1; JSON.NUMINCRBY j $.n 2",
        "JSON.ARRAPPEND j $.l 2; JSON.SET j $.o {}",
        r#"json {"l":[1,2],"n":3,"o":{}}"#,
    ],
];

/// Those that format 1 adds. A member has more than 1 KiB.
fn later_cases() -> [[String; 4]; 2] {
    let long = "m".repeat(2000);
    let counting = [
        r#"JSON.SET a $ {"l":[{"n":1},2]}"#,
        "JSON.NUMINCRBY a $.l[0].n 2",
        "JSON.NUMINCRBY a $..* 0.5",
        r#"json {"l":[{"n":3.5},2.5]}"#,
    ];
    let adding = ["SADD w a", &format!("SADD w {long}"), "SREM w a", &format!("set {long}")];
    [counting, adding].map(|case| case.map(String::from))
}

fn cases_of(format: u8) -> Vec<[String; 4]> {
    let mut cases = CASES.map(|case| case.map(String::from)).to_vec();
    cases.extend(later_cases().into_iter().filter(|_| format >= 1));
    cases
}

#[tokio::test(start_paused = true)]
async fn format_0_is_merged() {
    check(include_bytes!("format-0.bin"), 0).await;
}

#[tokio::test(start_paused = true)]
async fn format_1_is_merged() {
    check(include_bytes!("format-1.bin"), 1).await;
}

#[tokio::test(start_paused = true)]
#[expect(clippy::disallowed_methods, reason = "a fixture is written to the real disk")]
async fn the_present_format_makes_a_fixture() {
    let mut world = World::new().linked(&SERVERS).await;
    let cases = cases_of(1);
    for [settled, ..] in &cases {
        world[SERVERS[0]].run(settled).await;
    }
    world.settled().await;
    world[SERVERS[0]].region.pause("us", true).unwrap();
    let mut fixture = Vec::new();
    for (index, server) in SERVERS.into_iter().enumerate() {
        pass_ms(100).await;
        for case in &cases {
            world[server].run(&case[1 + index]).await;
        }
        push_backup(&mut fixture, &world.stop(server).await);
    }
    if let Ok(path) = std::env::var("FERROKIT_FIXTURE_REGIONS") {
        std::fs::write(path, &fixture).unwrap();
    }
    check(&fixture, 1).await;
}

async fn check(mut fixture: &[u8], format: u8) {
    let cases = cases_of(format);
    let mut world = World::new();
    // The writers must differ from those of the fixture.
    world.seed += 100;
    world.clock_ahead_ms = 60_000;
    for server in SERVERS {
        let backup = take_backup(&mut fixture);
        for keyspace in [SHADOWS, POSITIONS, REGION] {
            assert!(backup.keys().any(|(found, _)| *found == keyspace), "{keyspace:?} is empty");
        }
        world.start(server, &backup).await;
        assert!(world[server].region.status().log_commits >= cases.len() as u64);
    }
    world.settled().await;
    for server in world.servers.values() {
        assert_eq!(server.region.counters().copies.get(), 0);
        for [command, .., expected] in &cases {
            assert_eq!(server.show(command.split(' ').nth(1).unwrap()).await, *expected);
        }
    }
}

fn push_backup(out: &mut Vec<u8>, backup: &Backup) {
    leb128::push(out, backup.len() as u64);
    for ((keyspace, key), value) in backup {
        leb128::push(out, keyspace.0.into());
        leb128::push_bytes(out, key);
        leb128::push_bytes(out, value);
    }
}

fn take_backup(rest: &mut &[u8]) -> Backup {
    let mut backup = Backup::new();
    for _ in 0..leb128::take(rest).unwrap() {
        let keyspace = KeyspaceId(leb128::take(rest).unwrap().try_into().unwrap());
        let key = leb128::take_bytes(rest).unwrap().to_vec();
        backup.insert((keyspace, key), leb128::take_bytes(rest).unwrap().to_vec());
    }
    backup
}
