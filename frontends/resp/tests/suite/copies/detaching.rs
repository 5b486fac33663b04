//! A backup, a clone or a former replica does not act as its original: docs/copies.md.

use std::collections::BTreeMap;

use super::{messages, mirror, mirrored, with_sink};
use crate::federation::run;
use crate::pipelines::receiver::Receiver;
use crate::pipelines::{add, await_error, await_property, expect_error, order};
use crate::regions::{self, await_exchange};
use crate::site::Site;
use crate::support::{Value, command, sleep, until};

#[test]
fn a_backup_feeds_no_sink_until_it_is_attached_and_then_brings_it_back() {
    let receiver = Receiver::start();
    let mut original = Site::new(&with_sink(&receiver));
    mirror(&original);
    order(&mut original.client(), "SET k1 v");
    let checkpoint = original.save();
    run(&mut original.client(), "DEL k1 -> 1\nSET k2 v -> OK");
    until("the sink has all", || mirrored(&receiver) == ["k2"]);
    original.restart();
    assert!(!original.is_detached());
    original.process = None;

    let mut copy = Site::restored(&checkpoint, &with_sink(&receiver));
    order(&mut copy.client(), "SET k3 v");
    copy.restart();
    assert!(copy.is_detached());
    await_error(&mut copy.client(), "DETACHED");
    assert_eq!(mirrored(&receiver), ["k2"]);
    order(&mut copy.client(), "ATTACH");
    until("the sink has the copy's keys", || mirrored(&receiver) == ["k1", "k3"]);
    copy.restart();
    assert!(!copy.is_detached());
}

fn copy_files(from: &str, to: &str) {
    let mut copy = std::process::Command::new("cp");
    assert!(copy.args(["-a", &format!("{from}/."), to]).status().is_ok_and(|it| it.success()));
}

#[test]
fn a_backup_that_is_copied_over_its_store_is_detached() {
    let receiver = Receiver::start();
    let mut site = Site::new(&with_sink(&receiver));
    mirror(&site);
    site.process = None;
    let [data, backup] = ["data", "backup"].map(|it| format!("{}/{it}", site.directory.path()));
    copy_files(&data, &backup);
    site.restart();
    assert!(!site.is_detached());
    order(&mut site.client(), "SET k1 v");
    until("the sink has the key", || mirrored(&receiver) == ["k1"]);
    site.process = None;
    copy_files(&backup, &data);
    site.restart();
    assert!(site.is_detached());
}

#[test]
fn a_copy_is_detached_only_if_it_has_a_role_and_looks_for_that() {
    let receiver = Receiver::start();
    let original = Site::new(&with_sink(&receiver));
    assert!(!Site::restored(&original.save(), "").is_detached());
    mirror(&original);
    assert!(!Site::restored(&original.save(), "--detect-copies no").is_detached());

    let url = format!("hybridlog:{}", original.save());
    let of_file = Site::prepared("", |directory| {
        let file = format!("{directory}/dump.rdb");
        let exported = command(&["export", &file, "--engine", &url]).output().unwrap();
        assert!(exported.status.success(), "{exported:?}");
    });
    assert!(of_file.is_detached());
}

#[test]
fn the_feeds_of_tenants_start_over_in_a_copy() {
    let original = Site::new("");
    let login = "ACL SETUSER shop on >pw namespace:shop ~* +@all -> OK\nAUTH shop pw -> OK";
    let mut shop = original.client();
    run(
        &mut shop,
        &format!("TENANT CREATE shop -> OK\n{login}\nCDC.CREATE feed -> OK\nSET k v -> OK"),
    );
    let copy = Site::restored(&original.save(), "");
    let mut shop = copy.client();
    run(&mut shop, login);
    let op_of = |entry: &Value| entry.array()[1].array()[1].text().to_owned();
    until("it lists its keys", || {
        let ops = String::from_iter(shop.ask("XRANGE feed - +").array().iter().map(op_of));
        ops.replace('m', "") == "ctr"
    });
}

#[test]
fn two_copies_agree_on_the_ids_of_their_common_entries_only() {
    let receiver = Receiver::start();
    let original = Site::new(&with_sink(&receiver));
    order(&mut original.client(), "PIPELINE.CREATE p FROM in TO SINK hook PAUSED");
    add(&mut original.client(), "in", [1]);
    let copy = Site::restored(&original.save(), &with_sink(&receiver));
    let stranger = Site::new(&with_sink(&receiver));
    order(&mut stranger.client(), "PIPELINE.CREATE p FROM in TO SINK hook PAUSED");
    add(&mut stranger.client(), "in", [1]);
    for site in [&original, &copy, &stranger] {
        let client = &mut site.client();
        add(client, "in", [2]);
        run(client, "ATTACH -> OK\nPIPELINE.RESUME p -> OK");
        await_property(client, "delivered", "2");
        order(client, "PIPELINE.REWIND p 0");
        await_property(client, "delivered", "4");
    }
    let by_id = BTreeMap::from_iter(messages(&receiver));
    let count = |number: &str| by_id.values().filter(|fields| fields["n"] == number).count();
    assert_eq!([count("1"), count("2")], [2, 3]);
}

