//! Metrics of the agent's process, with the same names as in every Prometheus client: `process_*`.

use std::fs;

use alloy_formats::telemetry::{Collect, Page, write_metrics};
use alloy_system::memory::{Budget, StatePool};

/// The collector. It reads `/proc/self` at each scrape; a system without this folder has no such metrics.
pub struct ProcessMetrics;

impl Collect for ProcessMetrics {
    fn collect(&self, page: &mut Page) {
        let Some(usage) = Usage::of(&fs::read_to_string("/proc/self/stat").unwrap_or_default())
        else {
            return;
        };
        let boot = number_behind(
            &fs::read_to_string("/proc/stat").unwrap_or_default(),
            "btime ",
        );
        // One of the descriptors is used for reading the folder.
        let open = fs::read_dir("/proc/self/fd")
            .ok()
            .map(|open| open.count() as f64 - 1.0);
        let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
        write_metrics! { page,
            /// Bytes of the agent's memory that are in RAM.
            gauge("process_resident_memory_bytes") = usage.resident_bytes,
            /// Bytes of the agent's address space.
            gauge("process_virtual_memory_bytes") = usage.virtual_bytes,
            /// Unix time at which the agent started.
            gauge("process_start_time_seconds") = boot.map(|boot| boot + usage.start_seconds),
            /// Files and sockets that the agent has open.
            gauge("process_open_fds") = open,
            /// The limit of open files and sockets.
            gauge("process_max_fds") = number_behind(&limits, "Max open files "),
            /// CPU seconds that the agent has used, including those in the kernel.
            counter("process_cpu_seconds_total") = usage.cpu_seconds,
            /// The memory budget of receivers and scrapes.
            gauge("alloy_memory_budget_bytes") = Budget::shared().bytes(),
            /// The part of the memory budget that is reserved.
            gauge("alloy_memory_budget_used_bytes") = Budget::shared().used_bytes(),
            /// The limit for what components keep between batches.
            gauge("alloy_memory_state_bytes") = StatePool::shared().bytes(),
            /// The part of that limit that components hold.
            gauge("alloy_memory_state_used_bytes") = StatePool::shared().used_bytes(),
        }
        resources(
            page,
            &usage,
            &fs::read_to_string("/proc/net/dev").unwrap_or_default(),
        );
    }
}

/// The metrics under Alloy's names, which Grafana's dashboards use, and the traffic of all interfaces.
fn resources(page: &mut Page, usage: &Usage, interfaces: &str) {
    let (mut received, mut sent) = (0, 0);
    for (_, numbers) in interfaces.lines().filter_map(|line| line.split_once(':')) {
        let number = |at| {
            numbers
                .split_whitespace()
                .nth(at)
                .and_then(|text| text.parse::<u64>().ok())
        };
        received += number(0).unwrap_or_default();
        sent += number(8).unwrap_or_default();
    }
    write_metrics! { page,
        /// CPU seconds that the agent has used, including those in the kernel.
        counter("alloy_resources_process_cpu_seconds_total") = usage.cpu_seconds,
        /// Bytes of the agent's memory that are in RAM.
        gauge("alloy_resources_process_resident_memory_bytes") = usage.resident_bytes,
        /// Bytes of the agent's address space.
        gauge("alloy_resources_process_virtual_memory_bytes") = usage.virtual_bytes,
        /// Bytes received on all interfaces that the agent sees.
        counter("alloy_resources_machine_rx_bytes_total") = received,
        /// Bytes sent on all interfaces that the agent sees.
        counter("alloy_resources_machine_tx_bytes_total") = sent,
    }
}

#[derive(Debug, PartialEq)]
struct Usage {
    cpu_seconds: f64,
    start_seconds: f64,
    virtual_bytes: f64,
    resident_bytes: f64,
}

impl Usage {
    /// Parses the format of proc_pid_stat(5). The program's name is in parentheses and may contain
    /// any characters.
    fn of(stat: &str) -> Option<Self> {
        let ticks = rustix::param::clock_ticks_per_second() as f64;
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        // The first of these fields is number 3 in the manual.
        let field = |number: usize| fields.get(number - 3)?.parse::<f64>().ok();
        Some(Usage {
            cpu_seconds: (field(14)? + field(15)?) / ticks,
            start_seconds: field(22)? / ticks,
            virtual_bytes: field(23)?,
            resident_bytes: field(24)? * rustix::param::page_size() as f64,
        })
    }
}

fn number_behind(text: &str, name: &str) -> Option<f64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_read_whatever_its_name() {
        let fields: Vec<String> = (3..=52).map(|number| (number * 100).to_string()).collect();
        let usage = Usage::of(&format!("1 (a b) c) {}", fields.join(" "))).expect("it is whole");
        let ticks = rustix::param::clock_ticks_per_second() as f64;
        assert_eq!(usage.cpu_seconds, (1400.0 + 1500.0) / ticks);
        assert_eq!(
            (usage.start_seconds, usage.virtual_bytes),
            (2200.0 / ticks, 2300.0)
        );
        assert_eq!(
            usage.resident_bytes,
            2400.0 * rustix::param::page_size() as f64
        );
        assert_eq!(Usage::of("1 (a) S 1"), None);
    }

    #[test]
    fn the_traffic_is_the_sum_of_all_interfaces() {
        let dev = "Inter-|   Receive   |  Transmit\n face |bytes packets |bytes\n    lo: 10 1 0 0 0 0 0 0 20 1 0 0 0 0 0 0\n  eth0:5 1 0 0 0 0 0 0 7 1 0 0 0 0 0 0\n";
        let mut page = Page::default();
        let usage = Usage {
            cpu_seconds: 1.0,
            start_seconds: 0.0,
            virtual_bytes: 2.0,
            resident_bytes: 3.0,
        };
        resources(&mut page, &usage, dev);
        let value = |name| page.series(&format!("alloy_resources_{name}"))[0].1;
        assert_eq!(
            (
                value("machine_rx_bytes_total"),
                value("machine_tx_bytes_total")
            ),
            (15.0, 27.0)
        );
        assert_eq!(
            (
                value("process_cpu_seconds_total"),
                value("process_resident_memory_bytes")
            ),
            (1.0, 3.0)
        );
    }

    #[test]
    fn this_process_has_all_of_it() {
        let mut page = Page::default();
        ProcessMetrics.collect(&mut page);
        for name in [
            "cpu_seconds_total",
            "resident_memory_bytes",
            "start_time_seconds",
            "open_fds",
            "max_fds",
        ] {
            let series = page.series(&format!("process_{name}"));
            // The process may not have used a whole tick of CPU time yet.
            let least = if name.starts_with("cpu") { 0.0 } else { 1.0 };
            assert!(
                series.len() == 1 && series[0].1 >= least,
                "{name}: {series:?}"
            );
        }
    }
}
