//! Filters and sketches come from Redis, go on as they do there, and are compared with it.
//!
//! RedisBloom 2.8.2 has written `probabilistic.rdb`. It has the values of the module's own fixtures.

use super::compare::check_beside_redis;
use super::program::Place;
use super::replicated_forms::check;
use super::{fixture, run_all};
use crate::support::{TestServer, Value, info_field, request};

#[test]
fn the_members_of_an_imported_file_are_found() {
    let place = Place::with(&[("a.rdb", &fixture("probabilistic"))]);
    place.expect("import a.rdb", 0, "5 keys");
    let server = place.serve("");
    let mut client = server.client();
    let members: String = (1..1000).step_by(3).map(|number| format!(" item{number}")).collect();
    for command in ["BF.MEXISTS bloom", "CF.MEXISTS cuckoo"] {
        assert_eq!(
            client.ask(&format!("{command}{members}")).array(),
            vec![Value::Integer(1); 333]
        );
    }
    client.check("CMS.QUERY count-min item99", "*1\r\n:99\r\n");
    client.check("TOPK.QUERY top-k item9 item0", "*2\r\n:1\r\n:0\r\n");
    client.check("TDIGEST.MAX t-digest", "$4\r\n9999\r\n");
    client.check("TYPE cuckoo", "+MBbloomCF\r\n");
}

#[test]
fn a_replayed_command_makes_the_filter_that_redis_has_made() {
    let many: String = (0..140).map(|number| format!(" {number}")).collect();
    let sent = format!(
        "BF.RESERVE b 0.1 2 ignored\nBF.MADD b a b c\nCF.RESERVE c 4\nCF.INSERT c ITEMS{many}"
    );
    let sub_filters = "size:3 bytes:8 bits:64 hashes:5 hashwidth:64 capacity:2 size:2 ratio:0.05 \
        bytes:8 bits:64 hashes:6 hashwidth:64 capacity:4 size:1 ratio:0.025";
    // Redis lets one command grow a filter beyond its limit.
    check(&sent, &[("BF.DEBUG b", sub_filters), ("CF.MEXISTS c 138 139", "1 1")]);
}

#[test]
fn the_failed_commands_that_redis_passes_on_do_what_they_did_there() {
    let sent = "BF.RESERVE b 0.001 1 NONSCALING\nBF.ADD b x\nBF.ADD b y\nBF.MADD b y
        TOPK.RESERVE t 3\nTOPK.INCRBY t x 2 y -1 z 1";
    check(sent, &[("BF.MEXISTS b x y", "1 0"), ("TOPK.LIST t WITHCOUNT", "x 2")]);
}

#[test]
fn beside_redis_each_type_is_compared_as_far_as_it_is_replicated() {
    let common = "BF.ADD b x;CF.ADD c x;CMS.INITBYDIM m 9 2;CMS.INCRBY m x 1;TOPK.RESERVE t 2;\
        TOPK.ADD t x;TDIGEST.CREATE d;TDIGEST.ADD d 1 2 3 4";
    let changes = [
        ("BF.ADD b x;TOPK.ADD t x;TDIGEST.MERGE d 1 d OVERRIDE", 0, "equal: 5"),
        ("BF.ADD b y", 1, "Number of items inserted of the filter"),
        ("DEL b;BF.ADD b y", 1, "the filters differ"),
        ("CF.DEL c x;CF.ADD c y", 1, "the filters differ"),
        ("CMS.MERGE m 1 m WEIGHTS 0;CMS.INCRBY m y 1", 1, "the counters differ"),
        ("TOPK.ADD t y", 1, "the lists differ"),
        ("TDIGEST.RESET d;TDIGEST.ADD d 1 2 3 5", 1, "the extremes differ"),
        ("TDIGEST.RESET d;TDIGEST.ADD d 1 1 1 4", 1, "the quantiles differ"),
    ];
    check_beside_redis(common, &changes);
}

#[test]
fn the_parameters_give_the_settings_of_a_new_filter() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let settings = "CONFIG SET bf-initial-size 1 bf-error-rate 1e-9 bf-expansion-factor 0 \
        cf-initial-size 2 cf-bucket-size 1 cf-max-expansions 1";
    run_all(&mut client, [settings, "BF.ADD b x", "CF.INSERT c ITEMS 1 1"].map(String::from));
    client.check("BF.ADD b y", "-ERR non scaling filter is full\r\n");
    client.check("CF.ADD c 1", "-Maximum expansions reached\r\n");
    assert!(matches!(client.ask("CONFIG SET bf-error-rate 1"), Value::Error(_)));
}

#[test]
fn the_commands_on_a_busy_filter_share_a_write() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check("BF.RESERVE key 1e-9 3000", "+OK\r\n");
    let pipeline = |command: &str| {
        Vec::from_iter((0..600).flat_map(|it| request(&[command, "key", &(it / 2).to_string()])))
    };
    client.send(&pipeline("BF.ADD"));
    client.expect(&b":1\r\n:0\r\n".repeat(300));
    assert_ne!(info_field(&mut client, "combined_commands"), "0");
    client.send(&pipeline("BF.EXISTS"));
    client.expect(&b":1\r\n".repeat(600));
    client.check("BF.CARD key", ":300\r\n");
}
