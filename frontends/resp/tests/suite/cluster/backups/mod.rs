//! `cluster-backup` and `cluster-restore`: the procedures of docs/server-cluster-backup.md.

mod tenants;

use std::sync::atomic::{AtomicBool, Ordering};

use super::moves::{SetOnDrop, fill};
use super::*;
use crate::federation::run;
use crate::pipelines::await_error;
use crate::pipelines::receiver::Receiver;
use crate::support::{command, request};

const LIBRARY: &str =
    "#!lua name=shop\nredis.register_function('answer', function() return 42 end)";
const ITEMS: usize = 20;

/// Runs a tool in a directory, and returns what it tells.
fn tool(directory: &Directory, words: &str) -> Result<String, String> {
    std::fs::create_dir_all(directory.path()).unwrap();
    let mut command = command(&words.split(' ').collect::<Vec<_>>());
    let output = command.current_dir(directory.path()).output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    if output.status.success() { Ok(text) } else { Err(text) }
}

fn restore(directory: &Directory, into: &Member, options: &str) -> Result<String, String> {
    tool(directory, &format!("cluster-restore 127.0.0.1:{} {options}", into.port()))
}

#[track_caller]
fn assert_refused(outcome: Result<String, String>, why: &str) {
    assert!(outcome.as_ref().is_err_and(|text| text.contains(why)), "{outcome:?}");
}

/// A function, an index, and keys of each module's type.
fn fill_shop(member: &Member) {
    fill_shop_by(Follower::of(member), member.client());
}

fn fill_shop_by(mut client: Follower, mut loader: Client) {
    loader.send(&request(&["FUNCTION", "LOAD", LIBRARY]));
    assert_eq!(loader.read_value(), text("shop"));
    (0..ITEMS).for_each(|it| _ = client.ask(&format!("HSET item:{it} price {it}")));
    for (is_built, words) in [
        (cfg!(feature = "search"), "FT.CREATE index PREFIX 1 item: SCHEMA price NUMERIC"),
        (cfg!(feature = "json"), "JSON.SET document $ [1,2]"),
        (cfg!(feature = "timeseries"), "TS.ADD series 1 2 LABELS unit watt"),
        (cfg!(feature = "vector-sets"), "VADD vectors VALUES 2 1 0 east"),
    ] {
        if is_built {
            client.ask(words);
        }
    }
}

fn check_shop(member: &Member) {
    check_shop_by(Follower::of(member));
}

fn check_shop_by(mut client: Follower) {
    assert_eq!(client.ask("FCALL answer 0"), Value::Integer(42));
    for item in 0..ITEMS {
        assert_eq!(client.ask(&format!("HGET item:{item} price")), text(&item.to_string()));
    }
    if cfg!(feature = "search") {
        let query = "FT.SEARCH index * LIMIT 0 0";
        until("the index is built", || client.ask(query).array() == [Value::Integer(ITEMS as i64)]);
    }
    if cfg!(feature = "json") {
        assert_eq!(client.ask("JSON.GET document"), text("[1,2]"));
    }
    if cfg!(feature = "timeseries") {
        assert_eq!(client.ask("TS.QUERYINDEX unit=watt").array(), [text("series")]);
    }
    if cfg!(feature = "vector-sets") {
        assert_eq!(client.ask("VSIM vectors VALUES 2 1 0").array(), [text("east")]);
    }
}

fn large_values(member: &Member) -> Vec<Value> {
    let mut client = Follower::of(member);
    let reads = [
        "HLEN {b}hash",
        "HPEXPIRETIME {b}hash FIELDS 1 field7",
        "LRANGE {b}list 0 -1",
        "ZRANGE {b}zset 0 -1 WITHSCORES",
        "SORT {b}set ALPHA",
        "XRANGE {b}stream - +",
        "PEXPIRETIME {b}7",
        "GETRANGE {b}long 5999990 -1",
        "GET {b}empty",
    ];
    reads.iter().map(|words| client.ask(words)).collect()
}

