//! Changes of roles, and chains.

use ferrokit_storage::sim::CrashMode;

use super::load::{Background, Dice, write};
use super::proxy::Proxy;
use super::{HYBRIDLOG, LSM, Node, expect_error};
use crate::long_commands::start;
use crate::support::{Value, request};

#[test]
fn a_failover_ends_a_long_write() {
    let primary = Node::on(HYBRIDLOG);
    let replica = Node::replica_of(primary.port(), HYBRIDLOG);
    let [mut client, mut operator] = [(); 2].map(|()| primary.client());
    operator.ask("CONFIG SET busy-reply-threshold 0");
    start(
        &mut client,
        &mut operator,
        &["EVAL", "redis.call('set', 'k', 1) while true do end", "0"],
    );
    primary.wait_until("the replica", || operator.ask("FAILOVER") == Value::Text("OK".into()));
    expect_error(client.read_value(), "TRYAGAIN");
    replica.wait_for("role", "master");
    assert_eq!(replica.ask("EXISTS k"), Value::Integer(0));
}

#[test]
fn failover_exchanges_the_roles_without_a_loss_or_a_full_sync() {
    let first = Node::on(HYBRIDLOG);
    let second = Node::replica_of(first.port(), LSM);
    let third = Node::replica_of(second.port(), HYBRIDLOG);
    for (seed, [primary, replica]) in [[&first, &second], [&second, &first]].into_iter().enumerate()
    {
        let mut waiter = primary.client();
        waiter.send(&request(&["BLPOP", "nothing", "0"]));
        primary.wait_for("blocked_clients", "1");
        let writer = Background::writer(primary.port(), seed as u64);
        let mut client = primary.client();
        let mut last = client.ask("INCR counter");
        let target = format!("127.0.0.1 {}", replica.port());
        primary.wait_until("the replica", || {
            client.ask(&format!("FAILOVER TO {target}")) == Value::Text("OK".into())
        });
        while let reply @ Value::Integer(_) = client.ask("INCR counter") {
            last = reply;
        }
        expect_error(client.ask("INCR counter"), "READONLY");
        expect_error(waiter.read_value(), "UNBLOCKED");
        writer.stop();
        assert_eq!(replica.ask("INCRBY counter 0"), last);
        write(&mut replica.client(), &Dice::new(7), 50);
        primary.expect_same_as(replica);
        third.expect_same_as(replica);
    }
    assert_eq!([first.syncs()[0], second.syncs()[0]], [1, 1]);
}

#[test]
fn a_failover_that_cannot_end_gives_the_writes_back() {
    let primary = Node::on(HYBRIDLOG);
    expect_error(primary.ask("FAILOVER"), "ERR FAILOVER requires connected replicas");
    let link = Proxy::to(primary.port());
    let _replica = Node::replica_of(link.port, HYBRIDLOG);
    link.stall(true);
    let mut writer = primary.client();
    writer.check("SET k 1", "+OK\r\n");
    writer.check("FAILOVER TIMEOUT 50", "+OK\r\n");
    writer.check("INCR k", ":2\r\n");
    writer.check("FAILOVER", "+OK\r\n");
    writer.send(&request(&["INCR", "k"]));
    primary.ask("CLIENT UNPAUSE");
    assert_eq!(primary.info("master_failover_state"), "waiting-for-sync");
    assert_eq!(primary.ask("GET k").text(), "2");
    primary.ask("FAILOVER ABORT");
    writer.expect(b":3\r\n");
}

#[test]
fn after_a_promotion_a_lagging_replica_and_the_old_primary_resume() {
    let mut old = Node::on(HYBRIDLOG);
    let link = Proxy::to(old.port());
    let mut lagging = Node::replica_of(link.port, HYBRIDLOG);
    let mut promoted = Node::replica_of(old.port(), HYBRIDLOG);
    let mut client = old.client();
    let long = "v".repeat(1000);
    for round in 0..20 {
        client.ask(&format!("APPEND edited {long}"));
        if round == 10 {
            client.check("WAIT 2 0", ":2\r\n");
            link.lead_to(0);
        }
    }
    promoted.expect_same_as(&old);
    old.crash(CrashMode::ProcessKill);
    promoted.follow(None);
    write(&mut promoted.client(), &Dice::new(4), 50);
    lagging.follow(Some(promoted.port()));
    lagging.expect_same_as(&promoted);
    old.start();
    old.follow(Some(promoted.port()));
    old.expect_same_as(&promoted);
    assert_eq!(promoted.syncs(), [0, 2]);
}

#[test]
fn an_old_primary_with_writes_of_its_own_gets_a_full_sync() {
    let mut old = Node::on(HYBRIDLOG);
    let mut promoted = Node::replica_of(old.port(), HYBRIDLOG);
    let below = Node::replica_of(old.port(), LSM);
    promoted.expect_same_as(&old);
    promoted.follow(None);
    promoted.ask("SET theirs 1");
    old.ask("SET ours 1");
    old.follow(Some(promoted.port()));
    old.expect_same_as(&promoted);
    below.wait_until("its sync", || below.ask("EXISTS theirs") == Value::Integer(1));
    below.expect_same_as(&promoted);
    assert_eq!(promoted.syncs(), [1, 0]);
}

#[test]
fn a_promoted_replica_expires_and_reclaims_what_it_has_got() {
    let primary = Node::on(HYBRIDLOG);
    let mut replica = Node::replica_of(primary.port(), HYBRIDLOG);
    let mut client = primary.client();
    for field in 0..300 {
        client.ask(&format!("HSET big {field} {}", "v".repeat(100)));
    }
    client.ask("PEXPIRE big 200000");
    client.check("WAIT 1 0", ":1\r\n");
    replica.follow(None);
    replica.clock.skip(200_000);
    let engine = replica.server.as_ref().unwrap().engine();
    let pages = || engine.keyspace_len(ferrokit_redis::keyspaces::PAGES).wait().unwrap().entries;
    replica.wait_until("the pages go", || pages() == 0);
}

#[test]
fn a_replica_moves_up_its_chain_without_a_full_sync() {
    let first = Node::on(HYBRIDLOG);
    let second = Node::replica_of(first.port(), LSM);
    let mut third = Node::replica_of(first.port(), HYBRIDLOG);
    first.wait_until("the failover", || {
        first.ask(&format!("FAILOVER TO 127.0.0.1 {}", second.port())) == Value::Text("OK".into())
    });
    first.wait_for("master_link_status", "up");
    second.ask(&format!("SET edited {}", "v".repeat(1000)));
    third.expect_same_as(&second);
    let mut client = second.client();
    for round in 0..400 {
        client.ask(&format!("APPEND edited {round}"));
        if round == 200 {
            third.follow(Some(second.port()));
        }
    }
    second.wait_for("connected_slaves", "2");
    third.expect_same_as(&second);
    assert_eq!(second.syncs(), [0, 2]);
}
