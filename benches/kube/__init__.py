"""The parts of `benches/kubernetes.py`.

| file | what it has |
| --- | --- |
| `objects.py` | pods, and the objects of their services |
| `world.py` | the API server with these objects, and the replacement of pods |
| `targets.py`, `responder.py` | the pages of all pods, and the sink |
| `figures.py` | CPU time and memory of programs, tables, goals |
| `scale.py` | the benchmark of a cluster |
| `compare.py`, `contenders.py` | the comparison with other programs |
"""
