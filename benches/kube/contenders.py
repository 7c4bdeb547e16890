"""The programs of the comparison, with configurations that mean the same."""

import dataclasses
import itertools
import json
import subprocess

from lib import FOLDER, OPTIONS, Agent, Program
from lib.kubernetes import BY_HAND, CERTIFICATE, HOST

from .objects import PORTS
from .targets import SINK, SINK_COMPONENT

PORT_LABELS = {
    "pod": "__meta_kubernetes_pod_container_port_name",
    "endpointslice": "__meta_kubernetes_endpointslice_port_name",
}
# Among so many shards, the first one has no target.
SHARDS = 1_000_000_007
NUMBERS = itertools.count(1)
FIRST_PORT = 13000
CONFIG = """
discovery.kubernetes "all" {{
    role = "{role}"
    {client}
    namespaces {{ names = {namespaces} }}
}}
discovery.relabel "all" {{
    targets = discovery.kubernetes.all.targets
    {rules}
}}
prometheus.scrape "all" {{
    targets         = discovery.relabel.all.output
    metrics_path    = "/metrics/{number}"
    scrape_interval = "{interval}s"
    scrape_timeout  = "{interval}s"
    forward_to      = [prometheus.remote_write.sink.receiver]
    clustering {{ enabled = true }}
}}
"""


@dataclasses.dataclass
class Job:
    """The work of one process. The targets recognize the process by `number`."""

    mode: str
    role: str
    namespaces: list[str]
    number: int = dataclasses.field(default_factory=lambda: next(NUMBERS))

    def rules(self) -> list[dict[str, object]]:
        return [
            {"source_labels": [PORT_LABELS[self.role]], "regex": "metrics", "action": "keep"},
            {"source_labels": ["__meta_kubernetes_namespace"], "target_label": "namespace"},
            {"source_labels": ["__meta_kubernetes_pod_name"], "target_label": "pod"},
        ]

    def write_yaml(self, rules: list[dict[str, object]], **more: object) -> str:
        """Writes a configuration of Prometheus, and returns its path."""
        discovery = {
            "role": self.role,
            "api_server": f"https://{HOST}:6443",
            "bearer_token_file": f"{FOLDER}/token",
            "tls_config": {"ca_file": str(CERTIFICATE)},
            "namespaces": {"names": self.namespaces},
        }
        job = {
            "job_name": "all",
            "metrics_path": f"/metrics/{self.number}",
            "scrape_interval": f"{OPTIONS.interval}s",
            "scrape_timeout": f"{OPTIONS.interval}s",
            "kubernetes_sd_configs": [discovery],
            "relabel_configs": rules,
        }
        path = FOLDER / f"job-{self.number}.yml"
        path.write_text(json.dumps({"scrape_configs": [job], **more}))
        return str(path)


def alloy(path: str, job: Job) -> Program:
    rules = (
        "; ".join(f"{name} = {json.dumps(value)}" for name, value in rule.items())
        for rule in job.rules()
    )
    config = CONFIG.format(
        role=job.role,
        client=BY_HAND,
        namespaces=json.dumps(job.namespaces),
        rules="\n".join(f"rule {{ {rule} }}" for rule in rules),
        number=job.number,
        interval=OPTIONS.interval,
    )
    agent = Agent(f"alloy-{job.number}", config + SINK_COMPONENT)
    agent.program = path
    agent.flags = ["--cluster.enabled", "--cluster.advertise-address=127.0.0.1"]
    if job.mode == "foreign":
        agent.flags.append("--cluster.wait-for-size=100")
    return agent


def prometheus(path: str, job: Job) -> Program:
    name, port, rules = f"prometheus-{job.number}", FIRST_PORT + job.number, job.rules()
    if job.mode == "foreign":
        rules += [
            {
                "source_labels": ["__address__"],
                "modulus": SHARDS,
                "target_label": "__tmp_shard",
                "action": "hashmod",
            },
            {"source_labels": ["__tmp_shard"], "regex": "0", "action": "keep"},
        ]
    # Version 3 has a flag for the agent mode. Not every build knows its version.
    usage = subprocess.check_output([path, "--help"], stderr=subprocess.STDOUT, text=True)
    command = [
        path,
        "--agent" if "--[no-]agent" in usage else "--enable-feature=agent",
        f"--config.file={job.write_yaml(rules, remote_write=[{'url': SINK}])}",
        f"--storage.agent.path={FOLDER}/{name}",
        f"--web.listen-address=127.0.0.1:{port}",
    ]
    return Program(name, command, port)


def vmagent(path: str, job: Job) -> Program:
    name, port = f"vmagent-{job.number}", FIRST_PORT + job.number
    command = [
        path,
        f"-promscrape.config={job.write_yaml(job.rules())}",
        # The others pass changes on within 5 s, too. The default is 30 s.
        "-promscrape.kubernetesSDCheckInterval=5s",
        f"-remoteWrite.url={SINK}",
        f"-remoteWrite.tmpDataPath={FOLDER}/{name}",
        f"-httpListenAddr=127.0.0.1:{port}",
    ]
    if job.mode == "foreign":
        command += [f"-promscrape.cluster.membersCount={SHARDS}", "-promscrape.cluster.memberNum=0"]
    return Program(name, command, port)


def pods_known(program: Program) -> float:
    """Returns the number of pods that the program has discovered."""
    program.is_alive()
    if program.name.startswith("vmagent"):
        return program.total("vm_promscrape_discovery_kubernetes_objects", 'role="pod"')
    return program.total("prometheus_sd_discovered_targets") / len(PORTS)


def updates_seen(program: Program, role: str) -> float:
    """Returns the number of updates to objects of this role. Each replaced pod makes one."""
    lines = [line for line in program.get("/metrics").splitlines() if f'role="{role}"' in line]
    return sum(
        float(line.split()[-1])
        for line in lines
        if 'event="update"' in line or "kubernetes_objects_updated_total" in line
    )