#[test]
fn a_replica_that_leaves_a_living_primary_is_detached_until_that_follows_it() {
    let receiver = Receiver::start();
    let options = format!("--replica-announce-ip localhost {}", with_sink(&receiver));
    let [first, second] = [(); 2].map(|()| Site::new(&options));
    mirror(&first);
    second.follow(&first);
    second.promote();
    assert!(second.is_detached());
    order(&mut first.client(), "SET k1 v");
    order(&mut second.client(), "SET k2 v");
    await_error(&mut second.client(), "DETACHED");
    until("the sink has the primary's key", || mirrored(&receiver) == ["k1"]);
    first.follow(&second);
    until("the sink has the new primary's key", || mirrored(&receiver) == ["k2"]);
}

#[test]
fn a_failover_neither_begins_a_detachment_nor_ends_one() {
    let receiver = Receiver::start();
    let original = Site::new(&with_sink(&receiver));
    mirror(&original);
    let copy = Site::restored(&original.save(), &with_sink(&receiver));
    for (mut primary, is_detached) in [(original, false), (copy, true)] {
        let replica = Site::new(&with_sink(&receiver));
        replica.follow(&primary);
        primary.process = None;
        replica.promote();
        assert_eq!(replica.is_detached(), is_detached);
    }
}

#[test]
fn a_replica_that_starts_without_its_primary_is_detached() {
    let receiver = Receiver::start();
    let [primary, mut replica] = [(); 2].map(|()| Site::new(&with_sink(&receiver)));
    mirror(&primary);
    replica.follow(&primary);
    replica.restart();
    assert!(replica.is_detached());
}

#[test]
fn a_backup_of_a_region_reaches_no_other_until_it_is_attached() {
    let mut eu = Site::new("--region eu");
    let us = Site::new("--region us");
    assert_eq!(regions::add(&mut eu.client(), us.port(), "").text(), "OK");
    order(&mut eu.client(), "SET order 1");
    await_exchange(&mut eu.client(), &mut us.client());
    let home = format!("--federation-upstreams us=redis://127.0.0.1:{}", us.port());
    let copy = Site::restored(&eu.save(), &format!("--region eu --region-homes lock:=us {home}"));
    expect_error(copy.client().ask("DEL lock:a"), "DETACHED");
    eu.process = None;
    assert!(copy.is_detached());
    order(&mut copy.client(), "DEL order");
    until("it says why", || format!("{:?}", copy.client().ask("REGION LIST")).contains("DETACHED"));
    expect_error(regions::add(&mut us.client(), copy.port(), ""), "DETACHED");
    run(&mut us.client(), "GET order -> 1\nSET later 2 -> OK");
    expect_error(copy.client().ask("ATTACH"), "has changed the key 'order'");
    expect_error(copy.client().ask("ATTACH NOW"), "syntax");
    assert!(copy.is_detached());
    order(&mut copy.client(), "ATTACH FORCE");
    await_exchange(&mut copy.client(), &mut us.client());
    for site in [&copy, &us] {
        run(&mut site.client(), "MGET order later -> [null 2]");
    }
}

#[test]
fn any_change_of_a_copy_refuses_its_attachment_but_what_it_has_inherited_does_not() {
    let mut eu = Site::new("--region eu");
    let us = Site::new("--region us");
    assert_eq!(regions::add(&mut eu.client(), us.port(), "").text(), "OK");
    for write in ["MSET a 1 b 2", "DEL b", "HSET h f 1", "SADD s m", "ZADD z 1 m", "RPUSH l e"] {
        order(&mut eu.client(), write);
    }
    await_exchange(&mut eu.client(), &mut us.client());
    for write in ["HSET brief f 1 g 2", "HPEXPIRE brief 500 FIELDS 1 f", "SET short 1 PX 500"] {
        order(&mut eu.client(), write);
    }
    let backup = eu.save();
    eu.process = None;

    let mut small = Site::restored(&backup, "--region eu");
    order(&mut small.client(), "CONFIG SET maxmemory-policy allkeys-lru maxmemory 1");
    until("it has evicted", || small.client().ask("EXISTS a") == Value::Integer(0));
    small.restart();
    expect_error(small.client().ask("ATTACH"), "such as 'a'");
    let copy_of_copy = Site::restored(&small.save(), "--region eu");
    expect_error(copy_of_copy.client().ask("ATTACH"), "such as 'a'");

    let emptied = Site::restored(&backup, "--region eu");
    for removal in ["HDEL h f", "SREM s m", "ZREM z m", "LPOP l"] {
        order(&mut emptied.client(), removal);
    }
    expect_error(emptied.client().ask("ATTACH"), "has changed 4 keys");

    let untouched = Site::restored(&backup, "--region eu");
    until("all has expired", || untouched.client().ask("EXISTS short") == Value::Integer(0));
    run(&mut untouched.client(), "HGET brief f -> null");
    // The cycle of expiries has its turns.
    sleep(500);
    order(&mut untouched.client(), "ATTACH");
    await_exchange(&mut untouched.client(), &mut us.client());
    run(&mut us.client(), "GET a -> 1");
}

