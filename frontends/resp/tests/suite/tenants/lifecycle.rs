//! Tenants sleep, survive restarts, and are dropped and erased.

use std::path::{Path, PathBuf};

use super::*;

#[test]
fn a_tenant_keeps_its_data_parameters_and_counters_through_sleep_and_a_kill() {
    let directory = Directory::new();
    let engine = format!("hybridlog:{}", directory.path());
    let options = ["--engine", &engine, "--tenant-idle-time", "0"];
    let server = ChildServer::start(&options);
    let mut operator = server.client();
    let mut shop = add_tenant(&mut operator, "shop", "MAXOPS 5000");
    let library = "#!lua name=lib\nredis.register_function('f', function() return 7 end)";
    ask(&mut shop, &["FUNCTION", "LOAD", library]);
    shop.check("CONFIG SET hash-max-listpack-entries 3", OK);
    shop.check("SET key 1", OK);
    drop(shop);
    until("it sleeps", || field(&operator.ask("TENANT INFO shop"), "state").text() == "asleep");
    // This write is durable, and so are all before it.
    operator.check("SET key 2", OK);
    server.kill();

    let server = ChildServer::start(&options);
    let mut operator = server.client();
    // Each check also sends an ECHO.
    assert_eq!(figure(&mut operator, "shop", "commands"), 6);
    assert_eq!(figure(&mut operator, "shop", "maxops"), 5000);
    for count in 2..30 {
        assert_eq!(client_of(&mut operator, "shop").ask("INCR key").integer(), count);
    }
    let mut shop = client_of(&mut operator, "shop");
    shop.check("FCALL f 0", ":7\r\n");
    assert_eq!(shop.ask("CONFIG GET hash-max-listpack-entries").array()[1].text(), "3");
    operator.send(&request(&["SHUTDOWN"]));
    server.expect_success();
    assert_eq!(figure(&mut ChildServer::start(&options).client(), "shop", "commands"), 66);
}

#[test]
fn it_frees_removed_collections_before_it_sleeps() {
    let server = TestServer::on("hybridlog:{}");
    let mut operator = server.client();
    operator.check("CONFIG SET tenant-idle-time 0", OK);
    let mut shop = add_tenant(&mut operator, "shop", "");
    shop.ask(&format!("RPUSH list{}", format!(" {}", "v".repeat(1000)).repeat(5000)));
    shop.ask("UNLINK list");
    drop(shop);
    until("it sleeps", || field(&operator.ask("TENANT INFO shop"), "state").text() == "asleep");
    assert!(figure(&mut operator, "shop", "bytes") < 10_000);
}

#[test]
fn its_keys_expire_unasked() {
    let server = TestServer::on("memory:");
    let mut operator = server.client();
    let mut shop = add_tenant(&mut operator, "shop", "");
    shop.check("CONFIG SET notify-keyspace-events Ex", OK);
    let mut subscriber = client_of(&mut operator, "shop");
    subscriber.ask("SUBSCRIBE __keyevent@0__:expired");
    shop.check("SET key 1 PX 20", OK);
    assert_eq!(subscriber.read_value().array()[2].text(), "key");
}

#[test]
fn a_drop_ends_its_clients_and_scripts_and_frees_its_keyspaces() {
    let server = TestServer::on("hybridlog:{}");
    let mut operator = server.client();
    let mut idle = add_tenant(&mut operator, "shop", "");
    let mut blog = add_tenant(&mut operator, "blog", "");
    idle.check("SET key 1", OK);
    idle.check("CONFIG SET busy-reply-threshold 1", OK);
    let mut busy = client_of(&mut operator, "shop");
    busy.send(&request(&["EVAL", "redis.call('set', 'a', 1) while true do end", "0"]));
    until("it is busy", || matches!(idle.ask("PING"), Value::Error(_)));
    blog.check("PING", "+PONG\r\n");
    operator.check("TENANT DROP shop", OK);
    add_tenant(&mut operator, "shop", "").check("DBSIZE", ":0\r\n");
    idle.expect_end();
    busy.expect_end();
    let partitions = server.server.engine().as_partitions().unwrap();
    let first = ferrokit_engine::PartitionId::new(0);
    until("it is empty", || {
        ferrokit_engine::block_on(partitions.used_keyspaces(first)).unwrap().is_empty()
    });
}

fn files_with(path: &Path, text: &str) -> Vec<PathBuf> {
    if let Ok(entries) = std::fs::read_dir(path) {
        return entries.flat_map(|entry| files_with(&entry.unwrap().path(), text)).collect();
    }
    let bytes = std::fs::read(path).unwrap_or_default();
    Vec::from_iter(memchr::memmem::find(&bytes, text.as_bytes()).map(|_| path.to_owned()))
}

