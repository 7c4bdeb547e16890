"""The agents. Each has a network namespace on a bridge, and a tmpfs as its volume."""

import re
import threading

from lib import FOLDER, Program, run

from .evidence import BACKLOG_WAIT_S, DECISION_WAIT_S, INTERVAL_S, SPAN_RETRY_S, Report
from .schedule import NAMES

# The address of the drill itself on the bridge, with the sources and endpoints.
WORLD, WORLD_PORT = "10.30.0.1", 9000
ADDRESSES = {name: f"10.30.0.{11 + index}" for index, name in enumerate(NAMES)}
OTLP_PORT = 4318
SHARED = FOLDER / "shared"
LOGS = FOLDER / "logs"


def configuration(label: str, revision: int) -> str:
    """Remote write has its default settings. The other endpoints retry sooner than by default, to keep the drill short."""
    world = f"http://{WORLD}:{WORLD_PORT}"
    return f"""
logging {{ levels = {{ "alloy_bin::ownership" = "debug" }} }}
discovery.http "all" {{ url = "{world}/targets"; refresh_interval = "2s" }}
prometheus.scrape "all" {{
  targets = discovery.http.all.targets; forward_to = [prometheus.remote_write.store.receiver]
  scrape_interval = "{INTERVAL_S}s"; scrape_timeout = "{INTERVAL_S}s"; sample_limit = {1000 + revision}; clustering {{ enabled = true }}
}}
prometheus.remote_write "store" {{ endpoint {{ url = "{world}/samples" }}; wal {{ segment_bytes = "1MiB" }} }}

local.file_match "all" {{ path_targets = [{{ __path__ = "{SHARED}/*.log", release = "{label}" }}] }}
loki.source.file "all" {{ targets = local.file_match.all.targets; forward_to = [loki.write.store.receiver]; clustering {{ enabled = true }} }}
loki.write "store" {{ endpoint {{ url = "{world}/lines"; max_backoff_period = "2s" }}; wal {{ segment_bytes = "1MiB" }} }}

otelcol.receiver.otlp "all" {{
  http {{ endpoint = "0.0.0.0:{OTLP_PORT}" }}
  output {{
    traces = [otelcol.processor.tail_sampling.errors.input, otelcol.connector.spanmetrics.all.input]; metrics = [otelcol.exporter.prometheus.store.input]
  }}
}}
otelcol.connector.spanmetrics "all" {{
  metrics_flush_interval = "{INTERVAL_S}s"; exclude_dimensions = ["span.name", "status.code"]; dimension {{ name = "group" }}; clustering {{ enabled = true }}
  histogram {{ disable = true; explicit {{ }} }}; output {{ metrics = [otelcol.exporter.prometheus.store.input] }}
}}
otelcol.exporter.prometheus "store" {{ forward_to = [prometheus.remote_write.store.receiver] }}
otelcol.processor.tail_sampling "errors" {{
  decision_wait = "{DECISION_WAIT_S}s"; clustering {{ enabled = true }}
  policy {{ name = "errors"; type = "status_code"; status_code {{ status_codes = ["ERROR"] }} }}
  output {{ traces = [otelcol.exporter.otlphttp.store.input] }}
}}
otelcol.exporter.otlphttp "store" {{
  client {{ endpoint = "{world}" }}; retry_on_failure {{ initial_interval = "500ms"; max_interval = "{SPAN_RETRY_S}s" }}; wal {{ segment_bytes = "1MiB" }}
}}
""".replace("; ", "\n")


