//! [`Buffers`]: io_uring's provided buffers, of which the kernel takes one when bytes arrive.
//!
//! So a waiting socket holds no buffer. The kernel takes them in turn. There are only as many as a
//! round has needed, so that they stay in the processor's cache.
//!
//! A buffer belongs to the kernel from [`Buffers::provide`] until a completion names it. Then it
//! belongs to the one [`Received`] that is made of that completion.

use std::io;
use std::mem::ManuallyDrop;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU16, Ordering};

use io_uring::Submitter;
use io_uring::types::BufRingEntry;

use super::Received;
use crate::network::incoming::READ_BYTES_MAX;

/// The number by which a receive asks for these buffers.
pub(super) const GROUP: u16 = 0;
const BUFFERS_MIN: usize = 2;
/// A power of two, as the kernel demands. Further ready sockets are read with system calls.
const BUFFERS_MAX: usize = 128;

/// The queue from which the kernel takes buffers. It must begin at a page, of whichever size.
#[repr(C, align(65536))]
struct Queue([BufRingEntry; BUFFERS_MAX]);

/// The memory is freed only by [`Buffers::unregister`].
pub(super) struct Buffers {
    queue: NonNull<Queue>,
    tail: u16,
    buffers: Vec<NonNull<[u8; READ_BYTES_MAX]>>,
}

impl Buffers {
    pub(super) fn register(ring: &Submitter<'_>) -> io::Result<Self> {
        let mut queue = ManuallyDrop::new(Box::<Queue>::new_uninit());
        let entries = queue.as_mut_ptr().cast::<BufRingEntry>();
        // SAFETY: the entries must lie in the allocation, and they are its only field. They consist
        // of integers, so zeros are valid. The padding is not touched, and takes no memory.
        unsafe { entries.write_bytes(0, BUFFERS_MAX) };
        // SAFETY: the queue must stay allocated while it is registered, and only `unregister` frees
        // it. Otherwise the kernel would take addresses to write to from memory in other use.
        let registered = unsafe {
            ring.register_buf_ring_with_flags(entries as u64, BUFFERS_MAX as u16, GROUP, 0)
        };
        if let Err(error) = registered {
            drop(ManuallyDrop::into_inner(queue));
            return Err(error);
        }
        let queue = NonNull::new(entries.cast()).expect("a box is not null");
        let mut buffers = Self { queue, tail: 0, buffers: Vec::new() };
        (0..BUFFERS_MIN).for_each(|_| buffers.grow());
        Ok(buffers)
    }

    /// Adds a buffer, unless there are enough.
    pub(super) fn grow(&mut self) {
        if self.buffers.len() < BUFFERS_MAX {
            self.buffers.push(NonNull::from(Box::leak(Box::new([0; READ_BYTES_MAX]))));
            self.provide(self.buffers.len() as u16 - 1);
        }
    }

    #[inline]
    pub(crate) fn bytes(&self, received: &Received) -> &[u8] {
        // SAFETY: the kernel must not write to the buffer, and it has given it up with the
        // completion. It gets it back only through `&mut self`, which ends this borrow.
        let buffer = unsafe { self.buffers[usize::from(received.buffer)].as_ref() };
        &buffer[..received.len]
    }

    /// Gives the kernel a buffer that it does not have.
    #[inline]
    pub(super) fn provide(&mut self, buffer: u16) {
        let address = self.buffers[usize::from(buffer)].as_ptr() as u64;
        let entries = self.queue.as_ptr().cast::<BufRingEntry>();
        // SAFETY: the entry must be in the queue, which the remainder ensures. The kernel reads the
        // queue only within this thread's calls of the ring, so not during this borrow.
        let entry = unsafe { &mut *entries.add(usize::from(self.tail) % BUFFERS_MAX) };
        entry.set_addr(address);
        entry.set_len(READ_BYTES_MAX as u32);
        entry.set_bid(buffer);
        self.tail = self.tail.wrapping_add(1);
        // SAFETY: `entries` must be the start of the queue, in whose first entry the tail lies. No
        // reference to that entry is live.
        let tail = unsafe { AtomicU16::from_ptr(BufRingEntry::tail(entries).cast_mut()) };
        tail.store(self.tail, Ordering::Release);
    }

    /// Takes the buffers from the kernel, and frees them. If the kernel refuses, they are leaked.
    ///
    /// # Safety
    /// `ring` must be the one of `register`, and `self` must not be used afterwards.
    pub(super) unsafe fn unregister(&mut self, ring: &Submitter<'_>) {
        if ring.unregister_buf_ring(GROUP).is_err() {
            return;
        }
        // SAFETY: nothing may use the memory any more. A receive takes a buffer only while it runs,
        // within a call of this thread, and now finds none. Each pointer is that of a box.
        unsafe {
            self.buffers.drain(..).for_each(|buffer| drop(Box::from_raw(buffer.as_ptr())));
            drop(Box::from_raw(self.queue.as_ptr()));
        }
    }
}
