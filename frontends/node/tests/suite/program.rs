//! The binary, as an operator uses it.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use ferrokit_client::{Transact, Txn};
use ferrokit_proto::v1::GetRequest;
use ferrokit_proto::v1::node_client::NodeClient;
use rustix::process::Signal;
use tonic::transport::Endpoint;

use crate::process::{Directory, PATIENCE, Process, ends, eventually};
use crate::support::{LSM, Served};

const MEMORY: &str = "--engine memory:";
/// Two entries of /user and one of /system. Every later version must restore it.
const FORMAT_1: &[u8] = include_bytes!("../fixtures/format-1.backup");

#[test]
fn it_serves_without_arguments_tells_systemd_and_keeps_data_over_sigterm() {
    let directory = Directory::new();
    let socket = directory.0.join("notify");
    let systemd = UnixDatagram::bind(&socket).unwrap();
    systemd.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut node = directory.spawn(directory.command("").env("NOTIFY_SOCKET", &socket));
    node.ask("set key value");
    node.process.signal(Signal::TERM);
    assert_eq!(node.process.exit_code(), Some(0));
    for state in ["STATUS=Opening", "READY=1", "STOPPING=1"] {
        let mut told = [0; 100];
        let len = systemd.recv(&mut told).unwrap();
        assert!(told[..len].starts_with(state.as_bytes()), "{state}");
    }
    assert_eq!(directory.serve("").ask("get key"), "value\n");
}

#[test]
fn flags_count_for_more_than_variables_and_those_for_more_than_the_file() {
    let directory = Directory::new();
    directory.write(
        "node.toml",
        "\u{feff}engine = 'memory:'\r\nloglevel = 'debug'\r\nbuffer_bytes = '65MiB'\r\n\
        listen = ['127.0.0.1:0', '127.0.0.1:0']\r\nstall-timeout = '41s'\r\n[limits]\r\n\
        max-watches = 11\r\nmax-backups = 12\r\nmax-connections = 13\r\n",
    );
    let mut command =
        directory.command("--max-connections 33 --threads 1 --transaction-age 7000ms");
    let node = directory.spawn(command.envs([
        ("FERROKIT_NODE_CONFIG", "node.toml"),
        ("FERROKIT_NODE_MAX_BACKUPS", "22"),
        ("FERROKIT_NODE_MAX_CONNECTIONS", "23"),
        ("FERROKIT_ENGINE", "of-the-server:"),
        ("FERROKIT_NODE_TOKEN", "secret"),
    ]));
    assert_eq!(node.logged("unknown variables are ignored names="), "FERROKIT_NODE_TOKEN");
    assert!(node.ask("status").contains("limits.transaction_age_ms\t7000\n"));
    let config = node.logged("starting config=");
    for field in [
        "listen: [127.0.0.1:0]",
        "threads: 1",
        "max_watches: 11",
        "max_backups: 22",
        "max_connections: 33",
        "buffer_bytes: 68157440",
        "stall_timeout: 41s",
    ] {
        assert!(config.contains(field), "{field} in {config}");
    }
}

#[test]
fn the_sizes_that_are_not_given_follow_the_budget_of_memory() {
    let directory = Directory::new();
    let node = directory.serve("--memory-budget 512MiB --metrics-addr 127.0.0.1:0");
    let sizes = "536870912 engine=134217728 versions=67108864 buffers=67108864 raft_log=0";
    assert_eq!(node.logged("memory, in bytes budget="), sizes);
    node.logged("ready to accept connections");
    assert!(node.http("/metrics").contains("engine_memory_limit_bytes 134217728\n"));
    assert!(!String::from_utf8_lossy(&directory.read("log")).contains("lack of memory"));

    let directory = Directory::new();
    let node = directory.serve("--memory-budget 512MiB --engine lsm:data?memory=1GiB");
    assert!(node.logged("memory, in bytes budget=").contains(" engine=1073741824 "));
    node.logged("the node may be killed for lack of memory");
}

#[test]
fn a_bad_configuration_is_refused_with_its_place() {
    let directory = Directory::new();
    let refused = |command: &mut std::process::Command, complaint: &str| {
        let mut node = directory.spawn(command);
        assert_eq!(node.process.exit_code(), Some(1), "{complaint}");
        node.logged(complaint);
    };
    for (arguments, text, complaint) in [
        ("--config f", &b"\nthread = 1"[..], "f, line 2: thread: unknown option"),
        ("--config f", b"threads = -1", "f, line 1: threads: invalid value"),
        ("--config f", b"threads = [1, 2]", "one value"),
        ("--config f", b"max-watches = 1\n[a]\nmax_watches = 2", "line 3: max-watches: line 1"),
        ("--config f", b"logfile = false", "logfile: it is no switch"),
        ("--config f", b"buffer-bytes = '99999999999TiB'", "such as 256MiB"),
        ("--config f", b"\xFF\xFEa\0", "UTF-16"),
        ("--config f", b"# \xE9", "not UTF-8"),
        ("--config absent", b"", "--config absent"),
        ("--token-file f", b"# none\n\n", "must hold a token"),
        ("--tls-client-ca-file f", b"", "TLS needs both"),
    ] {
        directory.write("f", text);
        refused(&mut directory.command(arguments), complaint);
    }
    let variable = "FERROKIT_NODE_STALL_TIMEOUT";
    refused(directory.command("").env(variable, "5"), variable);
}

