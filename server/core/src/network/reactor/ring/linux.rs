//! The [`Ring`] of Linux.
//!
//! The kernel does the ring's work only within [`Ring::run`], on this thread.
//!
//! A send never waits for its socket, so it has ended when the kernel has taken its entry. It has a
//! completion only if it falls short. So sends that succeed do not end the sleep that follows them.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, RawFd};

use io_uring::squeue::{Entry, Flags};
use io_uring::types::Fd;
use io_uring::{EnterFlags, IoUring, cqueue, opcode};
use rustix::event::{EventfdFlags, eventfd};

use super::buffers::{self, Buffers};
use super::{Completion, Operation, Received, Then};

const SUBMISSIONS_MAX: u32 = 128;
/// The kernel keeps further completions until there is room.
const COMPLETIONS_MAX: u32 = 256;
/// Linux completes about so many waiting operations in one call, and leaves the rest for the next.
const KERNEL_BATCH: usize = 20;
/// A poll ends after so many completions, so that their buffers are given back.
const POLLED_MAX: usize = 100;
/// `IORING_RECVSEND_POLL_FIRST`: the socket is probably empty.
const POLL_FIRST: u16 = 1;

/// The user data of entries. That of an [`Operation`] is its token, and a send adds its index.
const SEND: u64 = 1 << 32;
const BELL: u64 = 2 << 32;
const CANCEL: u64 = 3 << 32;

pub(crate) struct Ring {
    uring: IoUring,
    buffers: Buffers,
    bell: RawFd,
    is_bell_awaited: bool,
}

