//! The memory that a command takes for very many arguments, beside their bytes.

use ferrokit_module::Flags;
use ferrokit_work::{Purpose, Reservation, Stop};

use super::context::Context;
use super::entry::key_indexes;

/// So many need no reservation. A [run](super::run) has fewer.
pub(super) const FEW_ARGUMENTS: usize = 256;
/// A handler parses its arguments into lists.
const BYTES_PER_ARGUMENT: usize = 40;
/// A key that is only looked up has its hash, its version and the place of its reply.
const BYTES_PER_READ_KEY: usize = 32;
/// Any other key has a lock, and a pending write or a place in a queue.
const BYTES_PER_KEY: usize = 480;

/// Without room it stops the command.
#[cold]
pub(super) fn reserve(cx: &Context<'_>, memory: &mut Reservation) -> Result<(), Stop> {
    let only_looks_up = cx.entry.flags.contains(Flags::READONLY | Flags::FAST);
    let per_key = if only_looks_up { BYTES_PER_READ_KEY } else { BYTES_PER_KEY };
    let keys = key_indexes(cx.entry, cx.args).len();
    memory.cover(Purpose::Values, cx.args.len() * BYTES_PER_ARGUMENT + keys * per_key)
}

/// A command that waits for its keys keeps their memory meanwhile.
#[cold]
pub(super) fn keep_while_blocked(cx: &mut Context<'_>, memory: Reservation) {
    if let Some(blocked) = &mut cx.session.blocked {
        blocked.memory = memory;
    }
}
