# Alert rules for ferrokit-node; docs/node-monitoring.md says what to do about each.
# Give each cluster a job of its own. Every metric has the same selector, so that one replacement adapts the file.
groups:
  - name: ferrokit-node
    rules:
      - alert: FerrokitNodeDown
        expr: |
          up{job=~".*ferrokit.*"} == 0
          and on (job) count by (job) (last_over_time(ferrokit_node_uptime_seconds{job=~".*ferrokit.*"}[1d]))
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes."
      - alert: FerrokitNodeRestarting
        expr: resets(ferrokit_node_uptime_seconds{job=~".*ferrokit.*"}[30m]) >= 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps restarting."
      - alert: FerrokitNodeUnhealthy
        expr: ferrokit_node_healthy{job=~".*ferrokit.*"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is unhealthy; its /health says why."
      - alert: FerrokitNodeSecretsStale
        expr: ferrokit_node_secrets_stale{job=~".*ferrokit.*"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has refused a changed secret, and uses the one before."
      - alert: FerrokitNodeCallsDenied
        expr: sum by (job, instance) (rate(ferrokit_node_failures_total{job=~".*ferrokit.*", code=~"PermissionDenied|Unauthenticated"}[5m])) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} denies more than one call a second."
      - alert: FerrokitNodeGroupsLeaderless
        expr: max by (job) (ferrokit_node_cluster_leaderless_groups{job=~".*ferrokit.*"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} groups of {{ $labels.job }} have no leader, and serve nothing."
      - alert: FerrokitNodeDead
        expr: max by (job) (ferrokit_node_cluster_dead_nodes{job=~".*ferrokit.*"}) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.job }} are dead."
      - alert: FerrokitNodeReplicasMissing
        expr: max by (job) (ferrokit_node_cluster_missing_replicas{job=~".*ferrokit.*"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} lacks {{ $value }} replicas."
      - alert: FerrokitNodeReplicasQuarantined
        expr: max by (job) (ferrokit_node_cluster_quarantined_replicas{job=~".*ferrokit.*"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} replicas of {{ $labels.job }} may not vote."
      - alert: FerrokitNodeReplicaBehind
        expr: max by (job) (ferrokit_node_cluster_lag_entries{job=~".*ferrokit.*"}) > 1000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A replica of {{ $labels.job }} is {{ $value }} entries behind."
      - alert: FerrokitNodeFull
        expr: max by (job) (ferrokit_node_cluster_full_nodes{job=~".*ferrokit.*"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.job }} are full."
      - alert: FerrokitNodeFillingUp
        expr: predict_linear(ferrokit_node_cluster_free_bytes{job=~".*ferrokit.*"}[1h], 4 * 3600) < 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The device of {{ $labels.instance }} will be full within four hours."
      - alert: FerrokitNodeLinkCut
        expr: ferrokit_node_cluster_cut_links{job=~".*ferrokit.*"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reaches {{ $value }} nodes only through others."
      - alert: FerrokitNodeClockSkew
        expr: max by (job) (ferrokit_node_cluster_clock_skew_seconds{job=~".*ferrokit.*"}) > 60
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The clocks of {{ $labels.job }} differ by {{ $value }} seconds."
      - alert: FerrokitNodeDecommissionLong
        expr: max by (job) (ferrokit_node_cluster_leaving_nodes{job=~".*ferrokit.*"}) > 0
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "A node of {{ $labels.job }} has been leaving for six hours."
      - alert: FerrokitNodeCensusStale
        expr: ferrokit_node_cluster_census_age_seconds{job=~".*ferrokit.*"} > 60
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The figures that {{ $labels.instance }} gives for its cluster are out of date."
