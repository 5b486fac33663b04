//! [`Region`]: a piece of memory that holds cached blocks one after another, and is freed as a
//! whole. [`Slot`]: a pointer to a cached block.
//!
//! ```text
//! region = (header(8) | block | padding to 64 bytes)*
//! header = bytes of the block(4) | uses(4)
//! ```
//! A slot points into a region only if the region has recorded the slot. Before a region frees its
//! memory, it clears all these slots; then the memory is kept until every thread that was pinned by
//! then has unpinned (epoch-based reclamation: Fraser, "Practical lock-freedom", 2004). So a pinned
//! thread may read whatever a slot points to.

#![expect(unsafe_code, reason = "blocks are lent without reference counts")]

use std::ptr::NonNull;
use std::sync::Arc;
use std::sync::atomic::{AtomicPtr, AtomicU32, Ordering};

use crossbeam_epoch::{self as epoch, Guard};

use super::slots::{BlockPosition, Slots};
use crate::memory::raw::{Pages, prefetch};

/// The size of a cache line, to which blocks are aligned.
const ALIGN: usize = 64;
/// The cache lines that a lookup in a block reads first: the header and the search structure.
const SEARCHED_LINES: usize = 3;
/// A block's uses are counted up to this number.
pub(super) const USES_MAX: u32 = 3;

/// The header before each block.
#[repr(C)]
struct Header {
    len: u32,
    uses: AtomicU32,
}

const HEADER_BYTES: usize = size_of::<Header>();

/// Set in a slot without a block. The other bits then say when its block was evicted. Headers are
/// aligned, so no address has this bit set.
const EMPTY: usize = 1;

fn empty_since(moment: usize) -> *mut Header {
    std::ptr::without_provenance_mut((moment << 1) | EMPTY)
}

/// A pointer to a cached block, or empty.
#[derive(Debug)]
pub(crate) struct Slot(AtomicPtr<Header>);

impl Slot {
    pub(super) fn new() -> Self {
        Self(AtomicPtr::new(empty_since(0)))
    }

    /// The block, if it is cached. Counts a use. The caller must be pinned in the default
    /// collector, the only one in this crate.
    #[inline]
    pub(crate) fn get<'p>(&self, _pinned: &'p Guard) -> Option<&'p [u8]> {
        // Acquire: makes header and block visible.
        let header = self.0.load(Ordering::Acquire);
        if header.addr() & EMPTY != 0 {
            return None;
        }
        // SAFETY: `Region::put` wrote header and block before the slot pointed there, and only
        // `uses`, an atomic, changes afterwards. The region clears the slot before it hands its
        // memory to the collector, which keeps it for all threads that are pinned. Without the pin
        // the bytes could be unmapped while they are read.
        unsafe {
            let uses = &(*header).uses;
            let count = uses.load(Ordering::Relaxed);
            // Two threads may lose a count: it is an estimate.
            if count < USES_MAX {
                uses.store(count + 1, Ordering::Relaxed);
            }
            let len = (*header).len as usize;
            Some(std::slice::from_raw_parts(header.cast::<u8>().add(HEADER_BYTES), len))
        }
    }

    /// Whether it points to a block that was used.
    pub(crate) fn is_used(&self, _pinned: &Guard) -> bool {
        let header = self.0.load(Ordering::Acquire);
        // SAFETY: as in `get`.
        header.addr() & EMPTY == 0 && unsafe { (*header).uses.load(Ordering::Relaxed) > 0 }
    }

    /// Prefetches the beginning of the block.
    #[inline]
    pub(crate) fn prefetch(&self) {
        let header = self.0.load(Ordering::Relaxed).cast::<u8>();
        for line in 0..SEARCHED_LINES {
            prefetch(header.wrapping_add(line * ALIGN));
        }
    }

    /// Prefetches the beginning of the block, and a short record at about `offset`.
    #[inline]
    pub(crate) fn prefetch_with_record(&self, offset: usize) {
        let header = self.0.load(Ordering::Relaxed).cast::<u8>();
        for line in 0..SEARCHED_LINES {
            prefetch(header.wrapping_add(line * ALIGN));
            prefetch(header.wrapping_add(offset + line * ALIGN));
        }
    }

    /// When its block was evicted, if it is empty; 0 if it never had one.
    pub(super) fn empty_since(&self) -> Option<usize> {
        let address = self.0.load(Ordering::Relaxed).addr();
        (address & EMPTY != 0).then_some(address >> 1)
    }
}

/// The position of a block in a region and in its table's index.
struct CachedBlock {
    /// The index of its table in `shares`.
    table: u32,
    position: BlockPosition,
    at: u32,
}

/// The blocks of one table in a region.
struct TableShare {
    slots: Arc<Slots>,
    /// Bytes of these blocks; 0 once the table no longer exists.
    live_bytes: usize,
}

pub(super) struct Region {
    /// `Some` until the region is dropped.
    pages: Option<Pages>,
    used_bytes: usize,
    shares: Vec<TableShare>,
    blocks: Vec<CachedBlock>,
    /// Stored in the slots that are cleared when the region is dropped.
    pub(super) evicted_at: usize,
}

