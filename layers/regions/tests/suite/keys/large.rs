use super::{assert_ends_as, members, regions_after};
use crate::harness::{Node, Regions};

const SMALL_ENGINE: &str = "hybridlog:data?memory=1MiB&page=4KiB";

/// The second region has the smaller batches. Returns their bytes too.
fn unequal_regions() -> (Regions, usize) {
    let seed = ferrokit_testing::seed();
    let small = Node::on_engine(1, seed, SMALL_ENGINE, &|_, _| {});
    let batch_bytes = small.store.engine().capabilities().max_batch_bytes;
    (Regions(vec![Node::new(0, seed), small]), batch_bytes)
}

#[test]
fn a_large_value_is_rescued_in_several_commits() {
    let all = members(0..1500);
    let regions = regions_after(2, &format!("SADD k {all}; PEXPIREAT k 100"), true);
    regions.run(0, "PERSIST k");
    regions.pass(200);
    assert_ends_as(&regions, "k", &format!("set {all}"));
    assert!(regions[0].commits().len() > 5);
}

#[test]
fn a_deletion_of_many_elements_spares_those_that_it_has_not_seen() {
    for is_settled in [false, true] {
        let regions = regions_after(2, &format!("SADD k {}", members(0..600)), is_settled);
        regions.run(0, "DEL k");
        regions.run(1, &format!("SADD k {}", members(580..620)));
        assert_ends_as(&regions, "k", &format!("set {}", members(580..620)));
    }
}

#[test]
fn a_commit_that_is_too_large_is_refused_but_can_arrive() {
    let (regions, batch_bytes) = unequal_regions();
    let value = "v".repeat(batch_bytes / 3);
    let refusal = regions[1].try_run(&format!("SET a {value}; SET b {value}")).unwrap_err();
    assert!(refusal.to_string().contains("shared keys"), "{refusal}");
    assert_eq!(regions[1].show("a"), "nil");
    regions.run(0, "HSET k first 1");
    regions.sync();
    regions.run(0, &["a", "b", "c", "d"].map(|field| format!("HSET k {field} {value}")).join("; "));
    regions.settle();
    assert!(regions.agreed("k").len() > batch_bytes);
}

#[test]
fn concurrent_values_that_exceed_a_batch_together_do_not_stall() {
    let (regions, batch_bytes) = unequal_regions();
    regions.run(1, &format!("SET k {}", "a".repeat(batch_bytes * 2 / 5)));
    regions.run(0, &format!("SET k {}", "b".repeat(batch_bytes * 4 / 5)));
    regions.settle();
    assert!(regions.agreed("k").starts_with('b'));
}

#[test]
fn a_value_that_exceeds_a_batch_can_be_hidden_by_another_type() {
    let (regions, batch_bytes) = unequal_regions();
    let value = "v".repeat(batch_bytes / 400);
    (0..500).for_each(|field| regions.run(1, &format!("HSET k {field} {value}")));
    regions.run(0, "JSON.SET k $ 1");
    assert_ends_as(&regions, "k", "json 1");
}
