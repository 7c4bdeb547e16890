#!/usr/bin/env python3
"""The metrics of a Redis, its replica, a sentinel and a cluster beside Debian's redis_exporter, and then faults of the server.

ALLOY_TEST_REDIS_EXPORTER names another redis_exporter, such as the one in Alloy, with which more series are compared.
"""

import os
import signal

from lib import FOLDER, Agent, Program, fail, main, run, start, wait_until
from lib.databases import Redis, expect_lines, expect_same, write_file
from lib.servers import make_certificate

PASSWORD = "p@ss/word"
MASTER = Redis(
    "master",
    6379,
    "tls-port 6479",
    f"tls-cert-file {FOLDER}/cert.pem",
    f"tls-key-file {FOLDER}/cert.key",
    "tls-auth-clients no",
    f"user monitor on >{PASSWORD} ~* +@all",
    "user weak on >weak ~* +info +type",
    "repl-diskless-sync-delay 0",
    "repl-ping-replica-period 3600",
    "repl-timeout 7200",
)
REPLICA = Redis(
    "replica", 6380, "replicaof 127.0.0.1 6379", "repl-timeout 7200", 'rename-command CONFIG ""'
)
SENTINEL = Redis(
    "sentinel",
    26379,
    "sentinel monitor shop 127.0.0.1 6379 1",
    "sentinel down-after-milliseconds shop 600000",
)
NODES = [
    Redis(f"node-{port}", port, "cluster-enabled yes", f"cluster-config-file {port}.conf")
    for port in (7001, 7002, 7003)
]
DATA = r"""
SET number 12.5
SET text "it's \"quoted\""
SET "odd name\nFLUSHALL" 1
RPUSH queue:a 1 2 3
HSET queue:b a 1
PFADD visitors a b c d
XADD events 5-1 a 1
XADD events 9-1 a 2
XGROUP CREATE events workers 0
XREADGROUP GROUP workers first COUNT 1 STREAMS events >
SELECT 3
SADD user:1:cart a b
ZADD user:2:likes 1 a
SETRANGE large 50000000 x
"""
KEYS = "queue:*,db3=user:*,odd*"
SINGLE = "number,text,visitors"
CHECKS = f"""check_keys = ["{KEYS}"]; check_single_keys = ["{SINGLE}"]; check_streams = ["ev*"]; count_keys = ["db3=user:*"]
check_key_groups = ["^user:%d+:(.*)$", "^(queue):"]; max_distinct_key_groups = 2; script_path = "{FOLDER}/script.lua"; incl_system_metrics = true"""
FLAGS = [
    f"--check-keys={KEYS}",
    f"--check-single-keys={SINGLE}",
    "--check-streams=ev*",
    "--count-keys=db3=user:*",
    "--check-key-groups=^user:%d+:(.*)$,^(queue):",
    "--max-distinct-key-groups=2",
    "--include-system-metrics",
]
# The original's metrics about itself, and those that each connection or command moves.
OWN = (
    r"(go|process)_.*|redis_(exporter|target_scrape|last_key_groups|commands|errors|latency_percentiles|allocator|mem_clients|mem_frag|client_recent"
    r"|memory_used_(bytes|rss|overhead|dataset|lua|peak|vm)|connected_clients|stream_group_consumer_idle|master_last_io|start_time).*"
)
# Debian's version 1.45 lacks these. It also shows empty databases, which Alloy's version leaves out.
NEWER = (
    r"redis_(script|key_memory_usage|config_client_output|config_repl_backlog|configured_hz|hz|async_loading|number_of_(cached|functions|libraries)"
    r"|memory_used_(functions|scripts_eval)|mem_(aof|cluster|replication|total_repl)|rdb_(saves|last_load)|net_repl|evicted_clients|lazyfreed|pubsubshard"
    r"|reply_buffer|clients_in|max_clients|expire_cycle|expired_time_cap|eviction_exceeded|current_eviction|tracking|stream_(first|last_entry|max_deleted|group_(entries|lag))"
    r"|sentinel_master_(config_epoch|last_ok|setting)|instance_info|cpu_.*main_thread).*"
)


