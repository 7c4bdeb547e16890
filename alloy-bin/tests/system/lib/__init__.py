"""What the system tests share: what is imported here is what most of them need.

| file | what it has |
| --- | --- |
| `testing.py` | a test: its command line, its namespaces, its end |
| `programs.py` | programs that are started, asked, killed and ended: agents, Prometheus and others |
| `received.py` | lines and samples that agents write to a test |
| `servers.py` | HTTP servers of a test, certificates |
| `pages.py` | pages of metrics, and how two of them differ |
| `browser.py` | Chromium, and the checks that hold for each page |
| `databases.py` | servers of PostgreSQL and Redis, and the comparison of exporters |
| `otlp.py` | messages of OTLP |
| `embedded.py` | examples that are built outside the checkout |
| `podman.py` | the command of Podman |
| `tools.py` | packages from registries |
| `kubernetes.py` | an API server with etcd, and objects for it |
| `mock_api.py` | a Kubernetes API in memory |

Each script has its own network and its own folder `/tmp/alloy-test`, so it can use fixed ports and paths, whatever else
runs. In the configurations of agents, `; ` ends a line.
"""

from .programs import (
    CACHE,
    FOLDER,
    OPTIONS,
    ROOT,
    Agent,
    Program,
    Prometheus,
    cluster,
    dnsmasq,
    fail,
    find,
    members_agree,
    need,
    run,
    start,
    wait_until,
)
from .testing import main, say

__all__ = [
    "CACHE",
    "FOLDER",
    "OPTIONS",
    "ROOT",
    "Agent",
    "Program",
    "Prometheus",
    "cluster",
    "dnsmasq",
    "fail",
    "find",
    "main",
    "members_agree",
    "need",
    "run",
    "say",
    "start",
    "wait_until",
]
