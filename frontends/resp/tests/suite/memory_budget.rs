//! The sizes that are not given follow `memory-budget`.

use crate::support::{ChildServer, Client, Directory, TestServer, info_field, refusal};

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
fn given_sizes_stay_and_get_a_warning_if_they_do_not_fit() {
    for (options, parameters, engine_mib, search_mib) in [
        ("?memory=512MiB", "--memory-budget 256mb", 512, 32),
        // The former default counts as given too.
        ("", "--memory-budget 256mb --search-max-memory 1gb", 128, 1024),
    ] {
        let directory = Directory::new();
        let server = start(&directory, options, parameters);
        let mut client = server.client();
        assert_eq!(engine_bytes(&mut client), engine_mib * MIB);
        assert_eq!(size(&mut client, "search-max-memory"), search_mib * MIB);
        assert!(server.log.contains(WARNING), "{}", server.log);
    }
    let server = ChildServer::start(&["--engine", "memory:", "--memory-budget", "100000gb"]);
    assert!(server.log.contains("memory-budget is more than the "), "{}", server.log);
    let refused = refusal(&["--port", "0", "--engine", "lsm:data?memory=much"]);
    assert!(refused.contains("\"memory\" is \"much\""));
}
