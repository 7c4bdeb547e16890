//! Collectors for the processors, and for the processes that wait for them.

use std::collections::BTreeMap;
use std::io;
use std::sync::PoisonError;

use regex::Regex;

use super::host::{
    Host, Metric, columns, counter, files, gauge, hex, nothing, numbered, parse, ranges, read,
    read_number, text,
};
use alloy_formats::telemetry::Page;

const MODES: [&str; 8] = [
    "user", "nice", "system", "idle", "iowait", "irq", "softirq", "steal",
];

/// The unit of CPU times in procfs, which does not depend on the kernel's internal clock.
const TICKS_PER_SECOND: f64 = 100.0;

/// If the idle time decreases by at least this, the processor was removed and has come back.
const JUMP_SECONDS: f64 = 3.0;

pub(super) fn cpu(host: &Host, page: &mut Page) -> io::Result<()> {
    let options = &host.arguments.cpu;
    if options.info {
        cpu_info(host, page)?;
    }
    let seconds = counter("node_cpu_seconds_total", "CPU time in seconds, by mode.");
    let guest = counter(
        "node_cpu_guest_seconds_total",
        "CPU time of virtual machines in seconds, by mode.",
    );
    let stat = read(&host.proc("stat"))?;
    let mut spent = host.spent.lock().unwrap_or_else(PoisonError::into_inner);
    let mut now = BTreeMap::new();
    for line in stat.lines() {
        let mut fields = line.split_ascii_whitespace();
        let Some(cpu) = fields
            .next()
            .and_then(|name| name.strip_prefix("cpu"))
            .filter(|cpu| !cpu.is_empty())
        else {
            continue;
        };
        let mut times = fields
            .map(|field| Ok(parse::<f64>(field)? / TICKS_PER_SECOND))
            .collect::<io::Result<Vec<f64>>>()?;
        times.resize(10, 0.0);
        // The kernel's counters of idle and I/O wait time sometimes decrease. A Prometheus counter must not.
        if let Some(before) = spent
            .get(cpu)
            .filter(|before| before[3] - times[3] < JUMP_SECONDS)
        {
            times
                .iter_mut()
                .zip(before)
                .for_each(|(now, before)| *now = now.max(*before));
        }
        for (mode, time) in MODES.iter().zip(&times) {
            seconds.put(page, &[("cpu", cpu), ("mode", mode)], *time);
        }
        if options.guest {
            guest.put(page, &[("cpu", cpu), ("mode", "user")], times[8]);
            guest.put(page, &[("cpu", cpu), ("mode", "nice")], times[9]);
        }
        now.insert(cpu.to_owned(), times);
    }
    *spent = now;
    drop(spent);
    let isolated = gauge(
        "node_cpu_isolated",
        "1 for a CPU that the scheduler leaves alone.",
    );
    for cpu in ranges(&text(&host.sys("devices/system/cpu/isolated")).unwrap_or_default())? {
        isolated.put(page, &[("cpu", &cpu.to_string())], 1.0);
    }
    let cpus = numbered(&host.sys("devices/system/cpu"), "cpu")?;
    let is_online = |folder: &std::path::PathBuf| read_number(&folder.join("online"));
    // Like node_exporter, this shows the state only on machines whose first CPU can be switched off.
    if cpus.get("0").and_then(is_online).is_some() {
        let online = gauge("node_cpu_online", "1 for a CPU that is online.");
        for (cpu, folder) in &cpus {
            online.put(page, &[("cpu", cpu)], is_online(folder).unwrap_or(0.0));
        }
    }
    throttles(host, page)
}

fn throttles(host: &Host, page: &mut Page) -> io::Result<()> {
    let of_core = counter(
        "node_cpu_core_throttles_total",
        "Times that heat has slowed the core down.",
    );
    let of_package = counter(
        "node_cpu_package_throttles_total",
        "Times that heat has slowed the package down.",
    );
    let (mut cores, mut packages) = (BTreeMap::new(), BTreeMap::new());
    for folder in numbered(&host.sys("devices/system/cpu"), "cpu")?.values() {
        let topology = |file: &str| text(&folder.join("topology").join(file));
        let (Ok(package), Ok(core)) = (topology("physical_package_id"), topology("core_id")) else {
            continue;
        };
        if let Some(count) = read_number(&folder.join("thermal_throttle/core_throttle_count")) {
            cores.entry((package.clone(), core)).or_insert(count);
        }
        if let Some(count) = read_number(&folder.join("thermal_throttle/package_throttle_count")) {
            packages.entry(package).or_insert(count);
        }
    }
    for ((package, core), count) in &cores {
        of_core.put(page, &[("package", package), ("core", core)], *count);
    }
    for (package, count) in &packages {
        of_package.put(page, &[("package", package)], *count);
    }
    Ok(())
}

