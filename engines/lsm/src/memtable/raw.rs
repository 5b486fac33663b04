//! [`Arena`]: the memory of a memtable. [`Node`]: a version in it. A node is written once, before
//! other threads can see it; afterwards only its links change.
//!
//! ```text
//! node = sequence(8) | key length, flags(4) | value length(4) | number of links(4) | link(4)*
//!        | key | value | expire_at(8)?
//! ```
//! A link is the position of a node in units of 8 bytes; 0 is no node. Nodes are in chunks that
//! never move and are freed with the arena, so a link always points to a valid node.

#![expect(unsafe_code, reason = "versions are borrowed in place, while other threads insert")]
#![expect(clippy::indexing_slicing, reason = "the indexes of rows and anchors are always valid")]

use std::ptr::NonNull;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use ferrokit_engine::UnixMillis;
use ferrokit_primitives::lock;

use super::EditedValues;
use crate::memory::budget::{Budget, Use};
use crate::memory::raw::{HUGE_BYTES, Pages, prefetch};
use crate::records::Kind;

/// Chunks of large memtables are huge pages.
const CHUNK_BYTES_MAX: usize = HUGE_BYTES;
const CHUNK_BYTES_MIN: usize = 4 << 10;
const ALIGN: usize = 8;
const KEY_AT: usize = 8;
const VALUE_AT: usize = 12;
const LINKS_AT: usize = 16;
const LINK_AT: usize = 20;
const FLAG_DELETE: u32 = 1 << 31;
const FLAG_EXPIRES: u32 = 1 << 30;
const FLAG_EDITED: u32 = 1 << 29;
const KEY_LEN: u32 = FLAG_EDITED - 1;
/// The number of rows in the chunk table. Each row is twice as long as the previous one.
const ROWS: usize = 24;

/// The content of a node.
pub(super) struct NodeParts<'a> {
    pub(super) links: usize,
    pub(super) key: &'a [u8],
    pub(super) sequence: u64,
    pub(super) kind: Kind,
    pub(super) expire_at: Option<UnixMillis>,
    pub(super) value: &'a [u8],
    /// Whether `value` is the handle of an [edited value](EditedValues).
    pub(super) is_edited: bool,
}

impl NodeParts<'_> {
    const fn anchor(links: usize) -> Self {
        Self {
            links,
            key: &[],
            sequence: 0,
            kind: Kind::Delete,
            expire_at: None,
            value: &[],
            is_edited: false,
        }
    }

    fn bytes(&self) -> usize {
        let expiry = if self.expire_at.is_some() { 8 } else { 0 };
        LINK_AT + self.links * 4 + self.key.len() + self.value.len() + expiry
    }
}

/// Nodes, and the memory they lie in.
pub(super) struct Arena {
    rows: [OnceLock<Box<[OnceLock<Pages>]>>; ROWS],
    chunk_bytes: usize,
    /// `chunk << 32 | offset` of the next node.
    next: AtomicU64,
    /// The number of chunks. Locked while a chunk is added.
    chunks: Mutex<u32>,
    used_bytes: AtomicUsize,
    /// The positions of the anchor nodes, from which all others are reached.
    anchors: [u32; 2],
    pub(super) edited: EditedValues,
    budget: Arc<Budget>,
}

impl Arena {
    /// An arena for about `bytes`, with two anchors that have this many links.
    pub(super) fn new(bytes: usize, anchors: [usize; 2], budget: &Arc<Budget>) -> Self {
        let chunk_bytes = bytes.next_power_of_two().clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
        let mut arena = Self {
            rows: [const { OnceLock::new() }; ROWS],
            chunk_bytes,
            // Position 0 means no node. The first chunk is allocated when it is needed.
            next: AtomicU64::new(chunk_bytes as u64),
            chunks: Mutex::new(0),
            used_bytes: AtomicUsize::new(0),
            anchors: [0; 2],
            edited: EditedValues::new(budget),
            budget: Arc::clone(budget),
        };
        arena.anchors = anchors.map(|links| arena.add(&NodeParts::anchor(links)).position);
        arena.used_bytes = AtomicUsize::new(0);
        arena
    }

    /// Bytes of the nodes that were added.
    pub(super) fn used_bytes(&self) -> usize {
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// One of the anchor nodes.
    #[inline]
    pub(super) fn anchor(&self, index: usize) -> Node<'_> {
        self.node(self.anchors[index])
    }

