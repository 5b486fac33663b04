//! [`Ring`]: one io_uring and the operations in flight on it.
//!
//! Unsafe code: submission entries carry raw pointers into buffers.
//!
//! Invariant: from the push of an entry until its completion is reaped, the buffer that the entry
//! points to is in `slots` (or, after a failure at the end, leaked), and only the kernel touches
//! it.

#![allow(unsafe_code)]

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::time::Duration;

use io_uring::types::{Fd, SubmitArgs, Timespec};
use io_uring::{IoUring, Probe, opcode, squeue};
use rustix::io::Errno;

use super::request::{Action, Finished, Outcome, Request};

/// Marks the poll of the event, which has no slot.
const EVENT: u64 = u64::MAX;

/// The most bytes in one read or write; the kernel's limit is a little above.
const TRANSFER_BYTES_MAX: usize = 1 << 30;

/// For each slot of a full ring, so many reads may wait.
const HELD_PER_SLOT: usize = 16;

/// The opcodes that this backend requires.
const OPCODES: [u8; 4] =
    [opcode::Read::CODE, opcode::Write::CODE, opcode::Fsync::CODE, opcode::PollAdd::CODE];

/// A ring. Used by one thread at a time.
pub(super) struct Ring {
    uring: IoUring,
    /// The requests in flight, indexed by the entry's user data.
    slots: Vec<Option<Request>>,
    free: Vec<usize>,
    /// Reads that wait for a slot. There are none while a slot is free.
    held: VecDeque<Request>,
    completions: Vec<(u64, i32)>,
    event_is_polled: bool,
}

impl Ring {
    /// Returns a ring for `entries` operations at once, one of which is the poll of an event.
    pub(super) fn new(entries: u32) -> io::Result<Self> {
        Self::over(IoUring::new(entries)?)
    }

    /// Returns a ring that only the thread which calls [`enable`](Self::enable) ever submits to and
    /// waits on. The kernel then processes completions while that thread waits, instead of
    /// interrupting it.
    pub(super) fn for_one_thread(entries: u32) -> io::Result<Self> {
        let uring = IoUring::builder()
            .setup_r_disabled()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .build(entries)
            // Kernels before 6.1 lack these.
            .or_else(|_| IoUring::builder().setup_r_disabled().build(entries))?;
        Self::over(uring)
    }

    /// Gives a ring made [for one thread](Self::for_one_thread) to the calling thread.
    pub(super) fn enable(&self) -> io::Result<()> {
        self.uring.submitter().register_enable_rings()
    }

    fn over(uring: IoUring) -> io::Result<Self> {
        if !uring.params().is_feature_ext_arg() {
            // Before Linux 5.11, a wait with a timeout would fail.
            return Err(io::Error::new(
                io::ErrorKind::Unsupported,
                "this kernel's io_uring cannot wait for a limited time",
            ));
        }
        let mut probe = Probe::new();
        uring.submitter().register_probe(&mut probe)?;
        if OPCODES.iter().any(|code| !probe.is_supported(*code)) {
            return Err(io::Error::new(
                io::ErrorKind::Unsupported,
                "this kernel's io_uring lacks an operation",
            ));
        }
        // The completion queue is twice as long as the submission queue. With fewer operations in
        // flight than either holds, neither is ever full.
        let params = uring.params();
        let capacity = params.sq_entries().min(params.cq_entries()).saturating_sub(1) as usize;
        Ok(Self {
            uring,
            slots: (0..capacity).map(|_| None).collect(),
            free: (0..capacity).rev().collect(),
            held: VecDeque::new(),
            completions: Vec::with_capacity(capacity + 1),
            event_is_polled: false,
        })
    }

    /// Signals `event` at every completion.
    pub(super) fn signal_completions(&self, event: &impl AsRawFd) -> io::Result<()> {
        self.uring.submitter().register_eventfd(event.as_raw_fd())
    }

    /// Returns whether another request can be pushed.
    pub(super) fn has_room(&self) -> bool {
        !self.free.is_empty()
    }

