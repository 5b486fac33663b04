//! CLUSTER and related commands, on a server that is not part of a cluster.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_redis::Refusal;

use super::help;
use crate::commands::context::Context;
use crate::commands::declaring::Commands;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("cluster", Categories::empty());
    group
        .immediate("asking", Exactly(1), off)
        .flags(Flags::FAST)
        .categories(Categories::CONNECTION)
        .summary("Announces that the next command follows an -ASK redirection.")
        .complexity("O(1)")
        .since("3.0.0");
    group.container("cluster").summary("Describes the cluster and its hash slots.").since("3.0.0");
    group
        .immediate("cluster|help", Exactly(2), help::show)
        .flags(Flags::LOADING | Flags::STALE)
        .summary("Lists the subcommands and what each is for.")
        .complexity("O(1)")
        .since("5.0.0");
    group
        .immediate("cluster|info", Exactly(2), off)
        .flags(Flags::STALE)
        .tips(&["nondeterministic_output"])
        .summary("Shows how the cluster is doing.")
        .complexity("O(1)")
        .since("3.0.0");
    group
        .immediate("cluster|keyslot", Exactly(3), off)
        .flags(Flags::STALE)
        .summary("Computes the hash slot a key belongs to.")
        .arguments("key:string")
        .complexity("O(N) where N is the number of bytes in the key")
        .since("3.0.0");
    group
        .immediate("cluster|myid", Exactly(2), off)
        .flags(Flags::STALE)
        .summary("Tells the ID of this node.")
        .complexity("O(1)")
        .since("3.0.0");
    group
        .immediate("cluster|nodes", Exactly(2), off)
        .flags(Flags::STALE)
        .tips(&["nondeterministic_output"])
        .summary("Lists the nodes and the slots each serves.")
        .complexity("O(N) where N is the total number of Cluster nodes")
        .since("3.0.0");
    group
        .immediate("cluster|reset", AtLeast(2), off)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::STALE)
        .summary("Makes a node forget its cluster.")
        .arguments("[reset-type(hard=HARD|soft=SOFT)]")
        .complexity("O(1)")
        .since("3.0.0");
    group
        .immediate("cluster|shards", Exactly(2), off)
        .flags(Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output"])
        .summary("Lists the shards with their slots and nodes.")
        .complexity("O(N) where N is the total number of cluster nodes")
        .since("7.0.0");
    group
        .immediate("cluster|slots", Exactly(2), off)
        .flags(Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output"])
        .summary("Lists ranges of slots with the nodes that serve them.")
        .complexity("O(N) where N is the total number of Cluster nodes")
        .since("3.0.0")
        .changed("4.0.0", "Nodes are shown with their IDs.")
        .changed("7.0.0", "Nodes are shown with further addresses.")
        .replaced("7.0.0", "`CLUSTER SHARDS`");
    group
        .immediate("readonly", Exactly(1), off)
        .flags(Flags::LOADING | Flags::STALE | Flags::FAST)
        .categories(Categories::CONNECTION)
        .summary("Allows reads on this connection to a replica of a cluster.")
        .complexity("O(1)")
        .since("3.0.0");
    group
        .immediate("readwrite", Exactly(1), off)
        .flags(Flags::LOADING | Flags::STALE | Flags::FAST)
        .categories(Categories::CONNECTION)
        .summary("Takes back what READONLY allowed.")
        .complexity("O(1)")
        .since("3.0.0");
}

fn off(_: &mut Context<'_>) -> Outcome {
    Err(Refusal::text("ERR This instance has cluster support disabled"))
}
