//! Collectors for disks, RAID arrays, NVMe, tapes and Fibre Channel.

use std::collections::BTreeMap;
use std::io;

use super::host::{
    Host, Metric, columns, counter, files, folders, gauge, malformed, parse, read, read_number,
    text,
};
use alloy_formats::telemetry::Page;

const SECTOR_BYTES: f64 = 512.0;

pub(super) fn diskstats(host: &Host, page: &mut Page) -> io::Result<()> {
    #[rustfmt::skip]
    const TABLE: [Metric; 17] = [
        counter("node_disk_reads_completed_total", "Reads that the device has finished."),
        counter("node_disk_reads_merged_total", "Reads that the kernel has joined with an adjacent one."),
        counter("node_disk_read_bytes_total", "Bytes that were read from the device.").times(SECTOR_BYTES),
        counter("node_disk_read_time_seconds_total", "Seconds that reads have taken, added up.").times(1e-3),
        counter("node_disk_writes_completed_total", "Writes that the device has finished."),
        counter("node_disk_writes_merged_total", "Writes that the kernel has joined with an adjacent one."),
        counter("node_disk_written_bytes_total", "Bytes that were written to the device.").times(SECTOR_BYTES),
        counter("node_disk_write_time_seconds_total", "Seconds that writes have taken, added up.").times(1e-3),
        gauge("node_disk_io_now", "Requests that the device has not finished yet."),
        counter("node_disk_io_time_seconds_total", "Seconds in which the device was busy.").times(1e-3),
        counter("node_disk_io_time_weighted_seconds_total", "Busy seconds, multiplied by the number of open requests.").times(1e-3),
        counter("node_disk_discards_completed_total", "Discards that the device has finished."),
        counter("node_disk_discards_merged_total", "Discards that the kernel has joined with an adjacent one."),
        counter("node_disk_discarded_sectors_total", "Sectors that the device has discarded."),
        counter("node_disk_discard_time_seconds_total", "Seconds that discards have taken, added up.").times(1e-3),
        counter("node_disk_flush_requests_total", "Flushes that the device has finished."),
        counter("node_disk_flush_requests_time_seconds_total", "Seconds that flushes have taken, added up.").times(1e-3),
    ];
    #[rustfmt::skip]
    const ATA: [(&str, Metric); 3] = [
        ("ID_ATA_WRITE_CACHE", gauge("node_disk_ata_write_cache", "1 if the ATA drive can cache writes.")),
        ("ID_ATA_WRITE_CACHE_ENABLED", gauge("node_disk_ata_write_cache_enabled", "1 if the ATA drive caches writes.")),
        ("ID_ATA_ROTATION_RATE_RPM", gauge("node_disk_ata_rotation_rate_rpm", "Revolutions per minute of the ATA drive; 0 if nothing rotates.")),
    ];
    let info = gauge(
        "node_disk_info",
        "Always 1; the labels identify the block device.",
    );
    let filesystem = gauge(
        "node_disk_filesystem_info",
        "Always 1; the labels describe the file system on the device.",
    );
    let mapper = gauge(
        "node_disk_device_mapper_info",
        "Always 1; the labels describe the mapped device.",
    );
    for line in read(&host.proc("diskstats"))?.lines() {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        // Kernels before 2.6.33 have fewer fields for partitions, with other meanings.
        let [major, minor, device, counts @ ..] = &fields[..] else {
            return Err(malformed(line));
        };
        if counts.len() < 11 || !host.arguments.disk.shows(device) {
            continue;
        }
        let udev = read(
            &host
                .arguments
                .udev_data_path
                .join(format!("b{major}:{minor}")),
        )
        .unwrap_or_default();
        let udev: BTreeMap<&str, &str> = udev
            .lines()
            .filter_map(|line| line.strip_prefix("E:")?.split_once('='))
            .collect();
        let known = |name: &str| udev.get(name).copied().unwrap_or_default();
        let sys = host.sys("block").join(device);
        let rotational = text(&sys.join("queue/rotational")).unwrap_or_else(|_| "0".to_owned());
        let serials = ["SCSI_IDENT_SERIAL", "ID_SERIAL_SHORT", "ID_SERIAL"].map(known);
        let serial = serials.into_iter().find(|serial| !serial.is_empty());
        let labels = [
            ("device", *device),
            ("major", major),
            ("minor", minor),
            ("path", known("ID_PATH")),
            ("wwn", known("ID_WWN")),
            ("model", known("ID_MODEL")),
            ("serial", serial.unwrap_or_default()),
            ("revision", known("ID_REVISION")),
            ("rotational", &rotational),
        ];
        info.put(page, &labels, 1.0);
        columns(page, counts.iter().copied(), &labels[..1], &TABLE)?;
        if !known("ID_FS_TYPE").is_empty() {
            let labels = [
                ("device", *device),
                ("type", known("ID_FS_TYPE")),
                ("usage", known("ID_FS_USAGE")),
                ("uuid", known("ID_FS_UUID")),
                ("version", known("ID_FS_VERSION")),
            ];
            filesystem.put(page, &labels, 1.0);
        }
        if !known("DM_NAME").is_empty() {
            let labels = [
                ("device", *device),
                ("name", known("DM_NAME")),
                ("uuid", known("DM_UUID")),
                ("vg_name", known("DM_VG_NAME")),
                ("lv_name", known("DM_LV_NAME")),
                ("lv_layer", known("DM_LV_LAYER")),
            ];
            mapper.put(page, &labels, 1.0);
        }
        for (property, metric) in ATA.iter().filter(|_| !known("ID_ATA").is_empty()) {
            if let Ok(value) = known(property).parse() {
                metric.put(page, &labels[..1], value);
            }
        }
    }
    Ok(())
}

