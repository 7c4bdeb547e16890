#!/usr/bin/env python3
"""The metrics of a MariaDB or MySQL, series by series beside a real mysqld_exporter.

Both read the same server with all collectors that the agent has. Series, types and values must be equal; a value that moves must lie between two
readings of the original. ALLOY_TEST_MYSQLD_EXPORTER names another mysqld_exporter than Debian's, such as the one in Alloy
(github.com/prometheus/mysqld_exporter v0.18.0). --mysqld names the server of a MySQL, with its client beside it, to be read instead of MariaDB.
"""

import os
import re

from lib import FOLDER, OPTIONS, Agent, Program, fail, main, run, say, start, wait_until
from lib.pages import differences, parse
from lib.servers import make_certificate

COLLECTORS = [
    "global_status",
    "global_variables",
    "heartbeat",
    "info_schema.innodb_cmp",
    "info_schema.innodb_cmpmem",
    "info_schema.processlist",
    "info_schema.query_response_time",
    "info_schema.tables",
    "mysql.user",
    "perf_schema.eventsstatements",
    "perf_schema.file_instances",
    "perf_schema.memory_events",
    "perf_schema.replication_group_members",
    "slave_status",
]
# The original's metrics about itself, durations, and gauges that each connection moves.
OWN = [
    "(go|process|promhttp|mysqld_exporter)_.*",
    "mysql_exporter_(collector_duration|last_scrape|scrape).*",
    "mysql_perf_schema_memory_events_used_bytes",
    "mysql_global_status_(innodb_data_pending_|memory_used).*",
]
# Debian's version 0.14 does not have these. It shows the tables of the schema sys, too.
NEWER = [
    "mysql_perf_schema_events_statements_(lock_time|cpu_time|latency).*",
    "mysql_slave_status_gtid_.*",
    "mysql_transaction_isolation",
    "mysql_exporter_collector_success",
]
# The rights are those that the component's page names.
SETUP = """
CREATE USER monitor@'127.0.0.1' IDENTIFIED BY 'p@ss/w:rd(' WITH MAX_USER_CONNECTIONS 7;
GRANT PROCESS, REPLICATION CLIENT, SELECT ON *.* TO monitor@'127.0.0.1';
CREATE USER encrypted@'127.0.0.1' IDENTIFIED BY 'secret' REQUIRE SSL;
GRANT PROCESS, REPLICATION CLIENT, SELECT ON *.* TO encrypted@'127.0.0.1';
CREATE DATABASE shop;
CREATE TABLE shop.orders (id INT PRIMARY KEY AUTO_INCREMENT, note VARCHAR(100)) ROW_FORMAT=COMPRESSED;
INSERT INTO shop.orders (note) VALUES ('a'), ('b "quoted"'), ('c');
CREATE VIEW shop.notes AS SELECT note FROM shop.orders;
USE shop;
SELECT * FROM orders WHERE note = 'a';
SELECT COUNT(*) AS `a "b" \\ c` FROM orders;
CREATE DATABASE heartbeat;
CREATE TABLE heartbeat.heartbeat (ts VARCHAR(26) NOT NULL, server_id INT UNSIGNED NOT NULL PRIMARY KEY);
INSERT INTO heartbeat.heartbeat VALUES ('2026-12-23T17:00:00.001000', 5);
"""
# The replicas are never started.
MARIADB = """
GRANT SLAVE MONITOR ON *.* TO monitor@'127.0.0.1', encrypted@'127.0.0.1';
INSTALL SONAME 'auth_ed25519';
ALTER USER encrypted@'127.0.0.1' IDENTIFIED VIA ed25519 USING PASSWORD('secret') REQUIRE SSL;
INSTALL SONAME 'query_response_time';
SET GLOBAL query_response_time_stats = ON;
SET GLOBAL gtid_slave_pos = '0-7-1234';
CHANGE MASTER 'other' TO MASTER_HOST='127.0.0.1', MASTER_USER='x', MASTER_USE_GTID=slave_pos;
"""
MYSQL = (
    "CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_USER='x' FOR CHANNEL 'other';\n"
)
PEER = Program(
    "mysqld_exporter",
    [
        "prometheus-mysqld-exporter",
        f"--config.my-cnf={FOLDER}/my.cnf",
        "--web.listen-address=127.0.0.1:9104",
        *(f"--collect.{name}" for name in COLLECTORS),
        "--collect.mysql.user.privileges",
        f"--collect.perf_schema.file_instances.remove_prefix={FOLDER}/data/",
    ],
    9104,
)
# The server's certificate is the only one that the agent trusts.
ONE = Agent(
    "agent",
    f"""
prometheus.exporter.mysql "all" {{
  data_source_name = "monitor:p@ss/w:rd(@tcp(127.0.0.1:3306)/"; set_collectors = [{", ".join(f'"{name}"' for name in COLLECTORS)}]
  mysql.user {{ privileges = true }}
  perf_schema.file_instances {{ remove_prefix = "{FOLDER}/data/" }}
}}
prometheus.exporter.mysql "socket" {{ data_source_name = "root@unix({FOLDER}/mysql.sock)/"; set_collectors = ["slave_status"] }}
prometheus.exporter.mysql "encrypted" {{ data_source_name = "encrypted:secret@tcp(127.0.0.1:3306)/shop?tls=true"; set_collectors = ["slave_status"] }}
prometheus.exporter.mysql "stranger" {{ data_source_name = "monitor:wrong@tcp(127.0.0.1:3306)/" }}
""",
    environment={"SSL_CERT_FILE": f"{FOLDER}/cert.pem"},
)


