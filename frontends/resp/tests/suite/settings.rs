//! Parameters: CONFIG, and the sources from which a server reads them at the start.

use std::process::Stdio;

use crate::support::{
    ChildServer, Client, Directory, TestServer, Value, command, refusal, refusal_of,
};

const OK: &str = "+OK\r\n";
const FAILED: &str = "-ERR CONFIG SET failed (possibly related to argument ";

#[track_caller]
fn value(client: &mut Client, name: &str) -> String {
    match client.ask(&format!("CONFIG GET {name}")).array() {
        [shown, value] => {
            assert_eq!(shown.text(), name);
            value.text().to_owned()
        }
        other => panic!("{name}: {other:?}"),
    }
}

fn on_memory() -> (TestServer, Client) {
    let server = TestServer::on("memory:");
    let client = server.client();
    (server, client)
}

#[test]
fn config_get_takes_names_and_patterns_and_answers_each_name_once() {
    let (_server, mut client) = on_memory();
    client.check("CONFIG GET save", "*2\r\n$4\r\nsave\r\n$0\r\n\r\n");
    client.check("CONFIG GET nope", "*0\r\n");
    client.check("CONFIG GET nope nope*", "*0\r\n");
    client.check("CONFIG GET Databases", "*2\r\n$9\r\nDatabases\r\n$2\r\n16\r\n");
    assert_eq!(client.ask("CONFIG GET maxm*").array().len(), 10);
    assert_eq!(client.ask("CONFIG GET maxmemory maxm* MAXMEMORY").array().len(), 10);
    client.check("CONFIG GET *aveof", "*2\r\n$7\r\nslaveof\r\n$0\r\n\r\n");
    assert_eq!(client.ask("CONFIG GET slaveof replicaof").array().len(), 4);
    client.check("CONFIG GET", "-ERR wrong number of arguments for 'config|get' command\r\n");
    client.check("CONFIG HELP x", "-ERR wrong number of arguments for 'config|help' command\r\n");
    assert_eq!(client.ask("CONFIG HELP").array().len(), 11);
    client.check("CONFIG FOO", "-ERR unknown subcommand 'FOO'. Try CONFIG HELP.\r\n");
}

#[test]
fn config_set_refuses_in_the_words_of_redis() {
    let (_server, mut client) = on_memory();
    let integer = "argument couldn't be parsed into an integer";
    for (words, error) in [
        ("tcp-backlog 5", "'tcp-backlog') - can't set immutable config"),
        ("databases 3", "'databases') - can't set immutable config"),
        ("timeout abc", &*format!("'timeout') - {integer}")),
        ("timeout 5k", &*format!("'timeout') - {integer}")),
        ("timeout -1", "'timeout') - argument must be between 0 and 2147483647 inclusive"),
        ("maxclients 0", "'maxclients') - argument must be between 1 and 4294967295 inclusive"),
        ("maxmemory xx", "'maxmemory') - argument must be a memory value"),
        ("maxmemory -1", "'maxmemory') - argument must be a memory value"),
        ("maxmemory 1.5gb", "'maxmemory') - argument must be a memory value"),
        ("appendonly maybe", "'appendonly') - argument must be 'yes' or 'no'"),
        (
            "appendfsync nope",
            "'appendfsync') - argument(s) must be one of the following: everysec, always, no",
        ),
        (
            "maxmemory-policy nope",
            "'maxmemory-policy') - argument(s) must be one of the following: volatile-lru, \
             volatile-lfu, volatile-random, volatile-ttl, allkeys-lru, allkeys-lfu, \
             allkeys-random, noeviction",
        ),
        (
            "notify-keyspace-events KEQ",
            "'notify-keyspace-events') - Invalid event class character. Use 'Ag$lshzxeKEtmdnocaSTIV'.",
        ),
        (
            "latency-tracking-info-percentiles x",
            "'latency-tracking-info-percentiles') - Invalid latency-tracking-info-percentiles \
             parameters",
        ),
        ("cluster-port 1", "'cluster-port') - can't set immutable config"),
        ("timeout 1 timeout 2", "'timeout') - duplicate parameter"),
        ("replicaof x", "'replicaof') - can't set immutable config"),
    ] {
        client.check(&format!("CONFIG SET {words}"), &format!("{FAILED}{error}\r\n"));
    }
    client.check(
        "CONFIG SET nope 1",
        "-ERR Unknown option or number of arguments for CONFIG SET - 'nope'\r\n",
    );
    client.check("CONFIG SET timeout 1 appendonly", "-ERR syntax error\r\n");
    client
        .check("CONFIG SET timeout", "-ERR wrong number of arguments for 'config|set' command\r\n");
    let Value::Error(error) = client.ask("CONFIG SET maxclients 1000000000") else { panic!() };
    assert!(error.contains("The operating system is not able to handle"), "{error}");
    assert_ne!(value(&mut client, "maxclients"), "1000000000");
}

