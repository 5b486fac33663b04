//! Operators' mistakes: older, cloned and empty directories, new addresses, orders that cost copies.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::process::Signal;

use super::failover::{pause, signal};
use super::*;

impl Member {
    /// A copy of the directory of a running server.
    fn snapshot(&self) -> Directory {
        let copy = Directory::new();
        pause(self);
        let mut command = std::process::Command::new("cp");
        command.args(["-RT", &self.directory.path(), &copy.path()]);
        assert!(command.status().unwrap().success());
        signal(self, Signal::CONT);
        copy
    }

    fn restart_on(&mut self, directory: Directory) {
        self.kill();
        self.directory = directory;
        self.restart();
    }

    /// Keeps the current state of the Raft group, and so the server's vote.
    fn restart_on_store_of(&mut self, directory: Directory) {
        self.kill();
        let state = |directory: &Directory| format!("{}/nodes.conf.d", directory.path());
        std::fs::remove_dir_all(state(&directory)).unwrap();
        std::fs::rename(state(&self.directory), state(&directory)).unwrap();
        self.directory = directory;
        self.restart();
    }

    /// Sets `{b}` here and on a replica.
    fn confirm(&self, value: &str) {
        let mut client = self.client();
        assert_eq!(client.ask(&format!("SET {{b}} {value}")), ok());
        assert!(client.ask("WAIT 1 0").integer() > 0);
    }

    #[track_caller]
    fn await_value(&self, value: &str) {
        until(&format!("{} serves {value}", self.port()), || self.ask("GET {b}") == text(value));
    }

    fn seed_with(&mut self, seed: &str) {
        self.options.extend(["--cluster-seeds".to_owned(), seed.to_owned()]);
    }
}

#[test]
fn an_older_primary_gives_way_a_current_one_stays_and_a_clone_becomes_a_replica() {
    let mut members = Vec::from(cluster::<3>(&["--cluster-node-timeout", "600000"]));
    members[0].confirm("old");
    let older = members[0].snapshot();
    members[0].confirm("new");
    members[0].restart_on(older);
    members[2].await_value("new");
    await_whole(&members);
    members[2].restart();
    members[2].await_value("new");
    await_whole(&members);

    let mut clone = Member::stopped(members[2].snapshot(), &[]);
    members[2].confirm("newest");
    clone.restart();
    members.push(clone);
    await_whole(&members);
    assert_ne!(members[3].id(), members[2].id());
    assert_eq!(members[3].info("master_port"), members[2].port().to_string());
    assert_eq!(members[3].ask("DEBUG DIGEST"), members[2].ask("DEBUG DIGEST"));
    members[2].await_value("newest");
}

#[test]
fn a_copy_has_no_vote_until_it_has_heard_all_voters() {
    let mut members: [Member; 3] = cluster(&[]);
    let [_, absent, copy] = &mut members;
    let older = copy.snapshot();
    absent.kill();
    copy.restart_on(older);
    copy.await_info("cluster_quarantined", "1");
    assert_eq!(copy.info("cluster_my_vote"), "0");
    absent.restart();
    copy.await_info("cluster_my_vote", "1");
}

#[test]
fn a_replica_that_returns_with_more_keeps_it_until_the_primary_is_told_to_prevail() {
    let mut members: [Member; 3] = cluster(&[]);
    let [primary, _, replica] = &mut members;
    primary.confirm("old");
    let older = primary.snapshot();
    primary.confirm("new");
    let digest = replica.ask("DEBUG DIGEST");
    replica.kill();
    primary.restart_on_store_of(older);
    primary.await_value("old");

    replica.restart();
    replica.await_info("cluster_diverged_replicas", "1");
    primary.await_info("cluster_diverged_replicas", "1");
    assert!(replica.info("cluster_waiting").contains("writes that its primary lacks"));
    assert_eq!(replica.ask("DEBUG DIGEST"), digest);
    primary.order("CLUSTER FAILOVER FORCE");
    await_whole(&members);
    assert_eq!(members[2].ask("DEBUG DIGEST"), members[0].ask("DEBUG DIGEST"));
    members[0].await_value("old");
}

