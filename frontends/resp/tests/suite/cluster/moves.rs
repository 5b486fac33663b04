//! Slots move while clients use them.

use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_conformance::Rng;
use ferrokit_testing::{effort, seed};

use super::*;
use crate::long_commands::start;
use crate::support::TestServer;

const FILLERS: &[&str] = &[
    "for i=1,3000 do redis.call('hset','{b}hash','field'..i,string.rep('v',i%90)) end",
    "for i=1,3000 do redis.call('rpush','{b}list',string.rep('e',60)..i) end",
    "for i=1,3000 do redis.call('zadd','{b}zset',i,'member'..i) end",
    "for i=1,3000 do redis.call('sadd','{b}set','member'..i) end",
    "for i=1,1000 do redis.call('xadd','{b}stream',i..'-1','field',string.rep('s',50)) end",
    "for i=1,1000 do redis.call('set','{b}'..i,i,'pxat',9999999999999) end",
    "redis.call('setrange','{b}long',6000000,'end') redis.call('set','{b}empty','')",
    "redis.call('hpexpireat','{b}hash',9999999999999,'fields',1,'field7')",
];

pub(super) fn fill(client: &mut Client) {
    for script in FILLERS {
        client.send(&crate::support::request(&["EVAL", script, "1", LOW.0]));
        assert_eq!(client.read_value(), Value::Null, "{script}");
    }
}

/// Changes pages without their head, and makes, renames and removes collections.
fn random_write(rng: &mut Rng) -> String {
    let number = rng.below(4000);
    match rng.below(12) {
        0 => format!("HSET {{b}}hash field{number} changed"),
        1 => format!("HDEL {{b}}hash field{number}"),
        2 => format!("RPUSH {{b}}list {number}"),
        3 => "LPOP {b}list 3".to_owned(),
        4 => format!("ZINCRBY {{b}}zset 2 member{number}"),
        5 => format!("SETRANGE {{b}}long {} x", number * 1000),
        6 => format!("INCR {{b}}{number}"),
        7 => format!("DEL {{b}}{number}"),
        8 => format!("SREM {{b}}set member{number}"),
        9 if number < 200 => "COPY {b}set {b}copy REPLACE".to_owned(),
        10 if number < 200 => {
            format!("ZREMRANGEBYSCORE {{b}}zset {} {}", number * 15, number * 15 + 20)
        }
        _ => format!("SADD {{b}}copy new{number}"),
    }
}

#[test]
fn a_move_ends_a_long_write() {
    let [low, high] = cluster(STEADY);
    low.order("CONFIG SET busy-reply-threshold 0");
    let mut client = low.client();
    let script = "redis.call('set', KEYS[1], 1) while true do end";
    start(&mut client, &mut low.client(), &["EVAL", script, "1", LOW.0]);
    low.give("3000 3999", &high);
    assert_error(client.read_value(), "TRYAGAIN");
    assert_eq!(high.ask("EXISTS {b}"), Value::Integer(0));
}

#[test]
fn a_slot_moves_back_and_forth_under_writes_without_an_error_or_a_loss() {
    let mut rng = Rng::new(seed());
    let [low, high, replica] = cluster(STEADY);
    let witness = TestServer::with("memory:", |config| {
        config.set("enable-debug-command", "yes").unwrap();
    });
    let mut expected = witness.client();
    fill(&mut expected);
    fill(&mut low.client());

    let rounds = effort(1, 2);
    let is_done = AtomicBool::new(false);
    let mut writer = Follower::of(&low);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                let write = random_write(&mut rng);
                assert_eq!(writer.ask(&write), expected.ask(&write), "{write}");
            }
        });
        let _stop = SetOnDrop(&is_done);
        for _ in 0..rounds {
            low.give("3000 3999", &high);
            // As the tools of Redis do it.
            high.order(&format!("CLUSTER SETSLOT 3300 MIGRATING {}", low.id()));
            assert_eq!(high.ask("CLUSTER GETKEYSINSLOT 3300 10").array(), []);
            assert_eq!(high.ask("KEYS *").array(), []);
        }
    });
    assert!(writer.redirections >= 2 * rounds - 1, "the writer saw {} moves", writer.redirections);

    until("the old copy is purged", || high.ask("DBSIZE") == Value::Integer(0));
    assert_eq!(low.ask("WAIT 1 0"), Value::Integer(1));
    let digest = expected.ask("DEBUG DIGEST");
    assert_eq!([&low, &replica].map(|it| it.ask("DEBUG DIGEST")), [digest.clone(), digest]);
    assert_eq!(
        low.ask("HPEXPIRETIME {b}hash FIELDS 1 field7"),
        expected.ask("HPEXPIRETIME {b}hash FIELDS 1 field7")
    );
    assert_eq!(low.ask("CLUSTER GETSLOTMIGRATIONS").array(), []);
}

