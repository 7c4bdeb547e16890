//! Processors, memory and their limits: the metrics that every group has.

use std::path::Path;

use alloy_formats::telemetry::Page;

use super::cgroups::{Group, number, numbers};
use crate::metric::{Metric, counter, gauge};

const NANOS: f64 = 1e-9;
const MICROS: f64 = 1e-6;

const USER: Metric = counter(
    "container_cpu_user_seconds_total",
    "CPU seconds in user mode.",
);
const SYSTEM: Metric = counter(
    "container_cpu_system_seconds_total",
    "CPU seconds in the kernel.",
);
const USAGE: Metric = counter(
    "container_cpu_usage_seconds_total",
    "CPU seconds in all modes.",
);
const PERIODS: Metric = counter(
    "container_cpu_cfs_periods_total",
    "Periods of the CPU quota in which the container ran.",
);
const THROTTLED: Metric = counter(
    "container_cpu_cfs_throttled_periods_total",
    "Periods in which the container used its CPU quota up.",
);
const THROTTLED_TIME: Metric = counter(
    "container_cpu_cfs_throttled_seconds_total",
    "Seconds that the container has waited for new CPU quota.",
);

/// Writes the processor time. With `by_cpu`, each processor has a series where the kernel counts them.
pub(super) fn cpu(group: &Group, by_cpu: bool, page: &mut Page) {
    let total = |page: &mut Page, seconds: f64| {
        if seconds > 0.0 {
            USAGE.put(page, &[("cpu", "total")], seconds);
        }
    };
    let Some(folder) = group.folder("cpu") else {
        return;
    };
    let Some(stat) = numbers(folder, "cpu.stat") else {
        return;
    };
    let of = |name: &str| stat.get(name).copied().unwrap_or(0) as f64;
    let is_limited = quota(group).is_some();
    let limits = |page: &mut Page, throttled: f64| {
        if is_limited {
            PERIODS.put(page, &[], of("nr_periods"));
            THROTTLED.put(page, &[], of("nr_throttled"));
            THROTTLED_TIME.put(page, &[], throttled);
        }
    };
    if let Group::Unified(_) = group {
        USER.times(MICROS).put(page, &[], of("user_usec"));
        SYSTEM.times(MICROS).put(page, &[], of("system_usec"));
        total(page, of("usage_usec") / 1e6);
        return limits(page, of("throttled_usec") / 1e6);
    }
    limits(page, of("throttled_time") / 1e9);
    let Some(folder) = group.folder("cpuacct") else {
        return;
    };
    let ticks = rustix::param::clock_ticks_per_second() as f64;
    if let Some(stat) = numbers(folder, "cpuacct.stat") {
        let of = |name: &str| stat.get(name).copied().unwrap_or(0) as f64 / ticks;
        USER.put(page, &[], of("user"));
        SYSTEM.put(page, &[], of("system"));
    }
    let each = std::fs::read_to_string(folder.join("cpuacct.usage_percpu")).unwrap_or_default();
    let each: Vec<f64> = each
        .split_ascii_whitespace()
        .filter_map(|nanos| nanos.parse().ok())
        .collect();
    if !by_cpu || each.is_empty() {
        return total(
            page,
            number(folder, "cpuacct.usage").unwrap_or(0) as f64 / 1e9,
        );
    }
    for (cpu, nanos) in each
        .into_iter()
        .enumerate()
        .filter(|(_, nanos)| *nanos > 0.0)
    {
        USAGE
            .times(NANOS)
            .put(page, &[("cpu", &format!("cpu{cpu:02}"))], nanos);
    }
}

/// Returns the microseconds that the group may run in a period, if there is a limit.
fn quota(group: &Group) -> Option<f64> {
    let folder = group.folder("cpu")?;
    match group {
        Group::Unified(_) => std::fs::read_to_string(folder.join("cpu.max"))
            .ok()?
            .split(' ')
            .next()?
            .parse()
            .ok(),
        Group::Separate(_) => number(folder, "cpu.cfs_quota_us").map(|quota| quota as f64),
    }
}

const SPEC_PERIOD: Metric = gauge(
    "container_spec_cpu_period",
    "Microseconds after which the CPU quota is renewed.",
);
const SPEC_QUOTA: Metric = gauge(
    "container_spec_cpu_quota",
    "Microseconds of CPU time that each period allows.",
);
const SPEC_SHARES: Metric = gauge(
    "container_spec_cpu_shares",
    "The container's weight when CPUs are contended.",
);
const SPEC_LIMIT: Metric = gauge(
    "container_spec_memory_limit_bytes",
    "Bytes of memory that the container may use.",
);
const SPEC_SWAP: Metric = gauge(
    "container_spec_memory_swap_limit_bytes",
    "The container's limit for swapping, in bytes.",
);
const SPEC_RESERVATION: Metric = gauge(
    "container_spec_memory_reservation_limit_bytes",
    "Bytes of memory that are reserved for the container.",
);

