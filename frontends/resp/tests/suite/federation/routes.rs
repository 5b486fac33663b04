//! Which server gets a request.

use super::{configure, figure, pair, pipeline, run, server, tenant};
use crate::support::{Directory, TestServer, until};

#[test]
fn the_longest_prefix_decides_and_two_servers_are_an_error() {
    let (front, old) = pair("default/o:*=old default/o:here:*=local default/%2A%3D*=old");
    run(
        &mut front.client(),
        "MSET o:1 a o:here a o:z a *=x a -> OK
         MSET o b o:here:1 b p b -> OK
         MGET o:1 o:none -> [a null]
         LPUSH o:1 x -> WRONGTYPE...
         MSET o:2 a p a -> CROSSSERVER The request needs both the upstream 'old' and this server
         RENAME p o:p -> CROSSSERVER...
         GEORADIUS g 0 0 1 m STORE h STORE o:h -> CROSSSERVER...
         XREAD STREAMS s o:s 0 0 -> CROSSSERVER...
         SORT list STORE o:sorted -> CROSSSERVER...
         SORT list BY o:w* -> CROSSSERVER...
         SORT o:list GET o:* -> CROSSSERVER...
         SORT o:list BY o:w* GET # -> []
         FLUSHALL -> CROSSSERVER...
         SWAPDB 0 1 -> CROSSSERVER...
         WAIT 0 0 -> ERR this connection has written to an upstream...",
    );
    assert_eq!(old.client().scan(""), ["*=x", "o:1", "o:here", "o:z"]);
    run(&mut front.client(), "CONFIG SET federation-partial-reads yes -> OK");
    assert_eq!(front.client().scan(""), ["o", "o:here:1", "p"]);
}

#[test]
fn a_prefix_moves_while_clients_stay_connected() {
    let (front, old) = pair("default/*=old");
    let mut client = front.client();
    run(&mut client, "MSET cart:1 a user:1 b -> OK\nDBSIZE -> 2");
    let routes = "default/*=old default/cart:*=local";
    assert_eq!(configure(&mut front.client(), "federation-routes", routes), "OK");
    let port = front.server.port();
    run(&mut old.client(), &format!("MIGRATE 127.0.0.1 {port} cart:1 0 60000 -> OK"));
    run(
        &mut client,
        "GET cart:1 -> a
         GET user:1 -> b
         KEYS cart:* -> [cart:1]
         KEYS u?er:* -> [user:1]
         SCAN 0 MATCH * COUNT 100 MATCH cart:[0-9] -> [0 [cart:1]]
         KEYS car* -> CROSSSERVER The keys that 'keys' could find...
         SCAN 0 -> CROSSSERVER...
         DBSIZE -> CROSSSERVER...
         RANDOMKEY -> CROSSSERVER...
         CONFIG SET federation-partial-reads yes -> OK
         KEYS * -> [user:1]",
    );
    let replies = pipeline(&mut client, &["CONFIG SET federation-routes ", "KEYS *"]);
    assert_eq!(replies, ["OK", "[cart:1]"]);
}

#[test]
fn a_pipeline_keeps_its_order_and_clients_share_links() {
    let (front, old) = pair("default/o:*=old");
    let round =
        ["SET o:a 1", "SET o:b 2", "SET a 3", "GET o:a", "GET a", "GET o:b", "GET", "GET o:a"];
    let arity = "ERR wrong number of arguments for 'get' command";
    let replies = ["OK", "OK", "OK", "1", "3", "2", arity, "1"];
    assert_eq!(pipeline(&mut front.client(), &round.repeat(20)), replies.repeat(20));
    let counts = Vec::from_iter((1..=300).map(|count| count.to_string()));
    assert_eq!(pipeline(&mut front.client(), &["RPUSH o:list x"; 300]), counts);
    run(&mut old.client(), "LLEN o:list -> 300");
    let mut client = front.client();
    client.send(b"CLIENT REPLY SKIP\r\nINCR o:n\r\nINCR o:n\r\n\r\nINCR o:n\r\n*2\r\n$4\r\nINCR");
    client.expect(b":2\r\n:3\r\n");
    client.send(b"\r\n$3\r\no:n\r\n");
    client.expect(b":4\r\n");
    assert_eq!(figure(&front, "connects"), 1);
    run(&mut client, "CONFIG SET federation-pool-size 0 -> OK\nGET o:n -> 4");
    assert_eq!(figure(&front, "idle_links"), 0);
}

