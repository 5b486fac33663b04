//! The metadata that grows while a region is away has a budget of its own.

use crate::long_commands::expect_error;
use crate::support::*;

const OK: &str = "+OK\r\n";

fn region(name: &str, engine: &str) -> TestServer {
    TestServer::with(engine, |config| {
        config.set("region", name).unwrap();
        config.set("region-prefixes", "shared:").unwrap();
        config.set("region-settle-time", "200").unwrap();
    })
}

/// Leaves 100 tombstones. Returns false if a write is refused.
fn churn(client: &mut Client, round: usize) -> bool {
    let keys = Vec::from_iter((0..100).map(|number| format!("shared:{round}:{number}")));
    let reply = client.ask(&format!("MSET {} v", keys.join(" v ")));
    client.ask(&format!("DEL {}", keys.join(" ")));
    !matches!(reply, Value::Error(_))
}

#[test]
fn tombstones_evict_no_key_and_refuse_only_what_adds_to_shared_keys() {
    for engine in ["hybridlog:", "lsm:{}"] {
        let servers = ["near", "far"].map(|name| region(name, engine));
        let [mut near, mut far] = servers.each_ref().map(TestServer::client);
        let link = format!("REGION ADD 127.0.0.1 {}", servers[0].server.port());
        until("they are linked", || !matches!(far.ask(&link), Value::Error(_)));
        until("both are live", || near.ask("REGION WAIT 1 100").integer() == 1);
        near.check("REGION PAUSE far", OK);
        near.check("CONFIG SET maxmemory 400kb maxmemory-policy allkeys-lru", OK);
        near.check("SET local 1", OK);
        near.check("HSET shared:hash a 1 b 2", ":2\r\n");
        near.check("RPUSH shared:list a b", ":2\r\n");
        let id = near.ask("XADD shared:jobs * f v");
        near.check("XGROUP CREATE shared:jobs workers 0", OK);
        let mut round = 0;
        until("it is full", || {
            round += 1;
            !churn(&mut near, round) && info_field(&mut near, "region_shadows_full") == "1"
        });
        near.send(&request(&["INCR", "shared:counter"]));
        expect_error(&mut near, "OOM the metadata of shared keys");
        let bytes = |name| info_field(&mut servers[0].client(), name).parse::<u64>().unwrap();
        until("it is no data", || 2 * bytes("used_memory") < bytes("region_shadow_bytes"));
        near.check("INCR local", ":2\r\n");
        assert_eq!(info_field(&mut near, "evicted_keys"), "0", "{engine}");
        near.check("HDEL shared:hash a", ":1\r\n");
        near.check("LPOP shared:list", "$1\r\na\r\n");
        near.check("DEL shared:list", ":1\r\n");
        assert_eq!(near.ask("XREADGROUP GROUP workers w STREAMS shared:jobs >").array().len(), 1);
        near.check(&format!("XACK shared:jobs workers {}", id.text()), ":1\r\n");
        near.check("REGION RESUME far", OK);
        until("it has settled", || info_field(&mut near, "region_shadows_full") == "0");
        near.check("INCR shared:counter", ":1\r\n");
    }
}