pub(super) fn mdadm(host: &Host, page: &mut Page) -> io::Result<()> {
    #[rustfmt::skip]
    const FROM_SYSFS: [(&str, Metric); 2] = [
        ("raid_disks", gauge("node_md_raid_disks", "Members that the RAID array is configured with.")),
        ("degraded", gauge("node_md_degraded", "Members that the RAID array lacks.")),
    ];
    const STATES: [(&str, &str); 5] = [
        ("active", "active"),
        ("inactive", "inactive"),
        ("recovering", "recovery"),
        ("resync", "resync"),
        ("check", "check"),
    ];
    let state = gauge(
        "node_md_state",
        "1 for the state that the RAID array is in.",
    );
    let disks = gauge("node_md_disks", "Members of the RAID array, by state.");
    let required = gauge(
        "node_md_disks_required",
        "Members that the complete RAID array has.",
    );
    let blocks = gauge("node_md_blocks", "Size of the RAID array in blocks.");
    let synced = gauge(
        "node_md_blocks_synced",
        "Blocks of the RAID array that are in sync.",
    );
    let file = read(&host.proc("mdstat"))?;
    let lines: Vec<&str> = file.lines().collect();
    for (index, line) in lines.iter().enumerate() {
        if line.trim().is_empty()
            || line.starts_with([' ', '\t'])
            || line.starts_with("Personalities")
            || line.starts_with("unused")
        {
            continue;
        }
        // md0 : active raid1 sda1[0] sdb1[1](F)
        //       248896 blocks [2/1] [U_]
        //       [=>...]  recovery = 8.5% (16775552/195310144) finish=17.0min speed=259783K/sec
        let mut fields = line.split_ascii_whitespace();
        let (Some(device), _, Some(activity)) = (fields.next(), fields.next(), fields.next())
        else {
            return Err(malformed(line));
        };
        let rest: Vec<&str> = lines[index + 1..]
            .iter()
            .take_while(|line| line.starts_with(' '))
            .copied()
            .collect();
        let status = rest.first().copied().unwrap_or_default();
        let size: f64 = parse(status.split_ascii_whitespace().next().unwrap_or_default())?;
        let (active, total) = if line.contains("raid0") || line.contains("linear") {
            let disks = line.matches('[').count() as f64;
            (disks, disks)
        } else if activity == "inactive" {
            (0.0, 0.0)
        } else {
            let counts = status
                .split('[')
                .filter_map(|part| part.split(']').next()?.split_once('/'))
                .next();
            let (total, active) = counts.ok_or_else(|| malformed(status))?;
            (parse(active)?, parse(total)?)
        };
        let sync = rest[1..]
            .iter()
            .find(|line| !line.contains("bitmap"))
            .copied()
            .unwrap_or_default();
        let doing = STATES[2..]
            .iter()
            .find(|(_, word)| sync.contains(word))
            .map(|(state, _)| *state);
        let done = match doing {
            None => size,
            Some(_) if sync.contains("PENDING") || sync.contains("DELAYED") => 0.0,
            Some(_) => {
                let done = sync
                    .split_once('(')
                    .and_then(|(_, counts)| counts.split_once('/'));
                parse(done.ok_or_else(|| malformed(sync))?.0)?
            }
        };
        let labels = [("device", device)];
        required.put(page, &labels, total);
        let failed = line.matches("(F)").count() as f64;
        let spare = line.matches("(S)").count() as f64;
        for (kind, count) in [("active", active), ("failed", failed), ("spare", spare)] {
            disks.put(page, &[("device", device), ("state", kind)], count);
        }
        for (name, _) in STATES {
            let is_so = f64::from(name == doing.unwrap_or(activity));
            state.put(page, &[("device", device), ("state", name)], is_so);
        }
        blocks.put(page, &labels, size);
        synced.put(page, &labels, done);
        files(
            page,
            &host.sys("block").join(device).join("md"),
            &labels,
            &FROM_SYSFS,
        );
    }
    Ok(())
}