fn cpu_info(host: &Host, page: &mut Page) -> io::Result<()> {
    const FIELDS: [(&str, &str); 10] = [
        ("package", "physical id"),
        ("core", "core id"),
        ("cpu", "processor"),
        ("vendor", "vendor_id"),
        ("family", "cpu family"),
        ("model", "model"),
        ("model_name", "model name"),
        ("microcode", "microcode"),
        ("stepping", "stepping"),
        ("cachesize", "cache size"),
    ];
    let info = gauge("node_cpu_info", "Always 1; the labels describe the CPU.");
    let flags = gauge(
        "node_cpu_flag_info",
        "Always 1; one series for each selected feature of the first CPU.",
    );
    let bugs = gauge(
        "node_cpu_bug_info",
        "Always 1; one series for each selected bug of the first CPU.",
    );
    let file = read(&host.proc("cpuinfo"))?;
    let cpus = file.split("\n\n").map(|block| {
        let fields = block.lines().filter_map(|line| line.split_once(':'));
        fields
            .map(|(name, value)| (name.trim(), value.trim()))
            .collect::<BTreeMap<_, _>>()
    });
    for (index, cpu) in cpus.filter(|cpu| cpu.contains_key("processor")).enumerate() {
        let field = |name: &str| cpu.get(name).copied().unwrap_or_default();
        info.put(page, &FIELDS.map(|(label, name)| (label, field(name))), 1.0);
        if index > 0 {
            continue;
        }
        let mut words = |name: &str, metric: Metric, label: &str, include: &Option<Regex>| {
            let Some(include) = include else { return };
            for word in field(name)
                .split_ascii_whitespace()
                .filter(|word| include.is_match(word))
            {
                metric.put(page, &[(label, word)], 1.0);
            }
        };
        words("flags", flags, "flag", &host.arguments.cpu.flags_include);
        words("bugs", bugs, "bug", &host.arguments.cpu.bugs_include);
    }
    Ok(())
}

pub(super) fn cpufreq(host: &Host, page: &mut Page) -> io::Result<()> {
    #[rustfmt::skip]
    const TABLE: [(&str, Metric); 7] = [
        ("cpuinfo_avg_freq", gauge("node_cpu_frequency_avg_hertz", "Average hertz of the CPU over a short time.").times(1e3)),
        ("cpuinfo_cur_freq", gauge("node_cpu_frequency_hertz", "Hertz at which the CPU runs, by the hardware.").times(1e3)),
        ("cpuinfo_min_freq", gauge("node_cpu_frequency_min_hertz", "Lowest frequency of the hardware in hertz.").times(1e3)),
        ("cpuinfo_max_freq", gauge("node_cpu_frequency_max_hertz", "Highest frequency of the hardware in hertz.").times(1e3)),
        ("scaling_cur_freq", gauge("node_cpu_scaling_frequency_hertz", "Hertz at which the CPU runs, by the governor.").times(1e3)),
        ("scaling_min_freq", gauge("node_cpu_scaling_frequency_min_hertz", "Lowest frequency that the governor may choose, in hertz.").times(1e3)),
        ("scaling_max_freq", gauge("node_cpu_scaling_frequency_max_hertz", "Highest frequency that the governor may choose, in hertz.").times(1e3)),
    ];
    let governor = gauge(
        "node_cpu_scaling_governor",
        "1 for the governor that sets the CPU's frequency.",
    );
    let cpus = numbered(&host.sys("devices/system/cpu"), "cpu")?;
    for (cpu, folder) in &cpus {
        let folder = folder.join("cpufreq");
        files(page, &folder, &[("cpu", cpu)], &TABLE);
        let current = text(&folder.join("scaling_governor")).unwrap_or_default();
        let available = text(&folder.join("scaling_available_governors")).unwrap_or_default();
        for name in available.split_ascii_whitespace() {
            governor.put(
                page,
                &[("cpu", cpu), ("governor", name)],
                f64::from(name == current),
            );
        }
    }
    if cpus.is_empty() {
        Err(nothing())
    } else {
        Ok(())
    }
}

pub(super) fn loadavg(host: &Host, page: &mut Page) -> io::Result<()> {
    const TABLE: [Metric; 3] = [
        gauge("node_load1", "Load, averaged over one minute."),
        gauge("node_load5", "Load, averaged over five minutes."),
        gauge("node_load15", "Load, averaged over fifteen minutes."),
    ];
    columns(
        page,
        read(&host.proc("loadavg"))?.split_ascii_whitespace(),
        &[],
        &TABLE,
    )
}

