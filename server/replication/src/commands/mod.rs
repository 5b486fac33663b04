//! The commands of replication.

mod roles;
mod syncs;
pub mod trim_slots;
mod waits;

use std::sync::Arc;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags};
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::entry::Treatment;
use ferrokit_server_core::commands::tenancy::Scope;

use crate::state::Replication;

pub(crate) fn declare(commands: &mut Commands, replication: &Arc<Replication>) {
    let mut group = commands.group("server", Categories::empty());
    group
        .command_with("attach", AtLeast(1), replication, roles::attach)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::NO_MULTI | Flags::WRITE | Flags::ALL_SHARDS)
        .summary("Lets a copy of a store act as its original: as its region, and towards sinks.")
        .arguments("[force=FORCE]")
        .complexity("O(N) for N shared keys with metadata. In the background, feeds may list their keys again.")
        .since("0.2.0");
    group
        .immediate_with("failover", AtLeast(1), replication, roles::failover)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::STALE)
        .summary("Exchanges the roles of this server and a replica, without losing a write.")
        .arguments(
            "[target=TO{host:string port:integer [force=FORCE]}] [abort=ABORT] \
             [milliseconds:integer=TIMEOUT]",
        )
        .complexity("O(1)")
        .since("6.2.0");
    group
        .command_with("psync", AtLeast(3), replication, syncs::psync)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::NO_ASYNC_LOADING | Flags::NO_MULTI)
        .summary("Makes this connection the link of a replica.")
        .arguments("replicationid:string offset:integer")
        .since("2.8.0");
    group
        .immediate_with("replconf", AtLeast(1), replication, syncs::replconf)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE | Flags::ALLOW_BUSY)
        .summary("Tells a primary about its replica.")
        .complexity("O(1)")
        .since("3.0.0");
    group
        .immediate_with("sync", Exactly(1), replication, syncs::sync)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::NO_ASYNC_LOADING | Flags::NO_MULTI)
        .summary("Sends the data as an RDB file, for redis-cli --rdb.")
        .since("1.0.0");
    group
        .treated(Treatment::DURING_SYNC)
        .command_with("replicaof", Exactly(3), replication, roles::replica_of)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::STALE | Flags::NO_ASYNC_LOADING)
        .summary("Makes this server follow another, or stand on its own.")
        .arguments("args(host-port{host:string port:integer}|no-one{no=NO one=ONE})")
        .complexity("O(1)")
        .since("5.0.0");
    group
        .scoped(Scope::Tenant)
        .immediate_with("role", Exactly(1), replication, roles::role)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE | Flags::FAST)
        .categories(Categories::ADMIN | Categories::DANGEROUS)
        .summary("Tells whether this server leads or follows, and its replicas.")
        .complexity("O(1)")
        .since("2.8.12");
    group
        .treated(Treatment::DURING_SYNC)
        .command_with("slaveof", Exactly(3), replication, roles::replica_of)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::STALE | Flags::NO_ASYNC_LOADING)
        .summary("The former name of REPLICAOF.")
        .arguments("args(host-port{host:string port:integer}|no-one{no=NO one=ONE})")
        .complexity("O(1)")
        .since("1.0.0")
        .replaced("5.0.0", "`REPLICAOF`");
    group
        .scoped(Scope::Tenant)
        .command_with("wait", Exactly(3), replication, waits::wait)
        .group("generic")
        .categories(Categories::CONNECTION)
        .tips(&["request_policy:all_shards", "response_policy:agg_min"])
        .summary("Waits until replicas have the writes of this connection, or a time is over.")
        .arguments("numreplicas:integer timeout:integer")
        .complexity("O(1)")
        .since("3.0.0");
    group
        .scoped(Scope::Tenant)
        .command_with("waitaof", Exactly(4), replication, waits::wait_aof)
        .flags(Flags::NOSCRIPT)
        .group("generic")
        .categories(Categories::CONNECTION)
        .tips(&["request_policy:all_shards", "response_policy:agg_min"])
        .summary(
            "Waits until the writes of this connection are on disk here and at replicas, or \
                 a time is over.",
        )
        .arguments("numlocal:integer numreplicas:integer timeout:integer")
        .complexity("O(1)")
        .since("7.2.0");
}
