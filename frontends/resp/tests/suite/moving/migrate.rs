//! MIGRATE, to another server and to one that the test plays.

use std::io::Read;
use std::net::TcpListener;

use ferrokit_testing::PATIENCE;

use super::{comparison, filled, printed};
use crate::support::{Client, TestServer, Value, info_field, request};

const REFUSED: &str = "-ERR Target instance replied with error:";

/// Plays the target, until a connection has selected its database.
fn accept(listener: &TcpListener) -> Client {
    let mut target = Client(listener.accept().unwrap().0);
    target.0.set_read_timeout(Some(PATIENCE)).unwrap();
    assert_eq!(target.read_value().array()[0].text(), "SELECT");
    target.send(b"+OK\r\n");
    target
}

fn send_migrate(client: &mut Client, listener: &TcpListener, rest: &str) {
    let line = format!("MIGRATE 127.0.0.1 {} {rest}", listener.local_addr().unwrap().port());
    client.send(&request(&line.split(' ').collect::<Vec<_>>()));
}

#[test]
fn all_types_are_copied_or_moved() {
    let source = filled("hybridlog:{}?memory=16MiB&page=1MiB", 7.4);
    let target = TestServer::on("memory:");
    let to = format!("MIGRATE 127.0.0.1 {}", target.server.port());
    let mut client = source.client();
    let keys = client.scan("").join(" ");
    client.check(&format!("{to}  0 9000 COPY KEYS absent {keys}"), "+OK\r\n");
    client.check("SELECT 9", "+OK\r\n");
    client.check(&format!("{to} text 9 9000 COPY"), "+OK\r\n");
    client.check(&format!("{to} list 9 9000 COPY"), "+OK\r\n");
    printed(&comparison(source.server.port(), target.server.port(), &[]), 0);
    assert_eq!(info_field(&mut client, "migrate_cached_sockets"), "1");

    client.check("SET new 1", "+OK\r\n");
    let busy = format!("{REFUSED} BUSYKEY Target key name already exists.\r\n");
    client.check(&format!("{to}  9 9000 KEYS text new"), &busy);
    assert_eq!(client.scan(""), ["list", "text"]);
    client.check(
        &format!("{to} text 99 9000 REPLACE"),
        &format!("{REFUSED} ERR DB index is out of range\r\n"),
    );
    let script = format!(
        "return(redis.call('{}'))",
        format!("{to}  9 9000 REPLACE KEYS text list").replace(' ', "','")
    );
    client.check(&format!("EVAL {script} 0"), "+OK\r\n");
    client.check(&format!("{to} text 9 9000"), "+NOKEY\r\n");
    assert_eq!(client.scan(""), [""; 0]);
}

#[test]
fn logins_are_sent_and_hidden_and_keys_are_checked() {
    let source = TestServer::on("memory:");
    let target = TestServer::on("memory:");
    target.client().check("ACL SETUSER ann on >secret ~* +@all", "+OK\r\n");
    target.client().check("CONFIG SET requirepass keys", "+OK\r\n");
    let to = format!("MIGRATE 127.0.0.1 {}  0 9000 COPY REPLACE", target.server.port());
    let mut client = source.client();
    client.check("SET a 1", "+OK\r\n");
    client.check("CONFIG SET slowlog-log-slower-than 0", "+OK\r\n");
    client.check(&format!("{to} AUTH keys KEYS a"), "+OK\r\n");
    client.check(&format!("{to} AUTH2 ann secret KEYS a"), "+OK\r\n");
    client
        .check(&format!("{to} KEYS a"), &format!("{REFUSED} NOAUTH Authentication required.\r\n"));
    client.check(&format!("{to} typo AUTH secret KEYS a"), "-ERR syntax error\r\n");
    let log = format!("{:?}", client.ask("SLOWLOG GET 99"));
    assert!(log.contains("(redacted)") && !log.contains("secret"), "{log}");
    client.check(&format!("COMMAND GETKEYS {to} AUTH keys KEYS a"), "*1\r\n$1\r\na\r\n");
    client.check("ACL SETUSER default resetkeys ~a", "+OK\r\n");
    client.check(&format!("{to} AUTH keys KEYS a b"), "-NOPERM No permissions to access a key\r\n");
    client.check(&format!("{to} AUTH keys KEYS a"), "+OK\r\n");
}

#[test]
fn only_the_writers_of_its_keys_wait_and_only_accepted_keys_are_deleted() {
    let source = TestServer::with("memory:", |config| _ = config.set("workers", "1").unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let [mut client, mut writer, mut other] = [(); 3].map(|()| source.client());
    client.check("MSET a 1 b 2", "+OK\r\n");
    send_migrate(&mut client, &listener, " 0 20000 KEYS a b");
    let mut target = accept(&listener);
    assert_eq!([(); 2].map(|()| target.read_value().array()[1].text().to_owned()), ["a", "b"]);
    writer.send(&request(&["APPEND", "a", "later"]));
    other.check("SET c 3", "+OK\r\n");
    other.check("GET a", "$1\r\n1\r\n");
    target.send(b"+OK\r\n");
    drop(target);
    client.expect(b"-IOERR error or timeout reading to target instance\r\n");
    writer.expect(b":5\r\n");
    client.check("MGET a b", "*2\r\n$5\r\nlater\r\n$1\r\n2\r\n");

    send_migrate(&mut client, &listener, "b 0 30");
    client.expect(b"-IOERR error or timeout ");
    client.0.read_exact(&mut [0; 10]).unwrap();
    other.check("GET b", "$1\r\n2\r\n");
}

#[test]
fn a_hash_goes_in_the_dialect_of_the_target_and_a_closed_link_is_replaced() {
    let source = TestServer::on("memory:");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut client = source.client();
    client.check("HSETEX h EX 1000 FIELDS 1 f v", ":1\r\n");
    for _ in 0..2 {
        send_migrate(&mut client, &listener, "h 0 20000 COPY");
        let mut target = accept(&listener);
        let type_byte = |restore: Value| restore.array()[3].text().as_bytes()[0];
        assert_eq!(type_byte(target.read_value()), 24);
        target.send(b"-ERR DUMP payload version or checksum are wrong\r\n");
        assert_eq!(type_byte(target.read_value()), 22);
        target.send(b"+OK\r\n");
        client.expect(b"+OK\r\n");
    }
}
