use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::{ClientId, End, Tally};
use ferrokit_regions::copying::{Receiver, Source};
use ferrokit_regions::state::{Copying, Heard, Phase, Scope};

use super::{read_group, two_regions};
use crate::harness::Node;

/// A store whose list is from before it was shared.
fn with_old_list(index: usize, values: &str) -> Node {
    let values = Vec::from_iter(values.split(' ').map(str::as_bytes));
    Node::prepared(index, ferrokit_testing::seed(), &|host, store| {
        let mut tally = Tally::default();
        let mut db = store.db(KeyspaceId(0), ClientId(0), &mut tally);
        host.wait(db.list_push(b"k", End::Back, &values, false)).unwrap();
    })
}

fn with_new_list(index: usize, values: &str) -> Node {
    let node = Node::new(index, ferrokit_testing::seed());
    node.machine.clock().advance(Duration::from_secs(index as u64));
    node.try_run(&format!("RPUSH k {values}")).unwrap();
    node
}

/// Lets a store join, which runs some commands during its copy. Returns what both then show.
fn join(first: &Node, node: &Node, commands: &[&str]) -> String {
    let Node { host, keys, store, .. } = node;
    let copying = Copying { id: 1, heard: Heard::default(), shared_before: Scope::default() };
    let copying = Arc::new(copying);
    node.local.set_phase(Phase::Copying(Arc::clone(&copying)));
    let mut receiver = Receiver::new(copying);
    while host.wait(receiver.prepare_step(keys, store)).unwrap() {}
    node.machine.clock().advance(Duration::from_secs(1));
    commands.iter().for_each(|command| node.try_run(command).unwrap());
    let mut source = Source::default();
    let mut has_more = true;
    while has_more {
        let mut chunk = Vec::new();
        let step = source.export_step(&first.keys, &first.store, &|_, _| true, &mut chunk);
        has_more = first.host.wait(step).unwrap();
        host.wait(receiver.take(keys, store, &chunk)).unwrap();
    }
    while host.wait(receiver.finish_step(keys, store, &|_, _| true)).unwrap() {}
    node.local.set_phase(Phase::Live);
    first.apply(&node.export());
    node.apply(&first.export());
    assert_eq!(first.show("k"), node.show("k"));
    node.show("k")
}

#[test]
fn equal_lists_do_not_double() {
    for first in [with_old_list, with_new_list] {
        for second in [with_old_list, with_new_list] {
            assert_eq!(
                join(&first(0, "a b a"), &second(1, "a b a"), &["RPUSH k c"]),
                "list a b a c"
            );
        }
    }
    let long = Vec::from_iter((0..700).map(|it| it.to_string())).join(" ");
    assert_eq!(
        join(&with_old_list(0, &long), &with_new_list(1, &long), &[]),
        format!("list {long}")
    );
}

#[test]
fn different_lists_keep_all_elements_in_their_order() {
    let first = || with_old_list(0, "a b");
    let second = with_old_list(1, "a x z");
    second.try_run("LINSERT k AFTER x y").unwrap();
    assert_eq!(join(&first(), &second, &[]), "list a b x y z");
    assert_eq!(join(&first(), &with_old_list(1, "a b a b"), &[]), "list a b a b");
    assert_eq!(join(&first(), &with_new_list(1, "b a"), &[]), "list a b b a");
    assert_eq!(join(&first(), &Node::new(1, 1), &["RPUSH k a b"]), "list a b a b");
}

#[test]
fn a_new_region_goes_on_where_a_group_has_acknowledged() {
    let regions = two_regions();
    regions.run(0, "XGROUP k CREATE g 0; XADD k 10 a; XADD k 20 b");
    regions.run(1, "XADD k 5 c");
    read_group(&regions[0], 1, true);
    assert_eq!(join(&regions[0], &regions[1], &[]), "stream c a b #g");
    for node in regions.iter() {
        assert_eq!(Vec::from_iter(read_group(node, 9, false).iter().map(|id| id.millis)), [5, 20]);
    }
}
