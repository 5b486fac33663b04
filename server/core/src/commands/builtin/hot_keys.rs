//! HOTKEYS: the keys that take the most time and traffic.

use std::time::Duration;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::{Reply, SlotSet};
use ferrokit_redis::{Refusal, Result};

use super::arguments::slot_at;
use crate::commands::context::{Context, Replying};
use crate::commands::declaring::Commands;
use crate::commands::session::Modes;
use crate::statistics::hot_keys::{Collection, Ranking};
use crate::system::process::ProcessTime;

const FLAGS: Flags = Flags::ADMIN.union(Flags::NOSCRIPT);
const TIPS: &[&str] = &["request_policy:special"];

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::empty()).since("8.6.0");
    group.container("hotkeys").summary("Finds the keys that take the most time and traffic.");
    group
        .immediate("hotkeys|get", Exactly(2), get)
        .flags(FLAGS)
        .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
        .summary("Reports on the running or the last collection.")
        .complexity("O(1)");
    group.help("hotkeys|help").since("8.6.1");
    group
        .immediate("hotkeys|reset", Exactly(2), reset)
        .flags(FLAGS)
        .tips(TIPS)
        .summary("Forgets the last collection.")
        .complexity("O(1)");
    group
        .immediate("hotkeys|start", AtLeast(2), start)
        .flags(FLAGS)
        .tips(TIPS)
        .summary("Begins to count the time or the traffic of each key.")
        .arguments(
            "metrics=METRICS{count:integer [cpu=CPU] [net=NET]} [k:integer=COUNT] \
             [seconds:integer=DURATION] [ratio:integer=SAMPLE] \
             [slots=SLOTS{count:integer slot:integer...}]",
        )
        .complexity("O(1)");
    group
        .immediate("hotkeys|stop", Exactly(2), stop)
        .flags(FLAGS)
        .tips(TIPS)
        .summary("Ends the collection, and keeps its results.")
        .complexity("O(1)");
}

fn start(cx: &mut Context<'_>) -> Outcome {
    let now = cx.services.monotonic();
    let mut collection = Collection {
        count: 10,
        sample_ratio: 1,
        began_at: cx.services.host.env.clock.now(),
        began: (now, ProcessTime::now()),
        ..Collection::default()
    };
    let next = parse_metrics(cx, &mut collection)?;
    parse_options(cx, next, &mut collection)?;
    if !cx.services.statistics.hot_keys.replace(now, Some(collection)) {
        return Err(Refusal::text("ERR hotkey tracking session already in progress"));
    }
    // Other sessions learn of it with their next batch.
    cx.session.modes.insert(Modes::SLOT_METERING);
    cx.reply.ok();
    Ok(())
}

/// Parses an argument from 1 to `max`.
fn within(cx: &Context<'_>, index: usize, max: usize, refusal: &'static str) -> Result<usize> {
    Some(cx.args.at_least(index, 1, refusal)?).filter(|it| *it <= max).ok_or(Refusal::text(refusal))
}

/// Returns the index of the next argument.
fn parse_metrics(cx: &Context<'_>, collection: &mut Collection) -> Result<usize> {
    if !cx.args.is(2, "metrics") || cx.args.len() < 4 {
        return Err(Refusal::text("ERR METRICS parameter is required"));
    }
    let end = 4 + within(cx, 3, 2, "ERR METRICS count must be > 0 and <= 2")?;
    if end > cx.args.len() {
        return Err(Refusal::text(
            "ERR METRICS count does not match number of metric types provided",
        ));
    }
    for index in 4..end {
        let (name, ranking) = match () {
            () if cx.args.is(index, "cpu") => ("CPU", &mut collection.by_nanos),
            () if cx.args.is(index, "net") => ("NET", &mut collection.by_bytes),
            () => {
                return Err(Refusal::text(
                    "ERR METRICS no valid metrics passed. Supported: CPU|NET",
                ));
            }
        };
        if ranking.replace(Ranking::default()).is_some() {
            return Err(Refusal::Text(
                format!("ERR METRICS {name} defined more than once!").into(),
            ));
        }
    }
    Ok(end)
}

fn parse_options(cx: &Context<'_>, mut next: usize, collection: &mut Collection) -> Outcome {
    while next < cx.args.len() {
        let option = next;
        let value = option + 1;
        let is = |word: &str| cx.args.is(option, word) && value < cx.args.len();
        next += 2;
        if is("count") {
            collection.count = within(cx, value, 64, "ERR COUNT must be between 1 and 64")?;
        } else if is("duration") {
            let secs = within(cx, value, 1_000_000, "ERR DURATION must be between 1 and 1000000")?;
            collection.duration = Some(Duration::from_secs(secs as u64));
        } else if is("sample") {
            let ratio = cx.args.at_least(value, 1, "ERR SAMPLE ratio must be positive")?;
            collection.sample_ratio = ratio as u64;
        } else if is("slots") && cx.services.router.is_none() {
            return Err(Refusal::text("ERR SLOTS parameter cannot be used in non-cluster mode"));
        } else if is("slots") {
            let refusal = "ERR SLOTS count does not match number of slots provided";
            let count = within(cx, value, cx.args.len() - next, refusal)?;
            let slots = (next..next + count).map(|index| slot_at(cx, index));
            collection.slots = Some(slots.collect::<Result<_>>()?);
            next += count;
        } else {
            return Err(Refusal::SYNTAX);
        }
    }
    Ok(())
}

