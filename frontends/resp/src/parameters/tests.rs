use ferrokit_server_core::configuration::settings::unsupported::UNSUPPORTED;
use ferrokit_server_core::configuration::settings::{Row, Settings, rows};

/// All parameters of Redis 7.2, as CONFIG GET lists them, and those that only a file has.
const OF_REDIS: &str = "
    acl-pubsub-default aclfile acllog-max-len active-defrag-cycle-max active-defrag-cycle-min
    active-defrag-ignore-bytes active-defrag-max-scan-fields active-defrag-threshold-lower
    active-defrag-threshold-upper active-expire-effort activedefrag activerehashing
    always-show-logo aof-disable-auto-gc aof-load-truncated aof-rewrite-incremental-fsync
    aof-timestamp-enabled aof-use-rdb-preamble aof_rewrite_cpulist appenddirname appendfilename
    appendfsync appendonly auto-aof-rewrite-min-size auto-aof-rewrite-percentage bgsave_cpulist
    bind bind-source-addr bio_cpulist busy-reply-threshold client-output-buffer-limit
    client-query-buffer-limit cluster-allow-pubsubshard-when-down cluster-allow-reads-when-down
    cluster-allow-replica-migration cluster-announce-bus-port cluster-announce-hostname
    cluster-announce-human-nodename cluster-announce-ip cluster-announce-port
    cluster-announce-tls-port cluster-config-file cluster-enabled cluster-link-sendbuf-limit
    cluster-migration-barrier cluster-node-timeout cluster-ping-interval cluster-port
    cluster-preferred-endpoint-type cluster-replica-no-failover cluster-replica-validity-factor
    cluster-require-full-coverage cluster-slave-no-failover cluster-slave-validity-factor
    crash-log-enabled crash-memcheck-enabled daemonize databases dbfilename dir disable-thp
    dynamic-hz enable-debug-command enable-module-command enable-protected-configs
    hash-max-listpack-entries hash-max-listpack-value hash-max-ziplist-entries
    hash-max-ziplist-value hll-sparse-max-bytes hz ignore-warnings io-threads
    io-threads-do-reads jemalloc-bg-thread key-load-delay latency-monitor-threshold
    latency-tracking latency-tracking-info-percentiles lazyfree-lazy-eviction
    lazyfree-lazy-expire lazyfree-lazy-server-del lazyfree-lazy-user-del
    lazyfree-lazy-user-flush lfu-decay-time lfu-log-factor list-compress-depth
    list-max-listpack-size list-max-ziplist-size loadmodule locale-collate logfile loglevel
    lua-time-limit masterauth masteruser maxclients maxmemory maxmemory-clients
    maxmemory-eviction-tenacity maxmemory-policy maxmemory-samples min-replicas-max-lag
    min-replicas-to-write min-slaves-max-lag min-slaves-to-write no-appendfsync-on-rewrite
    notify-keyspace-events oom-score-adj oom-score-adj-values pidfile port proc-title-template
    propagation-error-behavior protected-mode proto-max-bulk-len rdb-del-sync-files
    rdb-key-save-delay rdb-save-incremental-fsync rdbchecksum rdbcompression rename-command
    repl-backlog-size repl-backlog-ttl repl-disable-tcp-nodelay repl-diskless-load
    repl-diskless-sync repl-diskless-sync-delay repl-diskless-sync-max-replicas
    repl-ping-replica-period repl-ping-slave-period repl-timeout replica-announce-ip
    replica-announce-port replica-announced replica-ignore-disk-write-errors
    replica-ignore-maxmemory replica-lazy-flush replica-priority replica-read-only
    replica-serve-stale-data replicaof requirepass sanitize-dump-payload save server_cpulist
    set-max-intset-entries set-max-listpack-entries set-max-listpack-value set-proc-title
    shutdown-on-sigint shutdown-on-sigterm shutdown-timeout slave-announce-ip
    slave-announce-port slave-ignore-maxmemory slave-lazy-flush slave-priority slave-read-only
    slave-serve-stale-data slaveof slowlog-log-slower-than slowlog-max-len socket-mark-id
    stop-writes-on-bgsave-error stream-node-max-bytes stream-node-max-entries supervised
    syslog-enabled syslog-facility syslog-ident tcp-backlog tcp-keepalive timeout
    tls-auth-clients tls-ca-cert-dir tls-ca-cert-file tls-cert-file tls-ciphers tls-ciphersuites
    tls-client-cert-file tls-client-key-file tls-client-key-file-pass tls-cluster
    tls-dh-params-file tls-key-file tls-key-file-pass tls-port tls-prefer-server-ciphers
    tls-protocols tls-replication tls-session-cache-size tls-session-cache-timeout
    tls-session-caching tracking-table-max-keys unixsocket unixsocketperm use-exit-on-panic user
    watchdog-period zset-max-listpack-entries zset-max-listpack-value zset-max-ziplist-entries
    zset-max-ziplist-value";

#[test]
fn every_parameter_of_redis_acts_or_has_a_reason_why_it_does_not() {
    for name in OF_REDIS.split_whitespace() {
        let acts = name == "user" || rows().flat_map(Row::names).any(|it| it == name);
        let has_reason =
            UNSUPPORTED.iter().any(|it| it.names().any(|it| it == name) && !it.why.is_empty());
        assert!(acts != has_reason, "{name}: {acts} {has_reason}");
    }
}

/// The core tries random lines, but only on its own table.
#[test]
fn each_parameter_is_read_back_as_it_was_rewritten() {
    let values = [
        "yes",
        "no",
        "1",
        "1 2",
        "48",
        "2mb",
        "300k",
        "a$K",
        r#""""#,
        r##""é #'x""##,
        "h:1",
        "a*=redact",
    ];
    let mut accepted = 0;
    for line in
        rows().flat_map(Row::names).flat_map(|name| values.map(|value| format!("{name} {value}")))
    {
        let settings = Settings::default();
        if settings.read("a.conf", &line).is_err() {
            continue;
        }
        accepted += 1;
        for (file, old) in [("a.conf", line.as_str()), ("a.toml", "")] {
            let again = Settings::default();
            again.read(file, &settings.rewritten(file, old).unwrap()).unwrap();
            assert_eq!(again.all(), settings.all(), "{line} in {file}");
        }
    }
    assert!(accepted > rows().count(), "{accepted}");
}
