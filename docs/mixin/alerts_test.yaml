# promtool test rules alerts_test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a split cluster, and one that is whole
    interval: 1m
    input_series:
      - { series: 'cluster_node_gossip_alive_peers{job="split", instance="a"}', values: "3x10" }
      - { series: 'cluster_node_gossip_alive_peers{job="split", instance="b"}', values: "2x10" }
      - { series: 'cluster_node_gossip_alive_peers{job="whole", instance="c"}', values: "2x10" }
      - { series: 'cluster_node_gossip_alive_peers{job="whole", instance="d"}', values: "2x10" }
    alert_rule_test:
      - eval_time: 5m
        alertname: AlloyMembersDisagree
        exp_alerts:
          - exp_labels: { severity: warning, job: split }
            exp_annotations:
              summary: The agents of split see clusters of different sizes.
              description: >-
                The network is split, or agents of two clusters have the same job. Until this is repaired, several agents may scrape the same
                target. `alloy cluster status` shows which members an agent sees.
  - name: a full WAL is told of when it is full of what is not delivered
    interval: 1m
    input_series:
      - { series: 'alloy_wal_disk_bytes{instance="a", component_id="full"}', values: "90x10" }
      - { series: 'alloy_wal_lag_bytes{instance="a", component_id="full"}', values: "80x10" }
      - { series: 'alloy_wal_limit_bytes{instance="a", component_id="full"}', values: "100x10" }
      - { series: 'alloy_wal_disk_bytes{instance="a", component_id="delivered"}', values: "90x10" }
      - { series: 'alloy_wal_lag_bytes{instance="a", component_id="delivered"}', values: "1x10" }
      - { series: 'alloy_wal_limit_bytes{instance="a", component_id="delivered"}', values: "100x10" }
    alert_rule_test:
      - eval_time: 6m
        alertname: AlloyLogNearlyFull
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, component_id: full }
            exp_annotations:
              summary: The WAL of full on a is 90% full.
              description: At the limit, log files are not read and new samples are lost.
  - name: a request that has failed for long, and one that has just begun to
    interval: 1m
    input_series:
      - { series: 'alloy_endpoint_blocked_seconds{instance="a", component_id="old", answer="status 500: no way"}', values: "0+60x10" }
      - { series: 'alloy_endpoint_blocked_seconds{instance="a", component_id="new", answer="status 503"}', values: "20x10" }
      - { series: 'alloy_endpoint_blocked_seconds{instance="a", component_id="all", answer="status 429", behind_tenant="b"}', values: "0+60x10" }
    alert_rule_test:
      - eval_time: 6m
        alertname: AlloyDeliveryBlocked
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, component_id: old, answer: "status 500: no way" }
            exp_annotations:
              summary: "A request of old on a keeps failing: status 500: no way"
              description: >-
                The data behind it waits in the WAL. Repair the endpoint. If it works and will never take some items, run
                `alloy tools set-aside skip DIRECTORY` with the folder that `alloy doctor` names.
          - exp_labels: { severity: warning, instance: a, component_id: all, answer: "status 429", behind_tenant: b }
            exp_annotations:
              summary: "A request of all on a keeps failing: status 429"
              description: >-
                All other tenants wait behind the tenant b. Repair that tenant at the endpoint, or give up its data: run
                `alloy tools set-aside skip --force DIRECTORY` with the folder that `alloy doctor` names.
  - name: a refused configuration
    interval: 1m
    input_series:
      - { series: 'alloy_config_last_load_successful{instance="a"}', values: "1x3 0x10" }
    alert_rule_test:
      - { eval_time: 3m, alertname: AlloyConfigurationRefused, exp_alerts: [] }
      - eval_time: 12m
        alertname: AlloyConfigurationRefused
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: a has refused a configuration and keeps the old one.
              description: The agent's log and `alloy validate` list all errors with their lines.
  - name: each loss and each lasting problem has an alert, and a notice has none
    interval: 1m
    input_series:
      - { series: 'alloy_problems{instance="a", severity="error", title="Data lost"}', values: "1x15" }
      - { series: 'alloy_problems{instance="b", severity="notice", title="Data lost"}', values: "1x15" }
      - { series: 'alloy_problems{instance="b", severity="notice", title="No files"}', values: "1x15" }
      - { series: 'alloy_problems{instance="c", severity="error", title="File unreadable"}', values: "1x15" }
    alert_rule_test:
      - eval_time: 1m
        alertname: AlloyDataLost
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, title: Data lost }
            exp_annotations:
              summary: a has lost data in the last 15 minutes.
              description: "`alloy doctor` shows the component, the count, the reason and the remedy."
      - eval_time: 12m
        alertname: AlloyProblem
        exp_alerts:
          - exp_labels: { severity: warning, instance: c, title: File unreadable }
            exp_annotations:
              summary: "c has a problem: File unreadable."
              description: "`alloy doctor` shows the cause and the remedy."