/// A block of a region that is being evicted.
pub(super) struct EvictedBlock<'r> {
    pub(super) slots: &'r Arc<Slots>,
    pub(super) position: BlockPosition,
    pub(super) block: &'r [u8],
    pub(super) uses: u32,
}

impl Region {
    pub(super) fn new(pages: Pages) -> Self {
        Self {
            pages: Some(pages),
            used_bytes: 0,
            shares: Vec::new(),
            blocks: Vec::new(),
            evicted_at: 0,
        }
    }

    /// The space that a block of `len` bytes takes.
    pub(super) fn bytes_of(len: usize) -> usize {
        (HEADER_BYTES + len).next_multiple_of(ALIGN)
    }

    /// Copies a block into the region and makes its slot point there. Returns `false` if there is
    /// no room.
    pub(super) fn put(
        &mut self,
        slots: &Arc<Slots>,
        position: BlockPosition,
        block: &[u8],
        uses: u32,
    ) -> bool {
        let Some((slot, pages)) = slots.slot(position).zip(self.pages.as_ref()) else {
            return true;
        };
        let at = self.used_bytes;
        let bytes = Self::bytes_of(block.len());
        if bytes > pages.len() - at {
            return false;
        }
        let header = Header { len: block.len() as u32, uses: AtomicU32::new(uses) };
        // SAFETY: from `at` on, a multiple of 64, there are at least `bytes` bytes of the pages,
        // which this region owns. No slot points there yet, since all blocks are below
        // `used_bytes`. Header and block take no more than `bytes`.
        let header = unsafe {
            let memory = pages.start().add(at);
            memory.cast::<Header>().write(header);
            let to = memory.add(HEADER_BYTES).as_ptr();
            to.copy_from_nonoverlapping(block.as_ptr(), block.len());
            memory.cast::<Header>()
        };
        self.used_bytes += bytes;
        let known = self.shares.iter().rposition(|share| Arc::ptr_eq(&share.slots, slots));
        let table = known.unwrap_or_else(|| {
            self.shares.push(TableShare { slots: Arc::clone(slots), live_bytes: 0 });
            self.shares.len() - 1
        });
        if let Some(share) = self.shares.get_mut(table) {
            share.live_bytes += bytes;
        }
        self.blocks.push(CachedBlock { table: table as u32, position, at: at as u32 });
        // The block was recorded first, so that `drop` finds every slot that points here. Release:
        // header and block are visible to a reader of the slot.
        slot.0.store(header.as_ptr(), Ordering::Release);
        true
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.used_bytes
    }

    /// Bytes of the blocks whose tables still exist.
    pub(super) fn live_bytes(&self) -> usize {
        self.shares.iter().map(|share| share.live_bytes).sum()
    }

    /// Marks the blocks of a removed table as unused.
    pub(super) fn forget(&mut self, slots: &Arc<Slots>) {
        for share in self.shares.iter_mut().filter(|share| Arc::ptr_eq(&share.slots, slots)) {
            share.live_bytes = 0;
        }
    }

    fn header(&self, placed: &CachedBlock) -> Option<NonNull<Header>> {
        // SAFETY: `at` is where `put` wrote a header, within the pages. Computing a pointer beyond
        // them would be undefined behaviour.
        let at = |pages: &Pages| unsafe { pages.start().add(placed.at as usize).cast::<Header>() };
        self.pages.as_ref().map(at)
    }

    /// The blocks whose tables still exist and that their slots still point to.
    pub(super) fn evicted_blocks(&self) -> impl Iterator<Item = EvictedBlock<'_>> {
        self.blocks.iter().filter_map(|placed| {
            let share = self.shares.get(placed.table as usize)?;
            let header = self.header(placed)?;
            let leads_here =
                share.slots.slot(placed.position)?.0.load(Ordering::Relaxed) == header.as_ptr();
            if share.live_bytes == 0 || !leads_here {
                return None;
            }
            // SAFETY: as in `Slot::get`; here the borrowed region keeps the memory.
            let (block, uses) = unsafe {
                let header = header.as_ptr();
                let start = header.cast::<u8>().add(HEADER_BYTES);
                let block = std::slice::from_raw_parts(start, (*header).len as usize);
                (block, (*header).uses.load(Ordering::Relaxed))
            };
            Some(EvictedBlock { slots: &share.slots, position: placed.position, block, uses })
        })
    }
}

impl Drop for Region {
    fn drop(&mut self) {
        let pinned = epoch::pin();
        for placed in &self.blocks {
            let slot = self
                .shares
                .get(placed.table as usize)
                .and_then(|it| it.slots.slot(placed.position));
            if let Some((slot, header)) = slot.zip(self.header(placed)) {
                // The slot may already point to a copy in another region. Release, and the fences
                // of the collector: a thread that does not see the cleared slot was pinned before
                // the memory is handed over.
                let _ = slot.0.compare_exchange(
                    header.as_ptr(),
                    empty_since(self.evicted_at),
                    Ordering::AcqRel,
                    Ordering::Relaxed,
                );
            }
        }
        if let Some(mut pages) = self.pages.take() {
            pages.release_charge();
            pinned.defer(move || drop(pages));
            pinned.flush();
        }
    }
}
