//! Histories without a model. Stores write at any moment. They must end equal, and without shadows.

use ferrokit_engine::UnixMillis;
use ferrokit_redis::Refusal;
use rand::RngExt;

use crate::harness::{Node, Regions, START, Turn, Workload, check_histories};

const HISTORIES: u64 = 8;

// In a command, `%` stands for a name, `#` for a digit, and `@` for a deadline.
const STRINGS: &[&str] = &[
    "SET k #",
    "SET k % KEEPTTL",
    "APPEND k #",
    "INCRBY k #",
    "INCRBY k -1#",
    "INCRBYFLOAT k 0.#",
    "PFADD k #",
];
const LONG_STRINGS: &[&str] = &["SETRANGE k 410# %", "SETRANGE k 41## %", "APPEND k #"];
const HASHES: &[&str] = &["HSET k % #", "HINCRBY k % #", "HDEL k %"];
const FIELD_EXPIRIES: &[&str] =
    &["HPEXPIREAT k % @", "HPEXPIREAT k % @", "HSETEX k % # @", "HPERSIST k %"];
const SETS: &[&str] = &["SADD k % %", "SREM k %"];
const SORTED_SETS: &[&str] = &["ZADD k # %", "ZINCRBY k 0.# %", "ZREM k %", "ZPOPMIN k"];
const LISTS: &[&str] = &["RPUSH k % #", "LPUSH k %", "LPOP k 1", "LREM k 0 %"];
const DOCUMENTS: &[&str] = &[
    r#"JSON.SET k $ {"%":{"%":#},"%":[]}"#,
    r#"JSON.MERGE k $ {"%":{"%":null,"%":[#]}}"#,
    r#"JSON.SET k $.% {"%":{"%":"text"}}"#,
    "JSON.SET k $.% #",
    "JSON.SET k $.%.% #",
    "JSON.DEL k $.%",
    "JSON.DEL k $.*.%",
    "JSON.CLEAR k $.%",
    "JSON.NUMINCRBY k $..* 0.#",
    "JSON.ARRAPPEND k $..* # #",
    "JSON.ARRPOP k $..%",
    r#"JSON.STRAPPEND k $..* "%""#,
];
const ARRAYS: &[&str] = &[
    r#"JSON.SET k $ {"l":[#,#,["%",#]]}"#,
    r#"JSON.ARRAPPEND k $.l # ["%",#]"#,
    "JSON.NUMINCRBY k $.l[-1] #",
    "JSON.NUMINCRBY k $.l[0] 0.#",
    "JSON.NUMINCRBY k $.l..* 1",
    "JSON.DEL k $.l[0]",
    "JSON.ARRPOP k $.l",
];
const ALL_TYPES: &[&[&str]] = &[STRINGS, HASHES, SETS, SORTED_SETS, LISTS, DOCUMENTS];
const KEYS: &[&str] = &["DEL k", "DEL k", "RENAME k other", "COPY other k"];
const LIFETIMES: &[&str] = &["PEXPIREAT k @", "PEXPIREAT k @", "PEXPIREAT k @", "PERSIST k"];

#[test]
fn documents_converge() {
    check(&[DOCUMENTS], false);
}

#[test]
fn arrays_converge() {
    check(&[ARRAYS], false);
}

#[test]
fn arrays_converge_beside_hashes_under_expiry_and_skew() {
    check(&[ARRAYS, ARRAYS, HASHES], true);
}

#[test]
fn mixed_types_converge() {
    check(ALL_TYPES, false);
}

#[test]
fn strings_converge_under_expiry_and_skew() {
    check(&[STRINGS, STRINGS, &["SET k # PXAT @"]], true);
}

#[test]
fn patches_converge_under_expiry_and_skew() {
    check(&[LONG_STRINGS], true);
}

#[test]
fn hashes_converge_under_expiry_and_skew() {
    check(&[HASHES], true);
}

#[test]
fn fields_converge_under_their_own_expiry_and_skew() {
    check(&[HASHES, FIELD_EXPIRIES], true);
}

#[test]
fn fields_that_expire_converge_beside_other_types() {
    check(&[HASHES, FIELD_EXPIRIES, FIELD_EXPIRIES, STRINGS, LISTS], true);
}

#[test]
fn documents_converge_under_expiry_and_skew() {
    check(&[DOCUMENTS], true);
}

#[test]
fn mixed_types_converge_under_expiry_and_skew() {
    check(ALL_TYPES, true);
}

fn check(types: &'static [&'static [&'static str]], has_expiry: bool) {
    check_histories(HISTORIES, &|| Box::new(Mixed { types, has_expiry }));
}

struct Mixed {
    types: &'static [&'static [&'static str]],
    has_expiry: bool,
}

impl Mixed {
    fn command(&self, turn: &mut Turn<'_>) -> String {
        let commands = match turn.random.random_range(0..8) {
            0 => KEYS,
            1 | 2 if self.has_expiry => LIFETIMES,
            _ => turn.pick(self.types),
        };
        let pattern = turn.pick(commands);
        let fill = |character| match character {
            '%' => turn.pick(&["a", "b"]).to_owned(),
            '#' => turn.random.random_range(0..10).to_string(),
            '@' => (now(turn.node).0 - START.0 + turn.pick(&[2, 5, 30, 500, 900_000])).to_string(),
            other => other.to_string(),
        };
        pattern.chars().map(fill).collect()
    }
}

impl Workload for Mixed {
    fn is_causal(&self) -> bool {
        false
    }

    fn write(&mut self, turn: &mut Turn<'_>) {
        if self.has_expiry {
            turn.regions.pass(turn.pick(&[0, 0, 0, 10]));
            // The longest leap is beyond the skew that other clocks follow.
            if turn.random.random_ratio(1, 8) {
                let leap = turn.pick(&[5, 20, 100, 8000]);
                turn.node.machine.clock().set_wall(UnixMillis(now(turn.node).0 + leap));
            }
        }
        if self.types.contains(&FIELD_EXPIRIES) && turn.random.random() {
            turn.note("expires fields");
            turn.node.expire();
        }
        let commands: Vec<_> = (0..turn.pick(&[1, 1, 1, 3])).map(|_| self.command(turn)).collect();
        let text = commands.join("; ");
        let clocks: Vec<_> = turn.regions.iter().map(|node| now(node).0 - START.0).collect();
        turn.note(&format!("{text} at {clocks:?}"));
        if let Err(refusal) = turn.node.try_run(&text) {
            let is_fault =
                matches!(refusal, Refusal::Engine(_)) || refusal.to_string().contains("NOMERGE");
            assert!(!is_fault, "{refusal}");
        }
    }

    fn show(&self, node: &Node) -> String {
        format!("{} | {}", node.show("k"), node.show("other"))
    }

    /// A key with one deadline is gone earlier where the clock is ahead.
    fn finish(&mut self, regions: &Regions) {
        let latest = regions.iter().map(now).max().unwrap();
        regions.iter().for_each(|node| node.machine.clock().set_wall(latest));
    }
}

fn now(node: &Node) -> UnixMillis {
    node.host.env.clock.now()
}
