//! `maxmemory`: writes are refused there, or keys are evicted, by every policy.

mod support;

use std::sync::{Mutex, MutexGuard, PoisonError};

use ferrokit_conformance::effort;

use support::{ChildServer, Client, TestServer, Value, info_field, request};

/// Allocated memory is counted for the whole process. So these tests have a program of their own,
/// and run one at a time.
static ALONE: Mutex<()> = Mutex::new(());

fn alone() -> MutexGuard<'static, ()> {
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}

const OOM: &str = "OOM command not allowed when used memory > 'maxmemory'.";

fn used_bytes(client: &mut Client) -> u64 {
    let info = client.ask("INFO memory");
    let line = info.text().lines().find_map(|line| line.strip_prefix("used_memory:"));
    line.and_then(|bytes| bytes.trim().parse().ok()).unwrap_or(0)
}

/// Writes 200 bytes under keys in a row, until one is refused or there are `count`.
fn fill(client: &mut Client, prefix: &str, count: usize) -> Option<usize> {
    let value = "x".repeat(200);
    for first in (0..count).step_by(100) {
        let numbers = first..count.min(first + 100);
        let set = |number| format!("SET {prefix}{number} {value}\r\n");
        client.send(numbers.clone().map(set).collect::<String>().as_bytes());
        let replies: Vec<_> = numbers.map(|_| client.read_value()).collect();
        if let Some(index) = replies.iter().position(|reply| matches!(reply, Value::Error(_))) {
            assert_eq!(replies[index], Value::Error(OOM.to_owned()));
            return Some(first + index);
        }
    }
    None
}

#[test]
fn without_eviction_writes_are_refused_and_reads_and_deletions_are_not() {
    let _alone = alone();
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check("SET kept 1", "+OK\r\n");
    let limit = used_bytes(&mut client) + (effort(1, 4) << 20);
    client.check(&format!("CONFIG SET maxmemory {limit}"), "+OK\r\n");
    let refused = fill(&mut client, "k", 100_000);
    assert!(refused.is_some_and(|count| count > 1000), "{refused:?}");
    client.check("GET kept", "$1\r\n1\r\n");
    client.check("APPEND kept x", &format!("-{OOM}\r\n"));
    client.check_in_multi("MULTI", "+OK\r\n");
    client.check_in_multi("GET a", &format!("-{OOM}\r\n"));
    client.check("EXEC", "-EXECABORT Transaction discarded because of previous errors.\r\n");
    client.check("DEL kept", ":1\r\n");
    client.check("CONFIG SET maxmemory 0", "+OK\r\n");
    client.check("SET kept 2", "+OK\r\n");
}

#[test]
fn a_transaction_that_needs_memory_is_discarded_where_there_is_none() {
    let _alone = alone();
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let mut other = server.client();
    client.check("SET k 1", "+OK\r\n");
    client.check_in_multi("MULTI", "+OK\r\n");
    client.check_in_multi("SET x 1", "+QUEUED\r\n");
    other.check("CONFIG SET maxmemory 1", "+OK\r\n");
    let aborted = format!("-EXECABORT Transaction discarded because of: {OOM}\r\n");
    client.check("EXEC", &aborted);
    client.check("EXEC", "-ERR EXEC without MULTI\r\n");
    client.check("GET x", "$-1\r\n");
    // What only reads and deletes is run.
    other.check("CONFIG SET maxmemory 0", "+OK\r\n");
    client.check_in_multi("MULTI", "+OK\r\n");
    client.check_in_multi("GET x", "+QUEUED\r\n");
    client.check_in_multi("DEL k", "+QUEUED\r\n");
    other.check("CONFIG SET maxmemory 1", "+OK\r\n");
    client.check("EXEC", "*2\r\n$-1\r\n:1\r\n");
}

#[test]
fn evictions_are_notified_before_the_reply_of_the_command_that_caused_them() {
    let _alone = alone();
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.ask("HELLO 3");
    client.check("CLIENT TRACKING on", "+OK\r\n");
    let limit = used_bytes(&mut client) + (1 << 20);
    let set = format!("CONFIG SET maxmemory {limit} maxmemory-policy volatile-random");
    client.check(&set, "+OK\r\n");
    client.check("SETEX volatile 1000 x", "+OK\r\n");
    client.check("GET volatile", "$1\r\nx\r\n");
    client.send(b"SETBIT big 24000000 0\r\n");
    client.expect(b":0\r\n");
    let told = ">2\r\n$10\r\ninvalidate\r\n*1\r\n$8\r\nvolatile\r\n";
    client.check("GETBIT big 0", &format!("{told}:0\r\n"));
}

