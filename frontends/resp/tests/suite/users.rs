//! Users and their permissions, the ACL file, and the audit log.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]
#![expect(clippy::disallowed_methods, reason = "the files of the tests' own servers")]

use serde_json::{Value as Json, json};

use crate::support::{
    ChildServer, Client, Directory, TestServer, Value, info_field, refusal, request, until,
};

const OK: &str = "+OK\r\n";
const NO_KEY: &str = "-NOPERM No permissions to access a key\r\n";
const NO_CHANNEL: &str = "-NOPERM No permissions to access a channel\r\n";
const WRONGPASS: &str = "-WRONGPASS invalid username-password pair or user is disabled.\r\n";
/// The SHA-256 of "secret".
const HASH: &str = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b";

/// A server, its administrator, and a client of a user with these rules.
fn with_user(rules: &str) -> (TestServer, Client, Client) {
    let server = TestServer::on("memory:");
    let mut admin = server.client();
    let mut client = server.client();
    admin.check(&format!("ACL SETUSER alice on >secret {rules}"), OK);
    client.check_in_multi("AUTH alice secret", OK);
    (server, admin, client)
}

fn texts(value: &Value) -> Vec<&str> {
    value.array().iter().map(Value::text).collect()
}

/// A file with this text in a new directory.
fn file_with(name: &str, text: &str) -> (Directory, String) {
    let directory = Directory::new();
    std::fs::create_dir_all(directory.path()).unwrap();
    let path = format!("{}/{name}", directory.path());
    std::fs::write(&path, text).unwrap();
    (directory, path)
}

#[test]
fn one_selector_must_allow_the_command_and_all_its_keys_and_channels() {
    let (_server, mut admin, _) = with_user(
        "+@all -@admin +config|get -select +select|0 ~s* %R~r* %W~w* &news.* (+rename ~x ~y)",
    );
    for (request, denied) in [
        ("MSET s1 1 w1 2", ""),
        ("MSET s1 1 r1 2", "'r1' key"),
        ("SET w 1", ""),
        ("SET w 1 GET", "'w' key"),
        ("STRLEN w", ""),
        ("BITFIELD r GET u8 0", ""),
        ("BITFIELD r SET u8 0 1", "'r' key"),
        ("RENAME x y", ""),
        ("RENAME x s", "'s' key"),
        ("ZUNIONSTORE w 2 r other", "'other' key"),
        ("SORT s STORE r", "'r' key"),
        ("SORT s STORE by STORE other", "'other' key"),
        ("GEORADIUS s 0 0 1 m STORE s2 STORE other", "'other' key"),
        ("XREADGROUP COUNT 1 GROUP streams s streams other >", "'other' key"),
        ("EVAL return 1 other", "'other' key"),
        ("CONFIG GET port", ""),
        ("CONFIG SET port 1", "'config|set' command"),
        ("SELECT 0", ""),
        ("SELECT 1", "'select' command"),
        ("SUBSCRIBE news.a sport", "'sport' channel"),
        ("PSUBSCRIBE news.*", ""),
        ("PSUBSCRIBE news.a*", "'news.a*' channel"),
        ("SPUBLISH sport news.a", "'sport' channel"),
        ("PUBLISH news.a sport", ""),
    ] {
        let answer = admin.ask(&format!("ACL DRYRUN alice {request}"));
        let expected = if denied.is_empty() { "OK" } else { denied };
        assert!(answer.text().ends_with(expected), "{request}: {answer:?}");
    }
}