def test() -> None:
    mysqld, client, more = (
        OPTIONS.mysqld,
        os.path.join(os.path.dirname(OPTIONS.mysqld), "mysql"),
        ["--mysqlx=OFF"],
    )
    install = [mysqld, "--no-defaults", "--initialize-insecure"]
    if not mysqld:
        mysqld, client, more = "mariadbd", "mariadb", []
        install = [
            "mariadb-install-db",
            "--no-defaults",
            "--auth-root-authentication-method=normal",
        ]
    run(*install, f"--datadir={FOLDER}/data", "--user=root")
    make_certificate(FOLDER / "cert.pem")
    (FOLDER / "my.cnf").write_text(
        "[client]\nuser=monitor\npassword=p@ss/w:rd(\nhost=127.0.0.1\nport=3306\n"
    )
    start(
        Program(
            "server",
            [
                mysqld,
                "--no-defaults",
                f"--datadir={FOLDER}/data",
                f"--socket={FOLDER}/mysql.sock",
                "--bind-address=127.0.0.1",
                "--user=root",
                *more,
                "--performance-schema=ON",
                "--log-bin=binlog",
                "--server-id=5",
                "--innodb-buffer-pool-size=32M",
                f"--ssl-cert={FOLDER}/cert.pem",
                f"--ssl-key={FOLDER}/cert.key",
            ],
            ready=f"{FOLDER}/mysql.sock",
        )
    )
    run(
        client,
        "--no-defaults",
        f"--socket={FOLDER}/mysql.sock",
        "--user=root",
        text=SETUP + (MYSQL if OPTIONS.mysqld else MARIADB),
    )
    start(PEER, ONE)
    for label in ("all", "socket", "encrypted"):
        wait_until(f"the component {label} reads the server", lambda label=label: up(label) == 1)
    # A series differs if it does so again and again: connections and the server's own work move some.
    wrong = compare()
    for _ in range(3):
        again = compare() if wrong else {}
        wrong = {series: text for series, text in again.items() if series in wrong}
    if wrong:
        fail("\n".join(["the series differ:", *wrong.values()]))
    if up("stranger") != 0 or "Access denied" not in ONE.said() or "w:rd(" in ONE.said():
        fail(
            "a wrong password is taken, or the log does not say that it is wrong, or it has the right one"
        )


def up(label: str) -> float:
    return parse(ONE.page(f"prometheus.exporter.mysql.{label}")).value("mysql_up")


def compare() -> dict[str, str]:
    """Compares the pages: first theirs, then ours, then theirs again."""
    before, ours, after = (
        parse(PEER.get("/metrics")),
        parse(ONE.page("prometheus.exporter.mysql.all")),
        parse(PEER.get("/metrics")),
    )
    left_out = OWN
    if not any(re.fullmatch(NEWER[0], name) for name, _ in before.series):
        left_out = OWN + NEWER
        before.series = {
            series: value
            for series, value in before.series.items()
            if ("schema", "sys") not in series[1]
        }
    found = differences(ours, before, after, left_out="|".join(left_out))
    say(f"{len(ours.series)} series, {len(found)} differ")
    return found if len(ours.series) > 1000 else fail("there are hardly any series")


if __name__ == "__main__":
    main(test, "OK: the same series with the same values.", mysqld="")
