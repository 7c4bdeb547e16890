//! Collectors for the kernel, the operating system, and the clock.

use std::collections::BTreeMap;
use std::io;

use nix::libc::{STA_NANO, TIME_ERROR};
use rustix::system::uname as kernel_name;

use super::host::{
    Host, Metric, columns, counter, gauge, nothing, numbered, read, read_number, required, text,
};
use super::system_calls::read_clock;
use alloy_formats::telemetry::Page;

pub(super) fn entropy(host: &Host, page: &mut Page) -> io::Result<()> {
    let available = required(&host.proc("sys/kernel/random/entropy_avail"))?;
    gauge(
        "node_entropy_available_bits",
        "Entropy that the kernel has gathered, in bits.",
    )
    .put(page, &[], available);
    let size = required(&host.proc("sys/kernel/random/poolsize"))?;
    gauge(
        "node_entropy_pool_size_bits",
        "Entropy that the kernel can hold, in bits.",
    )
    .put(page, &[], size);
    Ok(())
}

pub(super) fn filefd(host: &Host, page: &mut Page) -> io::Result<()> {
    const TABLE: [Metric; 2] = [
        gauge(
            "node_filefd_allocated",
            "File handles that the kernel has given out.",
        ),
        gauge(
            "node_filefd_maximum",
            "File handles that the kernel may give out.",
        ),
    ];
    let file = read(&host.proc("sys/fs/file-nr"))?;
    // The second of the three fields is skipped: it has always been zero since Linux 2.6.
    columns(page, file.split_ascii_whitespace().step_by(2), &[], &TABLE)
}

pub(super) fn kernel_hung(host: &Host, page: &mut Page) -> io::Result<()> {
    let count = required(&host.proc("sys/kernel/hung_task_detect_count"))?;
    counter(
        "node_kernel_hung_tasks_total",
        "Times that the kernel has found a task hanging.",
    )
    .put(page, &[], count);
    Ok(())
}

pub(super) fn os(host: &Host, page: &mut Page) -> io::Result<()> {
    const FIELDS: [&str; 12] = [
        "build_id",
        "id",
        "id_like",
        "image_id",
        "image_version",
        "name",
        "pretty_name",
        "variant",
        "variant_id",
        "version",
        "version_codename",
        "version_id",
    ];
    let file = match read(&host.root("/etc/os-release")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            read(&host.root("/usr/lib/os-release"))
        }
        file => file,
    }?;
    let fields: BTreeMap<String, &str> = file
        .lines()
        .filter_map(|line| line.trim().split_once('='))
        .map(|(name, value)| (name.to_ascii_lowercase(), value.trim_matches(['"', '\''])))
        .collect();
    let field = |name: &'static str| (name, fields.get(name).copied().unwrap_or_default());
    gauge(
        "node_os_info",
        "Always 1; the labels have the fields of os-release.",
    )
    .put(page, &FIELDS.map(field), 1.0);
    if let Ok(end) = format!("{}T00:00:00Z", field("support_end").1).parse::<jiff::Timestamp>() {
        let help = "Unix time at which the support for the operating system ends.";
        gauge("node_os_support_end_timestamp_seconds", help).put(page, &[], end.as_second() as f64);
    }
    let version = field("version_id").1;
    let end = version
        .find(|c: char| !c.is_ascii_digit() && c != '.')
        .unwrap_or(version.len());
    let major_minor = version[..end]
        .split('.')
        .take(2)
        .collect::<Vec<_>>()
        .join(".");
    if let Ok(version) = major_minor.parse::<f64>()
        && version > 0.0
    {
        gauge(
            "node_os_version",
            "Major and minor version of the operating system, as one number.",
        )
        .put(page, &["id", "id_like", "name"].map(field), version);
    }
    Ok(())
}

pub(super) fn selinux(host: &Host, page: &mut Page) -> io::Result<()> {
    let enforces = read_number(&host.sys("fs/selinux/enforce"));
    let enabled = gauge("node_selinux_enabled", "1 if the kernel runs with SELinux.");
    enabled.put(page, &[], f64::from(enforces.is_some()));
    let Some(enforces) = enforces else {
        return Ok(());
    };
    let config = read(&host.root("/etc/selinux/config")).unwrap_or_default();
    let configured = match config
        .lines()
        .find_map(|line| line.trim().strip_prefix("SELINUX="))
    {
        Some("enforcing") => 1.0,
        Some("permissive") => 0.0,
        _ => -1.0,
    };
    gauge(
        "node_selinux_config_mode",
        "The mode that SELinux's configuration file sets.",
    )
    .put(page, &[], configured);
    gauge(
        "node_selinux_current_mode",
        "The mode in which SELinux runs.",
    )
    .put(page, &[], enforces);
    Ok(())
}

