"""The parts of `fault_drill.py`.

| file | what it has |
| --- | --- |
| `schedule.py` | from a seed to a list of faults; no I/O |
| `members.py` | the agents, each with a network namespace and a volume, and their configuration |
| `world.py` | the sources and endpoints around the agents |
| `faults.py` | how each fault is made |
| `evidence.py` | what has happened, what the sources served, and what is stored |
| `checker.py` | where the stored data differs from the served data; no I/O |
| `reported.py` | where the losses that members report differ from the real ones; no I/O |
| `allowed.py` | the differences that docs/concepts/what-can-be-lost.md allows; no I/O |
"""
