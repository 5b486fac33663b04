//! [`Incoming`]: the ready sockets of a worker, which are read together.
//!
//! A connection whose socket has become ready joins the queue, and lets the other ready connections
//! do the same. The first one that continues reads for a whole group. With io_uring that takes one
//! system call.
//!
//! A read that fails or finds the end yields nothing. The connection then reads for itself.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use ferrokit_engine::Clock;

use super::socket::Socket;
use super::socket_ring::SocketRing;

/// The most sockets of a group. More would save little, and delay the first reply.
const GROUP_MAX: usize = 32;
/// The most bytes of a read. Copying more costs more than the system call that it saves.
pub(crate) const READ_BYTES_MAX: usize = 4 << 10;

/// What was read for a connection.
pub(crate) struct Receipt {
    buffer: Box<[u8]>,
    len: usize,
    /// The connection's part of the time that its group took.
    pub(crate) cost: Duration,
}

/// The queue of a worker. It is no longer than the worker has connections.
pub(crate) struct Incoming {
    clock: Arc<dyn Clock>,
    ring: Rc<SocketRing>,
    queue: RefCell<VecDeque<Rc<Socket>>>,
    /// The buffers of one group, as far as they are free.
    buffers: RefCell<Vec<Box<[u8]>>>,
}

impl Incoming {
    pub(crate) fn new(clock: Arc<dyn Clock>, ring: Rc<SocketRing>) -> Self {
        Self { clock, ring, queue: RefCell::default(), buffers: RefCell::default() }
    }

    /// Reads a ready socket together with others. The future must be run to its end.
    pub(crate) async fn receive(&self, socket: &Rc<Socket>) -> Receipt {
        self.queue.borrow_mut().push_back(Rc::clone(socket));
        follow_ready_tasks().await;
        loop {
            match socket.receipt.take() {
                Some(receipt) => return receipt,
                None => self.read_group(),
            }
        }
    }

    /// Appends the bytes of a receipt to `input`. Returns how many they are.
    pub(crate) fn redeem(&self, receipt: Receipt, input: &mut Vec<u8>) -> usize {
        input.extend_from_slice(&receipt.buffer[..receipt.len]);
        let mut buffers = self.buffers.borrow_mut();
        if buffers.len() < GROUP_MAX {
            buffers.push(receipt.buffer);
        }
        receipt.len
    }

    /// Reads the first sockets of the queue, and gives each its receipt.
    fn read_group(&self) {
        let began = self.clock.monotonic();
        let mut queue = self.queue.borrow_mut();
        let mut buffers = self.buffers.borrow_mut();
        let size = queue.len().min(GROUP_MAX);
        while buffers.len() < size {
            buffers.push(vec![0; READ_BYTES_MAX].into());
        }
        // The buffers that were used last are still in the processor's cache.
        let first = buffers.len() - size;
        let lens = &mut [0; GROUP_MAX][..size];
        let reads = queue.iter().zip(&mut buffers[first..]);
        self.ring.receive(reads.map(|(socket, buffer)| (&**socket, &mut **buffer)), lens);
        let cost = self.clock.monotonic().saturating_sub(began) / size as u32;
        let group = queue.drain(..size).zip(buffers.drain(first..));
        for ((socket, buffer), &len) in group.zip(&*lens) {
            if (1..READ_BYTES_MAX).contains(&len) {
                socket.plain().clear_readiness();
            }
            socket.receipt.replace(Some(Receipt { buffer, len, cost }));
        }
    }
}

/// Continues after the tasks that are ready. tokio's `yield_now` would poll the sockets first,
/// which is a system call.
pub(crate) fn follow_ready_tasks() -> impl Future<Output = ()> {
    let mut has_yielded = false;
    poll_fn(move |cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
}