/// Writes the limits. For the root group, those of memory are what the machine has.
pub(super) fn limits(group: &Group, machine: Option<(f64, f64)>, page: &mut Page) {
    if let Some(folder) = group.folder("cpu").filter(|folder| folder.exists()) {
        let (period, shares) = match group {
            Group::Unified(_) => {
                let max = std::fs::read_to_string(folder.join("cpu.max")).unwrap_or_default();
                let period = max
                    .trim()
                    .split_once(' ')
                    .and_then(|(_, period)| period.parse().ok());
                // A weight of 1 to 10000 corresponds to 2 to 262144 shares.
                let weight = number(folder, "cpu.weight").filter(|weight| *weight > 0);
                (
                    period.unwrap_or(0),
                    weight.map_or(0, |weight| 2 + (weight - 1) * 262_142 / 9999),
                )
            }
            Group::Separate(_) => (
                number(folder, "cpu.cfs_period_us").unwrap_or(0),
                number(folder, "cpu.shares").unwrap_or(0),
            ),
        };
        SPEC_PERIOD.put(page, &[], period as f64);
        SPEC_SHARES.put(page, &[], shares as f64);
        if let Some(quota) = quota(group) {
            SPEC_QUOTA.put(page, &[], quota);
        }
    }
    let files = match group {
        Group::Unified(_) => ["memory.max", "memory.swap.max", "memory.min"],
        Group::Separate(_) => [
            "memory.limit_in_bytes",
            "memory.memsw.limit_in_bytes",
            "memory.soft_limit_in_bytes",
        ],
    };
    let folder = group
        .folder("memory")
        .filter(|folder| folder.join(files[0]).exists());
    // No limit is written as 0.
    let limit = |file: &str| {
        folder
            .and_then(|folder| number(folder, file))
            .filter(|bytes| *bytes <= 1 << 62)
            .unwrap_or(0) as f64
    };
    if folder.is_some() || machine.is_some() {
        let (memory, swap) = machine.unwrap_or_else(|| (limit(files[0]), limit(files[1])));
        SPEC_LIMIT.put(page, &[], memory);
        SPEC_SWAP.put(page, &[], swap);
        SPEC_RESERVATION.put(page, &[], limit(files[2]));
    }
}

const CACHE: Metric = gauge(
    "container_memory_cache",
    "Bytes of files that are cached for the container.",
);
const RSS: Metric = gauge(
    "container_memory_rss",
    "Bytes of anonymous memory that are resident.",
);
const KERNEL: Metric = gauge(
    "container_memory_kernel_usage",
    "Bytes that the kernel uses for the container.",
);
const MAPPED: Metric = gauge(
    "container_memory_mapped_file",
    "Bytes of cached files that processes have mapped.",
);
const SWAP: Metric = gauge("container_memory_swap", "Bytes that are swapped out.");
const FAILURES: Metric = counter(
    "container_memory_failcnt",
    "Times that the container has reached its memory limit.",
);
const MEMORY: Metric = gauge(
    "container_memory_usage_bytes",
    "Bytes of memory that are charged to the container, with caches.",
);
const MAX: Metric = gauge(
    "container_memory_max_usage_bytes",
    "The most bytes that were ever charged to the container.",
);
const WORKING_SET: Metric = gauge(
    "container_memory_working_set_bytes",
    "Bytes of memory in use, without inactive cached files.",
);
const ACTIVE_FILE: Metric = gauge(
    "container_memory_total_active_file_bytes",
    "Bytes of cached files that were used lately.",
);
const INACTIVE_FILE: Metric = gauge(
    "container_memory_total_inactive_file_bytes",
    "Bytes of cached files that were not used lately.",
);
const FAULTS: Metric = counter(
    "container_memory_failures_total",
    "Page faults, by type and scope.",
);

/// Writes the usage of memory.
pub(super) fn memory(group: &Group, page: &mut Page) {
    let Some(folder) = group.folder("memory") else {
        return;
    };
    let Some(stat) = numbers(folder, "memory.stat") else {
        return;
    };
    let of = |name: &str| stat.get(name).copied().unwrap_or(0);
    let file = |name: &str| number(folder, name);
    let [cache, rss, mapped, active, inactive] = match group {
        Group::Unified(_) => [
            "file",
            "anon",
            "file_mapped",
            "active_file",
            "inactive_file",
        ]
        .map(of),
        // Those of the whole subtree.
        Group::Separate(_) => [
            "total_cache",
            "total_rss",
            "total_mapped_file",
            "total_active_file",
            "total_inactive_file",
        ]
        .map(of),
    };
    let (usage, max, swap) = match group {
        Group::Unified(_) => (
            // The root group has no such file.
            file("memory.current").unwrap_or(cache + rss),
            file("memory.peak"),
            file("memory.swap.current"),
        ),
        Group::Separate(_) => (
            file("memory.usage_in_bytes").unwrap_or(0),
            file("memory.max_usage_in_bytes"),
            Some(of("total_swap")),
        ),
    };
    let values = [
        (CACHE, Some(cache)),
        (RSS, Some(rss)),
        (KERNEL, file("memory.kmem.usage_in_bytes")),
        (MAPPED, Some(mapped)),
        (SWAP, swap),
        (FAILURES, file("memory.failcnt")),
        (MEMORY, Some(usage)),
        (MAX, max),
        (WORKING_SET, Some(usage.saturating_sub(inactive))),
        (ACTIVE_FILE, Some(active)),
        (INACTIVE_FILE, Some(inactive)),
    ];
    for (metric, value) in values {
        metric.put(page, &[], value.unwrap_or(0) as f64);
    }
    for fault in ["pgfault", "pgmajfault"] {
        for scope in ["container", "hierarchy"] {
            FAULTS.put(
                page,
                &[("failure_type", fault), ("scope", scope)],
                of(fault) as f64,
            );
        }
    }
}

