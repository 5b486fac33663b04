//! The columns and rows of each table.

use std::cmp::Reverse;

use ratatui::style::Style;

use super::listing::Kind::{Bar, Number, Text, Wide};
use super::listing::{Column, Listing, Row};
use super::{panel, units};
use crate::top::figures::{CommandRates, HotKey, HotKeys, Info, Node};
use crate::top::poller::SAMPLING_SECS;
use crate::top::state::State;

const SLOTS: usize = 16384;

pub(super) fn commands(state: &State) -> Listing {
    const COLUMNS: &[Column] = &[
        Column("command", Wide, 0),
        Column("calls/s", Number(7), 0),
        Column("time/s", Number(7), 1),
        Column("mean", Number(7), 2),
        Column("p99", Number(7), 1),
        Column("errors/s", Number(5), 4),
        Column("total", Number(5), 5),
        Column("", Bar, 3),
    ];
    let weight = |it: &CommandRates| if state.has_other_order { it.time_us } else { it.calls };
    let rows = panel::info(state).and_then(|_| {
        let mut commands: Vec<_> =
            state.activity.as_ref().ok_or(panel::WAITING)?.commands.iter().collect();
        commands
            .sort_by(|a, b| weight(b).total_cmp(&weight(a)).then(b.calls_ever.cmp(&a.calls_ever)));
        let sum: f64 = commands.iter().map(|it| weight(it)).sum();
        let rows = commands.into_iter().map(|it| Row {
            cells: vec![
                it.name.clone(),
                units::count(it.calls),
                units::or_dash(it.mean_us.map(|_| units::micros(it.time_us))),
                units::or_dash(it.mean_us.map(units::micros)),
                units::or_dash(it.p99_us.map(|us| units::micros(us as f64))),
                units::count(it.errors),
                units::count(it.calls_ever as f64),
                String::new(),
            ],
            share: weight(it) / sum,
            style: if it.calls + it.errors > 0.0 { Style::new() } else { Style::new().dim() },
        });
        unless_empty(rows, "No other client has sent a command yet.")
    });
    let note = if state.has_other_order { "by time" } else { "by calls" };
    Listing { title: "Busiest commands", note: note.to_owned(), columns: COLUMNS, rows }
}

pub(super) fn hot_keys(state: &State) -> Listing {
    const COLUMNS: &[Column] = &[
        Column("time", Number(7), 0),
        Column("traffic", Number(8), 0),
        Column("key", Wide, 0),
        Column("", Bar, 1),
    ];
    let run = panel::known(state.hot_keys.as_ref()).and_then(|run| {
        run.as_ref().ok_or_else(|| {
            format!(
                "Press s to sample the keys for {SAMPLING_SECS} s. It slows the server meanwhile."
            )
        })
    });
    let order = if state.has_other_order { "by traffic" } else { "by time" };
    let note = run.as_ref().map(|run| format!("{order} · {}", progress(run))).unwrap_or_default();
    let rows = run.and_then(|run| {
        let weight =
            |it: &HotKey| if state.has_other_order { it.traffic_bytes } else { it.time_us };
        let mut keys: Vec<_> = run.keys.iter().collect();
        keys.sort_by_key(|it| Reverse(weight(it)));
        let largest = run.keys.iter().filter_map(weight).max().unwrap_or(0) as f64;
        let rows = keys.into_iter().map(|it| Row {
            cells: vec![
                units::or_dash(it.time_us.map(|us| units::micros(us as f64))),
                units::or_dash(it.traffic_bytes.map(|bytes| units::bytes(bytes as f64))),
                it.name.clone(),
                String::new(),
            ],
            share: weight(it).unwrap_or(0) as f64 / largest,
            ..Row::default()
        });
        unless_empty(rows, "No key has been used in this run.")
    });
    Listing { title: "Hot keys", note, columns: COLUMNS, rows }
}

fn progress(run: &HotKeys) -> String {
    let span = units::span(run.duration_ms / 1000);
    match (run.is_running, run.is_own) {
        (true, true) => format!("sampling, {span} of {SAMPLING_SECS}s"),
        (true, false) => format!("another client is sampling, {span}"),
        (false, _) => format!("{span} from {} UTC", units::moment(run.began_unix_ms / 1000)),
    }
}

pub(super) fn clients(state: &State) -> Listing {
    const COLUMNS: &[Column] = &[
        Column("id", Number(2), 4),
        Column("address", Text, 0),
        Column("name", Text, 1),
        Column("user", Text, 3),
        Column("db", Number(2), 7),
        Column("flags", Text, 6),
        Column("age", Number(7), 5),
        Column("idle", Number(7), 2),
        Column("memory", Number(8), 1),
        Column("last command", Wide, 0),
    ];
    let reading = panel::known(state.clients.as_ref());
    let note = reading.as_ref().map(|(clients, pause)| match *pause > state.interval {
        true => {
            format!("{} by memory · every {}", clients.count, units::span(pause.as_secs().max(1)))
        }
        false => format!("{} by memory", clients.count),
    });
    let note = note.unwrap_or_default();
    let rows = reading.and_then(|(clients, _)| {
        let rows = clients.listed.iter().map(|it| {
            plain([
                it.id.clone(),
                it.address.clone(),
                it.name.clone(),
                it.user.clone(),
                it.database.clone(),
                it.flags.clone(),
                units::span(it.age_secs),
                units::span(it.idle_secs),
                units::bytes(it.memory_bytes as f64),
                it.command.clone(),
            ])
        });
        unless_empty(rows, "The server lists no client.")
    });
    Listing { title: "Clients", note, columns: COLUMNS, rows }
}

