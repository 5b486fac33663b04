//! REGION WAIT confirms only writes that travel.

use super::{add, await_exchange, pair, region};
use crate::federation::run;
use crate::support::TestServer;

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