#[test]
fn config_set_takes_all_or_nothing() {
    let (_server, mut client) = on_memory();
    client.check("CONFIG SET timeout 7 MaxMemory 1gb slowlog-max-len 5", OK);
    assert_eq!(value(&mut client, "timeout"), "7");
    assert_eq!(value(&mut client, "maxmemory"), "1073741824");
    for wrong in ["maxmemory x", "nope 1", "databases 1", "timeout 9", "maxclients 1000000000"] {
        let reply = client.ask(&format!("CONFIG SET timeout 8 slowlog-max-len 6 {wrong}"));
        assert!(matches!(reply, Value::Error(_)), "{wrong}: {reply:?}");
        assert_eq!(value(&mut client, "timeout"), "7", "{wrong}");
        assert_eq!(value(&mut client, "slowlog-max-len"), "5", "{wrong}");
    }
    assert_ne!(value(&mut client, "maxclients"), "1000000000");
}

/// CONFIG SET accepts what CONFIG GET shows, and changes nothing then.
#[test]
fn what_is_shown_can_be_set() {
    let (_server, mut client) = on_memory();
    let all = |client: &mut Client| client.ask("CONFIG GET *").array().to_vec();
    let before = all(&mut client);
    assert!(before.len() > 60, "{}", before.len());
    for pair in before.chunks(2) {
        let name = pair[0].text();
        let value = pair[1].text();
        client.send(&crate::support::request(&["CONFIG", "SET", name, value]));
        match client.read_value() {
            Value::Text(text) => assert_eq!(text, "OK"),
            Value::Error(error) => {
                assert!(
                    error.ends_with("can't set immutable config")
                        || error.ends_with("can't set protected config"),
                    "{error}"
                )
            }
            other => panic!("{name}: {other:?}"),
        }
    }
    assert_eq!(all(&mut client), before);
    for (name, set, shown) in [
        ("notify-keyspace-events", "KEA", "AKE"),
        ("notify-keyspace-events", "g$lshzxet", "g$lshzxet"),
        ("notify-keyspace-events", "g$lshzxetda", "A"),
        ("notify-keyspace-events", "KEnm", "nKEm"),
        ("appendonly", "NO", "no"),
        ("maxmemory-policy", "ALLKEYS-LRU", "allkeys-lru"),
        ("maxmemory", "2k", "2000"),
    ] {
        client.check(&format!("CONFIG SET {name} {set}"), OK);
        assert_eq!(value(&mut client, name), shown);
        client.check(&format!("CONFIG SET {name} {shown}"), OK);
        assert_eq!(value(&mut client, name), shown);
    }
}