#[test]
fn a_sink_loses_what_only_a_former_primary_had_when_that_follows() {
    let receiver = Receiver::start();
    let [mut old, new] = [(); 2].map(|()| Site::new(&with_sink(&receiver)));
    mirror(&old);
    new.follow(&old);
    run(&mut old.client(), "SET k1 v -> OK\nWAIT 1 0 -> 1");
    order(&mut new.client(), "REPLICAOF 127.0.0.1 1");
    until("it is alone", || old.info("connected_slaves") == "0");
    order(&mut old.client(), "SET k2 v");
    until("the sink has both", || mirrored(&receiver) == ["k1", "k2"]);
    old.process = None;
    new.promote();
    order(&mut new.client(), "SET k3 v");
    until("the sink has a key too many", || mirrored(&receiver) == ["k1", "k2", "k3"]);
    old.restart();
    old.follow(&new);
    until("the sink has the new primary's keys", || mirrored(&receiver) == ["k1", "k3"]);
}

#[test]
fn a_former_primary_whose_last_writes_no_sink_has_seen_lets_the_feeds_go_on() {
    let receiver = Receiver::start();
    let [mut old, new] = [(); 2].map(|()| Site::new(&with_sink(&receiver)));
    mirror(&old);
    new.follow(&old);
    order(&mut old.client(), "SET k1 v");
    until("the sink has the key", || mirrored(&receiver) == ["k1"]);
    await_property(&mut old.client(), "lag", "0");
    order(&mut old.client(), "WAIT 1 0");
    order(&mut new.client(), "REPLICAOF 127.0.0.1 1");
    order(&mut old.client(), "SET other v");
    old.process = None;
    new.promote();
    old.restart();
    old.follow(&new);
    // A primary looks at its replicas once a second.
    sleep(1500);
    order(&mut new.client(), "SET k2 v");
    until("the sink has both", || mirrored(&receiver) == ["k1", "k2"]);
    assert!(messages(&receiver).iter().all(|(_, fields)| fields["op"] != "t"));
}

#[test]
fn a_backup_of_a_home_serves_only_its_own_clients() {
    let home = "--region eu --region-homes lock:=eu";
    let eu = Site::new(home);
    let us = Site::new("--region us");
    assert_eq!(regions::add(&mut eu.client(), us.port(), "").text(), "OK");
    await_exchange(&mut eu.client(), &mut us.client());
    let copy = Site::restored(&eu.save(), home);
    order(&mut eu.client(), "SET lock:a alice NX");
    let upstream = format!("federation-upstreams eu=redis://127.0.0.1:{}", copy.port());
    order(&mut us.client(), &format!("CONFIG SET {upstream} region-homes lock:=eu"));
    run(&mut us.client(), "SET lock:a bob NX -> DETACHED...\nGET lock:a -> DETACHED...");
    run(&mut copy.client(), "SET lock:a test NX -> OK");
}

#[test]
fn a_copy_with_the_identity_of_its_original_is_detached_once_a_region_names_that() {
    let mut eu = Site::new("--region eu");
    let us = Site::new("--region us");
    assert_eq!(regions::add(&mut eu.client(), us.port(), "").text(), "OK");
    order(&mut eu.client(), "SET order 1");
    await_exchange(&mut eu.client(), &mut us.client());
    // After this start the directory tells nothing, like the snapshot of a volume.
    let mut copy = Site::restored(&eu.save(), "--region eu --detect-copies no");
    copy.options = "--region eu".to_owned();
    copy.restart();
    order(&mut copy.client(), "DEL order");
    until("it has found its rival", || copy.is_detached());

    eu.process = None;
    copy.restart();
    assert!(copy.is_detached());
    run(&mut us.client(), "GET order -> 1");
    expect_error(copy.client().ask("ATTACH"), "'order'");
    order(&mut copy.client(), "ATTACH FORCE");
    await_exchange(&mut copy.client(), &mut us.client());
    run(&mut us.client(), "GET order -> null");
}

#[test]
fn a_primary_that_returns_after_a_failover_is_detached_until_it_follows() {
    let [mut old, mut new] = [(); 2].map(|()| Site::new("--region eu"));
    let us = Site::new("--region us");
    assert_eq!(regions::add(&mut old.client(), us.port(), "").text(), "OK");
    new.follow(&old);
    await_exchange(&mut old.client(), &mut us.client());
    run(&mut old.client(), "SET order 1 -> OK\nWAIT 1 0 -> 1");
    old.process = None;
    new.promote();
    order(&mut new.client(), "SET order 2");
    await_exchange(&mut new.client(), &mut us.client());

    old.restart();
    until("it has found its rival", || old.is_detached());
    assert!(!new.is_detached());
    old.follow(&new);
    new.process = None;
    old.promote();
    assert!(!old.is_detached());
    await_exchange(&mut old.client(), &mut us.client());
    run(&mut old.client(), "GET order -> 2");
}
