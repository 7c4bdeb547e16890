"""A process that answers for all pods, and discards what is written to it.

    responder.py RECORDS SERIES PORT...

It listens on all addresses of the benchmark's network, and appends a record for each scrape to a
file. Several of these processes can share the ports.
"""

import re
import select
import socket
import struct
import sys
import time

# A record has the time, the target's address and port, and the number that the path ends with.
RECORD = struct.Struct("!dIHH")
PATH = re.compile(rb"GET /metrics/?(\d*)")
LENGTH = re.compile(rb"(?i)\ncontent-length: *(\d+)")
REQUEST_BYTES_MAX = 32 << 20
# Requests are answered in groups, because a wake-up for each would cost more than its answer.
PAUSE_S = 0.02


class Connection:
    """Just enough of HTTP/1.1 for the agents."""

    def __init__(self, stream: socket.socket) -> None:
        host, self.port = stream.getsockname()
        self.address = int.from_bytes(socket.inet_aton(host), "big")
        self.stream, self.received = stream, b""

    def serve(self, page: bytes, records: bytearray) -> bool:
        """Reads once, and answers if the request is complete. Returns False at the end."""
        data = self.stream.recv(1 << 16)
        self.received += data
        if not data or len(self.received) > REQUEST_BYTES_MAX:
            return False
        end = self.received.find(b"\r\n\r\n")
        if end < 0:
            return True
        if path := PATH.match(self.received):
            self.stream.sendall(page)
            records += RECORD.pack(time.monotonic(), self.address, self.port, int(path[1] or 0))
        else:
            length = LENGTH.search(self.received, 0, end)
            if length and len(self.received) < end + 4 + int(length[1]):
                return True
            self.stream.sendall(b"HTTP/1.1 204 No Content\r\n\r\n")
        self.received = b""
        return True


class Responder:
    """The sockets of this process, by their descriptors."""

    def __init__(self, series: int, ports: list[int]) -> None:
        body = "".join(f'requests_total{{path="/{n}"}} {n}\n' for n in range(series))
        head = "HTTP/1.1 200 OK\r\ncontent-type: text/plain; version=0.0.4\r\n"
        self.page = f"{head}content-length: {len(body)}\r\n\r\n{body}".encode()
        self.poller = select.epoll()
        self.listeners: dict[int, socket.socket] = {}
        self.connections: dict[int, Connection] = {}
        for port in ports:
            listener = socket.create_server(("", port), backlog=4096, reuse_port=True)
            self.listeners[listener.fileno()] = listener
            self.poller.register(listener, select.EPOLLIN)

    def poll(self) -> bytearray:
        """Serves the sockets that are ready, or pauses if there is none. Returns the new records."""
        records, events = bytearray(), self.poller.poll(0)
        if not events:
            time.sleep(PAUSE_S)
        for descriptor, _ in events:
            if listener := self.listeners.get(descriptor):
                stream, _ = listener.accept()
                self.connections[stream.fileno()] = Connection(stream)
                self.poller.register(stream, select.EPOLLIN)
                continue
            try:
                is_open = self.connections[descriptor].serve(self.page, records)
            except ConnectionError:
                is_open = False
            if not is_open:
                self.connections.pop(descriptor).stream.close()
        return records


def main() -> None:
    series, *ports = map(int, sys.argv[2:])
    responder = Responder(series, ports)
    with open(sys.argv[1], "wb") as file:
        while True:
            if records := responder.poll():
                file.write(records)
            else:
                file.flush()


if __name__ == "__main__":
    main()