#[test]
fn every_origin_of_a_request_is_checked() {
    let (server, mut admin, mut alice) = with_user("+@all ~own*");
    // A run of reads, and a combined write.
    alice.send(
        b"GET own\r\nGET other\r\nGET own\r\nRPUSH other a\r\nRPUSH other b\r\nRPUSH other c\r\n",
    );
    alice.expect(format!("$-1\r\n{NO_KEY}$-1\r\n{NO_KEY}{NO_KEY}{NO_KEY}").as_bytes());
    let in_script = alice.ask("EVAL return(redis.call('set','other','1')) 0");
    assert!(matches!(in_script, Value::Error(text) if text.starts_with("ERR ACL failure")));
    alice.check("EVAL return(redis.acl_check_cmd('get','other')) 0", "$-1\r\n");
    for option in ["BY", "GET"] {
        let text =
            format!("-ERR {option} option of SORT denied due to insufficient ACL permissions.\r\n");
        alice.check(&format!("SORT own {option} other*"), &text);
    }

    // The rules change while one command is queued and another waits.
    let mut waiter = server.client();
    waiter.send(b"AUTH alice secret\r\nBLPOP own-list 0\r\n");
    waiter.expect(OK.as_bytes());
    until("it waits", || info_field(&mut admin, "blocked_clients") == "1");
    alice.send(b"MULTI\r\nSET own 1\r\n");
    alice.expect(b"+OK\r\n+QUEUED\r\n");
    admin.check("ACL SETUSER alice resetkeys", OK);
    let of_exec = alice.ask("EXEC");
    assert!(
        matches!(of_exec.array(), [Value::Error(text)] if text.starts_with("NOPERM ACLs rules"))
    );
    admin.check("RPUSH own-list a", ":1\r\n");
    waiter.expect(NO_KEY.as_bytes());
    admin.check("KEYS *", "*1\r\n$8\r\nown-list\r\n");

    let log = admin.ask("ACL LOG");
    let entries: Vec<_> = log.array().iter().map(Value::array).collect();
    let entries: Vec<_> =
        entries.iter().map(|it| (it[1].integer(), it[5].text(), it[7].text())).collect();
    let expected = [
        (1, "toplevel", "own-list"),
        (1, "multi", "own"),
        (1, "lua", "other"),
        (4, "toplevel", "other"),
    ];
    assert_eq!(entries, expected);
    assert_eq!(info_field(&mut admin, "acl_access_denied_key"), "7");
}

#[test]
fn clients_end_with_their_user_or_their_channel() {
    let (server, mut admin, mut alice) = with_user("+@all &a &b");
    alice.check("PUBLISH c 1", NO_CHANNEL);
    let [mut of_a, mut of_b] = ["a", "b"].map(|channel| {
        let mut client = server.client();
        client.check("AUTH alice secret", OK);
        client.ask(&format!("SUBSCRIBE {channel}"));
        client
    });
    admin.check("ACL SETUSER alice resetchannels &b", OK);
    of_a.expect_end();
    admin.check("PUBLISH b 1", ":1\r\n");
    of_b.read_value();
    admin.check("ACL SETUSER alice off", OK);
    alice.check("ACL WHOAMI", "$5\r\nalice\r\n");
    admin.check("AUTH alice secret", WRONGPASS);
    admin.check("ACL DELUSER alice nobody", ":1\r\n");
    alice.expect_end();
    of_b.expect_end();
}

#[test]
fn a_refused_change_changes_nothing() {
    let (server, mut admin, _) = with_user("+get ~a");
    admin.check("ACL SETUSER default >other", OK);
    let before = admin.ask("ACL LIST");
    admin.check("CONFIG SET requirepass ", OK);
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let taken_port = taken.local_addr().unwrap().port();
    for words in [
        "ACL SETUSER alice +set +nosuch",
        "ACL SETUSER alice +set (+get",
        "ACL SETUSER bob on #abc",
        &format!("CONFIG SET requirepass x port {taken_port}"),
    ] {
        assert!(matches!(admin.ask(words), Value::Error(_)), "{words}");
    }
    // In a file, these would become other rules.
    for rule in ["(~a) +set)", "+select|0 +@all", "~a\nuser"] {
        admin.send(&request(&["ACL", "SETUSER", "alice", rule]));
        assert!(matches!(admin.read_value(), Value::Error(_)), "{rule}");
    }
    assert_eq!(admin.ask("ACL LIST"), before);
    server.client().check_in_multi("PING", "-NOAUTH Authentication required.\r\n");
}

