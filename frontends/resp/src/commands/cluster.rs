//! CLUSTER and related commands, on a server that is not part of a cluster.

use super::table::{CommandInfo, category, flag};
use super::{Context, Handler, Outcome, Refusal, help};

pub(super) const ROWS: &[CommandInfo] = &[
    CommandInfo {
        name: "asking",
        flags: flag::FAST,
        categories: category::CONNECTION,
        group: "cluster",
        since: "3.0.0",
        summary: "Announces that the next command follows an -ASK redirection.",
        handler: Handler::ClusterOff,
        ..CommandInfo::DEFAULT
    },
    CommandInfo {
        name: "cluster",
        arity: -2,
        group: "cluster",
        since: "3.0.0",
        complexity: "Depends on subcommand.",
        summary: "Describes the cluster and its hash slots.",
        subcommands: &[
            CommandInfo {
                name: "cluster|help",
                arity: 2,
                flags: flag::LOADING | flag::STALE,
                group: "cluster",
                since: "5.0.0",
                summary: "Lists the subcommands and what each is for.",
                handler: Handler::ClusterHelp,
                ..CommandInfo::DEFAULT
            },
            CommandInfo {
                name: "cluster|info",
                arity: 2,
                flags: flag::STALE,
                tips: &["nondeterministic_output"],
                group: "cluster",
                since: "3.0.0",
                summary: "Shows how the cluster is doing.",
                handler: Handler::ClusterOff,
                ..CommandInfo::DEFAULT
            },
            CommandInfo {
                name: "cluster|keyslot",
                arity: 3,
                flags: flag::STALE,
                group: "cluster",
                since: "3.0.0",
                complexity: "O(N) where N is the number of bytes in the key",
                summary: "Computes the hash slot a key belongs to.",
                handler: Handler::ClusterOff,
                ..CommandInfo::DEFAULT
            },
            CommandInfo {
                name: "cluster|myid",
                arity: 2,
                flags: flag::STALE,
                group: "cluster",
                since: "3.0.0",
                summary: "Tells the ID of this node.",
                handler: Handler::ClusterOff,
                ..CommandInfo::DEFAULT
            },
            CommandInfo {
                name: "cluster|nodes",
                arity: 2,
                flags: flag::STALE,
                tips: &["nondeterministic_output"],
                group: "cluster",
                since: "3.0.0",
                complexity: "O(N) where N is the total number of Cluster nodes",
                summary: "Lists the nodes and the slots each serves.",
                handler: Handler::ClusterOff,
                ..CommandInfo::DEFAULT
            },
            CommandInfo {
                name: "cluster|reset",
                arity: -2,
                flags: flag::ADMIN | flag::NOSCRIPT | flag::STALE,
                group: "cluster",
                since: "3.0.0",
                summary: "Makes a node forget its cluster.",
                handler: Handler::ClusterOff,
                ..CommandInfo::DEFAULT
            },
            CommandInfo {
                name: "cluster|shards",
                arity: 2,
                flags: flag::LOADING | flag::STALE,
                tips: &["nondeterministic_output"],
                group: "cluster",
                since: "7.0.0",
                complexity: "O(N) where N is the total number of cluster nodes",
                summary: "Lists the shards with their slots and nodes.",
                handler: Handler::ClusterOff,
                ..CommandInfo::DEFAULT
            },
            CommandInfo {
                name: "cluster|slots",
                arity: 2,
                flags: flag::LOADING | flag::STALE,
                tips: &["nondeterministic_output"],
                group: "cluster",
                since: "3.0.0",
                complexity: "O(N) where N is the total number of Cluster nodes",
                summary: "Lists ranges of slots with the nodes that serve them.",
                handler: Handler::ClusterOff,
                ..CommandInfo::DEFAULT
            },
        ],
        handler: Handler::Container,
        ..CommandInfo::DEFAULT
    },
    CommandInfo {
        name: "readonly",
        flags: flag::FAST | flag::LOADING | flag::STALE,
        categories: category::CONNECTION,
        group: "cluster",
        since: "3.0.0",
        summary: "Allows reads on this connection to a replica of a cluster.",
        handler: Handler::ClusterOff,
        ..CommandInfo::DEFAULT
    },
    CommandInfo {
        name: "readwrite",
        flags: flag::FAST | flag::LOADING | flag::STALE,
        categories: category::CONNECTION,
        group: "cluster",
        since: "3.0.0",
        summary: "Takes back what READONLY allowed.",
        handler: Handler::ClusterOff,
        ..CommandInfo::DEFAULT
    },
];

pub(super) fn off(_: &mut Context<'_>) -> Outcome {
    Err(Refusal::text("ERR This instance has cluster support disabled"))
}

const HELP: &[&str] = &[
    "INFO",
    "    Show how the cluster is doing.",
    "KEYSLOT <key>",
    "    Compute the hash slot of <key>.",
    "MYID",
    "    Tell the ID of this node.",
    "NODES",
    "    List the nodes and the slots each serves.",
    "SLOTS",
    "    List ranges of slots with the nodes that serve them.",
    "SHARDS",
    "    List the shards with their slots and nodes.",
];

pub(super) fn show_help(cx: &mut Context<'_>) -> Outcome {
    help::write(cx.reply, "CLUSTER", HELP);
    Ok(())
}