    /// Returns whether nothing is in flight.
    pub(super) fn is_idle(&self) -> bool {
        self.free.len() == self.slots.len()
    }

    /// Returns the number of requests that are pushed but not yet submitted.
    pub(super) fn unsubmitted(&mut self) -> usize {
        self.uring.submission().len()
    }

    /// Returns whether a completion waits to be reaped.
    pub(super) fn has_completions(&mut self) -> bool {
        !self.uring.completion().is_empty()
    }

    /// Queues a request for the next submit. Returns the request as an error if the ring is full.
    pub(super) fn push(&mut self, mut request: Request) -> Result<(), Request> {
        let Some(index) = self.free.pop() else { return Err(request) };
        let entry = entry_of(&mut request).user_data(index as u64);
        self.slots[index] = Some(request);
        self.push_entry(&entry);
        Ok(())
    }

    /// As [`push`](Self::push), but a read waits for a slot of a full ring. The device is busy anyway,
    /// and another ring would cost two switches of threads.
    pub(super) fn push_or_hold(&mut self, request: Request) -> Result<(), Request> {
        match self.push(request) {
            Err(read) if read.is_read() && self.held.len() < HELD_PER_SLOT * self.slots.len() => {
                self.held.push_back(read);
                Ok(())
            }
            pushed => pushed,
        }
    }

    /// Arms a one-shot poll that ends a wait when `event` becomes readable.
    pub(super) fn poll_event(&mut self, event: RawFd) {
        if !self.event_is_polled {
            self.event_is_polled = true;
            let poll = opcode::PollAdd::new(Fd(event), libc::POLLIN as u32);
            self.push_entry(&poll.build().user_data(EVENT));
        }
    }

    fn push_entry(&mut self, entry: &squeue::Entry) {
        // SAFETY: the buffer that the entry points to is in `slots`, on the heap at a fixed
        // address, and its file is kept open there; neither is touched, moved or freed until `reap`
        // has seen the completion (`Drop` waits for it). Otherwise the kernel would write into
        // memory that has been reused.
        let pushed = unsafe { self.uring.submission().push(entry) };
        // Fewer entries are in flight than the queue holds.
        assert!(pushed.is_ok(), "the submission queue of a ring with room is full");
    }

    /// Submits the pushed entries to the kernel.
    pub(super) fn submit(&mut self) -> io::Result<()> {
        ignore_transient(self.uring.submit())
    }

    /// Submits, and waits for a completion or the timeout.
    pub(super) fn submit_and_wait(&mut self, time_max: Option<Duration>) -> io::Result<()> {
        match time_max {
            None => ignore_transient(self.uring.submit_and_wait(1)),
            Some(time) => {
                let time = Timespec::new().sec(time.as_secs()).nsec(time.subsec_nanos());
                let args = SubmitArgs::new().timespec(&time);
                ignore_transient(self.uring.submitter().submit_with_args(1, &args))
            }
        }
    }

    /// Reaps the available completions. Adds results to `finished`, and pushes unfinished and
    /// held requests. Returns `true` if the event was readable.
    pub(super) fn reap(&mut self, finished: &mut Vec<Finished>) -> bool {
        let mut completions = std::mem::take(&mut self.completions);
        completions
            .extend(self.uring.completion().map(|entry| (entry.user_data(), entry.result())));
        let mut event_was_readable = false;
        for (user_data, result) in completions.drain(..) {
            if user_data == EVENT {
                self.event_is_polled = false;
                event_was_readable = true;
                continue;
            }
            let index = user_data as usize;
            let Some(request) = self.slots.get_mut(index).and_then(Option::take) else {
                debug_assert!(false, "a completion for nothing: {user_data}");
                continue;
            };
            self.free.push(index);
            let next = match request.completed(result) {
                Outcome::Finished(answer) => {
                    finished.push(answer);
                    self.held.pop_front()
                }
                Outcome::Again(request) => Some(request),
            };
            if let Some(request) = next {
                let pushed = self.push(request);
                debug_assert!(pushed.is_ok(), "a slot was freed above");
            }
        }
        self.completions = completions;
        event_was_readable
    }