    /// Adds a node without links, which no other thread can see yet.
    pub(super) fn add(&self, parts: &NodeParts<'_>) -> Node<'_> {
        let bytes = parts.bytes().next_multiple_of(ALIGN);
        let (position, memory, is_zeroed) = self.allocate(bytes);
        self.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        let mut flagged = parts.key.len() as u32;
        if parts.kind == Kind::Delete {
            flagged |= FLAG_DELETE;
        }
        if parts.expire_at.is_some() {
            flagged |= FLAG_EXPIRES;
        }
        if parts.is_edited {
            flagged |= FLAG_EDITED;
        }
        // SAFETY: `allocate` returned `bytes` bytes, aligned to 8, to this call only. No other
        // thread reads or writes them until the node is linked, which happens later.
        // `NodeParts::bytes` covers all parts, and the fixed fields are aligned to their size.
        // Writing more would overwrite another node.
        unsafe {
            let at = |offset: usize| memory.as_ptr().add(offset);
            at(0).cast::<u64>().write(parts.sequence);
            at(KEY_AT).cast::<u32>().write(flagged);
            at(VALUE_AT).cast::<u32>().write(parts.value.len() as u32);
            at(LINKS_AT).cast::<u32>().write(parts.links as u32);
            if !is_zeroed {
                at(LINK_AT).write_bytes(0, parts.links * 4);
            }
            let key_at = LINK_AT + parts.links * 4;
            let value_at = key_at + parts.key.len();
            at(key_at).copy_from_nonoverlapping(parts.key.as_ptr(), parts.key.len());
            at(value_at).copy_from_nonoverlapping(parts.value.as_ptr(), parts.value.len());
            if let Some(expire_at) = parts.expire_at {
                at(value_at + parts.value.len()).cast::<u64>().write_unaligned(expire_at.0);
            }
        }
        Node { arena: self, position, memory }
    }

    /// Space for a node of `bytes`, a multiple of 8, and whether it is known to be zeroed. Links in
    /// zeroed memory are not written, so that the hash chains of a small memtable take no memory.
    fn allocate(&self, bytes: usize) -> (u32, NonNull<u8>, bool) {
        if bytes > self.chunk_bytes / 4 {
            // A large node gets a chunk of its own, so that little space is wasted in the others.
            let mut chunks = lock(&self.chunks);
            let chunk = self.add_chunk(&mut chunks, bytes);
            let position = self.position(chunk, 0);
            let memory = self.memory(chunk, 0);
            return (position, memory, self.pages(chunk).are_zeroed());
        }
        loop {
            // Acquire: makes the chunk visible.
            let next = self.next.fetch_add(bytes as u64, Ordering::Acquire);
            let chunk = (next >> 32) as u32;
            let offset = next as u32 as usize;
            if offset + bytes <= self.chunk_bytes {
                return (self.position(chunk, offset), self.memory(chunk, offset), false);
            }
            let mut chunks = lock(&self.chunks);
            // Another thread may have added a chunk meanwhile. Each thread adds to `next` at most
            // once after the chunk is full, so the offset stays within 32 bits.
            if self.next.load(Ordering::Relaxed) as u32 as usize > self.chunk_bytes - bytes {
                let chunk = self.add_chunk(&mut chunks, self.chunk_bytes);
                self.next.store(u64::from(chunk) << 32, Ordering::Release);
            }
        }
    }

    /// Adds a chunk and returns its number. Numbers begin at 1.
    fn add_chunk(&self, chunks: &mut u32, bytes: usize) -> u32 {
        *chunks += 1;
        let (row, column) = row_of(*chunks);
        let new_row = || (0..1_usize << row).map(|_| OnceLock::new()).collect();
        let row: &[OnceLock<Pages>] = self.rows[row].get_or_init(new_row);
        let charge = self.budget.charge(Use::Memtables, bytes as u64);
        // A small store never fills the first chunk.
        let pages = match *chunks {
            1 => Pages::new_sparse(bytes, charge),
            _ => Pages::new(bytes, charge),
        };
        assert!(row[column].set(pages).is_ok(), "chunk numbers are unique");
        *chunks
    }

    fn position(&self, chunk: u32, offset: usize) -> u32 {
        let positions = (self.chunk_bytes / ALIGN) as u32;
        match chunk.checked_mul(positions) {
            Some(first) => first + (offset / ALIGN) as u32,
            None => panic!("a memtable of more than 32 GiB"),
        }
    }

    #[inline]
    fn memory(&self, chunk: u32, offset: usize) -> NonNull<u8> {
        // SAFETY: the offset of a node lies within its chunk. Computing a pointer beyond it would
        // be undefined behaviour.
        unsafe { self.pages(chunk).start().add(offset) }
    }

    #[inline]
    fn pages(&self, chunk: u32) -> &Pages {
        let (row, column) = row_of(chunk);
        let found = self.rows[row].get().and_then(|row| row[column].get());
        let Some(found) = found else { unreachable!("every position is in a chunk") };
        found
    }

    #[inline]
    fn node(&self, position: u32) -> Node<'_> {
        let positions_log2 = (self.chunk_bytes / ALIGN).trailing_zeros();
        let offset = (position as usize & ((1 << positions_log2) - 1)) * ALIGN;
        Node { arena: self, position, memory: self.memory(position >> positions_log2, offset) }
    }
}

/// The position of a chunk in the chunk table, whose rows have 1, 2, 4, ... chunks.
#[inline]
fn row_of(chunk: u32) -> (usize, usize) {
    let row = chunk.ilog2();
    (row as usize, (chunk - (1 << row)) as usize)
}

/// A reference to a node of an arena.
#[derive(Clone, Copy)]
pub(crate) struct Node<'a> {
    arena: &'a Arena,
    position: u32,
    memory: NonNull<u8>,
}

