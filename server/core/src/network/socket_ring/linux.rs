//! The [`SocketRing`] of Linux: io_uring.
//!
//! The ring is used synchronously. A transfer never waits for its socket, and none is in flight
//! when a call returns. So the kernel needs the bytes only while they are borrowed.
//!
//! Without io_uring each transfer is a plain system call. So is a single transfer, for which that
//! is cheaper.

use std::cell::RefCell;

use io_uring::squeue::Entry;
use io_uring::types::Fd;
use io_uring::{EnterFlags, IoUring, opcode};

use super::{TRANSFERS_MAX, portable};
use crate::network::socket::Socket;

/// The ring of a thread, if it has one.
#[derive(Default)]
pub(crate) struct SocketRing(RefCell<Option<IoUring>>);

impl SocketRing {
    /// Uses io_uring from now on, unless the system forbids it or Linux is older than 6.1.
    pub(crate) fn enable(&self) -> std::io::Result<()> {
        let mut builder = IoUring::builder();
        let ring =
            builder.setup_single_issuer().setup_defer_taskrun().build(TRANSFERS_MAX as u32)?;
        *self.0.borrow_mut() = Some(ring);
        Ok(())
    }

    /// Sends as much as each socket accepts now. `counts` gets the bytes sent, 0 after an error.
    pub(crate) fn send<'b>(
        &self,
        sends: impl Iterator<Item = (&'b Socket, &'b [u8])>,
        counts: &mut [usize],
    ) {
        if !self.is_used_for(counts.len()) {
            return portable::SocketRing.send(sends, counts);
        }
        let entries = sends.map(|(socket, bytes)| {
            opcode::Send::new(descriptor(socket), bytes.as_ptr(), bytes.len() as u32)
                .flags(libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL)
                .build()
        });
        // SAFETY: the bytes must stay readable, and they are borrowed for this call. Otherwise the
        // kernel would send freed memory to a client.
        unsafe { self.run(entries, counts) }
    }

    /// Reads what each socket has now. `counts` gets the bytes read, 0 after an error.
    pub(crate) fn receive<'b>(
        &self,
        reads: impl Iterator<Item = (&'b Socket, &'b mut [u8])>,
        counts: &mut [usize],
    ) {
        if !self.is_used_for(counts.len()) {
            return portable::SocketRing.receive(reads, counts);
        }
        let entries = reads.map(|(socket, buffer)| {
            opcode::Recv::new(descriptor(socket), buffer.as_mut_ptr(), buffer.len() as u32)
                .flags(libc::MSG_DONTWAIT)
                .build()
        });
        // SAFETY: the buffers must stay writable, and they are borrowed exclusively for this call.
        // Otherwise the kernel would write a client's bytes to memory that is in other use.
        unsafe { self.run(entries, counts) }
    }

    fn is_used_for(&self, transfers: usize) -> bool {
        transfers > 1 && self.0.borrow().is_some()
    }

    /// Runs the transfers to their end. One that the kernel does not take counts 0 bytes.
    ///
    /// # Safety
    /// The memory of each entry must be valid until the call returns.
    unsafe fn run(&self, entries: impl Iterator<Item = Entry>, counts: &mut [usize]) {
        counts.fill(0);
        // The ring is put back only if it is empty. A leftover entry would run with the next call.
        let Some(mut ring) = self.0.take() else { return };
        let mut queue = ring.submission();
        for (index, entry) in (0..counts.len() as u64).zip(entries) {
            // SAFETY: the memory must be valid until the entry completes. The caller keeps it for
            // this call, which awaits each submitted entry and drops the others with the ring.
            if unsafe { queue.push(&entry.user_data(index)) }.is_err() {
                break;
            }
        }
        let queued = queue.len();
        drop(queue);
        let submitted = ring.submit().unwrap_or(0);
        while ring.completion().len() < submitted {
            let count = submitted as u32;
            let flags = EnterFlags::GETEVENTS.bits();
            // SAFETY: the call passes no memory and submits nothing. It only waits, and is repeated
            // if it is interrupted.
            let _ = unsafe { ring.submitter().enter::<libc::sigset_t>(0, count, flags, None) };
        }
        for done in ring.completion() {
            counts[done.user_data() as usize] = usize::try_from(done.result()).unwrap_or(0);
        }
        if submitted == queued {
            *self.0.borrow_mut() = Some(ring);
        } else {
            tracing::warn!("a worker's ring has failed; it serves its sockets one by one");
        }
    }
}

fn descriptor(socket: &Socket) -> Fd {
    Fd(socket.plain().descriptor())
}
