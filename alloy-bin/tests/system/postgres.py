#!/usr/bin/env python3
"""The metrics of a PostgreSQL and its replica beside Debian's postgres_exporter, and then faults of the server and of a member.

ALLOY_TEST_POSTGRES_EXPORTER names another postgres_exporter, such as the one in Alloy, with which more series are compared.
"""

import os
import re
import shutil
import signal
import subprocess
import time

from lib import (
    FOLDER,
    Agent,
    Program,
    Prometheus,
    cluster,
    fail,
    main,
    members_agree,
    run,
    say,
    start,
    wait_until,
)
from lib.databases import Postgres, expect_lines, expect_same, postgres_program, write_file
from lib.servers import make_certificate

PASSWORD = "p@ss/w rd"
URL = "postgresql://monitor:p%40ss%2Fw%20rd@127.0.0.1:{}/shop?sslmode=disable"
PAIRS = f"host=127.0.0.1 port=5432 dbname=shop user=monitor password='{PASSWORD}'"
CERTIFICATE = FOLDER / "cert.pem"
PRIMARY = Postgres(
    "primary",
    5432,
    "ssl=on",
    f"ssl_cert_file={CERTIFICATE}",
    f"ssl_key_file={FOLDER}/cert.key",
    "shared_preload_libraries=pg_stat_statements",
)
REPLICA = Postgres("replica", 5433)
SETUP = f"""
CREATE ROLE monitor LOGIN PASSWORD '{PASSWORD}' IN ROLE pg_monitor, pg_read_all_data;
CREATE ROLE peer LOGIN PASSWORD 'peer' IN ROLE monitor;
CREATE ROLE weak LOGIN PASSWORD 'weak';
CREATE DATABASE shop;
CREATE DATABASE "o'dd; ""db""\";
CREATE DATABASE denied;
"""
QUERIES = """
shop_accounts:
  master: true
  query: >-
    SELECT bid, bid > 0 AS is_open, count(*) AS rows, sum(abalance) AS balance, NULL::int AS nothing,
      '2026-01-02 03:04:05+01'::timestamptz AS opened, 7 AS unlisted FROM pgbench_accounts GROUP BY 1;
  metrics:
    - bid: {usage: LABEL}
    - is_open: {usage: LABEL}
    - rows: {usage: COUNTER, description: The rows.}
    - balance: {usage: GAUGE}
    - nothing: {usage: GAUGE}
    - opened: {usage: GAUGE}
shop:
  query: >-
    SELECT current_database() AS datname, ARRAY[1, 5] AS wait, ARRAY[2, 3] AS wait_bucket, 9.5 AS wait_sum, 4 AS wait_count
  metrics:
    - datname: {usage: LABEL}
    - wait: {usage: HISTOGRAM}
"""
HARMFUL = """
a_hanging: {query: SELECT pg_sleep(60)::text AS one}
b_endless:
  query: SELECT repeat('x', 10000) || generate_series(1, 1000000000) AS name, 1 AS one
  metrics: [{name: {usage: LABEL}}]
c_huge: {query: "SELECT repeat('x', 200000000) AS name"}
d_wrong: {query: SELECT 1 FROM missing}
e_cached: {query: SELECT random() AS value, cache_seconds: 3600}
f_fine: {query: SELECT 1 AS one}
pg_wal: {query: SELECT 7 AS segments, metrics: [{segments: {usage: GAUGE, description: }}]}
"""
# The original's metrics about itself, and those that depend on who asks.
OWN = r"(go|process|promhttp|postgres_exporter)_.*|pg_exporter_(scrapes|last_scrape_duration).*|pg_stat_activity_.*|pg_locks_count|pg_stat_database_numbackends|pg_settings_extra_float_digits"
# Debian's version 0.11 lacks these, or has them with the label `server`, which 0.19 has dropped.
NEWER = (
    r"pg_(scrape_collector|database|roles|replication_slot|wal|stat_user_tables|statio_user_tables|stat_bgwriter)_.*"
    r"|pg_replication_(is_replica|lag_seconds|last_replay_seconds)|pg_stat_database_(?!conflicts_).*|pg_stat_replication_.*|pg_static"
)


def exporter(label: str, source: str, more: str = "") -> str:
    return (
        f'prometheus.exporter.postgres "{label}" {{\ndata_source_names = ["{source}"]\n{more}\n}}\n'
    )


