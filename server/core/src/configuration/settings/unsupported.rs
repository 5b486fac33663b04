//! [`Unsupported`]: parameters of Redis that have no meaning in this server.
//!
//! CONFIG GET shows their default values of Redis. What another value does depends on the [`Weight`].

use ferrokit_protocol::Keyword;

/// What is lost if a parameter is ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Weight {
    /// It only tunes the internals of Redis. Any value is accepted, and named in a warning.
    Tuning,
    /// Clients could tell. A start only warns, but CONFIG SET refuses.
    Behaviour,
    /// It affects security or the place of data. It stops the start, unless it is turned off.
    Safety,
}

/// Parameters that are unsupported for the same reason.
pub struct Unsupported {
    /// The names. Where CONFIG GET shows a value, it follows the name.
    pub names: &'static [&'static str],
    pub weight: Weight,
    pub why: &'static str,
}

impl Unsupported {
    /// The names, without their values.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.names.iter().copied().map(name_of)
    }

    /// Whether the words turn the parameter off.
    pub(crate) fn admits(&self, words: &[&[u8]]) -> bool {
        let [word] = words else { return false };
        matches!(Keyword::of(word).as_slice(), b"" | b"no" | b"off" | b"0" | b"default")
    }
}

const TUNING: Unsupported = Unsupported { names: &[], weight: Weight::Tuning, why: "" };
const UNCHANGEABLE: Unsupported = Unsupported { names: &[], weight: Weight::Behaviour, why: "" };
const REFUSED: Unsupported = Unsupported { names: &[], weight: Weight::Safety, why: "" };

/// The name without the default value.
fn name_of(named: &'static str) -> &'static str {
    named.split_once(' ').map_or(named, |(name, _)| name)
}

/// Finds a parameter by its name, in any case.
pub(crate) fn find(name: &[u8]) -> Option<&'static Unsupported> {
    let is_it = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
    UNSUPPORTED
        .iter()
        .find(|unsupported| unsupported.names().any(is_it))
        .or_else(|| find_absent(name))
}

pub(crate) fn is_of_redis(name: &[u8]) -> bool {
    find(name).is_some() && find_absent(name).is_none()
}

/// The parameters of features that a program lacks, by how their names begin. The longest beginning
/// counts. The program [submits](super::table::submit) these.
pub struct Absent(pub Unsupported);

inventory::collect!(Absent);

pub(crate) fn find_absent(name: &[u8]) -> Option<&'static Unsupported> {
    let name = Keyword::of(name);
    let all = inventory::iter::<Absent>().flat_map(|it| it.0.names().map(|start| (start, &it.0)));
    let matching = all.filter(|(start, _)| name.as_slice().starts_with(start.as_bytes()));
    matching.max_by_key(|(start, _)| start.len()).map(|(_, absent)| absent)
}

/// The names and values that CONFIG GET shows.
pub(crate) fn shown() -> impl Iterator<Item = (&'static str, &'static str)> {
    UNSUPPORTED
        .iter()
        .flat_map(|unsupported| unsupported.names)
        .filter_map(|named| named.split_once(' '))
}

/// The value that CONFIG GET shows.
pub(crate) fn shown_value(name: &[u8]) -> Option<&'static str> {
    shown().find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes())).map(|(_, value)| value)
}