def sums_of_tenants() -> str:
    """Returns the further components of a day. Their pods come and go, and belong to two tenants."""
    world = f"http://{WORLD}:{WORLD_PORT}"
    return f"""
discovery.http "pods" {{ url = "{world}/pods"; refresh_interval = "2s" }}
prometheus.scrape "pods" {{
  targets = discovery.http.pods.targets; forward_to = [prometheus.remote_write.tenants.receiver]
  scrape_interval = "{INTERVAL_S}s"; scrape_timeout = "{INTERVAL_S}s"; clustering {{ enabled = true; group_by = ["service"] }}
  aggregate {{ match = `{{__name__="requests_total"}}`; without = ["instance", "pod"] }}
}}
prometheus.remote_write "tenants" {{ endpoint {{ url = "{world}/sums"; tenant_label = "team" }}; wal {{ segment_bytes = "1MiB" }} }}
""".replace("; ", "\n")


def make_network() -> None:
    # `ip netns` keeps its names below /run. This mount is seen by the drill alone.
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    run(
        "ip",
        "-batch",
        "-",
        text=f"link add name drill type bridge\naddress add {WORLD}/24 dev drill\nlink set drill up\n",
    )


class Member(Program):
    def __init__(self, name: str, program: str, more_components: str) -> None:
        self.more_components = more_components
        self.volume, self.config = FOLDER / f"{name}-volume", FOLDER / f"{name}.alloy"
        flags = [
            f"--storage.path={self.volume}",
            f"--server.http.listen-addr={ADDRESSES[name]}:12345",
            "--cluster.enabled",
            f"--cluster.node-name={name}",
            f"--cluster.join-addresses={','.join(ADDRESSES.values())}",
        ]
        if "--cluster.backlog-wait" in run(program, "run", "--help"):
            flags.append(f"--cluster.backlog-wait={BACKLOG_WAIT_S}s")
        super().__init__(
            name,
            ["nsenter", f"--net=/run/netns/{name}", program, "run", self.config, *flags],
            12345,
            "/-/ready",
        )
        self.host, self.log = ADDRESSES[name], LOGS / f"{name}.log"
        # Held by the fault that signals or starts the process.
        self.lock = threading.Lock()
        # No agent can start on a new volume that is full. Delays can make such faults overlap, although their schedule does not.
        self.volume_lock = threading.Lock()
        # Whether clients are sent to it, as by a Service of Kubernetes.
        self.is_in_service = False
        self.configure("first", 0)
        self.volume.mkdir()
        self.mount_volume()
        run(
            "ip",
            "-batch",
            "-",
            text=f"netns add {name}\nlink add name {name} type veth peer name eth0 netns {name}\nlink set {name} master drill up\n",
        )
        run(
            "ip",
            "-netns",
            name,
            "-batch",
            "-",
            text=f"address add {self.host}/24 dev eth0\nlink set eth0 up\nlink set lo up\n",
        )

    def configure(self, label: str, revision: int) -> None:
        draft = self.config.with_suffix(".draft")
        draft.write_text(configuration(label, revision) + self.more_components)
        draft.replace(self.config)

    def mount_volume(self) -> None:
        run("mount", "-t", "tmpfs", "-o", "size=96m", "tmpfs", self.volume)

    def replace_volume(self) -> None:
        run("umount", self.volume)
        self.mount_volume()

    def report(self) -> Report:
        lost: dict[tuple[str, str], int] = {}
        for line in self.get("/metrics").splitlines():
            if line.startswith("alloy_component_discarded_items_total") and 'fate="lost"' in line:
                labels = dict(re.findall(r'(\w+)="([^"]*)"', line))
                key = labels["component_id"], labels["reason"]
                lost[key] = lost.get(key, 0) + int(float(line.split()[-1]))
        return Report(self.name, self.total("process_start_time_seconds"), lost)

    def is_running(self) -> bool:
        return self.child is not None and self.child.poll() is None


def filter_packets(action: str, receiver: str | None, senders: list[str]) -> None:
    """Adds (`-A`) or deletes (`-D`) rules by which a member, or else the drill itself, drops the packets from these addresses."""
    enter = ["nsenter", f"--net=/run/netns/{receiver}"] if receiver else []
    run(
        *enter,
        "iptables",
        "--wait",
        action,
        "INPUT",
        "--source",
        ",".join(senders),
        "--jump",
        "DROP",
    )