ONE = Agent(
    "agent",
    exporter(
        "all",
        URL.format(5432),
        f'custom_queries_config_path = "{FOLDER}/queries.yaml"\n'
        'autodiscovery { enabled = true; database_denylist = ["denied", "it\'s"] }',
    )
    + exporter("replica", URL.format(5433))
    + exporter("socket", f"host={PRIMARY.data} user=postgres")
    + exporter("encrypted", PAIRS)
    + exporter("verified", f"{PAIRS} sslmode=verify-full sslrootcert={CERTIFICATE}")
    + exporter("any_name", f"{PAIRS} host=localhost sslmode=verify-ca sslrootcert={CERTIFICATE}")
    + exporter(
        "wrong_name", f"{PAIRS} host=localhost sslmode=verify-full sslrootcert={CERTIFICATE}"
    )
    + exporter("wrong_ca", f"{PAIRS} sslmode=verify-ca sslrootcert={FOLDER}/other.pem")
    + exporter("without_tls", f"{PAIRS} port=5433")
    + exporter("stranger", f"{PAIRS} password=n0t-this")
    + exporter("weak", f"{PAIRS} user=weak password=weak")
    + exporter(
        "chosen",
        PAIRS,
        'enabled_collectors = ["stat_statements", "postmaster", "database_wraparound", "long_running_transactions",'
        ' "statio_user_indexes", "stat_checkpointer", "stat_activity_autovacuum", "stat_progress_vacuum"]\n'
        'stat_statements { include_query = true; limit = 5; exclude_users = ["weak", "it\'s"] }',
    )
    + exporter("harmful", PAIRS, f'custom_queries_config_path = "{FOLDER}/harmful.yaml"'),
)
PEER = Program(
    "postgres_exporter",
    [
        "prometheus-postgres-exporter",
        "--web.listen-address=127.0.0.1:9187",
        f"--extend.query-path={FOLDER}/queries.yaml",
        "--auto-discover-databases",
        # The original cannot connect to the second one.
        '--exclude-databases=denied,o\'dd; "db"',
    ],
    9187,
    environment={
        "DATA_SOURCE_NAME": URL.format(5432).replace("monitor:p%40ss%2Fw%20rd", "peer:peer")
    },
)


def page(label: str) -> str:
    return ONE.page(f"prometheus.exporter.postgres.{label}")


def test() -> None:
    make_certificate(CERTIFICATE)
    make_certificate(FOLDER / "other.pem")
    shutil.chown(FOLDER / "cert.key", "postgres")
    write_file(FOLDER / "queries.yaml", QUERIES)
    write_file(FOLDER / "harmful.yaml", HARMFUL)
    PRIMARY.create()
    start(PRIMARY)
    PRIMARY.sql(SETUP)
    PRIMARY.sql("CREATE EXTENSION pg_stat_statements", "shop")
    for work in (["--initialize"], ["--transactions=300"]):
        run(postgres_program("pgbench"), "-h", PRIMARY.data, "-U", "postgres", *work, "shop")
    REPLICA.create(PRIMARY)
    start(REPLICA, PEER, ONE)
    compare()
    check_collectors()
    check_connections()
    check_harmful_queries()
    check_server_faults()
    check_cluster()
    if any(
        secret in ONE.said() + ONE.get("/api/v0/web/components")
        for secret in ("w rd", "w%20rd", "n0t-this")
    ):
        fail("a password is shown")


def compare() -> None:
    def with_numbers(text: str) -> str:
        """NaN equals nothing. The original leaves out the database with the odd name."""
        lines = text.replace(" NaN\n", " -7\n").splitlines()
        return "\n".join(line for line in lines if not re.match("(shop|pg_database)_.*o'dd", line))

    def without_server(text: str) -> str:
        """Gives the series of version 0.11 the labels that they have in 0.19."""
        lines = [line for line in text.splitlines() if line.startswith("pg_stat_database_")]
        kept = [line for line in lines if 'datname=""' not in line and "NaN" not in line]
        return "\n".join(kept).replace(',server="127.0.0.1:5432"', "")

    pages = (lambda: with_numbers(page("all")), lambda: with_numbers(PEER.get("/metrics")))
    if "pg_roles_connection_limit" in PEER.get("/metrics"):
        # Our label `slot_name` has the slot, and `pg_static` has a type.
        return expect_same(
            "all", pages, f"{OWN}|pg_static|pg_stat_replication_.*|.*_duration_seconds", 500
        )
    expect_same("settings, views and custom queries", pages, f"{OWN}|{NEWER}", 300)
    pages = (lambda: without_server(page("all")), lambda: without_server(PEER.get("/metrics")))
    changed = "pg_stat_database_(numbackends|session|active_time|idle_in|checksum|stats_reset).*"
    expect_same("databases", pages, changed, 100)


