//! The cost law: a command costs what it touches.
//!
//! Each [row](row::Row) runs without ballast and with each [ballast](Ballast). Its [`Cost`] may grow
//! only with what the complexity of the command in Redis names. Everything is counted, and nothing
//! is timed. A thorough run also calls each command from a script, and gives lsm all ballasts.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod answers;
mod background;
mod ballast;
mod connection;
mod machine;
mod meter;
mod row;
mod shared;
mod world;

use std::collections::{BTreeMap, BTreeSet};

use ferrokit_redis::paged_strings::INLINE_BYTES_MAX;
use ferrokit_testing::effort;

use self::ballast::Ballast;
use self::row::{Growth, Row};
use self::world::World;

/// What a command has asked of the engine and of other clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Cost {
    /// Reads and writes of one key. A batch has one for each key.
    operations: u64,
    sweep_steps: u64,
    read_bytes: u64,
    logged_bytes: u64,
    wake_ups: u64,
}

impl Cost {
    /// What any ballast may add: the few pages on the paths through deeper trees, and their splits.
    const LOGARITHMIC: Self = Self {
        operations: 24,
        sweep_steps: 4,
        read_bytes: 28 << 10,
        logged_bytes: 12 << 10,
        wake_ups: 6,
    };

    /// What a ballast may add to a command that is linear in it. Elements share pages and steps,
    /// and a command may pass over its data a few times.
    fn linear(ballast: Ballast, growth: Growth) -> Self {
        let (things, bytes) = ballast.size();
        let things = things as u64;
        let bytes = bytes as u64;
        let reads = match ballast {
            Ballast::Waiters | Ballast::Groups => {
                Self { operations: 12 * things, wake_ups: 6 * things, ..Self::default() }
            }
            Ballast::Keys => {
                Self { operations: things, sweep_steps: things / 8, ..Self::default() }
            }
            _ => Self { operations: things / 4, ..Self::default() },
        };
        let reads = Self { read_bytes: 8 * bytes, ..reads };
        match growth {
            Growth::Nothing => Self::default(),
            Growth::InlineCopy => {
                let bytes = INLINE_BYTES_MAX as u64;
                Self { read_bytes: bytes, logged_bytes: bytes, ..Self::default() }
            }
            Growth::Reads => reads,
            Growth::ReadsAndWrites => {
                Self { operations: 2 * reads.operations, logged_bytes: 8 * bytes, ..reads }
            }
        }
    }

    /// Subtracts each count, down to 0.
    fn minus(self, other: Self) -> Self {
        Self {
            operations: self.operations.saturating_sub(other.operations),
            sweep_steps: self.sweep_steps.saturating_sub(other.sweep_steps),
            read_bytes: self.read_bytes.saturating_sub(other.read_bytes),
            logged_bytes: self.logged_bytes.saturating_sub(other.logged_bytes),
            wake_ups: self.wake_ups.saturating_sub(other.wake_ups),
        }
    }
}

/// Returns the lines of a table that are neither empty nor comments.
fn lines_of(table: &'static str) -> impl Iterator<Item = &'static str> {
    table.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Returns the rows that cost too much, as `ballast | row`, each with its figures.
fn excesses(
    url: &str,
    settings: &[(&str, &str)],
    rows: &[Row],
    ballasts: &[Ballast],
) -> BTreeMap<String, String> {
    let measure = |ballast| -> Vec<Cost> {
        let mut world = World::new(url, settings, ballast);
        let cost =
            |row: &Row| if row.meets(ballast) { world.measure(*row) } else { Cost::default() };
        rows.iter().map(cost).collect()
    };
    let mut costs = BTreeMap::from([(Ballast::None.name(), measure(Ballast::None))]);
    let mut found = BTreeMap::new();
    for &ballast in ballasts {
        let loaded = measure(ballast);
        for ((row, with), without) in
            rows.iter().zip(&loaded).zip(&costs[&ballast.baseline().name()])
        {
            let linear = Cost::linear(ballast, row.growth(ballast));
            if with.minus(*without).minus(Cost::LOGARITHMIC).minus(linear) != Cost::default() {
                let name = format!("{} | {}", ballast.name(), row.label());
                found.insert(name, format!("{without:?} -> {with:?}"));
            }
        }
        costs.insert(ballast.name(), loaded);
    }
    found
}

fn check(engine: &str, options: &str, ballasts: &[Ballast]) {
    let mut rows = Row::all();
    let includes_scripts = effort(false, true);
    rows.retain(|row| includes_scripts || !row.is_in_script);
    let found = excesses(&format!("{engine}:data?{options}"), &[], &rows, ballasts);
    let report: String = found
        .iter()
        .map(|(name, costs)| format!("costs too much: {engine} | {name}\n    {costs}\n"))
        .collect();
    assert!(report.is_empty(), "\n{report}");
}

#[test]
fn commands_cost_what_they_touch_on_hybridlog() {
    check("hybridlog", "memory=512MiB", &Ballast::ALL);
}

#[test]
fn commands_cost_what_they_touch_on_lsm() {
    // The engines differ most in how they edit long values.
    check(
        "lsm",
        "memory=512MiB&memtable=128MiB",
        effort(&[Ballast::Long, Ballast::Huge][..], &Ballast::ALL),
    );
}

#[test]
fn every_command_has_a_row() {
    let covered: BTreeSet<String> = Row::all().into_iter().flat_map(Row::names).collect();
    let mut missing = World::new("memory:", &[], Ballast::None).command_names();
    missing.retain(|name| !covered.contains(name));
    assert!(missing.is_empty(), "rows.txt lacks {missing:?}");
}