#[test]
fn a_restore_drops_the_feeds() {
    let work = Directory::new();
    let [low, high] = cluster(STEADY);
    low.order("SET {b}k 1");
    tool(&work, &format!("cluster-backup 127.0.0.1:{} backup", low.port())).unwrap();
    high.order("CDC.CREATE f");
    let told = restore(&work, &low, "--from backup --replace").unwrap();
    assert!(told.contains("the feed f is dropped"), "{told}");
    let members = [low, high];
    await_whole(&members);
    assert_eq!(members[0].ask("CDC.LIST"), Value::Array(Vec::new()));
    assert_eq!(members.map(|it| it.ask("DBSIZE").integer()), [1, 0]);
}

#[test]
fn feeds_go_on_in_another_layout_after_their_restored_entries() {
    let work = Directory::new();
    let receiver = Receiver::start();
    let sink = receiver.declaration("");
    let options = [STEADY, &["--pipeline-sinks", &sink]].concat();
    let members = cluster::<2>(&options);
    let [low, high] = &members;
    low.order("CDC.CREATE f ONFULL REFUSE");
    low.order("PIPELINE.CREATE p FROM f TO SINK hook PAUSED");
    low.order("SET {b}k 1");
    high.order("SET {a}k 1");
    tool(&work, &format!("cluster-backup 127.0.0.1:{} backup", low.port())).unwrap();
    assert_refused(restore(&work, low, "--from backup --replace --refuse-feeds"), "has feeds");
    high.give("8192 12000", low);
    await_whole(&members);
    let told = restore(&work, low, "--from backup --replace").unwrap();
    assert!(told.contains("send ATTACH"), "{told}");
    await_whole(&members);
    high.order("SET {a}k 2");
    low.order("PIPELINE.RESUME p");
    await_error(&mut low.client(), "DETACHED");
    assert!(receiver.state().requests.is_empty());
    high.order("ATTACH");
    let history_of = |key: &str| {
        let state = receiver.state();
        let all = state.requests.iter().flat_map(|it| &it.messages).map(|it| &it["fields"]);
        let own = all.filter(|fields| fields["key"] == key);
        Vec::from_iter(own.map(|it| format!("{}{}", it["op"], it["after"]).replace('"', "")))
    };
    until("all has arrived", || {
        history_of("{b}k") == ["c1", "r1"] && history_of("{a}k").contains(&"u2".to_owned())
    });
    assert_eq!(history_of("{a}k")[0], "c1");
    until("the restored parts are gone", || low.ask("CDC.PARTS f").array().len() == 2);
}

#[test]
fn the_feeds_of_a_single_server_and_its_tenants_go_on_in_a_cluster() {
    let work = Directory::new();
    std::fs::create_dir_all(work.path()).unwrap();
    let single = ChildServer::start(&["--dir", &work.path(), "--engine", "lsm:./data"]);
    let user = "ACL SETUSER shop on >pw namespace:shop ~* +@all -> OK";
    let filling = "CDC.CREATE f -> OK\nSET {a}old 1 -> OK";
    run(&mut single.client(), &format!("{filling}\nTENANT CREATE shop -> OK\n{user}"));
    run(&mut single.client(), &format!("AUTH shop pw -> OK\n{filling}"));
    run(&mut single.client(), "SAVE -> OK");
    let options = [STEADY, &["--cluster-forwarding", "yes", "--cluster-secret", "secret"]].concat();
    let members = cluster::<2>(&options);
    restore(&work, &members[0], "--store lsm:./checkpoint").unwrap();
    await_whole(&members);
    members.iter().for_each(|member| run(&mut member.client(), user));
    for login in ["PING -> PONG", "AUTH shop pw -> OK"] {
        let mut client = members[0].client();
        run(&mut client, &format!("{login}\nSET {{b}}new 1 -> OK"));
        until("the parts have the old key and the new one", || {
            let parts = client.ask("CDC.PARTS f");
            let read = |part: &Value| client.ask(&format!("XRANGE {} - +", part.text()));
            let entries = format!("{:?}", Vec::from_iter(parts.array().iter().map(read)));
            entries.contains("{a}old") && entries.contains("{b}new")
        });
    }
}