def check_collectors() -> None:
    """Compares the collectors that Debian's version lacks with the server's own answers."""
    table = 'datname="shop",schemaname="public",relname="pgbench_tellers"'
    size = PRIMARY.sql("SELECT pg_table_size('pgbench_tellers')", "shop")
    holder = hold("LOCK pgbench_branches IN SHARE MODE")
    expect_lines(
        "the primary",
        page("all"),
        "!pg_scrape_collector_success.* 0$",
        "pg_exporter_last_scrape_error 0$",
        f"pg_stat_user_tables_n_tup_upd{{{table}}} 300$",
        f"pg_stat_user_tables_table_size_bytes{{{table}}} {size}$",
        f"pg_statio_user_tables_toast_blocks_read{{{table}}} 0$",
        'pg_locks_count{datname="shop",mode="sharelock"} 1$',
        'pg_stat_activity_count{datname="shop",state="idle in transaction",usename="postgres".* 1$',
        'pg_roles_connection_limit{rolname="monitor"} -1$',
        'pg_database_size_bytes{datname="shop"} [1-9]',
        '!pg_database_size_bytes{datname="denied"}',
        r'shop_wait_count{datname="o\'dd; \\"db\\""',
        "pg_wal_segments [1-9]",
        "pg_stat_bgwriter_checkpoints_req_total [1-9]",
        'pg_replication_slot_slot_is_active{slot_name="replica",slot_type="physical"} 1$',
        'pg_replication_slot_wal_status{.*wal_status="reserved"} 1$',
        'pg_stat_replication_pg_wal_lsn_diff{.*state="streaming",slot_name="replica"',
        "pg_replication_is_replica 0$",
    )
    vacuum = hold(
        "COMMIT; SET vacuum_cost_delay = 100; SET vacuum_cost_limit = 1;\nVACUUM (DISABLE_PAGE_SKIPPING) pgbench_accounts",
        False,
    )
    wait_until("the vacuum runs", lambda: "pg_stat_progress_vacuum_heap_blks{" in page("chosen"))
    expect_lines(
        "chosen collectors",
        page("chosen"),
        "!pg_scrape_collector_success.* 0$",
        "!pg_wal_segments",
        'pg_stat_statements_calls_total{user="postgres",datname="shop",queryid="-?[0-9]+"} [1-9]',
        'pg_stat_statements_query_id{queryid="-?[0-9]+",query="[A-Za-z]',
        "pg_long_running_transactions 2$",
        "pg_postmaster_start_time_seconds 1",
        'pg_stat_progress_vacuum_phase{datname="shop",relname="pgbench_accounts",phase="truncating heap"} 0$',
    )
    PRIMARY.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_progress_vacuum")
    holder.communicate()
    vacuum.communicate()
    expect_lines(
        "the replica",
        page("replica"),
        "pg_replication_is_replica 1$",
        "!pg_scrape_collector_success.* 0$",
    )