// SAFETY: a node is a shared reference into its arena, which threads may share.
unsafe impl Send for Node<'_> {}
// SAFETY: as above.
unsafe impl Sync for Node<'_> {}

impl PartialEq for Node<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.memory == other.memory
    }
}

impl<'a> Node<'a> {
    #[inline]
    fn number(&self, at: usize) -> u32 {
        // SAFETY: this is one of the fixed fields, which `add` wrote before the node was linked,
        // and which never change. A thread that has the node created it or followed a link with
        // acquire ordering.
        unsafe { self.memory.add(at).cast::<u32>().read() }
    }

    #[inline]
    fn slice(&self, at: usize, len: usize) -> &'a [u8] {
        // SAFETY: callers pass the position and length of the key, the value or the expiry, which
        // `add` wrote before the node was linked. They never change, and the arena frees nothing
        // while it is borrowed. Another range could include bytes that change or were never
        // written.
        unsafe { std::slice::from_raw_parts(self.memory.add(at).as_ptr(), len) }
    }

    #[inline]
    fn key_at(&self) -> usize {
        LINK_AT + self.number(LINKS_AT) as usize * 4
    }

    #[inline]
    fn key_len(&self) -> usize {
        (self.number(KEY_AT) & KEY_LEN) as usize
    }

    #[inline]
    pub(crate) fn key(&self) -> &'a [u8] {
        self.slice(self.key_at(), self.key_len())
    }

    #[inline]
    pub(crate) fn sequence(&self) -> u64 {
        // SAFETY: as in `number`; the memory is aligned to 8.
        unsafe { self.memory.cast::<u64>().read() }
    }

    #[inline]
    pub(crate) fn kind(&self) -> Kind {
        if self.number(KEY_AT) & FLAG_DELETE != 0 { Kind::Delete } else { Kind::Put }
    }

    /// Where the value is, if the node has only its handle.
    #[inline]
    pub(crate) fn edited(&self) -> Option<&'a EditedValues> {
        (self.number(KEY_AT) & FLAG_EDITED != 0).then_some(&self.arena.edited)
    }

    #[inline]
    pub(crate) fn value(&self) -> &'a [u8] {
        self.slice(self.key_at() + self.key_len(), self.number(VALUE_AT) as usize)
    }

    #[inline]
    pub(crate) fn expire_at(&self) -> Option<UnixMillis> {
        if self.number(KEY_AT) & FLAG_EXPIRES == 0 {
            return None;
        }
        let at = self.key_at() + self.key_len() + self.number(VALUE_AT) as usize;
        self.slice(at, 8).first_chunk().map(|bytes| UnixMillis(u64::from_ne_bytes(*bytes)))
    }

    #[inline]
    fn link(&self, index: usize) -> &'a AtomicU32 {
        assert!(index < self.number(LINKS_AT) as usize, "the node has fewer links");
        // SAFETY: `add` wrote this many links of 4 bytes each, aligned to 4, and they are only
        // accessed as atomics afterwards. One link more would be a part of the key.
        unsafe { self.memory.add(LINK_AT + index * 4).cast::<AtomicU32>().as_ref() }
    }

    /// The node that a link points to.
    #[inline]
    pub(super) fn next(&self, link: usize) -> Option<Node<'a>> {
        match self.link(link).load(Ordering::Acquire) {
            0 => None,
            position => Some(self.arena.node(position)),
        }
    }

    /// Prefetches the node that a link points to.
    #[inline]
    pub(super) fn prefetch_next(&self, link: usize) {
        if let position @ 1.. = self.link(link).load(Ordering::Acquire) {
            self.arena.node(position).prefetch();
        }
    }

    /// Prefetches the node.
    #[inline]
    pub(super) fn prefetch(&self) {
        prefetch(self.memory.as_ptr());
        // Most keys extend into the second cache line.
        prefetch(self.memory.as_ptr().wrapping_add(64));
    }

    /// Prefetches a link.
    #[inline]
    pub(super) fn prefetch_link(&self, link: usize) {
        prefetch(self.link(link));
    }

    /// Makes a link point to `next`. No other thread may change it at the same time.
    pub(super) fn set_next(&self, link: usize, next: Option<Node<'a>>) {
        self.link(link).store(self.position_of(next), Ordering::Release);
    }

    /// Makes a link point to `new` if it still points to `next`. From then on other threads see
    /// `new`.
    pub(super) fn insert_next(&self, link: usize, next: Option<Node<'a>>, new: Node<'a>) -> bool {
        let next = self.position_of(next);
        let new = self.position_of(Some(new));
        self.link(link).compare_exchange(next, new, Ordering::Release, Ordering::Relaxed).is_ok()
    }

    /// The position of a node, which is valid in its own arena only.
    fn position_of(&self, node: Option<Node<'a>>) -> u32 {
        node.map_or(0, |node| {
            assert!(std::ptr::eq(node.arena, self.arena), "the nodes are in different memtables");
            node.position
        })
    }
}
