//! The nodes that a walk has met.

use std::cell::Cell;

thread_local! {
    /// Zeros from the last walk of this thread. So a walk costs nothing for the size of its graph.
    static SPARE: Cell<Vec<u64>> = const { Cell::new(Vec::new()) };
}

/// A bit for each node.
#[derive(Debug)]
pub(super) struct Visited {
    bits: Vec<u64>,
    /// The nodes whose bits are set, in the order of their arrival.
    order: Vec<u32>,
}

impl Visited {
    pub(super) fn new() -> Self {
        Self { bits: SPARE.take(), order: Vec::with_capacity(2048) }
    }

    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    /// The nodes that were added since the set had this length.
    pub(super) fn since(&self, len: usize) -> &[u32] {
        &self.order[len..]
    }

    #[inline]
    pub(super) fn extend(&mut self, nodes: &[u32]) {
        let mut len = self.order.len();
        self.order.resize(len + nodes.len(), 0);
        for &node in nodes {
            let word = node as usize / 64;
            if word >= self.bits.len() {
                self.bits.resize(word + 1, 0);
            }
            // Without a branch, which would be mispredicted half of the time.
            let bit = 1 << (node % 64);
            self.order[len] = node;
            len += usize::from(self.bits[word] & bit == 0);
            self.bits[word] |= bit;
        }
        self.order.truncate(len);
    }

    /// Forgets the nodes that were added since the set had this length.
    pub(super) fn truncate(&mut self, len: usize) {
        for node in self.order.drain(len..) {
            self.bits[node as usize / 64] &= !(1 << (node % 64));
        }
    }
}

impl Drop for Visited {
    fn drop(&mut self) {
        self.truncate(0);
        // It fails only while the thread ends.
        let _ = SPARE.try_with(|spare| spare.set(std::mem::take(&mut self.bits)));
    }
}
