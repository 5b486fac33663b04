//! Failovers, clones and restores.

use std::time::Duration;

use ferrokit_redis::keyspaces::{REGION, RESTORED_REGION_KEY};
use ferrokit_regions::PeerState;

use super::server::{Backup, DATABASE};
use super::world::{World, pass_ms, prefixes};

#[tokio::test(start_paused = true)]
async fn a_write_that_only_one_region_got_reaches_all_after_a_failover() {
    let world = World::new();
    world.network().replicas.insert("eu:1".to_owned());
    let mut world = world.lone(&["eu:0", "us:0", "ap:0"]).await;
    world["us:0"].region.add("eu:1").await.unwrap();
    world["ap:0"].region.add("us:0").await.unwrap();
    world.online().await;
    let replica = world["eu:0"].backup();
    world.cut("eu:0", "ap");
    world["eu:0"].increment("n").await;
    world.until("confirmed", &|| world["eu:0"].confirmed() == 1).await;
    world.stop("eu:0").await;
    world.start("eu:1", &replica).await;
    world["eu:1"].increment("n").await;
    world.assert_all_have(&[("n", "2")]).await;
}

#[tokio::test(start_paused = true)]
async fn a_clone_is_refused_until_the_original_stops_and_loses_nothing() {
    let mut world = World::new().linked(&["eu:0", "us:0"]).await;
    world["eu:0"].increment("n").await;
    world.start("eu:1", &world["eu:0"].backup()).await;
    world["eu:1"].increment("n").await;
    world["eu:0"].increment("n").await;
    pass_ms(1000).await;
    assert!(world["eu:1"].peer("us").error.contains("claim the same slots"));
    assert_eq!(world["us:0"].region.status().shadow_entries, 0);
    world.stop("eu:0").await;
    world.assert_all_have(&[("n", "3")]).await;
}

#[tokio::test(start_paused = true)]
async fn a_restored_hub_copies_from_its_edges_and_keeps_what_they_do_not_hold() {
    let mut world = World::new();
    world.scopes.extend([("a", prefixes(&["a"])), ("b", prefixes(&["b"]))]);
    let mut world = world.linked(&["hub:0", "a:0", "b:0"]).await;
    for key in ["a", "b", "c"] {
        world["hub:0"].increment(key).await;
    }
    let backup = world["hub:0"].backup();
    world["hub:0"].delete("a").await;
    world["b:0"].increment("b").await;
    world.settled().await;
    world.restore("hub:0", &backup).await;
    world["hub:0"].increment("b").await;
    world.assert_all_have(&[("b", "3"), ("c", "1")]).await;
}

#[tokio::test(start_paused = true)]
async fn regions_that_are_all_restored_take_the_latest_backup() {
    let addresses = ["us:0", "ap:0", "eu:0"];
    let mut world = World::new().linked(&addresses).await;
    let mut directories = Vec::new();
    let mut files = Vec::new();
    for address in addresses {
        let server = &world[address];
        server.increment("n").await;
        directories.push(server.backup());
        let mut file = server.entries(DATABASE);
        file.insert((REGION, RESTORED_REGION_KEY.to_vec()), server.region.record_for_move());
        files.push(file);
        let round = server.region.status().round;
        world.until("later", &|| server.region.status().round > round + 20).await;
    }
    for backups in [directories, files] {
        world.cut("", "");
        for (address, backup) in addresses.iter().zip(&backups) {
            world.restore(address, backup).await;
        }
        world.heal();
        world.assert_all_have(&[("n", "3")]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_goes_on_with_another_source() {
    let mut world = World::new().linked(&["eu:0", "us:0", "ap:0"]).await;
    world["eu:0"].set("k", "v").await;
    world.settled().await;
    world.network().delay = Duration::from_millis(50);
    world.cut("ap", "us");
    world.restore("ap:0", &Backup::new()).await;
    let peers = || world["ap:0"].region.status().peers;
    world.until("copying", &|| peers().iter().any(|it| it.state == PeerState::Copying)).await;
    world.stop("eu:0").await;
    pass_ms(200).await;
    assert!(world["ap:0"].region.status().is_copying);
    world.heal();
    world.assert_all_have(&[("k", "v")]).await;
}

#[tokio::test(start_paused = true)]
async fn a_region_copies_what_its_wrong_clock_has_expired() {
    let mut world = World::new().linked(&["eu:0", "us:0"]).await;
    world.clock_ahead_ms = 3_600_000;
    world.restart("us:0").await;
    world["eu:0"].set_for_a_minute("k", "v").await;
    world.settled().await;
    world.until("told", &|| world["us:0"].last_error().contains("expired early")).await;
    world.clock_ahead_ms = 0;
    world.restart("us:0").await;
    world.until("copied", &|| world["us:0"].region.counters().copies.get() == 1).await;
    world.assert_all_have(&[("k", "v")]).await;
}

#[tokio::test(start_paused = true)]
async fn a_backup_from_the_middle_of_a_join_brings_no_deleted_key_back() {
    let mut world = World::new().linked(&["eu:0", "eu:1", "us:0"]).await;
    let keys = ["a", "b", "c", "d", "e", "f"];
    for key in keys {
        world["us:0"].set(key, "v").await;
    }
    world.settled().await;
    world.network().delay = Duration::from_millis(20);
    world.restore("us:0", &Backup::new()).await;
    world.until("half", &|| !world["us:0"].entries(DATABASE).is_empty()).await;
    assert!(world["us:0"].region.status().is_copying);
    let backup = world["us:0"].backup();
    world.network().delay = Duration::ZERO;
    for key in keys {
        world.owner("eu", key).delete(key).await;
    }
    world.settled().await;
    world.restore("us:0", &backup).await;
    world.assert_all_have(&[]).await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_region_does_not_yield_to_an_old_backup_or_to_half_a_copy() {
    for is_emptied in [false, true] {
        let mut world = World::new().linked(&["eu:0", "us:0"]).await;
        let backup = if is_emptied { Backup::new() } else { world["eu:0"].backup() };
        world["us:0"].set("k", "v").await;
        world.settled().await;
        world.network().delay = Duration::from_millis(50);
        world.restore("eu:0", &backup).await;
        world.until("a member", &|| !world["eu:0"].region.status().peers.is_empty()).await;
        let files = world.stop("us:0").await;
        world["eu:0"].region.remove("us").await.unwrap();
        world["eu:0"].set("new", "v").await;
        world.settled().await;
        world["eu:0"].region.remove("us").await.unwrap();
        world.start("us:0", &files).await;
        let us = &world["us:0"].region;
        world.until("removed", &|| us.status().is_removed).await;
        let error = us.add("eu:0").await.unwrap_err().to_string();
        assert!(error.contains("would lose data"), "{error}");
        us.remove("us").await.unwrap();
        us.add("eu:0").await.unwrap();
        world.assert_all_have(&[("k", "v"), ("new", "v")]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn foreign_keys_under_the_name_of_a_member_spread_only_by_command() {
    let mut world = World::new().lone(&["eu:0", "us:0"]).await;
    world["eu:0"].set("deleted", "v").await;
    let before_addition = world["eu:0"].backup();
    world["eu:0"].region.add("us:0").await.unwrap();
    world["us:0"].delete("deleted").await;
    world.settled().await;
    world.restore("eu:0", &before_addition).await;
    let us = &world["us:0"];
    world.until("refused", &|| us.peer("eu").error.contains("not from these regions")).await;
    assert_eq!(us.get("deleted").await, None);
    us.region.add("eu:0").await.unwrap();
    world.assert_all_have(&[("deleted", "v")]).await;
}
