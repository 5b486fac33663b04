//! Links that are slow, and that break often.

use std::time::Duration;

use ferrokit_regions::PeerState;

use super::world::{World, pass_ms};

/// 10 MB/s, so that little time has to be simulated.
const BYTE_TIME: Duration = Duration::from_nanos(100);

fn uncompressed() -> World {
    let mut world = World::new();
    world.tuning.compresses = false;
    world
}

/// No link lasts long enough for more than 1 MB.
async fn break_links_until_online(world: &World) {
    let us = &world["us:0"];
    for breaks in 0..40 {
        us.region.pause("eu", false).unwrap();
        world.until("linked", &|| us.peer("eu").state != PeerState::Down).await;
        pass_ms(100).await;
        if us.peer("eu").state == PeerState::Online && world["eu:0"].confirmed() == 1 {
            return assert!(breaks > 1, "the link was too quick");
        }
        us.region.pause("eu", true).unwrap();
        pass_ms(300).await;
    }
    panic!("each link begins anew");
}

#[tokio::test(start_paused = true)]
async fn a_copy_a_log_and_a_merge_go_on_where_their_link_broke() {
    let keys: Vec<String> = (0..100).map(|number| number.to_string()).collect();
    for way in ["copy", "log", "merge"] {
        let mut world = uncompressed();
        if way == "merge" {
            world.tuning.log_bytes_max = 1000;
        }
        let mut world = world.linked(&["eu:0", "us:0"]).await;
        let files = world["us:0"].backup();
        world["us:0"].region.pause("eu", way != "copy").unwrap();
        let value = "x".repeat(30_000);
        for key in &keys {
            world["eu:0"].set(key, &value).await;
        }
        if way == "copy" {
            world.settled().await;
        }
        pass_ms(200).await;
        world.network().byte_time = BYTE_TIME;
        world.restore("us:0", &files).await;
        break_links_until_online(&world).await;
        let strings: Vec<_> = keys.iter().map(|key| (key.as_str(), value.as_str())).collect();
        world.assert_all_have(&strings).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_on_the_link_is_no_skew() {
    let world = uncompressed().linked(&["eu:0", "us:0"]).await;
    world.network().byte_time = Duration::from_micros(10);
    world["eu:0"].set("k", &"x".repeat(100_000)).await;
    for _ in 0..16 {
        world["eu:0"].set("k", &"y".repeat(30_000)).await;
        pass_ms(250).await;
        assert!(world["us:0"].peer("eu").clock_skew_ms.abs() < 10);
        assert!(world["eu:0"].peer("us").clock_skew_ms.abs() < 10);
    }
    assert!(world["eu:0"].peer("us").lag_ms > 1000);
}