pub static UNSUPPORTED: &[Unsupported] = &[
    Unsupported {
        names: &[
            "rdbcompression yes",
            "rdbchecksum yes",
            "rdb-del-sync-files no",
            "rdb-save-incremental-fsync yes",
            "sanitize-dump-payload no",
            "rdb-key-save-delay",
            "rdb-version-check",
            "key-load-delay",
            "loading-process-events-interval-bytes",
        ],
        why: "a save is a checkpoint of the engine, and payloads are always checked",
        ..TUNING
    },
    Unsupported {
        names: &[
            "no-appendfsync-on-rewrite no",
            "auto-aof-rewrite-percentage 100",
            "auto-aof-rewrite-min-size 67108864",
            "aof-use-rdb-preamble yes",
            "aof-timestamp-enabled no",
            "aof-rewrite-incremental-fsync yes",
            "aof-disable-auto-gc no",
            "aof-load-corrupt-tail-max-size",
        ],
        why: "the engine's log is the append-only file",
        ..TUNING
    },
    Unsupported {
        names: &[
            "repl-disable-tcp-nodelay no",
            "repl-diskless-load disabled",
            "repl-diskless-sync yes",
            "repl-diskless-sync-delay 5",
            "repl-diskless-sync-max-replicas 0",
            "repl-diskless-sync-period",
            "repl-ping-replica-period 10",
            "repl-ping-slave-period 10",
            "repl-rdb-channel",
            "dual-channel-replication-enabled",
            "replica-full-sync-buffer-limit",
            "replica-lazy-flush no",
            "slave-lazy-flush no",
        ],
        why: "a full sync is always streamed, and both sides send a heartbeat twice a second",
        ..TUNING
    },
    Unsupported {
        names: &[
            "replica-read-only yes",
            "slave-read-only yes",
            "replica-ignore-maxmemory yes",
            "slave-ignore-maxmemory yes",
            "replica-ignore-disk-write-errors no",
            "propagation-error-behavior ignore",
        ],
        why: "a replica has the data of its primary, and stops following if it cannot",
        ..UNCHANGEABLE
    },
    Unsupported {
        names: &[
            "cluster-allow-replica-migration yes",
            "cluster-migration-barrier 1",
            "cluster-replica-validity-factor 10",
            "cluster-slave-validity-factor 10",
        ],
        why: "only CLUSTER REBALANCE moves replicas, and only one that has caught up takes over",
        ..UNCHANGEABLE
    },
    Unsupported {
        names: &[
            "cluster-link-sendbuf-limit 0",
            "cluster-blacklist-ttl",
            "cluster-config-save-behavior",
            "cluster-message-gossip-perc",
            "cluster-ping-interval",
        ],
        why: "there is no cluster bus",
        ..TUNING
    },
    Unsupported {
        names: &["tls-key-file-pass ", "tls-client-key-file-pass "],
        why: "a key has no passphrase here; remove it with `openssl pkey`",
        ..REFUSED
    },
    Unsupported {
        names: &["tls-dh-params-file "],
        why: "keys are exchanged on elliptic curves only",
        ..TUNING
    },
    Unsupported {
        names: &["tls-session-cache-timeout 300"],
        why: "a session is kept until newer ones displace it, or the certificates are read again",
        ..TUNING
    },
    Unsupported {
        names: &["rename-command"],
        why: "commands keep their names; take them from users by ACL",
        ..REFUSED
    },
    Unsupported {
        names: &["loadmodule", "enable-module-command no"],
        why: "modules are built in, and none is loaded",
        ..REFUSED
    },
    Unsupported {
        names: &["lua-enable-deprecated-api no", "lua-enable-insecure-api"],
        why: "getfenv, setfenv and newproxy would let scripts leave their sandbox",
        ..REFUSED
    },
    Unsupported {
        names: &[
            "activerehashing yes",
            "activedefrag no",
            "active-defrag-cycle-max 25",
            "active-defrag-cycle-min 1",
            "active-defrag-ignore-bytes 104857600",
            "active-defrag-max-scan-fields 1000",
            "active-defrag-threshold-lower 10",
            "active-defrag-threshold-upper 100",
            "jemalloc-bg-thread yes",
            "disable-thp yes",
            "active-defrag-cycle-us",
            "key-memory-histograms",
        ],
        why: "memory is the engine's; see the options of its URL",
        ..TUNING
    },
    Unsupported {
        names: &["list-compress-depth 0"],
        why: "compression is the engine's task",
        ..TUNING
    },
    Unsupported {
        names: &[
            "hz 10",
            "dynamic-hz yes",
            "active-expire-effort 1",
            "io-threads-do-reads no",
            "max-new-connections-per-cycle",
            "max-new-tls-connections-per-cycle",
            "prefetch-batch-max-size",
            "lookahead",
            "events-per-io-thread",
            "io-threads-always-active",
            "min-io-threads-avoid-copy-reply",
            "min-string-size-avoid-copy-reply",
            "min-string-size-avoid-copy-reply-threaded",
            "lazyexpire-nested-arbitrary-keys",
            "ts-num-threads 3",
            "vset-force-single-threaded-execution",
        ],
        why: "work is scheduled by events, not by a timer",
        ..TUNING
    },
    Unsupported {
        names: &[
            "lazyfree-lazy-eviction no",
            "lazyfree-lazy-expire no",
            "lazyfree-lazy-server-del no",
            "lazyfree-lazy-user-del no",
            "lazyfree-lazy-user-flush no",
        ],
        why: "deleting never waits for memory to be freed",
        ..TUNING
    },
    Unsupported {
        names: &[
            "server_cpulist ",
            "bio_cpulist ",
            "aof_rewrite_cpulist ",
            "bgsave_cpulist ",
            "server-cpulist",
            "bio-cpulist",
            "aof-rewrite-cpulist",
            "bgsave-cpulist",
            "oom-score-adj no",
            "oom-score-adj-values 0 200 800",
        ],
        why: "set it in the service's unit",
        ..TUNING
    },
    Unsupported {
        names: &[
            "always-show-logo no",
            "set-proc-title yes",
            "proc-title-template {title} {listen-addr} {server-mode}",
            "locale-collate ",
            "ignore-warnings ",
            "crash-log-enabled yes",
            "crash-memcheck-enabled yes",
            "use-exit-on-panic no",
            "watchdog-period 0",
            "syslog-ident redis",
            "syslog-facility local0",
            "array-slice-size",
            "array-sparse-kmax",
            "array-sparse-kmin",
            "cluster-compatibility-sample-ratio",
            "extended-redis-compatibility",
            "debug-context",
            "enable-debug-assert",
            "list-max-ziplist-entries",
            "list-max-ziplist-value",
            "lua-replicate-commands",
            "rdma-bind",
            "rdma-completion-vector",
            "rdma-rx-size",
        ],
        why: "there is nothing it would act on",
        ..TUNING
    },
    Unsupported {
        names: &["socket-mark-id 0", "mptcp", "repl-mptcp", "bind-source-addr "],
        why: "the system chooses the route of a connection",
        ..UNCHANGEABLE
    },
    Unsupported {
        names: &[
            "cluster-manual-failover-timeout",
            "cluster-slot-migration-handoff-max-lag-bytes",
            "cluster-slot-migration-log-max-len",
            "cluster-slot-migration-max-archived-tasks",
            "cluster-slot-migration-sync-buffer-drain-timeout",
            "cluster-slot-migration-write-pause-timeout",
            "slot-migration-max-failover-repl-bytes",
        ],
        why: "the cluster has its own ways to move slots, and to fail over",
        ..TUNING
    },
    Unsupported {
        names: &[
            "cluster-announce-client-ipv4",
            "cluster-announce-client-ipv6",
            "cluster-announce-client-port",
            "cluster-announce-client-tls-port",
        ],
        why: "clients are told cluster-announce-ip or -hostname, and cluster-announce-port",
        ..UNCHANGEABLE
    },
    Unsupported {
        names: &["slowlog-entry-max-argc", "slowlog-entry-max-string-len"],
        why: "commands are logged with 32 arguments of 128 bytes at most",
        ..UNCHANGEABLE
    },
    Unsupported {
        names: &["hide-user-data-from-log", "log-timestamp-format"],
        why: "the log has times in ISO 8601, and an error in it may name a key",
        ..UNCHANGEABLE
    },
    Unsupported { names: &["hash-seed"], why: "the order of SCAN is the engine's", ..UNCHANGEABLE },
    Unsupported {
        names: &["tls-auto-reload-interval"],
        why: "certificates are read again at SIGHUP",
        ..UNCHANGEABLE
    },
    Unsupported {
        names: &["tls-auth-clients-user"],
        why: "a client logs in by AUTH, and would be the default user until then",
        ..REFUSED
    },
    Unsupported {
        names: &["unixsocketgroup"],
        why: "the socket gets the group of the process, or of a directory with the setgid bit",
        ..REFUSED
    },
    Unsupported {
        names: &["import-mode"],
        why: "keys always expire on a primary; REPLICAOF moves data in",
        ..REFUSED
    },
    Unsupported { names: &["rdma-port"], why: "there is no RDMA", ..REFUSED },
];
