# promtool test rules alerts_test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a split cluster, and one that is whole
    interval: 1m
    input_series:
      - { series: 'cluster_node_peers{job="split", instance="a", state="participant"}', values: "3x2 2x12" }
      - { series: 'cluster_node_peers{job="split", instance="b", state="participant"}', values: "3x2 1x12" }
      - { series: 'cluster_node_gossip_received_events_total{job="split", instance="a", event="node_leave"}', values: "0x2 1x12" }
      - { series: 'cluster_node_gossip_received_events_total{job="split", instance="b", event="node_leave"}', values: "0x2 2x12" }
      - { series: 'cluster_node_peers{job="whole", instance="c", state="participant"}', values: "2x15" }
      - { series: 'cluster_node_peers{job="whole", instance="d", state="participant"}', values: "2x15" }
    alert_rule_test:
      - eval_time: 8m
        alertname: AlloyMembersDisagree
        exp_alerts:
          - exp_labels: { severity: warning, job: split }
            exp_annotations:
              summary: The agents of split see clusters of different sizes.
              description: >-
                The network is split, or agents of two clusters have the same job. Until this is repaired, several agents may scrape the same
                target. `alloy cluster status` shows which members an agent sees.
  - name: a scale-down and a rollout, whose removed agents leave their last values
    interval: 1m
    input_series:
      - { series: 'cluster_node_peers{job="down", instance="a", state="participant"}', values: "5x2 4 3 2x10" }
      - { series: 'cluster_node_gossip_received_events_total{job="down", instance="a", event="node_leave"}', values: "0x2 1 2 3x10" }
      - { series: 'cluster_node_peers{job="down", instance="c", state="participant"}', values: "5x2 4 3" }
      - { series: 'cluster_node_peers{job="down", instance="d", state="participant"}', values: "5x2 4" }
      - { series: 'cluster_node_peers{job="down", instance="e", state="participant"}', values: "5x2" }
      - { series: 'cluster_node_peers{job="rollout", instance="new", state="participant"}', values: "_x3 3x12" }
      - { series: 'cluster_node_gossip_received_events_total{job="rollout", instance="new", event="node_leave"}', values: "_x3 0 1 2x10" }
      - { series: 'cluster_node_peers{job="rollout", instance="old", state="participant"}', values: "3x2 4" }
      - { series: 'cluster_node_peers{job="rollout", instance="older", state="participant"}', values: "3x3 4" }
    alert_rule_test:
      - { eval_time: 4m, alertname: AlloyMembersDisagree, exp_alerts: [] }
      - { eval_time: 5m, alertname: AlloyMembersDisagree, exp_alerts: [] }
      - { eval_time: 6m, alertname: AlloyMembersDisagree, exp_alerts: [] }
      - { eval_time: 7m, alertname: AlloyMembersDisagree, exp_alerts: [] }
      - { eval_time: 8m, alertname: AlloyMembersDisagree, exp_alerts: [] }
      - { eval_time: 9m, alertname: AlloyMembersDisagree, exp_alerts: [] }
      - { eval_time: 10m, alertname: AlloyMembersDisagree, exp_alerts: [] }
      - { eval_time: 11m, alertname: AlloyMembersDisagree, exp_alerts: [] }
  - name: a dead member, one that has returned, and one that only a cut-off member takes for dead
    interval: 1m
    input_series:
      - { series: 'cluster_node_info{job="dead", instance="a", state="participant"}', values: "1x10" }
      - { series: 'cluster_node_info{job="dead", instance="b", state="participant"}', values: "1x10" }
      - { series: 'cluster_node_info{job="dead", instance="c", state="participant"}', values: "1x1" }
      - { series: 'alloy_cluster_member_down{job="dead", instance="a", member="c"}', values: "_x2 1x8" }
      - { series: 'alloy_cluster_member_down{job="dead", instance="b", member="c"}', values: "_x2 1x8" }
      - { series: 'cluster_node_info{job="back", instance="a", state="participant"}', values: "1x10" }
      - { series: 'alloy_cluster_member_down{job="back", instance="a", member="b"}', values: "_x2 1 stale" }
      - { series: 'cluster_node_info{job="cut", instance="a", state="participant"}', values: "1x10" }
      - { series: 'cluster_node_info{job="cut", instance="b", state="participant"}', values: "1x10" }
      - { series: 'cluster_node_info{job="cut", instance="c", state="participant"}', values: "1x10" }
      - { series: 'alloy_cluster_member_down{job="cut", instance="c", member="a"}', values: "1x10" }
    alert_rule_test:
      - eval_time: 5m
        alertname: AlloyMemberDown
        exp_alerts:
          - exp_labels: { severity: warning, job: dead, member: c }
            exp_annotations:
              summary: The member c of dead has stopped answering without leaving the cluster.
              description: The other members have its targets and files. Data that it had not delivered may wait on its volume.
  - name: a dead pod of a DaemonSet, one that a rollout has removed, one that has restarted, and another program
    interval: 1m
    input_series:
      - { series: 'up{job="pods", instance="dead"}', values: "1x2 0x20" }
      - { series: 'alloy_build_info{job="pods", instance="dead"}', values: "1x2 stale" }
      - { series: 'up{job="pods", instance="removed"}', values: "1x2 0 stale" }
      - { series: 'alloy_build_info{job="pods", instance="removed"}', values: "1x2 stale" }
      - { series: 'up{job="pods", instance="restarted"}', values: "1x6 0 0 1x14" }
      - { series: 'alloy_build_info{job="pods", instance="restarted"}', values: "1x6 stale _ 1x14" }
      - { series: 'up{job="pods", instance="other"}', values: "0x22" }
    alert_rule_test:
      - eval_time: 8m
        alertname: AlloyAgentDown
        exp_alerts: &dead
          - exp_labels: { severity: critical, job: pods, instance: dead }
            exp_annotations:
              summary: The agent dead of pods does not answer.
              description: It has crashed, cannot start, or cannot be reached. Nobody collects what only this agent has, such as the logs of its node.
      - { eval_time: 20m, alertname: AlloyAgentDown, exp_alerts: *dead }
  - name: a member that waits, and one that has left with its last values
    interval: 1m
    input_series:
      - { series: 'cluster_ready_for_traffic{job="a", instance="waits"}', values: "0x10" }
      - { series: 'cluster_node_info{job="a", instance="waits", state="viewer"}', values: "1x10" }
      - { series: 'cluster_ready_for_traffic{job="a", instance="left"}', values: "1 0 0 0" }
      - { series: 'cluster_node_info{job="a", instance="left", state="terminating"}', values: "_ 1 1 1" }
    alert_rule_test:
      - eval_time: 7m
        alertname: AlloyNotTakingShare
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: waits }
            exp_annotations:
              summary: waits runs, but takes no targets or files.
              description: It waits for more members (--cluster.wait-for-size), or another agent has the same name.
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
