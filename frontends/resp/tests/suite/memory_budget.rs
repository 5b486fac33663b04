//! The sizes that are not given follow `memory-budget`.

use std::io::Read;

use crate::support::{ChildServer, Client, Directory, TestServer, info_field, refusal, until};

const MIB: u64 = 1 << 20;
const WARNING: &str = "the server may be killed for lack of memory";

fn size(client: &mut Client, parameter: &str) -> u64 {
    let reply = client.ask(&format!("CONFIG GET {parameter}"));
    reply.array()[1].text().parse().unwrap_or_default()
}

fn engine_bytes(client: &mut Client) -> u64 {
    info_field(client, "engine_memory_limit_bytes").parse().unwrap_or_default()
}

fn start(directory: &Directory, options: &str, parameters: &str) -> ChildServer {
    let engine = format!("hybridlog:{}{options}", directory.path());
    let mut words = vec!["--engine", &engine];
    words.extend(parameters.split_whitespace());
    ChildServer::start(&words)
}

#[test]
fn the_program_takes_the_memory_of_its_process() {
    let directory = Directory::new();
    let server = start(&directory, "", "");
    let mut client = server.client();
    let budget = size(&mut client, "memory-budget");
    let machine: u64 = info_field(&mut client, "total_system_memory").parse().unwrap();
    assert!(budget <= machine && budget > 0, "{budget} of {machine}");
    assert!((budget / 16 * 7..=budget / 2).contains(&engine_bytes(&mut client)));
    assert!(server.log.contains(&format!("memory, in bytes budget={budget} ")), "{}", server.log);
    assert!(!server.log.contains(WARNING), "{}", server.log);
}

#[test]
fn a_server_within_another_program_has_a_budget_only_if_it_gets_one() {
    assert_eq!(engine_bytes(&mut TestServer::on("hybridlog:{}").client()), 1024 * MIB);
    let server = TestServer::with("lsm:{}", |config| {
        config.set("memory-budget", "128mb").unwrap();
    });
    let mut client = server.client();
    assert_eq!(engine_bytes(&mut client), 64 * MIB);
    assert_eq!(size(&mut client, "search-max-memory"), 16 * MIB);
    assert_eq!(size(&mut client, "vset-max-memory"), 8 * MIB);
}

#[test]
fn a_small_budget_leaves_the_program_its_memory() {
    let directory = Directory::new();
    let server = start(&directory, "", "--memory-budget 64mb");
    assert_eq!(engine_bytes(&mut server.client()), 16 * MIB);
    assert!(!server.log.contains(WARNING), "{}", server.log);
}

#[test]
fn given_sizes_stay_and_get_a_warning_if_they_do_not_fit() {
    for (options, parameters, engine_mib, search_mib) in [
        ("?memory=512MiB", "--memory-budget 256mb", 512, 32),
        // The least memory of the engine does not fit beside the program.
        ("", "--memory-budget 50mb", 8, 6),
        // The former default counts as given too.
        ("", "--memory-budget 256mb --search-max-memory 1gb", 128, 1024),
    ] {
        let directory = Directory::new();
        let server = start(&directory, options, parameters);
        let mut client = server.client();
        assert_eq!(engine_bytes(&mut client), engine_mib * MIB);
        assert_eq!(size(&mut client, "search-max-memory") / MIB, search_mib);
        assert!(server.log.contains(WARNING), "{}", server.log);
    }
    let server = ChildServer::start(&["--engine", "memory:", "--memory-budget", "100000gb"]);
    assert!(server.log.contains("memory-budget is more than the "), "{}", server.log);
    let refused = refusal(&["--port", "0", "--engine", "lsm:data?memory=much"]);
    assert!(refused.contains("\"memory\" is \"much\""));
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the threads of a real process")]
fn backups_take_turns_because_each_opens_an_engine() {
    let directory = Directory::new();
    std::fs::create_dir_all(directory.path()).unwrap();
    let server = ChildServer::start(&["--dir", &directory.path(), "--engine", "hybridlog:data"]);
    server.client().check("SETRANGE key 4000000 x", ":4000001\r\n");
    let mut backups = [(); 6].map(|()| server.client());
    backups.iter_mut().for_each(|backup| backup.check("REPLCONF rdb-only 1", "+OK\r\n"));
    backups.iter_mut().for_each(|backup| backup.send(b"SYNC\r\n"));
    let copying_threads = || {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", server.child.id())).unwrap();
        let names = tasks.flatten().flat_map(|it| std::fs::read_to_string(it.path().join("comm")));
        names.filter(|name| name.starts_with("ferrokit-copy")).count()
    };
    for backup in &mut backups {
        backup.0.set_nonblocking(true).unwrap();
        until("the file comes", || {
            // One may be ending as the next one begins.
            assert!(copying_threads() <= 2);
            let mut byte = [0];
            backup.0.read(&mut byte).is_ok() && byte == *b"$"
        });
    }
}
