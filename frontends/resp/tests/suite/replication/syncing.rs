//! Full syncs, and when the log spares one.

use ferrokit_engine::{KeyspaceId, KvEngineExt, block_on};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use super::load::{Background, Dice, write};
use super::proxy::Proxy;
use super::{HYBRIDLOG, LSM, Node, expect_error};
use crate::support::{Directory, Value, sleep};

/// Adds about so many MiB to database 0.
pub(super) fn fill(node: &Node, mebibytes: usize) {
    let mut client = node.client();
    let value = "v".repeat(16 << 10);
    for number in 0..mebibytes * 64 {
        client.ask(&format!("SET filler{number} {value}"));
    }
}

#[test]
fn a_full_sync_under_writes_and_swaps_copies_between_any_engines() {
    let memory = "memory:";
    let pairs = [
        (HYBRIDLOG, LSM),
        (LSM, "logmap:/data"),
        (memory, "dash:/data"),
        ("dash:/data", HYBRIDLOG),
        ("mvcc+memory:", memory),
    ];
    for (seed, (from, to)) in pairs.into_iter().enumerate() {
        println!("from {from} to {to}");
        let primary = Node::on(from);
        let mut client = primary.client();
        for command in
            ["SELECT 1", "DEBUG POPULATE 3000", "SELECT 2", "DEBUG POPULATE 1000 other", "SELECT 0"]
        {
            client.ask(command);
        }
        write(&mut client, &Dice::new(seed as u64), 100);
        let writer = Background::writer(primary.port(), seed as u64);
        let mut replica = Node::on(to);
        replica.ask("SET stale 1");
        replica.follow(Some(primary.port()));
        replica.wait_until("the sync", || {
            client.ask("SWAPDB 1 3");
            replica.info("master_link_status") == "up"
        });
        writer.stop();
        replica.expect_same_as(&primary);
        assert_eq!(primary.syncs(), [1, 0]);
    }
}

#[test]
fn a_replica_with_a_small_budget_opens_a_checkpoint_with_large_pages() {
    let directories = [Directory::new(), Directory::new()];
    let paths = directories.each_ref().map(Directory::path);
    paths.iter().for_each(|path| std::fs::create_dir(path).unwrap());
    let [here, there] = paths.each_ref().map(String::as_str);
    let primary = Node::with(&format!("hybridlog:{here}/data"), &[("dir", here)]);
    write(&mut primary.client(), &Dice::new(8), 50);
    let address = format!("127.0.0.1 {}", primary.port());
    let parameters = [("dir", there), ("replicaof", &address), ("memory-budget", "64mb")];
    let replica = Node::with(&format!("hybridlog:{there}/data"), &parameters);
    replica.expect_same_as(&primary);
    assert_eq!(primary.syncs(), [1, 1]);
}

#[test]
fn a_replica_that_starts_without_a_store_gets_a_checkpoint_if_the_engines_are_the_same() {
    let other_pages = &HYBRIDLOG.replace("page=64KiB", "page=128KiB");
    for (from, to, syncs) in [
        (HYBRIDLOG, HYBRIDLOG, [1, 1]),
        (LSM, LSM, [1, 1]),
        (HYBRIDLOG, LSM, [1, 0]),
        (HYBRIDLOG, other_pages, [2, 0]),
    ] {
        println!("from {from} to {to}");
        // A simulated disk renames no directories.
        let directories = [Directory::new(), Directory::new()];
        let paths = directories.each_ref().map(Directory::path);
        paths.iter().for_each(|path| std::fs::create_dir(path).unwrap());
        let foreign = format!("{}/data/lost+found", paths[1]);
        std::fs::create_dir(format!("{}/data", paths[1])).unwrap();
        std::fs::create_dir(&foreign).unwrap();
        let [here, there] = paths.each_ref().map(String::as_str);
        let [from, to] = [(from, here), (to, there)]
            .map(|(engine, dir)| engine.replace("/data", &format!("{dir}/data")));
        let primary = Node::with(
            &from,
            &[("dir", here), ("repl-backlog-size", "1"), ("appendonly", "no"), ("save", "")],
        );
        write(&mut primary.client(), &Dice::new(8), 200);
        let mut client = primary.client();
        let mut replica = std::thread::scope(|scope| {
            let address = format!("127.0.0.1 {}", primary.port());
            let starting =
                scope.spawn(move || Node::with(&to, &[("dir", there), ("replicaof", &address)]));
            while !starting.is_finished() {
                client.ask("APPEND edited 0123456789");
            }
            starting.join().unwrap()
        });
        replica.expect_same_as(&primary);
        assert_eq!(primary.syncs(), syncs);
        client.ask("CONFIG SET repl-backlog-size 1mb");
        replica.stop();
        client.ask("APPEND edited !");
        replica.start();
        replica.expect_same_as(&primary);
        assert_eq!(primary.syncs(), [syncs[0], syncs[1] + 1]);
        assert!(std::fs::exists(foreign).unwrap());
        for dir in [here, there] {
            assert_eq!(std::fs::read_dir(dir).unwrap().count(), 1, "only the store is left");
        }
    }
}