#[test]
fn every_policy_keeps_the_data_within_its_limit() {
    let _alone = alone();
    for policy in ["allkeys-lru", "allkeys-lfu", "allkeys-random"] {
        let server = TestServer::on("memory:");
        let mut client = server.client();
        let limit = used_bytes(&mut client) + (effort(1, 4) << 20);
        client.check(&format!("CONFIG SET maxmemory {limit} maxmemory-policy {policy}"), "+OK\r\n");
        assert_eq!(fill(&mut client, "k", effort(12_000, 40_000)), None, "{policy}");
        let used = used_bytes(&mut client);
        assert!(used < limit + (1 << 20), "{policy}: {used} of {limit}");
    }
}

#[test]
fn volatile_policies_spare_keys_without_an_expiry() {
    let _alone = alone();
    for policy in ["volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"] {
        let server = TestServer::on("memory:");
        let mut client = server.client();
        for number in 0..100 {
            client.check(&format!("SETEX volatile{number} 1000 x"), "+OK\r\n");
            client.check(&format!("SET kept{number} x"), "+OK\r\n");
        }
        let limit = used_bytes(&mut client) + (effort(1, 2) << 20);
        client.check(&format!("CONFIG SET maxmemory {limit} maxmemory-policy {policy}"), "+OK\r\n");
        assert!(fill(&mut client, "k", 100_000).is_some(), "{policy}");
        let keys = client.scan("MATCH *kept* COUNT 1000");
        assert_eq!(keys.len(), 100, "{policy}");
        assert_eq!(client.scan("MATCH volatile* COUNT 1000"), [""; 0], "{policy}");
    }
}

#[test]
fn every_engine_evicts_and_keeps_the_keys_in_use() {
    let _alone = alone();
    for engine in ["hybridlog:", "hybridlog:{}", "lsm:{}", "dash:", "logmap:{}", "mvcc+lsm:{}"] {
        let server = TestServer::on(engine);
        let mut client = server.client();
        client.check("CONFIG SET maxmemory 100kb maxmemory-policy allkeys-lfu", "+OK\r\n");
        client.check("SET in-use 1", "+OK\r\n");
        client.check("GET in-use", "$1\r\n1\r\n");
        assert_eq!(fill(&mut client, "k", 1200), None, "{engine}");
        let used = used_bytes(&mut client);
        let left = client.scan("COUNT 1000").len();
        assert!(used < 110 << 10 && (200..500).contains(&left), "{engine}: {left} keys, {used} B");
        assert_eq!(client.ask("EXISTS in-use").integer(), 1, "{engine}");
    }
}

#[test]
fn a_transaction_may_lower_the_limit_below_its_own_keys() {
    let _alone = alone();
    let server = TestServer::on("hybridlog:");
    let mut client = server.client();
    client.check("SET k v", "+OK\r\n");
    client.check_in_multi("MULTI", "+OK\r\n");
    client.check_in_multi("GET k", "+QUEUED\r\n");
    client.check_in_multi("CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru", "+QUEUED\r\n");
    client.check("EXEC", "*2\r\n$1\r\nv\r\n+OK\r\n");
    support::until("it is evicted", || client.ask("EXISTS k") == Value::Integer(0));
}

/// A lower limit is enforced before the reply, even if no client writes.
#[test]
fn a_lower_limit_evicts_at_once() {
    let server =
        ChildServer::start(&["--engine", "memory:", "--maxmemory-policy", "allkeys-random"]);
    let mut client = server.client();
    for number in 0..3000 {
        client.ask(&format!("SET k{number} {}", "x".repeat(1000)));
    }
    let used: u64 = info_field(&mut client, "used_memory").parse().unwrap();
    client.check(&format!("CONFIG SET maxmemory {}", used - (1 << 20)), "+OK\r\n");
    let left = client.ask("DBSIZE").integer();
    assert!((1500..2500).contains(&left), "{left} keys are left");
    let evicted: i64 = info_field(&mut client, "evicted_keys").parse().unwrap();
    // Some more may go at the next look.
    assert!(evicted >= 3000 - left, "{evicted} were evicted, {left} are left");
}