impl Ring {
    /// Also returns the bell, an eventfd. Writing to it ends a sleep. It must outlive the ring.
    ///
    /// # Errors
    /// If the system forbids io_uring, or Linux is older than 6.15. Those versions would show the
    /// sleep of an idle worker as a processor that waits for a disk.
    pub(crate) fn open() -> io::Result<(Self, File)> {
        let bell = File::from(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?);
        let uring = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_taskrun_flag()
            .setup_submit_all()
            .setup_cqsize(COMPLETIONS_MAX)
            .build(SUBMISSIONS_MAX)?;
        if !uring.params().is_feature_no_iowait() {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let buffers = Buffers::register(&uring.submitter())?;
        let mut ring = Self { uring, buffers, bell: bell.as_raw_fd(), is_bell_awaited: false };
        // A filter of system calls may allow the setup and forbid the use.
        ring.try_enter(Then::Poll)?;
        Ok((ring, bell))
    }

    /// Whether a poll would complete an operation. This takes no system call.
    #[inline]
    pub(crate) fn has_events(&mut self) -> bool {
        self.uring.submission().taskrun()
    }

    /// Sends as much as each socket accepts now, and submits the operations with their tokens.
    /// `counts` gets the bytes sent, 0 after an error.
    ///
    /// # Panics
    /// If the kernel rejects the ring itself.
    pub(crate) fn run<'b>(
        &mut self,
        sends: impl Iterator<Item = (RawFd, &'b [u8])>,
        counts: &mut [usize],
        operations: impl Iterator<Item = (u32, Operation)>,
        then: Then,
        completions: &mut Vec<Completion>,
    ) {
        assert!(self.uring.submission().is_empty(), "a ring is used after it has failed");
        for (index, ((socket, bytes), count)) in sends.zip(&mut *counts).enumerate() {
            *count = bytes.len();
            // With MSG_WAITALL, a partial send counts as a failure, and so has a completion.
            let send = opcode::Send::new(Fd(socket), bytes.as_ptr(), bytes.len() as u32)
                .flags(libc::MSG_DONTWAIT | libc::MSG_WAITALL | libc::MSG_NOSIGNAL)
                .build();
            // SAFETY: the bytes must stay readable until the send has ended. They are borrowed for
            // this call, which submits all entries. After a panic, the assertion above keeps the
            // rest from the kernel. Otherwise it would send freed memory to a client.
            unsafe { self.push(&send.flags(Flags::SKIP_SUCCESS).user_data(SEND + index as u64)) };
        }
        for (token, operation) in operations {
            // SAFETY: the entry names no memory.
            unsafe { self.push(&entry_of(token, operation)) };
        }
        if !std::mem::replace(&mut self.is_bell_awaited, true) {
            // Each write wakes this poll, so the bell's counter need not be reset.
            let poll = opcode::PollAdd::new(Fd(self.bell), libc::POLLIN as u32).multi(true);
            // SAFETY: the entry names no memory.
            unsafe { self.push(&poll.build().user_data(BELL)) };
        }
        self.enter(then);
        loop {
            let reaped = self.reap(counts, completions);
            let may_have_more =
                then != Then::Return && reaped >= KERNEL_BATCH && completions.len() < POLLED_MAX;
            // The completion of a short send may be among those that have overflowed.
            if !may_have_more && !self.uring.submission().cq_overflow() {
                return;
            }
            self.enter(Then::Poll);
        }
    }

    #[inline]
    pub(crate) fn bytes(&self, received: &Received) -> &[u8] {
        self.buffers.bytes(received)
    }

    #[inline]
    #[expect(clippy::needless_pass_by_value, reason = "the kernel must get a buffer only once")]
    pub(crate) fn give_back(&mut self, received: Received) {
        self.buffers.provide(received.buffer);
    }

    /// # Safety
    /// The memory of the entry must be valid until its operation has ended.
    #[inline]
    unsafe fn push(&mut self, entry: &Entry) {
        // SAFETY: the caller keeps the memory valid.
        while unsafe { self.uring.submission().push(entry) }.is_err() {
            self.enter(Then::Return);
        }
    }

    /// Submits all entries. A sleep may end early.
    fn enter(&mut self, mut then: Then) {
        loop {
            if let Err(error) = self.try_enter(then) {
                let passes = [libc::EINTR, libc::EAGAIN, libc::ENOMEM, libc::EBUSY].map(Some);
                assert!(passes.contains(&error.raw_os_error()), "io_uring has failed: {error}");
            }
            if self.uring.submission().is_empty() {
                return;
            }
            if then == Then::Sleep {
                then = Then::Poll;
            }
        }
    }

    #[inline]
    fn try_enter(&mut self, then: Then) -> io::Result<usize> {
        let queued = self.uring.submission().len() as u32;
        let awaited = u32::from(then == Then::Sleep);
        let flags = match then {
            Then::Return => EnterFlags::empty(),
            Then::Poll | Then::Sleep => EnterFlags::GETEVENTS | EnterFlags::NO_IOWAIT,
        };
        // SAFETY: the call itself passes no memory. That of the entries is valid; see `push`.
        unsafe {
            self.uring.submitter().enter::<libc::sigset_t>(queued, awaited, flags.bits(), None)
        }
    }

    /// Empties the completion queue. Returns how many entries it had.
    fn reap(&mut self, counts: &mut [usize], completions: &mut Vec<Completion>) -> usize {
        let queue = self.uring.completion();
        let reaped = queue.len();
        for done in queue {
            let len = usize::try_from(done.result()).unwrap_or(0);
            match done.user_data() {
                CANCEL => {}
                BELL => self.is_bell_awaited = cqueue::more(done.flags()),
                send @ SEND.. => counts[(send - SEND) as usize] = len,
                token => {
                    if done.result() == -libc::ENOBUFS {
                        self.buffers.grow();
                    }
                    let buffer = cqueue::buffer_select(done.flags());
                    let received = buffer.map(|buffer| Received { buffer, len });
                    completions.push(Completion { token: token as u32, received });
                }
            }
        }
        reaped
    }
}

impl Drop for Ring {
    fn drop(&mut self) {
        // SAFETY: the buffers were registered with this ring, and are dropped next.
        unsafe { self.buffers.unregister(&self.uring.submitter()) };
    }
}

#[inline]
fn entry_of(token: u32, operation: Operation) -> Entry {
    let poll =
        |descriptor, events: i16| opcode::PollAdd::new(Fd(descriptor), events as u32).build();
    let entry = match operation {
        Operation::AwaitReadable(descriptor) => poll(descriptor, libc::POLLIN),
        Operation::AwaitWritable(descriptor) => poll(descriptor, libc::POLLOUT),
        Operation::Receive(socket) => opcode::Recv::new(Fd(socket), std::ptr::null_mut(), 0)
            .ioprio(POLL_FIRST)
            .buf_group(buffers::GROUP)
            .build()
            .flags(Flags::BUFFER_SELECT),
        Operation::Cancel => {
            return opcode::AsyncCancel::new(token.into()).build().user_data(CANCEL);
        }
    };
    entry.user_data(token.into())
}
