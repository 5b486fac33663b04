//! `archive-url` and `ferrokit-server restore`: the procedures of docs/recovery.md.

#![expect(clippy::disallowed_methods, clippy::unwrap_used, reason = "an operator's files")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Stdio;

use crate::support::{
    ChildServer, Client, Directory, TestServer, Value, command, info_field, refusal, server_millis,
    until,
};

const OK: &str = "+OK\r\n";

/// A working directory with an archive, and the stores that use it.
struct Site {
    directory: Directory,
    engine: &'static str,
}

impl Site {
    fn new(engine: &'static str) -> Self {
        let directory = Directory::new();
        std::fs::create_dir_all(directory.path()).unwrap();
        Self { directory, engine }
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.directory.path())
    }

    fn url(&self, store: &str) -> String {
        format!("{}:{}?memory=64MiB", self.engine, self.path(store))
    }

    fn serve(&self, store: &str, options: &[&str]) -> ChildServer {
        let url = self.url(store);
        let common = ["--engine", &url, "--io-threads", "1", "--enable-debug-command", "yes"];
        ChildServer::start(&[&common, options].concat())
    }

    fn serve_archived(&self, store: &str, options: &[&str]) -> ChildServer {
        let archive = self.path("archive");
        self.serve(
            store,
            &[&["--archive-url", &archive, "--archive-interval", "20"], options].concat(),
        )
    }

    /// Runs the tool, and returns what it writes.
    fn restore(&self, options: &[&str]) -> Result<String, String> {
        let mut command = command(&["restore", "--from", &self.path("archive")]);
        let output = command.args(options).stdout(Stdio::piped()).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    fn restore_to(&self, time: &str, store: &str) -> Result<String, String> {
        self.restore(&["--to", time, "--engine", &self.url(store)])
    }

    fn serve_before_last_flush(&self) -> ChildServer {
        let listing = self.restore(&["--list"]).unwrap();
        let flush = listing.lines().rfind(|line| line.starts_with("flush")).expect(&listing);
        self.restore_to(flush.split(' ').next_back().unwrap(), "restored").unwrap();
        self.serve("restored", &[])
    }
}

fn until_archived(client: &mut Client) {
    until("all is archived", || {
        info_field(client, "archive_oldest_time") != "0"
            && info_field(client, "archive_backlog_bytes") == "0"
    });
}

fn shut_down(server: ChildServer) {
    server.client().send(b"SHUTDOWN\r\n");
    server.expect_success();
}

/// Writes all types, large enough for pages, and then edits them.
fn fill(client: &mut Client, round: u32) {
    let members = |between: &str| -> String {
        (0..600).map(|it| format!(" {between}member-{round}-{it:030}")).collect()
    };
    for words in [
        format!("RPUSH list{}", members("")),
        format!("SADD set{}", members("")),
        format!("ZADD board{}", members("7 ")),
        format!("HSET hash{}", members("")),
        format!("XADD stream * round {round}"),
        format!("APPEND long {}", "x".repeat(100_000)),
        format!("SET session:{round} ada EX 100000"),
        "LPOP list 7".to_owned(),
        "ZPOPMIN board".to_owned(),
        "INCR counter".to_owned(),
        "MULTI".to_owned(),
        "SWAPDB 0 1".to_owned(),
        "INCR swapped".to_owned(),
        "EXEC".to_owned(),
    ] {
        let reply = client.ask(&words);
        assert!(!matches!(reply, Value::Error(_)), "{reply:?}");
    }
}

fn digest(client: &mut Client) -> String {
    client.ask("DEBUG DIGEST").text().to_owned()
}

