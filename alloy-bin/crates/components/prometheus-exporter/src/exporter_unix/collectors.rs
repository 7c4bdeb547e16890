//! The list of collectors, with node_exporter's names and defaults.

use std::io;

use super::host::Host;
use super::{
    disks, ethtool, filesystem, hardware, hwmon, kernel, memory, network, nfs, processes,
    processors, systemd, tcpstat, textfile, xfs, zfs,
};
use crate::selection::Names;
use alloy_config::Body;
use alloy_formats::telemetry::Page;

/// A function that writes metrics to the page. The error "not found" means that the machine does
/// not have this hardware or feature.
pub struct Collector {
    pub(super) name: &'static str,
    pub(super) collect: fn(&Host, &mut Page) -> io::Result<()>,
}

/// The collectors that run by default. As in Alloy, and unlike in node_exporter, `processes` is one of them.
const COLLECTORS: &[Collector] = &[
    Collector {
        name: "arp",
        collect: network::arp,
    },
    Collector {
        name: "bonding",
        collect: network::bonding,
    },
    Collector {
        name: "conntrack",
        collect: network::conntrack,
    },
    Collector {
        name: "cpu",
        collect: processors::cpu,
    },
    Collector {
        name: "cpufreq",
        collect: processors::cpufreq,
    },
    Collector {
        name: "diskstats",
        collect: disks::diskstats,
    },
    Collector {
        name: "dmi",
        collect: hardware::dmi,
    },
    Collector {
        name: "edac",
        collect: memory::edac,
    },
    Collector {
        name: "entropy",
        collect: kernel::entropy,
    },
    Collector {
        name: "fibrechannel",
        collect: disks::fibrechannel,
    },
    Collector {
        name: "filefd",
        collect: kernel::filefd,
    },
    Collector {
        name: "filesystem",
        collect: filesystem::filesystem,
    },
    Collector {
        name: "hwmon",
        collect: hwmon::hwmon,
    },
    Collector {
        name: "kernel_hung",
        collect: kernel::kernel_hung,
    },
    Collector {
        name: "loadavg",
        collect: processors::loadavg,
    },
    Collector {
        name: "mdadm",
        collect: disks::mdadm,
    },
    Collector {
        name: "meminfo",
        collect: memory::meminfo,
    },
    Collector {
        name: "netclass",
        collect: network::netclass,
    },
    Collector {
        name: "netdev",
        collect: network::netdev,
    },
    Collector {
        name: "netstat",
        collect: network::netstat,
    },
    Collector {
        name: "nfs",
        collect: nfs::nfs,
    },
    Collector {
        name: "nvme",
        collect: disks::nvme,
    },
    Collector {
        name: "os",
        collect: kernel::os,
    },
    Collector {
        name: "powersupplyclass",
        collect: hardware::powersupplyclass,
    },
    Collector {
        name: "pressure",
        collect: processors::pressure,
    },
    Collector {
        name: "processes",
        collect: processes::processes,
    },
    Collector {
        name: "rapl",
        collect: hardware::rapl,
    },
    Collector {
        name: "schedstat",
        collect: processors::schedstat,
    },
    Collector {
        name: "selinux",
        collect: kernel::selinux,
    },
    Collector {
        name: "sockstat",
        collect: network::sockstat,
    },
    Collector {
        name: "softnet",
        collect: processors::softnet,
    },
    Collector {
        name: "stat",
        collect: processors::stat,
    },
    Collector {
        name: "tapestats",
        collect: disks::tapestats,
    },
    Collector {
        name: "textfile",
        collect: textfile::textfile,
    },
    Collector {
        name: "thermal_zone",
        collect: hardware::thermal_zone,
    },
    Collector {
        name: "time",
        collect: kernel::time,
    },
    Collector {
        name: "timex",
        collect: kernel::timex,
    },
    Collector {
        name: "udp_queues",
        collect: network::udp_queues,
    },
    Collector {
        name: "uname",
        collect: kernel::uname,
    },
    Collector {
        name: "vmstat",
        collect: memory::vmstat,
    },
    Collector {
        name: "watchdog",
        collect: hardware::watchdog,
    },
    Collector {
        name: "xfs",
        collect: xfs::xfs,
    },
    Collector {
        name: "zfs",
        collect: zfs::zfs,
    },
];

/// The collectors that run only if the configuration enables them, as in node_exporter.
const BY_CHOICE: &[Collector] = &[
    Collector {
        name: "ethtool",
        collect: ethtool::ethtool,
    },
    Collector {
        name: "systemd",
        collect: systemd::systemd,
    },
    Collector {
        name: "tcpstat",
        collect: tcpstat::tcpstat,
    },
];

/// Other collectors of node_exporter on Linux, which are not available here.
const ELSEWHERE: &str = "bcache bcachefs btrfs buddyinfo cgroups cpu_vulnerabilities dmmultipath drbd drm infiniband interrupts \
     ipvs ksmd lnstat logind meminfo_numa mountstats network_route nfsd ntp nvmesubsystem pcidevice perf qdisc runit \
     slabinfo softirqs supervisord swap sysctl wifi xfrm zoneinfo";

/// Selects the collectors that run.
pub(super) fn decode(body: &mut Body<'_>) -> Vec<&'static Collector> {
    let all = || COLLECTORS.iter().chain(BY_CHOICE);
    let here = all().map(|collector| {
        (
            collector.name,
            !BY_CHOICE.iter().any(|other| other.name == collector.name),
        )
    });
    let program = |name: &str| {
        format!(
            "a node_exporter that runs it alone: --collector.disable-defaults --collector.{name}"
        )
    };
    let names = Names {
        here: here.collect(),
        elsewhere: ELSEWHERE,
        program,
    };
    let selected = names.select(body);
    all()
        .filter(|collector| selected.contains(&collector.name))
        .collect()
}