fn replica_of(primary: &ChildServer, directory: &str) -> TestServer {
    let replica = TestServer::on(&format!("hybridlog:{directory}"));
    let mut client = replica.client();
    client.check(&format!("REPLICAOF 127.0.0.1 {}", primary.port), OK);
    until("it follows", || info_field(&mut client, "master_link_status") == "up");
    replica
}

#[test]
fn no_file_has_a_value_of_an_erased_tenant() {
    const SECRET: &str = "zq8xv3kw1jy7";
    for engine in DURABLE {
        let directory = Directory::new();
        std::fs::create_dir_all(directory.path()).unwrap();
        let data = format!("{}/data", directory.path());
        let options = ["--dir", &directory.path(), "--engine", &engine.replace("{}", &data)];
        let server = ChildServer::start(&options);
        let mut operator = server.client();
        let mut shop = add_tenant(&mut operator, "shop", "");
        let mut blog = add_tenant(&mut operator, "blog", "");
        for (client, text) in [(&mut blog, "public"), (&mut shop, SECRET)] {
            if cfg!(feature = "search") && *engine == DURABLE[0] {
                client.check("FT.CREATE index SCHEMA text TEXT SORTABLE", OK);
            }
            client.check(&format!("HSET doc text {text}"), ":1\r\n");
            client.ask(&format!("MSET replaced {text} long {}", text.repeat(20_000)));
            client.check("SET replaced 1", OK);
        }
        let copy = format!("{}/replica", directory.path());
        // This engine has no feed for a replica.
        let replica = (!engine.starts_with("logmap")).then(|| replica_of(&server, &copy));
        let is_saved = operator.ask("SAVE") == Value::Text("OK".into());
        assert!(!files_with(Path::new(&data), SECRET).is_empty(), "{engine}");

        operator.check("TENANT ERASE shop", OK);
        let erasure = |operator: &mut Client| operator.ask("TENANT ERASURES").array()[0].clone();
        until(engine, || field(&erasure(&mut operator), "state").text() == "erased");
        if let Some(replica) = replica {
            let erasures = || format!("{:?}", replica.client().ask("TENANT ERASURES"));
            until("the replica has erased", || erasures().contains("\"erased\""));
        }
        assert_eq!(files_with(Path::new(&data), SECRET), [""; 0].map(PathBuf::from), "{engine}");
        assert_eq!(field(&erasure(&mut operator), "copies").array().len(), usize::from(is_saved));
        server.kill();

        let server = ChildServer::start(&options);
        let mut operator = server.client();
        client_of(&mut operator, "blog").check("STRLEN long", ":120000\r\n");
        operator.ask("SAVE");
        assert_eq!(field(&erasure(&mut operator), "copies").array(), [], "{engine}");
        assert!(files_with(Path::new(&directory.path()), SECRET).is_empty(), "{engine}");
    }
}

#[test]
fn a_store_that_is_restored_from_an_archive_erases_its_files_again() {
    const SECRET: &str = "zq8xv3kw1jy7";
    let directory = Directory::new();
    let path = &directory.path();
    std::fs::create_dir_all(path).unwrap();
    let archive = &format!("{path}/archive");
    let await_erased = |operator: &mut Client| {
        let mut erasure = || operator.ask("TENANT ERASURES").array()[0].clone();
        until("it is erased", || field(&erasure(), "state").text() == "erased");
    };
    let await_archived = |operator: &mut Client| {
        let moment = ferrokit_archive::time::format(ferrokit_engine::Env::system().clock.now());
        until("it is archived", || {
            operator.check("SET tick 1", OK);
            info_field(operator, "archive_newest_moment") > moment
        });
    };
    let engine = "hybridlog:data?memory=32MiB";
    let server = ChildServer::start(&["--dir", path, "--engine", engine, "--archive-url", archive]);
    let mut operator = server.client();
    await_archived(&mut operator);
    add_tenant(&mut operator, "shop", "").check(&format!("SET key {SECRET}"), OK);
    operator.check("TENANT ERASE shop", OK);
    await_erased(&mut operator);
    await_archived(&mut operator);
    server.kill();

    let store = ["--dir", path, "--engine", "hybridlog:past?memory=32MiB"];
    let restored = command(&["restore", "--from", archive, "--to", "latest"]).args(store).output();
    assert!(restored.as_ref().unwrap().status.success(), "{restored:?}");
    let server = ChildServer::start(&store);
    await_erased(&mut server.client());
    assert_eq!(files_with(&Path::new(path).join("past"), SECRET), [""; 0].map(PathBuf::from));
}