#[test]
fn secrets_come_from_files_and_stay_out_of_the_log() {
    let directory = Directory::new();
    directory.write("tokens", "\u{feff}old-secret\r\n# next year\r\nnew-secret\r\n");
    directory.write("new", "new-secret");
    directory.write("pem", include_bytes!("../fixtures/self-signed.pem"));
    let identity = "--tls-cert-file pem --tls-key-file pem";
    let node = directory.serve(&format!(
        "{MEMORY} --loglevel debug --token-file tokens {identity} --tls-client-ca-file pem"
    ));
    let tls = "--tls-ca-file pem --tls-server-name node.test";
    node.ask(&format!("set a 1 {tls} {identity} --token-file tokens"));
    assert_eq!(node.ask(&format!("get a {tls} {identity} --token-file new")), "1\n");
    ends(&mut node.cli(&format!("get a {tls} {identity}")), 3, "token");
    ends(&mut node.cli(&format!("get a {tls} --token-file new --timeout 500ms")), 3, "");
    assert!(!String::from_utf8_lossy(&directory.read("log")).contains("-secret"));
}

#[test]
fn metrics_and_health_are_served() {
    let directory = Directory::new();
    let node = directory.serve("--engine memory: --metrics-addr 127.0.0.1:0");
    node.ask("set a 1");
    assert!(node.http("/health").ends_with("\r\n\r\nok\n"));
    let metrics = node.http("/metrics");
    assert!(metrics.contains("\nferrokit_node_loading 0\n"), "{metrics}");
    assert!(metrics.contains("\nferrokit_engine_"), "{metrics}");
}

#[tokio::test]
async fn a_call_is_logged_with_its_trace() {
    let directory = Directory::new();
    let node = directory.serve("--engine memory: --loglevel debug");
    let url = format!("http://{}", node.logged("ready to accept connections listen="));
    let mut request = tonic::Request::new(GetRequest::default());
    request.metadata_mut().insert("traceparent", "00-abc-def-01".parse().unwrap());
    NodeClient::new(Endpoint::from_shared(url).unwrap().connect_lazy()).get(request).await.unwrap();
    assert!(node.logged("call{method=Get peer=127.0.0.1:").contains("00-abc-def-01"));
}