def hold(statement: str, waits: bool = True) -> subprocess.Popen[str]:
    """Runs a statement in a transaction, which lasts until the client's input ends."""
    client = subprocess.Popen(
        PRIMARY.client("shop"), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    assert client.stdin and client.stdout
    client.stdin.write(f"BEGIN; {statement}; SELECT 1;\n")
    client.stdin.flush()
    if waits:
        client.stdout.readline()
    return client


def check_connections() -> None:
    for label in ("socket", "encrypted", "verified", "any_name"):
        expect_lines(label, page(label), "pg_up 1$")
    for label, cause in [
        ("wrong_name", "not valid for name"),
        ("wrong_ca", "invalid peer certificate"),
        ("without_tls", "add sslmode=disable"),
        ("stranger", "password authentication failed"),
    ]:
        expect_lines(label, page(label), "pg_up 0$")
        expect_cause(label, cause)
    lines = [
        'pg_scrape_collector_success{collector="wal"} 0$',
        "pg_up 1$",
        "pg_stat_database_xact_commit",
    ]
    expect_lines("a user without pg_monitor", page("weak"), *lines)
    expect_cause("weak", "permission denied for function pg_ls_waldir")


def expect_cause(label: str, cause: str) -> None:
    wait_until(
        f"the log of {label} has the cause: {cause}",
        lambda: any(f".{label}" in line and cause in line for line in ONE.said().splitlines()),
    )


def timed_page(label: str, timeout_s: float) -> str:
    begun = time.monotonic()
    header = {"X-Prometheus-Scrape-Timeout-Seconds": str(timeout_s)}
    text = ONE.get(f"/api/v0/component/prometheus.exporter.postgres.{label}/metrics", header)
    if time.monotonic() - begun > timeout_s + 1:
        fail(f"the page of {label} has come after its timeout")
    return text


def expect_no_queries() -> None:
    running = "SELECT query FROM pg_stat_activity WHERE usename = 'monitor' AND state = 'active'"
    wait_until("no query of the agent runs", lambda: not PRIMARY.sql(running), patience_s=2)


def check_harmful_queries() -> None:
    first = timed_page("harmful", 40)
    lines = ["pg_up 1$", "pg_exporter_last_scrape_error 1$", "f_fine_one{.* 1$", "!b_endless"]
    expect_lines("harmful queries", first, *lines)
    lines = ["pg_wal_segments{.* 7$", "!pg_wal_segments [0-9]", "pg_wal_size_bytes [0-9]"]
    expect_lines("a query with the name of a collector", first, *lines)
    expect_no_queries()
    with open(f"/proc/{ONE.process().pid}/status") as status:
        peak_mib = next(int(line.split()[1]) for line in status if "VmHWM" in line) // 1024
    say(f"the agent's memory has reached {peak_mib} MiB")
    if peak_mib > 300:
        fail("the harmful queries have taken too much memory")
    cached = next(line for line in first.splitlines() if line.startswith("e_cached_value"))
    if cached not in page("harmful"):
        fail("a query with cache_seconds has run again")
    for cause in ("statement timeout", 'relation \\"missing\\" does not exist'):
        expect_cause("harmful", cause)
    write_file(FOLDER / "harmful.yaml", "changed: {query: SELECT 2 AS two}")
    expect_lines(
        "a changed file", page("harmful"), "changed_two{.* 2$", "pg_exporter_last_scrape_error 0$"
    )
    write_file(FOLDER / "harmful.yaml", "changed: {")
    expect_lines(
        "a broken file",
        page("harmful"),
        "changed_two{.* 2$",
        "pg_exporter_user_queries_load_error{.* 1$",
    )


def check_server_faults() -> None:
    holder = hold("LOCK pgbench_accounts")
    lines = [
        'pg_scrape_collector_success{collector="stat_user_tables"} 0$',
        "shop_wait_count",
        "pg_wal_segments",
    ]
    expect_lines("a locked table", timed_page("all", 8), *lines)
    expect_no_queries()
    holder.communicate()
    os.kill(PRIMARY.process().pid, signal.SIGSTOP)
    expect_lines("a silent server", timed_page("encrypted", 2), "pg_up 0$")
    os.kill(PRIMARY.process().pid, signal.SIGCONT)
    PRIMARY.end(signal.SIGINT)
    expect_lines("a stopped server", page("encrypted"), "pg_up 0$")
    REPLICA.sql("SELECT pg_promote()")
    expect_lines(
        "a failover",
        page("replica"),
        "pg_replication_is_replica 0$",
        "!pg_scrape_collector_success.* 0$",
    )
    start(PRIMARY)
    expect_lines("a restarted server", page("encrypted"), "pg_up 1$")


def check_cluster() -> None:
    store = Prometheus()
    scrape = """prometheus.scrape "all" {
  targets = prometheus.exporter.postgres.all.targets; forward_to = [prometheus.remote_write.store.receiver]
  scrape_interval = "2s"; scrape_timeout = "2s"; clustering { enabled = true }
}"""
    config = exporter("all", PAIRS, 'enabled_collectors = ["roles"]') + scrape + store.component
    members = cluster(["a", "b", "c"], config)
    start(store, *members)
    members_agree(members)

    def asking() -> list[Agent]:
        """Returns the members that ask the server within three intervals."""

        def scrapes(member: Agent) -> float:
            text = member.page("prometheus.exporter.postgres.all")
            return next(
                float(line.split()[1])
                for line in text.splitlines()
                if line.startswith("pg_exporter_scrapes")
            )

        before = [scrapes(member) for member in members]
        time.sleep(6)
        return [
            member
            for member, count in zip(members, before, strict=True)
            if scrapes(member) > count + 1
        ]

    (owner,) = wait_until("one member asks", lambda: found if len(found := asking()) == 1 else [])
    owner.kill()
    members.remove(owner)
    wait_until("one other member asks", lambda: len(asking()) == 1)
    fresh = 'pg_up{instance="postgresql://127.0.0.1:5432/shop",job="integrations/postgres"} and time() - timestamp(pg_up) < 5'
    wait_until("the store has fresh samples", lambda: len(store.query(fresh)) == 1)


if __name__ == "__main__":
    needs = ["prometheus-postgres-exporter", "prometheus", postgres_program("postgres")]
    main(test, "OK: the same series, and each fault is visible and harmless.", needs)
