//! Sparse arrays: ARSET, ARGET, ARRING, ARGREP and others.

mod aggregates;
mod grep;
mod reads;
mod writes;

use ferrokit_protocol::Reply;
use ferrokit_redis::Result;
use ferrokit_redis::arrays::{INDEX_MAX, INVALID_INDEX, Indexes};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use smallvec::SmallVec;

pub(super) fn declare(commands: &mut Commands) {
    aggregates::declare(commands);
    grep::declare(commands);
    reads::declare(commands);
    writes::declare(commands);
}

/// As in Redis, a number may have leading spaces, a plus sign and leading zeros.
fn unsigned(text: &[u8]) -> Option<u64> {
    match str::from_utf8(text).ok()?.trim_ascii_start() {
        "-0" => Some(0),
        digits => digits.parse().ok(),
    }
}

fn index(text: &[u8]) -> Result<u64> {
    unsigned(text).filter(|index| *index <= INDEX_MAX).ok_or(INVALID_INDEX)
}

/// The arguments behind the key.
fn all_indexes(cx: &Context<'_>) -> Result<SmallVec<[u64; 4]>> {
    cx.args.from(2).map(index).collect()
}

/// Argument `first` and the next one.
fn range_at(cx: &Context<'_>, first: usize) -> Result<Indexes> {
    Ok(Indexes { start: index(cx.args.at(first))?, end: index(cx.args.at(first + 1))? })
}

/// The argument of LIMIT.
fn limit_at(cx: &Context<'_>, index: usize) -> Result<usize> {
    cx.args.integer(index)?;
    cx.args.at_least(index, 1, "ERR LIMIT must be positive")
}

fn write_element(reply: &mut Reply, index: u64, value: &[u8]) {
    reply.array(2);
    reply.unsigned(index);
    reply.bulk(value);
}
