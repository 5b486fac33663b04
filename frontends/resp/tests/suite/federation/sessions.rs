//! The state of a connection: its database, protocol, transaction, scripts and waits.

use super::{configure, pair, run};
use crate::newer_commands::shown;
use crate::support::{TestServer, info_field, until};

fn await_blocked(server: &TestServer, count: &str) {
    let mut client = server.client();
    until("so many are blocked", || info_field(&mut client, "blocked_clients") == count);
}

#[test]
fn each_client_has_its_own_database_and_protocol() {
    let (front, old) = pair("default/o:*=old");
    let mut modern = front.client();
    run(&mut modern, "HELLO 3 -> [...\nSELECT 3 -> OK\nHSET o:h f v -> 1");
    front.client().check("HGETALL o:h", "*0\r\n");
    modern.check("HGETALL o:h", "%1\r\n$1\r\nf\r\n$1\r\nv\r\n");
    run(&mut old.client(), "SELECT 3 -> OK\nHGET o:h f -> v\nACL SETUSER default db=0,3 -> OK");
    run(&mut modern, "SELECT 4 -> OK\nSET o:k v -> UPSTREAMDOWN...");
    run(&mut old.client(), "SELECT 0 -> OK\nDBSIZE -> 0");
    run(&mut modern, "CLIENT TRACKING ON BCAST -> OK\nGET o:k -> ERR 'get' is not forwarded...");
}

#[test]
fn a_transaction_runs_on_one_server_or_not_at_all() {
    let (front, old) = pair("default/o:*=old");
    let mut client = front.client();
    run(&mut client, "MULTI -> OK\nINCR o:n -> QUEUED\nPING -> QUEUED\nEXEC -> [1 PONG]");
    for (second, error) in [
        ("INCR n -> QUEUED", "CROSSSERVER"),
        ("SELECT 1 -> QUEUED", "CROSSSERVER"),
        ("INCR -> ERR...", "EXECABORT"),
    ] {
        run(&mut client, &format!("MULTI -> OK\nINCR o:n -> QUEUED\n{second}\nEXEC -> {error}..."));
    }
    run(&mut client, "WATCH n -> OK\nWATCH o:n -> CROSSSERVER...\nUNWATCH -> OK");
    run(&mut client, "WATCH o:n -> OK\nMULTI -> OK\nINCR n -> QUEUED\nEXEC -> CROSSSERVER...");
    run(&mut old.client(), "ACL SETUSER default -multi -> OK");
    run(&mut client, "MULTI -> OK\nINCR o:n -> QUEUED\nEXEC -> UPSTREAMDOWN...");
    run(&mut client, "GET o:n -> 1\nGET n -> null");
}

#[test]
fn a_watch_sees_changes_and_ends_with_its_link_or_its_route() {
    let (front, old) = pair("default/o:*=old");
    let mut client = front.client();
    let mut watch = |meanwhile: &dyn Fn(), reply: &str| {
        run(&mut client, "WATCH o:k -> OK");
        meanwhile();
        run(&mut client, &format!("MULTI -> OK\nSET o:k mine -> QUEUED\nEXEC -> {reply}"));
    };
    run(&mut front.client(), "WATCH o:other -> OK\nUNWATCH -> OK");
    watch(&|| run(&mut front.client(), "SET o:other 1 -> OK"), "[OK]");
    watch(&|| run(&mut front.client(), "SET o:k theirs -> OK"), "null");
    watch(&|| assert!(old.client().ask("CLIENT KILL TYPE normal").integer() > 0), "null");
    for routes in ["", "default/o:*=old"] {
        watch(
            &|| assert_eq!(configure(&mut front.client(), "federation-routes", routes), "OK"),
            "null",
        );
    }
    run(&mut old.client(), "GET o:k -> theirs");
    watch(&|| {}, "[OK]");
}

#[test]
fn a_script_runs_where_its_declared_keys_are() {
    let (front, old) = pair("default/o:*=old");
    let mut client = front.client();
    let digest = shown(&client.ask("SCRIPT LOAD return(redis.call('incr',KEYS[1]))"));
    run(&mut client, &format!("EVALSHA {digest} 1 o:n -> 1\nEVALSHA {digest} 1 n -> 1"));
    run(&mut old.client(), "SCRIPT FLUSH -> OK\nGET o:n -> 1");
    run(
        &mut client,
        &format!("EVALSHA {digest} 1 o:n -> 2\nEVALSHA {digest} 2 n o:n -> CROSSSERVER..."),
    );
    run(
        &mut client,
        "EVAL return(redis.call('incr','o:n')) 0 -> CROSSSERVER A script...\nKEYS n* -> [n]",
    );
}

#[test]
fn a_blocked_client_waits_on_the_server_of_its_key() {
    let (front, old) = pair("");
    let mut admin = front.client();
    let mut client = front.client();
    let id = client.ask("CLIENT ID").integer();
    client.send(b"BLPOP o:jobs 0\r\n");
    await_blocked(&front, "1");
    run(&mut admin, "CONFIG SET federation-routes default/o:*=old -> OK");
    await_blocked(&old, "1");
    run(&mut admin, "CONFIG SET key-policies default/x*=redact -> OK\nRPUSH o:jobs job -> 1");
    assert_eq!(shown(&client.read_value()), "[o:jobs job]");

    let mut leaving = front.client();
    leaving.send(b"BLPOP o:jobs 0\r\n");
    await_blocked(&old, "1");
    drop(leaving);
    await_blocked(&old, "0");

    for (order, reply) in [
        (&*format!("CLIENT UNBLOCK {id} -> 1"), "null"),
        ("CONFIG SET federation-routes default/o:*=local -> OK", "UNBLOCKED"),
    ] {
        client.send(b"BLPOP o:jobs 0\r\n");
        await_blocked(&old, "1");
        run(&mut admin, order);
        assert!(shown(&client.read_value()).starts_with(reply));
        await_blocked(&old, "0");
    }
}

#[test]
fn channels_can_stay_here_while_all_keys_are_routed() {
    let (front, old) = pair("default/*=old");
    let mut subscriber = front.client();
    run(&mut subscriber, "SUBSCRIBE news -> ERR 'subscribe' is not forwarded...");
    let upstream = format!("old=redis://127.0.0.1:{}?channels=local", old.server.port());
    assert_eq!(configure(&mut front.client(), "federation-upstreams", &upstream), "OK");
    run(&mut subscriber, "SUBSCRIBE news -> [subscribe news 1]\nSSUBSCRIBE s -> [ssubscribe s 1]");
    run(&mut front.client(), "PUBLISH news x -> 1\nSPUBLISH s y -> 1\nPUBSUB CHANNELS -> [news]");
    assert_eq!(shown(&subscriber.read_value()), "[message news x]");
}
