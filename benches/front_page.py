#!/usr/bin/env python3
"""The CPU time that an open front page costs with 20,000 targets: benches/front_page.py AGENT [OTHER_AGENT...]

The page is fetched every 5 s by a browser. Here it is fetched 20 times in a row, and the time that the agent takes for as long without it is subtracted.
Nobody answers for the targets, which is the most expensive case: each has an error. Needs Linux.
"""

import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request

TARGETS, VIEWS, REFRESH_S, INTERVAL_S = 20_000, 20, 5, 60


def cpu_s(process: int) -> float:
    fields = pathlib.Path(f"/proc/{process}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def measure(program: str, folder: pathlib.Path, closed_port: int) -> float:
    """Returns the CPU seconds of one view."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    groups = [
        {"targets": [f"127.0.0.1:{closed_port}"], "labels": {"node": str(index)}}
        for index in range(TARGETS)
    ]
    (folder / "targets.json").write_text(json.dumps(groups))
    (folder / "config.alloy").write_text(
        f"""
        logging {{ level = "error" }}
        discovery.file "all" {{ files = ["{folder}/targets.json"] }}
        prometheus.scrape "all" {{
            targets = discovery.file.all.targets; forward_to = []; scrape_interval = "{INTERVAL_S}s"; clustering {{ enabled = true }}
        }}""".replace("; ", "\n")
    )
    flags = [
        f"--storage.path={folder}/data",
        f"--server.http.listen-addr={address}",
        "--cluster.enabled",
    ]
    agent = subprocess.Popen([program, "run", folder / "config.alloy", *flags])
    try:
        # After one interval, each target has been scraped.
        time.sleep(INTERVAL_S + 10)
        begin, before = time.monotonic(), cpu_s(agent.pid)
        for _ in range(VIEWS):
            urllib.request.urlopen(f"http://{address}/", timeout=60).read()
        took_s, viewed = time.monotonic() - begin, cpu_s(agent.pid)
        time.sleep(5)
        return (viewed - before - (cpu_s(agent.pid) - viewed) / 5 * took_s) / VIEWS
    finally:
        agent.kill()
        agent.wait()


if __name__ == "__main__":
    for path in sys.argv[1:]:
        # A port that is bound and does not listen refuses connections.
        with tempfile.TemporaryDirectory() as directory, socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            view_s = measure(path, pathlib.Path(directory), closed.getsockname()[1])
        print(f"{path}: {view_s * 1000:.0f} ms for each view, {view_s / REFRESH_S:.2%} of a core")
