//! REGION WAIT in a cluster confirms only the forwarded writes that travel.

use super::deployment::Deployment;
use crate::federation::run;
use crate::regions::{add, await_exchange};
use crate::site::Site;

#[test]
fn a_forwarded_write_is_confirmed_only_by_the_regions_that_share_it() {
    let hub = Deployment::cluster("--region hub --region-prefixes s:");
    let shop = Site::new("--region shop --region-prefixes s:shop");
    let spare = Site::new("--region spare --region-prefixes s:");
    assert_eq!(add(&mut shop.client(), hub.entry().port(), "").text(), "OK");
    hub.primaries.iter().for_each(|it| await_exchange(&mut it.client(), &mut shop.client()));
    assert_eq!(add(&mut spare.client(), hub.entry().port(), "").text(), "OK");
    // The second shard has the slot of {a}.
    run(
        &mut hub.client(),
        "CLUSTER KEYSLOT {a} -> 15495
        SET s:shop{a} 1 -> OK
        REGION WAIT 2 0 -> 2
        SET local{a} 1 -> OK
        REGION WAIT 1 0 -> ERR the last writes of this client are not shared...
        MULTI -> OK
        INCR local{a} -> QUEUED
        EXEC -> [2]
        REGION WAIT 1 0 -> ERR the last writes...
        EVAL return(redis.call('INCR',KEYS[1])) 1 local{a} -> 3
        REGION WAIT 1 0 -> ERR the last writes...
        REGION PAUSE spare -> OK
        SET s:secret{a} 1 -> OK
        REGION WAIT 1 1000 -> 0
        REGION WAIT 2 0 -> ERR only 1 of the other regions share...
        REGION WAIT 1 0 s:shop{a} -> ERR wrong number of arguments...",
    );
}