#[test]
fn the_acl_file_is_read_as_people_save_it_and_written_with_hashes() {
    let text = "\u{feff}# ours\r\n\r\nuser  alice on >secret\t~a %RW~* +@read (+set  %W~b)\r\n";
    let (_directory, path) = file_with("users.acl", text);
    let server = TestServer::with("memory:", |config| {
        config.set("aclfile", &path).unwrap().set("requirepass", "secret").unwrap();
    });
    let mut admin = server.client();
    admin.check_in_multi("PING", "-NOAUTH Authentication required.\r\n");
    admin.check("AUTH secret", OK);
    let lines = [
        format!(
            "user alice on sanitize-payload #{HASH} ~a %RW~* resetchannels -@all +@read \
             (%W~b resetchannels -@all +set)"
        ),
        format!("user default on sanitize-payload #{HASH} ~* &* +@all"),
    ];
    for step in ["ACL SAVE", "ACL LOAD"] {
        admin.check(step, OK);
        assert_eq!(texts(&admin.ask("ACL LIST")), lines);
    }
    assert_eq!(std::fs::read_to_string(&path).unwrap(), lines.join("\n") + "\n");

    std::fs::write(&path, "user bob on\nuser carol on > hunter2\nuser dan +nosuch\n").unwrap();
    let Value::Error(error) = admin.ask("ACL LOAD") else { panic!("it was loaded") };
    assert!(error.contains("users.acl:2: Syntax error") && error.contains("'+nosuch'"), "{error}");
    assert_eq!(texts(&admin.ask("ACL LIST")), lines);
    let at_start = refusal(&["--port", "0", "--engine", "memory:", "--aclfile", &path]);
    assert!(at_start.contains("users.acl:2") && !at_start.contains("hunter2"), "{at_start}");
}

#[test]
fn users_of_a_configuration_survive_its_rewrite() {
    for (name, text) in [
        ("a.conf", "user alice on >secret +@all\nuser old on\nengine memory:\n"),
        ("a.toml", "user = [\"alice on >secret +@all\", \"old on\"]\nengine = \"memory:\"\n"),
    ] {
        let (_directory, path) = file_with(name, text);
        let server = ChildServer::start(&[&path]);
        let mut alice = server.client();
        alice.check("AUTH alice secret", OK);
        alice.check("ACL DELUSER old", ":1\r\n");
        alice.check("ACL SETUSER bob on ~\"quoted' (+get ~b)", OK);
        alice.check("CONFIG REWRITE", OK);
        let rewritten = std::fs::read_to_string(&path).unwrap();
        assert!(!rewritten.contains("secret") && !rewritten.contains("default"), "{rewritten}");
        let again = ChildServer::start(&[&path]);
        assert_eq!(again.client().ask("ACL LIST"), alice.ask("ACL LIST"), "{rewritten}");
        let with_other_source = ChildServer::start(&[&path, "--user", "carol", "on"]);
        assert!(matches!(with_other_source.client().ask("CONFIG REWRITE"), Value::Error(_)));
    }
}

#[test]
fn the_audit_log_has_one_line_for_each_event_and_no_password() {
    let (_directory, path) = file_with("audit.log", "");
    let server = TestServer::with("memory:", |config| {
        config.set("audit-logfile", &path).unwrap().set("requirepass", "secret").unwrap();
    });
    let mut client = server.client();
    let forged = "k\"}\n{\"event\":\"login\"}";
    for words in [
        "PING",
        "PING",
        "AUTH wrong-secret",
        "AUTH wrong-secret",
        "AUTH wrong-secret",
        "AUTH secret",
        "SET k v",
        "CONFIG SET requirepass new-secret",
        "CONFIG SET user >secret",
        "ACL SETUSER alice on >secret +get <other-secret",
        "ACL SETUSER alice on >secret +get",
        "FLUSHALL",
        "HELLO 2 AUTH alice secret",
        &format!("GET {forged}"),
    ] {
        client.ask(words);
    }
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(!text.contains("secret") && !text.contains(HASH), "{text}");
    let lines: Vec<Json> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let expected = [
        json!({"event": "refusal", "reason": "no-login", "object": "ping", "user": null}),
        json!({"event": "refusal", "reason": "auth", "name": "default"}),
        json!({"reason": "auth", "attempts": 2}),
        json!({"event": "login", "user": "default"}),
        json!({"arguments": ["CONFIG", "SET", "requirepass", "(redacted)"], "ok": true}),
        json!({"event": "command", "ok": false}),
        json!({"event": "command", "ok": false}),
        json!({"event": "user-set", "name": "alice", "user": "default"}),
        json!({"event": "command", "ok": true}),
        json!({"arguments": ["FLUSHALL"]}),
        json!({"event": "login", "user": "alice"}),
        json!({"event": "refusal", "reason": "key", "object": forged, "user": "alice"}),
    ];
    assert_eq!(lines.len(), expected.len(), "{text}");
    for (line, fields) in lines.iter().zip(expected) {
        assert!(fields.as_object().unwrap().iter().all(|(name, it)| line[name] == *it), "{line}");
    }

    std::fs::rename(&path, format!("{path}.1")).unwrap();
    server.server.reopen_files();
    client.ask("GET k");
    assert_eq!(std::fs::read_to_string(&path).unwrap().lines().count(), 1);
}
