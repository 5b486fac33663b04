//! INFO: selects the sections and writes them. Fields have Redis' names if they mean the same.
//! Unknown figures are left out.

mod engine;
pub(super) mod fields;
mod holders;
mod process;
mod statistics;
mod tenant;

use std::fmt::{Display, Write};

use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_redis::Refusal;

pub(crate) use self::holders::HOLDER_PREFIX;
use crate::commands::context::Context;
use crate::commands::declaring::Commands;
use crate::commands::seams::Kept;
use crate::statistics::counters::{Counter, WorkerStats};

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::DANGEROUS);
    group
        .command("info", AtLeast(1), info)
        .flags(Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
        .summary("Shows the state of the server and its counters, by section.")
        .arguments("[section:string...]")
        .complexity("O(1)")
        .since("1.0.0")
        .changed("7.0.0", "Takes several sections.");
}

/// When a section is shown without being named.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shown {
    /// Without arguments, with `default`, `all` and `everything`.
    ByDefault,
    /// With `all` and `everything`.
    WithAll,
    /// Never, because it takes too long for each scrape.
    OnlyByName,
}

/// The sections in the order they are shown.
const SECTIONS: &[(&str, Shown)] = &[
    ("server", Shown::ByDefault),
    ("clients", Shown::ByDefault),
    ("memory", Shown::ByDefault),
    ("persistence", Shown::ByDefault),
    ("stats", Shown::ByDefault),
    ("replication", Shown::ByDefault),
    ("cpu", Shown::ByDefault),
    ("modules", Shown::ByDefault),
    ("engine", Shown::ByDefault),
    ("commandstats", Shown::WithAll),
    ("errorstats", Shown::ByDefault),
    ("latencystats", Shown::WithAll),
    ("state", Shown::OnlyByName),
];

/// These follow the sections of features.
const LAST_SECTIONS: [(&str, Shown); 2] =
    [("cluster", Shown::ByDefault), ("keyspace", Shown::ByDefault)];

/// Whether a section is asked for.
fn is_asked(cx: &Context<'_>, section: &str, shown: Shown) -> bool {
    let by_default = shown == Shown::ByDefault;
    if cx.args.len() == 1 {
        return by_default;
    }
    cx.args.from(1).any(|asked| {
        let is = |name: &str| asked.eq_ignore_ascii_case(name.as_bytes());
        let is_among_all = shown != Shown::OnlyByName && (is("all") || is("everything"));
        is(section) || is_among_all || by_default && is("default")
    })
}

async fn info(cx: &mut Context<'_>) -> Outcome {
    let mut out = Text::default();
    let is_tenant = cx.services.tenancy.is_some();
    let features = &*cx.services.features;
    let added = features.iter().filter_map(|feature| feature.section());
    for (section, shown) in SECTIONS.iter().copied().chain(added).chain(LAST_SECTIONS) {
        if !is_asked(cx, section, shown) || is_tenant && !tenant::has_section(section) {
            continue;
        }
        let start = out.0.len();
        match section {
            "server" => process::server(cx, &mut out),
            "clients" => process::clients(cx, &mut out),
            "memory" => process::memory(cx, &mut out),
            "persistence" => engine::persistence(cx, &mut out),
            "stats" => statistics::stats(cx, &mut out),
            "cpu" => process::cpu(&mut out),
            "modules" => process::modules(cx, &mut out),
            "engine" => engine::engine(cx, &mut out),
            "commandstats" => statistics::commands(cx, &mut out),
            "errorstats" => statistics::errors(cx, &mut out),
            "latencystats" => statistics::latencies(cx, &mut out),
            "state" => Box::pin(state(cx, &mut out)).await?,
            "cluster" => {
                out.section("Cluster");
                out.field("cluster_enabled", u8::from(cx.services.router.is_some()));
            }
            "keyspace" => keyspace(cx, &mut out).await,
            _ => {}
        }
        for feature in features {
            feature.info(cx, section, &mut out).await;
        }
        if is_tenant {
            tenant::hide_fields(section, &mut out, start);
        }
    }
    process::named_modules(cx, &mut out);
    cx.reply.verbatim(&out.0);
    Ok(())
}

async fn state(cx: &Context<'_>, out: &mut Text) -> Outcome {
    if cx.services.persistence.is_loading() {
        return Err(Refusal::LOADING);
    }
    out.section("State");
    for kept in Kept::list(&cx.services.features, cx.services.store()).await? {
        let (name, value) = kept.to_field();
        out.field(&name, value);
    }
    Ok(())
}

/// INFO must answer when the engine has failed. So a count neither fails it, nor makes it wait for the log.
async fn keyspace(cx: &mut Context<'_>, out: &mut Text) {
    let ticket = cx.db.tally().ticket;
    if let Err(refusal) = engine::keyspace(cx, out).await {
        cx.services.persistence.note_refusal(&refusal);
        out.field("keyspace_incomplete", 1);
    }
    cx.db.tally().ticket = ticket;
}

/// The text of the reply.
#[derive(Default)]
pub struct Text(String);

impl Text {
    pub fn section(&mut self, title: &str) {
        if !self.0.is_empty() {
            self.0.push_str("\r\n");
        }
        // Writing to a string cannot fail.
        let _ = write!(self.0, "# {title}\r\n");
    }

    pub fn field(&mut self, name: &str, value: impl Display) {
        self.prefixed_field("", name, value);
    }

    fn prefixed_field(&mut self, prefix: &str, name: &str, value: impl Display) {
        self.0.extend([prefix, name, ":"]);
        let _ = write!(self.0, "{value}");
        self.0.push_str("\r\n");
    }

    /// A number of bytes, and the same in readable form.
    fn bytes(&mut self, name: &str, bytes: u64) {
        let _ = write!(self.0, "{name}:{bytes}\r\n{name}_human:{}\r\n", human(bytes));
    }
}

fn human(bytes: u64) -> String {
    let units = [(1_u64 << 40, "T"), (1 << 30, "G"), (1 << 20, "M"), (1 << 10, "K")];
    match units.iter().find(|(size, _)| bytes >= *size) {
        Some((size, unit)) => format!("{:.2}{unit}", bytes as f64 / *size as f64),
        None => format!("{bytes}B"),
    }
}

/// The sum of a counter over all workers.
pub fn sum(cx: &Context<'_>, counter: fn(&WorkerStats) -> &Counter) -> u64 {
    cx.services.statistics.workers.iter().map(|stats| counter(stats).get()).sum()
}
