#!/usr/bin/env python3
"""prometheus.exporter.blackbox, series by series beside a real blackbox_exporter.

Both probe the same servers: HTTP, TLS, a mail server's greeting, dnsmasq, etcd's health check, ping. Series, types and values must be equal;
durations only have to be there. ALLOY_TEST_BLACKBOX_EXPORTER names another blackbox_exporter than Debian's.
"""

import pathlib
import re
import socketserver
import threading
import urllib.parse

from lib import FOLDER, Agent, Program, dnsmasq, fail, main, run, say, start
from lib.pages import differences, parse
from lib.servers import Quiet, serve, tls

CERTIFICATE = FOLDER / "cert.pem"
# What the site answers.
ANSWERS: dict[str, tuple[int, bytes, dict[str, str]]] = {
    "/redirect": (302, b"", {"Location": "/page"}),
    "/loop": (302, b"", {"Location": "/loop"}),
    "/login": (302, b"", {"Location": "/members", "Set-Cookie": "session=1; Path=/"}),
    "/sets": (
        302,
        b"",
        {"Location": "/needs?Cookie=own%3D1&Cookie=route%3D2", "Set-Cookie": "route=2"},
    ),
    "/private": (302, b"", {"Location": "/needs?Host=shop.test#http://shop.test/private"}),
    "http://localhost:8080/proxied": (200, b"by name", {}),
    "/app": (302, b"", {"Location": "myapp://open"}),
    "/many": (200, b"", {f"X-{number}": "1" for number in range(120)}),
    "/page": (
        200,
        b"hello world\n",
        {"Last-Modified": "Wed, 21 Oct 2015 07:28:00 GMT", "X-Kind": "page"},
    ),
}


class Site(Quiet):
    """A site with everything that the prober looks at."""

    def do_GET(self) -> None:
        self.body()
        if self.path == "/chunks":
            self.send_response(200)
            self.send_header("Transfer-Encoding", "chunked")
            self.end_headers()
            self.wfile.write(b"5\r\nhello\r\n0\r\n\r\n")
        elif self.path == "/members":
            self.answer(200 if "session=1" in self.headers.get("Cookie", "") else 403, b"welcome")
        elif self.path.startswith("/needs?"):
            # The names of the headers must have exactly this case.
            wanted = urllib.parse.parse_qsl(self.path.partition("?")[2])
            self.answer(
                200
                if all(part in dict(self.headers.items()).get(name, "") for name, part in wanted)
                else 400,
                b"checked",
            )
        elif self.path == "/secret":
            self.answer(
                200 if self.headers.get("Authorization") == "Basic bWU6cGFzcw==" else 401, b"secret"
            )
        else:
            status, body, headers = ANSWERS.get(self.path, (404, b"there is no such page", {}))
            self.answer(status, body, **headers)

    do_POST = do_GET


class Greeter(socketserver.StreamRequestHandler):
    """The beginning of a conversation with a mail server, with STARTTLS."""

    def handle(self) -> None:
        self.wfile.write(b"220 mail.test ESMTP ready\r\n")
        while line := self.rfile.readline():
            if line.startswith(b"EHLO"):
                self.wfile.write(b"250-mail.test\r\n250-STARTTLS\r\n250 HELP\r\n")
            elif line.startswith(b"STARTTLS"):
                self.wfile.write(b"220 go ahead\r\n")
                try:
                    tls(CERTIFICATE).wrap_socket(self.connection, server_side=True).recv(1)
                except OSError:
                    pass
                return


