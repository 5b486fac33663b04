//! The store of a cluster's first format: one node with three ranges, after `kill -9`.

use std::process::Command;

use crate::process::{Directory, ends};

#[test]
fn a_store_of_the_first_format_opens_whole() {
    let directory = Directory::new();
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/cluster-1");
    ends(Command::new("cp").args(["-R", fixture]).arg(directory.0.join("store")), 0, "");
    let node = directory.serve("--engine lsm:store --peer-listen 127.0.0.1:0");
    assert_eq!(node.ask("range"), "apple\tred\npear\tgreen\nzucchini\tlong\n");
    assert_eq!(node.ask("get --system setting"), "on\n");
    node.ask("set pear ripe");
    assert!(node.ask("status").contains("group\t4\t/user/t\tleader=1"));
}
