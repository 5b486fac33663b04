//! Servers come and go.

use rustix::process::Signal;

use super::failover::{pause, signal};
use super::*;
use crate::support::refusal;

fn seed_of(member: &Member) -> String {
    member.address().replacen(' ', ":", 1).replace(' ', "@")
}

fn dbsize(member: &Member) -> i64 {
    member.ask("DBSIZE").integer()
}

#[test]
fn a_store_becomes_the_first_shard_and_the_cluster_grows_and_shrinks() {
    let mut first =
        Member::stopped(Directory::new(), &["--cluster-secret", "s", "--cluster-zone", "a"]);
    let plain = ChildServer::start(&["--dir", &first.directory.path()]);
    let mut client = plain.client();
    (0..300).for_each(|number| _ = client.ask(&format!("SET key{number} {number}")));
    plain.kill();
    first.restart();
    assert_eq!(first.ask("GET key7"), text("7"));

    let seed = seed_of(&first);
    let start = |zone| {
        Member::start(&["--cluster-seeds", &seed, "--cluster-secret", "s", "--cluster-zone", zone])
    };
    let mut members = [first, start("a"), start("b"), start("b")];
    await_whole(&members);
    members[1].order("CLUSTER REBALANCE REPLICAS 1");
    members[1].await_info("cluster_rebalancing", "0");
    await_whole(&members);
    assert_eq!(
        members.each_ref().map(|it| it.info("role")),
        ["master", "slave", "master", "slave"]
    );
    assert_eq!(members[3].info("master_port"), members[0].port().to_string());
    until("each key has two copies", || members.iter().map(dbsize).sum::<i64>() == 600);
    assert!((100..200).contains(&dbsize(&members[0])));

    let leaving = [members[0].id(), members[2].id()];
    assert_error(
        members[1].ask(&format!("CLUSTER FORGET {}", leaving[0])),
        "ERR That server has slots",
    );
    members[1].order(&format!("CLUSTER REBALANCE REPLICAS 1 WITHOUT {}", leaving.join(" ")));
    members[1].await_info("cluster_rebalancing", "0");
    for id in &leaving {
        members[1].order(&format!("CLUSTER FORGET {id}"));
        members[3].order(&format!("CLUSTER FORGET {id}"));
    }
    members[0].kill();
    members[2].order("CLUSTER RESET");
    assert_eq!((members[2].info("cluster_known_nodes"), dbsize(&members[2])), ("1".to_owned(), 0));
    members[2].kill();
    let mut client = Follower::of(&members[1]);
    (0..300).for_each(|number| {
        assert_eq!(client.ask(&format!("GET key{number}")), text(&number.to_string()))
    });

    members[0].restart();
    assert_eq!(members[0].info("cluster_slots_assigned"), "0", "a forgotten server begins alone");
}

#[test]
fn a_forgotten_server_redirects_its_clients_also_without_a_lease() {
    let members: [Member; 4] = cluster(&[]);
    let [low, high, leaving @ ..] = &members;
    let ids = leaving.each_ref().map(Member::id);
    low.order(&format!("CLUSTER FORGET {}", ids[0]));
    // This one misses the last map, and learns only that the others shut it out.
    pause(&leaving[1]);
    low.order(&format!("CLUSTER FORGET {}", ids[1]));
    signal(&leaving[1], Signal::CONT);

    for forgotten in leaving {
        forgotten.await_info("cluster_state", "fail");
        let mut client = forgotten.client();
        client.ask("READONLY");
        until("it redirects", || client.ask(&format!("GET {}", LOW.0)) == low.moved(LOW.1));
        assert_eq!(client.ask(&format!("SET {} 1", HIGH.0)), high.moved(HIGH.1));
    }
}

#[test]
fn all_servers_know_of_a_change_when_its_command_is_answered() {
    let members: [Member; 3] = cluster(STEADY);
    for _ in 0..3 {
        for (command, assigned) in [("DELSLOTS", "16383"), ("ADDSLOTS", "16384")] {
            members[0].order(&format!("CLUSTER {command} 7"));
            assert_eq!(
                members.each_ref().map(|it| it.info("cluster_slots_assigned")),
                [assigned; 3]
            );
        }
    }
}

#[test]
fn a_rebalancing_does_not_guess_the_number_of_replicas() {
    let members: [Member; 3] = cluster(STEADY);
    assert_error(members[0].ask("CLUSTER REBALANCE"), "ERR The shards have different numbers");
}

