//! Shards change their primaries.

use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

use super::*;

fn pid(member: &Member) -> Pid {
    Pid::from_child(&member.process.as_ref().unwrap().child)
}

pub(super) fn signal(member: &Member, signal: Signal) {
    kill_process(pid(member), signal).unwrap();
}

pub(super) fn pause(member: &Member) {
    signal(member, Signal::STOP);
    // The other threads run on until the one that takes the signal has got a core.
    let (_, status) = waitpid(Some(pid(member)), WaitOptions::UNTRACED).unwrap().unwrap();
    assert!(status.stopped());
}

#[test]
fn planned_failovers_lose_no_write_and_need_no_full_sync() {
    let mut members: [Member; 3] = cluster(STEADY);
    let mut writer = Follower::of(&members[0]);
    let mut count = 0;
    for successor in [2, 0] {
        members[successor].order("CLUSTER FAILOVER");
        let before = writer.redirections;
        while writer.redirections == before {
            count += 1;
            assert_eq!(writer.ask("INCR {b}"), Value::Integer(count));
        }
        await_whole(&members);
    }
    assert_eq!(crate::support::info_field(&mut members[2].client(), "sync_full"), "0");

    signal(&members[0], Signal::TERM);
    members[0].process.take().unwrap().expect_success();
    assert_eq!(members[2].ask("INCR {b}"), Value::Integer(count + 1));
    // That write needed only the long lease. A change of the map needs a leader.
    until("the others have a leader", || {
        members[1].ask("CLUSTER DELSLOTS 16383");
        members[2].info("cluster_slots_assigned") == "16383"
    });
}

#[test]
fn a_primary_that_stood_still_acknowledges_nothing_after_its_successor_has_begun() {
    let members: [Member; 3] = cluster(&[]);
    let [old, _, new] = &members;
    let mut client = old.client();
    client.ask("SET {b} waited");
    assert_eq!(client.ask("WAIT 1 0"), Value::Integer(1));

    // This one is admitted before the pause, and would be answered after it.
    let mut straggler = old.client();
    straggler.send(b"MULTI\r\nSET {b}late 1\r\nDEBUG SLEEP 3\r\nEXEC\r\n");
    until("it has written", || client.ask("INFO commandstats").text().contains("_set:calls=2,"));
    pause(old);
    client.send(b"SET {b} stale\r\n");
    until("the replica serves", || new.ask("GET {b}") == text("waited"));
    signal(old, Signal::CONT);

    // An error, or the end of the connection if the command has run before the clock was read.
    let mut first = *b"-";
    _ = std::io::Read::read(&mut client.0, &mut first);
    assert_eq!(&first, b"-");
    let mut replies = String::new();
    std::io::Read::read_to_string(&mut straggler.0, &mut replies).unwrap();
    assert!(!replies.contains("*2"), "{replies}");
    await_whole(&members);
    assert_eq!(old.ask("GET {b}"), new.moved(LOW.1));
    assert_eq!(old.ask("DEBUG DIGEST"), new.ask("DEBUG DIGEST"));
}

#[test]
fn wait_counts_no_replica_while_one_that_could_take_over_lacks_the_write() {
    let [mut primary, other, ahead, behind] = cluster(&[]);
    pause(&behind);
    let mut client = primary.client();
    client.ask("SET {b} 1");
    assert_eq!(client.ask("WAIT 1 300"), Value::Integer(0));
    // Now that one is no candidate any more.
    assert_eq!(client.ask("WAIT 1 0"), Value::Integer(1));

    let to_primary = primary.moved(LOW.1);
    primary.kill();
    signal(&behind, Signal::CONT);
    until("a replica has taken over", || other.ask("GET {b}") == ahead.moved(LOW.1));
    // Another server may hear of that first.
    let answer =
        ferrokit_testing::eventually(|| Some(ahead.ask("GET {b}")).filter(|it| *it != to_primary));
    assert_eq!(answer, text("1"));
}