fn stop(cx: &mut Context<'_>) -> Outcome {
    match cx.services.statistics.hot_keys.stop(cx.services.monotonic()) {
        true => cx.reply.ok(),
        false => cx.reply.null(),
    }
    Ok(())
}

fn reset(cx: &mut Context<'_>) -> Outcome {
    if !cx.services.statistics.hot_keys.replace(cx.services.monotonic(), None) {
        return Err(Refusal::text("ERR hotkey tracking session in progress, stop tracking first"));
    }
    cx.reply.ok();
    Ok(())
}

fn get(cx: &mut Context<'_>) -> Outcome {
    let now = cx.services.monotonic();
    let Some(collection) = cx.services.statistics.hot_keys.last(now) else {
        cx.reply.null();
        return Ok(());
    };
    let totals = totals(&collection, now);
    let rankings =
        [("by-cpu-time-us", &collection.by_nanos, 1000), ("by-net-bytes", &collection.by_bytes, 1)];
    let ranking_count = rankings.iter().filter(|(_, ranking, _)| ranking.is_some()).count();
    let slots = collection.slots.clone().unwrap_or_else(|| own_slots(cx));
    let reply = &mut *cx.reply;
    reply.array(1);
    reply.map(3 + totals.len() + ranking_count);
    write_number(reply, b"tracking-active", collection.ended.is_none().into());
    write_number(reply, b"sample-ratio", collection.sample_ratio);
    reply.bulk(b"selected-slots");
    write_slots(reply, &slots);
    totals.into_iter().for_each(|(name, total)| write_number(reply, name.as_bytes(), total));
    for (name, ranking, unit) in rankings {
        let Some(top) = ranking.as_ref().map(|it| it.top(collection.count)) else { continue };
        reply.field(name).array(2 * top.len());
        top.into_iter().for_each(|(key, sum)| write_number(reply, key, sum / unit));
    }
    Ok(())
}

fn own_slots(cx: &Context<'_>) -> SlotSet {
    cx.services.router.as_ref().map_or_else(SlotSet::all, |router| router.own_slots())
}

/// The figures that the options of a collection call for.
fn totals(it: &Collection, now: Duration) -> Vec<(&'static str, u64)> {
    let (began, cpu_before) = it.began;
    let (ended, cpu) = it.ended.unwrap_or_else(|| (now, ProcessTime::now()));
    let millis = |secs: f64| (secs * 1000.0) as u64;
    let has_slots = it.slots.is_some();
    let is_sampled = has_slots && it.sample_ratio > 1;
    let has_time = it.by_nanos.is_some();
    let all = [
        (is_sampled, "sampled-commands-selected-slots-us", it.of_sampled.nanos / 1000),
        (has_slots, "all-commands-selected-slots-us", it.of_slots.nanos / 1000),
        (true, "all-commands-all-slots-us", it.of_all.nanos / 1000),
        (is_sampled, "net-bytes-sampled-commands-selected-slots", it.of_sampled.bytes),
        (has_slots, "net-bytes-all-commands-selected-slots", it.of_slots.bytes),
        (true, "net-bytes-all-commands-all-slots", it.of_all.bytes),
        (true, "collection-start-time-unix-ms", it.began_at.0),
        (true, "collection-duration-ms", millis(ended.saturating_sub(began).as_secs_f64())),
        (has_time, "total-cpu-time-user-ms", millis(cpu.user_secs - cpu_before.user_secs)),
        (has_time, "total-cpu-time-sys-ms", millis(cpu.system_secs - cpu_before.system_secs)),
        (it.by_bytes.is_some(), "total-net-bytes", it.of_sampled.bytes),
    ];
    all.into_iter().filter(|(is_shown, ..)| *is_shown).map(|(_, name, it)| (name, it)).collect()
}

fn write_number(reply: &mut Reply, name: &[u8], number: u64) {
    reply.bulk(name);
    reply.integer(i64::try_from(number).unwrap_or(i64::MAX));
}

/// A range of one slot has only that.
fn write_slots(reply: &mut Reply, slots: &SlotSet) {
    let ranges = slots.ranges();
    reply.array(ranges.len());
    for range in ranges {
        let ends = [*range.start(), *range.end()];
        let ends = if ends[0] == ends[1] { &ends[..1] } else { &ends };
        reply.array(ends.len());
        ends.iter().for_each(|slot| reply.integer((*slot).into()));
    }
}
