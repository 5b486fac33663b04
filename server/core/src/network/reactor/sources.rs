//! [`Sources`]: the registered descriptors of a reactor, and the operations that they wait for.
//!
//! Each descriptor has two [`Side`]s with at most one operation each. The index of a side is the
//! token of its operation. A slot is used again only after its operations have completed.

use std::task::Waker;

use super::ring::{Completion, Operation, Received};

/// Reading or writing of a descriptor.
#[derive(Default)]
pub(super) struct Side {
    stage: Stage,
    /// The last attempt has not exhausted the descriptor, or an operation has completed since.
    pub(super) is_ready: bool,
    /// Bytes that come before those of the socket, and how many of them were read.
    pub(super) received: Option<(Received, usize)>,
    waker: Option<Waker>,
}

#[derive(Default, Clone, Copy)]
enum Stage {
    #[default]
    Idle,
    /// The operation goes to the kernel with the next call.
    Queued(Operation),
    Submitted(Operation),
    /// The descriptor is gone. Its operation is cancelled with the next call.
    Abandoned,
    Cancelled,
    /// The descriptor is gone, and has no operation.
    Free,
}

impl Side {
    /// Whether bytes of the socket are in the reactor, or may arrive there.
    pub(super) fn reads_ahead(&self) -> bool {
        self.received.is_some() || matches!(self.stage, Stage::Submitted(Operation::Receive(_)))
    }
}

/// There are no more slots than the thread has had descriptors at a time.
#[derive(Default)]
pub(super) struct Sources {
    /// The side that reads is at an even index, and the side that writes follows it.
    sides: Vec<Side>,
    /// The first sides of the free slots.
    free: Vec<u32>,
    /// The sides that may have something for the kernel.
    changed: Vec<u32>,
}

impl Sources {
    pub(crate) fn is_empty(&self) -> bool {
        self.sides.len() == 2 * self.free.len()
    }

    /// Returns the token of the side that reads.
    pub(crate) fn insert(&mut self) -> u32 {
        let token = self.free.pop().unwrap_or_else(|| {
            self.sides.resize_with(self.sides.len() + 2, Side::default);
            self.sides.len() as u32 - 2
        });
        *self.side(token) = Side::default();
        *self.side(token + 1) = Side { is_ready: true, ..Side::default() };
        token
    }

    /// Returns the buffer that the descriptor has held.
    pub(crate) fn remove(&mut self, reading: u32) -> Option<Received> {
        for token in [reading, reading + 1] {
            self.side(token).waker = None;
            if matches!(self.side(token).stage, Stage::Submitted(_)) {
                self.side(token).stage = Stage::Abandoned;
                self.changed.push(token);
            } else {
                self.release(token);
            }
        }
        self.side(reading).received.take().map(|(received, _)| received)
    }

    #[inline]
    pub(super) fn side(&mut self, token: u32) -> &mut Side {
        &mut self.sides[token as usize]
    }

    /// Wakes the task after the side's operation. That is `operation`, unless one is submitted.
    #[inline]
    pub(crate) fn wait(&mut self, token: u32, operation: Operation, waker: &Waker) {
        let side = &mut self.sides[token as usize];
        if !side.waker.as_ref().is_some_and(|known| known.will_wake(waker)) {
            side.waker = Some(waker.clone());
        }
        match side.stage {
            Stage::Idle => self.changed.push(token),
            Stage::Queued(_) => {}
            _ => return,
        }
        side.stage = Stage::Queued(operation);
    }

    /// The operations for the kernel, which count as submitted from now on.
    #[inline]
    pub(super) fn take_operations(&mut self) -> impl Iterator<Item = (u32, Operation)> {
        self.changed.drain(..).filter_map(|token| {
            let stage = &mut self.sides[token as usize].stage;
            let (operation, next) = match *stage {
                Stage::Queued(operation) => (operation, Stage::Submitted(operation)),
                Stage::Abandoned => (Operation::Cancel, Stage::Cancelled),
                _ => return None,
            };
            *stage = next;
            Some((token, operation))
        })
    }

    /// Wakes the task of an operation. Returns the buffer if the descriptor is gone.
    ///
    /// After an operation without bytes, the task tries the descriptor itself. So it also learns of
    /// the end or an error, and goes on if the buffers have run out.
    #[inline]
    pub(super) fn complete(&mut self, completion: Completion) -> Option<Received> {
        let Completion { token, received } = completion;
        let side = self.side(token);
        if matches!(side.stage, Stage::Cancelled) {
            self.release(token);
            return received;
        }
        side.stage = Stage::Idle;
        side.is_ready = true;
        side.received = received.map(|received| (received, 0));
        side.waker.iter().for_each(Waker::wake_by_ref);
        None
    }

    fn release(&mut self, token: u32) {
        self.side(token).stage = Stage::Free;
        if matches!(self.side(token ^ 1).stage, Stage::Free) {
            self.free.push(token & !1);
        }
    }
}
