//! Shared keys can be evicted and flushed.

use super::{await_exchange, pair};
use crate::federation::run;
use crate::support::{Client, Value, info_field, until};

/// Writes more than `maxmemory`, and returns whether a write was refused.
fn overfill(client: &mut Client) -> bool {
    run(client, "CONFIG SET maxmemory 2mb maxmemory-policy allkeys-lru -> OK");
    let value = "v".repeat(20_000);
    (0..300)
        .any(|number| matches!(client.ask(&format!("SET key:{number} {value}")), Value::Error(_)))
}

#[test]
fn an_eviction_reaches_the_other_region() {
    let (_servers, [mut eu, mut us]) = pair(&[]);
    assert!(!overfill(&mut eu));
    assert_ne!(info_field(&mut eu, "evicted_keys"), "0");
    until("both have the same keys", || eu.scan("") == us.scan(""));
    assert!(us.scan("").len() < 300);
}

#[test]
fn metadata_that_is_short_of_room_settles_early_also_beside_a_larger_region() {
    let (_servers, [mut eu, _us]) = pair(&[("region-settle-time", "3600000")]);
    let pairs = Vec::from_iter((0..700).map(|number| format!("key:{number} v")));
    run(&mut eu, &format!("MSET {} -> OK", pairs.join(" ")));
    let bytes = |client: &mut _| info_field(client, "region_shadow_bytes").parse::<u64>().unwrap();
    until("the metadata is measured", || bytes(&mut eu) > 700 * 40);
    run(&mut eu, "CONFIG SET maxmemory 1kb -> OK");
    until("it has settled", || bytes(&mut eu) < 700 * 10);
}

#[test]
fn shared_keys_stay_on_request_and_beside_local_ones() {
    for parameter in [("region-eviction", "no"), ("region-prefixes", "key:")] {
        let (_servers, [mut eu, _]) = pair(&[parameter]);
        assert!(overfill(&mut eu), "{parameter:?}");
        assert_eq!(info_field(&mut eu, "evicted_keys"), "0");
    }
}

#[test]
fn a_flush_removes_what_its_region_has_seen() {
    let (_servers, [mut eu, mut us]) = pair(&[("region-prefixes", "s:")]);
    let pairs = Vec::from_iter((0..700).map(|number| format!("s:{number} v")));
    run(&mut eu, &format!("MSET {} local v -> OK\nHSET s:hash f v -> 1", pairs.join(" ")));
    run(&mut eu, "SELECT 1 -> OK\nSET s:far v -> OK\nSELECT 0 -> OK\nCDC.CREATE s:feed -> OK");
    run(&mut us, "SET local v -> OK");
    await_exchange(&mut eu, &mut us);
    run(&mut eu, "REGION PAUSE us -> OK");
    run(&mut us, "SET s:7 concurrent -> OK");
    run(&mut eu, "MULTI -> OK\nFLUSHDB -> QUEUED\nEXEC -> [NOMERGE...");
    run(&mut eu, "FLUSHDB -> OK\nKEYS * -> [s:feed]\nREGION RESUME us -> OK");
    await_exchange(&mut eu, &mut us);
    assert_eq!(us.scan(""), ["local", "s:7"]);
    run(&mut us, "SELECT 1 -> OK\nGET s:far -> v\nFLUSHALL -> OK");
    await_exchange(&mut eu, &mut us);
    run(&mut eu, "KEYS * -> [s:feed]\nSELECT 1 -> OK\nKEYS * -> []");
}