pub(super) fn nvme(host: &Host, page: &mut Page) -> io::Result<()> {
    let info = gauge(
        "node_nvme_info",
        "Always 1; the labels describe the NVMe controller.",
    );
    for (device, folder) in folders(&host.sys("class/nvme"), "")? {
        let [id, firmware, model, serial, state] =
            ["cntlid", "firmware_rev", "model", "serial", "state"]
                .map(|file| text(&folder.join(file)).unwrap_or_default());
        let labels = [
            ("device", device.as_str()),
            ("firmware_revision", &firmware),
            ("model", &model),
            ("serial", &serial),
            ("state", &state),
            ("cntlid", &id),
        ];
        info.put(page, &labels, 1.0);
        nvme_namespaces(page, &device, &folder)?;
    }
    Ok(())
}

/// Writes the namespaces of a controller, whose folders have names such as `nvme0c0n1`.
fn nvme_namespaces(page: &mut Page, device: &str, controller: &std::path::Path) -> io::Result<()> {
    #[rustfmt::skip]
    const IN_BLOCKS: [(&str, Metric); 3] = [
        ("size", gauge("node_nvme_namespace_capacity_bytes", "Bytes that the namespace can store.")),
        ("size", gauge("node_nvme_namespace_size_bytes", "Size of the namespace in bytes.")),
        ("nuse", gauge("node_nvme_namespace_used_bytes", "Bytes of the namespace that are in use.")),
    ];
    let info = gauge(
        "node_nvme_namespace_info",
        "Always 1; the labels describe the namespace.",
    );
    let block = gauge(
        "node_nvme_namespace_logical_block_size_bytes",
        "Size of a block of the namespace in bytes.",
    );
    for (name, folder) in folders(controller, "nvme")? {
        let (Some((_, id)), Some(block_bytes)) = (
            name.rsplit_once('n')
                .filter(|(before, _)| before.contains('c')),
            read_number(&folder.join("queue/logical_block_size")),
        ) else {
            continue;
        };
        let state = text(&folder.join("ana_state")).unwrap_or_else(|_| "unknown".to_owned());
        let labels = [("device", device), ("nsid", id), ("ana_state", &state)];
        info.put(page, &labels, 1.0);
        block.put(page, &labels[..2], block_bytes);
        let table = IN_BLOCKS.map(|(file, metric)| (file, metric.times(block_bytes)));
        files(page, &folder, &labels[..2], &table);
    }
    Ok(())
}

