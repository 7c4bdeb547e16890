"""The parts of `fault_drill.py`.

| file | what it has |
| --- | --- |
| `schedule.py` | from a seed, or a name in `schedules.txt`, to a list of faults |
| `members.py` | the agents, each with a network namespace and a volume, and their configuration |
| `world.py` | the sources and endpoints around the agents |
| `faults.py` | how each fault is made |
| `day.py`, `usage.py` | the run of many seeds after each other; the resources that a member keeps |
| `wire.py` | the samples and times in requests |
| `evidence.py` | what has happened, what the sources served, and what is stored |
| `differences.py` | where the stored data differs from the served data |
| `reported.py` | where the losses that members report differ from the real ones |
| `hits.py` | the members and targets that each fault has touched |
| `limits.py`, `table.py` | the tables of times and budgets, which the simulations have, too |
| `budgets.py`, `partition_limits.py`, `restart_limits.py`, `discovery_limits.py` | what each fault may cost |
| `restart_delays.py` | how long a member that starts may wait for the others |
| `checker.py` | which budget pays for each difference, and the age of each target's newest sample |
| `injection.py` | the test of the checker |
| `verdict.py` | the report of a run |
"""