#[test]
fn sighup_opens_the_log_again() {
    let directory = Directory::new();
    let mut node = directory.serve("--engine memory: --logfile log --log-format json");
    node.logged(r#""message":"ready to accept connections""#);
    fs::remove_file(directory.0.join("log")).unwrap();
    node.process.signal(Signal::HUP);
    eventually(|| fs::metadata(directory.0.join("log")).ok());
    node.process.signal(Signal::INT);
    assert_eq!(node.process.exit_code(), Some(0));
    node.logged("stopped");
}

#[test]
fn any_bytes_go_in_and_out() {
    let directory = Directory::new();
    let node = directory.serve(MEMORY);
    let input = |bytes: &[u8]| {
        directory.write("input", bytes);
        File::open(directory.0.join("input")).unwrap()
    };
    let bytes: Vec<u8> = (0..=255).collect();
    ends(node.cli(r"set \x00\xFF --stdin").stdin(input(&bytes)), 0, "");
    ends(node.cli("set copy").arg(node.ask(r"get \x00\xff").trim_end()), 0, "");
    ends(node.cli("set copy --stdin").stdin(input(&[0; 100_001])), 3, "longer than");
    assert_eq!(ends(&mut node.cli("get copy --raw"), 0, ""), bytes);
    node.ask("clear copy");
    assert_eq!(ends(&mut node.cli("get copy"), 1, ""), b"");
    for wrong in [r"get \x0", r"get a\", r"get \q", "set a", "set a b --stdin"] {
        ends(&mut node.cli(wrong), 2, "");
    }
}

#[test]
fn ranges_are_selected_and_a_closed_pipe_fails_only_a_backup() {
    let directory = Directory::new();
    let node = directory.serve(MEMORY);
    for entry in ["a -1", "ab 2", "b 3", "--system aa 4"] {
        node.ask(&format!("set {entry}"));
    }
    assert_eq!(node.ask("range --prefix a"), "a\t-1\nab\t2\n");
    assert_eq!(node.ask("range ab b"), "ab\t2\n");
    assert_eq!(node.ask("range --reverse --limit 2"), "b\t3\nab\t2\n");
    for (arguments, code) in [("range", 0), ("watch a", 0), ("status", 0), ("backup -", 3)] {
        // Unlike a pipe's, this end stays closed while another test's new child holds a copy of it.
        let (closed, _other) = std::os::unix::net::UnixStream::pair().unwrap();
        closed.shutdown(std::net::Shutdown::Write).unwrap();
        ends(node.cli(arguments).stdout(std::os::fd::OwnedFd::from(closed)), code, "");
    }
}

#[test]
fn a_watch_prints_each_state_at_once() {
    let directory = Directory::new();
    let node = directory.serve(MEMORY);
    let output = File::create(directory.0.join("seen")).unwrap();
    let mut watch = Process(node.cli("watch a --limit 3").stdout(output).spawn().unwrap());
    for (seen, change) in [("clear\n", "set a 1"), ("clear\nset\t1\n", "clear a")] {
        eventually(|| (directory.read("seen") == seen.as_bytes()).then_some(()));
        node.ask(change);
    }
    assert_eq!(watch.exit_code(), Some(0));
    assert_eq!(directory.read("seen"), b"clear\nset\t1\nclear\n");
}

#[test]
fn every_format_is_restored_and_the_last_is_written() {
    let assert_restores = |backup: &[u8]| {
        let directory = Directory::new();
        let node = directory.serve(MEMORY);
        directory.write("old", backup);
        assert_eq!(node.ask("restore old"), "3 entries restored\n");
        assert_eq!(node.ask("range"), "\\x00\t\n\\xff\\x09\t\\\\\\x0a\n");
        assert_eq!(node.ask("range --system"), "a\t1\n");
    };
    assert_restores(FORMAT_1);
    let directory = Directory::new();
    let node = directory.serve(MEMORY);
    directory.write("old", FORMAT_1);
    node.ask("restore old");
    assert_eq!(node.ask("backup new"), "3 entries written\n");
    assert_eq!(directory.read("new")[..16], FORMAT_1[..16], "the header");
    assert_restores(&directory.read("new"));
    assert_eq!(fs::metadata(directory.0.join("new")).unwrap().permissions().mode() & 0o77, 0);
    assert_restores(&ends(&mut node.cli("backup -"), 0, ""));
    ends(&mut node.cli("backup ."), 3, "not a regular file");
    ends(&mut node.cli(&format!("backup {}", "n".repeat(300))), 3, "too long");
    assert_eq!(fs::read_dir(&directory.0).unwrap().count(), 3, "log, old, new and nothing else");
}

#[test]
fn a_backup_of_several_batches_moves_to_an_unordered_engine_with_small_transactions() {
    let here = Directory::new();
    let there = Directory::new();
    let source = here.serve(MEMORY);
    let target = there.serve("--engine hybridlog:./data?memory=1MiB");
    let value = "v".repeat(100_000);
    for key in 0..13 {
        source.ask(&format!("set {key} {value}"));
    }
    source.ask("backup file");
    there.write("file", here.read("file"));
    target.ask("set --system other 1");
    ends(&mut target.cli("restore file"), 3, "the node has data");
    ends(&mut target.cli("get 0"), 1, "");
    target.ask("restore file --merge");
    assert!((0..13).all(|key| target.ask(&format!("get {key} --raw")) == value));
    assert_eq!(target.ask("get --system other"), "1\n");
}

#[tokio::test]
async fn versionstamps_after_a_restore_are_above_those_of_the_backup() {
    let directory = Directory::new();
    let source = Served::new(LSM);
    let target = Served::new(LSM);
    // A node's timestamps begin at the time of its start.
    source.machine.clock().advance(Duration::from_secs(3600));
    let source = source.after_power_loss();
    let stamp = async |served: &Served| {
        let txn = served.client().await.begin().await.unwrap();
        txn.set("a", "").await.and(txn.commit().await).unwrap().unwrap().0
    };
    let before = stamp(&source).await;
    for (served, action) in [(&source, "backup"), (&target, "restore")] {
        let arguments = format!("cli --url cluster://{} {action} file", served.address());
        ends(&mut directory.command(&arguments), 0, "");
    }
    assert!(stamp(&target).await > before);
    assert!(stamp(&target.after_power_loss()).await > before);
}

#[test]
fn nothing_of_a_damaged_backup_is_restored() {
    let directory = Directory::new();
    let node = directory.serve(MEMORY);
    let mut damaged = vec![[FORMAT_1, &[0][..]].concat()];
    for at in 0..FORMAT_1.len() {
        let mut changed = FORMAT_1.to_vec();
        changed[at] ^= 1;
        damaged.extend([changed, FORMAT_1[..at].to_vec()]);
    }
    for bytes in damaged {
        directory.write("file", bytes);
        ends(&mut node.cli("restore file"), 3, "file: ");
    }
    assert_eq!(node.ask("backup file"), "0 entries written\n");
    assert_eq!(
        ends(&mut directory.command("cli restore --check file"), 0, ""),
        b"0 entries verified\n"
    );
}

#[test]
fn the_manuals_of_the_package_are_written() {
    let directory = Directory::new();
    ends(&mut directory.command("manuals ."), 0, "");
    for name in [
        "ferrokit-node-cli-restore.1",
        "ferrokit-node.bash",
        "_ferrokit-node",
        "ferrokit-node.fish",
    ] {
        assert!(String::from_utf8_lossy(&directory.read(name)).contains("merge"), "{name}");
    }
}
