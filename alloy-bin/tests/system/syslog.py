#!/usr/bin/env python3
"""Messages of a real rsyslog and a real syslog-ng, in each framing: every line numbered, and counted where loki.write sends it.

Each sender reads a socket in the file system, as it does /dev/log, and forwards to the agent as its documentation says. Midway, the agent is
restarted. Over TCP and TLS no line is lost or doubled; over UDP, which has no way to wait, the agent is not restarted.

Debian installs only one of the senders at a time: the other one can be unpacked (`apt-get download rsyslog rsyslog-gnutls`, `dpkg-deb -x`), and
--rsyslog names the folder with it.
"""

import collections
import pathlib
import re
import socket
import time
from collections.abc import Iterable

from lib import FOLDER, OPTIONS, Agent, Program, fail, main, say, start, wait_until
from lib.received import SINK, Received, label
from lib.servers import make_certificate

LINES = 2000
# The blank is from rsyslog's template RSYSLOG_SyslogProtocol23Format, which writes two blanks before a text.
LINE = re.compile(r' ?line (\d+) é "quoted"')
# What rsyslog's documentation recommends for reliable forwarding: a queue, and no end to the attempts.
QUEUE = 'queue.type="LinkedList" queue.size="50000" action.resumeRetryCount="-1" action.resumeInterval="1"'
OMFWD = f'action(type="omfwd" target="127.0.0.1" port="PORT" protocol="tcp" {QUEUE} '
# The ways from a sender to the agent, with what the sender's configuration says.
WAYS = {
    "rsyslog-udp": "*.* @127.0.0.1:PORT",
    "rsyslog-tcp": OMFWD + ")",
    "rsyslog-tcp-counted": OMFWD + 'TCP_Framing="octet-counted")',
    "rsyslog-tcp-5424": OMFWD + 'template="RSYSLOG_SyslogProtocol23Format")',
    "rsyslog-tcp-forward": OMFWD + 'template="RSYSLOG_ForwardFormat")',
    "rsyslog-tls": OMFWD + 'StreamDriver="gtls" StreamDriverMode="1" StreamDriverAuthMode="anon")',
    "syslog-ng-udp": 'network("127.0.0.1" port(PORT) transport("udp"))',
    "syslog-ng-tcp": 'network("127.0.0.1" port(PORT) transport("tcp"))',
    "syslog-ng-tcp-counted": 'syslog("127.0.0.1" port(PORT) transport("tcp"))',
    "syslog-ng-udp-5424": 'syslog("127.0.0.1" port(PORT) transport("udp"))',
    "syslog-ng-tls": f'syslog("127.0.0.1" port(PORT) transport("tls") tls(ca-file("{FOLDER}/cert.pem")))',
}
STREAMS = [way for way in WAYS if "-udp" not in way]
RSYSLOG = f"""\
global(workDirectory="{FOLDER}" DefaultNetstreamDriverCAFile="{FOLDER}/cert.pem")
module(load="imuxsock" SysSock.Use="off")
input(type="imuxsock" Socket="{FOLDER}/WAY.sock" RateLimit.Interval="0")
FORWARD
"""
SYSLOG_NG = f"""\
@version: 3.38
options {{ time-reopen(1); }};
source s {{ unix-dgram("{FOLDER}/WAY.sock"); }};
destination d {{ FORWARD; }};
log {{ source(s); destination(d); }};
"""
TLS = f'; tls_config {{ cert_file = "{FOLDER}/cert.pem"; key_file = "{FOLDER}/cert.key" }}'
ONE = Agent(
    "agent",
    SINK
    + """
loki.relabel "syslog" { forward_to = []; rule { action = "labelmap"; regex = "__syslog_message_(.+)" } }
loki.source.syslog "all" { relabel_rules = loki.relabel.syslog.rules; forward_to = [loki.write.sink.receiver]
"""
    + "\n".join(
        f'listener {{ address = "127.0.0.1:{port}"; protocol = "{"tcp" if way in STREAMS else "udp"}"; labels = {{ way = "{way}" }}'
        f"{TLS if '-tls' in way else ''} }}"
        for port, way in enumerate(WAYS, 6000)
    )
    + "\n}\n",
)


