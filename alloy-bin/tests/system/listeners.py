#!/usr/bin/env python3
"""Every listener of the agent at 0.0.0.0:PORT and :PORT accepts IPv4 and IPv6, and IPv4 on a machine without IPv6. Members find each other on all of them."""

import ctypes
import errno
import os
import pathlib
import platform
import re
import socket
import struct
from functools import partial

from lib import ROOT, Agent, fail, main, members_agree, run, say, start, wait_until

CONFIG = """
faro.receiver "a" { server { listen_address = "HOST"; listen_port = 2000 }; output { } }
loki.source.api "a" { http { listen_address = "HOST"; listen_port = 2001 }; forward_to = [] }
prometheus.receive_http "a" { http { listen_address = "HOST"; listen_port = 2002 }; forward_to = [] }
pyroscope.receive_http "a" { http { listen_address = "HOST"; listen_port = 2003 }; forward_to = [] }
otelcol.receiver.otlp "a" { grpc { endpoint = "HOST:2004" }; http { endpoint = "HOST:2005" }; output { } }
otelcol.receiver.zipkin "a" { endpoint = "HOST:2006"; output { } }
otelcol.receiver.jaeger "a" {
  protocols {
    grpc { endpoint = "HOST:2007" }; thrift_http { endpoint = "HOST:2008" }
    thrift_compact { endpoint = "HOST:3000" }; thrift_binary { endpoint = "HOST:3001" }
  }
  output { }
}
loki.source.syslog "a" { listener { address = "HOST:2009" }; listener { address = "HOST:3002"; protocol = "udp" }; forward_to = [] }
otelcol.receiver.tcplog "a" { listen_address = "HOST:2010"; output { } }
"""
TCP, UDP = range(2000, 2011), range(3000, 3003)
# The names of components that receive data.
RECEIVER = re.compile(
    r"receiver$|receive_http$|^otelcol\.receiver\.(?!filelog|loki|prometheus)|^loki\.source\.(api|syslog)$"
)
SYSCTL = pathlib.Path("/proc/sys/net/ipv6")


def test() -> None:
    names = [page.stem for page in (ROOT / "docs/components").glob("*.md")]
    if missing := [name for name in names if RECEIVER.search(name) and f'{name} "a"' not in CONFIG]:
        fail(f"this test lacks {missing}")
    check_advertised_address()
    run("ip", "address", "add", "fd00::1/128", "dev", "lo", "nodad")
    run("ip", "address", "add", "10.1.1.1/32", "dev", "lo")
    both, only_ipv4 = ["127.0.0.1", "::1"], ["127.0.0.1"]
    check("an empty host", "", both, both)
    check("zeros", "0.0.0.0", both, both, advertised="fd00::1")
    (SYSCTL / "bindv6only").write_text("1")
    check("bindv6only", "0.0.0.0", both, only_ipv4)
    (SYSCTL / "bindv6only").write_text("0")
    (SYSCTL / "conf/all/disable_ipv6").write_text("1")
    check("disable_ipv6", "0.0.0.0", only_ipv4, only_ipv4)
    remove_ipv6()
    check("a kernel without IPv6", "0.0.0.0", only_ipv4, only_ipv4)


