//! The metrics of the machine itself.

use std::collections::BTreeSet;
use std::path::Path;

use alloy_formats::telemetry::Page;

use crate::metric::{Metric, gauge};

const CORES: Metric = gauge("machine_cpu_cores", "Hardware threads of the machine.");
const PHYSICAL_CORES: Metric = gauge(
    "machine_cpu_physical_cores",
    "Cores of the machine, without their extra threads.",
);
const PROCESSOR_SOCKETS: Metric =
    gauge("machine_cpu_sockets", "Processor packages of the machine.");
const MEMORY: Metric = gauge(
    "machine_memory_bytes",
    "Bytes of memory that the machine has.",
);
const SWAP: Metric = gauge(
    "machine_swap_bytes",
    "Bytes of swap space that the machine has.",
);
const VERSION: Metric = gauge(
    "cadvisor_version_info",
    "Always 1; the labels name versions of the machine's software.",
);

/// Returns the bytes of memory and of swap.
pub(super) fn memory(procfs: &Path) -> (f64, f64) {
    let text = std::fs::read_to_string(procfs.join("meminfo")).unwrap_or_default();
    let bytes = |name: &str| {
        let value = text
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        let kilobytes =
            value.and_then(|value| value.trim().trim_end_matches(" kB").parse::<f64>().ok());
        kilobytes.unwrap_or(0.0) * 1024.0
    };
    (bytes("MemTotal"), bytes("SwapTotal"))
}

/// Writes the machine's processors and memory.
pub(super) fn machine(procfs: &Path, sysfs: &Path, root: &Path, page: &mut Page) {
    let text = |path: &Path| std::fs::read_to_string(path).map(|text| text.trim().to_owned());
    let ids = ["etc/machine-id", "var/lib/dbus/machine-id"]
        .iter()
        .find_map(|file| text(&root.join(file)).ok());
    let uuids = ["class/dmi/id/product_uuid", "class/dmi/id/product_serial"];
    let uuid = uuids.iter().find_map(|file| text(&sysfs.join(file)).ok());
    let boot = text(&procfs.join("sys/kernel/random/boot_id"));
    let labels = [
        ("machine_id", ids.unwrap_or_default()),
        ("system_uuid", uuid.unwrap_or_default()),
        ("boot_id", boot.unwrap_or_default()),
    ];
    let labels: Vec<(&str, &str)> = labels
        .iter()
        .map(|(name, value)| (*name, value.as_str()))
        .filter(|(_, value)| !value.is_empty())
        .collect();
    let (mut cores, mut packages, mut count) = (BTreeSet::new(), BTreeSet::new(), 0);
    for entry in std::fs::read_dir(sysfs.join("devices/system/cpu"))
        .into_iter()
        .flatten()
        .flatten()
    {
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_cpu = name
            .strip_prefix("cpu")
            .is_some_and(|number| number.parse::<u32>().is_ok());
        let topology = entry.path().join("topology");
        // A processor that is switched off has no such folder.
        if let (true, Ok(core), Ok(package)) = (
            is_cpu,
            text(&topology.join("core_id")),
            text(&topology.join("physical_package_id")),
        ) {
            count += 1;
            cores.insert((package.clone(), core));
            packages.insert(package);
        }
    }
    let (memory, swap) = memory(procfs);
    for (metric, value) in [
        (CORES, f64::from(count)),
        (PHYSICAL_CORES, cores.len() as f64),
        (PROCESSOR_SOCKETS, packages.len() as f64),
        (MEMORY, memory),
        (SWAP, swap),
    ] {
        metric.put(page, &labels, value);
    }
}

/// Writes the versions of the kernel, the system and the engine.
pub(super) fn versions(root: &Path, docker: &str, page: &mut Page) {
    let kernel = rustix::system::uname()
        .release()
        .to_string_lossy()
        .into_owned();
    let release = ["etc/os-release", "usr/lib/os-release"].iter();
    let release = release
        .filter_map(|file| std::fs::read_to_string(root.join(file)).ok())
        .next();
    let name = release.as_deref().into_iter().flat_map(str::lines);
    let name = name
        .filter_map(|line| line.strip_prefix("PRETTY_NAME="))
        .next()
        .unwrap_or("Linux");
    let labels = [
        ("kernelVersion", kernel.as_str()),
        ("osVersion", name.trim_matches('"')),
        ("dockerVersion", docker),
    ];
    let labels: Vec<_> = labels
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .collect();
    VERSION.put(page, &labels, 1.0);
}
