//! LATENCY: slow events, and how long commands take.

use std::fmt::Write;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::shown;
use ferrokit_redis::Refusal;

use crate::commands::context::{Context, Replying};
use crate::commands::declaring::Commands;
use crate::commands::entry::CommandEntry;
use crate::statistics::{Distribution, Sample, Series};

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::empty()).since("2.8.13");
    group.container("latency").summary("Shows which events delayed the server, and for how long.");
    group
        .immediate("latency|doctor", Exactly(2), doctor)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"])
        .summary("Explains in words what delayed the server.")
        .complexity("O(1)");
    group
        .immediate("latency|graph", Exactly(3), graph)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"])
        .summary("Draws the delays of one event as text.")
        .arguments("event:string")
        .complexity("O(1)");
    group.help("latency|help");
    group
        .immediate("latency|histogram", AtLeast(2), histogram)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"])
        .summary("Shows how the run times of commands are distributed.")
        .arguments("[COMMAND:string...]")
        .complexity(
            "O(N) where N is the number of commands with latency information being \
                 retrieved.",
        )
        .since("7.0.0");
    group
        .immediate("latency|history", Exactly(3), history)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"])
        .summary("Lists when one event caused delays, and how long they were.")
        .arguments("event:string")
        .complexity("O(1)");
    group
        .immediate("latency|latest", Exactly(2), latest)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"])
        .summary("Shows the last and the longest delay of each event.")
        .complexity("O(1)");
    group
        .immediate("latency|reset", AtLeast(2), reset)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .tips(&["request_policy:all_nodes", "response_policy:agg_sum"])
        .summary("Forgets the delays that were recorded.")
        .arguments("[event:string...]")
        .complexity("O(1)");
}

