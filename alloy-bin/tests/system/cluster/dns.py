"""The DNS server of the pods. It has the A records of Services, of the endpoints of headless Services, and of their named pods (RFC 1035, 4.1)."""

import collections
import contextlib
import socket
import struct
import threading
import time

from lib.kubernetes import request

Records = dict[str, list[str]]
AGE_S_MAX, TTL_S = 1, 5
HEADER_BYTES = 12
TYPE_A, CLASS_INTERNET = 1, 1
# These are the flags of an authoritative answer, and of one that says that there is no such name.
FOUND, NO_SUCH_NAME = 0x8580, 0x8583
POINTER_TO_QUESTION = 0xC000 | HEADER_BYTES


def serve_dns(address: str) -> None:
    """Serves until the test ends."""
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((address, 53))
    threading.Thread(target=handle_queries, args=(server,), daemon=True).start()


def handle_queries(server: socket.socket) -> None:
    records, read_at = read_records(), time.monotonic()
    while True:
        query, client = server.recvfrom(2048)
        if time.monotonic() - read_at > AGE_S_MAX:
            # The API server ends before the pods do.
            with contextlib.suppress(OSError):
                records, read_at = read_records(), time.monotonic()
        server.sendto(answer(query, records), client)


def read_records() -> Records:
    records: Records = collections.defaultdict(list)
    headless = set()
    for service in request("GET", "/api/v1/services")["items"]:
        name = full_name(service["metadata"]["name"], service["metadata"]["namespace"])
        if service["spec"]["clusterIP"] == "None":
            headless.add(name)
        else:
            records[name].append(service["spec"]["clusterIP"])
    for part in request("GET", "/apis/discovery.k8s.io/v1/endpointslices")["items"]:
        metadata = part["metadata"]
        name = full_name(metadata["labels"]["kubernetes.io/service-name"], metadata["namespace"])
        for endpoint in part["endpoints"] or []:
            if name in headless and endpoint["conditions"].get("ready", True):
                records[name] += endpoint["addresses"]
                if "hostname" in endpoint:
                    records[f"{endpoint['hostname']}.{name}"] += endpoint["addresses"]
    return records


def full_name(service: str, namespace: str) -> str:
    return f"{service}.{namespace}.svc.cluster.local"


def answer(query: bytes, records: Records) -> bytes:
    at, labels = HEADER_BYTES, []
    while length := query[at]:
        labels.append(query[at + 1 : at + 1 + length].decode().lower())
        at += 1 + length
    (kind,) = struct.unpack_from(">H", query, at + 1)
    # The question ends with a zero, its type and its class.
    question = query[HEADER_BYTES : at + 5]
    known = records.get(".".join(labels), [])
    addresses = known if kind == TYPE_A else []
    header = struct.pack(">5H", FOUND if known else NO_SUCH_NAME, 1, len(addresses), 0, 0)
    record = struct.pack(">3HIH", POINTER_TO_QUESTION, TYPE_A, CLASS_INTERNET, TTL_S, 4)
    answers = b"".join(record + socket.inet_aton(address) for address in addresses)
    return query[:2] + header + question + answers