#[test]
fn servers_do_not_meet_without_the_secret_or_at_the_cost_of_keys() {
    let [one, other] = cluster(&[STEADY, &["--cluster-secret", "new", "old"]].concat());
    let stranger = Member::start(&["--cluster-secret", "guess"]);
    let refusal = stranger.ask(&format!("CLUSTER MEET {}", one.address()));
    assert!(format!("{refusal:?}").contains("token is missing or wrong"), "{refusal:?}");

    let full = Member::start(&[STEADY, &["--cluster-secret", "old", "new"]].concat());
    full.order("CLUSTER ADDSLOTSRANGE 0 16383");
    full.order("SET key 1");
    assert_error(
        other.ask(&format!("CLUSTER MEET {}", full.address())),
        "ERR The joining server has keys",
    );
    assert_eq!(full.ask("GET key"), text("1"));
    full.order("FLUSHALL");
    other.order(&format!("CLUSTER MEET {}", full.address()));
    await_whole(&[one, other, full]);
}

#[test]
fn a_start_that_would_expose_or_hide_data_is_refused() {
    let directory = Directory::new();
    std::fs::create_dir_all(directory.path()).unwrap();
    let options = ["--dir", &directory.path(), "--port", "0", "--cluster-enabled", "yes"];
    assert!(refusal(&[&options[..], &["--bind", "*"]].concat()).contains("give a secret"));

    let plain = ChildServer::start(&options[..2]);
    let mut client = plain.client();
    client.ask("SELECT 3");
    client.ask("SET key 1");
    plain.kill();
    assert!(refusal(&options).contains("database 3 has keys"));
}

#[test]
fn the_stored_state_of_a_member_opens() {
    open_member("cluster-member-1");
}

/// This server has restarted, so it also has the record of a term, the id of a run, and a fork.
#[test]
fn the_stored_state_of_a_member_with_terms_opens() {
    open_member("cluster-member-2");
}

/// The directory is that of a server that was alone with the slots 0 to 8191, and has the key `{b}`.
fn open_member(fixture: &str) {
    let options = ["--engine", "lsm:./data", "--cluster-require-full-coverage", "no"];
    let mut member = Member::stopped(Directory::new(), &options);
    let fixture = &format!("{}/tests/fixtures/{fixture}/.", env!("CARGO_MANIFEST_DIR"));
    assert!(
        std::process::Command::new("cp")
            .args(["-R", fixture, &member.directory.path()])
            .status()
            .unwrap()
            .success()
    );
    member.restart();
    assert_eq!(member.id(), std::fs::read_to_string(format!("{fixture}/id")).unwrap().trim());
    assert_eq!(member.ask("GET {b}"), text("kept"));
    assert_eq!(member.info("cluster_slots_assigned"), "8192");

    // The store alone remembers the slots too.
    member.kill();
    std::fs::remove_dir_all(format!("{}/nodes.conf.d", member.directory.path())).unwrap();
    member.restart();
    assert_eq!(member.info("cluster_slots_assigned"), "8192");
}

#[test]
fn a_replica_of_no_one_is_an_empty_primary_and_can_follow_again() {
    let members: [Member; 3] = cluster(STEADY);
    let [low, high, replica] = &members;
    low.order("SET {b} 1");
    high.order("MSET {a}1 1 {a}2 2");
    until("the replica has the key", || dbsize(replica) == 1);
    assert_error(replica.ask("CLUSTER REPLICATE NO TWO"), "ERR unknown subcommand or wrong");
    for member in [low, replica, replica] {
        member.order("CLUSTER REPLICATE NO ONE");
    }
    assert_eq!([low, replica].map(dbsize), [1, 0]);
    assert_eq!(
        replica.infos(["role", "cluster_known_nodes", "cluster_slots_stranded"]),
        ["master", "3", "0"]
    );
    assert_eq!(replica.ask("GET {b}"), low.moved(LOW.1));
    low.await_info("connected_slaves", "0");

    replica.order(&format!("CLUSTER REPLICATE {}", high.id()));
    await_whole(&members);
    assert_eq!(dbsize(replica), 2);
}

#[test]
fn only_the_removal_of_a_tenant_needs_a_primary_without_slots() {
    let [low, high] = cluster(&[]);
    let mut members = [low, high, Member::start(&[])];
    members[2].order(&format!("CLUSTER MEET {}", members[0].address()));
    await_whole(&members);
    let [low, _, witness] = &mut members;
    low.order("TENANT CREATE old MAXOPS 1000");
    assert_eq!(witness.ask("TENANT LIST").array(), [text("old")]);
    witness.kill();
    low.await_info("cluster_failed_nodes", "1");
    low.order("TENANT CREATE new");
    low.order("TENANT ALTER old MAXOPS 2345");
    assert_error(low.ask("TENANT DROP old"), "CLUSTERDOWN");
    let both = ["new", "old"].map(text);
    assert_eq!(low.ask("TENANT LIST").array(), both);

    witness.restart();
    await_whole(&members);
    let [low, _, witness] = &members;
    low.give("0 100", witness);
    assert_eq!(witness.ask("TENANT LIST").array(), both);
    assert!(witness.ask("TENANT INFO old").array().contains(&Value::Integer(2345)));
}
