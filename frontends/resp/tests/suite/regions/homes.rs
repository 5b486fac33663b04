//! The commands on a prefix with a home run in that region.

use super::{add, await_exchange, pair, region};
use crate::federation::{configure, run};
use crate::support::{Value, info_field, until};

#[test]
fn a_lock_and_a_counter_are_exclusive_and_survive_their_home() {
    let ([home, _other], [mut eu, mut us]) = pair(&[]);
    let upstream = format!("eu=redis://127.0.0.1:{}", home.server.port());
    for client in [&mut eu, &mut us] {
        assert_eq!(configure(client, "federation-upstreams", &upstream), "OK");
        assert_eq!(configure(client, "region-homes", "jobs:=eu jobs:of-us:=eu"), "OK");
    }
    run(&mut eu, "REGION PAUSE us -> OK\nSET jobs:lock eu NX -> OK\nINCR jobs:id -> 1");
    run(
        &mut us,
        "SET jobs:lock us NX -> null
        EVAL return(redis.call('INCR',KEYS[1])) 1 jobs:id -> 2
        SET other 1 -> OK
        MGET other jobs:id -> CROSSSERVER...
        DBSIZE -> 1",
    );
    run(&mut eu, "REGION RESUME us -> OK");
    await_exchange(&mut eu, &mut us);
    run(&mut us, "KEYS jobs:i* -> [jobs:id]");
    drop(home);
    run(&mut us, "GET jobs:id -> UPSTREAM...");
    assert_eq!(configure(&mut us, "region-homes", "jobs:=us"), "OK");
    run(&mut us, "INCR jobs:id -> 3");
}

#[test]
fn a_home_on_an_empty_store_serves_other_regions_only_once_it_has_their_data() {
    let home = region("eu", &[("region-homes", "jobs:=eu")]);
    let other = region("us", &[]);
    let [mut eu, mut us] = [home.client(), other.client()];
    let pairs = Vec::from_iter((0..5000).map(|number| format!("key:{number} v")));
    run(&mut us, &format!("MSET {} jobs:id 7 -> OK", pairs.join(" ")));
    let upstream = format!("eu=redis://127.0.0.1:{}", home.server.port());
    assert_eq!(configure(&mut us, "federation-upstreams", &upstream), "OK");
    assert_eq!(configure(&mut us, "region-homes", "jobs:=eu"), "OK");
    until("the home is open", || info_field(&mut eu, "region_state") == "live");
    run(&mut eu, "GET jobs:id -> null");
    run(&mut us, "INCR jobs:id -> TRYAGAIN...");
    run(&mut us, "MULTI -> OK\nINCR jobs:id -> QUEUED\nEXEC -> TRYAGAIN...");
    run(&mut eu, "CLIENT SETNAME ferrokit-hop-1 -> OK");
    run(&mut eu, "EVAL return(redis.call('INCR','jobs:id')) 0 -> TRYAGAIN...");
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(add(&mut eu, other.server.port(), "").text(), "OK"));
        until("the home serves", || match us.ask("GET jobs:id") {
            Value::Error(text) if text.starts_with("TRYAGAIN") => false,
            id => {
                assert_eq!(id, Value::Text("7".into()));
                true
            }
        });
    });
    await_exchange(&mut eu, &mut us);
    run(&mut eu, "REGION REMOVE us -> OK\nINCR jobs:id -> 8");
}

#[test]
fn a_home_needs_an_upstream_and_a_shared_prefix() {
    let (_servers, [_, mut us]) = pair(&[("region-prefixes", "s:")]);
    for (homes, why) in [
        ("s:=eu", "lacks the home 'eu'"),
        ("other:=us", "does not share"),
        ("s:*=us", "without a final *"),
        ("s:", "PREFIX=REGION"),
    ] {
        let reply = configure(&mut us, "region-homes", homes);
        assert!(reply.contains(why), "{reply}");
    }
}

#[test]
fn both_regions_report_homes_that_differ() {
    let (servers, [mut eu, mut us]) = pair(&[]);
    let await_dispute = |client: &mut _, expected| {
        until("the homes are compared", || info_field(client, "region_homes_disputed") == expected);
    };
    assert_eq!(configure(&mut eu, "region-homes", "jobs:=eu"), "OK");
    [&mut eu, &mut us].into_iter().for_each(|client| await_dispute(client, "1"));
    let told = "region-homes differs: the home of jobs:* is none here and eu in eu";
    assert_eq!(info_field(&mut us, "region_last_error"), told);
    assert!(format!("{:?}", us.ask("REGION LIST")).contains(told));

    let upstream = format!("eu=redis://127.0.0.1:{}", servers[0].server.port());
    assert_eq!(configure(&mut us, "federation-upstreams", &upstream), "OK");
    assert_eq!(configure(&mut us, "region-homes", "jobs:=eu"), "OK");
    [&mut eu, &mut us].into_iter().for_each(|client| await_dispute(client, "0"));

    assert_eq!(configure(&mut eu, "region-homes", ""), "OK");
    await_dispute(&mut us, "1");
}