def test() -> None:
    make_certificate(FOLDER / "cert.pem")
    received = Received()
    # Datagrams to a port where nobody listens yet would be lost.
    start(ONE)
    start(*(sender(way, port) for port, way in enumerate(WAYS, 6000)))
    write(range(LINES), list(WAYS))
    wait_until("all lines have arrived", lambda: is_complete(received, WAYS, LINES))
    # The senders go on while the agent is away.
    write(range(LINES, LINES + 700), STREAMS)
    ONE.stop()
    write(range(LINES + 700, LINES + 1400), STREAMS)
    ONE.launch()
    write(range(LINES + 1400, 2 * LINES), STREAMS)
    wait_until(
        "all lines have arrived over streams", lambda: is_complete(received, STREAMS, 2 * LINES)
    )
    # A line that is doubled may come later.
    time.sleep(3)
    found, wrong = arrived(received), []
    labels = {label(labels, "way"): labels for labels, _, _ in received.lines}
    for way in WAYS:
        doubled = found[way].total() - len(found[way])
        say(f"{way:<22} {len(found[way])} lines, {doubled} doubled  {labels[way]}")
        if doubled or (label(labels[way], "app_name"), label(labels[way], "severity")) != (
            "counter",
            "notice",
        ):
            wrong.append(f"{way} has lines twice, or other labels")
    wrong += [
        f"{text!r} has arrived"
        for text in received.texts()
        if "line " in text and not LINE.fullmatch(text)
    ][:3]
    if wrong or ONE.total("loki_source_syslog_parsing_errors_total"):
        fail("; ".join([*wrong, "some messages were refused"]))


def sender(way: str, port: int) -> Program:
    """Returns an rsyslog or a syslog-ng that reads the socket of this way."""
    config, root = FOLDER / f"{way}.conf", pathlib.Path(OPTIONS.rsyslog)
    text = SYSLOG_NG if way.startswith("syslog-ng") else RSYSLOG
    config.write_text(
        text.replace("WAY", way).replace("FORWARD", WAYS[way].replace("PORT", str(port)))
    )
    if way.startswith("syslog-ng"):
        own = [f"--{kind}={FOLDER}/{way}.{kind}" for kind in ("persist-file", "pidfile", "control")]
        command = [
            "syslog-ng",
            "--foreground",
            "--no-caps",
            "--stderr",
            f"--cfgfile={config}",
            *own,
        ]
    else:
        modules = next(root.glob("usr/lib/*/rsyslog"), None) or fail(
            f"there is no rsyslog in {root}"
        )
        command = [
            f"{root}/usr/sbin/rsyslogd",
            "-n",
            "-f",
            str(config),
            "-i",
            f"{FOLDER}/{way}.pid",
            "-M",
            str(modules),
        ]
    return Program(way, command, ready=f"{FOLDER}/{way}.sock")


def write(numbers: range, ways: list[str]) -> None:
    """Writes numbered messages to the sockets of the senders in turn, as programs do it with /dev/log."""
    sockets = [socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) for _ in ways]
    for one, way in zip(sockets, ways):
        one.connect(f"{FOLDER}/{way}.sock")
    for number in numbers:
        for one in sockets:
            one.send(
                f'<13>{time.strftime("%b %e %H:%M:%S")} counter[{number % 9 + 1}]: line {number} é "quoted"'.encode()
            )
        # Datagrams to the agent cannot wait: faster than this, the kernel may drop some.
        if number % 10 == 0:
            time.sleep(0.01)


def is_complete(received: Received, ways: Iterable[str], count: int) -> bool:
    """Returns true if each way has brought so many lines, or names those that are missing."""
    found = arrived(received)
    missing = {way: sorted(set(range(count)) - found[way].keys()) for way in ways}
    if any(missing.values()):
        raise ValueError(
            "; ".join(
                f"{way} lacks {len(lines)} lines, the first is {lines[0]}"
                for way, lines in missing.items()
                if lines
            )
        )
    return True


def arrived(received: Received) -> dict[str, collections.Counter[int]]:
    """Returns how often each number has arrived, by way."""
    found: dict[str, collections.Counter[int]] = collections.defaultdict(collections.Counter)
    with received.lock:
        for labels, _, text in received.lines:
            if match := LINE.fullmatch(text):
                found[label(labels, "way")][int(match[1])] += 1
    return found


if __name__ == "__main__":
    main(test, "OK: every line has arrived once.", rsyslog="/")