pub(super) fn pressure(host: &Host, page: &mut Page) -> io::Result<()> {
    #[rustfmt::skip]
    const TABLE: [(&str, &str, Metric); 6] = [
        ("cpu", "some", counter("node_pressure_cpu_waiting_seconds_total", "Seconds in which some tasks waited for a CPU.")),
        ("io", "some", counter("node_pressure_io_waiting_seconds_total", "Seconds in which some tasks waited for I/O.")),
        ("io", "full", counter("node_pressure_io_stalled_seconds_total", "Seconds in which all active tasks waited for I/O.")),
        ("memory", "some", counter("node_pressure_memory_waiting_seconds_total", "Seconds in which some tasks waited for memory.")),
        ("memory", "full", counter("node_pressure_memory_stalled_seconds_total", "Seconds in which all active tasks waited for memory.")),
        ("irq", "full", counter("node_pressure_irq_stalled_seconds_total", "Seconds in which interrupts held all active tasks up.")),
    ];
    for (resource, who, metric) in TABLE {
        let file = match read(&host.proc("pressure").join(resource)) {
            // Older kernels do not have this file, or measuring is disabled.
            Err(_) if resource == "irq" => continue,
            Err(error) if error.kind() == io::ErrorKind::Unsupported => return Err(nothing()),
            file => file?,
        };
        let line = file.lines().find(|line| line.starts_with(who));
        if let Some((_, total)) = line.and_then(|line| line.split_once("total=")) {
            metric.times(1e-6).put(page, &[], parse(total.trim())?);
        }
    }
    Ok(())
}

pub(super) fn schedstat(host: &Host, page: &mut Page) -> io::Result<()> {
    #[rustfmt::skip]
    const TABLE: [Metric; 3] = [
        counter("node_schedstat_running_seconds_total", "Seconds that tasks have run on the CPU.").times(1e-9),
        counter("node_schedstat_waiting_seconds_total", "Seconds that tasks have spent in the CPU's run queue.").times(1e-9),
        counter("node_schedstat_timeslices_total", "Turns that tasks have had on the CPU."),
    ];
    for line in read(&host.proc("schedstat"))?.lines() {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        if let Some(cpu) = fields.first().and_then(|name| name.strip_prefix("cpu"))
            && let Some(counts) = fields.get(7..10)
        {
            columns(page, counts.iter().copied(), &[("cpu", cpu)], &TABLE)?;
        }
    }
    Ok(())
}

pub(super) fn softnet(host: &Host, page: &mut Page) -> io::Result<()> {
    #[rustfmt::skip]
    const TABLE: [(usize, Metric); 7] = [
        (0, counter("node_softnet_processed_total", "Received packets that the CPU has handled.")),
        (1, counter("node_softnet_dropped_total", "Received packets that the CPU's full backlog has lost.")),
        (2, counter("node_softnet_times_squeezed_total", "Times that the CPU's budget ended before the received packets did.")),
        (8, counter("node_softnet_cpu_collision_total", "Times that the CPU found a device locked when it sent.")),
        (9, counter("node_softnet_received_rps_total", "Times that another CPU woke this one up to handle packets.")),
        (10, counter("node_softnet_flow_limit_count_total", "Times that a flow has reached its limit.")),
        (11, gauge("node_softnet_backlog_len", "Packets that wait in the CPU's backlog.")),
    ];
    for (row, line) in read(&host.proc("net/softnet_stat"))?.lines().enumerate() {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        // Offline CPUs have no line, so newer kernels name the CPU.
        let cpu = fields.get(12).map_or(Ok(row as f64), |cpu| hex(cpu))?;
        for (column, metric) in TABLE {
            let value = hex(fields.get(column).unwrap_or(&"0"))?;
            metric.put(page, &[("cpu", &cpu.to_string())], value);
        }
    }
    Ok(())
}

pub(super) fn stat(host: &Host, page: &mut Page) -> io::Result<()> {
    #[rustfmt::skip]
    const TABLE: [(&str, Metric); 6] = [
        ("intr", counter("node_intr_total", "Interrupts since the boot.")),
        ("ctxt", counter("node_context_switches_total", "Switches between tasks since the boot.")),
        ("processes", counter("node_forks_total", "Processes and threads created since the boot.")),
        ("btime", gauge("node_boot_time_seconds", "Unix time at which the machine booted.")),
        ("procs_running", gauge("node_procs_running", "Tasks that run or are ready to run.")),
        ("procs_blocked", gauge("node_procs_blocked", "Tasks that wait for I/O.")),
    ];
    for line in read(&host.proc("stat"))?.lines() {
        let mut fields = line.split_ascii_whitespace();
        if let (Some(name), Some(value)) = (fields.next(), fields.next())
            && let Some((_, metric)) = TABLE.iter().find(|(known, _)| *known == name)
        {
            metric.put(page, &[], parse(value)?);
        }
    }
    Ok(())
}