/// An engine that keeps nothing refuses durability.
#[test]
fn durability_is_refused_where_it_cannot_be_had() {
    let (_server, mut client) = on_memory();
    assert_eq!(value(&mut client, "appendonly"), "no");
    for words in ["appendfsync always", "appendonly yes"] {
        let Value::Error(error) = client.ask(&format!("CONFIG SET {words}")) else { panic!() };
        assert!(error.contains("memory"), "{error}");
    }
    assert_eq!(value(&mut client, "appendonly"), "no");
    assert_eq!(value(&mut client, "appendfsync"), "everysec");
    let error = refusal(&["--engine", "memory:", "--appendonly", "yes"]);
    assert!(error.contains("needs an engine that keeps data"), "{error}");

    let server = TestServer::on("lsm:{}");
    let mut client = server.client();
    assert_eq!(value(&mut client, "appendonly"), "yes");
    client.check("CONFIG SET appendfsync always", OK);
    client.check("SET k v", OK);
    client.check("CONFIG RESETSTAT", OK);
}

#[expect(clippy::disallowed_methods, clippy::unwrap_used, reason = "a file of an operator")]
fn write(directory: &Directory, name: &str, text: &str) -> String {
    std::fs::create_dir_all(directory.path()).unwrap();
    let path = format!("{}/{name}", directory.path());
    std::fs::write(&path, text).unwrap();
    path
}

#[test]
fn later_sources_take_precedence() {
    let directory = Directory::new();
    let included = write(&directory, "more.conf", "slowlog-max-len 3\n");
    let file = write(
        &directory,
        "redis.conf",
        &format!(
            "# comment\n\n  timeout 11\nMAXMEMORY 1mb\nmaxmemory-samples 9\nrequirepass ''\n\
             logfile \"\"\nengine memory:\nrdbcompression yes\ncluster-enabled no\ntls-port 0\n\
             include {included}\n"
        ),
    );
    let options = [file.as_str(), "--maxmemory-samples", "3", "--maxmemory=4mb", "--port", "0"];
    let mut command = command(&options);
    command.env("FERROKIT_MAXMEMORY", "2mb").env("FERROKIT_TIMEOUT", "12");
    command.env("FERROKIT_BIND", "127.0.0.1 -::1");
    let server = ChildServer::of(command);
    // The log says that the parameter has no effect.
    assert!(server.log.contains("rdbcompression"), "{}", server.log);
    let mut client = server.client();
    for (name, expected) in [
        ("timeout", "12"),
        ("maxmemory", "4194304"),
        ("maxmemory-samples", "3"),
        ("slowlog-max-len", "3"),
        ("bind", "127.0.0.1 -::1"),
        ("port", &server.port.to_string()),
    ] {
        assert_eq!(value(&mut client, name), expected, "{name}");
    }
}

#[test]
fn toml_and_standard_input_are_read() {
    let directory = Directory::new();
    let file = write(
        &directory,
        "server.toml",
        "engine = 'memory:' # here\nbind = ['127.0.0.1']\nport = 0\nlatency_tracking = false\n\
         [memory]\nmaxmemory = '3mb'\nmaxmemory-samples = 4\n",
    );
    let mut started = command(&[&file, "-"]);
    started.stdin(Stdio::piped());
    // The text fits into the pipe before the server reads it.
    let (reader, mut writer) = std::io::pipe().unwrap();
    std::io::Write::write_all(&mut writer, b"maxmemory-samples 8\ntimeout 5\n").unwrap();
    drop(writer);
    started.stdin(reader);
    let server = ChildServer::of(started);
    let mut client = server.client();
    for (name, expected) in [
        ("maxmemory", "3145728"),
        ("maxmemory-samples", "8"),
        ("timeout", "5"),
        ("latency-tracking", "no"),
    ] {
        assert_eq!(value(&mut client, name), expected, "{name}");
    }
}

