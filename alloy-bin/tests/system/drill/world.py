"""The sources and the endpoints around the agents. They note what they serve and store in the evidence."""

import dataclasses
import http.client
import itertools
import json
import os
import pickle
import select
import socket
import sys
import threading
import time
from collections.abc import Callable

from lib import FOLDER, Prometheus, otlp, run
from lib.received import fields, text, unsnap
from lib.servers import Quiet, serve

from .evidence import (
    DELTA_S,
    ENDING_TARGETS,
    FILES,
    GROUP,
    LINE_S,
    TARGETS,
    TRACE_S,
    Answer,
    Arrival,
    Event,
    Evidence,
    Push,
    Trace,
    Write,
    clock,
)
from .members import ADDRESSES, LOGS, OTLP_PORT, SHARED, WORLD, WORLD_PORT, Member
from .wire import nanoseconds_of, samples_of

NAMES_BY_ADDRESS = {address: name for name, address in ADDRESSES.items()}
# A delay of the drill or of Prometheus above this counts as a stall of the machine.
STALL_S = 0.4
# Segments are allocated ahead, so a full disk is felt only when one is full. Pages of this size fill one within a few scrapes.
PADDING_BYTES = 200_000
# The tenants of the sums, the number of their pods, and the life of a pod.
TENANTS, PODS, POD_S = ("red", "blue"), 12, 120