const OOM: Metric = counter(
    "container_oom_events_total",
    "Times that the container has run out of memory.",
);

/// Writes the number of processes that the kernel has killed because the memory was used up.
pub(super) fn oom(group: &Group, page: &mut Page) {
    let Some(folder) = group.folder("memory") else {
        return;
    };
    let file = if matches!(group, Group::Unified(_)) {
        "memory.events"
    } else {
        "memory.oom_control"
    };
    if let Some(killed) = numbers(folder, file).and_then(|events| events.get("oom_kill").copied()) {
        OOM.put(page, &[], killed as f64);
    }
}

/// The metrics of each file with pressure, for `full` and `some`.
const PRESSURES: [(&str, Metric, Metric); 3] = [
    (
        "cpu.pressure",
        counter(
            "container_pressure_cpu_stalled_seconds_total",
            "Seconds in which all active tasks waited for a CPU.",
        ),
        counter(
            "container_pressure_cpu_waiting_seconds_total",
            "Seconds in which some tasks waited for a CPU.",
        ),
    ),
    (
        "memory.pressure",
        counter(
            "container_pressure_memory_stalled_seconds_total",
            "Seconds in which all active tasks waited for memory.",
        ),
        counter(
            "container_pressure_memory_waiting_seconds_total",
            "Seconds in which some tasks waited for memory.",
        ),
    ),
    (
        "io.pressure",
        counter(
            "container_pressure_io_stalled_seconds_total",
            "Seconds in which all active tasks waited for I/O.",
        ),
        counter(
            "container_pressure_io_waiting_seconds_total",
            "Seconds in which some tasks waited for I/O.",
        ),
    ),
];

/// Writes the time that processes have waited for resources. Only version 2 has it.
pub(super) fn pressure(group: &Group, page: &mut Page) {
    let Group::Unified(folder) = group else {
        return;
    };
    for (file, full, some) in PRESSURES {
        let Ok(text) = std::fs::read_to_string(folder.join(file)) else {
            continue;
        };
        for line in text.lines() {
            let total = line
                .rsplit_once("total=")
                .and_then(|(_, micros)| micros.parse().ok());
            let metric = if line.starts_with("full") { full } else { some };
            if let Some(micros) = total {
                metric.times(MICROS).put(page, &[], micros);
            }
        }
    }
}

const HUGE: [(&str, &str, Metric); 3] = [
    (
        "failcnt",
        "events",
        counter(
            "container_hugetlb_failcnt",
            "Times that the container has reached its limit of huge pages.",
        ),
    ),
    (
        "usage_in_bytes",
        "current",
        gauge(
            "container_hugetlb_usage_bytes",
            "Bytes in the container's huge pages.",
        ),
    ),
    (
        "max_usage_in_bytes",
        "",
        gauge(
            "container_hugetlb_max_usage_bytes",
            "The most bytes that were ever in the container's huge pages.",
        ),
    ),
];

/// Writes the usage of huge pages, for each size.
pub(super) fn hugetlb(group: &Group, page: &mut Page) {
    let Some(folder) = group.folder("hugetlb") else {
        return;
    };
    for size in sizes(folder) {
        for (one, two, metric) in HUGE {
            let value = match group {
                Group::Separate(_) => number(folder, &format!("hugetlb.{size}.{one}")),
                Group::Unified(_) if two == "events" => {
                    numbers(folder, &format!("hugetlb.{size}.events"))
                        .and_then(|events| events.get("max").copied())
                }
                Group::Unified(_) => number(folder, &format!("hugetlb.{size}.{two}")),
            };
            if let Some(value) = value {
                metric.put(page, &[("pagesize", &size)], value as f64);
            }
        }
    }
}

/// Returns the sizes of huge pages, such as `2MB`.
fn sizes(folder: &Path) -> Vec<String> {
    let names = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let names = names.filter_map(|entry| entry.file_name().into_string().ok());
    let mut sizes: Vec<String> = names
        .filter_map(|name| {
            let (size, file) = name.strip_prefix("hugetlb.")?.split_once('.')?;
            matches!(file, "current" | "usage_in_bytes").then(|| size.to_owned())
        })
        .collect();
    sizes.sort();
    sizes
}