def check(
    name: str, host: str, clients: list[str], members: list[str], advertised: str = ""
) -> None:
    """Runs two members. The first has all components and shares its port with the cluster, the second has a port for the cluster."""
    one, two = Agent("one", CONFIG.replace("HOST", host)), Agent("two", "")
    one.storage, two.storage = one.storage / str(one.port), two.storage / str(two.port)
    address = f"[{advertised}]" if advertised else "10.1.1.1"
    for agent in (one, two):
        agent.flags = [
            f"--server.http.listen-addr={host}:{agent.port}",
            "--cluster.enabled",
            f"--cluster.node-name={agent.name}",
            f"--cluster.join-addresses={address}:{one.port}",
            "--cluster.rejoin-interval=0s",
            "--cluster.advertise-interfaces=none,lo",
            f"--cluster.advertise-address={advertised}",
        ]
    two.flags.append(f"--cluster.listen-addr={host}:4000")
    start(one, two)
    members_agree([one, two])
    if (found := {peer["addr"] for peer in one.json("/api/v0/web/peers")}) != {
        f"{address}:{one.port}",
        f"{address}:4000",
    }:
        fail(f"{name}: the members are at {found}")
    for hosts, tcp, udp in ((clients, [*TCP, one.port], UDP), (members, [4000], [4000, one.port])):
        for client in hosts:
            for port in tcp:
                wait_until(f"{name}: TCP {client} {port} accepts", partial(accepts, (client, port)))
            for port in udp:
                wait_until(f"{name}: UDP {client} {port} is open", partial(is_open, (client, port)))
    if (
        problems := one.json("/api/v0/cluster/members")["problems"]
        + two.json("/api/v0/cluster/members")["problems"]
    ):
        fail(f"{name}: {problems}")
    one.kill()
    two.kill()
    say(f"{name}: all ports are open for {' and '.join(clients)}")


def check_advertised_address() -> None:
    """A first member advertises the machine's only address. With several it starts, and warns."""
    run("ip", "link", "add", "near", "up", "type", "veth", "peer", "name", "far")
    run("ip", "link", "set", "far", "up")
    for added, expected in (("10.2.0.1", "10.2.0.1"), ("10.3.0.1", "127.0.0.1")):
        run("ip", "address", "add", f"{added}/24", "dev", "near")
        wait_until("the link is up", lambda: "state UP" in run("ip", "link", "show", "near"))
        agent = Agent(f"first-{added}", "")
        agent.flags = [f"--server.http.listen-addr=0.0.0.0:{agent.port}", "--cluster.enabled"]
        start(agent)
        [member] = agent.json("/api/v0/web/peers")
        has_warned = "set --cluster.advertise-address" in agent.said()
        if member["addr"] != f"{expected}:{agent.port}" or has_warned != (expected != added):
            fail(f"expected {expected}, found {member['addr']}; warning: {has_warned}")
        agent.kill()
    run("ip", "link", "delete", "near")
    say("a first member finds its address, or says that it cannot")


def accepts(place: tuple[str, int]) -> bool:
    with socket.create_connection(place, 5):
        return True


def is_open(place: tuple[str, int]) -> bool:
    """On loopback, the kernel refuses a datagram for a closed port at once."""
    with socket.socket(
        socket.AF_INET6 if ":" in place[0] else socket.AF_INET, socket.SOCK_DGRAM
    ) as udp:
        udp.connect(place)
        udp.send(b"")
        return udp.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == 0


def remove_ipv6() -> None:
    """Makes socket(AF_INET6) fail for this test and its children, as on a kernel that was started with ipv6.disable=1."""
    load, skip_unless, answer = 0x20, 0x15, 0x06
    socket_call = {"x86_64": 41, "aarch64": 198}[platform.machine()]
    # A filter of seccomp(2): the number of the call is at offset 0, its first argument at 16.
    steps = [
        (load, 0, 0, 0),
        (skip_unless, 0, 3, socket_call),
        (load, 0, 0, 16),
        (skip_unless, 0, 1, socket.AF_INET6),
        (answer, 0, 0, 0x50000 | errno.EAFNOSUPPORT),
        (answer, 0, 0, 0x7FFF0000),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    set_seccomp, with_filter = 22, 2
    if ctypes.CDLL(None, use_errno=True).prctl(
        set_seccomp, with_filter, struct.pack("HP", len(steps), ctypes.addressof(code)), 0, 0
    ):
        fail(f"no filter of system calls: {os.strerror(ctypes.get_errno())}")


if __name__ == "__main__":
    main(
        test,
        "OK: all listeners serve both families.",
        fetch=lambda: "" if SYSCTL.exists() else "this kernel has no IPv6",
    )
