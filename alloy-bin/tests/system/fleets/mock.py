"""One server for the APIs of Consul, Nomad, Azure, GCE, Docker Swarm and a kubelet, with faults."""

import gzip
import json
import re
import threading
import time
import urllib.parse
from typing import Any

from lib import FOLDER
from lib.servers import Quiet, make_certificate, serve, tls

from . import objects

CERTIFICATE = FOLDER / "mock.crt"


class Mock:
    """Each list has a second page, or needs a second request. The fault `second` fails that one."""

    def __init__(self, port: int) -> None:
        self.url, self.fault, self.token = f"http://127.0.0.1:{port}", "", "first"
        self.requests: list[tuple[float, str]] = []
        self.consul_tokens: set[str | None] = set()
        self.has_compressed = False
        self.released = threading.Event()
        serve(type("Bound", (Handler,), {"mock": self}), port)

    def environment(self) -> dict[str, str]:
        """Returns the variables with which programs get their tokens here."""
        google = {
            "type": "service_account",
            "client_email": "a@shop.test",
            "token_uri": f"{self.url}/token",
        }
        make_certificate(CERTIFICATE, "DNS:compute.googleapis.com")
        google["private_key"] = CERTIFICATE.with_suffix(".key").read_text()
        (FOLDER / "google.json").write_text(json.dumps(google))
        return {
            "AZURE_AUTHORITY_HOST": self.url,
            "GOOGLE_APPLICATION_CREDENTIALS": f"{FOLDER}/google.json",
        }


class Handler(Quiet):
    mock: Mock

    def do_CONNECT(self) -> None:
        """Prometheus has no setting for the address of GCE. So this server is its proxy, and answers in the tunnel itself."""
        self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        type(self)(
            tls(CERTIFICATE).wrap_socket(self.connection, server_side=True),
            self.client_address,
            self.server,
        )
        self.close_connection = True

    def do_POST(self) -> None:
        self.body()
        self.reply(
            {
                "access_token": self.mock.token,
                "token_type": "Bearer",
                "expires_in": 3600,
                "expires_on": str(int(time.time()) + 3600),
            }
        )

    def do_HEAD(self) -> None:
        self.answer(200, API_Version="1.41")

    def do_GET(self) -> None:
        mock, url = self.mock, urllib.parse.urlsplit(self.path)
        path = re.sub(r"^/+(v1\.\d+/)?", "/", url.path)
        is_second = "page2" in url.query or path.endswith(("/db", "/networks"))
        is_cloud = path.startswith(("/subscriptions", "/compute"))
        mock.requests.append((time.monotonic(), self.path))
        if path.startswith("/v1/health"):
            mock.consul_tokens.add(self.headers["X-Consul-Token"])
        if mock.fault == "hang":
            mock.released.wait(120)
        if mock.fault == "401" or (
            is_cloud and self.headers["Authorization"] != f"Bearer {mock.token}"
        ):
            self.answer(401, b"who are you")
        elif mock.fault == "429":
            self.answer(429, b"slow down", Retry_After="3")
        elif mock.fault == "no body":
            self.answer(200)
        elif mock.fault == "second" and is_second:
            self.answer(500, b"broken page")
        elif mock.fault == "second" and path == "/pods":
            self.answer(200, json.dumps(self.content(path, False)).encode()[:-20])
        elif path == "/v1/service/web" and not is_second:
            self.reply(self.content(path, False), X_Nomad_NextToken="page2")
        else:
            self.reply(self.content(path, is_second), X_Consul_Index="5", X_Consul_LastContact="0")

    def reply(self, content: Any, **headers: str) -> None:
        body = json.dumps({"error": {"code": "NotFound"}} if content is None else content).encode()
        if self.command == "GET" and "gzip" in self.headers.get("Accept-Encoding", ""):
            body, headers["Content_Encoding"] = gzip.compress(body), "gzip"
            self.mock.has_compressed = True
        self.answer(
            404 if content is None else 200, body, Content_Type="application/json", **headers
        )

    def content(self, path: str, is_second: bool) -> Any:
        last, has_none = path.rpartition("/")[2], self.mock.fault == "empty list"
        services = [] if has_none else ["web", "db"]
        if path.startswith("/subscriptions"):
            return {"value": []} if has_none else self.azure(path, is_second)
        if last == "instances":
            if is_second:
                return {"items": [objects.gce_instance(2), objects.gce_instance(3)]}
            return (
                {"kind": "compute#instanceList"}
                if has_none
                else {"items": [objects.gce_instance(1)], "nextPageToken": "page2+/="}
            )
        if "/health/service/" in path:
            return [objects.consul_instance(last)]
        lists = objects.swarm() | {
            "/v1/services": [{"Namespace": "default", "Services": [{"ServiceName": "web"}]}]
        }
        if path in lists:
            return [] if has_none else lists[path]
        return {
            "/v1/agent/self": objects.CONSUL_AGENT,
            "/v1/agent/services": {
                name: objects.consul_instance(name)["Service"] for name in services
            },
            "/v1/catalog/services": {name: [] for name in services},
            "/v1/service/web": [objects.nomad_instance(1 + is_second)],
            "/pods": {"kind": "PodList", "items": None if has_none else objects.kubelet_pods()},
        }.get(path)

    def azure(self, path: str, is_second: bool) -> Any:
        if "/networkInterfaces/" in path:
            return objects.azure_interface(int(path.rpartition("/")[2]))
        if path.endswith("/virtualMachineScaleSets"):
            return {"value": [{"id": objects.SCALE_SET, "name": "pool"}]}
        if path.startswith(objects.SCALE_SET):
            return {"value": [objects.azure_machine(5, objects.SCALE_SET)]}
        if is_second:
            return {"value": [objects.azure_machine(number) for number in (2, 3, 4)]}
        return {
            "value": [objects.azure_machine(1)],
            "nextLink": f"{self.mock.url}{path}?%24skiptoken=page2",
        }