#[test]
fn breaks_and_restarts_of_either_side_resume_from_the_log() {
    for engine in [HYBRIDLOG, LSM] {
        let mut primary = Node::on(engine);
        let link = Proxy::to(primary.port());
        let mut replica = Node::replica_of(link.port, engine);
        let dice = &Dice::new(5);
        let mut step = |change: &dyn Fn(&mut Node, &mut Node), syncs| {
            write(&mut primary.client(), dice, 30);
            replica.expect_same_as(&primary);
            link.lead_to(0);
            write(&mut primary.client(), dice, 20);
            change(&mut primary, &mut replica);
            replica.wait_for("master_link_status", "down");
            link.lead_to(primary.port());
            replica.expect_same_as(&primary);
            assert_eq!(primary.syncs(), syncs, "{engine}");
        };
        let restart = |node: &mut Node| {
            node.stop();
            node.start();
        };
        let crash = |node: &mut Node| {
            node.crash(CrashMode::DropUnsynced);
            node.start();
        };
        step(&|_, _| {}, [1, 1]);
        step(&|_, replica| restart(replica), [1, 2]);
        step(&|_, replica| crash(replica), [1, 3]);
        step(&|primary, _| restart(primary), [0, 1]);
        step(&|primary, _| crash(primary), [0, 1]);
    }
}

#[test]
fn a_replica_that_is_ahead_of_a_lost_tail_does_not_resume() {
    let mut primary = Node::with(HYBRIDLOG, &[("appendfsync", "no"), ("repl-startup-wait", "0")]);
    let link = Proxy::to(primary.port());
    let mut replica = Node::replica_of(link.port, HYBRIDLOG);
    primary.ask("SET k lost");
    replica.expect_same_as(&primary);
    link.lead_to(0);
    primary.crash(CrashMode::DropUnsynced);
    primary.start();
    assert_eq!(primary.ask("GET k"), Value::Null);
    // The same length, so the replica's offset lies between two batches again.
    primary.ask("SET j kept");
    link.lead_to(primary.port());
    replica.wait_for("master_link_error", "lacks writes");
    assert_eq!(replica.ask("GET k").text(), "lost");
    replica.follow(Some(link.port));
    primary.wait_for("sync_full", "1");
    replica.expect_same_as(&primary);
}

#[test]
fn what_wait_has_acknowledged_survives_a_power_failure_of_the_primary() {
    let mut primary = Node::with(HYBRIDLOG, &[("appendfsync", "everysec")]);
    let _replica = Node::replica_of(primary.port(), HYBRIDLOG);
    let mut client = primary.client();
    client.check("SET k kept", "+OK\r\n");
    client.check("WAIT 1 0", ":1\r\n");
    primary.crash(CrashMode::DropUnsynced);
    primary.start();
    assert_eq!(primary.ask("GET k").text(), "kept");
}

#[test]
fn unlogged_writes_after_the_backlog_has_ended_force_a_full_sync() {
    let primary =
        Node::with(HYBRIDLOG, &[("appendonly", "no"), ("save", ""), ("repl-backlog-ttl", "1")]);
    let link = Proxy::to(primary.port());
    let replica = Node::replica_of(link.port, HYBRIDLOG);
    primary.ask("SET logged 1");
    replica.expect_same_as(&primary);
    link.lead_to(0);
    primary.wait_for("repl_backlog_active", "0");
    primary.ask("SET unlogged 1");
    link.lead_to(primary.port());
    primary.wait_for("sync_full", "2");
    replica.expect_same_as(&primary);
}

