//! All parameters, one row each. Flags, environment, files, CONFIG and the manual are derived from
//! this table.

use ferrokit_redis::streams::Retention;
use ferrokit_redis::{EncodingLimit, EvictionPolicy};

use super::change::{Change, Subsystem};
use super::choices::{
    Access, ChannelDefault, ClientAuth, Compressing, DuplicatePolicy, EndpointType, Io, LogFormat,
    LogLevel, SampleEncoding, Supervised,
};
use super::cluster::{self, Secrets, Seeds};
use super::federation::{RouteTarget, UpstreamUrls};
use super::list::{Bind, KeyEvents, List, Percentiles, SavePoints};
use super::output_limits::OutputLimits;
use super::policies::Policy;
use super::prefixes::ByPrefix;
use super::primary::ReplicaOf;
use super::redis_features::RedisFeatures;
use super::regions::{self, SharedDatabases, SharedPrefixes};
use super::shutdown_flags::ShutdownFlags;
use super::slot_metrics::SlotMetricsValue;
use super::value::{Choice, Constant, Memory, MemoryOrPercent, Mode, Number, Switch, Text};
use super::{Row, Settings, paths};
use crate::configuration::config::AppendFsync;

/// The largest limit of an argument or a request: offsets within a request have 32 bits.
const REQUEST_BYTES_MAX: u64 = (4 << 30) - 1;
const INT: i64 = i32::MAX as i64;
const EVER: i64 = i64::MAX;

