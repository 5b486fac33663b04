# promtool test rules packaging/monitoring/alerts-test.yaml
rule_files: [alerts.yaml]
tests:
  - name: only a server's own target counts as down
    interval: 1m
    input_series:
      - { series: 'up{job="ferrokit", instance="a"}', values: 1 0x5 }
      - { series: 'up{job="other", instance="b"}', values: 0x6 }
    alert_rule_test:
      - { eval_time: 2m, alertname: FerrokitDown }
      - eval_time: 3m
        alertname: FerrokitDown
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, severity: critical }
            exp_annotations: { summary: a does not answer scrapes. }

  - name: a region that is down is not also behind
    interval: 1m
    input_series:
      - { series: 'ferrokit_region_peer_lag_seconds{job="ferrokit", instance="a", peer="us"}', values: 90x7 }
      - { series: 'ferrokit_region_peer_down{job="ferrokit", instance="a", peer="us"}', values: 1x7 }
      - { series: 'ferrokit_region_peer_lag_seconds{job="ferrokit", instance="a", peer="asia"}', values: 90x7 }
      - { series: 'ferrokit_region_peer_down{job="ferrokit", instance="a", peer="asia"}', values: 0x7 }
    alert_rule_test:
      - eval_time: 6m
        alertname: FerrokitRegionBehind
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, peer: asia, severity: warning }
            exp_annotations: { summary: The region asia lacks writes of a that are older than a minute. }

  - name: a replica is meant to refuse writes
    interval: 1m
    input_series:
      - { series: 'ferrokit_writes_refused{job="ferrokit", instance="a", cause="replica"}', values: 1x3 }
      - { series: 'ferrokit_writes_refused{job="ferrokit", instance="b", cause="engine_failed"}', values: 1x3 }
      - { series: 'ferrokit_writes_refused{job="ferrokit", instance="b", cause="maxmemory"}', values: 0x3 }
    alert_rule_test:
      - eval_time: 2m
        alertname: FerrokitWritesRefused
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: b, cause: engine_failed, severity: critical }
            exp_annotations: { summary: "b refuses writes: engine_failed." }

  - name: a cache at its limit and a server without one are well
    interval: 1m
    input_series:
      - { series: 'ferrokit_memory_used_bytes{job="ferrokit", instance="store"}', values: 95x9 }
      - { series: 'ferrokit_maxmemory_bytes{job="ferrokit", instance="store"}', values: 100x9 }
      - { series: 'ferrokit_maxmemory_refuses_writes{job="ferrokit", instance="store"}', values: 1x9 }
      - { series: 'ferrokit_memory_used_bytes{job="ferrokit", instance="cache"}', values: 100x9 }
      - { series: 'ferrokit_maxmemory_bytes{job="ferrokit", instance="cache"}', values: 100x9 }
      - { series: 'ferrokit_maxmemory_refuses_writes{job="ferrokit", instance="cache"}', values: 0x9 }
      - { series: 'ferrokit_memory_used_bytes{job="ferrokit", instance="free"}', values: 100x9 }
      - { series: 'ferrokit_maxmemory_bytes{job="ferrokit", instance="free"}', values: 0x9 }
      - { series: 'ferrokit_maxmemory_refuses_writes{job="ferrokit", instance="free"}', values: 1x9 }
    alert_rule_test:
      - eval_time: 6m
        alertname: FerrokitNearMaxmemory
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: store, severity: warning }
            exp_annotations: { summary: "store is at 95% of maxmemory, where it refuses writes." }

  - name: a full copy is no broken link, but must end
    interval: 1m
    input_series:
      - { series: 'ferrokit_primary_link_up{job="ferrokit", instance="cut"}', values: 0x70 }
      - { series: 'ferrokit_primary_sync_in_progress{job="ferrokit", instance="cut"}', values: 0x70 }
      - { series: 'ferrokit_primary_link_up{job="ferrokit", instance="new"}', values: 0x70 }
      - { series: 'ferrokit_primary_sync_in_progress{job="ferrokit", instance="new"}', values: 1x30 0 1x38 }
    alert_rule_test:
      - eval_time: 3m
        alertname: FerrokitPrimaryLinkDown
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: cut, severity: critical }
            exp_annotations: { summary: The replica cut has no link to its primary. }
      - eval_time: 61m
        alertname: FerrokitReplicaSyncLong
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: new, severity: warning }
            exp_annotations: { summary: The replica new has been copying its primary for an hour. }

  - name: only a replica that has its copy can be behind
    interval: 1m
    input_series:
      - { series: 'ferrokit_replica_lag_bytes{job="ferrokit", instance="p", replica="slow"}', values: 134217728x9 }
      - { series: 'ferrokit_replica_online{job="ferrokit", instance="p", replica="slow"}', values: 1x9 }
      - { series: 'ferrokit_replica_lag_bytes{job="ferrokit", instance="p", replica="new"}', values: 134217728x9 }
      - { series: 'ferrokit_replica_online{job="ferrokit", instance="p", replica="new"}', values: 0x9 }
    alert_rule_test:
      - eval_time: 6m
        alertname: FerrokitReplicaBehind
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: p, replica: slow, severity: warning }
            exp_annotations: { summary: slow is 128MiB behind p. }

  - name: a replica that leaves is missed, but not one that visits or takes over
    interval: 1m
    input_series:
      - { series: 'ferrokit_connected_replicas{job="ferrokit", instance="left"}', values: 2x30 1x20 }
      - { series: 'ferrokit_connected_replicas{job="ferrokit", instance="visited"}', values: 2x27 3x2 2x20 }
      - { series: 'ferrokit_is_replica{job="ferrokit", instance="left"}', values: 0x51 }
      - { series: 'ferrokit_connected_replicas{job="ferrokit", instance="demoted"}', values: 1x30 0x20 }
      - { series: 'ferrokit_is_replica{job="ferrokit", instance="demoted"}', values: 0x30 1x20 }
    alert_rule_test:
      - eval_time: 40m
        alertname: FerrokitReplicaLost
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: left, severity: warning }
            exp_annotations: { summary: "left has fewer replicas than usual: 1." }

  - name: each replica may take one full copy
    interval: 1m
    input_series:
      - { series: 'ferrokit_full_syncs_total{job="ferrokit", instance="grown"}', values: 0x9 5x60 }
      - { series: 'ferrokit_connected_replicas{job="ferrokit", instance="grown"}', values: 0x9 5x60 }
      - { series: 'ferrokit_full_syncs_total{job="ferrokit", instance="looping"}', values: 0+1x70 }
      - { series: 'ferrokit_connected_replicas{job="ferrokit", instance="looping"}', values: 1x70 }
    alert_rule_test:
      - eval_time: 60m
        alertname: FerrokitFullSyncsRepeat
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: looping, severity: warning }
            exp_annotations: { summary: The replicas of looping need full copies again and again. }

  - name: a failed server is reported once, although all others see it
    interval: 1m
    input_series:
      - { series: 'ferrokit_cluster_failed_servers{job="ferrokit", instance="a"}', values: 0x5 1x10 }
      - { series: 'ferrokit_cluster_failed_servers{job="ferrokit", instance="b"}', values: 0x5 1x10 }
    alert_rule_test:
      - { eval_time: 8m, alertname: FerrokitClusterServerFailed }
      - eval_time: 15m
        alertname: FerrokitClusterServerFailed
        exp_alerts:
          - exp_labels: { job: ferrokit, severity: warning }
            exp_annotations: { summary: "Failed servers in the cluster of ferrokit: 1." }

  - name: an archive that stands still falls behind
    interval: 1m
    input_series:
      - { series: 'ferrokit_archive_lag_seconds{job="ferrokit", instance="a"}', values: 0+60x30 }
      - { series: 'ferrokit_archive_enabled{job="ferrokit", instance="a"}', values: 1x30 }
    alert_rule_test:
      - { eval_time: 20m, alertname: FerrokitArchiveBehind }
      - eval_time: 25m
        alertname: FerrokitArchiveBehind
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, severity: critical }
            exp_annotations: { summary: The archive of a lacks the writes of the last 25m 0s. }

  - name: a tenant that evicts, has room or has no quota is well
    interval: 1m
    input_series:
      - { series: 'ferrokit_tenant_bytes{job="ferrokit", instance="a", tenant="shop"}', values: 95x6 }
      - { series: 'ferrokit_tenant_maxbytes{job="ferrokit", instance="a", tenant="shop"}', values: 100x6 }
      - { series: 'ferrokit_tenant_maxbytes_refuses_writes{job="ferrokit", instance="a", tenant="shop"}', values: 1x6 }
      - { series: 'ferrokit_tenant_bytes{job="ferrokit", instance="a", tenant="cache"}', values: 95x6 }
      - { series: 'ferrokit_tenant_maxbytes{job="ferrokit", instance="a", tenant="cache"}', values: 100x6 }
      - { series: 'ferrokit_tenant_maxbytes_refuses_writes{job="ferrokit", instance="a", tenant="cache"}', values: 0x6 }
      - { series: 'ferrokit_tenant_bytes{job="ferrokit", instance="a", tenant="small"}', values: 85x6 }
      - { series: 'ferrokit_tenant_maxbytes{job="ferrokit", instance="a", tenant="small"}', values: 100x6 }
      - { series: 'ferrokit_tenant_maxbytes_refuses_writes{job="ferrokit", instance="a", tenant="small"}', values: 1x6 }
      - { series: 'ferrokit_tenant_bytes{job="ferrokit", instance="a", tenant="free"}', values: 95x6 }
      - { series: 'ferrokit_tenant_maxbytes{job="ferrokit", instance="a", tenant="free"}', values: 0x6 }
      - { series: 'ferrokit_tenant_maxbytes_refuses_writes{job="ferrokit", instance="a", tenant="free"}', values: 1x6 }
    alert_rule_test:
      - { eval_time: 4m, alertname: FerrokitTenantNearMaxbytes }
      - eval_time: 6m
        alertname: FerrokitTenantNearMaxbytes
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, tenant: shop, severity: warning }
            exp_annotations: { summary: "The tenant shop of a is at 95% of MAXBYTES, where its writes are refused." }

  - name: only a tenant with a quota runs out of connections
    interval: 1m
    input_series:
      - { series: 'ferrokit_tenant_clients{job="ferrokit", instance="a", tenant="shop"}', values: 95x6 }
      - { series: 'ferrokit_tenant_maxclients{job="ferrokit", instance="a", tenant="shop"}', values: 100x6 }
      - { series: 'ferrokit_tenant_clients{job="ferrokit", instance="a", tenant="small"}', values: 85x6 }
      - { series: 'ferrokit_tenant_maxclients{job="ferrokit", instance="a", tenant="small"}', values: 100x6 }
      - { series: 'ferrokit_tenant_clients{job="ferrokit", instance="a", tenant="free"}', values: 95x6 }
      - { series: 'ferrokit_tenant_maxclients{job="ferrokit", instance="a", tenant="free"}', values: 0x6 }
    alert_rule_test:
      - { eval_time: 4m, alertname: FerrokitTenantNearMaxclients }
      - eval_time: 6m
        alertname: FerrokitTenantNearMaxclients
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, tenant: shop, severity: warning }
            exp_annotations: { summary: "The tenant shop of a is at 95% of MAXCLIENTS." }

  - name: a tenant is full above a quota at which it does not evict
    interval: 1m
    input_series:
      - { series: 'ferrokit_tenant_bytes{job="ferrokit", instance="a", tenant="shop"}', values: 101x3 }
      - { series: 'ferrokit_tenant_maxbytes{job="ferrokit", instance="a", tenant="shop"}', values: 100x3 }
      - { series: 'ferrokit_tenant_maxbytes_refuses_writes{job="ferrokit", instance="a", tenant="shop"}', values: 1x3 }
      - { series: 'ferrokit_tenant_bytes{job="ferrokit", instance="a", tenant="cache"}', values: 101x3 }
      - { series: 'ferrokit_tenant_maxbytes{job="ferrokit", instance="a", tenant="cache"}', values: 100x3 }
      - { series: 'ferrokit_tenant_maxbytes_refuses_writes{job="ferrokit", instance="a", tenant="cache"}', values: 0x3 }
      - { series: 'ferrokit_tenant_bytes{job="ferrokit", instance="a", tenant="small"}', values: 95x3 }
      - { series: 'ferrokit_tenant_maxbytes{job="ferrokit", instance="a", tenant="small"}', values: 100x3 }
      - { series: 'ferrokit_tenant_maxbytes_refuses_writes{job="ferrokit", instance="a", tenant="small"}', values: 1x3 }
      - { series: 'ferrokit_tenant_bytes{job="ferrokit", instance="a", tenant="free"}', values: 101x3 }
      - { series: 'ferrokit_tenant_maxbytes{job="ferrokit", instance="a", tenant="free"}', values: 0x3 }
      - { series: 'ferrokit_tenant_maxbytes_refuses_writes{job="ferrokit", instance="a", tenant="free"}', values: 1x3 }
    alert_rule_test:
      - eval_time: 2m
        alertname: FerrokitTenantFull
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, tenant: shop, severity: critical }
            exp_annotations: { summary: "The tenant shop of a is full, and its writes are refused." }

  - name: only new refusals of memory count, and a tenant that falls asleep has none
    interval: 1m
    input_series:
      - { series: 'ferrokit_request_memory_refusals_total{job="ferrokit", instance="a"}', values: 7 7 7 8x8 }
      - { series: 'ferrokit_tenant_request_memory_refusals_total{job="ferrokit", instance="a", tenant="shop"}', values: 0 0 0 1x8 }
      - { series: 'ferrokit_tenant_request_memory_refusals_total{job="ferrokit", instance="a", tenant="sleepy"}', values: 7 7 7 0x8 }
    alert_rule_test:
      - { eval_time: 2m, alertname: FerrokitRequestMemoryRefused }
      - eval_time: 4m
        alertname: FerrokitRequestMemoryRefused
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, severity: warning }
            exp_annotations: { summary: "a refuses memory to requests." }
      - eval_time: 4m
        alertname: FerrokitTenantRequestMemoryRefused
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, tenant: shop, severity: warning }
            exp_annotations: { summary: "a refuses memory to requests of the tenant shop." }
      - { eval_time: 10m, alertname: FerrokitRequestMemoryRefused }

  - name: metadata that stays full refuses writes
    interval: 1m
    input_series:
      - { series: 'ferrokit_region_shadows_full{job="ferrokit", instance="a"}', values: 0 1x3 }
    alert_rule_test:
      - { eval_time: 1m, alertname: FerrokitRegionMetadataFull }
      - eval_time: 3m
        alertname: FerrokitRegionMetadataFull
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, severity: critical }
            exp_annotations: { summary: "a refuses writes of shared keys, because their metadata fills its share." }

  - name: homes may differ while one is moved, but not for longer
    interval: 1m
    input_series:
      - { series: 'ferrokit_region_homes_disputed{job="ferrokit", instance="a"}', values: 0 1x7 }
    alert_rule_test:
      - { eval_time: 4m, alertname: FerrokitRegionHomesDisputed }
      - eval_time: 7m
        alertname: FerrokitRegionHomesDisputed
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, severity: critical }
            exp_annotations: { summary: "a and another region differ in region-homes, so locks and queues are not safe." }

  - name: a log is full for a region that is down and lacks more than it has
    interval: 1m
    input_series:
      - { series: 'ferrokit_region_log_commits{job="ferrokit", instance="a"}', values: 100x6 }
      - { series: 'ferrokit_region_peer_pending_commits{job="ferrokit", instance="a", peer="us"}', values: 150x6 }
      - { series: 'ferrokit_region_peer_down{job="ferrokit", instance="a", peer="us"}', values: 1x6 }
      - { series: 'ferrokit_region_peer_pending_commits{job="ferrokit", instance="a", peer="asia"}', values: 100x6 }
      - { series: 'ferrokit_region_peer_down{job="ferrokit", instance="a", peer="asia"}', values: 1x6 }
      - { series: 'ferrokit_region_peer_pending_commits{job="ferrokit", instance="a", peer="new"}', values: 900x6 }
      - { series: 'ferrokit_region_peer_down{job="ferrokit", instance="a", peer="new"}', values: 0x6 }
    alert_rule_test:
      - { eval_time: 4m, alertname: FerrokitRegionLogFull }
      - eval_time: 6m
        alertname: FerrokitRegionLogFull
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, peer: us, severity: warning }
            exp_annotations: { summary: "The log of a has dropped changes that the region us lacks." }

  - name: a copy that stays detached
    interval: 1m
    input_series:
      - { series: 'ferrokit_detached{job="ferrokit", instance="a"}', values: 1x6 }
      - { series: 'ferrokit_detached{job="ferrokit", instance="b"}', values: 1 1 0x4 }
    alert_rule_test:
      - eval_time: 6m
        alertname: FerrokitDetached
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, severity: warning }
            exp_annotations: { summary: "a runs on a copy, and joins no region and feeds no sink." }

  - name: a feed at its bound refuses writes or drops entries
    interval: 1m
    input_series:
      - { series: 'ferrokit_feed_full{job="ferrokit", instance="a", feed="strict"}', values: 1x3 }
      - { series: 'ferrokit_feed_full{job="ferrokit", instance="a", feed="lossy"}', values: 0x3 }
      - { series: 'ferrokit_feed_dropped_entries_total{job="ferrokit", instance="a", feed="strict"}', values: 0x3 }
      - { series: 'ferrokit_feed_dropped_entries_total{job="ferrokit", instance="a", feed="lossy"}', values: 0+5x3 }
    alert_rule_test:
      - eval_time: 2m
        alertname: FerrokitFeedFull
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, feed: strict, severity: critical }
            exp_annotations: { summary: "The feed strict of a is full, and writes of its keys are refused." }
      - eval_time: 2m
        alertname: FerrokitFeedDropsEntries
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, feed: lossy, severity: warning }
            exp_annotations: { summary: "The feed lossy of a has dropped entries that a group had not acknowledged." }
