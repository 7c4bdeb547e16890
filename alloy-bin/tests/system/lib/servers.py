"""HTTP servers that a test has in its own process, and certificates for them."""

import gzip
import http.server
import pathlib
import ssl
import threading

from .programs import run


class Quiet(http.server.BaseHTTPRequestHandler):
    """A handler that writes no log and is not surprised by clients that are killed."""

    protocol_version = "HTTP/1.1"

    def handle(self) -> None:
        try:
            super().handle()
        except OSError:
            # The client was killed, or has not waited. It asks again.
            pass

    def body(self) -> bytes:
        """Returns the request's body as it was before its compression."""
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        return gzip.decompress(body) if self.headers.get("Content-Encoding") == "gzip" else body

    def answer(self, status: int, body: bytes = b"", **headers: str) -> None:
        """Sends an answer. In the names of headers, `_` stands for `-`."""
        self.send_response(status)
        for name, value in (headers | {"Content-Length": str(len(body))}).items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        pass


class Server(http.server.ThreadingHTTPServer):
    daemon_threads = True
    # Hundreds of connections may come at once.
    request_queue_size = 1024


def serve(
    handler: type[http.server.BaseHTTPRequestHandler],
    port: int,
    address: str = "127.0.0.1",
    certificate: pathlib.Path | None = None,
) -> None:
    """Serves until the test ends, with TLS if there is a certificate."""
    server = Server((address, port), handler)
    if certificate:
        server.socket = tls(certificate).wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()


def tls(certificate: pathlib.Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, certificate.with_suffix(".key"))
    return context


def make_certificate(path: pathlib.Path, names: str = "IP:127.0.0.1") -> pathlib.Path:
    """Makes a certificate that is its own authority. Its key is beside it, with the suffix `.key`."""
    run(
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "rsa:2048",
        "-nodes",
        "-days",
        "2",
        "-subj",
        "/CN=test",
        "-addext",
        f"subjectAltName={names}",
        "-addext",
        "basicConstraints=critical,CA:FALSE",
        "-keyout",
        path.with_suffix(".key"),
        "-out",
        path,
    )
    return path
