//! `CLUSTER SLOT-STATS`: the keys, the size, the time and the traffic of this shard's slots.

use std::cmp::Reverse;
use std::sync::atomic::Ordering;

use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Flags, Outcome};
use ferrokit_protocol::parse_integer;
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::builtin::arguments::slot_at;
use ferrokit_server_core::commands::context::{Context, Origin, Replying};
use ferrokit_server_core::commands::declaring::Group;
use ferrokit_slots::wire::Shard;
use ferrokit_slots::{SLOTS, Slot, SlotSet, Volume, slot_of};

use super::{Mode, error, help, view};
use crate::parameters::ClusterSettings;
use crate::parameters::slot_metrics::SlotMetrics;

const DEFAULT_LIMIT: usize = 16;
/// The columns of the reply, each with what must be enabled for it.
const COLUMNS: [(&str, SlotMetrics); 5] = [
    ("key-count", SlotMetrics::empty()),
    ("memory-bytes", SlotMetrics::MEM),
    ("cpu-usec", SlotMetrics::CPU),
    ("network-bytes-in", SlotMetrics::NET),
    ("network-bytes-out", SlotMetrics::NET),
];

struct Ranking {
    column: usize,
    limit: usize,
    is_ascending: bool,
}

pub(super) fn declare(group: &mut Group<'_>, mode: &Mode) {
    group
        .command_with("cluster|slot-stats", AtLeast(4), mode, async |cx, mode| {
            Box::pin(slot_stats(cx, mode)).await
        })
        .flags(Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output", "request_policy:all_shards"])
        .summary("Shows the keys, the size, the time and the traffic of this shard's slots.")
        .arguments(
            "filter(slotsrange{start-slot:integer=SLOTSRANGE end-slot:integer}|\
             orderby{metric:string=ORDERBY [limit:integer=LIMIT] [order(asc=ASC|desc=DESC)]})",
        )
        .complexity("O(N) for the N keys of the server")
        .since("8.2.0");
}

async fn slot_stats(cx: &mut Context<'_>, mode: &Mode) -> Outcome {
    let mut slots = view(mode)?.shard().map(Shard::slots).unwrap_or_default();
    let enabled = cx.services.settings.cluster().slot_stats_enabled.get();
    let ranking = if cx.args.is(2, "slotsrange") && cx.args.len() == 5 {
        slots = &slots & &parse_range(cx)?;
        None
    } else if cx.args.is(2, "orderby") {
        Some(parse_ranking(cx, enabled)?)
    } else {
        return Err(help::wrong_subcommand(cx, "CLUSTER"));
    };

    // The sweep may take long, and a move or a succession would wait for the pass.
    let is_alone = matches!(cx.origin, Origin::Client);
    if is_alone {
        cx.session.routing.end();
    }
    let volumes = measure(cx, mode, &slots, enabled).await;
    if is_alone {
        cx.session.begin_routing(cx.services);
    }
    let volumes = volumes?;

    let usage = &mode.cluster()?.usage;
    let row = |slot: Slot| {
        let Volume { keys, bytes } = volumes[usize::from(slot)];
        let counters = usage.of(slot);
        let micros = counters.nanos.load(Ordering::Relaxed) / 1000;
        let bytes_in = counters.bytes_in.load(Ordering::Relaxed);
        let bytes_out = counters.bytes_out.load(Ordering::Relaxed);
        (slot, [keys, bytes, micros, bytes_in, bytes_out])
    };
    let mut rows: Vec<_> = slots.iter().map(row).collect();
    if let Some(Ranking { column, limit, is_ascending }) = ranking {
        // The sort is stable, so equal slots stay in rising order.
        if is_ascending {
            rows.sort_by_key(|(_, values)| values[column]);
        } else {
            rows.sort_by_key(|(_, values)| Reverse(values[column]));
        }
        rows.truncate(limit);
    }
    cx.reply.array(rows.len());
    for (slot, values) in rows {
        let shown = COLUMNS.iter().zip(values).filter(|((_, needed), _)| enabled.contains(*needed));
        cx.reply.array(2);
        cx.reply.integer(slot.into());
        cx.reply.map(shown.clone().count());
        for ((name, _), value) in shown {
            cx.reply.field(name).integer(value.cast_signed());
        }
    }
    Ok(())
}

fn parse_range(cx: &Context<'_>) -> Result<SlotSet> {
    let first = slot_at(cx, 3)?;
    let last = slot_at(cx, 4)?;
    if first > last {
        return Err(error(format_args!(
            "Start slot number {first} is greater than end slot number {last}"
        )));
    }
    Ok(SlotSet::from_bounds(&[first.into(), last.into()]))
}

fn parse_ranking(cx: &Context<'_>, enabled: SlotMetrics) -> Result<Ranking> {
    const BAD_LIMIT: &str = "Limit has to lie in between 1 and 16384 (maximum number of slots).";
    let args = cx.args;
    let column =
        COLUMNS.iter().position(|(name, needed)| args.is(3, name) && enabled.contains(*needed));
    let column = column.ok_or_else(|| error("Unrecognized sort metric for ORDERBY."))?;
    let mut limit = None;
    let mut is_ascending = None;
    let mut indexes = 4..args.len();
    while let Some(index) = indexes.next() {
        let is_repeated = if args.is(index, "limit") {
            let number = parse_integer(args.at(indexes.next().ok_or(Refusal::SYNTAX)?));
            let number = number.filter(|it| (1..=SLOTS as i64).contains(it));
            limit.replace(number.ok_or_else(|| error(BAD_LIMIT))? as usize).is_some()
        } else if args.is(index, "asc") || args.is(index, "desc") {
            is_ascending.replace(args.is(index, "asc")).is_some()
        } else {
            return Err(Refusal::SYNTAX);
        };
        if is_repeated {
            return Err(error("Multiple filters of the same type are disallowed."));
        }
    }
    Ok(Ranking {
        column,
        limit: limit.unwrap_or(DEFAULT_LIMIT),
        is_ascending: is_ascending == Some(true),
    })
}

/// The volume of each slot, by its number.
async fn measure(
    cx: &mut Context<'_>,
    mode: &Mode,
    slots: &SlotSet,
    enabled: SlotMetrics,
) -> Result<Vec<Volume>> {
    let store = cx.services.store();
    let mut volumes = vec![Volume::default(); SLOTS];
    let mut listing = mode.cluster()?.keys.list(store, slots.clone()).await?;
    let reads_keys = enabled.contains(SlotMetrics::MEM) || listing.may_have_expired_keys();
    while let Some(keys) = listing.next(store).await? {
        for key in keys {
            let volume = &mut volumes[usize::from(slot_of(&key))];
            if reads_keys {
                let Some(info) = cx.db.key_info(&key).await? else { continue };
                volume.bytes += (key.len() + info.value_bytes) as u64;
            }
            volume.keys += 1;
        }
        store.pause().await;
    }
    Ok(volumes)
}