#[test]
fn no_command_drops_the_last_copy_of_a_shard_in_passing() {
    let [mut primary, other, mut replica] =
        cluster(&["--engine", "memory:", "--cluster-replica-no-failover", "yes"]);
    assert_error(other.ask("CLUSTER REBALANCE REPLICAS 1"), "ERR 2 shards need 4 servers");
    assert_error(other.ask("CLUSTER REBALANCE SHARDS 4 REPLICAS 0"), "ERR 4 shards need 4");
    primary.confirm("kept");
    primary.restart();
    primary.await_info("cluster_stale_primaries", "1");
    replica.await_info("cluster_stale_primaries", "1");
    replica.await_info("cluster_failed_nodes", "1");
    assert_error(primary.ask("CLUSTER FAILOVER FORCE"), "ERR This server has no copy");
    assert_error(primary.ask("CLUSTER RESET"), "ERR That would end a shard");
    let replicate = format!("CLUSTER REPLICATE {}", other.id());
    for command in [&replicate, "CLUSTER REPLICATE NO ONE", "CLUSTER RESET"] {
        assert_error(replica.ask(command), "ERR This replica may have the last copy");
    }
    assert_eq!(replica.ask("DBSIZE"), Value::Integer(1));

    replica.kill();
    other.await_info("cluster_failed_nodes", "2");
    let forget = format!("CLUSTER FORGET {}", primary.id());
    assert_error(other.ask(&forget), "ERR That would end a shard");
    primary.order("CLUSTER FAILOVER TAKEOVER");
    until("the empty shard serves", || primary.ask("EXISTS {b}") == Value::Integer(0));
}

#[test]
fn servers_on_new_addresses_find_each_other_by_a_seed_or_by_meet() {
    let mut members: [Member; 3] = cluster(&[]);
    members[0].confirm("kept");
    members.iter_mut().for_each(Member::kill);
    let peer_port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    members[0].options.extend(["--cluster-port".to_owned(), peer_port.to_string()]);
    members[0].restart();
    let port = members[0].port();
    members[1].restart();
    members[1].order(&format!("CLUSTER MEET 127.0.0.1 {port} {peer_port}"));
    members[2].seed_with(&format!("127.0.0.1:{port}@{peer_port}"));
    members[2].restart();
    await_whole(&members);
    assert_eq!(Follower::of(&members[1]).ask("GET {b}"), text("kept"));
}

/// Plays a Redis that has the key `{b}` until it is emptied. Returns the command that follows it.
fn play_redis(is_emptied: Arc<AtomicBool>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        while let Ok((link, _)) = listener.accept() {
            // The replica may be killed at any time.
            _ = answer_replica(&link, is_emptied.load(Ordering::SeqCst));
        }
    });
    format!("REPLICAOF 127.0.0.1 {port}")
}

fn answer_replica(mut link: &TcpStream, is_emptied: bool) -> std::io::Result<()> {
    let (digit, keys) = if is_emptied { ("b", "") } else { ("a", "\0\x03{b}\x04kept") };
    let mut file = format!("REDIS0011{keys}").into_bytes();
    file.extend_from_slice(b"\xff\0\0\0\0\0\0\0\0");
    let mut requests = BufReader::new(link);
    for line in (&mut requests).lines() {
        match line?.as_str() {
            "PSYNC" => break,
            "PING" | "INFO" | "REPLCONF" => link.write_all(b"+OK\r\n")?,
            _ => {}
        }
    }
    write!(link, "+FULLRESYNC {} 0\r\n${}\r\n", digit.repeat(40), file.len())?;
    link.write_all(&file)?;
    std::io::copy(&mut requests, &mut std::io::sink()).map(drop)
}

#[test]
fn an_emptied_redis_replaces_the_keys_of_a_shard_only_by_command() {
    let [mut primary, _other, replica] = cluster(&["--cluster-node-timeout", "60000"]);
    let is_emptied = Arc::new(AtomicBool::new(false));
    let follow = play_redis(Arc::clone(&is_emptied));
    primary.order(&follow);
    until("the replica has the key", || replica.ask("DBSIZE") == Value::Integer(1));
    is_emptied.store(true, Ordering::SeqCst);
    primary.restart();

    let shard = [primary, replica];
    let objector = || shard.iter().find(|it| it.info("master_link_error").contains("its data"));
    let all_have = |keys| shard.iter().all(|it| it.ask("DBSIZE") == Value::Integer(keys));
    until("the shard objects", || objector().is_some());
    assert!(all_have(1));
    objector().unwrap().order(&follow);
    until("the shard is empty", || all_have(0));
}

#[test]
fn a_primary_that_follows_redis_has_a_copy_of_its_shard_after_a_restart() {
    let [mut primary, _other, mut replica] = cluster(&[]);
    primary.order(&play_redis(Arc::default()));
    primary.await_info("master_link_status", "up");
    replica.kill();
    primary.restart();
    until("it may prevail", || primary.ask("CLUSTER FAILOVER FORCE") == ok());
    until("it stops following", || primary.ask("REPLICAOF NO ONE") == ok());
    primary.await_value("kept");
}
