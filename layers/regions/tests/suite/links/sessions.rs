//! Links between healthy regions.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_regions::PeerState;
use tokio::io::AsyncWriteExt;
use tokio::time::Instant;

use super::network::slot_of;
use super::server::Backup;
use super::world::{World, pass_ms, prefixes};

#[tokio::test(start_paused = true)]
async fn a_delay_costs_no_rate_and_is_no_skew() {
    let mut world = World::new().lone(&["eu:0"]).await;
    world.clock_ahead_ms = 3000;
    world.start("us:0", &Backup::new()).await;
    world.network().delay = Duration::from_millis(200);
    let eu = &world["eu:0"];
    eu.region.add("us:0").await.unwrap();
    world.online().await;
    for sent in 0..50 {
        let arrived = world["us:0"].get("n").await.map_or(0, |it| it.parse().unwrap());
        assert!(sent - arrived <= 21, "{arrived} of {sent}");
        eu.increment("n").await;
        pass_ms(10).await;
    }
    let start = Instant::now();
    assert_eq!(eu.region.wait(eu.region.position(), 1).await, 1);
    assert!((380..410).contains(&start.elapsed().as_millis()));
    assert!(eu.peer("us").clock_skew_ms.abs_diff(3000) < 5);
    assert!(world["us:0"].peer("eu").clock_skew_ms.abs_diff(-3000) < 5);
}

#[tokio::test(start_paused = true)]
async fn a_session_resumes_while_the_log_reaches_back_and_merges_otherwise() {
    let mut world = World::new();
    world.tuning.log_bytes_max = 1000;
    let world = world.linked(&["eu:0", "us:0"]).await;
    let eu = &world["eu:0"];
    for (writes, total, merges) in [(2, "2", 0), (98, "100", 1)] {
        let before = eu.region.counters().merges.get();
        world["us:0"].region.pause("eu", true).unwrap();
        for _ in 0..writes {
            eu.increment("n").await;
        }
        let round = eu.region.status().round;
        pass_ms(500).await;
        assert!(eu.region.status().round <= round + 1);
        let us = eu.peer("us");
        assert_eq!((us.state, us.pending_commits, eu.confirmed()), (PeerState::Paused, writes, 0));
        assert!(us.lag_ms >= 490 && eu.region.status().log_bytes <= 1000);
        world["us:0"].region.pause("eu", false).unwrap();
        world.assert_all_have(&[("n", total)]).await;
        assert_eq!(eu.region.counters().merges.get() - before, merges);
    }
}

#[tokio::test(start_paused = true)]
async fn marks_and_acknowledgements_wait_for_the_device_and_idle_regions_write_nothing() {
    let world = World::new().linked(&["eu:0", "us:0"]).await;
    let eu = &world["eu:0"];
    let round = eu.region.status().round;
    let syncing = Arc::clone(&world.network().syncing);
    let stalled = syncing.write().await;
    eu.set("k", "v").await;
    pass_ms(500).await;
    assert!(world["us:0"].get("k").await.is_some());
    assert!(eu.confirmed() == 0 && eu.region.status().round <= round + 1);
    drop(stalled);
    world.settled().await;
    pass_ms(1500).await;
    let files = eu.backup();
    pass_ms(1000).await;
    assert_eq!(eu.backup(), files);
}

#[tokio::test(start_paused = true)]
async fn an_edge_that_nobody_can_dial_gets_its_prefixes_from_all_shards() {
    let mut world = World::new();
    world.scopes.insert("edge", prefixes(&["a"]));
    world.network().hidden.insert("edge".to_owned());
    let world = world.linked(&["eu:0", "eu:1", "edge:0"]).await;
    let long = "x".repeat(600 << 10);
    let strings = [("a1", "1"), ("a2", "2"), ("a3", "3"), ("a4", &long), ("b", "5")];
    for (key, value) in strings {
        world.owner("eu", key).set(key, value).await;
    }
    world["edge:0"].set("local", "v").await;
    world.assert_all_have(&strings).await;
    assert_eq!(world["edge:0"].get("b").await, None);
    assert!(world["edge:0"].region.counters().received_bytes.get() < 100 << 10);
}

#[tokio::test(start_paused = true)]
async fn a_given_address_is_never_bypassed() {
    let mut world = World::new().lone(&["eu:0", "us:0"]).await;
    world.network().proxies.insert("proxy:0".to_owned(), "us:0".to_owned());
    world["eu:0"].region.add("proxy:0").await.unwrap();
    world.restart("eu:0").await;
    pass_ms(500).await;
    assert!(!world.network().traffic.contains_key("us:0"));
    world.network().traffic.clear();
    world["us:0"].set("k", "v").await;
    world.assert_all_have(&[("k", "v")]).await;
    assert!(world.network().traffic.keys().eq(["proxy:0"]));
    assert_eq!(world["eu:0"].peer("us").address, "proxy:0");
}

#[tokio::test(start_paused = true)]
async fn damage_and_silence_end_a_link_with_a_reason() {
    let world = World::new().linked(&["eu:0", "us:0"]).await;
    let eu = &world["eu:0"];
    for (bytes, why) in
        [(&b"GET / HTTP/1.1"[..], "version"), (b"fkregion\x01\xff\xff\xff\x7f", "too long")]
    {
        let (mut near, far) = tokio::io::duplex(1024);
        eu.region.accept(Box::new(far));
        near.write_all(bytes).await.unwrap();
        pass_ms(1).await;
        assert!(eu.last_error().contains(why), "{}", eu.last_error());
    }
    world.network().damages = true;
    eu.set("k", "v").await;
    world.until("damage", &|| eu.last_error().contains("checksum")).await;
    world.assert_all_have(&[("k", "v")]).await;
    world.cut("eu", "us");
    pass_ms(5400).await;
    assert!(eu.peer("us").state == PeerState::Down && !eu.peer("us").error.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_move_merges_only_its_slots_even_if_they_come_back() {
    let mut world = World::new();
    world.tuning.compresses = false;
    world.tuning.settle_time = Duration::from_secs(3600);
    let world = world.linked(&["eu:0", "eu:1", "us:0", "ap:0"]).await;
    let key_in = |slots: std::ops::Range<u16>| {
        (0..u32::MAX).map(|it| it.to_string()).find(|key| slots.contains(&slot_of(key.as_bytes())))
    };
    let staying = key_in(0..8000).unwrap();
    let moving = key_in(8000..8192).unwrap();
    let long = "x".repeat(100_000);
    world["us:0"].set(&staying, &long).await;
    world.online().await;
    world.network().traffic.clear();
    world["eu:0"].region.pause("us", true).unwrap();
    world.divide(["eu:0", "eu:1"], 8000).await.unwrap();
    pass_ms(200).await;
    world["eu:1"].region.pause("us", true).unwrap();
    world["eu:1"].increment(&moving).await;
    world.divide(["eu:0", "eu:1"], 8192).await.unwrap();
    world["eu:0"].region.pause("us", false).unwrap();
    pass_ms(200).await;
    assert!(world["us:0"].get(&moving).await.is_some());
    world["eu:1"].region.pause("us", false).unwrap();
    world.assert_all_have(&[(&staying, &long), (&moving, "1")]).await;
    assert!(world.network().traffic.values().sum::<usize>() < long.len());
}
