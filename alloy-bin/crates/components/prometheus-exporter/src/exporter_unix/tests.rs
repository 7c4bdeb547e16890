//! Tests of the selected collectors, of helpful error messages, and of counters that must not decrease.

use super::*;

fn decode(body: &str) -> Result<Arguments, String> {
    use alloy_config::syntax::{Sources, ast::Statement, parse};
    use alloy_config::{Scope, decode_block};
    let mut sources = Sources::default();
    let id = sources.add(
        "test.alloy",
        format!("prometheus.exporter.unix \"x\" {{\n{body}\n}}\n"),
    );
    let (file, _) = parse(&sources, id);
    let Statement::Block(block) = &file.statements[0] else {
        panic!("a block")
    };
    decode_block(block, &Scope::default()).map_err(|errors| errors.render(&sources))
}

#[test]
fn the_lists_choose_collectors_as_alloy_does() {
    let all = decode("").expect("nothing must be set").collectors.len();
    assert!(all > 30, "{all}");
    let check = |body: &str, expected: &[&str]| {
        let arguments = decode(body).unwrap_or_else(|error| panic!("{body}: {error}"));
        assert_eq!(
            arguments
                .collectors
                .iter()
                .map(|collector| collector.name)
                .collect::<Vec<_>>(),
            expected
        );
    };
    check(r#"set_collectors = ["uname", "cpu"]"#, &["cpu", "uname"]);
    check(r#"set_collectors = ["systemd"]"#, &["systemd"]);
    let more = decode(r#"enable_collectors = ["systemd"]"#)
        .expect("it is here")
        .collectors
        .len();
    assert_eq!(more, all + 1, "by choice");
    check(r#"set_collectors = ["processes"]"#, &["processes"]);
    check(
        "set_collectors = [\"uname\"]\nenable_collectors = [\"stat\"]",
        &["stat", "uname"],
    );
    check(
        "set_collectors = [\"uname\", \"cpu\"]\ndisable_collectors = [\"cpu\"]",
        &["uname"],
    );
    check(
        "set_collectors = [\"uname\"]\nenable_collectors = [\"cpu\"]\ndisable_collectors = [\"cpu\"]",
        &["cpu", "uname"],
    );
    let fewer = decode(r#"disable_collectors = ["mdadm", "btrfs", "systemd"]"#)
        .expect("what is not here is not missed");
    assert_eq!(fewer.collectors.len(), all - 1);
}

#[test]
fn errors_say_what_to_do() {
    let check = |body: &str, expected: &str| {
        let error = decode(body)
            .err()
            .unwrap_or_else(|| panic!("{body} is taken"));
        assert!(error.contains(expected), "{body}: {error}");
    };
    check(
        r#"enable_collectors = ["perf"]"#,
        "--collector.disable-defaults --collector.perf",
    );
    check(
        r#"set_collectors = ["cpu", "btrfs"]"#,
        "\"btrfs\" is not here",
    );
    check("vmstat {\nfields = \"(\"\n}", "is not a regular expression");
}

/// The kernel's idle time sometimes decreases a little. After a hot plug, it starts again.
#[test]
fn processor_times_go_back_for_a_new_processor_only() {
    let folder = tempfile::tempdir().unwrap();
    let mut arguments = decode(r#"set_collectors = ["cpu"]"#).unwrap();
    arguments.procfs_path = folder.path().to_owned();
    arguments.sysfs_path = folder.path().to_owned();
    let host = Host::new(arguments);
    let idle = |ticks: u32| {
        std::fs::write(
            folder.path().join("stat"),
            format!("cpu0 1 2 3 {ticks} 0 0 0 0 0 0\n"),
        )
        .unwrap();
        let page = host.page();
        let line = page
            .lines()
            .find(|line| line.contains("mode=\"idle\""))
            .unwrap();
        line.rsplit_once(' ').unwrap().1.parse::<f64>().unwrap()
    };
    assert_eq!(idle(1000), 10.0);
    assert_eq!(idle(900), 10.0);
    assert_eq!(idle(1100), 11.0);
    assert_eq!(idle(500), 5.0);
}

/// One file is malformed. The samples that its collector has already written are kept, the other
/// collectors run, and the failure is reported.
#[test]
fn a_collector_that_fails_costs_nothing_but_itself() {
    let folder = tempfile::tempdir().unwrap();
    let mut arguments = decode(r#"set_collectors = ["entropy", "loadavg", "mdadm"]"#).unwrap();
    arguments.procfs_path = folder.path().to_owned();
    std::fs::create_dir_all(folder.path().join("sys/kernel/random")).unwrap();
    std::fs::write(
        folder.path().join("sys/kernel/random/entropy_avail"),
        "256\n",
    )
    .unwrap();
    std::fs::write(folder.path().join("sys/kernel/random/poolsize"), "many\n").unwrap();
    std::fs::write(folder.path().join("loadavg"), "1 2 3 4/5 6\n").unwrap();
    let page = Host::new(arguments).page();
    for line in [
        "node_entropy_available_bits 256",
        "node_load15 3",
        "node_scrape_collector_success{collector=\"entropy\"} 0",
        "node_scrape_collector_success{collector=\"loadavg\"} 1",
        "node_scrape_collector_success{collector=\"mdadm\"} 0",
    ] {
        assert!(
            page.lines().any(|other| other == line),
            "{line} is missing\n{page}"
        );
    }
}

#[test]
fn a_bad_text_file_costs_nothing_but_itself() {
    let folder = tempfile::tempdir().unwrap();
    let good = "# TYPE h histogram\nh_bucket{le=\"1\"} 1\nh_sum 5\nh_count 2\n";
    std::fs::write(folder.path().join("good.prom"), good).unwrap();
    let block = format!(
        "set_collectors = [\"textfile\"]\ntextfile {{\ndirectory = {:?}\n}}",
        folder.path()
    );
    for bad in [
        "t{a=\"1\",a=\"2\"} 1\n",
        "t{__name__=\"x\"} 1\n",
        "{\"t.a\"} 1\n",
        "t 1",
    ] {
        std::fs::write(folder.path().join("bad.prom"), format!("lost 1\n{bad}")).unwrap();
        let page = Host::new(decode(&block).unwrap()).page();
        let has = |line: &str| page.lines().any(|other| other == line);
        assert!(
            has("node_textfile_scrape_error 1") && has("h_bucket{le=\"+Inf\"} 2") && !has("lost 1"),
            "{bad}\n{page}"
        );
    }
}

/// Returns the page of some collectors for a machine that has only these files, below `proc` and `sys`.
fn page_of(collectors: &str, files: &[(&str, &str)]) -> String {
    let folder = tempfile::tempdir().unwrap();
    for (file, text) in files {
        let path = folder.path().join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    let mut arguments = decode(&format!("set_collectors = [{collectors}]")).unwrap();
    arguments.procfs_path = folder.path().join("proc");
    arguments.sysfs_path = folder.path().join("sys");
    arguments.rootfs_path = folder.path().to_owned();
    Host::new(arguments).page()
}

#[test]
fn the_series_of_newer_node_exporters_are_there() {
    let mounts = "30 1 8:2 / /gone rw shared:1 - ext4 /dev/sda2 ro,errors=remount-ro\n\
                  31 1 8:1 / / rw - xfs /dev/sda1 rw\n";
    let files = [
        ("proc/1/mountinfo", mounts),
        (
            "proc/net/rpc/nfs",
            "net 9 1 8 2\nrpc 5 4 3\nproc3 22 0 11\nproc4 3 1 2 3\n",
        ),
        ("proc/net/softnet_stat", "1 0 0 0 0 0 0 0 2 3 4 5 a\n"),
        ("proc/spl/kstat/zfs/tank/state", "SUSPENDED\n"),
        (
            "proc/spl/kstat/zfs/tank/objset-0x1",
            "dataset_name 7 tank/a  b\nreads 4 2\n",
        ),
        ("proc/spl/kstat/zfs/dbufstats", "cache_count 4 27\n"),
        (
            "proc/spl/kstat/zfs/arcstats",
            "memory_available_bytes 3 -5\n",
        ),
        ("proc/sys/kernel/hung_task_detect_count", "42\n"),
        ("sys/class/net/eth0/flags", "0x1003\n"),
        ("sys/class/watchdog/watchdog0/timeout", "60\n"),
        ("etc/os-release", "SUPPORT_END=\"2025-01-01\"\n"),
    ];
    let collectors =
        r#""filesystem", "kernel_hung", "netclass", "nfs", "os", "softnet", "watchdog", "zfs""#;
    let page = page_of(collectors, &files);
    for part in [
        r#"readonly{device="/dev/sda2",mountpoint="/gone",fstype="ext4",device_error="no such file or directory"} 1"#,
        r#"node_filesystem_mount_info{device="/dev/sda1",major="8",minor="1",mountpoint="/"} 1"#,
        r#"node_nfs_packets_total{protocol="tcp"} 8"#,
        r#"node_nfs_requests_total{proto="3",method="GetAttr"} 11"#,
        r#"node_nfs_requests_total{proto="4",method="Clone"} 0"#,
        r#"node_softnet_flow_limit_count_total{cpu="10"} 4"#,
        r#"node_softnet_backlog_len{cpu="10"} 5"#,
        r#"node_zfs_zpool_state{zpool="tank",state="suspended"} 1"#,
        r#"node_zfs_zpool_dataset_reads{zpool="tank",dataset="tank/a  b"} 2"#,
        "node_zfs_dbuf_cache_count 27",
        "node_zfs_arc_memory_available_bytes -5",
        "node_kernel_hung_tasks_total 42",
        r#"adminstate="up""#,
        r#"node_watchdog_timeout_seconds{name="watchdog0"} 60"#,
        "node_os_support_end_timestamp_seconds 1735689600",
    ] {
        assert!(page.contains(part), "{part} is missing\n{page}");
    }
}

#[test]
fn tcpstat_counts_the_sockets_of_this_machine() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let _client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let page = page_of(r#""tcpstat""#, &[]);
    for state in ["listen", "established", "tx_queued_bytes"] {
        let series = format!("node_tcp_connection_states{{state=\"{state}\"}}");
        assert!(page.contains(&series), "{state}\n{page}");
    }
}
