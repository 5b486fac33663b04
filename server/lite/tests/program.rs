//! The program serves Redis' commands, and names the full server for all that it lacks.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests of a real process")]

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use ferrokit_testing::{PATIENCE, eventually, until};
use tempfile::tempdir;

const ADVICE: &str = "needs the full server, ferrokit-server";

struct Process(Child);

impl Process {
    fn start(directory: &Path, arguments: &[&str]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ferrokit-server-lite"));
        command.current_dir(directory).args(arguments).args([
            "--port",
            "0",
            "--unixsocket",
            "socket",
        ]);
        Self(command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap())
    }

    fn refusal(mut self) -> String {
        assert_eq!(eventually(|| self.0.try_wait().unwrap()).code(), Some(1));
        std::io::read_to_string(self.0.stderr.take().unwrap()).unwrap()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

fn serve(directory: &Path) -> Process {
    let process = Process::start(directory, &[]);
    until("the engine is open", || ask(directory, "DBSIZE").starts_with(':'));
    process
}

/// The first line of the reply.
fn ask(directory: &Path, request: &str) -> String {
    let mut socket = eventually(|| UnixStream::connect(directory.join("socket")).ok());
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket.write_all(format!("{request}\r\n").as_bytes()).unwrap();
    BufReader::new(socket).lines().next().unwrap().unwrap()
}

#[test]
fn a_write_survives_a_kill() {
    let directory = tempdir().unwrap();
    for expected in [":1", ":2"] {
        let _server = serve(directory.path());
        assert_eq!(ask(directory.path(), "INCR starts"), expected);
    }
}

#[test]
fn absent_commands_name_the_full_server() {
    let directory = tempdir().unwrap();
    let _server = serve(directory.path());
    for request in
        ["JSON.GET a", "vcard a", "TENANT LIST", "CLUSTER INFO", "CONFIG SET region-user a"]
    {
        let reply = ask(directory.path(), request);
        assert!(reply.starts_with("-ERR") && reply.contains(ADVICE), "{request}: {reply}");
    }
    assert!(!ask(directory.path(), "REGIONAL").contains(ADVICE));
}

#[test]
fn absent_options_and_tools_name_the_full_server() {
    for arguments in [["--cluster-enabled", "yes"], ["--region", "eu"], ["export", "a.rdb"]] {
        let directory = tempdir().unwrap();
        let refusal = Process::start(directory.path(), &arguments).refusal();
        assert!(refusal.contains(ADVICE), "{refusal}");
    }
}

#[test]
fn a_store_with_tenants_is_refused() {
    let fixture = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../frontends/resp/tests/fixtures/tenant-store-1/data"
    );
    let directory = tempdir().unwrap();
    let copy = directory.path().join("data");
    assert!(Command::new("cp").args(["-R", fixture]).arg(copy).status().unwrap().success());
    let refusal = Process::start(directory.path(), &["--engine", "lsm:data"]).refusal();
    assert!(refusal.contains(&format!("a store with tenants {ADVICE}")), "{refusal}");
}

#[test]
fn the_help_lists_only_the_parameters_that_it_takes() {
    let program = env!("CARGO_BIN_EXE_ferrokit-server-lite");
    let output = Command::new(program).arg("--help").output().unwrap();
    assert!(output.status.success());
    let help = String::from_utf8(output.stdout).unwrap();
    for part in ["--port <", "[default: 6379] [env: FERROKIT_PORT]", "--slaveof", "allkeys-lru|"] {
        assert!(help.contains(part), "{part} is missing from {help}");
    }
    assert!(!help.contains("--cluster-enabled"), "{help}");
}