    /// Waits for all requests in flight and delivers their results.
    pub(super) fn finish(&mut self) {
        let mut finished = Vec::new();
        while !self.is_idle() {
            if self.submit_and_wait(None).is_err() {
                return;
            }
            self.reap(&mut finished);
            finished.drain(..).for_each(Finished::complete);
        }
    }
}

impl Drop for Ring {
    fn drop(&mut self) {
        self.finish();
        if !self.is_idle() {
            // Waiting on the ring has failed, and the kernel may still write. So the buffers and
            // descriptors are leaked.
            tracing::error!("an io_uring failed with operations under way; their buffers leak");
            std::mem::take(&mut self.slots).into_iter().flatten().for_each(Request::leak);
        }
    }
}

/// Maps transient errors and timeouts to success. The caller repeats the call.
fn ignore_transient(result: io::Result<usize>) -> io::Result<()> {
    const TRANSIENT: [Errno; 4] = [Errno::INTR, Errno::AGAIN, Errno::BUSY, Errno::TIME];
    match result {
        Ok(_) => Ok(()),
        Err(error) if TRANSIENT.iter().any(|e| error.raw_os_error() == Some(e.raw_os_error())) => {
            Ok(())
        }
        Err(error) => Err(error),
    }
}

/// Returns the entry for what is left of a request. It points into the request's buffer.
fn entry_of(request: &mut Request) -> squeue::Entry {
    let fd = Fd(request.descriptor.file().as_raw_fd());
    match &mut request.action {
        Action::Read { offset, buffer, done, .. } => {
            let rest = buffer.get_mut(*done..).unwrap_or_default();
            let len = rest.len().min(TRANSFER_BYTES_MAX) as u32;
            opcode::Read::new(fd, rest.as_mut_ptr(), len).offset(*offset + *done as u64).build()
        }
        Action::ReadDirect { read, .. } => {
            let (fd, offset, blocks) = read.arguments();
            opcode::Read::new(Fd(fd), blocks.as_mut_ptr(), blocks.len() as u32)
                .offset(offset)
                .build()
        }
        Action::Write { offset, buffer, done, .. } => {
            let rest = buffer.get(*done..).unwrap_or_default();
            let len = rest.len().min(TRANSFER_BYTES_MAX) as u32;
            opcode::Write::new(fd, rest.as_ptr(), len).offset(*offset + *done as u64).build()
        }
        Action::Sync { flags, .. } => opcode::Fsync::new(fd).flags(*flags).build(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ferrokit_engine::block_on;
    use io_uring::types::FsyncFlags;

    use super::*;
    use crate::completion::completion;
    use crate::fs::OpenMode;
    use crate::posix::namespace::open;

    #[test]
    #[cfg_attr(miri, ignore = "Miri has no io_uring")]
    fn only_reads_wait_for_a_full_ring_and_only_up_to_a_limit() {
        let Ok(mut ring) = Ring::new(2) else {
            return ferrokit_testing::skip("io_uring is refused here");
        };
        let program = std::env::current_exe().unwrap();
        let file = Arc::new(open(program.to_str().unwrap(), OpenMode::Read, false).unwrap());
        let read = |ring: &mut Ring| {
            let (completer, completion) = completion();
            let action = Action::Read { offset: 1, buffer: vec![0; 3], done: 0, completer };
            ring.push_or_hold(Request::new(&file, action)).ok().map(|()| completion)
        };
        let mut reads = vec![read(&mut ring).unwrap()];
        let sync = Action::Sync { flags: FsyncFlags::empty(), completer: completion().0 };
        assert!(ring.push_or_hold(Request::new(&file, sync)).is_err());
        reads.extend((0..100).filter_map(|_| read(&mut ring)));
        assert_eq!(reads.len(), 1 + HELD_PER_SLOT);
        ring.finish();
        reads.into_iter().for_each(|read| assert_eq!(block_on(read).unwrap(), b"ELF"));
    }
}
