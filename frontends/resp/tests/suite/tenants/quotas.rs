//! Bytes, operations, connections and the time of scripts.

use std::time::Duration;

use super::*;
use crate::long_commands::{running, start};

fn set(client: &mut Client, number: usize) -> Value {
    client.ask(&format!("SET key:{number} {}", "v".repeat(1000)))
}

#[test]
fn the_bytes_are_exact_after_a_kill() {
    for engine in DURABLE {
        let directory = Directory::new();
        let options = ["--engine", &engine.replace("{}", &directory.path())];
        let server = ChildServer::start(&options);
        let mut operator = server.client();
        let mut shop = add_tenant(&mut operator, "shop", "MAXBYTES 100k");
        let stored =
            (0..200).take_while(|it| !matches!(set(&mut shop, *it), Value::Error(_))).count();
        assert!((80..=100).contains(&stored), "{engine}: {stored}");
        assert_eq!(set(&mut add_tenant(&mut operator, "blog", "MAXBYTES 100k"), 0).text(), "OK");
        let bytes = figure(&mut operator, "shop", "bytes");
        server.kill();

        let server = ChildServer::start(&options);
        let mut operator = server.client();
        let mut shop = client_of(&mut operator, "shop");
        assert_error(set(&mut shop, 999), "OOM");
        assert_eq!(figure(&mut operator, "shop", "bytes"), bytes, "{engine}");
        shop.check("DEL key:0 key:1", ":2\r\n");
        assert_eq!(set(&mut shop, 999).text(), "OK");
    }
}

#[test]
fn a_tenant_evicts_only_its_own_keys() {
    on_each_engine(|server| {
        let mut operator = server.client();
        let mut shop = add_tenant(&mut operator, "shop", "");
        let mut cache = add_tenant(&mut operator, "cache", "MAXBYTES 50k EVICTION allkeys-lru");
        set(&mut shop, 0);
        set(&mut operator, 0);
        (0..200).for_each(|number| assert_eq!(set(&mut cache, number).text(), "OK"));
        until("it fits", || (30_000..=50_000).contains(&figure(&mut operator, "cache", "bytes")));
        operator.check("EXISTS key:0", ":1\r\n");
        operator.check("CONFIG SET maxmemory-policy allkeys-lru maxmemory 1", OK);
        operator.check("TENANT ALTER shop MAXBYTES 1", OK);
        assert_error(set(&mut shop, 1), "OOM");
        shop.check("EXISTS key:0", ":1\r\n");
    });
}

#[test]
fn operations_are_delayed_on_old_and_new_connections() {
    let server = TestServer::on("memory:");
    let mut operator = server.client();
    let mut shop = add_tenant(&mut operator, "shop", "MAXOPS 20");
    let taken = elapsed(|| {
        (0..30).for_each(|_| _ = shop.ask("INCR n"));
        (0..12).for_each(|_| _ = client_of(&mut operator, "shop").ask("INCR n"));
    });
    assert!(taken >= Duration::from_secs(1), "{taken:?}");

    // These would take 100 s. They also run although the client has sent its last byte.
    shop.send(&request(&["INCR", "n"]).repeat(2000));
    shop.0.shutdown(std::net::Shutdown::Write).unwrap();
    until("it waits", || figure(&mut operator, "shop", "throttled") > 0);
    operator.check("TENANT ALTER shop MAXOPS 0", OK);
    (43..2043).for_each(|count| assert_eq!(shop.read_value().integer(), count));
}

#[test]
fn connections_are_limited() {
    let server = TestServer::on("memory:");
    let mut operator = server.client();
    let first = add_tenant(&mut operator, "shop", "MAXCLIENTS 1");
    let mut second = server.client();
    assert_error(second.ask("AUTH shop secret"), "max number of clients");
    drop(first);
    until("it has left", || figure(&mut operator, "shop", "clients") == 0);
    second.check("AUTH shop secret", OK);
}

#[test]
fn a_script_beyond_its_time_writes_nothing() {
    let server = TestServer::on("memory:");
    let mut shop = add_tenant(&mut server.client(), "shop", "MAXSCRIPTTIME 50");
    let script =
        "redis.call('set', 'a', 1) while true do pcall(function() while true do end end) end";
    assert_error(ask(&mut shop, &["EVAL", script, "0"]), "MAXSCRIPTTIME");
    shop.ask("MULTI");
    shop.ask("SET b 1");
    ask(&mut shop, &["EVAL", script, "0"]);
    assert_error(shop.ask("EXEC"), "MAXSCRIPTTIME");
    assert_eq!(ask_in_multi(&mut shop, "EXISTS a b").integer(), 0);
}

