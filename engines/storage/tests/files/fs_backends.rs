//! The shared behaviour of file systems, on the real backends.

use ferrokit_engine::{Env, block_on};
use ferrokit_storage::atomic_file::rewrite_file;
use ferrokit_storage::testing::fs_suite::{self, Blocking};
use ferrokit_storage::{Fs, ThreadsFs, ThreadsOptions};

use crate::common::TempDir;

#[test]
fn threads() {
    let directory = TempDir::new("fs-threads");
    let fs = ThreadsFs::new(&Env::system(), ThreadsOptions::default()).unwrap();
    fs_suite::run(&fs, &Blocking, directory.path());
}

#[test]
fn threads_with_the_smallest_pool() {
    let directory = TempDir::new("fs-threads-small");
    let options = ThreadsOptions { threads: 1, queue_len: 1, reads_cached_inline: false };
    let fs = ThreadsFs::new(&Env::system(), options).unwrap();
    fs_suite::run(&fs, &Blocking, directory.path());
}

#[test]
fn sim() {
    let machine = ferrokit_storage::sim::SimMachine::new(1);
    machine.fs().create_dir_all("d").unwrap();
    fs_suite::run(&machine.fs(), &Blocking, "d");
}

/// The directory that the child process of the test below is to work in.
const OF_CHILD: &str = "FERROKIT_TEST_ACCESS";

#[test]
fn a_rewritten_file_keeps_its_access_whatever_the_umask() {
    use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
    const NAMES: [(&str, u32); 4] = [("a", 0o644), ("b", 0o640), ("c", 0o600), ("d", 0o664)];
    if let Ok(directory) = std::env::var(OF_CHILD) {
        let fs = ThreadsFs::new(&Env::system(), ThreadsOptions::default()).unwrap();
        for (name, _) in NAMES {
            block_on(rewrite_file(&fs, &directory, name, b"new".to_vec())).unwrap();
        }
        return;
    }
    let directory = TempDir::new("fs-access");
    let access = |name: &str| {
        let metadata = std::fs::metadata(format!("{}/{name}", directory.path())).unwrap();
        (metadata.uid(), metadata.gid(), metadata.mode() & 0o777, metadata.len())
    };
    let before = NAMES.map(|(name, mode)| {
        let path = format!("{}/{name}", directory.path());
        let file = std::fs::OpenOptions::new().write(true).create_new(true).open(&path).unwrap();
        file.set_permissions(std::fs::Permissions::from_mode(mode)).unwrap();
        // Only root may do that.
        let _ = chown(&path, Some(65_534), Some(65_534));
        access(name)
    });
    let child = std::process::Command::new("sh")
        .args(["-c", "umask 077 && exec \"$0\" \"$@\""])
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", "fs_backends::a_rewritten_file_keeps_its_access_whatever_the_umask"])
        .env(OF_CHILD, directory.path())
        .output()
        .unwrap();
    assert!(child.status.success(), "{child:?}");
    for ((name, mode), (owner, group, _, _)) in NAMES.into_iter().zip(before) {
        assert_eq!(access(name), (owner, group, mode, 3), "{name}");
    }
}

#[cfg(target_os = "linux")]
mod uring {
    use std::os::fd::BorrowedFd;
    use std::sync::Arc;

    use super::*;
    use ferrokit_engine::{Op, Result};
    use ferrokit_storage::testing::fs_suite::Waiter;
    use ferrokit_storage::{ThreadIo, UringFs, UringOptions};

    fn small() -> UringOptions {
        UringOptions {
            shared_entries: 2,
            thread_entries: 2,
            queue_len: 1,
            reads_cached_inline: false,
        }
    }

    #[test]
    fn shared_ring() {
        let directory = TempDir::new("fs-uring");
        let fs = UringFs::new(&Env::system(), UringOptions::default()).unwrap();
        fs_suite::run(&fs, &Blocking, directory.path());
    }

    #[test]
    fn the_smallest_shared_ring() {
        let directory = TempDir::new("fs-uring-small");
        let fs = UringFs::new(&Env::system(), small()).unwrap();
        fs_suite::run(&fs, &Blocking, directory.path());
    }

