//! What waits for another region stays bounded, and drains by itself.

use std::time::Duration;

use ferrokit_redis::Tally;
use ferrokit_redis::streams::{ConsumerName, GroupRead};
use ferrokit_regions::PeerState;

use super::server::Server;
use super::world::{World, pass_ms, prefixes};

#[tokio::test(start_paused = true)]
async fn the_log_for_an_absent_region_is_a_backlog_that_yields_on_a_full_engine() {
    let world = World::new().linked(&["eu:0", "us:0"]).await;
    let eu = &world["eu:0"];
    let backlog = || eu.store.backlogs().bytes().stored;
    world["us:0"].region.pause("eu", true).unwrap();
    let value = "x".repeat(10_000);
    for _ in 0..200 {
        eu.set("k", &value).await;
    }
    assert!((2_000_000..2_200_000).contains(&backlog()), "{}", backlog());
    eu.store.set_lack_of_space(true);
    world.until("the log yields", &|| backlog() < 300_000).await;
    world["us:0"].region.pause("eu", false).unwrap();
    world.assert_all_have(&[("k", &value)]).await;
}

#[tokio::test(start_paused = true)]
async fn a_merge_ends_although_it_takes_longer_than_the_log_reaches_back() {
    let mut world = World::new();
    world.tuning.compresses = false;
    world.tuning.log_bytes_max = 4000;
    let world = world.linked(&["eu:0", "us:0"]).await;
    let eu = &world["eu:0"];
    world["us:0"].region.pause("eu", true).unwrap();
    let value = "x".repeat(1000);
    for key in 0..1000 {
        eu.set(&key.to_string(), &value).await;
    }
    pass_ms(200).await;
    world.network().byte_time = Duration::from_micros(1);
    world.network().pushes_back = true;
    world["us:0"].region.pause("eu", false).unwrap();
    let merges = eu.region.counters().merges.get();
    // The writes take a fifth of the link, and the merge takes more than a second.
    for _ in 0..1000 {
        eu.set("busy", &value).await;
        pass_ms(5).await;
    }
    assert_eq!(eu.peer("us").state, PeerState::Online);
    assert_eq!(eu.region.counters().merges.get() - merges, 1);
}

#[tokio::test(start_paused = true)]
async fn a_value_that_a_region_cannot_hold_stops_no_later_write() {
    let mut world = World::new();
    world.engines.insert("shop", "hybridlog:?memory=1MiB&page=16KiB");
    let world = world.linked(&["eu:0", "shop:0"]).await;
    let eu = &world["eu:0"];
    let shop = &world["shop:0"];
    eu.set("report", &"x".repeat(900_000)).await;
    world.until("the failure shows", &|| !shop.last_error().is_empty()).await;
    let round = eu.region.status().round;
    eu.set("price", "7").await;
    pass_ms(10_000).await;
    assert_eq!(shop.get("price").await.as_deref(), Some("7"));
    // The shop lacks a write, so nothing may settle.
    assert!(eu.confirmed() == 0 && eu.region.status().round <= round + 1);
    eu.set("report", "short").await;
    world.assert_all_have(&[("price", "7"), ("report", "short")]).await;
    world.settled().await;
}

#[tokio::test(start_paused = true)]
async fn regions_that_share_no_key_need_no_link() {
    let mut world = World::new();
    world.scopes.extend([("a", prefixes(&["a"])), ("b", prefixes(&["b"]))]);
    let world = world.linked(&["centre:0", "a:0", "b:0"]).await;
    world.cut("a", "b");
    let is_settled = || {
        let statuses = world.servers.values().map(|server| server.region.status());
        statuses.map(|it| it.shadow_entries + it.log_bytes).sum::<u64>() == 0
    };
    for (address, key) in [("centre:0", "c"), ("a:0", "a1"), ("b:0", "b1")] {
        world[address].set(key, "v").await;
        pass_ms(25).await;
        assert!(!is_settled());
        world.until("settled", &is_settled).await;
    }
    // Both still wait for the centre, so neither can outdate the other.
    world.cut("a", "centre");
    world["b:0"].set("b1", "w").await;
    pass_ms(8000).await;
    let round = |address: &str| world[address].region.status().round;
    assert!(round("b:0").abs_diff(round("a:0")) <= 2);
    world.heal();
    world.assert_all_have(&[("c", "v"), ("a1", "v"), ("b1", "w")]).await;
    assert!(world.servers.values().all(|it| it.region.counters().copies.get() <= 1));
}

/// Returns whether the group had an entry to deliver.
async fn deliver(server: &Server) -> bool {
    let name = ConsumerName { group: b"g", consumer: b"c" };
    let read = GroupRead { name, count: 1, skips_pending: false, is_retry: false };
    let mut tally = Tally::default();
    server.db(&mut tally).stream_read_group(&[b"b"], &[None], read, &mut |_| {}).await.unwrap() > 0
}

#[tokio::test(start_paused = true)]
async fn a_shop_that_has_never_reached_another_passes_on_its_acknowledgements() {
    let mut world = World::new();
    world.scopes.extend([("a", prefixes(&["a"])), ("b", prefixes(&["b"]))]);
    let world = world.linked(&["centre:0", "a:0"]).await.lone(&["b:0"]).await;
    world.cut("a", "b");
    let shop = &world["b:0"];
    shop.region.add("centre:0").await.unwrap();
    pass_ms(2000).await;
    shop.run("XGROUP b CREATE g 0").await;
    shop.run("XADD b 5 v").await;
    assert!(deliver(shop).await);
    let id = shop.db(&mut Tally::default()).stream_info(b"b", None).await.unwrap().last_id;
    shop.run(&format!("XACK b g {id}")).await;
    pass_ms(500).await;
    assert!(!deliver(&world["centre:0"]).await);
}