#[test]
fn what_cannot_be_understood_stops_the_start_with_a_line() {
    let directory = Directory::new();
    for (text, expected) in [
        ("timeout 1\nfoo 1", "line 2: foo: unknown parameter; ferrokit-server --help lists them"),
        ("timeout", "line 1: timeout '': wrong number of arguments"),
        ("timeout 1 2", "line 1: timeout '1 2': wrong number of arguments"),
        ("timeout x", "line 1: timeout 'x': argument couldn't be parsed into an integer"),
        ("logfile \"a", "line 1: a quote is not closed"),
        ("tls-port 6380", "TLS needs a tls-cert-file"),
        ("user alice onn", "line 1: user: Syntax error"),
        ("user a\nuser a", "line 2: user: Duplicate user"),
        ("rename-command FLUSHALL ''", "line 1: rename-command: commands keep their names"),
        ("cluster-enabled maybe", "line 1: cluster-enabled 'maybe'"),
        ("bind localhorst", "'localhorst' is no IP address"),
        ("bind \"\"", "no address to listen on; give --bind"),
    ] {
        let file = write(&directory, "redis.conf", text);
        let error = refusal(&[&file, "--engine", "memory:", "--port", "0"]);
        assert!(error.contains(expected), "{text}: {error}");
    }
    for (text, expected) in [
        ("timeout = 1\nfoo = 1", "line 2: foo: unknown parameter"),
        ("timeout = [[1]]", "line 1: timeout: must be a string, a number, true, false"),
        ("timeout = ", "line 1: "),
        ("[[a]]\nx = 1", "a table cannot stand here"),
    ] {
        let file = write(&directory, "server.toml", text);
        let error = refusal(&[&file, "--engine", "memory:", "--port", "0"]);
        assert!(error.contains(expected), "{text}: {error}");
    }
    let circle = write(&directory, "circle.conf", "");
    write(&directory, "circle.conf", &format!("include {circle}\n"));
    for (options, expected) in [
        (
            &["/nonexistent/a.conf"][..],
            "/nonexistent/a.conf: the configuration file cannot be read",
        ),
        (&[&circle], "is it a circle?"),
        (&["--port"], "--port '': wrong number of arguments"),
        (&["--port", "--loglevel", "verbose"], "--port '--loglevel verbose': wrong number"),
        (&["--foo", "1"], "--foo: unknown parameter"),
        (&["x.conf", "y"], "'y' is no option"),
        (&["--engine", "memory:", "--logfile", "/nonexistent/x"], "choose another file"),
    ] {
        let error = refusal(options);
        assert!(error.contains(expected), "{options:?}: {error}");
    }
    let mut wrong = command(&["--engine", "memory:", "--port", "0"]);
    wrong.env("FERROKIT_MAXCLIENTS", "many");
    let error = refusal_of(wrong);
    assert!(error.contains("FERROKIT_MAXCLIENTS 'many': argument couldn't"), "{error}");
}

/// Configuration files as editors of any system write them.
#[test]
fn configuration_files_are_read_in_any_encoding_with_ascii_in_it() {
    let directory = Directory::new();
    let common = "engine memory:\nport 0\n";
    let write_bytes = |text: &[u8]| {
        let path = write(&directory, "redis.conf", "");
        #[expect(clippy::disallowed_methods, reason = "a file of an operator")]
        std::fs::write(&path, text).unwrap();
        path
    };
    for text in [
        [b"\xEF\xBB\xBFtimeout 7\n", common.as_bytes()].concat(),
        [b"# caf\xE9\ntimeout 7 \n", common.as_bytes()].concat(),
        format!("timeout 7\n\n# a\n{common}").replace('\n', "\r\n").into_bytes(),
        format!("# a\ntimeout 7\n{common}").replace('\n', "\r").into_bytes(),
    ] {
        let file = write_bytes(&text);
        let server = ChildServer::start(&[&file]);
        let mut client = server.client();
        assert_eq!(value(&mut client, "timeout"), "7", "{}", text.escape_ascii());
        client.check("CONFIG SET timeout 8", OK);
        client.check("CONFIG REWRITE", OK);
        let expected = String::from_utf8_lossy(&text).replace("timeout 7 ", "timeout 8");
        let expected = expected.replace("timeout 7", "timeout 8");
        #[expect(clippy::disallowed_methods, reason = "a file of an operator")]
        let rewritten = std::fs::read(&file).unwrap();
        assert_eq!(String::from_utf8_lossy(&rewritten), expected);
        assert_eq!(rewritten.contains(&0xE9), text.contains(&0xE9));
    }
    let utf16 =
        |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
    for (text, why) in [
        ([b"\xFF\xFE", utf16(common).as_slice()].concat(), "it is in UTF-16; save it as UTF-8"),
        (utf16(common), "it holds zero bytes"),
    ] {
        let file = write_bytes(&text);
        let error = refusal(&[&file]);
        assert!(error.contains(why), "{error}");
    }
}

