//! The stored formats of a cluster, each after `kill -9`.

use std::process::Command;

use crate::process::{Directory, ends};

const ARGUMENTS: &str = "--engine lsm:store --peer-listen 127.0.0.1:0";

fn copy_of(name: &str) -> Directory {
    let directory = Directory::new();
    let fixture = format!("{}/tests/fixtures/{name}", env!("CARGO_MANIFEST_DIR"));
    ends(Command::new("cp").args(["-R", &fixture]).arg(directory.0.join("store")), 0, "");
    directory
}

/// One node with three ranges.
#[test]
fn a_store_of_the_first_format_opens_whole() {
    let directory = copy_of("cluster-1");
    let node = directory.serve(ARGUMENTS);
    assert_eq!(node.ask("range"), "apple\tred\npear\tgreen\nzucchini\tlong\n");
    assert_eq!(node.ask("get --system setting"), "on\n");
    node.ask("set pear ripe");
    assert!(node.ask("status").contains("group\t4\t/user/t\tleader=1"));
}

#[test]
fn a_sealed_store_knows_that_it_was_copied_and_opens_whole() {
    let directory = copy_of("cluster-sealed");
    let node = directory.serve(ARGUMENTS);
    node.logged("its files were copied");
    node.logged("have caught up");
    assert_eq!(node.ask("range"), "apple\tred\n");
}

#[test]
fn the_store_of_a_removed_node_is_refused_without_any_peer() {
    let directory = copy_of("cluster-removed");
    let mut node = directory.serve(ARGUMENTS);
    node.logged("node 2 was removed");
    assert_ne!(node.process.exit_code(), Some(0));
}