#[test]
fn a_whole_tenant_uses_the_data_of_its_upstream_and_cannot_administer_it() {
    let (front, old) = pair("shop/*=old");
    let mut subscriber = old.client();
    subscriber.ask("SUBSCRIBE news");
    let mut shop = tenant(&front, "shop");
    run(
        &mut shop,
        "SET k shop -> OK
         SCAN 0 -> [0 [k]]
         EVAL return(redis.call('get','k')) 0 -> shop
         PUBLISH news hello -> 1
         SUBSCRIBE news -> ERR 'subscribe' is not forwarded...
         PFDEBUG GETREG k -> ERR 'pfdebug' is not forwarded...
         CDC.CREATE feed -> ERR 'cdc.create' is not forwarded...
         CONFIG SET slowlog-max-len 7 -> OK
         CONFIG GET federation-* -> []
         CONFIG SET federation-routes shop/*=local -> ERR CONFIG SET failed...
         MULTI -> OK
         SET k other -> QUEUED
         CONFIG SET slowlog-max-len 7 -> QUEUED
         EXEC -> CROSSSERVER...",
    );
    assert!(!shop.ask("INFO everything").text().contains("upstream_"));
    run(&mut old.client(), "GET k -> shop\nCONFIG GET slowlog-max-len -> [slowlog-max-len 128]");
    run(&mut tenant(&front, "blog"), "GET k -> null");
    assert_eq!(
        pipeline(&mut shop, &["RESET", "GET k", "AUTH shop pw", "GET k"]),
        ["RESET", "null", "OK", "shop"]
    );
    run(&mut shop, "FLUSHALL -> OK");
    run(&mut old.client(), "DBSIZE -> 0");
}

#[test]
fn faulty_routes_change_nothing() {
    let (front, old) = pair("default/o:*=old");
    let mut client = front.client();
    for (name, value, problem) in [
        ("federation-routes", "o:*=old", "write it as"),
        ("federation-routes", "default/a*b*=old", "no pattern"),
        ("federation-routes", "default/%é*=old", "hexadecimal"),
        ("federation-routes", "default/a*=old default/%61*=local", "twice"),
        ("federation-routes", "default/a*=new", "lacks"),
        ("federation-routes", "a/*=old b/*=old", "would share"),
        ("federation-upstreams", "", "lacks"),
        ("key-policies", "default/*=max-ttl:1s", "limits keys of an upstream"),
        ("key-policies", "default/o:a*=max-size:1", "limits keys of an upstream"),
    ] {
        let reply = configure(&mut client, name, value);
        assert!(reply.contains(problem), "{value}: {reply}");
    }
    run(&mut client, "SET o:k v -> OK");
    run(&mut old.client(), "GET o:k -> v");
}

#[test]
fn in_a_cluster_the_owner_of_the_slot_forwards() {
    let old = server(&[]);
    let directory = Directory::new();
    let front = TestServer::with("lsm:{}", |config| {
        let upstream = format!("old=redis://127.0.0.1:{}", old.server.port());
        config.set("cluster-enabled", "yes").unwrap().set("dir", &directory.path()).unwrap();
        config.set("cluster-node-timeout", "60000").unwrap();
        config.set("federation-upstreams", &upstream).unwrap();
        config.set("federation-routes", "default/o:*=old").unwrap();
    });
    let mut client = front.client();
    until("it takes slots", || pipeline(&mut client, &["CLUSTER ADDSLOTSRANGE 0 16383"]) == ["OK"]);
    until("it serves", || pipeline(&mut client, &["SET k v"]) == ["OK"]);
    run(&mut client, "WATCH o:a -> OK\nMULTI -> OK\nSET o:a 1 -> QUEUED\nEXEC -> [OK]");
    assert_eq!(pipeline(&mut client, &["INCR o:a", "INCR o:b"]), ["2", "1"]);
    run(&mut client, "MGET o:a o:b -> CROSSSLOT...\nMGET o:{a} {a} -> CROSSSERVER...");
    assert_eq!(old.client().scan(""), ["o:a", "o:b"]);
}

#[test]
#[cfg(all(feature = "search", feature = "timeseries"))]
fn a_query_that_could_miss_routed_keys_is_refused() {
    let (front, _old) = pair("default/cart:old:*=old");
    let mut client = front.client();
    run(
        &mut client,
        "FT.CREATE users PREFIX 1 user: SCHEMA name TEXT -> OK
         FT.SEARCH users * -> [0]
         TS.QUERYINDEX unit=watt -> CROSSSERVER...
         FT.CREATE carts PREFIX 1 cart: SCHEMA item TEXT -> OK
         FT.SEARCH carts * -> CROSSSERVER...
         FT.DROPINDEX carts -> OK
         CONFIG SET federation-routes default/*=old -> OK
         FT.CREATE carts PREFIX 1 cart: SCHEMA item TEXT -> OK
         FT.SEARCH carts * -> [0]",
    );
    let routes = "default/*=old default/cart:*=local";
    assert_eq!(configure(&mut client, "federation-routes", routes), "OK");
    let replies = pipeline(&mut client, &["FT._LIST", "FT.SEARCH carts *", "GET k"]);
    assert!(replies[0] == "[carts]" && replies[1].starts_with("CROSSSERVER"), "{replies:?}");
}

#[test]
fn a_tenant_with_keys_on_an_upstream_is_not_erased() {
    let (front, _old) = pair("shop/order:*=old");
    run(&mut tenant(&front, "shop"), "SET order:1 v -> OK");
    run(
        &mut front.client(),
        "TENANT ERASE shop -> ERR the tenant has keys on the upstream 'old'...
         TENANT LIST -> [shop]
         CONFIG SET federation-routes shop/*=local -> OK
         TENANT ERASE shop -> OK",
    );
}