    /// Waits as a runtime does: polls the future, then the ring's descriptor, then drives.
    struct Driving(Box<dyn ThreadIo>);

    impl Waiter for Driving {
        fn wait<T>(&self, mut op: Op<'_, T>) -> Result<T> {
            use std::future::Future;
            let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
            loop {
                // A read yields once before it is submitted.
                for _ in 0..2 {
                    let polled = std::pin::Pin::new(&mut op).poll(&mut cx);
                    if let std::task::Poll::Ready(result) = polled {
                        return result;
                    }
                }
                // SAFETY: the descriptor belongs to the ring, which lives as long as `self`; were
                // it closed, another file could be polled under its number.
                let event = unsafe { BorrowedFd::borrow_raw(self.0.as_raw_fd()) };
                let mut polled =
                    [rustix::event::PollFd::from_borrowed_fd(event, rustix::event::PollFlags::IN)];
                let time = rustix::event::Timespec { tv_sec: 0, tv_nsec: 2_000_000 };
                rustix::event::poll(&mut polled, Some(&time)).expect("a poll");
                self.0.drive();
            }
        }
    }

    #[test]
    fn a_ring_of_the_threads_own() {
        for options in [UringOptions::default(), small()] {
            let directory = TempDir::new("fs-uring-thread");
            let fs = UringFs::new(&Env::system(), options).unwrap();
            let ring = fs.register_thread().unwrap().unwrap();
            assert!(fs.register_thread().is_err(), "one ring for a thread");
            fs_suite::run(&fs, &Driving(ring), directory.path());
            drop(fs.register_thread().unwrap().unwrap());
        }
    }

    /// Opens a file past the backend, and advises the system on it.
    #[expect(clippy::disallowed_methods, reason = "the backends do not show the page cache")]
    fn advise(path: &str, advice: rustix::fs::Advice) -> std::fs::File {
        let file = std::fs::File::open(path).expect("the file");
        rustix::fs::fadvise(&file, 0, None, advice).expect("a regular file");
        file
    }

    /// How many of a file's first pages the system has cached. Asking caches them.
    fn cached_pages(path: &str, pages: u64) -> u64 {
        use std::os::unix::fs::FileExt;
        let device_bytes = || {
            let counters = std::fs::read_to_string("/proc/thread-self/io").ok()?;
            counters.lines().find_map(|line| line.strip_prefix("read_bytes: "))?.parse::<u64>().ok()
        };
        let file = advise(path, rustix::fs::Advice::Random);
        let before = device_bytes().unwrap_or(0);
        (0..pages).for_each(|page| file.read_exact_at(&mut [0], page * 4096).expect("a byte"));
        pages.saturating_sub((device_bytes().unwrap_or(0) - before) / 4096)
    }

    #[test]
    fn direct_reads_return_the_same_bytes_and_leave_most_pages_uncached() {
        const PAGES: u64 = 1000;
        let directory = TempDir::new("fs-uring-direct");
        let fs = UringFs::new(&Env::system(), UringOptions::default()).unwrap();
        let ring = Driving(fs.register_thread().unwrap().unwrap());
        let path = format!("{}/file", directory.path());
        let file = fs.open(&path, ferrokit_storage::OpenMode::CreateNew).unwrap();
        let bytes = Vec::from_iter((0..PAGES * 4096 + 100).map(|n| (n % 251) as u8));
        file.write_from(0, &bytes).unwrap();
        file.sync_data_now().unwrap();
        file.expect_random_reads();
        let uncache = || drop(advise(&path, rustix::fs::Advice::DontNeed));
        uncache();

        // These are more than the ring holds, and the last ones end with the file.
        let offsets =
            (0..PAGES as usize).map(|page| page * 4096 + page).chain([bytes.len() - 700; 3]);
        let reads = Vec::from_iter(offsets.map(|at| (at, file.read_direct(at as u64, 700))));
        let beyond = file.read_direct(bytes.len() as u64 - 699, 700);
        for (at, read) in reads {
            assert!(ring.wait(read).unwrap() == bytes[at..at + 700], "{at}");
        }
        assert!(ring.wait(beyond).unwrap_err().to_string().contains("ends before"));
        let cached = cached_pages(&path, PAGES);
        uncache();
        if cached_pages(&path, PAGES) > PAGES / 4 {
            return ferrokit_testing::skip("the system counts no device reads for this file");
        }
        assert!(cached < PAGES / 2, "{cached} pages are cached");
    }

