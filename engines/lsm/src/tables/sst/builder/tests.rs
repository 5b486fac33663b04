//! Tests of the table builder: the size and alignment of blocks, and filters.

use ferrokit_engine::{Direction, KeyRange, KeyspaceId, KvEngine, KvEngineExt};
use ferrokit_storage::sim::SimMachine;

use super::*;
use crate::LsmEngine;
use crate::config::FilterKind;
use crate::tables::sst::block::Block;

const RECORDS: u64 = 20_000;

/// Statistics of the data blocks of a tree.
#[derive(Default)]
struct Blocks {
    count: u64,
    bytes: u64,
    /// The pages that have to be read to read each block once.
    pages: u64,
    file_bytes: u64,
}

/// Opens an engine on tables with values of these lengths, which do not compress, and collects its
/// blocks.
fn tables_of(machine: &SimMachine, lengths: &[usize]) -> (Arc<LsmEngine>, Blocks) {
    let host = machine.host();
    let config = LsmConfig { index_split_bytes: 4096, ..LsmConfig::new("data") };
    let engine = LsmEngine::open(&host, config.clone()).unwrap();
    let mut noise = 7_u64;
    for (key, len) in (0..RECORDS).zip(lengths.iter().cycle()) {
        let value = std::iter::repeat_with(|| {
            noise = noise.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            (noise >> 56) as u8
        });
        let value: Vec<u8> = value.take(*len).collect();
        host.wait(engine.set(KeyspaceId::DEFAULT, &key.to_be_bytes(), &value)).unwrap();
    }
    let tree = engine.tree();
    tree.seal(&tree.lock_writer(), tree.clock.now());
    host.settle();
    host.wait(engine.close()).unwrap();
    drop(engine);

    let engine = LsmEngine::open(&host, config).unwrap();
    let view = engine.tree().view.load_full();
    let mut blocks = Blocks::default();
    for (_, table) in view.table_set.tables() {
        for top in 0..table.index().len() {
            let (_, partition) = table.child_of_top(top).unwrap().stored(0).unwrap();
            let stored = table
                .read(
                    partition.offset,
                    partition.len as usize,
                    crate::tables::sst::ReadMode::Blocking,
                )
                .wait()
                .unwrap();
            let index = table.decode(partition, &stored).unwrap();
            let index = Block::parse(&index[..]).unwrap();
            for at in 0..index.len() {
                let (_, block) =
                    table.child_of_partition(top, index, at).unwrap().stored(0).unwrap();
                let last = block.end().unwrap() - 1;
                blocks.count += 1;
                blocks.pages += last / PAGE_BYTES - block.offset / PAGE_BYTES + 1;
                blocks.bytes += u64::from(block.len);
            }
        }
        blocks.file_bytes += table.file_bytes();
    }
    (engine, blocks)
}

/// A lookup reads one page, and a scan still reads many blocks at a time.
#[test]
fn a_block_of_a_page_lies_on_one_page() {
    let machine = SimMachine::new(3);
    let (engine, blocks) = tables_of(&machine, &[100]);
    assert!(blocks.count > 500);
    assert_eq!(blocks.pages, blocks.count);
    assert!(blocks.file_bytes < blocks.bytes + blocks.bytes / 20, "pages are nearly full");

    let before = machine.read_count();
    let range = KeyRange::ALL;
    let host = machine.host();
    let all = host.wait(engine.scan(KeyspaceId::DEFAULT, &range, Direction::Forward)).unwrap();
    assert_eq!(all.len() as u64, RECORDS);
    let reads = machine.read_count() - before;
    assert!(reads < blocks.count / 4, "{reads} reads for {} blocks", blocks.count);
}

#[test]
fn blocks_are_full_for_all_value_sizes() {
    for (lengths, pages_max) in [
        (&[1000][..], 2.0),
        (&[1400], 2.0),
        (&[30, 3000], 2.0),
        (&[50, 60, 40, 55, 50, 45, 70, 500], 1.8),
        (&[10, 200, 90, 140, 20, 60], 1.1),
    ] {
        let (_, blocks) = tables_of(&SimMachine::new(3), lengths);
        let mean = blocks.bytes / blocks.count;
        assert!(mean > 2500, "{lengths:?}: {mean} bytes in a block");
        let pages = blocks.pages as f64 / blocks.count as f64;
        assert!(pages <= pages_max, "{lengths:?}: {pages} pages for a block");
        assert!(blocks.file_bytes < blocks.bytes + blocks.bytes / 15, "{lengths:?}");
    }
}

#[test]
fn long_keys_with_much_in_common_share_a_block() {
    let config = LsmConfig::new("data");
    let file = SimMachine::new(3).host().fs.open("table", ferrokit_storage::OpenMode::CreateNew);
    let mut builder = TableBuilder::new(&config, 0, file.unwrap(), 1).unwrap();
    for number in 0..1000_u32 {
        let key = [&[7; 2100][..], &number.to_be_bytes()].concat();
        builder.add(&key, 1, Kind::Put, None, b"").unwrap();
    }
    let bytes = builder.finish().unwrap().bytes;
    assert!(bytes < 60_000, "{bytes} bytes");
}

/// The false positive rate follows from the kind of the filter, the level and the configured size.
#[test]
fn filters_follow_the_configuration() {
    let passing = |filter, filter_bits_per_key, level| {
        let config = LsmConfig { filter, filter_bits_per_key, ..LsmConfig::new("data") };
        let fs = SimMachine::new(3).host().fs;
        let file = fs.open("table", ferrokit_storage::OpenMode::CreateNew).unwrap();
        let mut builder = TableBuilder::new(&config, level, file, 1).unwrap();
        (0..RECORDS).for_each(|n| builder.add(&n.to_be_bytes(), 1, Kind::Put, None, b"").unwrap());
        builder.finish().unwrap();
        let file = fs.open("table", ferrokit_storage::OpenMode::Read).unwrap();
        let table = crate::tables::sst::Table::open(file, 1, &Arc::default()).unwrap();
        let may_contain = |n: &u64| table.may_contain(key_hash(&n.to_be_bytes()));
        assert!((0..RECORDS).all(|n| may_contain(&n)));
        (RECORDS..RECORDS * 2).filter(may_contain).count()
    };
    let bloom = passing(FilterKind::Bloom, 10, 6);
    assert!((RECORDS / 200..RECORDS / 50).contains(&(bloom as u64)), "{bloom} of {RECORDS} pass");
    let ribbon = passing(FilterKind::Ribbon, 10, 6);
    assert!(
        0 < ribbon && ribbon < bloom / 2,
        "{ribbon} pass a ribbon filter, {bloom} a bloom filter"
    );
    let above = passing(FilterKind::Bloom, 10, 4);
    assert!(above < bloom / 4, "{above} pass on level 4, {bloom} on the last");
    assert_eq!(passing(FilterKind::Bloom, 0, 6) as u64, RECORDS, "without a filter");
}

#[test]
fn filters_avoid_reads_for_absent_keys() {
    let machine = SimMachine::new(3);
    let (engine, blocks) = tables_of(&machine, &[100]);
    assert!(blocks.count > 500);
    let before = machine.read_count();
    for key in 0..1000_u64 {
        let key = [&(key * 20).to_be_bytes()[..], b"absent"].concat();
        assert_eq!(machine.host().wait(engine.get(KeyspaceId::DEFAULT, &key)).unwrap(), None);
    }
    let reads = machine.read_count() - before;
    assert!(reads < 40, "{reads} reads for 1000 absent keys");
}