fn number(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn history(cx: &mut Context<'_>) -> Outcome {
    let series = cx.services.statistics.latency.series(cx.args.at(2)).map(|(_, series)| series);
    let samples = series.unwrap_or_default().samples;
    cx.reply.array(samples.len());
    for sample in samples {
        cx.reply.array(2);
        cx.reply.integer(number(sample.at_secs));
        cx.reply.integer(number(sample.millis));
    }
    Ok(())
}

fn latest(cx: &mut Context<'_>) -> Outcome {
    let all = cx.services.statistics.latency.all();
    cx.reply.array(all.len());
    for (event, series) in all {
        let last = series.samples.back().copied().unwrap_or(Sample { at_secs: 0, millis: 0 });
        cx.reply.array(4);
        cx.reply.bulk(event.as_bytes());
        for value in [last.at_secs, last.millis, series.longest_millis] {
            cx.reply.integer(number(value));
        }
    }
    Ok(())
}

fn reset(cx: &mut Context<'_>) -> Outcome {
    let latency = &cx.services.statistics.latency;
    let reset = match cx.args.len() {
        2 => latency.reset(None),
        _ => cx.args.from(2).map(|event| latency.reset(Some(event))).sum(),
    };
    cx.reply.count(reset);
    Ok(())
}

/// `LATENCY HISTOGRAM [command ...]`: the distribution of the commands' times, by default of all
/// that ran.
fn histogram(cx: &mut Context<'_>) -> Outcome {
    let registry = &cx.services.registry;
    let with_subcommands = |entry| std::iter::once(entry).chain(registry.subcommands(entry));
    let asked: Vec<&CommandEntry> = match cx.args.len() {
        2 => registry.commands().collect(),
        _ => cx.args.from(2).filter_map(|name| registry.by_full_name(name)).collect(),
    };
    let distributions: Vec<(&str, Distribution)> = asked
        .into_iter()
        .flat_map(with_subcommands)
        .map(|entry| (entry.name, cx.services.statistics.distribution(entry.number)))
        .filter(|(_, distribution)| distribution.total() > 0)
        .collect();
    cx.reply.map(distributions.len());
    for (name, distribution) in distributions {
        let steps = distribution.by_doubling_micros();
        cx.reply.field(name).map(2);
        cx.reply.field("calls").integer(number(distribution.total()));
        cx.reply.field("histogram_usec").map(steps.len());
        for (micros, count) in steps {
            cx.reply.integer(number(micros));
            cx.reply.integer(number(count));
        }
    }
    Ok(())
}

/// The height of a graph in lines.
const GRAPH_LINES: u64 = 4;

fn graph(cx: &mut Context<'_>) -> Outcome {
    let event = cx.args.at(2);
    let Some((event, series)) = cx.services.statistics.latency.series(event) else {
        let event = shown(event);
        let text = format!("ERR No samples available for event '{event}'");
        return Err(Refusal::Text(text.into()));
    };
    let now = cx.services.host.env.clock.now().0 / 1000;
    cx.reply.verbatim(&draw(event, &series, now));
    Ok(())
}

/// Draws one column for each sample, the oldest first, with its age below.
fn draw(event: &str, series: &Series, now_secs: u64) -> String {
    let millis = || series.samples.iter().map(|sample| sample.millis);
    let high = millis().max().unwrap_or(0);
    let low = millis().min().unwrap_or(0);
    let mut out = String::new();
    // Writing to a string cannot fail.
    let _ = writeln!(
        out,
        "{event} - high {high} ms, low {low} ms (all time high {} ms)\n{}",
        series.longest_millis,
        "-".repeat(80)
    );
    let height = |millis: u64| match high - low {
        0 => 0,
        span => (millis - low) * GRAPH_LINES / (span + 1),
    };
    for line in (0..GRAPH_LINES).rev() {
        out.extend(millis().map(|millis| match height(millis) {
            at if at == line => '#',
            at if at > line => '|',
            _ => ' ',
        }));
        out.push('\n');
    }
    let ages: Vec<String> =
        series.samples.iter().map(|it| age(now_secs.saturating_sub(it.at_secs))).collect();
    let longest = ages.iter().map(String::len).max().unwrap_or(0);
    for line in 0..longest {
        out.push('\n');
        out.extend(ages.iter().map(|age| age.chars().nth(line).unwrap_or(' ')));
    }
    out.push('\n');
    out
}

fn age(secs: u64) -> String {
    let units = [(86_400, 'd'), (3600, 'h'), (60, 'm')];
    match units.iter().find(|(size, _)| secs >= *size) {
        Some((size, unit)) => format!("{}{unit}", secs / size),
        None => format!("{secs}s"),
    }
}

/// LATENCY DOCTOR: explains what was observed, and where to look.
fn doctor(cx: &mut Context<'_>) -> Outcome {
    let settings = &cx.services.settings;
    let all = cx.services.statistics.latency.all();
    let mut report = String::new();
    if all.is_empty() {
        report.push_str(if settings.latency_monitor_threshold.get() == 0 {
            "The latency monitor is off. Turn it on with CONFIG SET latency-monitor-threshold \
             MILLISECONDS.\n"
        } else {
            "Nothing took as long as latency-monitor-threshold.\n"
        });
    }
    for (event, series) in &all {
        let count = series.samples.len().max(1) as u64;
        let sum: u64 = series.samples.iter().map(|sample| sample.millis).sum();
        let _ = writeln!(
            report,
            "{event}: {count} seconds with slow events, {} ms on average, {} ms at worst.",
            sum / count,
            series.longest_millis
        );
    }
    let has = |event: &str| all.iter().any(|(name, _)| *name == event);
    if has("command") {
        let _ = writeln!(
            report,
            "Some commands do much at once: SLOWLOG GET shows those that take more than \
             slowlog-log-slower-than ({} microseconds).",
            settings.slowlog_log_slower_than.get()
        );
    }
    if has("fast-command") {
        report.push_str(
            "Commands that do little took long: the machine, or the device under the engine, is \
             slow or busy.\n",
        );
    }
    cx.reply.verbatim(&report);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_graph_has_a_column_per_sample_and_its_age_below() {
        let samples = [(100, 10), (160, 30), (161, 50)];
        let series = Series {
            samples: samples.map(|(at_secs, millis)| Sample { at_secs, millis }).into(),
            longest_millis: 70,
        };
        let graph = draw("command", &series, 170);
        let lines: Vec<&str> = graph.lines().collect();
        assert_eq!(lines[0], "command - high 50 ms, low 10 ms (all time high 70 ms)");
        assert_eq!(lines[1], "-".repeat(80));
        assert_eq!(lines[2..], ["  #", "  |", " #|", "#||", "", "119", "m0s", " s "]);
    }
}
