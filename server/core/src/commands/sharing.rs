//! [`Sharing`]: what a command on a hot key shares with the commands before and after it.

use ferrokit_module::{Categories, Flags};
use ferrokit_protocol::Command;
use ferrokit_redis::db::{COMBINED_BYTES_MAX, COMBINED_PUTS_MAX};
use ferrokit_redis::read_ahead::Target;
use ferrokit_redis::score::parse_score;
use ferrokit_redis::{CombinedWrite, KeptRead};

use super::entry::{CommandEntry, Treatment};
use super::run::{may_put_together, needs_single_commands};
use super::services::Services;
use super::session::Session;

const COLLECTIONS: Categories = Categories::LIST
    .union(Categories::HASH)
    .union(Categories::SET)
    .union(Categories::SORTEDSET)
    .union(Categories::STREAM);

/// What a worker lends to a command.
pub enum Sharing<'s> {
    None,
    Combined(&'s mut CombinedWrite),
    Read(&'s mut KeptRead),
}

/// Whether a request may take part in a combined write of its first argument.
#[inline]
pub fn may_combine(services: &Services, session: &Session, entry: &CommandEntry) -> bool {
    entry.combines()
        && session.is_authenticated
        && !needs_single_commands(services, session)
        // An eviction could wait for the key that the write holds.
        && services.persistence.is_within_data_limit()
}

/// Whether a request may take part in a combined write of puts.
#[inline]
pub(crate) fn may_combine_puts(
    services: &Services,
    session: &Session,
    entry: &CommandEntry,
    args: Command<'_>,
) -> bool {
    let count_puts = entry.count_puts.filter(|_| entry.treatment.contains(Treatment::PUTS_STRINGS));
    count_puts.and_then(|count| count(args)).is_some_and(|puts| puts <= COMBINED_PUTS_MAX)
        && args.extent() <= COMBINED_BYTES_MAX
        && session.is_authenticated
        && !needs_single_commands(services, session)
        && may_put_together(services)
        && services.store().may_combine_put(session.keyspace, args.at(1))
}

/// Whether a request probably reads the collection that is its first argument.
#[inline]
pub fn reads_collection(entry: &CommandEntry) -> bool {
    entry.flags.contains(Flags::READONLY)
        && (entry.categories.intersects(COLLECTIONS) || entry.flags.contains(Flags::COMBINES))
}

/// Guesses the element that a write of a collection changes. A wrong guess costs only a read.
pub fn target_of<'a>(entry: &CommandEntry, args: Command<'a>) -> Option<Target<'a>> {
    let first = args.get(2)?;
    let last = args.len() - 1;
    if entry.categories.contains(Categories::SORTEDSET) {
        let score = parse_score(args.at(last - 1)).filter(|_| last > 2);
        return Some(Target::Scored(args.at(last), score));
    }
    if entry.categories.contains(Categories::HASH) {
        return Some(Target::Field(first));
    }
    entry.categories.contains(Categories::SET).then_some(Target::Member(first))
}
