//! Damaged tables of every format version.

use super::*;

/// The files of a directory of `tests/fixtures`. Each one has the same 400 entries, without every
/// fifth.
macro_rules! fixture {
    ($version:literal: $($name:literal),*) => {
        [$((
            concat!("data/", $name),
            &include_bytes!(concat!("../../../tests/fixtures/", $version, "/", $name))[..],
        )),*]
    };
}

fn with_files(files: &[(&str, &[u8])]) -> Host {
    let host = SimMachine::new(44).host();
    host.fs.create_dir_all("data").unwrap();
    for (path, bytes) in files {
        let file = host.fs.open(path, OpenMode::CreateNew).unwrap();
        file.write_at(0, bytes.to_vec()).wait().unwrap();
    }
    host
}

/// The number of the fixture's entries that exist.
fn entries(host: &Host) -> usize {
    let engine = LsmEngine::open(host, config()).unwrap();
    let found = (0..400_u64).filter(|n| {
        let keyspace = KeyspaceId((n % 2) as u32);
        let key = format!("key{:04}", n * 3);
        let value = format!("value {n} ").repeat(*n as usize % 8).into_bytes();
        let found = host.wait(engine.get(keyspace, key.as_bytes())).unwrap();
        n % 5 != 0 && found == Some(value)
    });
    found.count()
}

#[test]
fn repairing_tables_of_old_formats_loses_only_damaged_blocks() {
    let fixtures: [&[(&str, &[u8])]; 3] = [
        &fixture!("v1": "000001.sst", "000002.sst", "CURRENT", "MANIFEST-000001"),
        &fixture!("v2": "000001.sst", "000002.sst", "CURRENT", "MANIFEST-000001"),
        &fixture!("v3": "000001.sst", "000002.sst", "000003.sst", "CURRENT", "MANIFEST-000001"),
    ];
    for (files, version) in fixtures.into_iter().zip(1..) {
        let bytes = files[0].1.len() as u64;
        for offset in (0..bytes).step_by(97).chain(bytes - 60..bytes) {
            let host = with_files(files);
            flip(&host, files[0].0, offset);
            let repaired = repair(&host, &config()).unwrap();
            assert!(!repaired.damage.is_empty() && !repaired.is_rebuilt);
            assert!(verify(&host, "data").unwrap().damage.is_empty());
            let left = entries(&host);
            assert!(left >= 300, "version {version}, {offset} of {bytes}: {left}, {repaired}");
        }
    }
}

/// Nothing can be salvaged from it, and that must be found out quickly.
#[test]
fn a_table_of_random_bytes_does_not_affect_others() {
    let files =
        fixture!("v3": "000001.sst", "000002.sst", "000003.sst", "CURRENT", "MANIFEST-000001");
    let host = with_files(&files);
    let mut state = 1_u64;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 56) as u8
    };
    let bytes: Vec<u8> = (0..2 << 20).map(|_| next()).collect();
    let file = host.fs.open("data/000001.sst", OpenMode::ReadWrite).unwrap();
    file.write_at(0, bytes).wait().unwrap();
    let repaired = repair(&host, &config()).unwrap();
    assert_eq!(repaired.lost_files, ["000001.sst"]);
    let engine = LsmEngine::open(&host, config()).unwrap();
    let all = host.wait(engine.scan(KeyspaceId(2), &KeyRange::ALL, Direction::Forward)).unwrap();
    assert_eq!(all.len(), 40);
}