/// Tools ask for these parameters on any server.
#[test]
fn parameters_without_effect_are_shown_and_only_those_that_tune_take_another_value() {
    let (_server, mut client) = on_memory();
    assert_eq!(value(&mut client, "list-compress-depth"), "0");
    assert_eq!(value(&mut client, "unixsocket"), "");
    client.check("CONFIG SET list-compress-depth 0 timeout 3", OK);
    client.check("CONFIG SET list-compress-depth 1 hz 50 timeout 4", OK);
    assert_eq!(value(&mut client, "timeout"), "4");
    assert_eq!(value(&mut client, "hz"), "10");
    let Value::Error(error) = client.ask("CONFIG SET replica-read-only no") else { panic!() };
    assert!(error.contains(" - a replica has the data of its primary"), "{error}");
}

#[test]
fn an_include_may_be_a_pattern() {
    let directory = Directory::new();
    write(&directory, "1.part", "timeout 5\nslowlog-max-len 5\n");
    write(&directory, "2.part", "timeout 6\n");
    let path = directory.path();
    let port = "port 0\nengine memory:\n";
    let text = format!("include {path}/*.part\ninclude {path}/*.none\n{port}");
    let server = ChildServer::start(&[&write(&directory, "redis.conf", &text)]);
    let mut client = server.client();
    assert_eq!(value(&mut client, "timeout"), "6");
    assert_eq!(value(&mut client, "slowlog-max-len"), "5");
}

/// A redis.conf may name directories that do not exist here. The server runs without a PID file
/// then.
#[test]
fn the_pid_file_is_written_if_possible() {
    let directory = Directory::new();
    let path = directory.path();
    write(&directory, "x", "");
    let read = || std::fs::read_to_string(format!("{path}/run.pid")).unwrap_or_default();
    let options = ["--engine", "memory:", "--dir", &path, "--pidfile", "run.pid"];
    let server = ChildServer::start(&options);
    crate::support::until("it is written", || read() == format!("{}\n", server.child.id()));
    let mut client = server.client();
    client.send(b"SHUTDOWN\r\n");
    client.expect_end();
    server.expect_success();
    assert_eq!(read(), "");
    let server = ChildServer::start(&["--engine", "memory:", "--pidfile", "/nonexistent/run.pid"]);
    server.client().check("PING", "+PONG\r\n");
}

/// As Debian's redis.conf has it.
#[test]
fn a_daemon_goes_on_when_the_command_has_returned() {
    let directory = Directory::new();
    let log = write(&directory, "log", "");
    let file = write(&directory, "a.conf", "daemonize yes\nengine memory:\nport 0\n");
    let mut started = command(&[&file, "--logfile", &log, "-"]);
    let (reader, mut writer) = std::io::pipe().unwrap();
    std::io::Write::write_all(&mut writer, b"timeout 77\n").unwrap();
    drop(writer);
    assert!(started.stdin(reader).status().unwrap().success());
    let read = || std::fs::read_to_string(&log).unwrap_or_default();
    crate::support::until("it is ready", || read().contains("ready to accept connections port="));
    let text = read();
    let digits = text.split_once("connections port=").unwrap().1.split(' ').next().unwrap();
    let mut client = Client::connect(digits.parse().unwrap());
    assert_eq!(value(&mut client, "timeout"), "77");
    assert_eq!(value(&mut client, "daemonize"), "yes");
    client.send(b"SHUTDOWN NOSAVE\r\n");
    client.expect_end();
    crate::support::until("it has ended", || read().contains(" stopped"));
}

