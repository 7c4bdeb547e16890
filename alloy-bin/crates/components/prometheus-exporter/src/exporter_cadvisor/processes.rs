//! The network and the processes of a container.

use std::path::Path;

use alloy_formats::telemetry::Page;

use super::cgroups::{Group, number};
use crate::metric::{Metric, counter, gauge};

/// The metrics of an interface, by the column in `/proc/PID/net/dev`.
const INTERFACE: [(usize, Metric); 8] = [
    (
        0,
        counter(
            "container_network_receive_bytes_total",
            "Bytes that the interface has received.",
        ),
    ),
    (
        1,
        counter(
            "container_network_receive_packets_total",
            "Packets that the interface has received.",
        ),
    ),
    (
        2,
        counter(
            "container_network_receive_errors_total",
            "Incoming packets with errors.",
        ),
    ),
    (
        3,
        counter(
            "container_network_receive_packets_dropped_total",
            "Incoming packets that were discarded.",
        ),
    ),
    (
        8,
        counter(
            "container_network_transmit_bytes_total",
            "Bytes that the interface has sent.",
        ),
    ),
    (
        9,
        counter(
            "container_network_transmit_packets_total",
            "Packets that the interface has sent.",
        ),
    ),
    (
        10,
        counter(
            "container_network_transmit_errors_total",
            "Outgoing packets with errors.",
        ),
    ),
    (
        11,
        counter(
            "container_network_transmit_packets_dropped_total",
            "Outgoing packets that were discarded.",
        ),
    ),
];
/// The beginnings of interfaces that are not shown: they belong to this machine, or to containers.
const LEFT_OUT: [&str; 4] = ["lo", "veth", "docker", "nerdctl"];

/// Writes the traffic of the network that a process sees.
pub(super) fn network(process: &Path, page: &mut Page) {
    let text = std::fs::read_to_string(process.join("net/dev")).unwrap_or_default();
    for line in text.lines().skip(2) {
        let Some((name, values)) = line.split_once(':') else {
            continue;
        };
        let name = name.trim();
        if LEFT_OUT
            .iter()
            .any(|start| name.to_ascii_lowercase().starts_with(start))
        {
            continue;
        }
        let values: Vec<f64> = values
            .split_ascii_whitespace()
            .filter_map(|value| value.parse().ok())
            .collect();
        for (column, metric) in &INTERFACE {
            if let Some(value) = values.get(*column) {
                metric.put(page, &[("interface", name)], *value);
            }
        }
    }
}

/// The states of TCP by the numbers in `/proc/PID/net/tcp`, which begin with 1.
const TCP_STATES: [&str; 11] = [
    "established",
    "synsent",
    "synrecv",
    "finwait1",
    "finwait2",
    "timewait",
    "close",
    "closewait",
    "lastack",
    "listen",
    "closing",
];

/// Writes the number of connections in each state.
pub(super) fn tcp(process: &Path, page: &mut Page) {
    let metrics = [
        (
            "net/tcp",
            gauge(
                "container_network_tcp_usage_total",
                "TCP sockets over IPv4, by state.",
            ),
        ),
        (
            "net/tcp6",
            gauge(
                "container_network_tcp6_usage_total",
                "TCP sockets over IPv6, by state.",
            ),
        ),
    ];
    for (file, metric) in metrics {
        let Ok(text) = std::fs::read_to_string(process.join(file)) else {
            continue;
        };
        let mut counts = [0_u64; TCP_STATES.len()];
        for line in text.lines().skip(1) {
            let state = line
                .split_ascii_whitespace()
                .nth(3)
                .and_then(|state| usize::from_str_radix(state, 16).ok());
            if let Some(count) = state.and_then(|state| counts.get_mut(state.checked_sub(1)?)) {
                *count += 1;
            }
        }
        for (state, count) in TCP_STATES.iter().zip(counts) {
            metric.put(page, &[("tcp_state", state)], count as f64);
        }
    }
}

