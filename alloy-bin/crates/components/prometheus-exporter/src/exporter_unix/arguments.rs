//! The arguments of `prometheus.exporter.unix`, with Alloy's names and defaults.

use std::path::PathBuf;
use std::time::Duration;

use regex::Regex;

use super::collectors::{self, Collector};
use alloy_config::{Body, Decode, default_for_zero};
use alloy_go_compat::regex::go_regex;

const MOUNT_POINTS_EXCLUDE: &str = "^/(dev|proc|run/credentials/.+|sys|var/lib/docker/.+)($|/)";
const FS_TYPES_EXCLUDE: &str = "^(autofs|binfmt_misc|bpf|cgroup2?|configfs|debugfs|devpts|devtmpfs|fusectl|hugetlbfs|iso9660|\
                                mqueue|nsfs|overlay|proc|procfs|pstore|rpc_pipefs|securityfs|selinuxfs|squashfs|sysfs|tracefs)$";
const DISKS_EXCLUDE: &str = r"^(ram|loop|fd|(h|s|v|xv)d[a-z]|nvme\d+n\d+p)\d+$";
const NETSTAT_FIELDS: &str = "^(.*_(InErrors|InErrs)|Ip_Forwarding|Ip(6|Ext)_(InOctets|OutOctets)|Icmp6?_(InMsgs|OutMsgs)|\
                              TcpExt_(Listen.*|Syncookies.*|TCPSynRetrans|TCPTimeouts)|\
                              Tcp_(ActiveOpens|InSegs|OutSegs|OutRsts|PassiveOpens|RetransSegs|CurrEstab)|\
                              Udp6?_(InDatagrams|OutDatagrams|NoPorts|RcvbufErrors|SndbufErrors))$";
const UNITS_EXCLUDE: &str = r".+\.(automount|device|mount|scope|slice)";
const VMSTAT_FIELDS: &str = "^(oom_kill|pgpg|pswp|pg.*fault).*";

/// The decoded block.
pub struct Arguments {
    /// The folder of procfs. In a container, this is the place where the host's procfs is mounted.
    pub procfs_path: PathBuf,
    /// The folder of sysfs, with the same rule as for `procfs_path`.
    pub sysfs_path: PathBuf,
    /// The root of the host's file systems.
    pub rootfs_path: PathBuf,
    /// The folder with udev's data about disks.
    pub udev_data_path: PathBuf,
    /// The collectors that run.
    pub collectors: Vec<&'static Collector>,
    /// The devices whose ARP entries are counted.
    pub arp: Filter,
    /// The CPU metrics in addition to the times.
    pub cpu: Cpu,
    /// The disks that are shown.
    pub disk: Filter,
    /// The file systems that are shown, and the timeout for each.
    pub filesystem: Filesystem,
    /// The hardware monitoring chips that are shown.
    pub hwmon: Filter,
    /// The options for `/sys/class/net`.
    pub netclass: Netclass,
    /// The options for `/proc/net/dev`.
    pub netdev: Netdev,
    /// The fields of `/proc/net/{netstat,snmp,snmp6}` that are shown.
    pub netstat: Filter,
    /// The power supplies that are shown.
    pub powersupply: Filter,
    /// The options for systemd's units.
    pub systemd: Systemd,
    /// The tape drives that are shown.
    pub tapestats: Filter,
    /// A folder with `*.prom` files, or a glob of such folders.
    pub textfile_directory: Option<String>,
    /// The fields of `/proc/vmstat` that are shown.
    pub vmstat: Filter,
    pub(super) ethtool: Ethtool,
}

/// The devices and the counters of the collector `ethtool`.
pub(super) struct Ethtool {
    pub(super) devices: Filter,
    pub(super) metrics: Filter,
}

/// Selects names by regular expressions.
#[derive(Default)]
pub struct Filter {
    include: Option<Regex>,
    exclude: Option<Regex>,
}

/// See [`Arguments`].
pub struct Cpu {
    pub guest: bool,
    pub info: bool,
    pub bugs_include: Option<Regex>,
    pub flags_include: Option<Regex>,
}

/// See [`Arguments`].
pub struct Filesystem {
    pub fs_types: Filter,
    pub mount_points: Filter,
    pub mount_timeout: Duration,
}

/// See [`Arguments`].
pub struct Netclass {
    pub devices: Filter,
    pub ignore_invalid_speed: bool,
}

/// See [`Arguments`].
pub struct Systemd {
    pub enable_restarts: bool,
    pub start_time: bool,
    pub task_metrics: bool,
    pub units: Filter,
}

/// See [`Arguments`].
pub struct Netdev {
    pub devices: Filter,
    pub address_info: bool,
}

impl Filter {
    pub fn shows(&self, name: &str) -> bool {
        self.include
            .as_ref()
            .is_none_or(|include| include.is_match(name))
            && !self
                .exclude
                .as_ref()
                .is_some_and(|exclude| exclude.is_match(name))
    }

    /// Reads both attributes. As in Alloy, an `exclude` that has a default does not apply beside `include`.
    fn decode(body: &mut Body<'_>, include: &str, exclude: &str, default: &str) -> Self {
        let (include, exclude) = (pattern(body, include, ""), pattern(body, exclude, default));
        Filter {
            exclude: exclude.filter(|_| include.is_none() || default.is_empty()),
            include,
        }
    }