#[test]
fn the_moment_before_a_flushall_is_restored_and_served() {
    for engine in ["hybridlog", "lsm"] {
        let site = Site::new(engine);
        let server = site.serve_archived("data", &[]);
        let mut client = server.client();
        fill(&mut client, 0);
        until_archived(&mut client);
        fill(&mut client, 1);
        server.kill();
        let server = site.serve_archived("data", &[]);
        let mut client = server.client();
        fill(&mut client, 2);
        let before = digest(&mut client);
        // The listing takes a flush and the swap just before it for one command.
        let swapped_at = server_millis(&mut client);
        until("the swap is past", || server_millis(&mut client) > swapped_at + 150);
        client.check("FLUSHALL", OK);
        client.check("SET after flush", OK);
        until_archived(&mut client);
        assert_eq!(info_field(&mut client, "archive_gaps"), "0");

        let listing = site.restore(&["--list"]).unwrap();
        let flush = listing.lines().rfind(|line| line.starts_with("flush")).unwrap();
        let moment = flush.split(' ').next_back().unwrap();
        let told = site.restore_to(moment, "restored").unwrap();
        assert!(told.contains(&format!("restored {moment} into")), "{told}");
        shut_down(server);
        let server = site.serve_archived("restored", &["--archive-interval", "100000"]);
        let mut client = server.client();
        assert_eq!(digest(&mut client), before, "{listing}");

        // The restored store goes on in the same archive, with a last upload at its shutdown.
        fill(&mut client, 3);
        let at_the_end = digest(&mut client);
        shut_down(server);
        site.restore_to("latest", "latest").unwrap();
        assert_eq!(digest(&mut site.serve("latest", &[]).client()), at_the_end);
    }
}

#[test]
fn the_moment_before_a_deferred_flush_precedes_its_commit() {
    let site = Site::new("hybridlog");
    let server = site.serve_archived("data", &[]);
    let mut client = server.client();
    client.check("CDC.CREATE feed PREFIX order:", OK);
    client.check("SET order:1 paid", OK);
    until_archived(&mut client);
    // With a feed, a flush is a commit that swaps follow. A long commit parts them by milliseconds.
    client.ask("MULTI");
    client.ask("FLUSHALL");
    for number in 0..5000 {
        client.ask(&format!("SET other:{number} {number:0500}"));
    }
    assert!(matches!(client.ask("EXEC"), Value::Array(_)));
    until_archived(&mut client);

    let restored = site.serve_before_last_flush();
    restored.client().check("MGET order:1 other:0", "*2\r\n$4\r\npaid\r\n$-1\r\n");
}

#[test]
fn the_flush_of_shared_keys_is_listed_with_its_beginning() {
    for flush in ["FLUSHDB", "FLUSHALL"] {
        let site = Site::new("hybridlog");
        let server = site.serve_archived("data", &["--region", "eu", "--region-databases", "0"]);
        let mut client = server.client();
        until("the region is open", || info_field(&mut client, "region_state") == "live");
        client.check("DEBUG POPULATE 5000", OK);
        until_archived(&mut client);
        let written_at = server_millis(&mut client);
        until("the writes are past", || server_millis(&mut client) > written_at);
        client.check(flush, OK);
        until_archived(&mut client);
        site.serve_before_last_flush().client().check("DBSIZE", ":5000\r\n");
    }
}

#[test]
fn unlogged_writes_of_a_run_without_the_archive_are_not_missed() {
    let site = Site::new("hybridlog");
    shut_down(site.serve_archived("data", &[]));
    let server = site.serve("data", &["--appendonly", "no"]);
    server.client().check("SET unlogged yes", OK);
    shut_down(server);
    shut_down(site.serve_archived("data", &[]));
    site.restore_to("latest", "restored").unwrap();
    site.serve("restored", &[]).client().check("GET unlogged", "$3\r\nyes\r\n");
}

#[test]
fn a_failing_destination_is_reported_and_stops_no_write() {
    let site = Site::new("lsm");
    std::fs::write(site.path("archive"), "a file is in the way").unwrap();
    std::fs::write(site.path("key"), [7; 32]).unwrap();
    let server = site.serve_archived("data", &["--archive-key-file", &site.path("key")]);
    let mut client = server.client();
    client.check("SET greeting hello", OK);
    assert_eq!(info_field(&mut client, "archive_enabled"), "1");
    assert_eq!(info_field(&mut client, "archive_last_status"), "err");
    assert_ne!(info_field(&mut client, "archive_failures"), "0");
    assert!(info_field(&mut client, "archive_last_error").contains(&site.path("archive")));
    std::fs::remove_file(site.path("archive")).unwrap();
    until_archived(&mut client);
    assert_eq!(info_field(&mut client, "archive_last_status"), "ok");
    assert_eq!(info_field(&mut client, "archive_lag_seconds"), "0");
    assert!(site.restore(&["--list"]).unwrap_err().contains("no key is given"));

    client.check("CONFIG SET archive-checkpoint-interval 1", OK);
    until("there is a second checkpoint", || {
        client.ask("INCR counter");
        let listing = site.restore(&["--list", "--archive-key-file", &site.path("key")]);
        listing.is_ok_and(|listing| listing.matches("\ncheckpoint ").count() >= 2)
    });
}