/// Declares the fields of [`Values`] and, from the same lines, the table.
macro_rules! settings {
    ($(
        #[doc = $doc:literal]
        $name:literal $(/ $alias:literal)* $change:expr, $field:ident: $kind:ty = $value:expr;
    )+) => {
        /// The value of each parameter.
        pub struct Values {
            $(#[doc = $doc] #[doc(hidden)] pub $field: $kind,)+
        }

        impl Default for Values {
            fn default() -> Self {
                Self { $($field: $value,)+ }
            }
        }

        /// All parameters, in the order of the manual.
        pub static ROWS: &[Row] = &[$(Row {
            name: $name,
            aliases: &[$($alias,)*],
            doc: $doc.trim_ascii(),
            change: $change,
            value: |settings: &Settings| &settings.values.$field,
        },)+];
    };
}

settings! {
    /// The TCP port; 0 takes a free one, or none if there is a tls-port or a unixsocket.
    "port" Change::Applied(Subsystem::Port), port: Number = Number::new(6379, 0, 65535);
    /// Addresses to listen on; * and ::* are all, a minus in front allows that there is no such one.
    "bind" Change::Applied(Subsystem::Bind), bind: List<Bind> = List::new(Bind::local());
    /// The path of a Unix socket to listen on; empty: none.
    "unixsocket" Change::AtStart, unixsocket: Text = Text::utf8("", "FILE");
    /// Its permissions, in octal; 0: as the umask says.
    "unixsocketperm" Change::AtStart, unixsocketperm: Mode = Mode::default();
    /// Refuse connections from other machines while no password is set.
    "protected-mode" Change::AtOnce, protected_mode: Switch = Switch::new(true);
    /// The password of the default user; empty: none is asked for.
    "requirepass" Change::Finally(Subsystem::Password), requirepass: Text = Text::new("", "PASSWORD");
    /// The file that declares the users; empty: the lines `user NAME RULE...` of the configuration do.
    "aclfile" Change::AtStart, aclfile: Text = Text::utf8("", "FILE");
    /// The channels of a new user or selector: none, or all.
    "acl-pubsub-default" Change::AtOnce, acl_pubsub_default: Choice<ChannelDefault> = Choice::new(1);
    /// Entries that ACL LOG keeps.
    "acllog-max-len" Change::AtOnce, acllog_max_len: Number = Number::new(128, 0, EVER);
    /// The file for logins, refusals and administrative commands, opened again at SIGHUP; empty: none.
    "audit-logfile" Change::AtStart, audit_logfile: Text = Text::utf8("", "FILE");

    /// The port for TLS, on the addresses of bind; 0: none.
    "tls-port" Change::Applied(Subsystem::TlsPort), tls_port: Number = Number::new(0, 0, 65535);
    /// The server's certificate and its chain, in PEM. Setting it, or SIGHUP, reads all files of TLS again.
    "tls-cert-file" Change::Applied(Subsystem::Tls), tls_cert_file: Text = Text::utf8("", "FILE");
    /// The key of the certificate, in PEM, without a passphrase.
    "tls-key-file" Change::Applied(Subsystem::Tls), tls_key_file: Text = Text::utf8("", "FILE");
    /// The authorities that sign the certificates of clients, in PEM.
    "tls-ca-cert-file" Change::Applied(Subsystem::Tls), tls_ca_cert_file: Text = Text::utf8("", "FILE");
    /// A directory with further such files.
    "tls-ca-cert-dir" Change::Applied(Subsystem::Tls), tls_ca_cert_dir: Text = Text::utf8("", "DIRECTORY");
    /// Whether a client must show a certificate.
    "tls-auth-clients" Change::Applied(Subsystem::Tls), tls_auth_clients: Choice<ClientAuth> = Choice::new(1);
    /// The versions of TLS, among TLSv1.2 and TLSv1.3; empty: both.
    "tls-protocols" Change::Applied(Subsystem::Tls), tls_protocols: Text = Text::utf8("", "VERSIONS");
    /// The ciphers of TLS 1.2, as a list for OpenSSL; empty: ECDHE with AES-GCM or ChaCha20.
    "tls-ciphers" Change::Applied(Subsystem::Tls), tls_ciphers: Text = Text::utf8("", "NAMES");
    /// The cipher suites of TLS 1.3, separated by colons; empty: all three.
    "tls-ciphersuites" Change::Applied(Subsystem::Tls), tls_ciphersuites: Text = Text::utf8("", "NAMES");
    /// Choose the cipher by the server's order, not by the client's.
    "tls-prefer-server-ciphers" Change::Applied(Subsystem::Tls), tls_prefer_server_ciphers: Switch =
        Switch::new(false);
    /// Let clients resume a session with a shorter handshake.
    "tls-session-caching" Change::Applied(Subsystem::Tls), tls_session_caching: Switch = Switch::new(true);
    /// Sessions that are kept for that; 0: a million.
    "tls-session-cache-size" Change::Applied(Subsystem::Tls), tls_session_cache_size: Number =
        Number::new(20480, 0, INT);

    /// Connections that wait to be accepted, per worker.
    "tcp-backlog" Change::AtStart, tcp_backlog: Number = Number::new(511, 0, INT);
    /// Seconds after which the system probes a silent connection; 0: never.
    "tcp-keepalive" Change::AtOnce, tcp_keepalive: Number = Number::new(300, 0, INT);
    /// Seconds after which a silent client is disconnected; 0: never.
    "timeout" Change::AtOnce, timeout: Number = Number::new(0, 0, INT);
    /// Connections at a time; one more is told so and closed.
    "maxclients" Change::Applied(Subsystem::MaxClients), maxclients: Number =
        Number::new(10_000, 1, u32::MAX as i64);
    /// The longest argument.
    "proto-max-bulk-len" Change::Applied(Subsystem::StringLimit), proto_max_bulk_len: Memory =
        Memory::new(512 << 20, 1 << 20, REQUEST_BYTES_MAX);
    /// The longest request, and the most input behind a command that waits.
    "client-query-buffer-limit" Change::AtOnce, client_query_buffer_limit: Memory =
        Memory::new(1 << 30, 1 << 20, REQUEST_BYTES_MAX);

    /// How much output may wait: class, hard limit, soft limit, seconds above the soft one; 0: none.
    "client-output-buffer-limit" Change::AtOnce, client_output_buffer_limit: OutputLimits =
        OutputLimits::default();

    /// The engine, as a URL; --engines lists them.
    "engine" Change::AtStart, engine: Text = Text::utf8("hybridlog:./ferrokit-data", "URL");
    /// How files are reached.
    "io" Change::AtStart, io: Choice<Io> = Choice::new(0);
    /// Worker threads; 0: one per core.
    "io-threads" / "workers" Change::AtStart, io_threads: Number = Number::new(0, 0, 1024);
    /// Databases.
    "databases" Change::AtStart, databases: Number = Number::new(16, 1, 16);
    /// Replies wait for the log: yes: as appendfsync says; no: writes since the last save may be lost.
    "appendonly" Change::Applied(Subsystem::Durability), appendonly: Switch = Switch::new(true);
    /// When a logged write is on the device: before its reply, within a second, or when the system likes.
    "appendfsync" Change::Applied(Subsystem::Durability), appendfsync: Choice<AppendFsync> =
        Choice::new(0);
    /// When a checkpoint is taken: after so many seconds, if so many keys changed; several pairs.
    "save" Change::Applied(Subsystem::Durability), save: List<SavePoints> = List::new(SavePoints::default());
    /// The working directory: where relative paths begin, and checkpoints go.
    "dir" Change::Applied(Subsystem::Directory), dir: Text = Text::utf8(".", "DIRECTORY");
    /// The name of the checkpoint, a directory in dir. Beside the files of Redis it gets the ending .checkpoint.
    "dbfilename" Change::AtOnce, dbfilename: Text =
        Text::checked(paths::DEFAULT_CHECKPOINT_NAME, "NAME", paths::check_file_name);
    /// The directory in dir with the append-only files of Redis, which a new store loads.
    "appenddirname" Change::AtOnce, appenddirname: Text =
        Text::checked("appendonlydir", "NAME", paths::check_name_in_directory);
    /// How the names of these files begin.
    "appendfilename" Change::AtOnce, appendfilename: Text =
        Text::checked("appendonly.aof", "NAME", paths::check_name_in_directory);
    /// Whether a torn end of the last one is left out. Otherwise it stops the start.
    "aof-load-truncated" Change::AtOnce, aof_load_truncated: Switch = Switch::new(true);
    /// Refuse writes after a checkpoint that failed, if there is a time for them, until one succeeds.
    "stop-writes-on-bgsave-error" Change::AtOnce, stop_writes_on_bgsave_error: Switch =
        Switch::new(true);
    /// The directory or object store for checkpoints and the log, to restore any moment; empty: none.
    "archive-url" Change::AtStart, archive_url: Text = Text::utf8("", "URL");
    /// A file of 32 bytes, the key that the archive is encrypted with; empty: it is not.
    "archive-key-file" Change::AtStart, archive_key_file: Text = Text::utf8("", "FILE");
    /// Milliseconds between two uploads of new writes.
    "archive-interval" Change::Applied(Subsystem::Archive), archive_interval: Number =
        Number::new(1000, 1, INT);
    /// Seconds between two checkpoints in the archive.
    "archive-checkpoint-interval" Change::Applied(Subsystem::Archive), archive_checkpoint_interval: Number =
        Number::new(6 * 3600, 1, INT);
    /// Seconds for which a moment stays restorable.
    "archive-retention" Change::Applied(Subsystem::Archive), archive_retention: Number =
        Number::new(48 * 3600, 1, INT);
    /// The most log that is kept for an archive that fails; beyond it the archive gets a gap.
    "archive-backlog-size" Change::Applied(Subsystem::Archive), archive_backlog_size: Memory =
        Memory::new(1 << 30, 1 << 20, u64::MAX);
    /// What is done at SIGTERM: by default, a checkpoint if there is a time for them.
    "shutdown-on-sigterm" Change::AtOnce, shutdown_on_sigterm: List<ShutdownFlags> =
        List::new(ShutdownFlags::default());
    /// What is done at SIGINT.
    "shutdown-on-sigint" Change::AtOnce, shutdown_on_sigint: List<ShutdownFlags> =
        List::new(ShutdownFlags::default());
    /// Seconds connections get to end when the server stops.
    "shutdown-timeout" Change::AtOnce, shutdown_timeout: Number = Number::new(10, 0, INT);

    /// The server to follow: ferrokit, Redis or Valkey; empty: none. REPLICAOF changes it.
    "replicaof" / "slaveof" Change::AtStart, replicaof: List<ReplicaOf> = List::new(ReplicaOf(None));
    /// The password with which a replica logs in; empty: none.
    "masterauth" / "primaryauth" Change::AtOnce, masterauth: Text = Text::new("", "PASSWORD");
    /// Its user, with the commands psync, replconf and ping; empty: the default user.
    "masteruser" / "primaryuser" Change::AtOnce, masteruser: Text = Text::new("", "NAME");
    /// A replica connects by TLS, and takes a primary that tls-ca-cert-file vouches for.
    "tls-replication" Change::Applied(Subsystem::Tls), tls_replication: Switch = Switch::new(false);
    /// The certificate that a replica shows; empty: tls-cert-file.
    "tls-client-cert-file" Change::Applied(Subsystem::Tls), tls_client_cert_file: Text = Text::utf8("", "FILE");
    /// Its key; empty: tls-key-file.
    "tls-client-key-file" Change::Applied(Subsystem::Tls), tls_client_key_file: Text = Text::utf8("", "FILE");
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
    /// Writes are refused with fewer replicas than these.
    "min-replicas-to-write" / "min-slaves-to-write" Change::AtOnce, min_replicas_to_write: Number =
        Number::new(0, 0, INT);
    /// Only replicas count that were heard within so many seconds; 0 turns the rule off.
    "min-replicas-max-lag" / "min-slaves-max-lag" Change::AtOnce, min_replicas_max_lag: Number =
        Number::new(10, 0, INT);

    /// The region of this server, among several that all take writes; empty: that of its store, if any; no: make the store a plain one.
    "region" Change::AtStart, region: Text = Text::checked("", "NAME", regions::check_name);
    /// The databases whose keys the region shares; empty: all.
    "region-databases" Change::AtStart, region_databases: List<SharedDatabases> = List::new(Default::default());
    /// The prefixes of the keys that the region shares; empty: all keys.
    "region-prefixes" Change::AtStart, region_prefixes: List<SharedPrefixes> = List::new(Default::default());
    /// The user of new links to other regions, with the command REGION LINK; empty: the default user.
    "region-user" Change::AtOnce, region_user: Text = Text::new("", "NAME");
    /// The password with which these links log in; empty: none.
    "region-password" Change::AtOnce, region_password: Text = Text::new("", "PASSWORD");
    /// New links to other regions use TLS, and take a server that tls-ca-cert-file vouches for.
    "region-tls" Change::Applied(Subsystem::Tls), region_tls: Switch = Switch::new(false);
    /// Compress what is sent to other regions.
    "region-compression" Change::Applied(Subsystem::Region), region_compression: Switch = Switch::new(true);
    /// Where other regions reach this server; empty: at its own address and port.
    "region-announce" Change::Applied(Subsystem::Cluster), region_announce: Text =
        Text::checked("", "HOST:PORT", regions::check_address);
    /// The commits that are kept for a region that is behind. Beyond that, the regions merge their states.
    "region-log-size" Change::Applied(Subsystem::Region), region_log_size: Memory = Memory::new(256 << 20, 0, 1 << 50);
    /// Milliseconds for which a change keeps its metadata, at least.
    "region-settle-time" Change::Applied(Subsystem::Region), region_settle_time: Number = Number::new(30_000, 1, INT);
    /// Milliseconds by which the time of writes follows a region whose clock is ahead, at most.
    "region-max-clock-skew" Change::Applied(Subsystem::Region), region_max_clock_skew: Number = Number::new(5000, 0, INT);

    /// Share the slots of a Redis Cluster with other servers.
    "cluster-enabled" Change::AtStart, cluster_enabled: Switch = Switch::new(false);
    /// With .d behind it, the name of the directory in dir that has the state of the cluster.
    "cluster-config-file" Change::AtStart, cluster_config_file: Text = Text::utf8("nodes.conf", "NAME");
    /// The port for the other servers, on the addresses of bind; 0: port + 10000.
    "cluster-port" Change::AtStart, cluster_port: Number = Number::new(0, 0, 65535);
    /// Servers to join while this one is alone, each with @ and its cluster-port if it has one.
    "cluster-seeds" Change::AtStart, cluster_seeds: List<Seeds> = List::new(Seeds::default());
    /// What servers present to each other: the first, and any is accepted; empty: masterauth, or else requirepass.
    "cluster-secret" Change::AtStart, cluster_secret: List<Secrets> = List::new(Secrets::default());
    /// Servers talk to each other by TLS, and need certificates that tls-ca-cert-file vouches for.
    "tls-cluster" Change::AtStart, tls_cluster: Switch = Switch::new(false);
    /// The failure domain; empty: the host.
    "cluster-zone" / "availability-zone" Change::AtStart, cluster_zone: Text = Text::checked("", "NAME", cluster::check_name);
    /// Milliseconds of silence after which this server has failed; at least 500 count.
    "cluster-node-timeout" Change::Applied(Subsystem::Cluster), cluster_node_timeout: Number = Number::new(15_000, 0, INT);
    /// Pass requests for other shards on, so that clients need no cluster support.
    "cluster-forwarding" Change::AtOnce, cluster_forwarding: Switch = Switch::new(false);
    /// What CLUSTER SLOT-STATS shows beside the number of keys.
    "cluster-slot-stats-enabled" Change::AtOnce, cluster_slot_stats_enabled: SlotMetricsValue = SlotMetricsValue::default();
    /// A cluster has only database 0.
    "cluster-databases" Change::AtStart, cluster_databases: Constant = Constant("1");
    /// Serve no slot while any has no primary.
    "cluster-require-full-coverage" Change::AtOnce, cluster_require_full_coverage: Switch = Switch::new(true);
    /// Answer reads while the cluster is down. They may be outdated.
    "cluster-allow-reads-when-down" Change::AtOnce, cluster_allow_reads_when_down: Switch = Switch::new(false);
    /// Serve shard channels while the cluster is down.
    "cluster-allow-pubsubshard-when-down" Change::AtOnce, cluster_allow_pubsubshard_when_down: Switch = Switch::new(true);
    /// This replica takes over only by CLUSTER FAILOVER.
    "cluster-replica-no-failover" / "cluster-slave-no-failover" Change::Applied(Subsystem::Cluster), cluster_replica_no_failover: Switch = Switch::new(false);
    /// The address or name under which all reach this server; empty: that on the route to the others.
    "cluster-announce-ip" Change::AtStart, cluster_announce_ip: Text = Text::checked("", "HOST", cluster::check_name);
    /// The port that clients and replicas are told; 0: port.
    "cluster-announce-port" Change::Applied(Subsystem::Cluster), cluster_announce_port: Number = Number::new(0, 0, 65535);
    /// The same for TLS; 0: tls-port.
    "cluster-announce-tls-port" Change::Applied(Subsystem::Cluster), cluster_announce_tls_port: Number = Number::new(0, 0, 65535);
    /// The port that the other servers are told; 0: cluster-port.
    "cluster-announce-bus-port" Change::AtStart, cluster_announce_bus_port: Number = Number::new(0, 0, 65535);
    /// The host name that clients are told.
    "cluster-announce-hostname" Change::Applied(Subsystem::Cluster), cluster_announce_hostname: Text = Text::checked("", "NAME", cluster::check_name);
    /// A name for people, which CLUSTER SHARDS shows.
    "cluster-announce-human-nodename" Change::Applied(Subsystem::Cluster), cluster_announce_human_nodename: Text = Text::checked("", "NAME", cluster::check_name);
    /// What redirections name: the address, the host name, or only the port.
    "cluster-preferred-endpoint-type" Change::AtOnce, cluster_preferred_endpoint_type: Choice<EndpointType> = Choice::new(0);
    /// The most that data may take, in memory and on disk; 0: no limit.
    "maxmemory" Change::Applied(Subsystem::DataLimit), maxmemory: Memory = Memory::new(0, 0, u64::MAX);
    /// What is evicted at maxmemory.
    "maxmemory-policy" Change::Applied(Subsystem::DataLimit), maxmemory_policy: Choice<EvictionPolicy> = Choice::new(7);
    /// The most that all clients together may have the server hold, or a percentage of maxmemory; 0: no limit.
    "maxmemory-clients" Change::Applied(Subsystem::ClientLimit), maxmemory_clients: MemoryOrPercent =
        MemoryOrPercent::default();
    /// Keys looked at to find one to evict.
    "maxmemory-samples" Change::AtOnce, maxmemory_samples: Number = Number::new(5, 1, INT);
    /// How long a command may evict: 0 hardly, 100 until the data is within maxmemory.
    "maxmemory-eviction-tenacity" Change::AtOnce, maxmemory_eviction_tenacity: Number =
        Number::new(10, 0, 100);
    /// How slowly the access counters of the LFU policies grow.
    "lfu-log-factor" Change::Applied(Subsystem::DataLimit), lfu_log_factor: Number = Number::new(10, 0, INT);
    /// Minutes after which the access counters of the LFU policies fall by one.
    "lfu-decay-time" Change::Applied(Subsystem::DataLimit), lfu_decay_time: Number = Number::new(1, 0, INT);
    /// The largest sparse HyperLogLog.
    "hll-sparse-max-bytes" Change::Applied(Subsystem::EncodingLimits), hll_sparse_max_bytes: Memory =
        Memory::new(3000, 0, EVER as u64);
    /// The most fields of a hash that keeps their order.
    "hash-max-listpack-entries" / "hash-max-ziplist-entries" Change::Applied(Subsystem::EncodingLimits), hash_max_listpack_entries: Number =
        Number::new(EncodingLimit::HashEntries.default_value(), 0, EVER);
    /// The longest field or value of such a hash.
    "hash-max-listpack-value" / "hash-max-ziplist-value" Change::Applied(Subsystem::EncodingLimits), hash_max_listpack_value: Memory =
        Memory::new(EncodingLimit::HashValue.default_value() as u64, 0, EVER as u64);
    /// The largest list that is called a listpack: in elements, or -1 to -5 for 4 KiB to 64 KiB.
    "list-max-listpack-size" / "list-max-ziplist-size" Change::Applied(Subsystem::EncodingLimits), list_max_listpack_size: Number =
        Number::new(EncodingLimit::ListSize.default_value(), -INT - 1, INT);
    /// The most members of a set of integers that is kept sorted.
    "set-max-intset-entries" Change::Applied(Subsystem::EncodingLimits), set_max_intset_entries: Number =
        Number::new(EncodingLimit::IntsetEntries.default_value(), 0, EVER);
    /// The most members of another set that keeps their order.
    "set-max-listpack-entries" Change::Applied(Subsystem::EncodingLimits), set_max_listpack_entries: Number =
        Number::new(EncodingLimit::SetEntries.default_value(), 0, EVER);
    /// The longest member of such a set.
    "set-max-listpack-value" Change::Applied(Subsystem::EncodingLimits), set_max_listpack_value: Number =
        Number::new(EncodingLimit::SetValue.default_value(), 0, EVER);
    /// The most members of a sorted set without an index by member.
    "zset-max-listpack-entries" / "zset-max-ziplist-entries" Change::Applied(Subsystem::EncodingLimits), zset_max_listpack_entries: Number =
        Number::new(EncodingLimit::SortedSetEntries.default_value(), 0, EVER);
    /// The longest member of such a sorted set.
    "zset-max-listpack-value" / "zset-max-ziplist-value" Change::Applied(Subsystem::EncodingLimits), zset_max_listpack_value: Memory =
        Memory::new(EncodingLimit::SortedSetValue.default_value() as u64, 0, EVER as u64);
    /// The most bytes that approximate trimming removes from a stream as one unit; 0: no limit.
    "stream-node-max-bytes" Change::Applied(Subsystem::EncodingLimits), stream_node_max_bytes: Memory =
        Memory::new(EncodingLimit::StreamNodeBytes.default_value() as u64, 0, EVER as u64);
    /// The most entries of such a unit; 0: no limit.
    "stream-node-max-entries" Change::Applied(Subsystem::EncodingLimits), stream_node_max_entries: Number =
        Number::new(EncodingLimit::StreamNodeEntries.default_value(), 0, EVER);
    /// Seconds for which a stream remembers a message of `XADD ... IDMP`, unless XCFGSET says otherwise.
    "stream-idmp-duration" Change::Applied(Subsystem::EncodingLimits), stream_idmp_duration: Number =
        Number::new(Retention::DEFAULT.duration_secs as i64, 1, Retention::MAX.duration_secs as i64);
    /// The most messages that it remembers of each producer.
    "stream-idmp-maxsize" Change::Applied(Subsystem::EncodingLimits), stream_idmp_maxsize: Number =
        Number::new(Retention::DEFAULT.messages_max as i64, 1, Retention::MAX.messages_max as i64);

    /// The events of keys that are published.
    "notify-keyspace-events" Change::Applied(Subsystem::KeyEvents), notify_keyspace_events: List<KeyEvents> =
        List::new(KeyEvents(0));
    /// Keys remembered for clients that track them; 0: no limit.
    "tracking-table-max-keys" Change::Applied(Subsystem::TrackingLimit), tracking_table_max_keys: Number =
        Number::new(1_000_000, 0, EVER);
    /// Microseconds from which on a command is kept in the slow log; 0: all, -1: none.
    "slowlog-log-slower-than" / "commandlog-execution-slower-than" Change::AtOnce, slowlog_log_slower_than: Number =
        Number::new(10_000, -1, EVER);
    /// Milliseconds that a script may run before other clients get BUSY; 0: no limit.
    "busy-reply-threshold" / "lua-time-limit" Change::AtOnce, busy_reply_threshold: Number =
        Number::new(5000, 0, EVER);
    /// The fuel of one call of a WebAssembly function: about one unit for each instruction.
    "wasm-max-fuel" Change::AtOnce, wasm_max_fuel: Number = Number::new(10_000_000_000, 1, EVER);
    /// The memory of one call of a WebAssembly function.
    "wasm-max-memory" Change::AtOnce, wasm_max_memory: Memory = Memory::new(64 << 20, 64 << 10, 1 << 30);
    /// Commands the slow log keeps.
    "slowlog-max-len" / "commandlog-slow-execution-max-len" Change::AtOnce, slowlog_max_len: Number = Number::new(128, 0, EVER);
    /// Bytes of a request above which its command is logged; -1: never.
    "commandlog-request-larger-than" Change::AtOnce, commandlog_request_larger_than: Number =
        Number::new(1 << 20, -1, EVER);
    /// Commands that the log of large requests keeps.
    "commandlog-large-request-max-len" Change::AtOnce, commandlog_large_request_max_len: Number =
        Number::new(128, 0, EVER);
    /// Bytes of a reply above which its command is logged; -1: never.
    "commandlog-reply-larger-than" Change::AtOnce, commandlog_reply_larger_than: Number =
        Number::new(1 << 20, -1, EVER);
    /// Commands that the log of large replies keeps.
    "commandlog-large-reply-max-len" Change::AtOnce, commandlog_large_reply_max_len: Number =
        Number::new(128, 0, EVER);
    /// Milliseconds from which on an event is kept by the latency monitor; 0: none.
    "latency-monitor-threshold" Change::AtOnce, latency_monitor_threshold: Number =
        Number::new(0, 0, EVER);
    /// Keep a histogram of the latencies of each command.
    "latency-tracking" Change::AtOnce, latency_tracking: Switch = Switch::new(true);
    /// The percentiles INFO shows of them.
    "latency-tracking-info-percentiles" Change::AtOnce, latency_percentiles: List<Percentiles> =
        List::new(Percentiles(vec![50.0, 99.0, 99.9]));

    /// Where the web studio is served, as address:port; empty: nowhere.
    "studio-addr" Change::AtStart, studio_addr: Text = Text::checked("", "ADDR:PORT", super::studio::check_address);
    /// The host names under which browsers reach the studio, beside localhost and addresses.
    "studio-hosts" Change::AtStart, studio_hosts: List<super::studio::HostNames> = List::new(Default::default());
    /// The studio is served over TLS, with the same certificates and options as the tls-port.
    "studio-tls" Change::AtStart, studio_tls: Switch = Switch::new(false);

    /// Where /metrics, /health and /ready are served over HTTP, as address:port; empty: nowhere.
    "metrics-addr" Change::AtStart, metrics_addr: Text =
        Text::checked("", "ADDR:PORT", paths::check_socket_address);
    /// The OpenTelemetry collector that gets traces over HTTP, in a build with that feature; empty: as OTEL_* says.
    "otel-endpoint" Change::AtStart, otel_endpoint: Text = Text::checked("", "URL", super::traces::check_endpoint);
    /// The share of commands that are traced, from 0 to 1; empty: as OTEL_TRACES_SAMPLER says, or 0.001.
    "otel-sample-ratio" Change::AtStart, otel_sample_ratio: Text = Text::checked("", "RATIO", super::traces::check_ratio);
    /// Whether systemd is told of readiness: where it asks for it, always, or never.
    "supervised" Change::AtStart, supervised: Choice<Supervised> = Choice::new(0);
    /// The file that holds the number of the process while it serves; empty: none.
    "pidfile" Change::AtStart, pidfile: Text = Text::utf8("", "FILE");

    /// The error rate of a Bloom filter whose first command names none.
    "bf-error-rate" Change::Applied(Subsystem::Modules), bf_error_rate: Text =
        Text::checked("0.01", "RATE", super::filters::check_error_rate);
    /// The capacity of such a filter.
    "bf-initial-size" Change::Applied(Subsystem::Modules), bf_initial_size: Number = Number::new(100, 1, 1 << 20);
    /// Its expansion; 0: it does not grow.
    "bf-expansion-factor" Change::Applied(Subsystem::Modules), bf_expansion_factor: Number = Number::new(2, 0, 32_768);
    /// The capacity of a cuckoo filter whose first command names none.
    "cf-initial-size" Change::Applied(Subsystem::Modules), cf_initial_size: Number = Number::new(1024, 2, 1 << 20);
    /// The slots in a bucket of such a filter.
    "cf-bucket-size" Change::Applied(Subsystem::Modules), cf_bucket_size: Number = Number::new(2, 1, 255);
    /// The fingerprints that an addition to it may move.
    "cf-max-iterations" Change::Applied(Subsystem::Modules), cf_max_iterations: Number = Number::new(20, 1, 65_535);
    /// Its expansion; 0: it does not grow.
    "cf-expansion-factor" Change::Applied(Subsystem::Modules), cf_expansion_factor: Number = Number::new(1, 0, 32_768);
    /// The most sub-filters of a cuckoo filter.
    "cf-max-expansions" Change::Applied(Subsystem::Modules), cf_max_expansions: Number = Number::new(32, 1, 65_535);

    /// The `RETENTION` of a time series whose first command names none.
    "ts-retention-policy" Change::Applied(Subsystem::Modules), ts_retention_policy: Number = Number::new(0, 0, EVER);
    /// The `DUPLICATE_POLICY` of such a series.
    "ts-duplicate-policy" Change::Applied(Subsystem::Modules), ts_duplicate_policy: Choice<DuplicatePolicy> = Choice::new(0);
    /// Its `CHUNK_SIZE`.
    "ts-chunk-size-bytes" Change::Applied(Subsystem::Modules), ts_chunk_size_bytes: Text =
        Text::checked("4096", "N", super::timeseries::check_chunk_size);
    /// The milliseconds of its `IGNORE`.
    "ts-ignore-max-time-diff" Change::Applied(Subsystem::Modules), ts_ignore_max_time_diff: Number = Number::new(0, 0, EVER);
    /// The difference of values of its `IGNORE`.
    "ts-ignore-max-val-diff" Change::Applied(Subsystem::Modules), ts_ignore_max_val_diff: Text =
        Text::checked("0", "NUMBER", super::timeseries::check_value_difference);
    /// The rules of a time series that is made by its first sample, such as `max:1M:1h;avg:1d:0m`.
    "ts-compaction-policy" Change::Applied(Subsystem::Modules), ts_compaction_policy: Text =
        Text::checked("", "RULES", super::timeseries::check_compaction_policy);
    /// The `ENCODING` of the destinations of those rules.
    "ts-encoding" Change::Applied(Subsystem::Modules), ts_encoding: Choice<SampleEncoding> = Choice::new(0);

    /// Milliseconds after which a search ends, unless it has a TIMEOUT of its own; 0: never.
    "search-timeout" Change::Applied(Subsystem::Modules), search_timeout: Number = Number::new(500, 0, INT);
    /// What such a search answers: an error, or what it has found so far.
    "search-on-timeout" Change::Applied(Subsystem::Modules), search_on_timeout: Text =
        Text::checked("fail", "fail|return", super::search::check_on_timeout);
    /// The dialect of a query that names none.
    "search-default-dialect" Change::Applied(Subsystem::Modules), search_default_dialect: Number = Number::new(1, 1, 4);
    /// The scorer of a query that names none. Before Redis 8 it was `TFIDF`.
    "search-default-scorer" Change::Applied(Subsystem::Modules), search_default_scorer: Text =
        Text::checked("BM25STD", "SCORER", super::search::check_scorer);
    /// The most results of FT.SEARCH, with those that LIMIT skips.
    "search-max-search-results" Change::Applied(Subsystem::Modules), search_max_search_results: Number = Number::new(1_000_000, 0, INT);
    /// The most rows that FT.AGGREGATE holds.
    "search-max-aggregate-results" Change::Applied(Subsystem::Modules), search_max_aggregate_results: Number = Number::new(10_000_000, 0, INT);
    /// The most terms for which a prefix, a wildcard or a fuzzy term stands.
    "search-max-prefix-expansions" Change::Applied(Subsystem::Modules), search_max_prefix_expansions: Number = Number::new(200, 1, INT);
    /// The fewest characters of a prefix in a query.
    "search-min-prefix" Change::Applied(Subsystem::Modules), search_min_prefix: Number = Number::new(2, 1, INT);
    /// Milliseconds after which an unused cursor of FT.AGGREGATE is removed.
    "search-cursor-max-idle" Change::Applied(Subsystem::Modules), search_cursor_max_idle: Number = Number::new(300_000, 1, EVER);
    /// The version of Redis in whose layout FT.PROFILE answers. Clients from before Redis 8 need 7.
    "search-profile-layout" Change::Applied(Subsystem::Modules), search_profile_layout: Number = Number::new(7, 7, 8);
    /// The memory of all search indexes. What does not fit lies in mapped files.
    "search-max-memory" Change::Applied(Subsystem::Modules), search_max_memory: Memory = Memory::new(1 << 30, 1 << 20, u64::MAX);
    /// The embedders that vector fields may name, each as `NAME=openai:URL?model=MODEL` or `NAME=local:DIRECTORY`.
    "search-embedders" Change::AtStartOfModules, search_embedders: List<super::search::Embedders> = List::new(Default::default());
    /// The memory that caches the graphs of vector sets.
    "vset-max-memory" Change::Applied(Subsystem::Modules), vset_max_memory: Memory = Memory::new(1 << 30, 1 << 20, u64::MAX);
    /// Milliseconds after which a graph query fails, unless it has a TIMEOUT of its own; 0: never.
    "graph-timeout-default" Change::Applied(Subsystem::Modules), graph_timeout_default: Number = Number::new(300_000, 0, INT);
    /// The longest time of a graph query, whatever its TIMEOUT; 0: no limit.
    "graph-timeout-max" Change::Applied(Subsystem::Modules), graph_timeout_max: Number = Number::new(0, 0, INT);
    /// The memory of one graph query; 0: no limit.
    "graph-query-mem-capacity" Change::Applied(Subsystem::Modules), graph_query_mem_capacity: Memory = Memory::new(1 << 30, 0, u64::MAX);
    /// The rows after which the result of a graph query is cut off; -1: no limit.
    "graph-resultset-size" Change::Applied(Subsystem::Modules), graph_resultset_size: Number = Number::new(-1, -1, INT);
    /// The plans of graph queries that are kept.
    "graph-cache-size" Change::Applied(Subsystem::Modules), graph_cache_size: Number = Number::new(1024, 0, INT);

    /// The webhooks and Kafka topics that pipelines may use, each as `NAME=webhook:URL` or `NAME=kafka:HOST:PORT/TOPIC`.
    "pipeline-sinks" Change::AtStart, pipeline_sinks: List<super::sinks::Sinks> = List::new(Default::default());
    /// Milliseconds that the function of a pipeline may take for one entry.
    "pipeline-lua-time-limit" Change::AtOnce, pipeline_lua_time_limit: Number = Number::new(5000, 1, INT);
    /// The memory of the function of each pipeline.
    "pipeline-lua-max-memory" Change::AtOnce, pipeline_lua_max_memory: Memory = Memory::new(64 << 20, 1 << 20, 1 << 30);

    /// Seconds after its last client has left for which a tenant keeps its caches, scripts and statistics.
    "tenant-idle-time" Change::AtOnce, tenant_idle_time: Number = Number::new(300, 0, INT);
    /// The memory of each Lua script or function that a named tenant runs, with its garbage.
    "tenant-lua-max-memory" Change::AtOnce, tenant_lua_max_memory: Memory = Memory::new(128 << 20, 1 << 20, 1 << 30);

    /// The servers that routes may lead to, each as `NAME=redis://USER:PASSWORD@HOST:PORT`; `rediss` is TLS.
    "federation-upstreams" Change::Applied(Subsystem::Prefixes), federation_upstreams: List<UpstreamUrls> =
        List::new(Default::default());
    /// The keys that lie on those servers, each as `TENANT/PREFIX*=NAME`; the name `local` is this server.
    "federation-routes" Change::Applied(Subsystem::Prefixes), federation_routes: List<ByPrefix<RouteTarget>> =
        List::new(Default::default());
    /// Milliseconds in which an upstream must accept a login, or answer.
    "federation-timeout" Change::AtOnce, federation_timeout: Number = Number::new(5000, 1, INT);
    /// Idle connections that each worker keeps to each upstream.
    "federation-pool-size" Change::AtOnce, federation_pool_size: Number = Number::new(256, 0, 65535);
    /// Rules for keys, each as `TENANT/PREFIX*=max-ttl:TIME,max-size:BYTES,redact` or with fewer of them.
    "key-policies" Change::Applied(Subsystem::Prefixes), key_policies: List<ByPrefix<Policy>> =
        List::new(Default::default());

    /// What is logged.
    "loglevel" Change::Applied(Subsystem::LogLevel), loglevel: Choice<LogLevel> = Choice::new(2);
    /// The file of the log, opened again at SIGHUP; empty: standard error.
    "logfile" Change::AtStart, logfile: Text = Text::utf8("", "FILE");
    /// Whether the log is for people or for programs.
    "log-format" Change::AtStart, log_format: Choice<LogFormat> = Choice::new(0);
    /// Whether DEBUG may be used: never, always, or from this machine.
    "enable-debug-command" Change::AtStart, enable_debug_command: Choice<Access> = Choice::new(0);
    /// Whether CONFIG SET may change parameters that name files: never, always, or from this machine.
    "enable-protected-configs" Change::AtStart, enable_protected_configs: Choice<Access> =
        Choice::new(0);

    /// Go on in the background, and let the command return.
    "daemonize" Change::AtStart, daemonize: Switch = Switch::new(false);
    /// The log goes to a file or to standard error.
    "syslog-enabled" Change::AtStart, syslog_enabled: Constant = Constant("no");
}
