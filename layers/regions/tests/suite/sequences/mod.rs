//! Shared lists and streams.

mod adoption;
mod histories;
mod lists;
mod streams;

use ferrokit_redis::streams::{ConsumerName, GroupRead, ReadItem, StreamId};

use crate::harness::{Node, Regions};

fn two_regions() -> Regions {
    Regions::new(2, ferrokit_testing::seed())
}

/// Runs a command in the first region, and then one in each at once. Returns what both show.
fn race(first: &str, commands: [&str; 2]) -> String {
    let outcomes = [Regions::sync, Regions::settle].map(|wait| {
        let regions = two_regions();
        regions.run(0, first);
        wait(&regions);
        regions.run(0, commands[0]);
        regions.run(1, commands[1]);
        regions.settle();
        regions.agreed("k")
    });
    assert_eq!(outcomes[0], outcomes[1]);
    outcomes[0].clone()
}

/// Reads new entries of the key `k` for the group `g`.
fn read_group(node: &Node, count: usize, skips_pending: bool) -> Vec<StreamId> {
    let name = ConsumerName { group: b"g", consumer: b"c" };
    let read = GroupRead { name, count, skips_pending, is_retry: false };
    let mut ids = Vec::new();
    let mut keep = |item: ReadItem<'_>| {
        if let ReadItem::Entry(entry) = item {
            ids.push(entry.id);
        }
    };
    node.with_db(async |db| db.stream_read_group(&[b"k"], &[None], read, &mut keep).await).unwrap();
    ids
}
