//! The configurations and users of Redis and Valkey.

use super::program::Place;
use crate::support::{TestServer, Value, info_field};

const OK: &str = "+OK\r\n";
/// The answers of Redis 7.2, Redis 8.8 and Valkey 9.1 to COMMAND LIST and ACL CAT.
const ACL_NAMES: &str = include_str!("files/acl-names.txt");

#[test]
fn all_their_parameters_commands_and_categories_start_the_server() {
    let rules = |sign: &str| ACL_NAMES.split_whitespace().collect::<Vec<_>>().join(sign);
    let users = format!("user a alldbs +{}\nuser b +@all -bf.add -{}\n", rules(" +"), rules(" -"));
    let place = Place::with(&[
        ("a.conf", include_bytes!("files/defaults.conf")),
        ("users.acl", users.as_bytes()),
    ]);
    let server = place.serve("a.conf --aclfile users.acl");
    server.client().check("ACL SAVE", OK);
    let saved = String::from_utf8(place.read("users.acl")).unwrap();
    assert!([" -@array ", " -arset ", " -bf.add "].iter().all(|it| saved.contains(it)), "{saved}");
}

#[test]
fn what_stands_in_for_a_value_or_a_module_is_named() {
    let text = b"loadmodule /usr/lib/redis/modules/redisbloom.so\nbf-later-option 0.1\n\
        maxmemory-policy allkeys-lrm\n";
    let place = Place::with(&[("a.conf", text)]);
    let log = &place.serve("a.conf").log;
    for part in ["redisbloom.so", "bf-later-option", "'allkeys-lru' is used"] {
        assert!(log.contains(part), "{log}");
    }
}

#[test]
fn a_file_can_name_the_newer_classes_of_events() {
    let place = Place::with(&[("a.conf", "notify-keyspace-events haocESTIV\n".as_bytes())]);
    let server = place.serve("a.conf");
    let classes = server.client().ask("CONFIG GET notify-keyspace-events");
    assert_eq!(classes.array()[1].text(), "haocESTIV");
}

#[test]
fn unknown_words_and_restrictions_that_cannot_be_kept_are_named() {
    for (line, part) in [
        ("user a on nopass somedbs", "'somedbs'"),
        ("user a role=reader", "'role=reader'"),
        ("user a +@all -flushal", "'-flushal'"),
        ("user a (~* +@all -@dangerus)", "-@dangerus"),
        ("user a >two words", "in the word after a password."),
        ("user a on Hunter2", "the word is not shown"),
        ("tls-auth-clients-user CN", "tls-auth-clients-user"),
        ("unixsocketgroup wheel", "unixsocketgroup"),
        ("loadmodule ldap.so", "loadmodule"),
        ("search-timeuot 1", "search-timeuot"),
    ] {
        Place::with(&[("a.conf", line.as_bytes())]).expect_no_start("a.conf", part);
    }
}

#[test]
fn a_user_is_kept_within_its_databases() {
    const DENIED: &str = "-NOPERM No permissions to access database\r\n";
    let server = TestServer::on("memory:");
    let mut admin = server.client();
    let rules = "~* &* db=1,2 +@all (~* resetchannels db=0 -@all +strlen)";
    admin.check(&format!("ACL SETUSER a on nopass {rules}"), OK);
    assert!(admin.ask("ACL LIST").array()[0].text().ends_with(rules));
    assert_eq!(admin.ask("ACL GETUSER a").array()[11].text(), "db=1,2");
    let mut client = server.client();
    client.check_in_multi("AUTH a any", OK);
    client.check("STRLEN k", ":0\r\n");
    for command in ["GET k", "SCAN 0", "DBSIZE", "FLUSHDB", "WATCH k", "MOVE k 1", "SELECT 3"] {
        client.check(command, DENIED);
    }
    client.send(b"MULTI\r\nSELECT 1\r\nSET k v\r\nEXEC\r\n");
    client.expect(b"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n+OK\r\n");
    for command in ["MOVE k 0", "COPY k c DB 2 DB 0", "SWAPDB 1 0", "SWAPDB 0 1", "FLUSHALL"] {
        client.check(command, DENIED);
    }
    let reply = client.ask("EVAL redis.call('select',0) 0");
    assert!(matches!(&reply, Value::Error(it) if it.contains("access database")), "{reply:?}");
    client.check("MOVE k 2", ":1\r\n");
    assert_eq!(info_field(&mut admin, "acl_access_denied_db"), "13");
    #[cfg(feature = "search")]
    client.check("FT.SEARCH index *", DENIED);
    admin.check("ACL SETUSER a resetdbs", OK);
    client.check("GET k", DENIED);
}
