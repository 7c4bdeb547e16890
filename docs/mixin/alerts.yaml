# Alerts on the agents' own metrics, for Prometheus. Agents with the same label `job` are one cluster.
# docs/runbooks.md says what to do for each alert.
groups:
  - name: alloy-cluster
    rules:
      # Half of the members have to say so, because one that is cut off takes all others for dead.
      - alert: AlloyMemberDown
        expr: count by (job, member) (alloy_cluster_member_down) >= on (job) group_left count by (job) (cluster_node_info) / 2
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The member {{ $labels.member }} of {{ $labels.job }} has stopped answering without leaving the cluster."
          description: The other members have its targets and files. Data that it had not delivered may wait on its volume.
      # The last values of a removed agent may stay in the store. They count only for as long as its departure holds the alert back.
      - alert: AlloyMembersDisagree
        expr: count by (job) (count_values by (job) ("members", sum without (state) (last_over_time(cluster_node_peers[3m])))) > 1 unless on (job) changes(cluster_node_gossip_received_events_total[3m]) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The agents of {{ $labels.job }} see clusters of different sizes.
          description: >-
            The network is split, or agents of two clusters have the same job. Until this is repaired, several agents may scrape the same
            target. `alloy cluster status` shows which members an agent sees.
      - alert: AlloyConfigurationDrift
        expr: max by (job) (cluster_node_configuration_drift) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Agents of {{ $labels.job }} run different configurations.
          description: >-
            A change has not reached all of them, or some have refused it. Where it was refused, `alloy_config_last_load_successful` is 0 and
            the agent's log has the reason. Targets that only some agents discover may not be scraped.
      - alert: AlloyNotTakingShare
        expr: cluster_ready_for_traffic == 0 unless on (job, instance) cluster_node_info{state="terminating"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} runs, but takes no targets or files."
          description: It waits for more members (--cluster.wait-for-size), or another agent has the same name.
      - alert: AlloyKeysUnclaimed
        expr: sum by (job, component_id) (alloy_ownership_unclaimed) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} targets or files of {{ $labels.component_id }} are handled by members that do not own them."
          description: Their owners do not ask for them. The component is missing in the owners' configuration, or TCP between members is blocked.
      - alert: AlloyFlapping
        expr: increase(alloy_cluster_rejoins_total[15m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} was declared dead {{ $value }} times in 15 minutes although it was running."
          description: Packets are lost or late, or the machine stalls. --cluster.timing chooses a slower detection.
      - alert: AlloyMembersFaulty
        expr: alloy_cluster_problems > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} and {{ $value }} other members cannot work together ({{ $labels.kind }})."
          description: A port is blocked, a clock is off, or names, keys or versions differ. `alloy doctor` names the members and what to do.
  - name: alloy-delivery
    rules:
      - alert: AlloyEndpointBehind
        expr: alloy_wal_lag_seconds > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.component_id }} on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind."
          description: The endpoint is down, refuses data, or is too slow. Nothing is lost while the WAL has room. The page /delivery shows how much is used.
      - alert: AlloyDeliveryBlocked
        expr: alloy_endpoint_blocked_seconds > 300
        labels: { severity: warning }
        annotations:
          summary: "A request of {{ $labels.component_id }} on {{ $labels.instance }} keeps failing: {{ $labels.answer }}"
          description: >-
            {{ if $labels.behind_tenant }}All other tenants wait behind the tenant {{ $labels.behind_tenant }}. Repair that tenant at the endpoint, or give up its data: run
            `alloy tools set-aside skip --force DIRECTORY`{{ else }}The data behind it waits in the WAL. Repair the endpoint. If it works and will never take some items, run
            `alloy tools set-aside skip DIRECTORY`{{ end }} with the folder that `alloy doctor` names.
      - alert: AlloyDataSetAside
        expr: alloy_endpoint_set_aside_items > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.component_id }} on {{ $labels.instance }} has set {{ $value | humanize }} items aside."
          description: The endpoint keeps failing for a tenant, or for data that is sent again. `alloy doctor` has its answer. `alloy tools set-aside` skips or drops the data.
      - alert: AlloyLogNearlyFull
        expr: alloy_wal_disk_bytes / alloy_wal_limit_bytes > 0.8 and alloy_wal_lag_bytes / alloy_wal_limit_bytes > 0.5
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The WAL of {{ $labels.component_id }} on {{ $labels.instance }} is {{ $value | humanizePercentage }} full.
          description: At the limit, log files are not read and new samples are lost.
      - alert: AlloyDataDropped
        expr: increase(alloy_wal_dropped_records_total[10m]) > 0 or increase(alloy_wal_damaged_records_total[10m]) > 0 or increase(alloy_scrape_refused_samples_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.component_id }} on {{ $labels.instance }} has lost data."
          description: Data waited for longer than max_keepalive_time, was damaged on disk, or did not fit into the WAL.
      - alert: AlloyDataRefused
        expr: increase(alloy_wal_refused_items_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.component_id }} on {{ $labels.instance }} takes no new data."
          description: Its WAL is full or cannot be written. Clients that do not repeat their requests lose data, and so do scrapes. Log files wait.
      - alert: AlloySyslogDropped
        expr: increase(alloy_loki_source_syslog_udp_dropped_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.component_id }} on {{ $labels.instance }} has lost {{ $value | humanize }} syslog packets."
          description: UDP packets came faster than they were read. Let senders use TCP, or raise net.core.rmem_max.
      - alert: AlloyEndpointRefuses
        expr: increase(alloy_remote_write_samples_rejected_total[10m]) > 0 or increase(alloy_loki_write_rejected_entries_total[10m]) > 0 or increase(alloy_otelcol_exporter_rejected_items_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: An endpoint of {{ $labels.component_id }} has permanently refused data ({{ $labels.reason }}).
          description: The label `reason` says why. `out_of_order` after the failure of an agent concerns its last seconds, or a backlog that had no copy.
      - alert: AlloyEndpointRefusesEverything
        expr: alloy_endpoint_refuses > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: An endpoint of {{ $labels.component_id }} on {{ $labels.instance }} refuses every request ({{ $labels.reason }}).
          description: The credentials or the URL are wrong. /-/healthy has the endpoint's error message. Nothing is lost while the WAL has room.
      - alert: AlloyLogWithoutEndpoint
        expr: alloy_wal_unowned_logs > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} WALs on {{ $labels.instance }} have no endpoint, so their data is not sent."
          description: Their endpoints were removed. The page /delivery lists them, and the agent's log says how to deliver or remove the data.
      - alert: AlloyBacklogLeftBehind
        expr: max by (job, component_id) (alloy_wal_gone_members_records) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Members of {{ $labels.job }} are gone with {{ $value }} undelivered records of {{ $labels.component_id }}.
          description: The records have no copy, and are only on their volumes. `alloy doctor` names the members. Start them again before the wait for them ends.
      - alert: AlloyLogUnwritable
        expr: alloy_wal_unwritable > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The WAL of {{ $labels.component_id }} on {{ $labels.instance }} cannot be written, and new data is refused.
          description: The volume is full, read-only or defective. /-/healthy has the reason. Accepted data is still delivered.
      - alert: AlloyStorageFails
        expr: increase(alloy_wal_storage_failures_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: The disk for {{ $labels.component_id }} on {{ $labels.instance }} reports errors.
          description: Writes or syncs have failed, and were repeated successfully in new files. Check the volume.
  - name: alloy-agent
    rules:
      # An agent that was removed on purpose is no target any more, and has no `up`.
      - alert: AlloyAgentDown
        expr: up == 0 and on (job, instance) last_over_time(alloy_build_info[1d])
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The agent {{ $labels.instance }} of {{ $labels.job }} does not answer."
          description: It has crashed, cannot start, or cannot be reached. Nobody collects what only this agent has, such as the logs of its node.
      - alert: AlloyConfigurationRefused
        expr: alloy_config_last_load_successful == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has refused a configuration and keeps the old one."
          description: The agent's log and `alloy validate` list all errors with their lines.
      - alert: AlloyComponentUnhealthy
        expr: alloy_component_controller_running_components{health_type="unhealthy"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} components of {{ $labels.instance }} are unhealthy."
          description: /-/healthy and the page /components name them and the reason.
      - alert: AlloySlotsMissed
        expr: increase(alloy_scrape_slots_missed_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.component_id }} on {{ $labels.instance }} has missed {{ $value | humanize }} scrapes."
          description: An agent was down for longer than a scrape interval, scrapes take too long, or the machine is overloaded.
  - name: alloy-problems
    rules:
      - alert: AlloyDataLost
        expr: alloy_problems{severity="error", title="Data lost"} > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has lost data in the last 15 minutes."
          description: "`alloy doctor` shows the component, the count, the reason and the remedy."
      - alert: AlloyProblem
        expr: alloy_problems{severity!="notice", title!~"Data lost|Targets down"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has a problem: {{ $labels.title }}."
          description: "`alloy doctor` shows the cause and the remedy."
