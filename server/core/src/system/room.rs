//! How much more memory the process can take within its budget.

use super::allocator;
use super::process::ProcessMemory;

/// One part in so many of the budget stays for what the process cannot count: its code, its sockets,
/// and the pages of files that are being written.
const UNCOUNTED_PARTS: u64 = 8;

/// Below `wanted` bytes, the allocator first gives back its free pages. Otherwise it keeps them for a
/// few seconds, which saves page faults.
///
/// `None` for a server within another program, whose memory is not its own.
pub(crate) fn room_bytes(budget: u64, wanted: usize) -> Option<usize> {
    if !allocator::is_mimalloc() {
        return None;
    }
    let measure = || {
        let taken = ProcessMemory::now().anonymous_bytes + budget / UNCOUNTED_PARTS;
        usize::try_from(budget.saturating_sub(taken)).unwrap_or(usize::MAX)
    };
    let room = measure();
    if room >= wanted {
        return Some(room);
    }
    allocator::release_free_pages();
    Some(measure())
}
