# promtool test rules packaging/monitoring/node-alerts-test.yaml
# In each test the instance a has the problem, and b has not.
rule_files: [node-alerts.yaml]
tests:
  - name: FerrokitNodeDown
    interval: 1m
    input_series:
      - { series: 'up{job="ferrokit", instance="a"}', values: 0x4 }
      - { series: 'up{job="ferrokit", instance="b"}', values: 1x4 }
      - { series: 'ferrokit_node_uptime_seconds{job="ferrokit", instance="a"}', values: 5 stale }
      - { series: 'up{job="ferrokit-server", instance="c"}', values: 0x4 }
    alert_rule_test:
      - { eval_time: 1m, alertname: FerrokitNodeDown }
      - eval_time: 4m
        alertname: FerrokitNodeDown
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, severity: critical }
            exp_annotations: { summary: "a does not answer scrapes." }

  - name: FerrokitNodeRestarting
    interval: 1m
    input_series:
      - { series: 'ferrokit_node_uptime_seconds{job="ferrokit", instance="a"}', values: 9 1 9 1 9 1x4 }
      - { series: 'ferrokit_node_uptime_seconds{job="ferrokit", instance="b"}', values: 0+60x9 }
    alert_rule_test:
      - { eval_time: 4m, alertname: FerrokitNodeRestarting }
      - eval_time: 6m
        alertname: FerrokitNodeRestarting
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, severity: warning }
            exp_annotations: { summary: "a keeps restarting." }

  - name: FerrokitNodeUnhealthy
    interval: 1m
    input_series:
      - { series: 'ferrokit_node_healthy{job="ferrokit", instance="a"}', values: 0x4 }
      - { series: 'ferrokit_node_healthy{job="ferrokit", instance="b"}', values: 1x4 }
    alert_rule_test:
      - { eval_time: 1m, alertname: FerrokitNodeUnhealthy }
      - eval_time: 4m
        alertname: FerrokitNodeUnhealthy
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, severity: critical }
            exp_annotations: { summary: "a is unhealthy; its /health says why." }

  - name: FerrokitNodeSecretsStale
    interval: 1m
    input_series:
      - { series: 'ferrokit_node_secrets_stale{job="ferrokit", instance="a"}', values: 1x7 }
      - { series: 'ferrokit_node_secrets_stale{job="ferrokit", instance="b"}', values: 0x7 }
    alert_rule_test:
      - { eval_time: 4m, alertname: FerrokitNodeSecretsStale }
      - eval_time: 7m
        alertname: FerrokitNodeSecretsStale
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, severity: warning }
            exp_annotations: { summary: "a has refused a changed secret, and uses the one before." }

  - name: FerrokitNodeCallsDenied
    interval: 1m
    input_series:
      - { series: 'ferrokit_node_failures_total{job="ferrokit", instance="a", code="PermissionDenied"}', values: 0+600x20 }
      - { series: 'ferrokit_node_failures_total{job="ferrokit", instance="b", code="PermissionDenied"}', values: 0+6x20 }
    alert_rule_test:
      - { eval_time: 4m, alertname: FerrokitNodeCallsDenied }
      - eval_time: 7m
        alertname: FerrokitNodeCallsDenied
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, severity: warning }
            exp_annotations: { summary: "a denies more than one call a second." }

  - name: FerrokitNodeGroupsLeaderless
    interval: 1m
    input_series:
      - { series: 'ferrokit_node_cluster_leaderless_groups{job="ferrokit", instance="a"}', values: 2x3 }
      - { series: 'ferrokit_node_cluster_leaderless_groups{job="ferrokit", instance="b"}', values: 0x3 }
      - { series: 'ferrokit_node_cluster_leaderless_groups{job="ferrokit-other", instance="c"}', values: 0x3 }
    alert_rule_test:
      - { eval_time: 0m, alertname: FerrokitNodeGroupsLeaderless }
      - eval_time: 3m
        alertname: FerrokitNodeGroupsLeaderless
        exp_alerts:
          - exp_labels: { job: ferrokit, severity: critical }
            exp_annotations: { summary: "2 groups of ferrokit have no leader, and serve nothing." }

  - name: FerrokitNodeDead
    interval: 1m
    input_series:
      - { series: 'ferrokit_node_cluster_dead_nodes{job="ferrokit", instance="a"}', values: 2x4 }
      - { series: 'ferrokit_node_cluster_dead_nodes{job="ferrokit", instance="b"}', values: 0x4 }
      - { series: 'ferrokit_node_cluster_dead_nodes{job="ferrokit-other", instance="c"}', values: 0x4 }
    alert_rule_test:
      - { eval_time: 1m, alertname: FerrokitNodeDead }
      - eval_time: 4m
        alertname: FerrokitNodeDead
        exp_alerts:
          - exp_labels: { job: ferrokit, severity: warning }
            exp_annotations: { summary: "2 nodes of ferrokit are dead." }

  - name: FerrokitNodeReplicasMissing
    interval: 1m
    input_series:
      - { series: 'ferrokit_node_cluster_missing_replicas{job="ferrokit", instance="a"}', values: 2x12 }
      - { series: 'ferrokit_node_cluster_missing_replicas{job="ferrokit", instance="b"}', values: 0x12 }
      - { series: 'ferrokit_node_cluster_missing_replicas{job="ferrokit-other", instance="c"}', values: 0x12 }
    alert_rule_test:
      - { eval_time: 9m, alertname: FerrokitNodeReplicasMissing }
      - eval_time: 12m
        alertname: FerrokitNodeReplicasMissing
        exp_alerts:
          - exp_labels: { job: ferrokit, severity: warning }
            exp_annotations: { summary: "ferrokit lacks 2 replicas." }

  - name: FerrokitNodeReplicasQuarantined
    interval: 1m
    input_series:
      - { series: 'ferrokit_node_cluster_quarantined_replicas{job="ferrokit", instance="a"}', values: 2x12 }
      - { series: 'ferrokit_node_cluster_quarantined_replicas{job="ferrokit", instance="b"}', values: 0x12 }
      - { series: 'ferrokit_node_cluster_quarantined_replicas{job="ferrokit-other", instance="c"}', values: 0x12 }
    alert_rule_test:
      - { eval_time: 9m, alertname: FerrokitNodeReplicasQuarantined }
      - eval_time: 12m
        alertname: FerrokitNodeReplicasQuarantined
        exp_alerts:
          - exp_labels: { job: ferrokit, severity: warning }
            exp_annotations: { summary: "2 replicas of ferrokit may not vote." }

  - name: FerrokitNodeReplicaBehind
    interval: 1m
    input_series:
      - { series: 'ferrokit_node_cluster_lag_entries{job="ferrokit", instance="a"}', values: 5000x7 }
      - { series: 'ferrokit_node_cluster_lag_entries{job="ferrokit", instance="b"}', values: 20x7 }
      - { series: 'ferrokit_node_cluster_lag_entries{job="ferrokit-other", instance="c"}', values: 20x7 }
    alert_rule_test:
      - { eval_time: 4m, alertname: FerrokitNodeReplicaBehind }
      - eval_time: 7m
        alertname: FerrokitNodeReplicaBehind
        exp_alerts:
          - exp_labels: { job: ferrokit, severity: warning }
            exp_annotations: { summary: "A replica of ferrokit is 5000 entries behind." }

  - name: FerrokitNodeFull
    interval: 1m
    input_series:
      - { series: 'ferrokit_node_cluster_full_nodes{job="ferrokit", instance="a"}', values: 2x3 }
      - { series: 'ferrokit_node_cluster_full_nodes{job="ferrokit", instance="b"}', values: 0x3 }
      - { series: 'ferrokit_node_cluster_full_nodes{job="ferrokit-other", instance="c"}', values: 0x3 }
    alert_rule_test:
      - { eval_time: 0m, alertname: FerrokitNodeFull }
      - eval_time: 3m
        alertname: FerrokitNodeFull
        exp_alerts:
          - exp_labels: { job: ferrokit, severity: critical }
            exp_annotations: { summary: "2 nodes of ferrokit are full." }

  - name: FerrokitNodeFillingUp
    interval: 1m
    input_series:
      - { series: 'ferrokit_node_cluster_free_bytes{job="ferrokit", instance="a"}', values: 9000-100x40 }
      - { series: 'ferrokit_node_cluster_free_bytes{job="ferrokit", instance="b"}', values: 9000-1x40 }
    alert_rule_test:
      - { eval_time: 29m, alertname: FerrokitNodeFillingUp }
      - eval_time: 32m
        alertname: FerrokitNodeFillingUp
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, severity: warning }
            exp_annotations: { summary: "The device of a will be full within four hours." }

  - name: FerrokitNodeLinkCut
    interval: 1m
    input_series:
      - { series: 'ferrokit_node_cluster_cut_links{job="ferrokit", instance="a"}', values: 2x7 }
      - { series: 'ferrokit_node_cluster_cut_links{job="ferrokit", instance="b"}', values: 0x7 }
    alert_rule_test:
      - { eval_time: 4m, alertname: FerrokitNodeLinkCut }
      - eval_time: 7m
        alertname: FerrokitNodeLinkCut
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, severity: warning }
            exp_annotations: { summary: "a reaches 2 nodes only through others." }

  - name: FerrokitNodeClockSkew
    interval: 1m
    input_series:
      - { series: 'ferrokit_node_cluster_clock_skew_seconds{job="ferrokit", instance="a"}', values: 90x4 }
      - { series: 'ferrokit_node_cluster_clock_skew_seconds{job="ferrokit", instance="b"}', values: 1x4 }
      - { series: 'ferrokit_node_cluster_clock_skew_seconds{job="ferrokit-other", instance="c"}', values: 1x4 }
    alert_rule_test:
      - { eval_time: 1m, alertname: FerrokitNodeClockSkew }
      - eval_time: 4m
        alertname: FerrokitNodeClockSkew
        exp_alerts:
          - exp_labels: { job: ferrokit, severity: warning }
            exp_annotations: { summary: "The clocks of ferrokit differ by 90 seconds." }

  - name: FerrokitNodeDecommissionLong
    interval: 1m
    input_series:
      - { series: 'ferrokit_node_cluster_leaving_nodes{job="ferrokit", instance="a"}', values: 1x362 }
      - { series: 'ferrokit_node_cluster_leaving_nodes{job="ferrokit", instance="b"}', values: 0x362 }
      - { series: 'ferrokit_node_cluster_leaving_nodes{job="ferrokit-other", instance="c"}', values: 0x362 }
    alert_rule_test:
      - { eval_time: 359m, alertname: FerrokitNodeDecommissionLong }
      - eval_time: 362m
        alertname: FerrokitNodeDecommissionLong
        exp_alerts:
          - exp_labels: { job: ferrokit, severity: warning }
            exp_annotations: { summary: "A node of ferrokit has been leaving for six hours." }

  - name: FerrokitNodeCensusStale
    interval: 1m
    input_series:
      - { series: 'ferrokit_node_cluster_census_age_seconds{job="ferrokit", instance="a"}', values: 90x4 }
      - { series: 'ferrokit_node_cluster_census_age_seconds{job="ferrokit", instance="b"}', values: 2x4 }
    alert_rule_test:
      - { eval_time: 1m, alertname: FerrokitNodeCensusStale }
      - eval_time: 4m
        alertname: FerrokitNodeCensusStale
        exp_alerts:
          - exp_labels: { job: ferrokit, instance: a, severity: warning }
            exp_annotations: { summary: "The figures that a gives for its cluster are out of date." }
