//! Files of many keys and of large collections, on every engine.

use std::sync::atomic::{AtomicU64, Ordering};

use ferrokit_engine::block_on;
use ferrokit_redis::Store;
use ferrokit_redis::keyspaces::PAGES;
use ferrokit_redis::rdb::{self, Format, LoadOptions, RdbError, SaveOptions, SkipReason};
use ferrokit_server::{Config, Server};
use ferrokit_storage::{Host, IoBackend};

use super::{assert_equal, fixture, load, run_all, save};
use crate::support::{Client, ENGINES, TestServer};

fn pages(store: &Store) -> u64 {
    block_on(store.engine().keyspace_len(PAGES)).unwrap().entries
}

#[test]
fn each_key_is_saved_once_on_each_engine() {
    // The last one has most of its keys on the disk only.
    for engine in ENGINES.iter().chain(&["hybridlog:{}?memory=4MiB&page=64KiB"]) {
        println!("{engine}");
        let server = TestServer::on(engine);
        let store = server.server.store();
        let keys = load(store, &fixture("redis-8.8")).unwrap().keys;
        let mut client = server.client();
        let value = "v".repeat(if engine.contains("=4MiB") { 1500 } else { 9 });
        for count in [3000, 1000] {
            let pairs = |first| (first..first + 100).map(|it| format!(" k{it} {value}"));
            let line_of = |first| format!("MSET{}", pairs(first).collect::<String>());
            run_all(&mut client, (0..count).step_by(100).map(line_of));
        }
        client.check("DEL k1 k2999", ":2\r\n");
        let (file, saved) =
            save(store, SaveOptions { format: Format::Redis, ..SaveOptions::default() });
        assert_eq!(saved.keys, keys + 2998);
        let damaged = load(store, &file[..file.len() - 1]);
        assert!(matches!(damaged, Err(RdbError::Truncated { .. })));
        assert!(block_on(rdb::discard_unfinished_load(store)).unwrap());
        assert!(block_on(rdb::is_empty(store)).unwrap());
        assert_eq!(load(store, &file).unwrap().keys, saved.keys);
        let names: String = (0..3000).map(|it| format!(" k{it}")).collect();
        client.check(&format!("EXISTS{names}"), ":2998\r\n");
    }
}

#[test]
fn a_large_collection_reaches_the_engine_before_its_last_bytes_are_read() {
    // With so little memory, a command may hold 1 MiB of elements.
    let copy = TestServer::on("hybridlog:{}?memory=8MiB&page=256KiB");
    let store = copy.server.store();
    // It is too short to be compressed, so the file is as long as the collection.
    let element = "x".repeat(120);
    for (command, each) in [("RPUSH k", "?"), ("HSET k", "#-% ?"), ("XADD k #-1", "? ?")] {
        println!("{command}");
        let original = TestServer::on("memory:");
        let mut client = original.client();
        let words: String =
            (0..40).map(|it| format!(" {}", each.replace('%', &it.to_string()))).collect();
        let line = format!("{command}{words}").replace('?', &element);
        run_all(&mut client, (0..480).map(|it| line.replace('#', &it.to_string())));
        if command.starts_with("XADD") {
            client.ask("XGROUP CREATE k group 0");
            client.ask("XCLAIM k group ann 0 7-1 FORCE JUSTID");
            client.ask(
                "EVAL return(#redis.call('XREADGROUP','GROUP','group','bob','STREAMS','k','>')) 0",
            );
        }
        let (file, _) = save(original.server.store(), SaveOptions::default());
        let pages_before_end = AtomicU64::new(0);
        let mut look = |done: &rdb::Progress| {
            if done.keys == 0 {
                pages_before_end.store(pages(store), Ordering::Relaxed);
            }
        };
        block_on(rdb::begin_load(store)).unwrap();
        assert_eq!(pages(store), 0);
        block_on(rdb::load(store, &mut file.as_slice(), LoadOptions::default(), &mut look))
            .unwrap();
        assert!(pages_before_end.into_inner() > pages(store) / 4);
        assert_equal(original.server.port(), copy.server.port());
    }
}

/// The loader builds heads and leaves by itself, so they must be such as commands would make.
#[test]
fn loaded_collections_have_the_usual_encodings_and_can_be_changed() {
    let servers = [TestServer::on("memory:"), TestServer::on("memory:")];
    let mut clients = servers.each_ref().map(TestServer::client);
    let mut changes = Vec::new();
    for (count, width) in
        [(1, 1), (1, 40_000), (3, 700), (100, 0), (128, 60), (129, 3), (513, 0), (700, 30)]
    {
        let word = |number: usize| format!("{}{number}", "x".repeat(width));
        let all =
            |each: &dyn Fn(usize) -> String| (0..count).map(each).collect::<Vec<_>>().join(" ");
        let key = format!("{count}-{width}");
        let lines = [
            format!("RPUSH l{key} {}", all(&word)),
            format!("SADD s{key} {}", all(&word)),
            format!("HSET h{key} {}", all(&|it| format!("{it} {}", word(it)))),
            format!("ZADD z{key} {}", all(&|it| format!("{} {}", it / 2, word(it)))),
        ];
        run_all(&mut clients[0], lines);
        let middle = word(count / 2);
        changes.extend([
            format!("LINSERT l{key} BEFORE {middle} new"),
            format!("LMOVE l{key} l{key} RIGHT LEFT"),
            format!("LTRIM l{key} 0 {}", count * 3 / 4),
            format!("SADD s{key} 7 -7 {middle}"),
            format!("SREM s{key} {middle}"),
            format!("HSET h{key} 0 new more new"),
            format!("ZINCRBY z{key} 9 {middle}"),
            format!("ZREMRANGEBYRANK z{key} 1 {}", count / 3),
        ]);
    }
    let (file, _) = save(servers[0].server.store(), SaveOptions::default());
    load(servers[1].server.store(), &file).unwrap();
    for key in clients[0].scan("") {
        let [built, loaded] =
            clients.each_mut().map(|it| it.ask(&format!("OBJECT ENCODING {key}")));
        assert_eq!(built, loaded, "{key}");
    }
    clients.iter_mut().for_each(|client| run_all(client, changes.clone()));
    assert_equal(servers[0].server.port(), servers[1].server.port());
}

#[test]
fn the_value_of_a_module_is_saved_on_request_and_loaded_with_that_module() {
    let mut config = Config::default();
    config.set("port", "0").unwrap().set("engine", "memory:").unwrap().set("workers", "1").unwrap();
    let modules = vec![ferrokit_example_module::module()];
    let host = Host::system(IoBackend::Auto).unwrap();
    let server = Server::start_with_modules(&host, &config, modules).unwrap();
    let mut client = Client::connect(server.port());
    client.check("RING.PUSH ring 5 a b c", ":3\r\n");
    let before = client.ask("DUMP ring");
    let store = server.store();
    let refused =
        block_on(rdb::save(store, &[], &mut Vec::new(), SaveOptions::default(), &mut |_| {}));
    assert!(matches!(refused, Err(RdbError::Unsupported(_))));
    let (file, _) =
        save(store, SaveOptions { keeps_module_values: true, ..SaveOptions::default() });
    assert_eq!(load(store, &file).unwrap().keys, 1);
    assert_eq!(client.ask("DUMP ring"), before);
    let skipped = load(TestServer::on("memory:").server.store(), &file).unwrap().skipped;
    assert!(matches!(skipped.listed[0].reason, SkipReason::Module(_)));
}