/// Writes the state of the sockets for UDP.
pub(super) fn udp(process: &Path, page: &mut Page) {
    let metrics = [
        (
            "net/udp",
            gauge(
                "container_network_udp_usage_total",
                "UDP sockets over IPv4, their queues and their losses.",
            ),
        ),
        (
            "net/udp6",
            gauge(
                "container_network_udp6_usage_total",
                "UDP sockets over IPv6, their queues and their losses.",
            ),
        ),
    ];
    for (file, metric) in metrics {
        let Ok(text) = std::fs::read_to_string(process.join(file)) else {
            continue;
        };
        let (mut listening, mut dropped, mut received, mut sent) = (0_u64, 0, 0, 0);
        for line in text.lines().skip(1) {
            listening += 1;
            let fields: Vec<&str> = line.split_ascii_whitespace().collect();
            let queues = fields.get(4).and_then(|queues| queues.split_once(':'));
            let hex = |text: &str| u64::from_str_radix(text, 16).unwrap_or(0);
            if let (Some((transmit, receive)), Some(drops)) = (queues, fields.get(12)) {
                sent += hex(transmit);
                received += hex(receive);
                dropped += drops.parse::<u64>().unwrap_or(0);
            }
        }
        for (state, count) in [
            ("listen", listening),
            ("dropped", dropped),
            ("rxqueued", received),
            ("txqueued", sent),
        ] {
            metric.put(page, &[("udp_state", state)], count as f64);
        }
    }
}

const PROCESSES: Metric = gauge("container_processes", "Processes that the container has.");
const DESCRIPTORS: Metric = gauge(
    "container_file_descriptors",
    "Files that the container's processes have open.",
);
const SOCKETS: Metric = gauge(
    "container_sockets",
    "Sockets that the container's processes have open.",
);
const THREADS: Metric = gauge("container_threads", "Threads that the container has.");
const THREADS_MAX: Metric = gauge(
    "container_threads_max",
    "Threads that the container may have; 0 without a limit.",
);
const LIMITS: Metric = gauge(
    "container_ulimits_soft",
    "Soft limits of the container's first process; -1 without a limit.",
);

/// Writes the numbers of processes, threads and open files.
pub(super) fn processes(group: &Group, first: Option<&Path>, procfs: &Path, page: &mut Page) {
    let all = group.processes();
    PROCESSES.put(page, &[], all.len() as f64);
    let (mut descriptors, mut sockets) = (0_u64, 0_u64);
    for process in all {
        for entry in std::fs::read_dir(procfs.join(process.to_string()).join("fd"))
            .into_iter()
            .flatten()
            .flatten()
        {
            descriptors += 1;
            let to = std::fs::read_link(entry.path());
            sockets += u64::from(to.is_ok_and(|to| to.to_string_lossy().starts_with("socket")));
        }
    }
    DESCRIPTORS.put(page, &[], descriptors as f64);
    SOCKETS.put(page, &[], sockets as f64);
    if let Some(folder) = group.folder("pids")
        && let Some(threads) = number(folder, "pids.current")
    {
        let limit = number(folder, "pids.max")
            .filter(|limit| *limit != u64::MAX)
            .unwrap_or(0);
        THREADS.put(page, &[], threads as f64);
        THREADS_MAX.put(page, &[], limit as f64);
    }
    let limits = first.and_then(|process| std::fs::read_to_string(process.join("limits")).ok());
    let open_files = limits.as_deref().into_iter().flat_map(str::lines);
    let open_files = open_files
        .filter_map(|line| line.strip_prefix("Max open files"))
        .next();
    if let Some(soft) = open_files.and_then(|limits| limits.split_ascii_whitespace().next()) {
        LIMITS.put(
            page,
            &[("ulimit", "max_open_files")],
            soft.parse().unwrap_or(-1.0),
        );
    }
}
