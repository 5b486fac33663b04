//! Commands that are answered later: WAIT, WAITAOF, and CLIENT UNBLOCK.

use std::time::Duration;

use crate::support::{Client, TestServer, elapsed, info_field, until};

fn id_of(client: &mut Client) -> i64 {
    client.ask("CLIENT ID").integer()
}

fn blocked(client: &mut Client, count: u32) {
    until("the client waits", || info_field(client, "blocked_clients") == count.to_string());
}

#[test]
fn wait_waits_for_replicas_until_its_time_is_over() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let took = elapsed(|| {
        client.send(b"SET k v\r\nWAIT 1 300\r\nGET k\r\n");
        client.expect(b"+OK\r\n:0\r\n$1\r\nv\r\n");
    });
    assert!(took >= Duration::from_millis(300), "{took:?}");
    // No replica is asked for, or the command may not block.
    client.check("WAIT 0 0", ":0\r\n");
    client.check("WAIT -1 0", ":0\r\n");
    client.check_in_multi("MULTI", "+OK\r\n");
    client.check_in_multi("WAIT 1 0", "+QUEUED\r\n");
    client.check("EXEC", "*1\r\n:0\r\n");
    client.check("WAIT x 1", "-ERR value is not an integer or out of range\r\n");
    client.check("WAIT 1 x", "-ERR timeout is not an integer or out of range\r\n");
    client.check("WAIT 1 -1", "-ERR timeout is negative\r\n");
    client.check("WAIT 1 9223372036854775807", "-ERR timeout is out of range\r\n");
}

#[test]
fn another_client_ends_a_wait() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let mut other = server.client();
    let id = id_of(&mut client);
    other.check(&format!("CLIENT UNBLOCK {id}"), ":0\r\n");
    let unblocked = "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n";
    for (how, reply) in [("", ":0\r\n"), (" TIMEOUT", ":0\r\n"), (" error", unblocked)] {
        client.send(b"WAIT 1 0\r\nPING\r\n");
        blocked(&mut other, 1);
        let line = other.ask(&format!("CLIENT LIST ID {id}"));
        assert!(
            line.text().contains(" flags=b ") && line.text().contains(" cmd=wait "),
            "{line:?}"
        );
        assert_eq!(info_field(&mut other, "clients_in_timeout_table"), "0");
        other.check(&format!("CLIENT UNBLOCK {id}{how}"), ":1\r\n");
        client.expect(format!("{reply}+PONG\r\n").as_bytes());
        other.check(&format!("CLIENT UNBLOCK {id}"), ":0\r\n");
    }
    assert_eq!(info_field(&mut other, "blocked_clients"), "0");
    other.check("CLIENT UNBLOCK 99999", ":0\r\n");
    other.check("CLIENT UNBLOCK -1", ":0\r\n");
}

#[test]
fn a_blocked_client_gets_messages_and_can_be_killed() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let mut other = server.client();
    client.ask("HELLO 3");
    client.send(b"SUBSCRIBE c\r\n");
    client.expect(b">3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
    let id = id_of(&mut client);
    client.send(b"WAIT 1 60000\r\n");
    blocked(&mut other, 1);
    assert_eq!(info_field(&mut other, "clients_in_timeout_table"), "1");
    other.check("PUBLISH c m", ":1\r\n");
    client.expect(b">3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nm\r\n");
    other.check(&format!("CLIENT KILL ID {id}"), ":1\r\n");
    client.expect_end();
    // A client that disconnects ends its wait.
    let mut client = server.client();
    client.send(b"WAIT 1 0\r\n");
    blocked(&mut other, 1);
    drop(client);
    blocked(&mut other, 0);
}

#[test]
fn a_wait_is_not_answered_where_no_reply_is_wanted() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.send(b"CLIENT REPLY SKIP\r\nWAIT 1 1\r\nPING\r\n");
    client.expect(b"+PONG\r\n");
}

#[test]
fn waitaof_waits_for_the_device_and_for_replicas_until_its_time_is_over() {
    let server = TestServer::on("lsm:{}");
    let mut client = server.client();
    client.check("SET k v", "+OK\r\n");
    client.check("WAITAOF 1 0 0", "*2\r\n:1\r\n:0\r\n");
    let took = elapsed(|| client.check("WAITAOF 1 1 200", "*2\r\n:1\r\n:0\r\n"));
    assert!(took >= Duration::from_millis(200), "{took:?}");
}