def exporter(label: str, address: str, more: str = "") -> str:
    return f'prometheus.exporter.redis "{label}" {{\nredis_addr = "{address}"\n{more}\n}}\n'


ONE = Agent(
    "agent",
    exporter(
        "master",
        "127.0.0.1:6379",
        f'redis_user = "monitor"; redis_password = "{PASSWORD}"; {CHECKS}',
    )
    + exporter(
        "replica", f"unix://{REPLICA.socket}", "export_client_list = true; ping_on_connect = true"
    )
    + exporter("sentinel", "redis://127.0.0.1:26379")
    + exporter("node", "127.0.0.1:7001")
    + exporter(
        "cluster",
        "127.0.0.1:7001",
        'is_cluster = true; check_keys = ["k*"]; check_single_keys = ["a", "b"]; count_keys = ["k*"]',
    )
    + exporter(
        "encrypted",
        "rediss://monitor:p%40ss%2Fword@127.0.0.1:6479",
        f'tls_ca_cert_file = "{FOLDER}/cert.pem"; check_single_keys = ["db3=large"]',
    )
    + exporter("untrusted", "rediss://127.0.0.1:6479")
    + exporter(
        "file",
        "127.0.0.1:6379",
        f'redis_user = "monitor"; redis_password_map_file = "{FOLDER}/passwords.json"',
    )
    + exporter("stranger", "127.0.0.1:6379", 'redis_user = "monitor"; redis_password = "n0t-this"')
    + exporter("weak", "127.0.0.1:6379", 'redis_user = "weak"; redis_password = "weak"'),
)
PEERS = {
    label: Program(
        f"exporter-{label}",
        [
            "prometheus-redis-exporter",
            f"--web.listen-address=127.0.0.1:{port}",
            f"--redis.addr=127.0.0.1:{server.number}",
            *flags,
        ],
        port,
    )
    for label, port, server, flags in [
        ("master", 9121, MASTER, FLAGS),
        ("replica", 9122, REPLICA, []),
        ("sentinel", 9123, SENTINEL, []),
        ("node", 9124, NODES[0], []),
    ]
}


def page(label: str, timeout_s: float = 10) -> str:
    return ONE.get(
        f"/api/v0/component/prometheus.exporter.redis.{label}/metrics",
        {} if timeout_s == 10 else {"X-Prometheus-Scrape-Timeout-Seconds": str(timeout_s)},
        timeout_s + 1,
    )


def test() -> None:
    make_certificate(FOLDER / "cert.pem")
    write_file(FOLDER / "script.lua", "return {'queued', tostring(redis.call('LLEN', 'queue:a'))}")
    write_file(FOLDER / "passwords.json", f'{{"redis://monitor@127.0.0.1:6379": "{PASSWORD}"}}')
    start(MASTER, REPLICA, *NODES)
    MASTER.ask(DATA)
    run("redis-benchmark", "-n", 500, "-t", "set,get,incr,lpush", "-q")
    run(
        "redis-cli",
        "--cluster",
        "create",
        *(f"127.0.0.1:{node.number}" for node in NODES),
        "--cluster-yes",
    )
    wait_until(
        "the cluster works",
        lambda: all("cluster_state:ok" in node.ask("CLUSTER INFO") for node in NODES),
    )
    run(
        "redis-cli",
        "-c",
        "-p",
        7001,
        text="".join(f"SET {key} 1\n" for key in ["a", "b", *(f"k{n}" for n in range(20))]),
    )
    wait_until("the replica has the data", lambda: "master_link_status:up" in REPLICA.ask("INFO"))
    start(SENTINEL, ONE, *PEERS.values())
    newer = "redis_script.*" if "redis_configured_hz" in PEERS["master"].get("/metrics") else NEWER
    for label, series_min in [("master", 100), ("replica", 60), ("sentinel", 40), ("node", 70)]:
        pages = (
            lambda label=label: page(label),
            lambda label=label: without_empty_databases(PEERS[label].get("/metrics")),
        )
        expect_same(label, pages, f"{OWN}|{newer}|redis_connected_client_.*", series_min)
    check_series()
    check_faults()
    if any(
        secret in ONE.said() + ONE.get("/api/v0/web/components") + page("stranger")
        for secret in ("ss/word", "ss%2Fword", "n0t-this")
    ):
        fail("a password is shown")


