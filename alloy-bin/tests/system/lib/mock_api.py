"""A Kubernetes API in memory, for tests that need more objects or events than the real server takes in their time."""

import collections
import json
import threading
import urllib.parse
from typing import Any

from .servers import Quiet, serve

Json = dict[str, Any]


class MockApi:
    """Lists and watches objects of any kind, in all namespaces or in one. It ignores selectors and limits."""

    def __init__(self, port: int) -> None:
        self.url = f"http://127.0.0.1:{port}"
        self.objects: dict[str, dict[tuple[str, str], Json]] = collections.defaultdict(dict)
        self.events: list[tuple[str, Json]] = []
        self.changed = threading.Condition()
        api = self

        class Handler(Quiet):
            def do_GET(self) -> None:
                api.answer(self)

        serve(Handler, port)

    def send(self, kind: str, item: Json, event: str = "MODIFIED") -> None:
        """Stores an object, or removes it with the event `DELETED`. `kind` is the plural in URLs."""
        with self.changed:
            meta = item["metadata"] | {"resourceVersion": str(len(self.events) + 1)}
            key = (meta.get("namespace", ""), meta["name"])
            self.objects[kind][key] = item | {"metadata": meta}
            self.events.append((kind, {"type": event, "object": self.objects[kind][key]}))
            if event == "DELETED":
                del self.objects[kind][key]
            self.changed.notify_all()

    def answer(self, request: Quiet) -> None:
        url = urllib.parse.urlparse(request.path)
        query = dict(urllib.parse.parse_qsl(url.query))
        *_, scope, namespace, kind = url.path.split("/")

        def is_wanted(item: Json) -> bool:
            return scope != "namespaces" or item["metadata"]["namespace"] == namespace

        if "watch" not in query:
            with self.changed:
                items = list(filter(is_wanted, self.objects[kind].values()))
                meta = {"resourceVersion": str(len(self.events))}
            request.answer(200, json.dumps({"metadata": meta, "items": items}).encode())
            return
        request.send_response(200)
        request.send_header("Connection", "close")
        request.end_headers()
        version = int(query["resourceVersion"])
        while True:
            with self.changed:
                while version == len(self.events):
                    self.changed.wait()
            of_kind, event = self.events[version]
            version += 1
            if of_kind == kind and is_wanted(event["object"]):
                request.wfile.write(json.dumps(event).encode() + b"\n")
