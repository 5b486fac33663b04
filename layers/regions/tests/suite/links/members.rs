//! Regions come and go.

use std::time::Duration;

use ferrokit_regions::Slots;
use futures_util::future::join_all;

use super::network::region_of;
use super::server::Backup;
use super::world::{World, pass_ms, prefixes};

#[tokio::test(start_paused = true)]
async fn all_additions_at_once_make_one_mesh_with_all_data() {
    let addresses = ["ap:0", "eu:0", "eu:1", "us:0"];
    let world = World::new().lone(&addresses).await;
    for region in ["ap", "eu", "us"] {
        world.owner(region, region).set(region, "v").await;
        pass_ms(200).await;
    }
    world.network().delay = Duration::from_millis(200);
    let pairs = addresses.iter().flat_map(|one| addresses.map(|other| (*one, other)));
    let pairs = pairs.filter(|(one, other)| region_of(one) != region_of(other));
    for added in join_all(pairs.map(|(one, other)| world[one].region.add(other))).await {
        added.unwrap();
    }
    world.assert_all_have(&[("ap", "v"), ("eu", "v"), ("us", "v")]).await;
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_missed_the_founding_enters_later_and_a_new_one_with_its_first_slots() {
    let mut world = World::new().lone(&["eu:0", "eu:1", "us:0"]).await;
    let strings = ["a", "b", "c", "d", "e", "f"].map(|key| (key, "v"));
    for (key, value) in strings {
        world.owner("eu", key).set(key, value).await;
    }
    let files = world.stop("eu:1").await;
    world["eu:0"].region.add("us:0").await.unwrap();
    world.until("told", &|| world["us:0"].last_error().contains("waits for region eu")).await;
    world.assign("us:1", Slots::default());
    world.start("us:1", &Backup::new()).await;
    assert!(world.divide(["us:0", "us:1"], 8000).await.is_err());
    world.start("eu:1", &files).await;
    world.until("live", &|| !world["us:0"].region.status().is_copying).await;
    world.divide(["us:0", "us:1"], 8000).await.unwrap();
    world.assert_all_have(&strings).await;
    let copies = world.servers.values().map(|server| server.region.counters().copies.get());
    assert!(copies.eq([0, 0, 1, 0]));
}

#[tokio::test(start_paused = true)]
async fn wrong_additions_are_refused() {
    let mut world = World::new().lone(&["a:0", "b:0", "c:0", "d:0"]).await;
    world["a:0"].region.add("b:0").await.unwrap();
    world["c:0"].region.add("d:0").await.unwrap();
    world.start("a:1", &Backup::new()).await;
    let cases = [
        ("a:0", "itself"),
        ("a:1", "same region name"),
        ("c:0", "different meshes"),
        ("e:0", "refused"),
    ];
    for (address, why) in cases {
        let error = world["a:0"].region.add(address).await.unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
    world.cut("a:0", "a:1");
    let error = world["a:1"].region.add("b:0").await.unwrap_err().to_string();
    assert!(error.contains("is online"), "{error}");
    assert!(world["a:0"].region.remove("c").await.is_err());
    assert!(world["a:0"].region.pause("c", true).is_err());
}

#[tokio::test(start_paused = true)]
async fn a_region_joins_while_a_member_is_away_and_an_emptied_one_joins_by_itself() {
    let mut world = World::new().linked(&["eu:0", "us:0"]).await;
    world.cut("us", "");
    world["us:0"].increment("n").await;
    world["eu:0"].increment("n").await;
    world.start("ap:0", &Backup::new()).await;
    world["eu:0"].region.add("ap:0").await.unwrap();
    assert_eq!(world["ap:0"].get("n").await.unwrap(), "1");
    world.heal();
    world.settled().await;
    world.restore("eu:0", &Backup::new()).await;
    world.assert_all_have(&[("n", "2")]).await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_region_returns_only_by_command_and_without_deleted_keys() {
    for addresses in [&["eu:0", "eu:1", "us:0"], &["eu:0", "ap:0", "us:0"]] {
        let mut world = World::new().linked(addresses).await;
        world["us:0"].set("deleted", "v").await;
        world["us:0"].increment("n").await;
        world.online().await;
        let files = world.stop("us:0").await;
        world["eu:0"].region.remove("us").await.unwrap();
        world.owner("eu", "deleted").delete("deleted").await;
        world.settled().await;
        world.start("us:0", &files).await;
        world["us:0"].increment("n").await;
        pass_ms(500).await;
        assert!(world["us:0"].last_error().contains("was removed"));
        assert_eq!(world.owner("eu", "n").get("n").await.unwrap(), "1");
        world["us:0"].region.add("eu:0").await.unwrap();
        world.assert_all_have(&[("n", "2")]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn regions_that_went_their_own_ways_join_with_their_data() {
    let world = World::new().linked(&["eu:0", "us:0"]).await;
    let eu = &world["eu:0"];
    let us = &world["us:0"];
    us.region.remove("us").await.unwrap();
    assert!(eu.region.status().peers.is_empty());
    us.set("left", "v").await;
    pass_ms(600).await;
    assert_eq!(us.region.status().shadow_entries, 0);
    eu.region.add("us:0").await.unwrap();
    world.cut("eu", "us");
    for (server, other) in [(eu, "us"), (us, "eu")] {
        server.region.remove(other).await.unwrap();
        server.set(other, "v").await;
    }
    world.heal();
    pass_ms(600).await;
    eu.region.add("us:0").await.unwrap();
    world.assert_all_have(&[("left", "v"), ("eu", "v"), ("us", "v")]).await;
}

#[tokio::test(start_paused = true)]
async fn regions_widen_their_scopes_at_once() {
    let mut world = World::new();
    world.scopes.extend([("eu", prefixes(&["a", "b"])), ("us", prefixes(&["a"]))]);
    let mut world = world.linked(&["eu:0", "us:0"]).await;
    let strings = [("a", "eu:0"), ("b", "eu:0"), ("c", "eu:0"), ("b2", "us:0"), ("d", "us:0")];
    for (key, address) in strings {
        world[address].set(key, address).await;
    }
    world.settled().await;
    world.scopes.clear();
    world.cut("eu", "us");
    world.restart("eu:0").await;
    world.restart("us:0").await;
    world.heal();
    world.assert_all_have(&strings).await;
    world.scopes.insert("us", prefixes(&["a"]));
    world.restart("us:0").await;
    world["us:0"].delete("b").await;
    world.assert_all_have(&strings).await;
    assert_eq!(world["us:0"].region.counters().copies.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_removed_region_keeps_its_later_increments_and_the_keys_that_only_it_held() {
    let mut world = World::new();
    world.scopes.insert("eu", prefixes(&["n"]));
    let mut world = world.linked(&["us:0", "eu:0"]).await;
    world["us:0"].set("own", "v").await;
    world["us:0"].increment("n").await;
    world["us:0"].region.wait(world["us:0"].region.position(), 1).await;
    world["eu:0"].region.remove("us").await.unwrap();
    world["us:0"].increment("n").await;
    world.scopes.clear();
    world.restart("eu:0").await;
    pass_ms(300).await;
    world["eu:0"].region.add("us:0").await.unwrap();
    world.assert_all_have(&[("n", "2"), ("own", "v")]).await;
}
