//! REGION WAIT confirms only writes that travel.

use super::{add, await_exchange, pair, region};
use crate::federation::run;
use crate::support::{TestServer, info_field, request};

#[test]
fn a_local_write_is_not_confirmed() {
    let (_servers, [mut eu, _]) = pair(&[("region-prefixes", "s:")]);
    run(
        &mut eu,
        "SET local 1 -> OK
        REGION WAIT 1 0 -> ERR the last writes of this client are not shared...
        REGION WAIT 1 0 -> 1
        SET s:1 1 -> OK
        SET local 2 -> OK
        REGION WAIT 1 0 -> 1
        REGION WAIT 1 0 -> 1
        EVAL redis.call('SET','local',3) 0 -> null
        REGION WAIT 1 0 -> ERR the last writes...
        FLUSHDB -> OK
        REGION WAIT 1 0 -> 1",
    );
}

#[test]
fn a_shared_write_is_confirmed_behind_a_local_one_of_its_batch() {
    let (_servers, [mut eu, _]) = pair(&[("region-prefixes", "s:")]);
    for form in ["SET {} 1", "SET {} 1 EX 99", "SETEX {} 99 1", "MSET {} 1"] {
        let requests = ["local", "s:1", "local"].map(|key| {
            let line = form.replace("{}", key);
            request(&Vec::from_iter(line.split(' ')))
        });
        eu.send(&requests.concat());
        eu.expect(b"+OK\r\n+OK\r\n+OK\r\n");
        run(&mut eu, "REGION WAIT 1 0 -> 1");
    }
    assert_ne!(info_field(&mut eu, "batched_writes"), "0");
}

#[test]
fn a_region_confirms_no_key_that_it_does_not_share() {
    let servers =
        [region("hub", &[]), region("shop", &[("region-prefixes", "s:")]), region("spare", &[])];
    let [mut hub, mut shop, _] = servers.each_ref().map(TestServer::client);
    assert_eq!(add(&mut hub, servers[1].server.port(), "").text(), "OK");
    await_exchange(&mut hub, &mut shop);
    assert_eq!(add(&mut hub, servers[2].server.port(), "").text(), "OK");
    run(
        &mut hub,
        "SET s:1 1 -> OK
        REGION WAIT 2 0 -> 2
        REGION PAUSE spare -> OK
        SET secret 1 -> OK
        REGION WAIT 1 500 -> 0
        REGION WAIT 2 0 -> ERR only 1 of the other regions share...
        REGION RESUME spare -> OK
        REGION WAIT 1 0 -> 1",
    );
}
