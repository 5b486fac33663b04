//! The cost law for keys that regions share. `shared.txt` has the rows that break it.

use std::collections::BTreeSet;

use super::ballast::Ballast;
use super::row::Row;
use super::world::World;
use super::{Cost, excesses, lines_of};

const ENGINE: &str = "hybridlog:data?memory=512MiB";
/// The keys of the rows whose types have a merge rule.
const SHARED: &str = "string blank number sketch list job hash set zset words later geo stream \
    event document new queue ranking";
/// Nothing settles, so no background work is counted, and all metadata piles up.
const REGION: &[(&str, &str)] = &[
    ("region", "eu"),
    ("region-databases", "0"),
    ("region-prefixes", SHARED),
    ("region-settle-time", "2000000000"),
];

#[test]
fn commands_on_shared_keys_cost_what_they_touch() {
    let is_shared = |key: &&str| SHARED.split(' ').any(|prefix| key.starts_with(prefix));
    let mut rows = Row::all();
    rows.retain(|row| !row.is_in_script && row.keys().iter().any(is_shared));
    rows.retain(|row| !row.requests.starts_with("FCALL"));
    // This row names a feed and no key, and the relay works beside it at its own pace.
    rows.retain(|row| !row.requests.starts_with("CDC."));
    let found = excesses(ENGINE, REGION, &rows, &[Ballast::Long, Ballast::Large]);
    let known = BTreeSet::from_iter(lines_of(include_str!("shared.txt")));
    let new = found.iter().filter(|(name, _)| !known.contains(name.as_str()));
    let mut report = String::from_iter(new.map(|(name, costs)| format!("{name}\n    {costs}\n")));
    let mended = known.iter().filter(|name| !found.contains_key(**name));
    report.extend(mended.map(|name| format!("keeps the law now: {name}\n")));
    assert!(report.is_empty(), "\n{report}");
}

#[test]
fn no_job_of_the_region_is_counted() {
    let mut world = World::new(ENGINE, REGION, Ballast::None);
    world.cost_of("SET string 1\nHSET hash field 1");
    // After a quiet second, a region that is not paused deletes the entries of its log.
    assert_eq!(world.cost_of("BLPOP absent 1.5").logged_bytes, 0);
}

#[test]
fn a_lock_costs_the_same_after_many_owners() {
    let mut world = World::new(ENGINE, REGION, Ballast::None);
    let mut cost_for = |owner| world.cost_of(&format!("HINCRBY new owner:{owner} 1\nDEL new"));
    let costs = Vec::from_iter((0..1000).map(&mut cost_for));
    assert_eq!(costs[999].minus(costs[0]).minus(Cost::LOGARITHMIC), Cost::default());
}
