"""The API server with its objects, and the replacement of pods.

Objects are written to etcd, which costs far less than requests to the API server. The server learns
of them through its watch, as it learns of the writes of a second API server.
"""

import base64
import concurrent.futures
import contextlib
import http.client
import inspect
import json
import pathlib
import random
import shutil
import threading
import time
from collections.abc import Iterator, Sequence

from lib import CACHE, FOLDER, OPTIONS, fail, say, start, wait_until
from lib.kubernetes import ETCD, SERVER, Json, create, prepare_api, request, send, start_server

from . import objects
from .figures import cpu_s
from .objects import GROUP, MONITOR_DEFINITION, REPLICAS, SMALL_NAMESPACE, Entry, Service


class World:
    """All services. `born` has the time at which each new pod became an endpoint."""

    def __init__(self, role: str) -> None:
        self.role = role
        self.services = [Service(number) for number in range(OPTIONS.pods // REPLICAS)]
        self.born: dict[int, float] = {}
        # Pods are replaced in this order. Those of the small namespace stay.
        self.places = list(range(REPLICAS, OPTIONS.pods))
        random.Random(0).shuffle(self.places)
        self.etcd = http.client.HTTPConnection("127.0.0.1", ETCD.port, timeout=60)

    def start(self) -> None:
        """Fills etcd, starts the API server, and waits until its caches are filled."""
        recipe = objects.digest(inspect.getsource(objects) + inspect.getsource(World.fill))[:12]
        kept = CACHE / "etcd" / f"{OPTIONS.pods}-{self.role}-{recipe}"
        if kept.exists():
            shutil.copytree(kept, FOLDER / "etcd")
            prepare_api()
        else:
            prepare_api()
            self.fill()
            self.keep(kept)
        say(f"etcd is ready; its data is kept in {kept}")
        start_server(OPTIONS.patience)
        create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", MONITOR_DEFINITION)
        wait_for_cache(f"/apis/{GROUP}/v1", "servicemonitors")
        wait_for_cache("/apis/discovery.k8s.io/v1", "endpointslices")
        with send("GET", wait_for_cache("/api/v1", "pods")) as answer:
            say(
                f"the API server is ready; a pod has {len(answer.read()) // REPLICAS} bytes of JSON"
            )
        say(
            f"CPU seconds so far: {cpu_s(SERVER):.0f} of the API server, {cpu_s(ETCD):.0f} of etcd, {time.process_time():.0f} of this script"
        )

    def fill(self) -> None:
        for number, service in enumerate(self.services, 1):
            pods = map(service.running_pod, service.pods)
            self.put([*pods, service.service(), service.endpoints(self.role), service.monitor()])
            if number % 500 == 0 or number == len(self.services):
                say(f"etcd has {number * REPLICAS} pods")

    def keep(self, folder: pathlib.Path) -> None:
        """Copies the data of etcd, which saves later runs the filling."""
        self.etcd.close()
        ETCD.end()
        partial = folder.with_suffix(".partial")
        shutil.rmtree(partial, ignore_errors=True)
        shutil.copytree(FOLDER / "etcd", partial)
        partial.rename(folder)
        start(ETCD)

    def pods(self) -> list[int]:
        return [pod for service in self.services for pod in service.pods]

    @contextlib.contextmanager
    def replacing(self) -> Iterator[None]:
        """Replaces pods at the chosen rate until the block ends."""
        stop = threading.Event()
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            work = pool.submit(self.replace_until, stop)
            try:
                yield
            finally:
                stop.set()
            work.result()

    def replace_until(self, stop: threading.Event) -> None:
        due = time.monotonic()
        while not stop.wait(max(0, due - time.monotonic())):
            self.replace()
            due += 1 / OPTIONS.rate

    def replace(self) -> None:
        """Creates a pod, starts it, gives it the endpoint of an old one, and deletes that one."""
        number, place = divmod(self.places[len(self.born) % len(self.places)], REPLICAS)
        service, new = self.services[number], OPTIONS.pods + len(self.born)
        old_key, _ = service.pending_pod(service.pods[place])
        service.pods[place] = new
        self.put([service.pending_pod(new)])
        self.put([service.running_pod(new)])
        self.born[new] = time.monotonic()
        self.put([service.endpoints(self.role)])
        self.ask_etcd("deleterange", {"key": encoded(old_key)})

    def put(self, entries: Sequence[Entry]) -> None:
        pairs = [
            {"key": encoded(key), "value": encoded(json.dumps(body, separators=(",", ":")))}
            for key, body in entries
        ]
        self.ask_etcd("txn", {"success": [{"requestPut": pair} for pair in pairs]})

    def ask_etcd(self, call: str, body: Json) -> None:
        self.etcd.request("POST", f"/v3/kv/{call}", json.dumps(body).encode())
        answer = self.etcd.getresponse()
        text = answer.read()
        if answer.status != 200:
            fail(f"etcd answers {answer.status}: {text[:300]!r}")


def wait_for_cache(group: str, plural: str) -> str:
    """Waits until the cache answers a small list. Returns the path of that list."""
    path = f"{group}/namespaces/{SMALL_NAMESPACE}/{plural}?resourceVersion=0"
    wait_until(
        f"{plural} are cached", lambda: request("GET", path, is_sure=False), OPTIONS.patience
    )
    return path


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()
