//! Tests opening more files than the process's soft limit allows.

#![cfg(target_os = "linux")]

mod common;

use common::TempDir;
use ferrokit_storage::{Host, IoBackend, OpenMode};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// This must be the only test in its binary, because it lowers the process's limit.
#[test]
fn files_are_opened_up_to_what_the_system_allows() {
    let directory = TempDir::new("descriptors");
    let host = Host::system(IoBackend::Threads).unwrap();
    let maximum = getrlimit(Resource::Nofile).maximum;
    let lower =
        |files| setrlimit(Resource::Nofile, Rlimit { current: Some(files), maximum }).unwrap();
    lower(64);
    let open = |n| host.fs.open(&format!("{}/{n}", directory.path()), OpenMode::CreateNew);
    let files: Vec<_> = (0..200).map(|n| open(n).unwrap()).collect();
    assert_eq!(files.len(), 200);

    // A new file may have taken the last descriptor.
    lower(0);
    host.fs.sync_dir(directory.path()).unwrap();
    lower(0);
    assert_eq!(host.fs.list(directory.path()).unwrap().len(), 200);
    lower(0);
    host.fs.remove_dir_all(directory.path()).unwrap();
}
