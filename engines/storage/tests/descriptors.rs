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
    setrlimit(Resource::Nofile, Rlimit { current: Some(64), maximum }).unwrap();
    let open = |n| host.fs.open(&format!("{}/{n}", directory.path()), OpenMode::CreateNew);
    let files: Vec<_> = (0..200).map(|n| open(n).unwrap()).collect();
    assert_eq!(files.len(), 200);
}