# What each kind of probe is told, beside its prober and its timeout, and then its targets. A word in capitals is the port of a server.
PORTS = {
    "WEB": 8080,
    "SECURE": 8443,
    "MAIL": 2525,
    "DNS": 53,
    "GRPC": 2379,
    "CLOSED": 1,
    "NEWER": 9443,
}
PROBES = r"""
http {preferred_ip_protocol: ip4} -> http://127.0.0.1:WEB/page http://127.0.0.1:WEB/redirect http://127.0.0.1:WEB/login http://127.0.0.1:WEB/loop \
 http://127.0.0.1:WEB/chunks http://127.0.0.1:WEB/none localhost:WEB/page http://127.0.0.1:CLOSED/ http://name.invalid/
http_ip6 {} -> localhost:WEB/page
http_no_ip6 {ip_protocol_fallback: false} -> http://127.0.0.1:WEB/page
http_stays {follow_redirects: false, valid_status_codes: [302]} -> http://127.0.0.1:WEB/redirect http://127.0.0.1:WEB/app
http_post {method: POST, body: '{}', headers: {Content-Type: application/json}} -> http://127.0.0.1:WEB/page
http_details {headers: {Cookie: own=1, Host: shop.test}} -> http://me:pass@127.0.0.1:WEB/secret http://127.0.0.1:WEB/sets http://127.0.0.1:WEB/private \
 http://127.0.0.1:WEB/many
http_empty_post {method: POST} -> http://127.0.0.1:WEB/needs?Content-Length=0
http_upgrade {headers: {Connection: Upgrade, Upgrade: websocket}} -> http://127.0.0.1:WEB/needs?Connection=Upgrade
http_host_port {headers: {Host: 'localhost:8443'}, tls_config: {insecure_skip_verify: true}} -> https://127.0.0.1:SECURE/page
http_proxy {proxy_url: 'http://127.0.0.1:8080', preferred_ip_protocol: ip4} -> http://localhost:WEB/proxied
http_text {fail_if_body_not_matches_regexp: ['hello\s+world']} -> http://127.0.0.1:WEB/page
http_wrong_text {fail_if_body_matches_regexp: ['^hello']} -> http://127.0.0.1:WEB/page
http_header {fail_if_header_not_matches: [{header: X-Kind, regexp: '^pa'}]} -> http://127.0.0.1:WEB/page
http_no_header {fail_if_header_matches: [{header: X-Other, regexp: a}]} -> http://127.0.0.1:WEB/page
http_short {body_size_limit: 5B} -> http://127.0.0.1:WEB/page
http_version {valid_http_versions: [HTTP/2.0]} -> http://127.0.0.1:WEB/page
http_auth {basic_auth: {username: me, password: pass}} -> http://127.0.0.1:WEB/secret
http_needs_tls {fail_if_not_ssl: true} -> http://127.0.0.1:WEB/page
http_secure {tls_config: {ca_file: ca.pem}} -> https://localhost:SECURE/page https://localhost:NEWER/-/healthy
http_any {tls_config: {insecure_skip_verify: true}} -> https://localhost:SECURE/page
http_system {} -> https://localhost:SECURE/page
tcp {} -> 127.0.0.1:WEB 127.0.0.1:CLOSED localhost
tcp_tls {tls: true, tls_config: {ca_file: ca.pem}} -> localhost:SECURE
tcp_mail {query_response: [{expect: '^220 ([^ ]+) ESMTP (.+)$'}, {send: "EHLO prober\r"}, {expect: '^250-STARTTLS'}, {send: "STARTTLS\r"}, \
 {expect: '^220'}, {starttls: true}], tls_config: {ca_file: ca.pem}} -> localhost:MAIL
tcp_binary {query_response: [{send: !!binary /wpFSExP}, {expect: '^250 HELP'}]} -> localhost:MAIL
tcp_other_mail {query_response: [{expect: '^SSH'}]} -> localhost:MAIL
dns_a {query_name: www.example.test, query_type: A, validate_answer_rrs: {fail_if_not_matches_regexp: ["\t192\\.0\\.2\\.1$"]}} -> 127.0.0.1:DNS
dns_tcp {query_name: www.example.test, query_type: A, transport_protocol: tcp} -> 127.0.0.1:DNS
dns_mx {query_name: example.test, query_type: MX, validate_answer_rrs: {fail_if_none_matches_regexp: ["\tMX\t50 mail.example.test.$"]}} -> 127.0.0.1:DNS
dns_txt {query_name: example.test, query_type: TXT, validate_answer_rrs: {fail_if_not_matches_regexp: ['"v=spf1" "a b"$']}} -> 127.0.0.1:DNS
dns_srv {query_name: _ldap._tcp.example.test, query_type: SRV, validate_answer_rrs: {fail_if_matches_regexp: ["SRV\t1 2 389 "]}} -> 127.0.0.1:DNS
dns_ds {query_name: ds.example.test, query_type: DS, validate_answer_rrs: {fail_if_not_matches_regexp: ["\tDS\t258 8 2 ABCD$"]}} -> 127.0.0.1:DNS
dns_key {query_name: key.example.test, query_type: DNSKEY, validate_answer_rrs: {fail_if_not_matches_regexp: ["\t257 3 8 q80=$"]}} -> 127.0.0.1:DNS
dns_idn {query_name: xn--bcher-kva.www.example.test, query_type: A, validate_answer_rrs: {fail_if_not_matches_regexp: ['^xn--']}} -> 127.0.0.1:DNS
dns_soa {query_name: zone.test, query_type: SOA} -> 127.0.0.2:DNS
dns_none {query_name: none.example.test, query_type: A} -> 127.0.0.1:DNS
dns_none_is_right {query_name: none.example.test, query_type: A, valid_rcodes: [NXDOMAIN, REFUSED]} -> 127.0.0.1:DNS
icmp {} -> 127.0.0.1 ::1
icmp_ip4 {preferred_ip_protocol: ip4, payload_size: 1000, dont_fragment: true, ttl: 9} -> localhost
grpc {preferred_ip_protocol: ip4} -> 127.0.0.1:GRPC 127.0.0.1:CLOSED
grpc_other {service: nobody} -> 127.0.0.1:GRPC
""".replace("\\\n", "").strip()
ROWS = [
    re.fullmatch(r"(([a-z]+)\w*) (.*) -> (.*)", line) or fail(line) for line in PROBES.splitlines()
]
MODULES = "modules:\n" + "".join(
    f"  {row[1]}: {{prober: {row[2]}, timeout: 5s, {row[2]}: {row[3]}}}\n" for row in ROWS
)
TARGETS = [
    (row[1], re.sub(r"[A-Z]{3,}", lambda word: str(PORTS[word[0]]), target))
    for row in ROWS
    for target in row[4].split()
]
BLACKBOX = ["prometheus-blackbox-exporter", f"--config.file={FOLDER}/modules.yml"]
PEER = Program("blackbox", [*BLACKBOX, "--web.listen-address=127.0.0.1:9115"], 9115)
# The agent probes only what its configuration names.
ONE = Agent(
    "alloy",
    f'prometheus.exporter.blackbox "here" {{ config_file = "{FOLDER}/modules.yml"\n'
    + "\n".join(
        f'target {{ name = "t{number}"; address = "{target}"; module = "{module}" }}'
        for number, (module, target) in enumerate(TARGETS)
    )
    + "\n}\n",
)