#[test]
fn long_scripts_share_a_worker_by_tenant_and_are_billed() {
    let server = ChildServer::start(&["--engine", "memory:", "--workers", "1"]);
    let mut operator = server.client();
    let mut clients = vec![add_tenant(&mut operator, "one", "MAXSCRIPTTIME 1000")];
    clients.push(add_tenant(&mut operator, "six", "MAXSCRIPTTIME 1000"));
    clients.extend((1..6).map(|_| client_of(&mut operator, "six")));
    for (key, client) in clients.iter_mut().enumerate() {
        client.send(&request(&["EVAL", "while true do end", "1", &key.to_string()]));
    }
    clients.iter_mut().for_each(|client| assert_error(client.read_value(), "MAXSCRIPTTIME"));
    let [one, six] = ["one", "six"].map(|it| figure(&mut operator, it, "busy_nanoseconds"));
    assert!(one > 100_000_000 && six < 3 * one, "{one} and {six}");
}

#[test]
fn the_memory_of_a_script_is_limited() {
    let server = TestServer::on("memory:");
    let mut operator = server.client();
    let mut shop = add_tenant(&mut operator, "shop", "");
    let script = "EVAL return(#string.rep('x',2000000)) 0";
    shop.check(script, ":2000000\r\n");
    operator.check("CONFIG SET tenant-lua-max-memory 1mb", OK);
    assert_error(shop.ask(script), "memory");
    shop.check("EVAL return(1) 0", ":1\r\n");
    operator.check(script, ":2000000\r\n");
}

#[test]
fn one_command_cannot_store_many_times_the_quota() {
    let server = TestServer::on("hybridlog:{}");
    let mut shop = add_tenant(&mut server.client(), "shop", "MAXBYTES 1mb");
    let value = "v".repeat(3 << 20);
    let sets = "for i = 1, 300 do redis.call('set', i, string.rep('x', 10000)) end";
    let pushes = "for i = 1, 3000 do redis.call('rpush', 'k', string.rep('x', 2000)) end";
    let far = "redis.call('set', 'a', 1) redis.pcall('setrange', 'k', 5000000, 'x')";
    let writes: [&[&str]; 8] = [
        &["EVAL", far, "0"],
        &["SET", "k", &value],
        &["APPEND", "k", &value],
        &["MSET", "k", &value, "l", "1"],
        &["HSET", "k", "field", &value],
        &["SETBIT", "k", "4000000000", "1"],
        &["EVAL", sets, "0"],
        &["EVAL", pushes, "0"],
    ];
    for words in writes {
        assert_error(ask(&mut shop, words), "twice 'maxmemory'");
        shop.check("DBSIZE", ":0\r\n");
    }
    assert_eq!(ask(&mut shop, &["SET", "k", &value[..3 << 19]]).text(), "OK");
}

#[test]
fn a_greedy_tenant_leaves_memory_to_the_others() {
    let server = TestServer::on("memory:");
    let mut operator = server.client();
    operator.check("CONFIG SET request-max-memory 16mb", OK);
    let mut quiet = add_tenant(&mut operator, "quiet", "");
    add_tenant(&mut operator, "greedy", "");
    let value = "v".repeat(10_000);
    let mut hoarders = Vec::new();
    loop {
        let mut client = client_of(&mut operator, "greedy");
        client.ask("MULTI");
        let mut is_queued = |_| matches!(ask(&mut client, &["SET", "k", &value]), Value::Text(_));
        if !(0..50).all(&mut is_queued) {
            break;
        }
        hoarders.push(client);
    }
    assert!((15..22).contains(&hoarders.len()), "{}", hoarders.len());
    assert_eq!(ask(&mut quiet, &["SET", "k", &value.repeat(50)]).text(), "OK");
    assert_eq!(info_field(&mut quiet, "mem_own_requests_refusals"), "0");

    // The quiet client is now the heaviest, but its tenant is not.
    quiet.ask("MULTI");
    (0..80).for_each(|_| _ = ask(&mut quiet, &["SET", "k", &value]));
    operator.check("CONFIG SET maxmemory-clients 4mb", OK);
    assert_eq!(quiet.ask("EXEC").array().len(), 80);
}