#[test]
fn a_backup_during_moves_is_restored_into_more_shards() {
    let work = Directory::new();
    let [low, high] = cluster(STEADY);
    fill(&mut low.client());
    fill_shop(&low);
    let keys = low.ask("DBSIZE").integer() + high.ask("DBSIZE").integer();
    let expected = large_values(&low);
    let backup = format!("cluster-backup 127.0.0.1:{} backup", low.port());
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for to in [&high, &low].iter().cycle().take_while(|_| !is_done.load(Ordering::Relaxed))
            {
                low.give("0 5000", to);
            }
        });
        let _stop = SetOnDrop(&is_done);
        tool(&work, &backup).unwrap();
    });
    assert_refused(tool(&work, &backup), "is not empty");

    let added = Member::start(STEADY);
    added.order(&format!("CLUSTER MEET {}", low.address()));
    let members = [low, high, added];
    await_whole(&members);
    let [low, _, added] = &members;
    low.give("6000 12000", added);
    await_whole(&members);
    Follower::of(low).ask("SET later 1");
    assert_refused(restore(&work, low, "--from backup"), "has keys");
    let owners = low.ask("CLUSTER SLOTS");
    restore(&work, low, "--from backup --replace").unwrap();
    await_whole(&members);
    assert_eq!(low.ask("CLUSTER SLOTS"), owners);
    members.iter().for_each(check_shop);
    assert!(large_values(low) == expected);
    assert_eq!(members.iter().map(|it| it.ask("DBSIZE").integer()).sum::<i64>(), keys);
}

#[test]
fn a_backup_goes_on_with_the_successor_of_a_primary_and_a_restore_reaches_the_replicas() {
    let work = Directory::new();
    let mut members = cluster::<3>(&[]);
    fill_shop(&members[0]);
    assert_eq!(members[0].ask("WAIT 1 0"), Value::Integer(1));
    let digest = members[0].ask("DEBUG DIGEST");
    until("the replica has all", || members[2].ask("DEBUG DIGEST") == digest);
    members[0].kill();
    tool(&work, &format!("cluster-backup 127.0.0.1:{} backup", members[1].port())).unwrap();

    members[0].restart();
    await_whole(&members);
    members[1..].iter().for_each(|primary| primary.order("FLUSHALL"));
    restore(&work, &members[0], "--from backup").unwrap();
    assert_eq!(members[0].ask("DEBUG DIGEST"), members[2].ask("DEBUG DIGEST"));
    check_shop(&members[2]);
}

#[test]
fn archives_and_checkpoints_restore_a_moment_before_or_after_a_move() {
    let work = Directory::new();
    let members = ["lsm", "hybridlog"].map(|engine| {
        let archive = format!("{}/{engine}", work.path());
        let engine = format!("{engine}:./data?memory=64MiB");
        let options = ["--engine", &engine, "--archive-url", &archive, "--archive-interval", "20"];
        Member::start(&[STEADY, &options].concat())
    });
    let [low, high] = &members;
    low.order("CLUSTER ADDSLOTSRANGE 0 8191");
    high.order("CLUSTER ADDSLOTSRANGE 8192 16383");
    high.order(&format!("CLUSTER MEET {}", low.address()));
    await_whole(&members);
    let newest =
        |it: &Member| crate::support::info_field(&mut it.client(), "archive_newest_moment");
    until("both have a checkpoint", || members.iter().all(|it| !newest(it).is_empty()));
    let archived_moment = || {
        let moment = ferrokit_archive::time::format(ferrokit_engine::Env::system().clock.now());
        until("the moment is archived", || {
            low.order("SET {c}tick 1");
            high.order("SET {a}tick 1");
            members.iter().all(|it| newest(it) > moment)
        });
        moment
    };
    fill_shop(low);
    low.order("SET b before");
    let before = archived_moment();
    members.iter().for_each(|member| member.order("SAVE"));
    low.give("0 5000", high);
    Follower::of(high).ask("SET b after");
    let after = archived_moment();
    members.iter().for_each(|member| member.order("FLUSHALL"));

    let single = Member::start(STEADY);
    assert_refused(
        restore(&work, &single, &format!("--from lsm --to {after}")),
        "0-5000 8192-16383",
    );
    let [first, second] = [low, high].map(|it| format!("{}/checkpoint", it.directory.path()));
    for (sources, value) in [
        (format!("--from lsm --from hybridlog --to {before}"), "before"),
        (format!("--from lsm --from hybridlog --to {after}"), "after"),
        (format!("--store lsm:{first} --store hybridlog:{second}"), "before"),
    ] {
        restore(&work, &single, &format!("--replace {sources}")).unwrap();
        assert_eq!(single.ask("GET b"), text(value));
        check_shop(&single);
    }
}