    #[test]
    fn direct_writes_store_the_same_bytes_and_leave_long_ones_uncached() {
        const PAGES: u64 = 1000;
        let directory = TempDir::new("fs-uring-direct-writes");
        let fs = UringFs::new(&Env::system(), UringOptions::default()).unwrap();
        let path = format!("{}/file", directory.path());
        let file = fs.open(&path, ferrokit_storage::OpenMode::CreateNew).unwrap();
        let bytes = Vec::from_iter((0..PAGES * 4096 + 100).map(|n| (n % 251) as u8));
        file.write_direct(0, &bytes).unwrap();
        let cached = cached_pages(&path, PAGES);
        let read_only = fs.open(&path, ferrokit_storage::OpenMode::Read).unwrap();
        assert!(read_only.write_direct(0, &bytes[..1 << 20]).is_err());
        // The pages are cached now, and must not hide these writes.
        let mut expected = bytes.clone();
        for (offset, written) in [(4096, &bytes[1..]), (5, &bytes[2..]), (8192, &bytes[3..9000])] {
            file.write_direct(offset as u64, written).unwrap();
            expected.resize(expected.len().max(offset + written.len()), 0);
            expected[offset..][..written.len()].copy_from_slice(written);
            assert!(file.read_now(0, expected.len()).unwrap() == expected, "{offset}");
        }
        file.sync_data_now().unwrap();
        drop(advise(&path, rustix::fs::Advice::DontNeed));
        if cached_pages(&path, PAGES) > PAGES / 4 {
            return ferrokit_testing::skip("the system counts no device reads for this file");
        }
        assert!(cached < PAGES / 2, "{cached} pages are cached");
    }

    #[test]
    fn a_thread_that_blocks_instead_of_driving_does_not_hang() {
        let directory = TempDir::new("fs-uring-blocked");
        let fs = UringFs::new(&Env::system(), UringOptions::default()).unwrap();
        let _ring = fs.register_thread().unwrap().unwrap();
        let file = fs
            .open(&format!("{}/file", directory.path()), ferrokit_storage::OpenMode::CreateNew)
            .unwrap();
        for _ in 0..3 {
            file.write_at(0, vec![1; 100]).wait().unwrap();
            file.sync_data().wait().unwrap();
        }
    }

    #[test]
    fn dropping_a_threads_ring_completes_what_is_under_way() {
        let directory = TempDir::new("fs-uring-dropped");
        let fs = UringFs::new(&Env::system(), UringOptions::default()).unwrap();
        let path = format!("{}/file", directory.path());
        let file = fs.open(&path, ferrokit_storage::OpenMode::CreateNew).unwrap();
        let of_thread = Arc::clone(&file);
        // Begun on a thread, never polled there; the thread and its ring end before the answers.
        let ops = std::thread::scope(|scope| {
            let fs = &fs;
            let begun = scope.spawn(move || {
                let _ring = fs.register_thread().unwrap().unwrap();
                (0..20)
                    .map(|block| of_thread.write_at(block * 100, vec![block as u8; 100]))
                    .collect::<Vec<_>>()
            });
            begun.join().unwrap()
        });
        for (block, op) in ops.into_iter().enumerate() {
            assert_eq!(op.wait().unwrap(), vec![block as u8; 100]);
        }
        assert_eq!(file.len().unwrap(), 2000);
    }

    #[test]
    fn bad_sizes_are_refused() {
        for (shared_entries, thread_entries, queue_len) in
            [(0, 2, 1), (3, 2, 1), (8192, 2, 1), (2, 1, 1), (2, 2, 0)]
        {
            let options =
                UringOptions { shared_entries, thread_entries, queue_len, ..Default::default() };
            assert!(UringFs::new(&Env::system(), options).is_err(), "{options:?}");
        }
    }
}