#[test]
fn a_primary_that_restarts_empty_does_not_wipe_its_replica() {
    let mut members: [Member; 3] =
        cluster(&["--engine", "memory:", "--cluster-node-timeout", "600000"]);
    let mut client = members[0].client();
    client.ask("SET {b} 1");
    assert_eq!(client.ask("WAIT 1 0"), Value::Integer(1));
    members[0].restart();
    until("the replica serves", || members[2].ask("GET {b}") == text("1"));
    await_whole(&members);
    assert_eq!(members[0].ask("DBSIZE"), Value::Integer(1));
}

#[test]
fn a_primary_that_restarts_empty_waits_for_a_replica_that_is_no_candidate() {
    let [mut primary, other, voter, replica] =
        [(); 4].map(|()| Member::start(&["--engine", "memory:"]));
    primary.order("CLUSTER ADDSLOTSRANGE 0 16383");
    for member in [&other, &voter, &replica] {
        member.order(&format!("CLUSTER MEET {}", primary.address()));
    }
    replica.order(&format!("CLUSTER REPLICATE {}", primary.id()));
    replica.await_info("cluster_my_shard_ready", "1");
    let mut client = primary.client();
    client.ask("SET {b} 1");
    assert_eq!(client.ask("WAIT 1 0"), Value::Integer(1));

    // The password keeps the replica out until the restart.
    client.ask("CONFIG SET requirepass secret");
    client.ask("CLIENT KILL TYPE replica");
    let shards = || format!("{:?}", other.ask("CLUSTER SHARDS"));
    until("it is no candidate", || shards().contains("loading"));
    pause(&replica);
    until("it has failed", || shards().contains("fail"));
    primary.restart();
    until("the primary waits", || !primary.info("cluster_waiting").is_empty());
    signal(&replica, Signal::CONT);
    until("the replica serves", || replica.ask("GET {b}") == text("1"));
}

#[test]
fn a_replica_is_not_ready_while_it_cannot_follow() {
    let [primary, _other, mut replica] = cluster(&["--cluster-node-timeout", "60000"]);
    primary.order("CONFIG SET requirepass secret");
    replica.restart();
    replica.await_info("cluster_state", "ok");
    until("it is refused", || !replica.info("master_link_error").is_empty());
    assert_eq!(replica.info("cluster_my_shard_ready"), "0");
    replica.order("CONFIG SET masterauth secret");
    replica.await_info("cluster_my_shard_ready", "1");
}

#[test]
fn a_minority_stops_until_it_is_recovered() {
    let [mut low, mut high, survivor] = cluster(&[]);
    let mut client = low.client();
    client.ask("SET {b} 1");
    assert_eq!(client.ask("WAIT 1 0"), Value::Integer(1));
    assert_error(survivor.ask("CLUSTER RECOVER"), "ERR The cluster has a majority");
    low.kill();
    high.kill();
    until("it is down", || {
        survivor.ask("GET {b}") == Value::Error("CLUSTERDOWN The cluster is down".into())
    });

    assert_eq!(survivor.ask("CLUSTER RECOVER").array().len(), 2);
    survivor.order("CLUSTER REBALANCE");
    until("it serves", || survivor.ask("GET {b}") == text("1"));
    survivor.order("SET {a} 1");
}

#[test]
fn a_safe_shutdown_needs_a_successor() {
    let mut members: [Member; 3] = cluster(STEADY);
    assert_error(members[1].ask("SHUTDOWN SAFE"), "ERR Errors trying to SHUTDOWN");
    assert_error(members[0].ask("SHUTDOWN SAFE NOW"), "ERR Errors trying to SHUTDOWN");
    let mut client = members[0].client();
    client.send(b"SHUTDOWN SAFE NOW FAILOVER\r\n");
    client.expect_end();
    members[0].process.take().unwrap().expect_success();
    until("the replica serves", || members[2].ask("GET {b}") == Value::Null);
}
