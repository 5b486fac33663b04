//! A pipeline that delivers whole values.

use super::{await_error, drained, expect_error, order};
use crate::support::TestServer;

#[test]
fn the_last_message_of_a_key_has_all_of_it() {
    let server = TestServer::on("hybridlog:");
    let client = &mut server.client();
    expect_error(client.ask("PIPELINE.CREATE p FROM in TO STREAM out WHOLE YES"), "needs a feed");
    order(client, "HSET k:hash old 1");
    order(client, "CDC.CREATE feed PREFIX k:");
    order(client, "ACL SETUSER reader on nopass ~feed ~out +@all");
    let reader = &mut server.client();
    order(reader, "AUTH reader any");
    expect_error(reader.ask("PIPELINE.CREATE p FROM feed TO STREAM out WHOLE YES"), "NOPERM");
    order(client, "PIPELINE.CREATE p FROM feed TO STREAM out WHOLE YES PAUSED");
    let writes = "HSET k:hash a 1; SET k:gone 1; HSET k:hash b 2; RPUSH k:list x y; DEL k:gone; \
        SET k:old v PXAT 4000000000000; RENAME k:old k:new; XLEN feed; PIPELINE.RESUME p";
    writes.split("; ").for_each(|words| order(client, words));
    let mut messages = drained(client, "out");
    messages.sort();
    let mut hash = Vec::from_iter(messages[2].split(" after.").map(str::to_owned));
    hash.sort();
    assert_eq!(hash, ["a 1", "b 2", "old 1", "op r key k:hash type hash"]);
    messages.remove(2);
    let expected = [
        "op d key k:gone",
        "op d key k:old",
        "op r key k:list type list after.0 x after.1 y",
        "op r key k:new type string expire_at_ms 4000000000000 after v",
    ];
    assert_eq!(messages, expected);

    order(client, "SETRANGE k:long 600000 x");
    await_error(client, "up to 512 KiB");
    order(client, "DEL k:long");
    assert_eq!(drained(client, "out").last().unwrap(), "op d key k:long");
}
