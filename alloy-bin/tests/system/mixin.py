#!/usr/bin/env python3
"""The alerts and the dashboard of docs/mixin: promtool finds them right, and the agent's metrics, too, and every metric in them is one that an agent shows."""

import json
import re

from lib import FOLDER, ROOT, Agent, fail, main, run, say, start, wait_until

MIXIN = ROOT / "docs/mixin"
OURS = re.compile(
    r"\b(?:alloy|cluster|prometheus_remote|prometheus_scrape|loki|otelcol)_[a-z0-9_]+"
)
TRANSPORT = "rx_bytes_total rx_packets_failed_total rx_packets_total tx_bytes_total tx_packets_failed_total tx_packets_total"
# The metrics that Grafana's dashboards and alerts for Alloy use, by what their names begin with. docs/guides/from-alloy.md lists the others,
# which this agent does not have.
GRAFANAS = {
    "alloy_": """build_info component_controller_running_components component_dependencies_wait_seconds component_evaluation_seconds
        component_evaluation_slow_seconds config_hash resources_machine_rx_bytes_total resources_machine_tx_bytes_total
        resources_process_cpu_seconds_total resources_process_resident_memory_bytes""",
    "cluster_": "minimum_size node_gossip_health_score node_gossip_received_events_total node_info node_peers transport_streams",
    "cluster_transport_": TRANSPORT,
    "cluster_transport_stream_": TRANSPORT,
    "loki_": """source_file_files_active_total source_file_read_lines_total write_dropped_bytes_total write_entry_propagation_latency_seconds
        write_request_duration_seconds write_request_size_bytes write_sent_bytes_total""",
    "otelcol_exporter_": """send_failed_log_records_total send_failed_metric_points_total send_failed_spans_total sent_log_records_total
        sent_metric_points_total sent_spans_total""",
    "otelcol_processor_batch_": "batch_send_size metadata_cardinality timeout_trigger_send_total",
    "otelcol_receiver_": """accepted_log_records_total accepted_metric_points_total accepted_spans_total refused_log_records_total
        refused_metric_points_total refused_spans_total""",
    "prometheus_remote_storage_": """bytes_total highest_timestamp_in_seconds metadata_bytes_total queue_highest_sent_timestamp_seconds
        samples_failed_total samples_retried_total samples_total sent_batch_duration_seconds shards shards_max shards_min""",
    "prometheus_remote_write_wal_": "samples_appended_total storage_active_series",
}
# promtool would name these otherwise; dashboards and alerts for Alloy know them so.
ALLOYS_OWN_NAMES = {
    "alloy_component_evaluation_slow_seconds",
    "loki_source_file_file_bytes_total",
    "loki_source_file_files_active_total",
    "prometheus_scrape_targets_gauge",
}
# One of each kind of component that the mixin speaks of. Nobody answers them.
ONE = Agent(
    "agent",
    f"""
prometheus.exporter.self "a" {{ }}
prometheus.scrape "a" {{
  targets = prometheus.exporter.self.a.targets; forward_to = [prometheus.remote_write.a.receiver]; scrape_interval = "1s"; scrape_timeout = "1s"
  clustering {{ enabled = true }}
}}
prometheus.remote_write "a" {{ endpoint {{ url = "http://127.0.0.1:1/write" }} }}
loki.source.file "a" {{ targets = [{{ __path__ = "{FOLDER}/a.log" }}]; forward_to = [loki.write.a.receiver] }}
loki.write "a" {{ endpoint {{ url = "http://127.0.0.1:1/push" }} }}
loki.source.syslog "a" {{ listener {{ address  = "127.0.0.1:6000"; protocol = "udp" }}; forward_to = [loki.write.a.receiver] }}
otelcol.receiver.otlp "a" {{ http {{ endpoint = "127.0.0.1:4318" }}; output {{ metrics = [otelcol.processor.batch.a.input] }} }}
otelcol.processor.batch "a" {{ output {{ metrics = [otelcol.exporter.otlphttp.a.input] }} }}
otelcol.exporter.otlphttp "a" {{ client {{ endpoint = "http://127.0.0.1:1" }} }}
""",
    "--cluster.enabled=true",
)
DYING = Agent(
    "dying",
    "",
    "--cluster.enabled",
    "--cluster.node-name=dying",
    f"--cluster.join-addresses=127.0.0.1:{ONE.port}",
)
SINGLE = Agent("single", "")
# One place to join cannot be read, and nobody answers at the other.
LONELY = Agent(
    "lonely", "", "--cluster.enabled", f"--cluster.join-addresses=file+{FOLDER}/missing,127.0.0.1:1"
)


def test() -> None:
    start(ONE, SINGLE, LONELY)
    # Alerts compare these between the agents of a job.
    for metric in ("cluster_node_info", "cluster_node_peers"):
        if (ONE.total(metric), SINGLE.total(metric)) != (1, 0):
            fail(f"a member must have {metric}, and an agent without a cluster must not")
    errors = re.compile(
        r"127.0.0.1:1: nobody has answered yet; file\+\S+missing: [^;]*No such file"
    )
    wait_until(
        "each place to join has its error",
        lambda: errors.search(LONELY.get("/api/v0/cluster/problems")),
    )
    start(DYING)
    wait_until("they meet", lambda: ONE.total("cluster_node_peers") == 2)
    DYING.kill()
    wait_until("one is dead", lambda: ONE.total("alloy_cluster_member_down", '"dying"') == 1)
    complaints = run(
        "sh", "-c", "promtool check metrics 2>&1 || true", text=ONE.get("/metrics")
    ).splitlines()
    if complaints := [line for line in complaints if line.split(" ")[0] not in ALLOYS_OWN_NAMES]:
        fail(f"promtool does not like the agent's metrics: {'; '.join(complaints)}")
    run("promtool", "check", "rules", MIXIN / "alerts.yaml")
    run("promtool", "test", "rules", MIXIN / "alerts_test.yaml")
    queries = [
        target["expr"]
        for panel in json.loads((MIXIN / "dashboard.json").read_text())["panels"]
        for target in panel["targets"]
    ]
    alerts = re.findall(r"^ +expr: (.*)$", (MIXIN / "alerts.yaml").read_text(), re.MULTILINE)
    used = {name for text in queries + alerts for name in OURS.findall(text)}
    grafanas = {beginning + name for beginning, names in GRAFANAS.items() for name in names.split()}
    unknown = (used | grafanas) - set(
        re.findall(r"^# TYPE (\S+)", ONE.get("/metrics"), re.MULTILINE)
    )
    if not queries or not alerts or unknown:
        fail(f"no agent shows {sorted(unknown)}")
    # promtool reads each query as if it were a rule.
    texts = [query.replace("$__rate_interval", "5m").replace('"$job"', '".*"') for query in queries]
    rules = [{"record": f"a:{number}", "expr": text} for number, text in enumerate(texts)]
    (FOLDER / "queries.json").write_text(json.dumps({"groups": [{"name": "a", "rules": rules}]}))
    run("promtool", "check", "rules", "queries.json")
    say(f"{len(alerts)} alerts and {len(queries)} queries, of {len(used)} metrics that there are")


if __name__ == "__main__":
    main(test, "OK: every metric is there, and every query can be read.")