def without_empty_databases(text: str) -> str:
    lines = text.splitlines()
    empty = [
        line[line.index("{") : -2]
        for line in lines
        if line.startswith("redis_db_keys{") and line.endswith(" 0")
    ]
    is_empty = lambda line: any(
        f"{name}{labels}" in line
        for labels in empty
        for name in ("_keys", "_expiring", "_key_groups")
    )
    return "\n".join(line for line in lines if not is_empty(line))


def check_series() -> None:
    """Checks the series that the comparison leaves out."""
    expect_lines(
        "the master",
        page("master"),
        'redis_exporter_last_scrape_error{err=""} 0$',
        'redis_commands_total{cmd="incr"} 500$',
        'redis_commands_latencies_usec_bucket{cmd="incr",le="\\+Inf"} 500$',
        'redis_latency_percentiles_usec{cmd="incr",quantile="99.9"} [0-9]',
        'redis_instance_info{role="master",redis_version="[0-9]',
        'redis_script_values{filename=".*script.lua",key="queued"} 3$',
        'redis_key_memory_usage_bytes{db="db3",key="user:1:cart"} [1-9]',
        'redis_stream_group_lag{db="db0",stream="events",group="workers"} 1$',
        'redis_stream_last_entry_id{db="db0",stream="events"} 9$',
        "redis_memory_used_bytes [1-9]",
    )
    lines = [
        'redis_exporter_last_scrape_error{err=""} 0$',
        'redis_connected_client_info{id="[0-9]+",name="redis_exporter"',
    ]
    expect_lines("a server without CONFIG", page("replica"), *lines)
    lines = ['redis_key_size{db="db3",key="large"} 50000001$', "!redis_key_value"]
    expect_lines("a large value", page("encrypted"), *lines)
    found = page("cluster")
    expect_lines("a cluster", found, 'redis_keys_count{db="db0",key="k\\*"} 20$')
    if (count := found.count("\nredis_key_size{")) != 22:
        fail(f"{count} of the cluster's 22 keys are checked")


def check_faults() -> None:
    expect_lines("a file of passwords", page("file"), "redis_up 1$")
    for label, up, cause in [
        ("untrusted", 0, "invalid peer certificate"),
        ("stranger", 0, "WRONGPASS"),
        ("weak", 1, "NOPERM"),
    ]:
        expect_lines(
            label,
            page(label),
            f"redis_up {up}$",
            f'redis_exporter_last_scrape_error{{err=".*{cause}.*"}} 1$',
        )
        wait_until(f"the log has {cause}", lambda cause=cause: cause in ONE.said())
    # A pause of writes lets the script wait, and no other command.
    MASTER.ask("CLIENT PAUSE 60000 WRITE")
    expect_lines(
        "a hanging script",
        page("master", 4),
        "redis_up 1$",
        "redis_script_result{.* 0$",
        "redis_keys_count{.* 2$",
    )
    MASTER.ask("CLIENT UNPAUSE")
    os.kill(MASTER.process().pid, signal.SIGSTOP)
    expect_lines("a silent server", page("file", 2), "redis_up 0$")
    MASTER.kill()
    expect_lines("a dead server", page("file"), "redis_up 0$")
    wait_until(
        "the replica has lost its master", lambda: 'master_port="6379"} 0' in page("replica")
    )
    REPLICA.ask("REPLICAOF NO ONE")
    expect_lines(
        "a failover", page("replica"), 'redis_instance_info{role="master"', "!redis_master_link_up"
    )
    start(MASTER)
    expect_lines("a restarted server", page("file"), "redis_up 1$")


if __name__ == "__main__":
    main(
        test,
        "OK: the same series, and each fault is visible and harmless.",
        ["prometheus-redis-exporter", "redis-server"],
    )
