//! The parameters of the core, one row each. Flags, environment, files, CONFIG and the manual
//! are derived from such tables.

use ferrokit_redis::streams::Retention;
use ferrokit_redis::{EncodingLimit, EvictionPolicy};

use super::change::Subsystem;
use super::choices::{Access, ChannelDefault, ClientAuth, Io, LogFormat, LogLevel, Supervised};
use super::list::{Bind, KeyEvents, List, Percentiles, SavePoints};
use super::output_limits::OutputLimits;
use super::paths;
use super::shutdown_flags::ShutdownFlags;
use super::table::{EVER, INT};
use super::value::{Choice, Constant, Memory, MemoryOrPercent, Mode, Number, Switch, Text};
use crate::configuration::config::AppendFsync;

/// The largest limit of an argument or a request: offsets within a request have 32 bits.
const REQUEST_BYTES_MAX: u64 = (4 << 30) - 1;

super::table::parameter_table! {
    Values, |settings| settings.values;

    /// The TCP port; 0 takes a free one, or none if there is a tls-port or a unixsocket.
    "port" Change::Applied(Subsystem::Port), port: Number = Number::new(6379, 0, 65535);
    /// Addresses to listen on; * and ::* are all, a minus in front allows that there is no such one.
    "bind" Change::Applied(Subsystem::Bind), bind: List<Bind> = List::new(Bind::local());
    /// A further port, which admits 16 connections beyond maxclients, by TLS if there is a tls-port; 0: none.
    "admin-port" Change::AtStart, admin_port: Number = Number::new(0, 0, 65535);
    /// The path of a Unix socket to listen on; empty: none.
    "unixsocket" Change::AtStart, unixsocket: Text = Text::utf8("", "FILE");
    /// Its permissions, in octal; 0: as the umask says.
    "unixsocketperm" Change::AtStart, unixsocketperm: Mode = Mode::default();
    /// Refuse connections from other machines while no password is set.
    "protected-mode" Change::AtOnce, protected_mode: Switch = Switch::new(true);
    /// The password of the default user; empty: none is asked for.
    "requirepass" [Secret] Change::Finally(Subsystem::Password), requirepass: Text = Text::new("", "PASSWORD");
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
    "tcp-keepalive" [SeenByTenants] Change::AtOnce, tcp_keepalive: Number = Number::new(300, 0, INT);
    /// Seconds after which a silent client is disconnected; 0: never.
    "timeout" [SeenByTenants] Change::AtOnce, timeout: Number = Number::new(0, 0, INT);
    /// Connections at a time; one more is told so and closed.
    "maxclients" [SeenByTenants] Change::Applied(Subsystem::MaxClients), maxclients: Number =
        Number::new(10_000, 1, u32::MAX as i64);
    /// The longest argument.
    "proto-max-bulk-len" [SeenByTenants] Change::Applied(Subsystem::StringLimit), proto_max_bulk_len: Memory =
        Memory::new(512 << 20, 1 << 20, REQUEST_BYTES_MAX);
    /// The longest request, and the most input behind a command that waits.
    "client-query-buffer-limit" [SeenByTenants] Change::AtOnce, client_query_buffer_limit: Memory =
        Memory::new(1 << 30, 1 << 20, REQUEST_BYTES_MAX);

    /// How much output may wait: class, hard limit, soft limit, seconds above the soft one; 0: none.
    "client-output-buffer-limit" [SeenByTenants] Change::AtOnce, client_output_buffer_limit: OutputLimits =
        OutputLimits::default();

    /// The engine, as a URL; --engines lists them.
    "engine" Change::AtStart, engine: Text = Text::utf8("hybridlog:./ferrokit-data", "URL");
    /// The memory that the default sizes of the engine and of indexes follow; 0: that of the control group or the machine.
    "memory-budget" Change::AtStart, memory_budget: Memory = Memory::new(0, 0, EVER as u64);
    /// How files are reached.
    "io" Change::AtStart, io: Choice<Io> = Choice::new(0);
    /// Worker threads; 0: one per core.
    "io-threads" / "workers" Change::AtStart, io_threads: Number = Number::new(0, 0, 1024);
    /// Databases.
    "databases" [SeenByTenants] Change::AtStart, databases: Number = Number::new(16, 1, 16);
    /// Replies wait for the log: yes: as appendfsync says; no: writes since the last save may be lost.
    "appendonly" [SeenByTenants] Change::Applied(Subsystem::Durability), appendonly: Switch = Switch::new(true);
    /// When a logged write is on the device: before its reply, within a second, or when the system likes.
    "appendfsync" [SeenByTenants] Change::Applied(Subsystem::Durability), appendfsync: Choice<AppendFsync> =
        Choice::new(0);
    /// When a checkpoint is taken: after so many seconds, if so many keys changed; several pairs.
    "save" [SeenByTenants] Change::Applied(Subsystem::Durability), save: List<SavePoints> = List::new(SavePoints::default());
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
    /// A replica connects by TLS, and takes a primary that tls-ca-cert-file vouches for.
    "tls-replication" Change::Applied(Subsystem::Tls), tls_replication: Switch = Switch::new(false);
    /// The certificate that a replica shows; empty: tls-cert-file.
    "tls-client-cert-file" Change::Applied(Subsystem::Tls), tls_client_cert_file: Text = Text::utf8("", "FILE");
    /// Its key; empty: tls-key-file.
    "tls-client-key-file" Change::Applied(Subsystem::Tls), tls_client_key_file: Text = Text::utf8("", "FILE");
    /// Writes are refused with fewer replicas than these.
    "min-replicas-to-write" / "min-slaves-to-write" Change::AtOnce, min_replicas_to_write: Number =
        Number::new(0, 0, INT);
    /// Only replicas count that were heard within so many seconds; 0 turns the rule off.
    "min-replicas-max-lag" / "min-slaves-max-lag" Change::AtOnce, min_replicas_max_lag: Number =
        Number::new(10, 0, INT);
    /// New links to other regions use TLS, and take a server that tls-ca-cert-file vouches for.
    "region-tls" Change::Applied(Subsystem::Tls), region_tls: Switch = Switch::new(false);

    /// Share the slots of a Redis Cluster with other servers.
    "cluster-enabled" [SeenByTenants] Change::AtStart, cluster_enabled: Switch = Switch::new(false);
    /// Servers talk to each other by TLS, and need certificates that tls-ca-cert-file vouches for.
    "tls-cluster" Change::AtStart, tls_cluster: Switch = Switch::new(false);
    /// The most that data may take, in memory and on disk; 0: no limit.
    "maxmemory" [SeenByTenants] Change::Applied(Subsystem::DataLimit), maxmemory: Memory = Memory::new(0, 0, u64::MAX);
    /// What is evicted at maxmemory.
    "maxmemory-policy" [SetByTenants] Change::Applied(Subsystem::DataLimit), maxmemory_policy: Choice<EvictionPolicy> = Choice::new(7);
    /// The most that all clients together may have the server hold, or a percentage of maxmemory; 0: no limit.
    "maxmemory-clients" Change::Applied(Subsystem::ClientLimit), maxmemory_clients: MemoryOrPercent =
        MemoryOrPercent::default();
    /// The memory for requests, replies, transactions, scripts and queries of all clients. Beyond it, a command waits or fails; 0: no limit. The default is a quarter of memory-budget.
    "request-max-memory" Change::Applied(Subsystem::ClientLimit), request_max_memory: Memory =
        Memory::new(0, 0, EVER as u64).or_part_of_budget(4);
    /// Keys looked at to find one to evict.
    "maxmemory-samples" [SetByTenants] Change::AtOnce, maxmemory_samples: Number = Number::new(5, 1, INT);
    /// How long a command may evict: 0 hardly, 100 until the data is within maxmemory.
    "maxmemory-eviction-tenacity" Change::AtOnce, maxmemory_eviction_tenacity: Number =
        Number::new(10, 0, 100);
    /// How slowly the access counters of the LFU policies grow.
    "lfu-log-factor" [SetByTenants] Change::Applied(Subsystem::DataLimit), lfu_log_factor: Number = Number::new(10, 0, INT);
    /// Minutes after which the access counters of the LFU policies fall by one.
    "lfu-decay-time" [SetByTenants] Change::Applied(Subsystem::DataLimit), lfu_decay_time: Number = Number::new(1, 0, INT);
    /// The largest sparse HyperLogLog.
    "hll-sparse-max-bytes" [SetByTenants] Change::Applied(Subsystem::EncodingLimits), hll_sparse_max_bytes: Memory =
        Memory::new(3000, 0, EVER as u64);
    /// The most fields of a hash that keeps their order.
    "hash-max-listpack-entries" / "hash-max-ziplist-entries" [SetByTenants] Change::Applied(Subsystem::EncodingLimits), hash_max_listpack_entries: Number =
        Number::new(EncodingLimit::HashEntries.default_value(), 0, EVER);
    /// The longest field or value of such a hash.
    "hash-max-listpack-value" / "hash-max-ziplist-value" [SetByTenants] Change::Applied(Subsystem::EncodingLimits), hash_max_listpack_value: Memory =
        Memory::new(EncodingLimit::HashValue.default_value() as u64, 0, EVER as u64);
    /// The largest list that is called a listpack: in elements, or -1 to -5 for 4 KiB to 64 KiB.
    "list-max-listpack-size" / "list-max-ziplist-size" [SetByTenants] Change::Applied(Subsystem::EncodingLimits), list_max_listpack_size: Number =
        Number::new(EncodingLimit::ListSize.default_value(), -INT - 1, INT);
    /// The most members of a set of integers that is kept sorted.
    "set-max-intset-entries" [SetByTenants] Change::Applied(Subsystem::EncodingLimits), set_max_intset_entries: Number =
        Number::new(EncodingLimit::IntsetEntries.default_value(), 0, EVER);
    /// The most members of another set that keeps their order.
    "set-max-listpack-entries" [SetByTenants] Change::Applied(Subsystem::EncodingLimits), set_max_listpack_entries: Number =
        Number::new(EncodingLimit::SetEntries.default_value(), 0, EVER);
    /// The longest member of such a set.
    "set-max-listpack-value" [SetByTenants] Change::Applied(Subsystem::EncodingLimits), set_max_listpack_value: Number =
        Number::new(EncodingLimit::SetValue.default_value(), 0, EVER);
    /// The most members of a sorted set without an index by member.
    "zset-max-listpack-entries" / "zset-max-ziplist-entries" [SetByTenants] Change::Applied(Subsystem::EncodingLimits), zset_max_listpack_entries: Number =
        Number::new(EncodingLimit::SortedSetEntries.default_value(), 0, EVER);
    /// The longest member of such a sorted set.
    "zset-max-listpack-value" / "zset-max-ziplist-value" [SetByTenants] Change::Applied(Subsystem::EncodingLimits), zset_max_listpack_value: Memory =
        Memory::new(EncodingLimit::SortedSetValue.default_value() as u64, 0, EVER as u64);
    /// The most bytes that approximate trimming removes from a stream as one unit; 0: no limit.
    "stream-node-max-bytes" [SetByTenants] Change::Applied(Subsystem::EncodingLimits), stream_node_max_bytes: Memory =
        Memory::new(EncodingLimit::StreamNodeBytes.default_value() as u64, 0, EVER as u64);
    /// The most entries of such a unit; 0: no limit.
    "stream-node-max-entries" [SetByTenants] Change::Applied(Subsystem::EncodingLimits), stream_node_max_entries: Number =
        Number::new(EncodingLimit::StreamNodeEntries.default_value(), 0, EVER);
    /// Seconds for which a stream remembers a message of `XADD ... IDMP`, unless XCFGSET says otherwise.
    "stream-idmp-duration" [SetByTenants] Change::Applied(Subsystem::EncodingLimits), stream_idmp_duration: Number =
        Number::new(Retention::DEFAULT.duration_secs as i64, 1, Retention::MAX.duration_secs as i64);
    /// The most messages that it remembers of each producer.
    "stream-idmp-maxsize" [SetByTenants] Change::Applied(Subsystem::EncodingLimits), stream_idmp_maxsize: Number =
        Number::new(Retention::DEFAULT.messages_max as i64, 1, Retention::MAX.messages_max as i64);

    /// The events of keys that are published.
    "notify-keyspace-events" [SetByTenants] Change::Applied(Subsystem::KeyEvents), notify_keyspace_events: List<KeyEvents> =
        List::new(KeyEvents(0));
    /// Keys remembered for clients that track them; 0: no limit.
    "tracking-table-max-keys" [SeenByTenants] Change::Applied(Subsystem::TrackingLimit), tracking_table_max_keys: Number =
        Number::new(1_000_000, 0, EVER);
    /// Microseconds from which on a command is kept in the slow log; 0: all, -1: none.
    "slowlog-log-slower-than" / "commandlog-execution-slower-than" [SetByTenants] Change::AtOnce, slowlog_log_slower_than: Number =
        Number::new(10_000, -1, EVER);
    /// Milliseconds after which a command that has not begun its commit fails; 0: never. The wait of a blocking command does not count.
    "command-timeout" [SeenByTenants] Change::AtOnce, command_timeout: Number = Number::new(0, 0, EVER);
    /// Milliseconds that a script may run before other clients get BUSY; 0: no limit.
    "busy-reply-threshold" / "lua-time-limit" [SetByTenants] Change::AtOnce, busy_reply_threshold: Number =
        Number::new(5000, 0, EVER);
    /// The fuel of one call of a WebAssembly function: about one unit for each instruction.
    "wasm-max-fuel" Change::AtOnce, wasm_max_fuel: Number = Number::new(10_000_000_000, 1, EVER);
    /// The memory of one call of a WebAssembly function.
    "wasm-max-memory" Change::AtOnce, wasm_max_memory: Memory = Memory::new(64 << 20, 64 << 10, 1 << 30);
    /// Commands the slow log keeps.
    "slowlog-max-len" / "commandlog-slow-execution-max-len" [SetByTenants] Change::AtOnce, slowlog_max_len: Number = Number::new(128, 0, EVER);
    /// Bytes of a request above which its command is logged; -1: never.
    "commandlog-request-larger-than" [SetByTenants] Change::AtOnce, commandlog_request_larger_than: Number =
        Number::new(1 << 20, -1, EVER);
    /// Commands that the log of large requests keeps.
    "commandlog-large-request-max-len" [SetByTenants] Change::AtOnce, commandlog_large_request_max_len: Number =
        Number::new(128, 0, EVER);
    /// Bytes of a reply above which its command is logged; -1: never.
    "commandlog-reply-larger-than" [SetByTenants] Change::AtOnce, commandlog_reply_larger_than: Number =
        Number::new(1 << 20, -1, EVER);
    /// Commands that the log of large replies keeps.
    "commandlog-large-reply-max-len" [SetByTenants] Change::AtOnce, commandlog_large_reply_max_len: Number =
        Number::new(128, 0, EVER);
    /// Milliseconds from which on an event is kept by the latency monitor; 0: none.
    "latency-monitor-threshold" [SetByTenants] Change::AtOnce, latency_monitor_threshold: Number =
        Number::new(0, 0, EVER);
    /// Keep a histogram of the latencies of each command.
    "latency-tracking" [SetByTenants] Change::AtOnce, latency_tracking: Switch = Switch::new(true);
    /// The percentiles INFO shows of them.
    "latency-tracking-info-percentiles" [SetByTenants] Change::AtOnce, latency_percentiles: List<Percentiles> =
        List::new(Percentiles(vec![50.0, 99.0, 99.9]));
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

    /// Seconds after its last client has left for which a tenant keeps its caches, scripts and statistics.
    "tenant-idle-time" Change::AtOnce, tenant_idle_time: Number = Number::new(300, 0, INT);
    /// The memory of each Lua script or function that a named tenant runs, with its garbage.
    "tenant-lua-max-memory" [SeenByTenants] Change::AtOnce, tenant_lua_max_memory: Memory = Memory::new(128 << 20, 1 << 20, 1 << 30);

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
