"""A real Kubernetes cluster within a test, from packaged programs and without a registry.

The test's own namespaces are the control host, which pods reach at `HUB`. Each node has namespaces below these, so the kernel ends all pods when
the test ends. The cluster has no route to the outside, and changes no setting of the machine.

| file | what it has |
| --- | --- |
| `machine.py` | what the machine must allow; the cgroups and the scratch folder, and their removal |
| `images.py` | the images of the agent and of busybox |
| `control_plane.py` | the API server with its controllers, and the volumes |
| `dns.py` | the DNS server of the pods |
| `node.py`, `node.sh` | a node: its network, its files, and its first process |
| `pods.py` | the last known state of all pods, and their logs |
| `release.py` | a release of Helm |
"""