#[test]
#[cfg(all(feature = "search", feature = "timeseries", feature = "vector-sets"))]
fn the_first_format_is_restored_and_a_bad_backup_leaves_the_cluster_alone() {
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/cluster-backup-1");
    let work = Directory::new();
    let single = Member::start(STEADY);
    single.order("CONFIG SET maxmemory 1");
    assert_refused(restore(&work, &single, &format!("--from {fixture}")), "stays down");
    assert_error(single.ask("GET item:1"), "CLUSTERDOWN");
    single.order("CONFIG SET maxmemory 0");
    restore(&work, &single, &format!("--replace --from {fixture}")).unwrap();

    let half = format!("--replace --from {fixture}/part-1-1.rdb");
    assert_refused(restore(&work, &single, &half), "no source has the slots 8192-16383");
    let mut bytes = std::fs::read(format!("{fixture}/part-1-2.rdb")).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(format!("{}/flipped.rdb", work.path()), bytes).unwrap();
    assert_refused(restore(&work, &single, &format!("{half} --from flipped.rdb")), "damaged");
    let begin = format!("CLUSTER RESTORESLOTS BEGIN {} 0-9 0", env!("CARGO_PKG_VERSION"));
    assert_error(single.ask(&begin), "ERR A restore needs slots without an owner");
    check_shop(&single);
    assert_eq!(std::fs::read_dir(work.path()).unwrap().count(), 1, "scratch directories stay");
}

#[test]
#[cfg(all(feature = "search", feature = "timeseries", feature = "vector-sets"))]
fn a_restore_without_room_or_permission_leaves_the_cluster_alone() {
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/cluster-backup-1");
    let single = Member::start(STEADY);
    single.order("CLUSTER ADDSLOTSRANGE 0 16383");
    until("it serves", || single.ask("SET key kept") == ok());
    single.order("CONFIG SET maxmemory 1");
    let options = format!("--replace --from {fixture}");
    assert_refused(restore(&Directory::new(), &single, &options), "has no room");
    single.order("CONFIG SET maxmemory 0");
    single.order("ACL SETUSER default -function");
    assert_refused(restore(&Directory::new(), &single, &options), "NOPERM");
    assert_eq!(single.ask("GET key"), text("kept"));
}

/// As `redis-cli --cluster backup` asks for it.
#[test]
fn a_bare_sync_gets_a_file_with_only_the_keys_of_the_shard() {
    use std::io::{Read, Write};

    let [low, high] = cluster(STEADY);
    low.order("SET {b}foreign 1");
    low.order("SET {c}own 1");
    super::purges::reassign(LOW.1, &high);
    low.await_info("cluster_slots_stranded", "1");
    let mut stream = std::net::TcpStream::connect(("127.0.0.1", low.port())).unwrap();
    stream.write_all(b"SYNC\r\n").unwrap();
    let mut file = Vec::new();
    stream.read_to_end(&mut file).unwrap();
    let file = String::from_utf8_lossy(&file);
    assert!(file.contains("{c}own") && !file.contains("{b}foreign"), "{file}");
}