#[test]
fn a_tenant_ends_only_its_own_commands_and_a_drop_ends_all() {
    let server = TestServer::on("memory:");
    let mut operator = server.client();
    let mut shop = add_tenant(&mut operator, "shop", "");
    let mut other = add_tenant(&mut operator, "other", "");
    let id = start(&mut shop, &mut operator, &["EVAL", "while true do end", "0"]);
    assert_eq!(running(&mut operator, "tenant")[0].text(), "shop");
    other.check("OPERATION LIST", "*0\r\n");
    other.check(&format!("OPERATION KILL {id}"), ":0\r\n");
    operator.check("TENANT DROP shop", OK);
    until("it has ended", || running(&mut operator, "id").is_empty());
}

#[test]
#[cfg(all(feature = "search", feature = "vector-sets"))]
fn the_limits_of_indexes_cursors_and_caches_hold_for_all_tenants_together() {
    const MIB: u64 = 1 << 20;
    let directory = Directory::new();
    let engine = format!("hybridlog:{}", directory.path());
    let limits = ["--search-max-memory", "4mb", "--vset-max-memory", "2mb"];
    let server = ChildServer::start(&[&["--engine", &engine], &limits[..]].concat());
    let mut operator = server.client();
    let mut tenants = ["a", "b", "c", "d"].map(|name| add_tenant(&mut operator, name, ""));
    let vector = |number: usize| format!("{number:04}").repeat(4096);
    for tenant in &mut tenants {
        tenant.ask("FT.CREATE i SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 4096 DISTANCE_METRIC L2");
        for number in 0..100 {
            ask(tenant, &["HSET", &number.to_string(), "v", &vector(number)]);
            let name = number.to_string();
            ask(tenant, &["VADD", "set", "FP32", &vector(number), &name, "NOQUANT", "EF", "1"]);
        }
        tenant.ask("FT.SEARCH i * NOCONTENT");
    }
    let mut held = |name| info_field(&mut operator, name).parse::<u64>().unwrap();
    until("the indexes and the caches have shrunk", || {
        held("mem_held_by_search") <= 5 * MIB && held("mem_held_by_vectorset") <= 3 * MIB
    });
    let aggregate = "FT.AGGREGATE i * LOAD 1 @v SORTBY 2 @v ASC MAX 100 WITHCURSOR COUNT 1";
    let cursors = tenants.each_mut().map(|tenant| {
        (0..100).take_while(|_| !matches!(tenant.ask(aggregate), Value::Error(_))).count()
    });
    assert_eq!(cursors, [10, 5, 3, 2], "each has 1.6 MB, and all have 16 MiB or an equal part");
}

#[test]
fn an_idle_tenant_gives_up_scripts_when_another_needs_the_memory() {
    let server = ChildServer::start(&["--engine", "memory:", "--memory-budget", "64mb"]);
    let mut operator = server.client();
    let [mut idle, mut busy] = ["idle", "busy"].map(|name| add_tenant(&mut operator, name, ""));
    let script = |number: usize| format!("return {number} --{}", "x".repeat(100_000));
    (0..26).for_each(|number| _ = ask(&mut idle, &["EVAL", &script(number), "0"]));
    assert_eq!(info_field(&mut idle, "number_of_cached_scripts"), "26");
    for number in 0..20 {
        let mut load = || ask(&mut busy, &["SCRIPT", "LOAD", &script(number)]);
        until("the script is kept", || !matches!(load(), Value::Error(_)));
    }
}

#[test]
fn a_feed_of_a_tenant_without_a_quota_has_the_limit_of_the_servers_feeds() {
    let directory = Directory::new();
    let engine = format!("logmap:{}", directory.path());
    let server = ChildServer::start(&["--engine", &engine, "--memory-budget", "64mb"]);
    let mut tenant = add_tenant(&mut server.client(), "tenant", "");
    tenant.ask("CDC.CREATE feed");
    assert_eq!(field(&tenant.ask("CDC.INFO feed"), "maxbytes").integer(), 16 << 20);
}