#[test]
fn what_is_read_without_touching_counts_as_unused() {
    let _alone = alone();
    let server = TestServer::with("memory:", |config| {
        config.set("maxmemory-policy", "allkeys-lfu").unwrap();
    });
    let mut client = server.client();
    let mut quiet = server.client();
    client.check("SET k v", "+OK\r\n");
    quiet.check("CLIENT NO-TOUCH ON", "+OK\r\n");
    let mut frequency = || client.ask("OBJECT FREQ k").integer();
    let before = frequency();
    quiet.send(&b"GET k\r\n".repeat(3000));
    quiet.expect(&b"$1\r\nv\r\n".repeat(3000));
    quiet.check("STRLEN k", ":1\r\n");
    assert_eq!(frequency(), before);
    // But for TOUCH.
    quiet.send(&b"TOUCH k\r\n".repeat(3000));
    quiet.expect(&b":1\r\n".repeat(3000));
    let touched = frequency();
    assert!(touched > before, "{touched} after {before}");
    quiet.check("CLIENT NO-TOUCH OFF", "+OK\r\n");
    quiet.send(&b"GET k\r\n".repeat(30_000));
    quiet.expect(&b"$1\r\nv\r\n".repeat(30_000));
    assert!(frequency() > touched, "{} after {touched}", frequency());
}

/// Deleted keys make room at once, though an engine with files stores them for a while.
#[test]
fn deletions_make_room_for_writes() {
    for engine in ["hybridlog:{}?memory=16MiB&page=1MiB", "lsm:{}", "hybridlog:?memory=64MiB"] {
        println!("engine {engine}");
        let _alone = alone();
        let server = TestServer::on(engine);
        let mut client = server.client();
        client.check(&format!("CONFIG SET maxmemory {}", effort("1mb", "4mb")), "+OK\r\n");
        let fill = |client: &mut Client, prefix: &str| {
            let value = "x".repeat(200);
            for batch in 0..1000 {
                let set = |number| request(&["SET", &format!("{prefix}{batch}:{number}"), &value]);
                client.send(&(0..100).flat_map(set).collect::<Vec<u8>>());
                let refused = |_: &i32| matches!(client.read_value(), Value::Error(_));
                if (0..100).filter(refused).count() > 0 {
                    return batch;
                }
            }
            panic!("{engine}: 20 MB went into a small limit");
        };
        let batches = fill(&mut client, "a");
        client.check("FLUSHALL", "+OK\r\n");
        support::until("there is room", || client.ask("SET k v") == Value::Text("OK".to_owned()));
        let again = fill(&mut client, "b");
        assert!(again >= batches / 4, "{engine}: {again} batches after FLUSHALL, {batches} before");
        for batch in 0..again {
            let names: Vec<String> = (0..100).map(|number| format!("b{batch}:{number}")).collect();
            client.ask(&format!("DEL {}", names.join(" ")));
        }
        support::until("there is room", || client.ask("SET k v") == Value::Text("OK".to_owned()));
    }
}

/// Without a key that may go, writes are refused, and others are not kept waiting.
#[test]
fn a_search_without_result_blocks_no_other_client() {
    let _alone = alone();
    let server = TestServer::with("hybridlog:?memory=64MiB", |config| {
        config.set("io-threads", "1").unwrap();
    });
    let mut client = server.client();
    let mut other = server.client();
    let limit = effort("2mb", "8mb");
    client.check(&format!("CONFIG SET maxmemory {limit} maxmemory-policy volatile-lru"), "+OK\r\n");
    client.check("SET volatile 1 EX 1000", "+OK\r\n");
    // Unlike the time of a reply, the processor time before it does not depend on other programs.
    let mut cpu_secs = || {
        let secs = |field| info_field(&mut other, field).parse::<f64>().unwrap();
        ["used_cpu_user", "used_cpu_sys"].map(secs).iter().sum::<f64>()
    };
    let mut refused = 0;
    for round in 0.. {
        let set = |number| request(&["SET", &format!("k{round}:{number}"), &"x".repeat(200)]);
        let before = cpu_secs();
        client.send(&(0..100).flat_map(set).collect::<Vec<u8>>());
        let worked = cpu_secs() - before;
        assert!(worked < 1.0, "the other client has waited for {worked} s of work");
        refused += (0..100).filter(|_| matches!(client.read_value(), Value::Error(_))).count();
        if refused > 3000 {
            break;
        }
        assert!(round < 2000, "nothing is refused");
    }
    client.check("EXISTS volatile", ":0\r\n");
    // One that may go now makes room.
    client.ask("EXPIRE k0:0 1000");
    support::until("it is evicted", || client.ask("EXISTS k0:0") == Value::Integer(0));
}