#[test]
fn a_tenant_that_goes_to_sleep_during_a_pause_is_saved_afterwards() {
    let directory = Directory::new();
    let engine = format!("hybridlog:{}", directory.path());
    let options = ["--engine", &engine, "--tenant-idle-time", "0"];
    let server = ChildServer::start(&options);
    let mut operator = server.client();
    let mut shop = add_tenant(&mut operator, "shop", "");
    operator.check("CLIENT PAUSE 600000 WRITE", OK);
    shop.check("CONFIG SET maxmemory-policy allkeys-lru", OK);
    drop(shop);
    until("it sleeps", || field(&operator.ask("TENANT INFO shop"), "state").text() == "asleep");
    operator.check("CLIENT UNPAUSE", OK);
    operator.send(&request(&["SHUTDOWN"]));
    server.expect_success();

    let shop = ChildServer::start(&options).client().ask("TENANT INFO shop");
    assert_eq!(field(&shop, "eviction").text(), "allkeys-lru");
    assert_eq!(field(&shop, "commands").integer(), 3);
}

#[test]
fn a_burst_of_erasures_displaces_no_dropped_tenant() {
    let server = ChildServer::start(&["--engine", "memory:"]);
    let mut operator = server.client();
    operator.check("TENANT CREATE shop", OK);
    operator.check("TENANT DROP shop", OK);
    for number in 0..1100 {
        operator.ask(&format!("TENANT CREATE t{number}"));
        operator.ask(&format!("TENANT ERASE t{number}"));
    }
    until("all are erased", || {
        !format!("{:?}", operator.ask("TENANT ERASURES")).contains("erasing")
    });
    operator.check("TENANT ERASE shop", OK);
}

#[cfg(feature = "search")]
#[test]
fn tenants_that_wake_with_indexes_do_not_hold_up_an_erasure() {
    let directory = Directory::new();
    let engine = format!("hybridlog:{}", directory.path());
    let server = ChildServer::start(&["--engine", &engine, "--tenant-idle-time", "0"]);
    let mut operator = server.client();
    add_tenant(&mut operator, "shop", "").check("SET key 1", OK);
    let names = ["a", "b", "c"];
    for name in names {
        let mut client = add_tenant(&mut operator, name, "");
        client.check("FT.CREATE index SCHEMA text TEXT", OK);
        client.check("HSET doc text hello", ":1\r\n");
        client.ask("FT.SEARCH index hello");
    }
    let mut turns = names.into_iter().cycle();
    let mut awake = None;
    let mut wake_next = |operator: &mut Client| {
        let name = turns.next().unwrap();
        let info = format!("TENANT INFO {name}");
        until("it sleeps", || field(&operator.ask(&info), "state").text() == "asleep");
        let mut client = client_of(operator, name);
        assert_eq!(client.ask("FT.SEARCH index hello").array()[0].integer(), 1);
        awake.replace(client);
    };
    (0..6).for_each(|_| wake_next(&mut operator));
    operator.check("TENANT ERASE shop", OK);
    until("it is erased", || {
        wake_next(&mut operator);
        field(&operator.ask("TENANT ERASURES").array()[0], "state").text() == "erased"
    });
}

#[test]
#[cfg(target_os = "linux")]
fn a_thousand_tenants_with_a_feed_add_no_thread() {
    let server = ChildServer::start(&["--engine", "memory:"]);
    let threads = || {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", server.child.id())).unwrap();
        let names = tasks.flat_map(|task| std::fs::read(task.unwrap().path().join("comm")));
        // The process has one of these from its first timer on, whenever that comes.
        names.filter(|name| !name.starts_with(b"ferrokit-timers")).count()
    };
    let mut operator = server.client();
    // Its client keeps a tenant awake.
    let mut add_with_feed = |number: usize| {
        let mut client = add_tenant(&mut operator, &format!("t{number}"), "");
        client.check("CDC.CREATE feed", OK);
        client.check("SET key 1", OK);
        // Outside a transaction, this read would run the relay itself.
        until("the relay has run", || {
            format!("{:?}", ask_in_multi(&mut client, "XRANGE feed - +")).contains("set")
        });
        client
    };
    let _first = add_with_feed(0);
    let before = threads();
    let _others = Vec::from_iter((1..=1000).map(add_with_feed));
    assert!(threads() <= before, "{} threads after {before}", threads());
}