pub(super) fn slow_log(state: &State) -> Listing {
    const COLUMNS: &[Column] = &[
        Column("when (UTC)", Text, 1),
        Column("took", Number(7), 0),
        Column("client", Text, 2),
        Column("command", Wide, 0),
    ];
    let rows = panel::known(state.slow_log.as_ref()).and_then(|entries| {
        let rows = entries.iter().map(|it| {
            let took = units::micros(it.time_us as f64);
            plain([units::moment(it.unix_secs), took, it.client.clone(), it.command.clone()])
        });
        unless_empty(rows, "No command has exceeded slowlog-log-slower-than.")
    });
    Listing { title: "Slow log", note: String::new(), columns: COLUMNS, rows }
}

pub(super) fn operations(state: &State) -> Listing {
    const COLUMNS: &[Column] = &[
        Column("id", Number(2), 0),
        Column("address", Text, 3),
        Column("user", Text, 4),
        Column("tenant", Text, 2),
        Column("time", Number(7), 0),
        Column("memory", Number(8), 1),
        Column("command", Wide, 0),
    ];
    let rows = panel::known(state.operations.as_ref()).and_then(|operations| {
        let rows = operations.iter().map(|it| {
            plain([
                it.id.to_string(),
                it.address.clone(),
                it.user.clone(),
                it.tenant.clone(),
                units::micros(it.time_ms as f64 * 1000.0),
                units::bytes(it.memory_bytes as f64),
                it.command.clone(),
            ])
        });
        unless_empty(rows, "No long command is running.")
    });
    let note = state.known_info().and_then(request_memory).unwrap_or_default();
    Listing { title: "Running commands", note, columns: COLUMNS, rows }
}

fn request_memory(info: &Info) -> Option<String> {
    let held = units::bytes(info.request_bytes()? as f64);
    Some(match info.count("mem_requests_max") {
        Some(limit @ 1..) => format!("requests hold {held} of {}", units::bytes(limit as f64)),
        _ => format!("requests hold {held}"),
    })
}

/// A user who may not run `INFO` can often still list the servers of a cluster.
pub(super) fn may_be_cluster(state: &State) -> bool {
    match &state.info {
        Some(Ok(info)) => info.is("cluster_enabled", "1"),
        Some(Err(_)) => !matches!(state.nodes, Some(Err(_))),
        None => false,
    }
}

pub(super) fn replication(state: &State) -> Listing {
    let rows = panel::info(state).and_then(|info| match Node::replication(info, &state.address) {
        nodes if nodes.len() > 1 => Ok(nodes.into_iter().map(node_row).collect()),
        _ => Err("This server has no replicas, and is in no cluster.".to_owned()),
    });
    Listing { title: "Replication", note: String::new(), columns: NODE_COLUMNS, rows }
}

pub(super) fn shards(state: &State) -> Listing {
    let nodes = panel::known(state.nodes.as_ref());
    let note = nodes.as_ref().map(|nodes| {
        let served: usize = nodes.iter().filter(|it| it.is_healthy).map(Node::slot_count).sum();
        format!("{served} of {SLOTS} slots online")
    });
    let note = note.unwrap_or_default();
    // A primary knows the lag of its own replicas only.
    let replicas: Vec<_> = state.known_info().into_iter().flat_map(Node::replicas).collect();
    let rows = nodes.and_then(|nodes| {
        let rows = nodes.iter().map(|node| {
            let Node { lag_bytes, silence_secs, .. } =
                *replicas.iter().find(|it| it.address == node.address).unwrap_or(node);
            node_row(Node { lag_bytes, silence_secs, ..node.clone() })
        });
        unless_empty(rows, "The server lists no member of its cluster.")
    });
    Listing { title: "Shards", note, columns: NODE_COLUMNS, rows }
}

const NODE_COLUMNS: &[Column] = &[
    Column("server", Text, 0),
    Column("role", Text, 2),
    Column("state", Text, 0),
    Column("behind", Number(8), 1),
    Column("heard", Number(6), 5),
    Column("slots", Number(5), 1),
    Column("moving", Number(5), 3),
    Column("ranges", Wide, 4),
];

fn node_row(node: Node) -> Row {
    let indent = if node.is_replica { "└ " } else { "" };
    let mark = if node.is_watched { " *" } else { "" };
    let positive = |count: usize| if count > 0 { count.to_string() } else { String::new() };
    let ranges = node.slots.iter().map(|(first, last)| match first == last {
        true => first.to_string(),
        false => format!("{first}-{last}"),
    });
    let cells = vec![
        format!("{indent}{}{mark}", node.address),
        if node.is_replica { "replica" } else { "primary" }.to_owned(),
        node.state.clone(),
        node.lag_bytes.map(|bytes| units::bytes(bytes as f64)).unwrap_or_default(),
        node.silence_secs.map(|secs| units::span(secs) + " ago").unwrap_or_default(),
        positive(node.slot_count()),
        positive(node.moving_slots),
        ranges.collect::<Vec<_>>().join(" "),
    ];
    let style = if node.is_healthy { Style::new() } else { Style::new().red() };
    Row { cells, share: 0.0, style: if node.is_watched { style.bold() } else { style } }
}

fn plain(cells: impl Into<Vec<String>>) -> Row {
    Row { cells: cells.into(), ..Row::default() }
}

fn unless_empty(rows: impl Iterator<Item = Row>, emptiness: &str) -> Result<Vec<Row>, String> {
    let rows: Vec<_> = rows.collect();
    if rows.is_empty() { Err(emptiness.to_owned()) } else { Ok(rows) }
}
