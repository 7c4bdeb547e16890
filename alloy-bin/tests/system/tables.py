#!/usr/bin/env python3
"""Writes what other programs make of the input in tables of unit tests into these tables: tables.py filelog|operator

The table of otelcol.receiver.filelog is filled by the receiver of the OpenTelemetry Collector, that of the monitors by the generator of the Prometheus
operator. `.ci/build` makes both programs.
"""

import collections
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from lib.tools import restart_with

restart_with("yaml", ["PyYAML==6.0.5"])

import yaml
from lib import ROOT, need
from lib.otlp import items

Json = dict[str, Any]
# The scope of records without one of their own, which names the receiver's package.
OWN_SCOPE = "github.com/open-telemetry/opentelemetry-collector-contrib/receiver/filelogreceiver"


def value(any_value: Json) -> Any:
    """Returns a value of OTLP as JSON. Numbers with a fraction are marked, because JSON does not tell them apart."""
    (kind, content) = next(iter(any_value.items()), ("", None))
    match kind:
        case "intValue":
            return int(content)
        case "doubleValue":
            return {"double": float(content)}
        case "arrayValue":
            return [value(member) for member in content.get("values", [])]
        case "kvlistValue":
            return attributes(content)
    return content


def attributes(holder: Json, name: str = "values") -> Json:
    return {
        pair["key"]: value(pair.get("value", {}))
        for pair in sorted(holder.get(name, []), key=lambda pair: pair["key"])
    }


def fill_filelog(folder: Path) -> None:
    path = ROOT / "alloy-bin/crates/components/otelcol/src/filelog/table.json"
    rows = json.loads(path.read_text())
    config: Json = {
        "receivers": {},
        "exporters": {},
        "service": {"pipelines": {}, "telemetry": {"metrics": {"level": "none"}}},
    }
    for number, row in enumerate(rows):
        log = folder / str(number) / row.get("path", "app.log")
        log.parent.mkdir(parents=True)
        log.write_text("".join(f"{line}\n" for line in row["lines"]))
        config["receivers"][f"filelog/{number}"] = {
            "include": [str(log)],
            "start_at": "beginning",
            **row["arguments"],
        }
        config["exporters"][f"file/{number}"] = {"path": f"{folder}/{number}.json"}
        config["service"]["pipelines"][f"logs/{number}"] = {
            "receivers": [f"filelog/{number}"],
            "exporters": [f"file/{number}"],
        }
    (folder / "config.yaml").write_text(json.dumps(config))
    with subprocess.Popen([need("otelcol"), "--config", folder / "config.yaml"]) as collector:
        # Entries that may continue are complete after five seconds.
        time.sleep(9)
        collector.terminate()
    for number, row in enumerate(rows):
        row["expected"] = []
        for resource, scope, record in items(folder / f"{number}.json", "logs"):
            found = {
                name: content
                for name, content in record.items()
                if name != "observedTimeUnixNano" and content != ""
            }
            if "body" in found:
                found["body"] = value(found["body"])
            found |= {
                "attributes": attributes(record, "attributes"),
                "resource": attributes(resource, "attributes"),
            }
            if scope.get("name", "") not in ("", OWN_SCOPE):
                found["scope"] = scope["name"]
            row["expected"].append(
                json.loads(json.dumps(found).replace(f"{folder}/{number}/", "FOLDER/"))
            )
    path.write_text(json.dumps(rows, indent=1) + "\n")


def name_of(row: Json) -> str:
    return f"{row['monitor']['metadata']['namespace']}/{row['monitor']['metadata']['name']}"


def fill_operator(_: Path) -> None:
    path = ROOT / "alloy-bin/crates/components/kubernetes/src/prometheus/operator/table.json"
    table = json.loads(path.read_text())
    monitors: Json = collections.defaultdict(dict)
    for row in table["rows"]:
        monitors[row["plural"]][name_of(row)] = row["monitor"]
    made = subprocess.check_output([need("operator")], input=json.dumps(table | monitors).encode())
    jobs: dict[str, list[Json]] = {}
    for job in yaml.safe_load(made)["scrape_configs"]:
        # How targets are found is proven where there are some.
        job = {
            name: content
            for name, content in job.items()
            if not name.endswith(("_sd_configs", "static_configs"))
        }
        # Nor are there shards, and a Probe's ingresses are selected by their labels themselves.
        others = ("__tmp_hash", "__meta_kubernetes_ingress_labelpresent_")
        job["relabel_configs"] = [
            rule
            for rule in job["relabel_configs"]
            if not any(name in json.dumps(rule) for name in others)
        ]
        jobs.setdefault("/".join(job["job_name"].split("/")[1:3]), []).append(job)
    rows = []
    for row in table["rows"]:
        expected = ",\n    ".join(map(json.dumps, jobs[name_of(row)]))
        rows.append(
            f'  {{"plural": {json.dumps(row["plural"])}, "monitor": {json.dumps(row["monitor"])},\n   "expected": [\n    {expected}]}}'
        )
    held = [f'"{kind}": {json.dumps(table[kind])}' for kind in ("secrets", "configmaps")]
    path.write_text("{" + ",\n ".join(held) + ',\n "rows": [\n' + ",\n".join(rows) + "\n]}\n")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        {"filelog": fill_filelog, "operator": fill_operator}[sys.argv[1]](Path(temporary))
