use std::fs;
use std::path::PathBuf;

use ferrokit_fulltext::{Error, Index, Query, Result};

use crate::support::{Scratch, found, index_of, merge_all, phrase, put, save, schema, word};

fn load(scratch: &Scratch, manifest: &[u8]) -> Result<Index> {
    Index::load(schema(1), scratch.0.clone(), manifest).finish()
}

fn filled(scratch: &Scratch) -> Index {
    let mut index = scratch.index();
    for id in 0..300 {
        put(&mut index, id, &format!("Running dogs chase w{}", id % 10));
    }
    merge_all(&mut index);
    index.remove(13);
    put(&mut index, 7, "");
    index
}

#[test]
fn a_save_writes_only_what_is_new() {
    let scratch = Scratch::new();
    let mut index = filled(&scratch);
    save(&index);
    let before = scratch.files();
    put(&mut index, 1, "changed");
    let manifest = save(&index);
    let after = scratch.files();
    assert_eq!(after.len(), before.len());
    assert_eq!(after.iter().filter(|file| !before.contains(file)).count(), 1);
    drop(index);
    assert_eq!(found(&load(&scratch, &manifest).unwrap(), &word("change")), [1]);
    assert!(matches!(index_of(&[]).snapshot().save().finish(), Err(Error::NoDirectory)));
}

#[test]
fn a_load_deletes_what_a_crash_left() {
    let scratch = Scratch::new();
    let mut index = filled(&scratch);
    let manifest = save(&index);
    let saved = scratch.files();
    (0..300).for_each(|id| put(&mut index, id, "lost"));
    merge_all(&mut index);
    std::mem::forget(index);
    assert_ne!(scratch.files(), saved);
    assert_eq!(found(&load(&scratch, &manifest).unwrap(), &word("dog")).len(), 298);
    assert_eq!(scratch.files(), saved);
}

#[test]
fn damage_is_an_error() {
    let scratch = Scratch::new();
    let manifest = save(&filled(&scratch));
    for at in 0..manifest.len() {
        let mut damaged = manifest.clone();
        damaged[at] ^= 4;
        assert!(matches!(load(&scratch, &damaged), Err(Error::Damaged(_))));
        assert!(matches!(load(&scratch, &manifest[..at]), Err(Error::Damaged(_))));
    }
    for path in scratch.files() {
        let bytes = fs::read(&path).unwrap();
        for at in (0..bytes.len()).step_by(bytes.len() / 5) {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            for content in [&damaged[..], &bytes[..at]] {
                fs::write(&path, content).unwrap();
                assert!(matches!(load(&scratch, &manifest), Err(Error::Damaged(_))));
            }
        }
        fs::remove_file(&path).unwrap();
        assert!(matches!(load(&scratch, &manifest), Err(Error::Io(_))));
        fs::write(&path, bytes).unwrap();
    }
    load(&scratch, &manifest).unwrap();
}

#[test]
fn a_merge_that_cannot_write_loses_nothing() {
    let scratch = Scratch::new();
    fs::write(&scratch.0, "not a directory").unwrap();
    let mut index = scratch.index();
    (0..64).for_each(|id| put(&mut index, id, "kept"));
    assert!(matches!(index.plan_merge().unwrap().finish(), Err(Error::Io(_))));
    fs::remove_file(&scratch.0).unwrap();
    merge_all(&mut index);
    assert_eq!(scratch.files().len(), 1);
    assert_eq!(found(&index, &word("kept")).len(), 64);
}

/// Each fixture is a save of [`filled`].
fn load_fixture(scratch: &Scratch, version: &str) -> Result<Index> {
    let fixture = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(version);
    fs::create_dir(&scratch.0).unwrap();
    for entry in fs::read_dir(&fixture).unwrap().map(|entry| entry.unwrap()) {
        fs::copy(entry.path(), scratch.0.join(entry.file_name())).unwrap();
    }
    load(scratch, &fs::read(fixture.join("manifest")).unwrap())
}

/// Its words were folded and separated by other rules, so queries would miss them.
#[test]
fn refuses_the_first_format() {
    assert!(matches!(load_fixture(&Scratch::new(), "v1"), Err(Error::Damaged(_))));
}

#[test]
fn reads_the_second_format() {
    let scratch = Scratch::new();
    let index = load_fixture(&scratch, "v2").unwrap();
    assert_eq!(found(&index, &phrase("chase w3"))[..3], [3, 23, 33]);
    assert_eq!(found(&index, &word("runs")).len(), 298);
    assert_eq!(found(&index, &Query::Empty), [7]);
}
