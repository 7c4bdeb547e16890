#!/usr/bin/env python3
"""A real Prometheus writes to an agent that is killed again and again, and the agent writes to another Prometheus.

The first Prometheus scrapes itself and a node exporter every second, and has the default settings for remote write. Afterwards both are asked
for every sample of the same time: none may be lost, and none may have another value. A Prometheus that knows remote write 2.0 uses it.
"""

import random
import subprocess
import time

from lib import Agent, Program, Prometheus, fail, main, need, say, start, wait_until

CATCH_UP_S = 60
SINK, SOURCE = (
    Prometheus("sink", port=9091),
    Prometheus(
        "source",
        """\
global: {scrape_interval: 1s, scrape_timeout: 1s, external_labels: {from: source}}
scrape_configs:
  - {job_name: both, static_configs: [{targets: ["127.0.0.1:9090", "127.0.0.1:9100"]}]}
remote_write:
  - url: http://127.0.0.1:9000/api/v1/metrics/write
    send_exemplars: true
""",
    ),
)
EXPORTER = Program(
    "exporter", ["prometheus-node-exporter", "--web.listen-address=127.0.0.1:9100"], 9100
)
RECEIVER = Agent(
    "receiver",
    SINK.component
    + """
prometheus.receive_http "all" { http { listen_address = "127.0.0.1"; listen_port = 9000 }; forward_to = [prometheus.remote_write.store.receiver] }
""",
)


def test() -> None:
    about = subprocess.run(
        [need("prometheus"), "--help"], capture_output=True, check=False, text=True
    )
    version = "2.0" if "accepted-protobuf-messages" in about.stdout + about.stderr else "1.0"
    if version == "2.0":
        SOURCE.config += "    protobuf_message: io.prometheus.write.v2.Request\n"
    start(SINK, EXPORTER, RECEIVER, SOURCE)
    wait_until("samples arrive", lambda: newest() > 0)
    begun = time.time() + 2
    # Once it is away for longer than a request may take.
    for away_s in (random.uniform(0, 2), random.uniform(0, 2), 12, random.uniform(0, 2)):
        time.sleep(random.uniform(1, 5))
        RECEIVER.kill()
        time.sleep(away_s)
        RECEIVER.launch()
    ended = time.time()
    wait_until("what came during the kills has arrived", lambda: newest() > ended + 1)
    # The sink refuses a request that repeats samples. While the agent searches for them, other series are behind `up`.
    theirs, deadline = samples(SOURCE, begun, ended), time.monotonic() + CATCH_UP_S
    while (wrong := differences(theirs, begun, ended)) and time.monotonic() < deadline:
        time.sleep(2)
    refused = SOURCE.total("prometheus_remote_storage_samples_failed_total")
    say(
        f"remote write {version}: {len(theirs)} samples of {len({key[0] for key in theirs})} series in {ended - begun:.0f} s, while the agent was killed "
        f"four times: {len(wrong)} are lost or have other values, {refused:.0f} were given up by the sender"
    )
    if wrong or refused or len(theirs) < 5000:
        fail(f"the samples are not the same, such as {sorted(wrong)[:3]}")


def differences(
    theirs: dict[tuple[str, float], str], begun: float, ended: float
) -> list[tuple[str, float]]:
    """Returns the samples that the sink lacks, or has with another value."""
    ours = samples(SINK, begun, ended)
    return [key for key in theirs if theirs[key] != ours.get(key)]


def newest() -> float:
    """Returns the time up to which the sink has all targets."""
    rows = SINK.query("min(timestamp(up))")
    return float(rows[0]["value"][1]) if rows else 0


def samples(program: Prometheus, begun: float, ended: float) -> dict[tuple[str, float], str]:
    """Returns the value of each series at each time. The sink has the external label, too."""
    rows = program.query(f'{{__name__=~".+"}}[{int(ended - begun)}s]', time=ended)
    return {
        (
            str(sorted((name, text) for name, text in row["metric"].items() if name != "from")),
            at,
        ): value
        for row in rows
        for at, value in row["values"]
    }


if __name__ == "__main__":
    main(test, "OK: every sample has arrived.")