#[test]
fn the_kept_log_has_a_cap_which_a_full_sync_does_not_need() {
    let engine = &format!("{HYBRIDLOG}&checkpoint=512KiB");
    let limits = [("repl-backlog-size", "256kb"), ("repl-log-limit", "2mb"), ("appendfsync", "no")];
    let primary = Node::with(engine, &limits);
    let link = Proxy::to(primary.port());
    let replica = Node::replica_of(link.port, HYBRIDLOG);
    link.stall(true);
    primary.wait_until("the replica is let go", || {
        fill(&primary, 1);
        primary.info("connected_slaves") == "0"
    });
    link.lead_to(0);
    link.stall(false);
    primary.wait_until("the log is let go", || {
        fill(&primary, 1);
        // The load must be slower than the job that shortens the log.
        sleep(250);
        primary.info("repl_backlog_histlen").parse::<u64>().unwrap() < 2 << 20
    });
    fill(&primary, 4);
    let writer = Background::writer(primary.port(), 9);
    link.lead_to(primary.port());
    primary.wait_for("sync_partial_err", "1");
    primary.wait_for("slave0", "state=online");
    writer.stop();
    replica.expect_same_as(&primary);
    assert_eq!(primary.syncs(), [2, 0]);
}

#[test]
fn a_replica_refuses_to_be_wiped_by_a_primary_that_has_restarted_empty() {
    let mut primary = Node::on(HYBRIDLOG);
    let link = Proxy::to(primary.port());
    let mut replica = Node::replica_of(link.port, HYBRIDLOG);
    primary.ask("SET precious 1");
    replica.expect_same_as(&primary);
    primary.stop();
    primary.machine = SimMachine::new(2);
    primary.start();
    primary.ask("MSET new 1 newer 2");
    link.lead_to(primary.port());
    replica.wait_for("master_link_error", "has lost its data");
    replica.stop();
    replica.start();
    replica.wait_for("master_link_error", "has lost its data");
    replica.client().check("EXISTS precious", ":1\r\n");
    replica.follow(Some(link.port));
    replica.expect_same_as(&primary);
}

#[test]
fn a_change_that_does_not_fit_is_reported_and_mended() {
    let primary = Node::on(HYBRIDLOG);
    let replica = Node::replica_of(primary.port(), HYBRIDLOG);
    primary.ask(&format!("SET k {}", "v".repeat(2000)));
    replica.expect_same_as(&primary);
    block_on(replica.server.as_ref().unwrap().engine().remove(KeyspaceId(0), b"k")).unwrap();
    primary.ask("APPEND k !");
    replica.wait_for("sync_divergences", "1");
    replica.wait_until("the key", || replica.ask("STRLEN k") == Value::Integer(2001));
}

/// The body of the fuzz target, on every truncation and a change of every byte.
#[test]
fn no_change_of_a_message_makes_a_replica_panic_or_allocate_by_its_numbers() {
    let message = include_bytes!("../../../../../fuzz/corpus/replication_stream/changes");
    let mut server = ferrokit_server::fuzzing::Commands::new().unwrap();
    server.follow(message).unwrap();
    assert_eq!(server.run(b"GET k\r\n"), b"$2\r\nve\r\n");
    for index in 0..message.len() {
        assert!(server.follow(&message[..index]).is_err());
        for change in [0x01, 0x80, 0xFF] {
            let mut changed = *message;
            changed[index] ^= change;
            let _either = server.follow(&changed);
        }
    }
}

#[test]
fn half_a_full_sync_is_never_served() {
    let primary = Node::with(HYBRIDLOG, &[("appendfsync", "no")]);
    fill(&primary, 6);
    let link = Proxy::to(primary.port());
    for is_promoted in [true, false] {
        let mut replica = Node::on(HYBRIDLOG);
        replica.machine.set_capacity_bytes(replica.machine.used_bytes() + (4 << 20));
        link.lead_to(primary.port());
        replica.follow(Some(link.port));
        replica.wait_for("master_link_error", "space");
        link.lead_to(0);
        expect_error(replica.ask("DBSIZE"), "LOADING");
        assert_eq!(replica.info("slave_priority"), "0");
        replica.machine.set_capacity_bytes(u64::MAX);
        if is_promoted {
            replica.follow(None);
        } else {
            replica.crash(CrashMode::KeepAll);
            replica.start();
        }
        replica.wait_until("no keys", || replica.ask("DBSIZE") == Value::Integer(0));
    }
}