#[test]
fn the_archive_has_metrics() {
    let site = Site::new("lsm");
    let server = TestServer::with("lsm:{}", |config| {
        config.set("archive-url", &site.path("archive")).unwrap();
        config.set("metrics-addr", "127.0.0.1:0").unwrap();
    });
    until_archived(&mut server.client());
    let mut http = TcpStream::connect(server.server.metrics_address().unwrap()).unwrap();
    http.write_all(b"GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
    let mut metrics = String::new();
    http.read_to_string(&mut metrics).unwrap();
    for line in ["enabled 1", "last_status 1", "lag_seconds 0", "failures_total 0", "oldest_time 1"]
    {
        assert!(metrics.contains(&format!("\nferrokit_archive_{line}")), "{metrics}");
    }
}

#[test]
fn mistakes_are_refused_with_their_cause() {
    let site = Site::new("lsm");
    assert!(site.restore(&["--list"]).unwrap_err().contains("there is no archive here"));
    shut_down(site.serve_archived("data", &[]));
    for (outcome, why) in [
        (site.restore(&[]), "--to or --list is missing"),
        (site.restore(&["--list", "--to", "latest"]), "--list goes without"),
        (site.restore(&["--to", "latest", "--timeline", "7"]), "16 hex digits"),
        (site.restore_to("yesterday", "new"), "such as 2027-01-05T10:00:00Z"),
        (site.restore_to("2001-01-01T00:00:00+01:00", "new"), "the archive has from 20"),
        (site.restore_to("latest", "data"), "the directory is in use"),
        (site.restore(&["--to", "latest", "--dir", &site.path("")]), "the archive is of lsm"),
    ] {
        let error = outcome.unwrap_err();
        assert!(error.contains(why), "{error}");
    }
    for (url, why) in
        [(site.url("other"), "another store"), ("memory:".into(), "cannot be archived")]
    {
        let error =
            refusal(&["--port", "0", "--engine", &url, "--archive-url", &site.path("archive")]);
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn a_moment_within_a_full_sync_is_refused() {
    let site = Site::new("hybridlog");
    let server = site.serve_archived("store", &[]);
    let mut client = server.client();
    until_archived(&mut client);
    // A Redis that stops within its file.
    let primary = TcpListener::bind("127.0.0.1:0").unwrap();
    client.ask(&format!("REPLICAOF 127.0.0.1 {}", primary.local_addr().unwrap().port()));
    let mut link = primary.accept().unwrap().0;
    for line in BufReader::new(link.try_clone().unwrap()).lines() {
        match line.unwrap().as_str() {
            "PING" => link.write_all(b"+PONG\r\n").unwrap(),
            "REPLCONF" | "INFO" => link.write_all(b"+OK\r\n").unwrap(),
            "PSYNC" => break,
            _ => {}
        }
    }
    write!(link, "+FULLRESYNC {} 0\r\n$1000\r\nREDIS0011", "a".repeat(40)).unwrap();
    until("the sync", || matches!(client.ask("DBSIZE"), Value::Error(_)));
    shut_down(server);
    let refusal = site.restore_to("latest", "restored").unwrap_err();
    assert!(refusal.contains("only a part of the data"), "{refusal}");
}

#[test]
fn a_fresh_volume_takes_a_restore_and_keeps_its_lost_and_found() {
    let site = Site::new("lsm");
    let server = site.serve_archived("live", &[]);
    let mut client = server.client();
    client.check("SET k v", "+OK\r\n");
    until_archived(&mut client);
    shut_down(server);
    let found = site.path("volume/lost+found/#12");
    std::fs::create_dir_all(&found).unwrap();
    site.restore_to("latest", "volume").unwrap();
    assert!(std::fs::exists(found).unwrap());
    assert_eq!(site.serve("volume", &[]).client().ask("GET k").text(), "v");
}
