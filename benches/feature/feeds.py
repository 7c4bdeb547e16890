"""The ways in which an input reaches a program, and in which items are found outside the sink."""

import contextlib
import http.client
import socket
from collections.abc import Sequence

from lib import OPTIONS, fail, wait_until
from lib.servers import Quiet

from .row import MARK, PORT, Feed
from .trial import Trial

PROTOBUF, JSON = "application/x-protobuf", "application/json"
LISTEN = f'http {{ listen_address = "HOST"; listen_port = {PORT} }}'


def append(trial: Trial, pieces: Sequence[bytes]) -> None:
    with trial.file.open("ab") as file:
        file.writelines(pieces)


def stream(trial: Trial, pieces: Sequence[bytes]) -> None:
    with connect(trial) as connection:
        for piece in pieces:
            connection.sendall(piece)


def post(path: str, content_type: str, **more: str) -> Feed:
    """Returns a feed that sends each piece as a request. In names of headers, `_` stands for `-`."""
    headers = {name.replace("_", "-"): text for name, text in more.items()}
    headers["Content-Type"] = content_type

    def feed(trial: Trial, pieces: Sequence[bytes]) -> None:
        with contextlib.closing(http.client.HTTPConnection(trial.host, PORT)) as client:
            client.sock = connect(trial)
            for piece in pieces:
                client.request("POST", path, piece, headers)
                answer = client.getresponse()
                said = answer.read()
                if answer.status >= 300:
                    fail(f"a request was refused: {answer.status} {said[:200]!r}")

    return feed


def connect(trial: Trial) -> socket.socket:
    def attempt() -> socket.socket:
        trial.programs[0].is_alive()
        return socket.create_connection((trial.host, PORT), OPTIONS.patience)

    connection = wait_until("the program listens", attempt, OPTIONS.patience)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def serve_pieces(trial: Trial, content_type: str) -> None:
    """Answers each GET with the next piece of the input, and then begins again."""
    pieces, asked = trial.input.pieces, 0

    def answer(request: Quiet) -> bool:
        nonlocal asked
        if request.command != "GET":
            return False
        asked += 1
        request.answer(200, pieces[asked % len(pieces)], Content_Type=content_type)
        return True

    trial.sink.mock = answer


def in_log(trial: Trial) -> int:
    return trial.agent.log.read_bytes().count(MARK.encode())
