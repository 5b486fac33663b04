use ferrokit_regions::crdt::Epoch;

use super::{assert_ends_as, members, next_epoch, regions_after};

#[test]
fn a_collection_that_never_rests_sheds_its_cells() {
    let regions = regions_after(2, &format!("SADD k {}", members(0..600)), false);
    regions.run(1, "DEL k");
    regions.run(1, &format!("SADD k {}", members(600..900)));
    assert!(regions[1].shadow_entries() > 50);
    for _ in 0..6 {
        regions.run(0, "SADD k hot");
        next_epoch(&regions);
    }
    assert!(regions.iter().all(|node| node.shadow_entries() == 1));
    assert_ends_as(&regions, "k", &format!("set {} hot", members(600..900)));
}

#[test]
fn the_key_of_another_shard_is_left_until_a_sweep_is_requested() {
    let regions = regions_after(1, "SET k 1", false);
    let node = &regions[0];
    node.enter(Epoch(20));
    while node.host.wait(node.keys.settle_step(&node.store, &|_, _| false)).unwrap() {}
    node.settle();
    assert_eq!(node.shadow_entries(), 1);
    node.keys.request_sweep();
    node.settle();
    assert_eq!(node.shadow_entries(), 0);
}

#[test]
fn scores_agree_to_the_last_bit_even_if_the_refresh_is_lost() {
    for is_lost in [false, true] {
        let regions = regions_after(2, "ZADD k 0.1 m", true);
        let differs = (1..200).any(|turn| {
            regions.run(turn % 2, &format!("ZINCRBY k {} m", 1.0 / turn as f64));
            regions.send(turn % 2, 1 - turn % 2);
            regions[0].show("k") != regions[1].show("k")
        });
        assert!(differs);
        for node in regions.iter() {
            node.host.wait(node.keys.settle_step(&node.store, &|_, _| !is_lost)).unwrap();
        }
        assert_eq!(regions[0].show("k") != regions[1].show("k"), is_lost);
        regions.settle();
        regions.agreed("k");
    }
}

#[test]
fn a_key_from_a_shard_that_was_an_epoch_ahead_settles() {
    let regions = regions_after(1, "SADD k 1", false);
    let node = &regions[0];
    node.enter(Epoch(21));
    regions.run(0, "SADD k 2");
    // This empties the queue, as if the key had come from another shard.
    node.local.set_epoch(Epoch(30));
    while node.host.wait(node.keys.settle_step(&node.store, &|_, _| false)).unwrap() {}
    node.keys.request_sweep();
    for epoch in 20..=25 {
        node.local.set_epoch(Epoch(epoch));
        node.settle();
    }
    assert_eq!(node.shadow_entries(), 0);
}
