//! What Redis 8 has added to streams: released entries, claiming reads and idempotent producers.

use crate::newer_commands::{in_memory, run, shown};
use crate::support::{Client, TestClock, TestServer, info_field, until};

const FILLED: &str = "XGROUP CREATE s g 0 MKSTREAM -> OK
    XADD s 1 a 1 -> 1-0
    XADD s 2 a 2 -> 2-0
    XADD s 3 a 3 -> 3-0
    XREADGROUP GROUP g ann STREAMS s > -> [[s [[1-0 [a 1]] [2-0 [a 2]] [3-0 [a 3]]]]]";

/// The producers, messages, additions and duplicates of XINFO STREAM.
fn tracked(client: &mut Client) -> Vec<i64> {
    let info = client.ask("XINFO STREAM s");
    let fields = info.array().chunks(2).filter(|field| field[0].text().contains("ids-"));
    fields.map(|field| field[1].integer()).collect()
}

#[test]
fn a_released_entry_has_no_consumer() {
    in_memory(&format!(
        "{FILLED}
         XNACK s g FAIL IDS 2 3 1 -> 2
         XPENDING s g -> [3 1-0 3-0 [[ann 1]]]
         XPENDING s g IDLE 99999999999999 - + 9 -> [[1-0  -1 1] [3-0  -1 1]]
         XINFO CONSUMERS s g -> [[name ann pending 1 idle 0 inactive 0]]
         XGROUP DELCONSUMER s g ann -> 1
         XACK s g 1 -> 1
         XPENDING s g -> [1 3-0 3-0 []]"
    ));
}

#[test]
fn a_group_has_read_at_most_all_entries() {
    in_memory(
        "XADD s 1 a 1 -> 1-0
         XGROUP CREATE s g $ ENTRIESREAD 7 -> OK
         XINFO GROUPS s -> [[name g consumers 0 pending 0 last-delivered-id 1-0 entries-read 1 lag 0]]",
    );
}

#[test]
fn a_read_claims_released_entries_then_idle_ones_and_then_new_ones() {
    let server = TestServer::with_clock("memory:", TestClock::stopped(), |_| {});
    let mut client = server.client();
    let claim = |options: &str| format!("XREADGROUP GROUP g bob {options} STREAMS s >");
    run(&mut client, &format!("{FILLED}\nXNACK s g FATAL IDS 2 3 1 -> 2\nXADD s 4 a 4 -> 4-0"));
    let released = client.ask(&claim("COUNT 2 CLAIM 1000"));
    let entries = released.array()[0].array()[1].array();
    assert_eq!(Vec::from_iter(entries.iter().map(|it| it.array()[0].text())), ["3-0", "1-0"]);
    server.clock.skip(500);
    run(&mut client, "XCLAIM s g ann 0 3 RETRYCOUNT 1 JUSTID -> [3-0]\nXDEL s 1 -> 1");
    server.clock.skip(500);
    run(
        &mut client,
        &format!(
            "{} -> [[s [[2-0 [a 2] 1000 1] [4-0 [a 4] 0 0]]]]
             {} -> [[s [[3-0 [a 3] 500 1]]]]
             {} -> null
             XPENDING s g -> [4 1-0 4-0 [[bob 4]]]",
            claim("CLAIM 1000"),
            claim("CLAIM 500 NOACK"),
            claim("CLAIM 1"),
        ),
    );
}

#[test]
fn a_waiting_read_claims_an_entry_that_becomes_idle_or_is_released() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    run(&mut client, FILLED);
    let first_id = |client: &mut Client| {
        client.read_value().array()[0].array()[1].array()[0].array()[0].text().to_owned()
    };
    let [mut plain, mut claiming] = [(); 2].map(|()| server.client());
    plain.send(b"XREADGROUP GROUP g cem BLOCK 0 STREAMS s >\r\n");
    until("the first read waits", || info_field(&mut client, "blocked_clients") == "1");
    claiming.send(b"XREADGROUP GROUP g bob COUNT 1 BLOCK 0 CLAIM 100 STREAMS s >\r\n");
    assert_eq!(first_id(&mut claiming), "1-0");
    claiming.send(b"XREADGROUP GROUP g bob BLOCK 0 CLAIM 3600000 STREAMS s >\r\n");
    until("both reads wait", || info_field(&mut client, "blocked_clients") == "2");
    run(&mut client, "XNACK s g FAIL IDS 1 3 -> 1");
    assert_eq!(first_id(&mut claiming), "3-0");
}

#[test]
fn a_message_is_added_once_while_the_stream_remembers_it() {
    let server = TestServer::with_clock("memory:", TestClock::stopped(), |_| {});
    let mut client = server.client();
    let add = |client: &mut Client, words: &str| shown(&client.ask(&format!("XADD s {words}")));
    let first = add(&mut client, "IDMP ann one * a 1");
    assert_eq!(add(&mut client, "IDMP ann one MAXLEN 0 * a 2"), first);
    assert_ne!(add(&mut client, "IDMP bob one * a 1"), first);
    let automatic = add(&mut client, "IDMPAUTO bob * a 1 b 2");
    assert_eq!(add(&mut client, "IDMPAUTO bob * b 2 a 1"), automatic);
    run(&mut client, "XLEN s -> 3\nXCFGSET s IDMP-DURATION 100 -> OK");
    assert_eq!(tracked(&mut client), [2, 3, 3, 2]);

    run(&mut client, "XCFGSET s IDMP-DURATION 5 IDMP-MAXSIZE 2 -> OK");
    let ids =
        ["one", "two", "three"].map(|name| add(&mut client, &format!("IDMP ann {name} * a 1")));
    assert_eq!(tracked(&mut client), [1, 2, 6, 2]);
    assert_eq!(add(&mut client, "IDMP ann two * a 1"), ids[1]);
    server.clock.skip(5001);
    assert_eq!(tracked(&mut client), [0, 0, 6, 3]);
    assert_ne!(add(&mut client, "IDMP ann two * a 1"), ids[1]);
}

#[test]
fn expired_producers_do_not_pile_up() {
    let server = TestServer::with_clock("memory:", TestClock::stopped(), |_| {});
    let mut client = server.client();
    for producer in 0..100 {
        client.ask(&format!("XADD s MAXLEN 0 IDMP {producer} message * a 1"));
        server.clock.skip(60_000);
    }
    assert!(client.ask("MEMORY USAGE s").integer() < 1000);
}