#[test]
fn a_move_takes_its_own_keys_from_batches_of_several_slots() {
    let [low, high] = cluster(STEADY);
    fill(&mut low.client());
    let mut client = low.client();
    let mut accepted = 0;
    let mut round = 0;
    let mut write_both = || {
        round += 1;
        let keys = [format!("{{b}}new{round}"), format!("{{c}}{round}")];
        client.send(&keys.map(|key| crate::support::request(&["SET", &key, "1"])).concat());
        accepted += i64::from(client.read_value() == ok());
        assert_eq!(client.read_value(), ok());
    };
    write_both();
    std::thread::scope(|scope| {
        let moving = scope.spawn(|| low.give("3000 3999", &high));
        while !moving.is_finished() {
            write_both();
        }
    });
    assert_ne!(crate::support::info_field(&mut client, "batched_writes"), "0");
    assert_eq!(high.ask("KEYS {b}new*").array().len() as i64, accepted);
    until("the old copy is purged", || low.ask("DBSIZE") == Value::Integer(round));
    assert_eq!(high.ask("CLUSTER COUNTKEYSINSLOT 7365"), Value::Integer(0));
}

pub(super) struct SetOnDrop<'f>(pub(super) &'f AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn clients_that_wait_watch_or_listen_learn_of_a_move() {
    let [low, high] = cluster(STEADY);
    let [mut popper, mut watcher, mut listener] = [(); 3].map(|()| low.client());
    popper.send(b"BLPOP {b}queue 0\r\n");
    until("it waits", || crate::support::info_field(&mut watcher, "blocked_clients") == "1");
    watcher.ask("WATCH {b}absent");
    listener.ask("SSUBSCRIBE {b}");

    low.give("3300 3300", &high);
    assert_eq!(popper.read_value(), high.moved(LOW.1));
    assert_eq!(
        listener.read_value().array(),
        [text("sunsubscribe"), text("{b}"), Value::Integer(0)]
    );
    assert_eq!(listener.ask("GET c"), Value::Null);
    watcher.ask("MULTI");
    watcher.ask("SET c 1");
    assert_eq!(watcher.ask("EXEC"), Value::Null);
}

#[test]
fn a_move_that_the_target_cannot_take_leaves_the_slot_whole_and_goes_on_after_a_crash() {
    let [mut low, mut high, _voter] = cluster(&["--cluster-node-timeout", "30000"]);
    fill(&mut low.client());
    let digest = low.ask("DEBUG DIGEST");
    high.order("CONFIG SET maxmemory 200kb");
    low.order(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}", high.id()));
    until("it has failed", || {
        format!("{:?}", low.ask("CLUSTER GETSLOTMIGRATIONS")).contains("maxmemory")
    });
    assert_eq!(high.ask("GET {b}1"), low.moved(LOW.1));
    assert_eq!(high.ask("KEYS *").array(), []);
    // The part that has arrived must not bring it back.
    low.ask("RENAME {b}hash {b}renamed");

    low.restart();
    until("it serves", || low.ask("GET {b}1") == text("1"));
    high.restart();
    low.await_info("cluster_slot_moves", "0");
    assert_eq!(Follower::of(&high).ask("RENAMENX {b}renamed {b}hash"), Value::Integer(1));
    assert_eq!(high.ask("DEBUG DIGEST"), digest);
    until("the old copy is purged", || low.ask("DBSIZE") == Value::Integer(0));
}
