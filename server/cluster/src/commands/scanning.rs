//! CLUSTERSCAN, which lists the keys of all shards by one cursor.
//!
//! A cursor is `fingerprint-{tag}-position`. Its tag has the slot at which the scan stands, so a
//! client sends it to the owner of that slot, as it would a key. That server scans the adjacent slots
//! that it has from there on. The position is a cursor of SCAN. It starts over if the fingerprint
//! shows that it belongs to another server, or to other slots.
//!
//! With AVAILABLE, a cursor passes over the slots that have no working primary.

use std::ops::RangeInclusive;
use std::sync::LazyLock;

use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::OwnedCommand;
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::builtin::arguments::slot_at;
use ferrokit_server_core::commands::builtin::scan;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Group;
use ferrokit_server_core::commands::entry::Treatment;
use ferrokit_server_core::commands::tenancy::Scope;
use ferrokit_slots::{NodeId, SLOTS, Slot, View, slot_of};
use xxhash_rust::xxh3::xxh3_64;

use super::{Mode, error, view};

/// The first cursor and the last.
const END: &str = "0";
const LAST_SLOT: Slot = (SLOTS - 1) as Slot;

/// For each slot, a number whose text has that slot. The numbers below this bound reach them all.
static TAGS: LazyLock<Vec<u32>> = LazyLock::new(|| {
    let mut tags = vec![0; SLOTS];
    (0..109_758_u32).for_each(|tag| tags[usize::from(slot_of(tag.to_string().as_bytes()))] = tag);
    tags
});

pub(super) fn declare(group: &mut Group<'_>, mode: &Mode) {
    group
        .treated(Treatment::NAMES_CURSOR)
        .scoped(Scope::Tenant)
        .command_with("clusterscan", AtLeast(2), mode, scan_cluster)
        .flags(Flags::READONLY)
        .categories(Categories::KEYSPACE)
        .keys(Keys::at(1, Access::NOT_KEY))
        .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
        .summary("Lists the keys of all shards in portions, from one call to the next.")
        .arguments(
            "cursor:string [pattern:pattern=MATCH] [count:integer=COUNT] [type:string=TYPE] \
             [slot:integer=SLOT] [AVAILABLE]",
        )
        .complexity("O(1) for every call. O(N) for each range of adjacent slots that a shard has.")
        .since("9.1.0");
}

async fn scan_cluster(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let view = view(mode)?;
    let (extent, others) = take_extent(cx)?;
    let options = scan::parse_options(others.as_command())?;
    let wanted = extent.slots();
    let text = cx.args.at(1);
    if text == END.as_bytes() {
        scan::Step::empty().write(cx.reply, &extent.cursor_from(*wanted.start(), &view));
        return Ok(());
    }
    let (given_fingerprint, position) =
        parse_cursor(text).ok_or_else(|| error("Invalid cursor"))?;
    let first = slot_of(text);
    if !wanted.contains(&first) {
        return Err(error("Cursor slot mismatch with SLOT argument"));
    }
    let owned = view.shard().map(|shard| shard.slots().ranges()).unwrap_or_default();
    let adjacent = owned.into_iter().find(|range| range.contains(&first));
    let last = adjacent.map_or(first, |range| *range.end()).min(*wanted.end());
    let fingerprint = fingerprint(view.node, &(first..=last));
    let position = if given_fingerprint == fingerprint { position } else { 0 };
    let step = scan::list(cx, position, &options.within(first..=last)).await?;
    let next = match step.next {
        0 => extent.cursor_from(last + 1, &view),
        position => cursor(fingerprint, first, position),
    };
    step.write(cx.reply, &next);
    Ok(())
}

/// The slots that a scan covers.
#[derive(Default)]
struct Extent {
    only_slot: Option<Slot>,
    only_available: bool,
}

impl Extent {
    fn slots(&self) -> RangeInclusive<Slot> {
        self.only_slot.map_or(0..=LAST_SLOT, |slot| slot..=slot)
    }

    /// The cursor at the start of the next covered slot, which may be `first` itself.
    fn cursor_from(&self, first: Slot, view: &View) -> String {
        let is_available =
            |slot| view.owner(slot).is_some_and(|it| !view.map.is_failed(it.primary));
        let mut slots = first..=*self.slots().end();
        let next = slots.find(|slot| !self.only_available || is_available(*slot));
        next.map_or_else(|| END.to_owned(), |slot| cursor(0, slot, 0))
    }
}

/// Also returns the request without the options of the extent.
fn take_extent(cx: &Context<'_>) -> Result<(Extent, OwnedCommand)> {
    let mut extent = Extent::default();
    let mut others = vec![cx.args.at(0), cx.args.at(1)];
    let mut indexes = 2..cx.args.len();
    while let Some(name) = indexes.next() {
        if cx.args.is(name, "available") {
            extent.only_available = true;
            continue;
        }
        let value = indexes.next().ok_or(Refusal::SYNTAX)?;
        if !cx.args.is(name, "slot") {
            others.extend([cx.args.at(name), cx.args.at(value)]);
        } else if extent.only_slot.replace(slot_at(cx, value)?).is_some() {
            return Err(error("SLOT option can only be specified once"));
        }
    }
    Ok((extent, OwnedCommand::from_arguments(others)))
}

fn fingerprint(node: NodeId, slots: &RangeInclusive<Slot>) -> u64 {
    xxh3_64(format!("{node} {slots:?}").as_bytes())
}

fn cursor(fingerprint: u64, slot: Slot, position: u64) -> String {
    format!("{fingerprint:x}-{{{}}}-{position}", TAGS[usize::from(slot)])
}

/// Returns the fingerprint and the position.
fn parse_cursor(text: &[u8]) -> Option<(u64, u64)> {
    let (fingerprint, rest) = str::from_utf8(text).ok()?.split_once("-{")?;
    let (_tag, position) = rest.split_once("}-")?;
    Some((u64::from_str_radix(fingerprint, 16).ok()?, position.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_has_the_slot_at_which_it_stands() {
        for slot in 0..=LAST_SLOT {
            assert_eq!(slot_of(cursor(0xab, slot, 7).as_bytes()), slot);
        }
        assert_eq!(parse_cursor(cursor(0xab, 5, 7).as_bytes()), Some((0xab, 7)));
    }
}
