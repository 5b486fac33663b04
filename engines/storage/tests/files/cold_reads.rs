//! Reads of bytes that were dropped from the page cache, wholly or in part.

use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use ferrokit_storage::testing::fs_suite::pattern;
use ferrokit_storage::{Fs, Host, IoBackend, OpenMode};
use rustix::fs::{Advice, fadvise};

use crate::common::TempDir;

const FILE_BYTES: usize = 4 << 20;

fn drop_from_cache(file: impl AsFd) {
    fadvise(file, 0, None, Advice::DontNeed).expect("advice");
}

fn cold_reads(fs: &dyn Fs) {
    let directory = TempDir::new(&format!("cold-{}", fs.backend()));
    let path = format!("{}/file", directory.path());
    let data = pattern(9, FILE_BYTES);
    let file = fs.open(&path, OpenMode::CreateNew).expect("a file");
    file.write_at(0, data.clone()).wait().expect("a write");
    file.sync_all().wait().expect("a sync");
    let raw = std::fs::OpenOptions::new().read(true).open(&path).expect("a file");
    let mut pending = 0;
    for round in 0..40 {
        drop_from_cache(&raw);
        // Warms a part, so that the long reads find their beginning in memory only.
        let warm = round * 100_000;
        assert_eq!(file.read_at(warm as u64, 10).wait().expect("a read"), data[warm..warm + 10]);
        let ranges =
            [(warm, 200_000), (FILE_BYTES - 4096, 4096), (FILE_BYTES / 2, 1 << 20), (1, 1)];
        let reads: Vec<_> =
            ranges.iter().map(|(offset, len)| file.read_at(*offset as u64, *len)).collect();
        for ((offset, len), op) in ranges.into_iter().zip(reads) {
            pending += usize::from(!op.is_ready());
            assert_eq!(op.wait().expect("a read"), data[offset..offset + len], "{offset} {len}");
        }
    }
    // At least the reads of 1 MiB, which no backend makes on the caller's thread.
    assert!(pending >= 40, "{pending} reads waited");
}

#[test]
fn threads() {
    cold_reads(&*Host::system(IoBackend::Threads).expect("threads").fs);
}

#[test]
fn auto() {
    cold_reads(&*Host::system(IoBackend::Auto).expect("a backend").fs);
}

#[test]
fn a_thread_with_a_ring_leaves_the_reads_of_an_uncached_file_to_it() {
    let host = Host::system(IoBackend::Auto).expect("a backend");
    let Some(ring) = host.fs.register_thread().expect("a registration") else {
        return ferrokit_testing::skip("this backend has no rings");
    };
    let directory = TempDir::new("cold-probes");
    let path = format!("{}/file", directory.path());
    let file = host.fs.open(&path, OpenMode::CreateNew).expect("a file");
    file.write_from(0, &[7; 4096]).expect("a write");
    file.sync_data_now().expect("a sync");
    let is_read_at_once = || {
        let mut read = file.read_at(0, 1);
        let is_ready = read.is_ready();
        let cx = &mut Context::from_waker(Waker::noop());
        loop {
            ring.drive();
            if let Poll::Ready(bytes) = Pin::new(&mut read).poll(cx) {
                assert_eq!(bytes.expect("a read"), [7]);
                return is_ready;
            }
        }
    };
    if !is_read_at_once() {
        return ferrokit_testing::skip("this file system refuses reads that must not wait");
    }
    let raw = std::fs::OpenOptions::new().read(true).open(&path).expect("a file");
    let is_missed = |_: &u32| {
        drop_from_cache(&raw);
        !is_read_at_once()
    };
    if (0..100).filter(is_missed).count() < 90 {
        return ferrokit_testing::skip("this file system keeps its files in memory");
    }
    // The file is cached from here on.
    let direct_reads = |reads| (0..reads).filter(|_| is_read_at_once()).count();
    assert!(direct_reads(20) < 10);
    direct_reads(1000);
    assert_eq!(direct_reads(20), 20);
}
