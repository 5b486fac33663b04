//! The program `ferrokit-lsm` on a tree of real files.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::process::Command;

use ferrokit_engine::{KeyspaceId, KvEngine, KvEngineExt};
use ferrokit_lsm::{LsmConfig, LsmEngine};
use ferrokit_storage::{Host, IoBackend, OpenMode};

fn run(arguments: &[&str]) -> (bool, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_ferrokit-lsm")).args(arguments).output().unwrap();
    let said = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(said).unwrap())
}

#[test]
fn the_program_finds_and_repairs_damage() {
    let host = Host::system(IoBackend::Threads).unwrap();
    let directory =
        format!("{}/ferrokit-lsm-{}", std::env::temp_dir().display(), std::process::id());
    let config = LsmConfig { memtable_bytes: 4096, ..LsmConfig::new(directory.clone()) };
    let engine = LsmEngine::open(&host, config.clone()).unwrap();
    for n in 0..500_u32 {
        host.wait(engine.set(KeyspaceId::DEFAULT, &n.to_be_bytes(), b"some value")).unwrap();
    }
    host.wait(engine.close()).unwrap();
    drop(engine);
    let (is_sound, said) = run(&["verify", &directory]);
    assert!(is_sound && said.contains("sound"), "{said}");
    let (_, tree) = run(&["dump", &directory]);
    let table = tree.split("table ").nth(1).unwrap().split(',').next().unwrap();
    let (is_shown, said) = run(&["dump", &directory, "--table", table]);
    assert!(is_shown && said.contains("= some value"), "{said}");
    let path = format!("{directory}/{:06}.sst", table.parse::<u64>().unwrap());
    let file = host.fs.open(&path, OpenMode::ReadWrite).unwrap();
    host.wait(file.write_at(30, vec![0xff; 4])).unwrap();
    let (is_sound, said) = run(&["verify", &directory]);
    assert!(!is_sound && said.contains(&path), "{said}");
    let (is_mended, said) = run(&["repair", &format!("lsm:{directory}?compression=none")]);
    assert!(is_mended && said.contains("lost/"), "{said}");
    assert!(run(&["verify", &directory]).0);
    let engine = LsmEngine::open(&host, config).unwrap();
    host.wait(engine.close()).unwrap();
    host.fs.remove_dir_all(&directory).unwrap();
}