class World:
    def __init__(self, evidence: Evidence, members: list[Member]) -> None:
        self.evidence, self.members, self.prometheus = evidence, members, Prometheus()
        self.prometheus.log = LOGS / "prometheus.log"
        # Held to add to the evidence, and to read it.
        self.lock = threading.RLock()
        self.is_over, self.rotations = False, 0
        # The requests to Prometheus with their bodies, which are decoded when the faults are over.
        self.undecoded: list[tuple[Write, bytes]] = []
        self.turns = itertools.count()
        # The tenants whose sums Prometheus has taken.
        self.tenants: set[str] = set()
        # After this many groups of traces, their names repeat.
        self.span_groups = sys.maxsize
        # The lines of `requests.log`. They are written at the end, so that no answer waits for the disk.
        self.notes: list[str] = []
        # In memory, so that a busy disk delays nothing.
        for folder in (SHARED, FOLDER / "prometheus"):
            folder.mkdir()
            run("mount", "-t", "tmpfs", "tmpfs", folder)
        self.write_lines()
        Handler.world = self
        serve(Handler, WORLD_PORT, WORLD)

    def start_sources(self) -> None:
        self.repeat(self.write_lines, LINE_S)
        self.repeat(self.push_delta, DELTA_S)
        self.repeat(lambda: threading.Thread(target=self.push_trace, daemon=True).start(), TRACE_S)
        threading.Thread(target=self.watch_machine, daemon=True).start()

    def repeat(self, work: Callable[[], None], pause_s: float) -> None:
        def until_over() -> None:
            while not self.is_over:
                work()
                time.sleep(pause_s)

        threading.Thread(target=until_over, daemon=True).start()

    def watch_machine(self) -> None:
        while True:
            begin = time.time()
            time.sleep(0.05)
            self.note_delay(begin)

    def note_delay(self, begin: float) -> None:
        end = time.time()
        if end - begin <= STALL_S:
            return
        with self.lock:
            stalls = self.evidence.of("machine stalled")
            if stalls and begin <= stalls[-1].end:
                stalls[-1].begin, stalls[-1].end = min(begin, stalls[-1].begin), end
            else:
                self.evidence.events.append(Event("machine stalled", (), begin, end))

    def is_now(self, kind: str, member: str) -> bool:
        return any(
            event.covers(time.time()) and (not event.members or member in event.members)
            for event in self.evidence.of(kind)
        )

    def write_lines(self) -> None:
        with self.lock:
            number = len(self.evidence.lines) // FILES
            for file in range(FILES):
                with (SHARED / f"{file}.log").open("a") as log:
                    log.write(f"file {file} line {number}\n")
                self.evidence.lines[file, number] = time.time()

    def rotate_files(self) -> None:
        with self.lock:
            self.rotations += 1
            for file in range(FILES):
                for age in range(self.rotations, 0, -1):
                    (SHARED / f"{file}.log{f'.{age - 1}' if age > 1 else ''}").rename(
                        SHARED / f"{file}.log.{age}"
                    )
            self.write_lines()

    def push_delta(self) -> None:
        deltas = self.evidence.deltas
        push, delta = Push(round(time.time(), 3)), 5 + len(deltas) * 7 % 11
        since = deltas[-1][0].at if deltas else push.at - 1
        point = {
            "startTimeUnixNano": f"{round(since * 1000)}000000",
            "timeUnixNano": f"{round(push.at * 1000)}000000",
            "asInt": delta,
        }
        with self.lock:
            deltas.append((push, delta))
        self.push(
            push,
            "metrics",
            {
                "name": "orders",
                "sum": {"aggregationTemporality": 1, "isMonotonic": True, "dataPoints": [point]},
            },
        )

    def push_trace(self) -> None:
        with self.lock:
            number = len(self.evidence.traces)
            trace = Trace(number, (0, 1, 0, 1, None)[number % 5], [])
            self.evidence.traces.append(trace)
        for place in range(2):
            trace.spans.append(Push(time.time()))
            self.push(
                trace.spans[place],
                "traces",
                {
                    "traceId": f"{(number + 1) * 0x9E3779B97F4A7C15F39CC0605CEDC835 % 2**128:032x}",
                    "spanId": f"{place + 1:016x}",
                    "name": f"{number} {place}",
                    "status": {"code": 2 if place == trace.error else 0},
                    "attributes": otlp.attributes(
                        {"group": str(number // GROUP % self.span_groups)}
                    ),
                },
            )
            time.sleep(0.5)

    def push(self, push: Push, signal: str, item: otlp.Json) -> None:
        """Sends an item to the members in turn, until one acknowledges it."""
        body = json.dumps(
            otlp.message(signal, {"service.name": "shop", "service.instance.id": "1"}, [item])
        )
        while True:
            in_service = [member for member in self.members if member.is_in_service]
            if in_service and self.offer(
                push, in_service[next(self.turns) % len(in_service)], signal, body
            ):
                return
            time.sleep(0.2)

    def offer(self, push: Push, member: Member, signal: str, body: str) -> bool:
        connection = http.client.HTTPConnection(member.host, OTLP_PORT, timeout=0.5)
        try:
            connection.connect()
        except OSError:
            return False
        status = 0
        try:
            connection.sock.settimeout(8)
            connection.request("POST", f"/v1/{signal}", body, {"Content-Type": "application/json"})
            status = connection.getresponse().status
        except OSError, http.client.HTTPException:
            pass
        connection.close()
        if status == 200:
            push.member, push.acknowledged = member.name, time.time()
        else:
            push.was_repeated = True
            self.note(
                member.name,
                f"does not acknowledge {signal} of {clock(push.at)}: {status or 'no answer'}",
            )
        return status == 200

    def note(self, member: str, what: str) -> None:
        self.notes.append(f"{clock(time.time())} {member} {what}\n")

    def list_targets(self, member: str) -> bytes:
        targets = range(0 if self.is_now("targets unlisted", member) else TARGETS)
        if self.is_over:
            targets = range(ENDING_TARGETS, TARGETS)
        groups = [
            {
                "targets": [f"{WORLD}:{WORLD_PORT}"],
                "labels": {"__metrics_path__": f"/page/{target}", "target": str(target)},
            }
            for target in targets
        ]
        return json.dumps(groups).encode()

    def list_pods(self) -> bytes:
        groups = []
        for place in range(PODS):
            pod = f"{place}-{int(time.time() / POD_S + place / PODS)}"
            labels = {"pod": pod, "service": str(place % 6), "team": TENANTS[place % 2]}
            labels["__metrics_path__"] = f"/pod/{pod}"
            groups.append({"targets": [f"{WORLD}:{WORLD_PORT}"], "labels": labels})
        return json.dumps(groups).encode()

    def page(self, target: int, member: str) -> tuple[int, bytes]:
        with self.lock:
            number = len(self.evidence.answers)
            answer = Answer(number, target, member, time.time())
            self.evidence.answers.append(answer)
        self.note(member, f"scrapes target {target}: answer {number}")
        padding = (
            f'padding{{text="{os.urandom(PADDING_BYTES // 2).hex()}"}} 1\n'
            if self.is_now("full disk", member)
            else ""
        )
        generation = f'generation{{number="{answer.generation()}"}} 1\n'
        return number, f"answer {number}\n{generation}{padding}".encode()

    def store_samples(self, body: bytes, headers: dict[str, str], member: str) -> tuple[int, bytes]:
        status, said = self.write(body, headers)
        self.undecoded.append((Write(member, time.time(), status < 300, ()), body))
        return status, said

    def store_sums(self, body: bytes, headers: dict[str, str]) -> tuple[int, bytes]:
        status, said = self.write(body, headers)
        if status < 300 and b"requests_total" in unsnap(body):
            self.tenants.add({name.lower(): it for name, it in headers.items()}["x-scope-orgid"])
        return status, said

    def write(self, body: bytes, headers: dict[str, str]) -> tuple[int, bytes]:
        begin, connection = (
            time.time(),
            http.client.HTTPConnection("127.0.0.1", self.prometheus.port),
        )
        connection.request("POST", "/api/v1/write", body, headers)
        answer = connection.getresponse()
        said = answer.read()
        connection.close()
        self.note_delay(begin)
        return answer.status, said

    def store_lines(self, body: bytes, member: str) -> None:
        with self.lock:
            for stream in fields(unsnap(body), 1):
                for entry in fields(stream, 2):
                    _, file, _, number = text(entry, 2).split()
                    copies = self.evidence.stored_lines.setdefault((int(file), int(number)), {})
                    copies.setdefault(
                        (text(stream, 1), nanoseconds_of(fields(entry, 1)[0])),
                        Arrival(member, time.time()),
                    )

    def store_spans(self, body: bytes, member: str) -> None:
        with self.lock:
            for span in (
                span
                for resource in fields(body, 1)
                for scope in fields(resource, 2)
                for span in fields(scope, 2)
            ):
                number, place = text(span, 5).split()
                self.evidence.stored_spans.setdefault((int(number), int(place)), []).append(
                    Arrival(member, time.time())
                )

    def snapshot(self) -> Evidence:
        """Returns a copy of the evidence so far."""
        self.evidence.reports = [member.report() for member in self.members if member.is_in_service]
        self.read_prometheus()
        with self.lock:
            evidence: Evidence = pickle.loads(pickle.dumps(self.evidence))
        return evidence

    def read_prometheus(self) -> None:
        """Copies what Prometheus has stored into the evidence."""
        self.evidence.samples = {
            int(value): at for series in self.series("answer").values() for at, value in series
        }
        self.evidence.ups = {
            int(dict(labels)["target"]): series for labels, series in self.series("up").items()
        }
        self.evidence.totals = list(self.series("orders_total").values())
        self.evidence.calls = {}
        for labels, series in self.series("traces_span_metrics_calls_total").items():
            self.evidence.calls.setdefault(int(dict(labels)["group"]), []).append(series)
        while self.undecoded:
            write, body = self.undecoded.pop(0)
            self.evidence.writes.append(dataclasses.replace(write, samples=tuple(samples_of(body))))

    def series(self, name: str) -> dict[tuple[tuple[str, str], ...], list[tuple[float, float]]]:
        return {
            tuple(row["metric"].items()): [(at, float(value)) for at, value in row["values"]]
            for row in self.prometheus.query(f"{name}[1h]")
        }


class Handler(Quiet):
    """Discovery, targets and endpoints. The address of a client tells which member it is."""

    world: World
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        member = NAMES_BY_ADDRESS[self.client_address[0]]
        if self.path.startswith("/page/"):
            self.serve_page(member)
        elif self.path.startswith("/pod/"):
            count = int(time.monotonic())
            lines = [f'requests_total{{path="{path}"}} {count}\n' for path in range(50)]
            page = "".join(["# TYPE requests_total counter\n", *lines])
            self.answer(200, page.encode(), Content_Type="text/plain; version=0.0.4")
        elif self.world.is_now("discovery away", member):
            self.answer(503)
        elif self.path == "/pods":
            self.answer(200, self.world.list_pods(), Content_Type="application/json")
        else:
            self.answer(200, self.world.list_targets(member), Content_Type="application/json")

    def serve_page(self, member: str) -> None:
        number, page = self.world.page(int(self.path.removeprefix("/page/")), member)
        try:
            self.answer(200, page, Content_Type="text/plain; version=0.0.4")
            is_abandoned = self.is_reset()
        except OSError:
            is_abandoned = True
        if is_abandoned:
            self.close_connection = True
            self.world.evidence.abandoned.add(number)

    def is_reset(self) -> bool:
        """Says whether the client answers with a reset, as a connection does that was closed before the answer came."""
        self.wfile.flush()
        if select.select([self.connection], [], [], 0.1)[0] and not self.connection.recv(
            1, socket.MSG_PEEK
        ):
            time.sleep(0.1)
        return bool(self.connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR))

    def do_POST(self) -> None:
        member = NAMES_BY_ADDRESS[self.client_address[0]]
        size = int(self.headers.get("Content-Length", 0))
        # A body is incomplete if the member was killed while it sent it.
        try:
            body = self.body()
        except EOFError:
            return
        if self.headers["Content-Encoding"] != "gzip" and len(body) < size:
            return
        status, said = 200, b""
        if self.world.is_now("endpoint away", member):
            status = 503
        elif self.path == "/samples":
            status, said = self.world.store_samples(body, dict(self.headers), member)
        elif self.path == "/sums":
            status, said = self.world.store_sums(body, dict(self.headers))
        elif self.path == "/lines":
            self.world.store_lines(body, member)
        else:
            self.world.store_spans(body, member)
        self.world.note(
            member, f"sends {size} bytes to {self.path}: {status} {said.decode().strip()[:100]}"
        )
        # An endpoint of spans cannot recognize a repeated request, so its answers are never lost.
        if self.path != "/v1/traces" and self.world.is_now("answers lost", member):
            self.close_connection = True
        else:
            self.answer(status, said)
