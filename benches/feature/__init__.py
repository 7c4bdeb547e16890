"""The rows of `benches/features.py`. A row is named after its component or stage; a variant follows a `/`.

| file | what it has |
| --- | --- |
| `row.py` | what a row consists of |
| `trial.py` | the run of one program for one row |
| `sink.py` | the endpoint that counts what arrives |
| `table.py` | ratios, goals and the table |
| `feeds.py` | the ways in which an input reaches a program |
| `events.py`, `messages.py` | the inputs: events as lines, and as messages of each protocol |
| `stages.py`, `loki.py`, `otelcol.py`, `prometheus.py`, `pyroscope.py`, `discovery.py` | the rows of these components |
| `clusters.py` | the rows of components that read from Kubernetes or Docker |
| `commands.py` | the rows of `validate`, `convert`, a reload and the pages |
| `notes.py` | the components that are not timed here, each with the reason |
"""

from . import clusters, commands, discovery, loki, otelcol, prometheus, pyroscope, stages
from .notes import NOTES

__all__ = ["NOTES", "ROWS"]

SUBJECTS = (otelcol, prometheus, loki, stages, pyroscope, commands, clusters, discovery)
ROWS = [row for subject in SUBJECTS for row in subject.ROWS]
