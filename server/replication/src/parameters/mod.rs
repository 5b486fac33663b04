//! The parameters of replication.

pub mod redis_features;

use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::configuration::settings::list::List;
use ferrokit_server_core::configuration::settings::primary::ReplicaOf;
use ferrokit_server_core::configuration::settings::table::{EVER, INT};
use ferrokit_server_core::configuration::settings::value::{Choice, Memory, Number, Switch, Text};

use self::redis_features::RedisFeatures;

/// Unless `repl-backlog-size` is given, the commands for Redis take at most this part of `memory-budget`.
const BACKLOG_PARTS: u64 = 16;

/// The backlog of replicas that run Redis or Valkey, which lies in memory.
pub(crate) fn memory_backlog_bytes(settings: &Settings) -> u64 {
    let size = &settings.replication().repl_backlog_size;
    match settings.budget_bytes() {
        Some(budget) if !size.is_given() => size.get().min(budget / BACKLOG_PARTS),
        _ => size.get(),
    }
}

ferrokit_server_core::parameters! {
    ReplicationSettings::replication;

    /// The server to follow: ferrokit, Redis or Valkey; empty: none. REPLICAOF changes it.
    "replicaof" / "slaveof" Change::AtStart, replicaof: List<ReplicaOf> = List::new(ReplicaOf(None));
    /// The password with which a replica logs in; empty: none.
    "masterauth" / "primaryauth" [Secret] Change::AtOnce, masterauth: Text = Text::new("", "PASSWORD");
    /// Its user, with the commands psync, replconf and ping; empty: the default user.
    "masteruser" / "primaryuser" [Secret] Change::AtOnce, masteruser: Text = Text::new("", "NAME");
    /// Whether a replica asks for a compressed stream; auto: from a round trip of 5 ms on.
    "repl-compression" Change::AtOnce, repl_compression: Choice<Compressing> = Choice::new(0);
    /// Seconds of silence after which either side ends a link.
    "repl-timeout" Change::AtOnce, repl_timeout: Number = Number::new(60, 1, INT);
    /// What is kept for replicas that come back: the log on disk, and for Redis and Valkey commands in memory.
    "repl-backlog-size" Change::AtOnce, repl_backlog_size: Memory = Memory::new(256 << 20, 1, EVER as u64);
    /// Seconds without a replica after which that log is let go; 0: never.
    "repl-backlog-ttl" Change::AtOnce, repl_backlog_ttl: Number = Number::new(3600, 0, INT);
    /// The most log that a connected replica may be behind. Beyond it, it is disconnected.
    "repl-log-limit" Change::AtOnce, repl_log_limit: Memory = Memory::new(4 << 30, 1 << 20, EVER as u64);
    /// What a replica that runs Redis or Valkey can do, beyond what its handshake shows.
    "repl-redis-features" Change::AtOnce, repl_redis_features: List<RedisFeatures> = List::new(RedisFeatures::empty());
    /// Milliseconds for which a primary holds writes after its start, until its replicas have connected.
    "repl-startup-wait" Change::AtStart, repl_startup_wait: Number = Number::new(3000, 0, INT);
    /// Whether a store whose files are not those of its last run counts as a copy.
    "detect-copies" Change::AtStart, detect_copies: Switch = Switch::new(true);
    /// A full sync drops the old data at its beginning, so it needs no room for both.
    "replica-drop-data-first" Change::AtOnce, replica_drop_data_first: Switch = Switch::new(false);
    /// Whether a replica answers reads while its link is down.
    "replica-serve-stale-data" / "slave-serve-stale-data" Change::AtOnce, replica_serve_stale_data: Switch =
        Switch::new(true);
    /// Sentinel promotes the replica with the lowest number; 0: never this one.
    "replica-priority" / "slave-priority" Change::AtOnce, replica_priority: Number = Number::new(100, 0, INT);
    /// Whether Sentinel names this replica to clients.
    "replica-announced" Change::AtOnce, replica_announced: Switch = Switch::new(true);
    /// The host under which the primary lists this replica; empty: the address that it connects from.
    "replica-announce-ip" / "slave-announce-ip" Change::AtOnce, replica_announce_ip: Text = Text::utf8("", "HOST");
    /// The port under which it lists it; 0: its own.
    "replica-announce-port" / "slave-announce-port" Change::AtOnce, replica_announce_port: Number =
        Number::new(0, 0, 65535);
}

ferrokit_server_core::alternatives! {
    /// `repl-compression`.
    Compressing {
        Auto = "auto",
        Yes = "yes",
        No = "no",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backlog_in_memory_follows_a_small_budget_unless_it_is_given() {
        let settings = Settings::default();
        assert_eq!(memory_backlog_bytes(&settings), 256 << 20);
        settings.set("memory-budget", "512mb").unwrap();
        assert_eq!(memory_backlog_bytes(&settings), 32 << 20);
        settings.set("repl-backlog-size", "256mb").unwrap();
        assert_eq!(memory_backlog_bytes(&settings), 256 << 20);
    }
}