pub(super) fn tapestats(host: &Host, page: &mut Page) -> io::Result<()> {
    #[rustfmt::skip]
    const TABLE: [(&str, Metric); 10] = [
        ("in_flight", gauge("node_tape_io_now", "Commands that the tape drive has not finished yet.")),
        ("io_ns", counter("node_tape_io_time_seconds_total", "Seconds that all commands have taken, with winding.").times(1e-9)),
        ("other_cnt", counter("node_tape_io_others_total", "Commands that were neither reads nor writes.")),
        ("read_byte_cnt", counter("node_tape_read_bytes_total", "Bytes that came from the tape.")),
        ("read_cnt", counter("node_tape_reads_completed_total", "Read commands that the tape drive got.")),
        ("read_ns", counter("node_tape_read_time_seconds_total", "Seconds that read commands have taken.").times(1e-9)),
        ("resid_cnt", counter("node_tape_residual_total", "Reads and writes that moved fewer bytes than requested.")),
        ("write_byte_cnt", counter("node_tape_written_bytes_total", "Bytes that went to the tape.")),
        ("write_cnt", counter("node_tape_writes_completed_total", "Write commands that the tape drive got.")),
        ("write_ns", counter("node_tape_write_time_seconds_total", "Seconds that write commands have taken.").times(1e-9)),
    ];
    for (number, folder) in folders(&host.sys("class/scsi_tape"), "st")? {
        let device = format!("st{number}");
        // Names such as `st0a` are other modes of the same drive.
        if number.bytes().all(|c| c.is_ascii_digit()) && host.arguments.tapestats.shows(&device) {
            files(page, &folder.join("stats"), &[("device", &device)], &TABLE);
        }
    }
    Ok(())
}

pub(super) fn fibrechannel(host: &Host, page: &mut Page) -> io::Result<()> {
    #[rustfmt::skip]
    const TABLE: [(&str, Metric); 14] = [
        ("dumped_frames", counter("node_fibrechannel_dumped_frames_total", "Frames that the port has discarded.")),
        ("error_frames", counter("node_fibrechannel_error_frames_total", "Frames that arrived damaged.")),
        ("invalid_crc_count", counter("node_fibrechannel_invalid_crc_total", "Frames with a wrong checksum.")),
        ("rx_frames", counter("node_fibrechannel_rx_frames_total", "Frames that the port has received.")),
        ("rx_words", counter("node_fibrechannel_rx_words_total", "Words that the port has received.")),
        ("tx_frames", counter("node_fibrechannel_tx_frames_total", "Frames that the port has sent.")),
        ("tx_words", counter("node_fibrechannel_tx_words_total", "Words that the port has sent.")),
        ("seconds_since_last_reset", counter("node_fibrechannel_seconds_since_last_reset_total", "Age of the port's statistics in seconds.")),
        ("invalid_tx_word_count", counter("node_fibrechannel_invalid_tx_words_total", "Transmission words that were not valid.")),
        ("link_failure_count", counter("node_fibrechannel_link_failure_total", "Failures of the port's link.")),
        ("loss_of_sync_count", counter("node_fibrechannel_loss_of_sync_total", "Times that the port lost synchronization.")),
        ("loss_of_signal_count", counter("node_fibrechannel_loss_of_signal_total", "Times that the port lost the signal.")),
        ("nos_count", counter("node_fibrechannel_nos_total", "Sequences that reported a link as not operational (NOS).")),
        ("fcp_packet_aborts", counter("node_fibrechannel_fcp_packet_aborts_total", "FCP packets that were given up.")),
    ];
    #[rustfmt::skip]
    const TEXTS: [&str; 10] = [
        "speed", "port_state", "port_type", "port_id", "port_name", "fabric_name", "symbolic_name", "supported_classes",
        "supported_speeds", "dev_loss_tmo",
    ];
    let info = gauge(
        "node_fibrechannel_info",
        "Always 1; the labels describe the Fibre Channel port.",
    );
    for (name, folder) in folders(&host.sys("class/fc_host"), "")? {
        let texts = TEXTS.map(|file| {
            let text = text(&folder.join(file)).unwrap_or_default();
            let is_id = ["port_id", "port_name", "fabric_name"].contains(&file);
            (
                file,
                text.strip_prefix("0x")
                    .filter(|_| is_id)
                    .unwrap_or(&text)
                    .to_owned(),
            )
        });
        let labels = texts.iter().map(|(file, text)| (*file, text.as_str()));
        let labels: Vec<_> = [("fc_host", name.as_str())]
            .into_iter()
            .chain(labels)
            .collect();
        info.put(page, &labels, 1.0);
        // A value with all bits set means that the driver does not support the counter.
        let counts = |file: &str| {
            read_number(&folder.join("statistics").join(file))
                .is_some_and(|value| value < u64::MAX as f64)
        };
        let counted: Vec<_> = TABLE.into_iter().filter(|(file, _)| counts(file)).collect();
        files(page, &folder.join("statistics"), &labels[..1], &counted);
    }
    Ok(())
}