pub(super) fn time(host: &Host, page: &mut Page) -> io::Result<()> {
    let now = jiff::ZonedDateTime::now();
    let zone = now.time_zone().to_offset_info(now.timestamp());
    gauge("node_time_seconds", "The machine's clock, as Unix time.").put(
        page,
        &[],
        now.timestamp().as_nanosecond() as f64 / 1e9,
    );
    gauge(
        "node_time_zone_offset_seconds",
        "Seconds by which local time is ahead of UTC.",
    )
    .put(
        page,
        &[("time_zone", zone.abbreviation())],
        f64::from(zone.offset().seconds()),
    );
    let available = gauge(
        "node_time_clocksource_available_info",
        "Always 1; one series for each clock source that the kernel offers.",
    );
    let current = gauge(
        "node_time_clocksource_current_info",
        "Always 1; the labels name the clock source in use.",
    );
    for (device, folder) in numbered(&host.sys("devices/system/clocksource"), "clocksource")? {
        for name in text(&folder.join("available_clocksource"))?.split_ascii_whitespace() {
            available.put(page, &[("device", &device), ("clocksource", name)], 1.0);
        }
        let name = text(&folder.join("current_clocksource"))?;
        current.put(page, &[("device", &device), ("clocksource", &name)], 1.0);
    }
    Ok(())
}

/// The unit of the kernel's frequencies: parts per million with a 16-bit fraction.
const PPM_16: f64 = 1e-6 / 65536.0;

pub(super) fn timex(_host: &Host, page: &mut Page) -> io::Result<()> {
    let (state, clock) = match read_clock() {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Err(nothing()),
        result => result?,
    };
    let unit = if clock.status & STA_NANO != 0 {
        1e-9
    } else {
        1e-6
    };
    #[rustfmt::skip]
    let table = [
        (gauge("node_timex_sync_status", "1 if the kernel takes its clock for synchronized."), f64::from(state != TIME_ERROR)),
        (gauge("node_timex_offset_seconds", "Seconds by which the clock differs from its reference.").times(unit), clock.offset as f64),
        (gauge("node_timex_frequency_adjustment_ratio", "Factor by which the kernel corrects the clock's rate."), 1.0 + clock.freq as f64 * PPM_16),
        (gauge("node_timex_maxerror_seconds", "Upper bound of the clock's error in seconds.").times(1e-6), clock.maxerror as f64),
        (gauge("node_timex_estimated_error_seconds", "Likely error of the clock in seconds.").times(1e-6), clock.esterror as f64),
        (gauge("node_timex_status", "The status flags that adjtimex returns."), f64::from(clock.status)),
        (gauge("node_timex_loop_time_constant", "Time constant of the loop that steers the clock."), clock.constant as f64),
        (gauge("node_timex_tick_seconds", "Length of one tick of the clock in seconds.").times(1e-6), clock.tick as f64),
        (gauge("node_timex_pps_frequency_hertz", "Frequency that the PPS signal gives, in hertz.").times(PPM_16), clock.ppsfreq as f64),
        (gauge("node_timex_pps_jitter_seconds", "Jitter of the PPS signal in seconds.").times(unit), clock.jitter as f64),
        (gauge("node_timex_pps_shift_seconds", "Length of the PPS calibration interval."), f64::from(clock.shift)),
        (gauge("node_timex_pps_stability_hertz", "Recent variation of the PPS frequency in hertz.").times(PPM_16), clock.stabil as f64),
        (counter("node_timex_pps_jitter_total", "Times that the PPS signal had too much jitter."), clock.jitcnt as f64),
        (counter("node_timex_pps_calibration_total", "Calibrations against the PPS signal."), clock.calcnt as f64),
        (counter("node_timex_pps_error_total", "Failed calibrations against the PPS signal."), clock.errcnt as f64),
        (counter("node_timex_pps_stability_exceeded_total", "Times that the PPS signal was too unstable."), clock.stbcnt as f64),
        (gauge("node_timex_tai_offset_seconds", "Seconds by which TAI is ahead of UTC."), f64::from(clock.tai)),
    ];
    for (metric, value) in table {
        metric.put(page, &[], value);
    }
    Ok(())
}

pub(super) fn uname(_host: &Host, page: &mut Page) -> io::Result<()> {
    let name = kernel_name();
    let labels = [
        ("sysname", name.sysname()),
        ("release", name.release()),
        ("version", name.version()),
        ("machine", name.machine()),
        ("nodename", name.nodename()),
        ("domainname", name.domainname()),
    ]
    .map(|(label, value)| (label, value.to_string_lossy()));
    gauge(
        "node_uname_info",
        "Always 1; the labels name the kernel and the machine.",
    )
    .put(
        page,
        &labels
            .each_ref()
            .map(|(label, value)| (*label, value.as_ref())),
        1.0,
    );
    Ok(())
}