    fn only_included(body: &mut Body<'_>, name: &str, default: &str) -> Self {
        Filter {
            include: pattern(body, name, default),
            exclude: None,
        }
    }

    fn all_but(body: &mut Body<'_>, name: &str, default: &str) -> Self {
        Filter {
            include: None,
            exclude: pattern(body, name, default),
        }
    }
}

/// Does the same as [`pattern`], but the expression must match the whole name.
fn whole(body: &mut Body<'_>, name: &str, default: &str) -> Option<Regex> {
    let pattern = pattern(body, name, default)?;
    Regex::new(&format!("^(?:{pattern})$")).ok()
}

/// Reads a regular expression in Go's syntax, which is not anchored. An empty text means no expression.
fn pattern(body: &mut Body<'_>, name: &str, default: &str) -> Option<Regex> {
    let text = body.optional(name, default.to_owned());
    match go_regex(&text) {
        Ok(regex) => (!text.is_empty()).then_some(regex),
        Err(error) => {
            body.error_at(name, error);
            None
        }
    }
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let mut path =
            |name: &str, default: &str| PathBuf::from(body.optional(name, default.to_owned()));
        let procfs_path = path("procfs_path", "/proc");
        let sysfs_path = path("sysfs_path", "/sys");
        let rootfs_path = path("rootfs_path", "/");
        let udev_data_path = path("udev_data_path", "/run/udev/data");
        let own = "prometheus.exporter.self has the metrics of the agent itself";
        alloy_config::always(body, "include_exporter_metrics", false, own);
        // Whoever enables one of these collectors gets an error for the list that names it.
        let none = "there is no such collector here";
        let collectors = [
            "bcache",
            "ipvs",
            "ntp",
            "perf",
            "runit",
            "supervisord",
            "sysctl",
        ];
        alloy_config::ignore_with_warning(body, &collectors.map(|name| (name, none)));
        Arguments {
            procfs_path,
            sysfs_path,
            rootfs_path,
            udev_data_path,
            collectors: collectors::decode(body),
            arp: body.block_or_empty("arp", |body| {
                alloy_config::always(
                    body,
                    "netlink",
                    false,
                    "the entries are read from /proc/net/arp",
                );
                Filter::decode(body, "device_include", "device_exclude", "")
            }),
            cpu: body.block_or_empty("cpu", |body| {
                let bugs_include = pattern(body, "bugs_include", "");
                let flags_include = pattern(body, "flags_include", "");
                let info = body.optional("info", false)
                    || bugs_include.is_some()
                    || flags_include.is_some();
                Cpu {
                    guest: body.optional("guest", false),
                    info,
                    bugs_include,
                    flags_include,
                }
            }),
            disk: body.block_or_empty("disk", |body| {
                Filter::decode(body, "device_include", "device_exclude", DISKS_EXCLUDE)
            }),
            ethtool: body.block_or_empty("ethtool", |body| Ethtool {
                devices: Filter::decode(body, "device_include", "device_exclude", ""),
                metrics: Filter::only_included(body, "metrics_include", ".*"),
            }),
            filesystem: body.block_or_empty("filesystem", |body| {
                let mount_timeout = default_for_zero(body, "mount_timeout", Duration::from_secs(5));
                Filesystem {
                    fs_types: Filter::all_but(body, "fs_types_exclude", FS_TYPES_EXCLUDE),
                    mount_points: Filter::all_but(
                        body,
                        "mount_points_exclude",
                        MOUNT_POINTS_EXCLUDE,
                    ),
                    mount_timeout,
                }
            }),
            hwmon: body.block_or_empty("hwmon", |body| {
                Filter::decode(body, "chip_include", "chip_exclude", "")
            }),
            netclass: body.block_or_empty("netclass", |body| Netclass {
                devices: Filter::all_but(body, "ignored_devices", "^$"),
                ignore_invalid_speed: body.optional("ignore_invalid_speed_device", false),
            }),
            netdev: body.block_or_empty("netdev", |body| Netdev {
                devices: Filter::decode(body, "device_include", "device_exclude", ""),
                address_info: body.optional("address_info", false),
            }),
            netstat: body.block_or_empty("netstat", |body| {
                Filter::only_included(body, "fields", NETSTAT_FIELDS)
            }),
            powersupply: body.block_or_empty("powersupply", |body| {
                Filter::all_but(body, "ignored_supplies", "^$")
            }),
            systemd: body.block_or_empty("systemd", |body| Systemd {
                enable_restarts: body.optional("enable_restarts", false),
                start_time: body.optional("start_time", false),
                task_metrics: body.optional("task_metrics", false),
                units: Filter {
                    include: whole(body, "unit_include", ".+"),
                    exclude: whole(body, "unit_exclude", UNITS_EXCLUDE),
                },
            }),
            tapestats: body.block_or_empty("tapestats", |body| {
                Filter::all_but(body, "ignored_devices", "^$")
            }),
            textfile_directory: body.block_or_empty("textfile", |body| {
                Some(body.optional("directory", String::new()))
                    .filter(|directory| !directory.is_empty())
            }),
            vmstat: body.block_or_empty("vmstat", |body| {
                Filter::only_included(body, "fields", VMSTAT_FIELDS)
            }),
        }
    }
}