def test() -> None:
    (FOLDER / "modules.yml").write_text(MODULES)
    make_certificates()
    serve(Site, PORTS["WEB"])
    serve(Site, PORTS["SECURE"], certificate=CERTIFICATE)
    threading.Thread(
        target=socketserver.ThreadingTCPServer(("127.0.0.1", PORTS["MAIL"]), Greeter).serve_forever,
        daemon=True,
    ).start()
    dns = dnsmasq(
        "--listen-address=127.0.0.1,127.0.0.2",
        "--bind-interfaces",
        "--local=/test/",
        "--address=/www.example.test/192.0.2.1",
        "--mx-host=example.test,mail.example.test,50",
        "--txt-record=example.test,v=spf1,a b",
        "--dns-rr=ds.example.test,43,01020802abcd",
        "--dns-rr=key.example.test,48,01010308abcd",
        "--srv-host=_ldap._tcp.example.test,ldap.example.test,389,1,2",
        "--auth-server=ns.zone.test,127.0.0.2",
        "--auth-zone=zone.test",
    )
    # The same program is a server in Go that speaks HTTP/2.
    newer = Program(
        "newer",
        [
            *BLACKBOX,
            f"--web.listen-address=127.0.0.1:{PORTS['NEWER']}",
            "--web.config.file=web.yml",
        ],
        ready=str(FOLDER),
    )
    start(
        Program("etcd", ["etcd", f"--data-dir={FOLDER}/etcd"], PORTS["GRPC"], "/health"),
        dns,
        PEER,
        newer,
        ONE,
    )
    # First with raw sockets, then with ping sockets.
    compare("without ping sockets")
    pathlib.Path("/proc/sys/net/ipv4/ping_group_range").write_text("0 0")
    compare("with ping sockets")


def make_certificates() -> None:
    """Makes an authority, and a certificate of it for localhost."""
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    run(
        "openssl",
        "req",
        "-x509",
        *key,
        "-keyout",
        "ca.key",
        "-out",
        "ca.pem",
        "-days",
        "30",
        "-subj",
        "/C=DE/O=Test, Inc./CN=Authority",
    )
    run(
        "openssl",
        "req",
        *key,
        "-keyout",
        "cert.key",
        "-out",
        "request.pem",
        "-subj",
        "/C=DE/O=Test; Co/OU=One/OU=Two/CN=localhost/emailAddress=a@b.test",
    )
    (FOLDER / "names").write_text(
        "subjectAltName=DNS:localhost,DNS:www.example.test,IP:127.0.0.1\n"
    )
    run(
        "openssl",
        "x509",
        "-req",
        "-in",
        "request.pem",
        "-CA",
        "ca.pem",
        "-CAkey",
        "ca.key",
        "-out",
        "cert.pem",
        "-days",
        "10",
        "-extfile",
        "names",
    )
    (FOLDER / "web.yml").write_text(
        "tls_server_config: {cert_file: cert.pem, key_file: cert.key}\n"
    )


def compare(when: str) -> None:
    """Lets both sides probe every target."""
    wrong, count, successes = [], 0, 0
    for module, target in TARGETS:
        query = urllib.parse.urlencode({"module": module, "target": target})
        theirs, ours = (
            parse(PEER.get(f"/probe?{query}")),
            parse(ONE.page("prometheus.exporter.blackbox.here", query)),
        )
        successes += int(ours.value("probe_success"))
        count += len(theirs.series)
        # Durations differ from probe to probe.
        wrong += [
            f"{module} {target}: {text}"
            for text in differences(
                ours,
                theirs,
                slack=lambda name, _: 60 if "duration" in name or "lookup" in name else 0,
            ).values()
        ]
    say(f"{len(TARGETS)} probes {when}, {successes} succeed: {count} series, {len(wrong)} differ")
    if wrong:
        fail("\n".join(["the probes differ:", *wrong]))


if __name__ == "__main__":
    main(test, "OK: the same series with the same values.")
