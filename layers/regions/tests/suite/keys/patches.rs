use ferrokit_engine::ErrorKind;
use ferrokit_redis::Refusal;

use super::{assert_ends_as, regions_after};
use crate::harness::{Node, Regions};

const LEN: usize = 5000;

fn with_long_string(is_settled: bool) -> Regions {
    regions_after(3, &format!("SET k {} PXAT 900", "-".repeat(LEN)), is_settled)
}

fn last_commit(regions: &Regions, at: usize) -> Vec<u8> {
    regions[at].commits().last().unwrap().1.clone()
}

#[test]
fn the_edit_of_a_long_string_is_short_and_needs_no_merge() {
    for is_settled in [false, true] {
        let regions = with_long_string(is_settled);
        for command in ["SETRANGE k 1 a", "APPEND k b; SETRANGE k 0 c", "APPEND k d"] {
            regions.run(0, command);
            let commit = last_commit(&regions, 0);
            assert!(commit.len() < 200);
            assert!(!regions[1].apply(&[commit.clone(), commit]).needs_merge);
        }
        assert_ends_as(&regions, "k", &format!("ca{}bd @900", "-".repeat(LEN - 2)));
    }
}

#[test]
fn a_new_string_is_sent_without_its_padding() {
    const FAR: usize = 100_000;
    let create = format!("SETRANGE k {FAR} a");
    let padded = format!("{}a", r"\x00".repeat(FAR));
    for (earlier, command) in [
        ("SET other 1", create.clone()),
        ("SET k old", format!("DEL k; {create}")),
        ("SADD k a b", format!("DEL k; {create}")),
    ] {
        let regions = regions_after(3, earlier, false);
        regions.run(1, "DEL k; SETRANGE k 50000 concurrent");
        regions.run(0, &command);
        let commit = last_commit(&regions, 0);
        assert!(commit.len() < 200, "{command}");
        for to in [1, 2] {
            assert!(!regions[to].apply(std::slice::from_ref(&commit)).needs_merge);
        }
        assert_ends_as(&regions, "k", &padded);
    }
}

#[test]
fn concurrent_edits_need_one_merge_and_are_then_sent_whole() {
    let regions = with_long_string(true);
    regions.run(0, "APPEND k a");
    regions.run(1, "APPEND k b");
    assert!(regions[0].apply(&[last_commit(&regions, 1)]).needs_merge);
    regions.sync();
    regions.run(0, "APPEND k c");
    assert!(last_commit(&regions, 0).len() > LEN);
    assert_ends_as(&regions, "k", &format!("{}bc @900", "-".repeat(LEN)));
}

#[test]
fn a_patch_beyond_the_engine_of_its_receiver_is_too_large_and_not_damaged() {
    let regions = Regions::new(1, 1);
    let small = Node::on_engine(1, 1, "hybridlog:?memory=1MiB&page=64KiB", &|_, _| {});
    let limit = small.store.engine().capabilities().max_value_bytes;
    regions.run(0, &format!("SETRANGE k {limit} a"));
    let Err(Refusal::Engine(error)) = small.try_apply(&[last_commit(&regions, 0)]) else {
        panic!("the engine must refuse it");
    };
    assert_eq!(error.kind(), ErrorKind::InvalidArgument, "{error}");
}

#[test]
fn no_patch_is_made_during_a_merge() {
    let regions = with_long_string(true);
    let node = &regions[0];
    let mut cursor = Default::default();
    let mut part = Vec::new();
    node.host
        .wait(node.keys.export_step(&node.store, &mut cursor, &|_, _| true, &mut part))
        .unwrap();
    regions.run(0, "APPEND k a");
    assert!(last_commit(&regions, 0).len() > LEN);
}

#[test]
fn a_patch_passes_the_limit_that_the_receiver_sets_its_own_commands() {
    let regions = with_long_string(true);
    regions[1].store.set_string_bytes_max(LEN);
    regions.run(0, "APPEND k a");
    assert_ends_as(&regions, "k", &format!("{}a @900", "-".repeat(LEN)));
}
