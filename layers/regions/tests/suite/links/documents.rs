//! JSON documents that are copied to a new region.

use super::world::World;
use crate::json::object_of;

#[tokio::test(start_paused = true)]
async fn large_documents_of_two_regions_are_united() {
    let world = World::new().lone(&["eu:0", "us:0"]).await;
    let large = object_of(12, &object_of(12, &format!(r#""{}""#, "x".repeat(600))));
    for (address, server) in &world.servers {
        server.run(&format!(r#"JSON.SET k $ {{"{address}":{large},"o":{{"{address}":1}}}}"#)).await;
    }
    let eu = &world["eu:0"];
    eu.region.add("us:0").await.unwrap();
    world.settled().await;
    let united = format!(r#"{{"eu:0":{large},"us:0":{large},"o":{{"eu:0":1,"us:0":1}}}}"#);
    eu.run(&format!("JSON.SET united $ {united}")).await;
    for server in world.servers.values() {
        assert!(server.show("k").await == eu.show("united").await);
    }
}
