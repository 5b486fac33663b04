# Alert rules for ferrokit-server; docs/monitoring.md says what to do about each.
# Every metric has the same selector, so that one replacement adapts the file. The Helm chart does that.
groups:
  - name: ferrokit-server
    rules:
      - alert: FerrokitDown
        expr: up{job=~".*ferrokit.*"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes."
      - alert: FerrokitRestarting
        expr: resets(ferrokit_uptime_seconds{job=~".*ferrokit.*"}[30m]) >= 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in half an hour."
      - alert: FerrokitLoadingLong
        expr: ferrokit_loading{job=~".*ferrokit.*"} == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has answered -LOADING for 15 minutes."
      - alert: FerrokitLogNotSynced
        expr: ferrokit_sync_failing{job=~".*ferrokit.*"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot sync its log, so writes are not durable."
      - alert: FerrokitDiskFull
        expr: ferrokit_engine_device_full{job=~".*ferrokit.*"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, and writes are refused."
      - alert: FerrokitWritesRefused
        # The other causes are intended, or have alerts of their own.
        expr: ferrokit_writes_refused{job=~".*ferrokit.*", cause!~"replica|read_only|loading|cluster_down"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} refuses writes: {{ $labels.cause }}."
      - alert: FerrokitCheckpointFailed
        expr: ferrokit_last_save_failed{job=~".*ferrokit.*"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The last checkpoint of {{ $labels.instance }} has failed."
      - alert: FerrokitNearMaxmemory
        expr: |-
          ferrokit_memory_used_bytes{job=~".*ferrokit.*"} / (ferrokit_maxmemory_bytes{job=~".*ferrokit.*"} > 0) > 0.9
          and ferrokit_maxmemory_refuses_writes{job=~".*ferrokit.*"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is at {{ $value | humanizePercentage }} of maxmemory, where it refuses writes."
      - alert: FerrokitRequestMemoryRefused
        expr: increase(ferrokit_request_memory_refusals_total{job=~".*ferrokit.*"}[5m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses memory to requests."
      - alert: FerrokitDataDamaged
        expr: ferrokit_engine_damaged_blocks{job=~".*ferrokit.*"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has damaged blocks, whose keys may be lost."
      - alert: FerrokitNearMaxclients
        expr: ferrokit_connected_clients{job=~".*ferrokit.*"} / ferrokit_maxclients{job=~".*ferrokit.*"} > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is at {{ $value | humanizePercentage }} of maxclients."
      - alert: FerrokitConnectionsRefused
        expr: increase(ferrokit_rejected_connections_total{job=~".*ferrokit.*"}[5m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses connections."
      - alert: FerrokitSlowCommands
        expr: |-
          histogram_quantile(0.99, rate(ferrokit_command_duration_seconds_bucket{job=~".*ferrokit.*"}[5m])) > 0.05
          and rate(ferrokit_command_duration_seconds_count{job=~".*ferrokit.*"}[5m]) > 10
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "One in a hundred commands of {{ $labels.instance }} takes {{ $value | humanizeDuration }} or more."
      - alert: FerrokitFailedLogins
        expr: rate(ferrokit_failed_logins_total{job=~".*ferrokit.*"}[5m]) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Logins to {{ $labels.instance }} fail more than once a second."
      - alert: FerrokitAuditLinesLost
        expr: increase(ferrokit_audit_lost_lines_total{job=~".*ferrokit.*"}[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log."

  - name: ferrokit-replication
    rules:
      - alert: FerrokitPrimaryLinkDown
        expr: |-
          ferrokit_primary_link_up{job=~".*ferrokit.*"} == 0
          unless ferrokit_primary_sync_in_progress{job=~".*ferrokit.*"} == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The replica {{ $labels.instance }} has no link to its primary."
      - alert: FerrokitReplicaSyncLong
        expr: |-
          ferrokit_primary_link_up{job=~".*ferrokit.*"} == 0
          and max_over_time(ferrokit_primary_sync_in_progress{job=~".*ferrokit.*"}[5m]) == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The replica {{ $labels.instance }} has been copying its primary for an hour."
      - alert: FerrokitReplicaLost
        expr: |-
          ferrokit_connected_replicas{job=~".*ferrokit.*"}
          < quantile_over_time(0.5, ferrokit_connected_replicas{job=~".*ferrokit.*"}[2h])
          unless (
            ferrokit_is_replica{job=~".*ferrokit.*"} == 1
            and changes(ferrokit_is_replica{job=~".*ferrokit.*"}[2h]) > 0
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has fewer replicas than usual: {{ $value }}."
      - alert: FerrokitReplicaBehind
        expr: |-
          ferrokit_replica_lag_bytes{job=~".*ferrokit.*"} > 64 * 1024 * 1024
          and ferrokit_replica_online{job=~".*ferrokit.*"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.replica }} is {{ $value | humanize1024 }}B behind {{ $labels.instance }}."
      - alert: FerrokitReplicaSilent
        expr: |-
          ferrokit_replica_lag_seconds{job=~".*ferrokit.*"} > 10
          and ferrokit_replica_online{job=~".*ferrokit.*"} == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.replica }} has not answered {{ $labels.instance }} for {{ $value }} s."
      - alert: FerrokitFullSyncsRepeat
        expr: |-
          increase(ferrokit_full_syncs_total{job=~".*ferrokit.*"}[1h])
          > 2 + max_over_time(ferrokit_connected_replicas{job=~".*ferrokit.*"}[1h])
        labels:
          severity: warning
        annotations:
          summary: "The replicas of {{ $labels.instance }} need full copies again and again."

  - name: ferrokit-cluster
    rules:
      - alert: FerrokitClusterDown
        expr: ferrokit_cluster_up{job=~".*ferrokit.*"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no majority, or a slot has no primary."
      - alert: FerrokitClusterServerFailed
        expr: max by (job, namespace) (ferrokit_cluster_failed_servers{job=~".*ferrokit.*"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Failed servers in the cluster of {{ $labels.job }}: {{ $value }}."
      - alert: FerrokitKeysStranded
        expr: ferrokit_cluster_slots_stranded{job=~".*ferrokit.*"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has keys that the owner of their slots lacks."
      - alert: FerrokitSlotMoveStuck
        expr: ferrokit_cluster_slot_moves_failing{job=~".*ferrokit.*"} + ferrokit_cluster_slots_unconfirmed{job=~".*ferrokit.*"} > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} sees a move that fails, or whose target lacks copies."
      - alert: FerrokitShardNotReady
        expr: ferrokit_cluster_shard_ready{job=~".*ferrokit.*"} == 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The shard of {{ $labels.instance }} is not ready for a failover."

  - name: ferrokit-archive
    rules:
      - alert: FerrokitArchiveFailing
        expr: |-
          ferrokit_archive_last_status{job=~".*ferrokit.*"} == 0
          and ferrokit_archive_enabled{job=~".*ferrokit.*"} == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot write to its archive."
      - alert: FerrokitArchiveBehind
        expr: |-
          ferrokit_archive_lag_seconds{job=~".*ferrokit.*"} > 900
          and ferrokit_archive_enabled{job=~".*ferrokit.*"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The archive of {{ $labels.instance }} lacks the writes of the last {{ $value | humanizeDuration }}."
      - alert: FerrokitArchiveGap
        expr: increase(ferrokit_archive_gaps_total{job=~".*ferrokit.*"}[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "The archive of {{ $labels.instance }} has a gap, whose moments cannot be restored."
      - alert: FerrokitFeedRelayFailing
        expr: ferrokit_feed_relay_failing{job=~".*ferrokit.*"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot append changes to its feeds."
      - alert: FerrokitFeedFull
        expr: ferrokit_feed_full{job=~".*ferrokit.*"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The feed {{ $labels.feed }} of {{ $labels.instance }} is full, and writes of its keys are refused."
      - alert: FerrokitFeedDropsEntries
        expr: increase(ferrokit_feed_dropped_entries_total{job=~".*ferrokit.*"}[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "The feed {{ $labels.feed }} of {{ $labels.instance }} has dropped entries that a group had not acknowledged."
      - alert: FerrokitPipelineStalled
        expr: ferrokit_pipeline_stalled{job=~".*ferrokit.*"} == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The pipeline {{ $labels.pipeline }} of {{ $labels.instance }} delivers nothing."
      - alert: FerrokitDetached
        expr: ferrokit_detached{job=~".*ferrokit.*"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} runs on a copy, and joins no region and feeds no sink."
      - alert: FerrokitRegionFailed
        expr: ferrokit_region_failed{job=~".*ferrokit.*"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot open its region."
      - alert: FerrokitRegionRemoved
        expr: ferrokit_region_removed{job=~".*ferrokit.*"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The region of {{ $labels.instance }} was removed, and its writes reach no other."
      - alert: FerrokitRegionDown
        expr: ferrokit_region_peer_down{job=~".*ferrokit.*"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has no link to the region {{ $labels.peer }}."
      - alert: FerrokitRegionBehind
        expr: ferrokit_region_peer_lag_seconds{job=~".*ferrokit.*"} > 60 unless ferrokit_region_peer_down == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The region {{ $labels.peer }} lacks writes of {{ $labels.instance }} that are older than a minute."
      - alert: FerrokitRegionLogFull
        # A new region lacks more than the log has too, but it is being copied and not down.
        expr: |-
          ferrokit_region_peer_pending_commits{job=~".*ferrokit.*"}
          > ignoring (peer) group_left () ferrokit_region_log_commits{job=~".*ferrokit.*"}
          and ferrokit_region_peer_down{job=~".*ferrokit.*"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The log of {{ $labels.instance }} has dropped changes that the region {{ $labels.peer }} lacks."
      - alert: FerrokitRegionMetadataFull
        expr: ferrokit_region_shadows_full{job=~".*ferrokit.*"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} refuses writes of shared keys, because their metadata fills its share."
      - alert: FerrokitRegionHomesDisputed
        expr: ferrokit_region_homes_disputed{job=~".*ferrokit.*"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} and another region differ in region-homes, so locks and queues are not safe."
      - alert: FerrokitRegionCopyLong
        expr: ferrokit_region_copying{job=~".*ferrokit.*"} == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has been copying another region for an hour."
      - alert: FerrokitRegionClockSkew
        expr: abs(ferrokit_region_peer_clock_skew_seconds{job=~".*ferrokit.*"}) > 5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The clocks of {{ $labels.instance }} and of the region {{ $labels.peer }} differ by more than 5 s."
      - alert: FerrokitTenantNearMaxbytes
        expr: |-
          ferrokit_tenant_bytes{job=~".*ferrokit.*"} / (ferrokit_tenant_maxbytes{job=~".*ferrokit.*"} > 0) > 0.9
          and ferrokit_tenant_maxbytes_refuses_writes{job=~".*ferrokit.*"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The tenant {{ $labels.tenant }} of {{ $labels.instance }} is at {{ $value | humanizePercentage }} of MAXBYTES, where its writes are refused."
      - alert: FerrokitTenantFull
        expr: |-
          ferrokit_tenant_bytes{job=~".*ferrokit.*"} > (ferrokit_tenant_maxbytes{job=~".*ferrokit.*"} > 0)
          and ferrokit_tenant_maxbytes_refuses_writes{job=~".*ferrokit.*"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The tenant {{ $labels.tenant }} of {{ $labels.instance }} is full, and its writes are refused."
      - alert: FerrokitTenantRequestMemoryRefused
        expr: increase(ferrokit_tenant_request_memory_refusals_total{job=~".*ferrokit.*"}[5m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses memory to requests of the tenant {{ $labels.tenant }}."
      - alert: FerrokitTenantNearMaxclients
        expr: ferrokit_tenant_clients{job=~".*ferrokit.*"} / (ferrokit_tenant_maxclients{job=~".*ferrokit.*"} > 0) > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The tenant {{ $labels.tenant }} of {{ $labels.instance }} is at {{ $value | humanizePercentage }} of MAXCLIENTS."