#[test]
fn a_reader_may_close_the_output_before_its_end() {
    for option in ["--help", "--version", "--engines"] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let output = command(&[option]).stdout(writer).output().unwrap();
        assert!(output.status.success(), "{option}: {output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stderr), "", "{option}");
    }
}

/// As in `ferrokit-server 2>&1 | head -1`.
#[test]
fn a_server_whose_standard_error_is_closed_goes_on() {
    let mut child = command(&["--engine", "memory:", "--port", "0"]).spawn().unwrap();
    let mut log = std::io::BufReader::new(child.stderr.take().unwrap());
    let mut line = String::new();
    while !line.contains(" ready to ") {
        line.clear();
        assert!(std::io::BufRead::read_line(&mut log, &mut line).unwrap() > 0);
    }
    drop(log);
    let digits = line.split_once("port=").unwrap().1.split(' ').next().unwrap();
    let port = digits.parse().unwrap();
    // The log names each of them.
    for _ in 0..4 {
        let mut client = Client::connect(port);
        client.send(b"POST / HTTP/1.1\r\n");
        client.expect_end();
    }
    let mut client = Client::connect(port);
    client.check("PING", "+PONG\r\n");
    client.send(b"SHUTDOWN NOSAVE\r\n");
    client.expect_end();
    assert!(child.wait().unwrap().success());
}

#[test]
fn the_command_line_explains_itself() {
    for (option, expected) in [
        ("--help", &["--maxmemory-policy", "FERROKIT_PORT", "[default: 6379]", "--save"][..]),
        ("--version", &["ferrokit-server 0."]),
        ("--engines", &["lsm:./data"]),
    ] {
        let mut command = command(&[option]);
        let output = command.stdout(Stdio::piped()).output().unwrap();
        assert!(output.status.success());
        let text = String::from_utf8(output.stdout).unwrap();
        for expected in expected {
            assert!(text.contains(expected), "{option} lacks {expected}: {text}");
        }
    }
}

#[test]
fn the_log_goes_to_a_file_that_can_be_moved_away() {
    let directory = Directory::new();
    let log = write(&directory, "log", "before\n");
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let mut started = command(&["--engine", "memory:", "--port", "0", "--logfile", &log]);
    started.args(["--log-format", "json"]);
    let mut child = started.stderr(Stdio::null()).spawn().unwrap();
    crate::support::until("it is ready", || read(&log).contains("ready to accept connections"));
    let text = read(&log);
    assert!(text.starts_with("before\n"), "{text}");
    let ready = text.lines().find(|line| line.contains("ready to")).unwrap();
    assert!(ready.starts_with('{') && ready.ends_with('}'), "{ready}");
    let port = ready.split_once("\"port\":").unwrap().1.split([',', '}']).next().unwrap();
    let mut client = Client::connect(port.parse().unwrap());

    let moved = format!("{log}.1");
    #[expect(clippy::disallowed_methods, reason = "as logrotate does")]
    std::fs::rename(&log, &moved).unwrap();
    let hang_up = || {
        let pid = child.id().to_string();
        assert!(
            std::process::Command::new("kill").args(["-HUP", &pid]).status().unwrap().success()
        );
    };
    hang_up();
    crate::support::until("the file is there again", || std::path::Path::new(&log).exists());
    client.check("CONFIG SET loglevel nothing", OK);
    client.send(b"POST / HTTP/1.1\r\n");
    client.expect_end();
    assert_eq!(read(&log), "");
    let mut client = Client::connect(port.parse().unwrap());
    client.check("CONFIG SET loglevel warning", OK);
    client.send(b"POST / HTTP/1.1\r\n");
    client.expect_end();
    crate::support::until("it is told", || read(&log).contains("it speaks HTTP"));
    child.kill().unwrap();
    child.wait().unwrap();
}
