"""What `kubelets.py` installs and judges. Each release has its own sources and receivers, so their outages are independent.

| file | what it has |
| --- | --- |
| `statefulset.py` | three members with claims, which share targets and log files |
| `daemonset.py` | an agent on each node, which reads the kubelet's logs |
| `deployment.py` | gateways for OTLP, with and without clustering |
| `without_volumes.py` | the default DaemonSet and a StatefulSet without claims, whose pods keep each other's data |
| `situations.py` | what else happens to the StatefulSet: a dead node, an upgrade from the last release, bad changes |
| `keys.py` | its keys, and an agent of another namespace that tries to join |
| `api_outage.py` | a crash of its container while the API server is away |
| `discovery.py` | the targets of `discovery.kubelet` |
| `scrapes.py` | targets that number their answers, and the Prometheus that must have each |
| `store.py` | a receiver of lines and spans that notes each arrival |
"""
