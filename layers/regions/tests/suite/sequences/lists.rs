use ferrokit_redis::keyspaces::POSITIONS;

use super::{race, two_regions};
use crate::harness::Node;

fn side_entries(node: &Node) -> u64 {
    node.host.wait(node.store.engine().keyspace_len(POSITIONS)).unwrap().entries
}

#[test]
fn concurrent_commands_keep_what_the_other_has_not_seen() {
    for (commands, outcome) in [
        (["LINSERT k AFTER x a", "LINSERT k AFTER x b"], "list x a b y x"),
        (["RPUSH k a b", "RPUSH k c d"], "list x y x a b c d"),
        (["LPUSH k a b", "LPUSH k c d"], "list d c b a x y x"),
        (["LPUSH k a", "DEL k"], "list a"),
        (["LPUSH k a", "LTRIM k 1 0"], "list a"),
        (["RPOP k 1", "RPOP k 1"], "list x y"),
        (["RPOP k 2", "LPOP k 1"], "nil"),
        (["LSET k 1 a", "LSET k 1 b"], "list x b x"),
        (["LSET k 0 a", "LPOP k 2"], "list a x"),
        (["LREM k 2 x", "LPUSH k x"], "list x y"),
        (["LREM k -1 x", "RPUSH k a"], "list x y a"),
        (["RPOPLPUSH k k", "LPOP k 1"], "list x y"),
        (["RENAME k other", "RPUSH k a"], "list a"),
        (["LPOP k 3; RPUSH k a", "RPUSH k b"], "list a b"),
    ] {
        assert_eq!(race("RPUSH k x y x", commands), outcome, "{commands:?}");
    }
}

#[test]
fn a_long_list_is_emptied_without_naming_its_elements() {
    let fill = format!("RPUSH k{}", " x".repeat(300));
    assert_eq!(race(&fill, ["RPUSH k y; LTRIM k 1 0; RPUSH k a", "RPUSH k b"]), "list a b");
    let regions = two_regions();
    regions.run(0, &fill);
    regions.run(0, "LTRIM k 1 0");
    assert!(regions[0].commits()[1].1.len() < 200);
}

#[test]
fn the_index_of_a_list_that_is_gone_is_swept_and_never_used() {
    let regions = two_regions();
    for key in ["kept", "deleted", "replaced", "expired", "reborn"] {
        (0..100).for_each(|value| regions.run(0, &format!("RPUSH {key} {value}")));
    }
    regions.run(0, "PEXPIREAT expired 1000; PEXPIREAT reborn 1000");
    regions.run(0, "XADD stream * a; PEXPIREAT stream 1000");
    regions.sync();
    assert_eq!(side_entries(&regions[1]), 5 * 3 + 1);
    regions.pass(1000);
    for command in ["DEL deleted", "SET replaced text", "RPUSH reborn a b", "LPOP reborn 1"] {
        regions.run(0, command);
    }
    regions.send(0, 1);
    for _ in 0..3 {
        regions.pass(1000);
        regions.settle();
    }
    assert_eq!(Vec::from_iter(regions.iter().map(side_entries)), [3 + 1; 2]);
    regions.run(1, "LTRIM kept 50 51");
    regions.sync();
    assert_eq!([regions.agreed("kept"), regions.agreed("reborn")], ["list 50 51", "list b"]);
}
