//! The command `alloy tools wal {stats,verify,dump,cursors} DIR`: shows the content of a log, its
//! damage, and the progress of its consumers.
//!
//! The output is a human-readable table, or one JSON document for programs (`dump`: one document
//! per line). The exit code is 1 if `verify` finds damage.

use std::io::{IsTerminal, Write};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use alloy_delivery::{Piece, PieceReader};
use alloy_formats::telemetry::STALE_NAN;
use alloy_wal::{
    ConsumerEntry, CursorsState, Inspection, Item, SegmentEntry, SegmentReport, SegmentState,
};
use anstyle::{AnsiColor, Style};
use anyhow::Context;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::stored::{find_wals, samples_of, streams_of};

/// The default number of payload bytes that `dump` shows.
const SHOWN_BYTES: usize = 64;

/// The style of table headers. A terminal shows it, unless NO_COLOR is set.
const HEAD: Style = Style::new().bold();

/// Flags of `alloy tools wal`.
#[derive(Debug, Args)]
pub(crate) struct Flags {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Prints segments, positions, sizes and consumers. It reads only headers, so it is fast.
    Stats(Place),
    /// Reads the whole WAL and checks all checksums. The exit code is 1 if something is damaged.
    Verify(Place),
    /// Prints records with their samples or lines, oldest first.
    Dump(Dump),
    /// Prints the position of each consumer.
    Cursors(Place),
}

#[derive(Debug, Args)]
struct Place {
    /// The WAL's directory, or a folder above it, such as that of --storage.path.
    directory: PathBuf,
    /// Print JSON instead of a table.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
struct Dump {
    #[command(flatten)]
    place: Place,
    /// The first position to print.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// The number of records and gaps to print.
    #[arg(long, default_value_t = u64::MAX, hide_default_value = true)]
    limit: u64,
    /// Print this many bytes of each payload instead of its samples or lines. Of other records, 64 bytes are printed.
    #[arg(long)]
    bytes: Option<usize>,
}

/// Runs the tool.
///
/// # Errors
/// An error if a directory or file cannot be read, or the output cannot be written.
pub(crate) fn run(flags: &Flags, out: &mut dyn Write) -> anyhow::Result<ExitCode> {
    closed_is_fine(match &flags.command {
        Command::Stats(place) => report_each(place, stats, out),
        Command::Verify(place) => report_each(place, verify, out),
        Command::Cursors(place) => report_each(place, cursors, out),
        Command::Dump(flags) => match &wals(&flags.place.directory)?[..] {
            [only] => dump(flags, &open(only)?, out),
            several => {
                let names: Vec<_> = several.iter().map(|wal| wal.to_string_lossy()).collect();
                anyhow::bail!("there are several WALs; name one of {}", names.join(", "))
            }
        },
    })
}

/// Writes a report about one WAL, in JSON if the flag is set.
type Report = fn(&Inspection, bool, &mut dyn Write) -> anyhow::Result<ExitCode>;

/// Writes the report about the WAL in a folder, or about each WAL below it.
fn report_each(place: &Place, report: Report, out: &mut dyn Write) -> anyhow::Result<ExitCode> {
    let wals = wals(&place.directory)?;
    if wals[0] == place.directory {
        return report(&open(&place.directory)?, place.json, out);
    }
    let (mut code, mut documents) = (ExitCode::SUCCESS, Vec::new());
    for wal in &wals {
        let mut text = Vec::new();
        if report(&open(wal)?, place.json, &mut text)? != ExitCode::SUCCESS {
            code = ExitCode::FAILURE;
        }
        if place.json {
            let mut document: Value = serde_json::from_slice(&text)?;
            document["directory"] = wal.to_string_lossy().into();
            documents.push(document);
        } else {
            let text = String::from_utf8_lossy(&text);
            writeln!(
                out,
                "{HEAD}{}{HEAD:#}
{text}",
                wal.display()
            )?;
        }
    }
    if place.json {
        writeln!(out, "{:#}", json!({ "wals": documents }))?;
    }
    Ok(code)
}

/// Returns the WALs in or below a folder: at least one.
fn wals(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    open(folder)?;
    let wals = find_wals(folder);
    anyhow::ensure!(!wals.is_empty(), "there is no WAL in {}", folder.display());
    Ok(wals)
}

fn open(folder: &Path) -> anyhow::Result<Inspection> {
    Inspection::open(folder).with_context(|| format!("cannot look at {}", folder.display()))
}

/// Ignores the error of a closed output, as in `alloy tools wal dump DIR | head`.
fn closed_is_fine(result: anyhow::Result<ExitCode>) -> anyhow::Result<ExitCode> {
    match result {
        Err(error)
            if error
                .downcast_ref::<std::io::Error>()
                .is_some_and(|error| error.kind() == std::io::ErrorKind::BrokenPipe) =>
        {
            Ok(ExitCode::SUCCESS)
        }
        other => other,
    }
}

fn good(log: &Inspection) -> impl Iterator<Item = &SegmentEntry> {
    log.segments
        .iter()
        .filter(|segment| segment.state == SegmentState::Good)
}

/// Returns the end of the log, as far as it is known from headers and cursors.
fn known_end(log: &Inspection) -> u64 {
    let begins = good(log).last().map_or(0, |segment| segment.begins);
    begins.max(log.durable)
}

/// Returns the number of records that a consumer has acknowledged beyond a gap.
fn ahead(entry: &ConsumerEntry) -> u64 {
    entry
        .ahead
        .iter()
        .map(|range| range.end - range.start)
        .sum()
}

/// Returns the number of records before `end` that a consumer has not acknowledged.
fn lag(entry: &ConsumerEntry, end: u64) -> u64 {
    end.saturating_sub(entry.acknowledged)
        .saturating_sub(ahead(entry))
}

/// Returns true if a consumer of the log has records left.
pub(crate) fn has_backlog(log: &Inspection) -> bool {
    log.consumers
        .iter()
        .any(|entry| lag(entry, known_end(log)) > 0)
}

fn stats(log: &Inspection, json: bool, out: &mut dyn Write) -> anyhow::Result<ExitCode> {
    let begins = good(log)
        .next()
        .map_or(log.durable, |segment| segment.begins);
    let segment_bytes: u64 = log.segments.iter().map(|segment| segment.file_bytes).sum();
    let spare_bytes: u64 = log.spares.iter().map(|(_, bytes)| bytes).sum();
    if json {
        let segments: Vec<Value> = log.segments.iter().map(segment_json).collect();
        let document = json!({
            "log_id": log.log_id.map(|id| format!("{id:016x}")),
            "begins": begins,
            "durable": log.durable,
            "dropped_below": log.dropped_below,
            "cursors": cursors_word(log.cursors),
            "consumers": log.consumers.len(),
            "segment_bytes": segment_bytes,
            "spare_bytes": spare_bytes,
            "segments": segments,
            "others": log.others,
        });
        writeln!(out, "{document:#}")?;
        return Ok(ExitCode::SUCCESS);
    }
    let id = log
        .log_id
        .map_or_else(|| "unknown".into(), |id| format!("{id:016x}"));
    writeln!(out, "log        {id}")?;
    writeln!(
        out,
        "positions  {begins} to at least {}, durable below {} when last saved",
        known_end(log),
        log.durable
    )?;
    writeln!(
        out,
        "disk       {segment_bytes} bytes in {} segments, {spare_bytes} in {} spares",
        log.segments.len(),
        log.spares.len()
    )?;
    writeln!(
        out,
        "consumers  {} ({})",
        log.consumers.len(),
        cursors_word(log.cursors)
    )?;
    for other in &log.others {
        writeln!(out, "other file {other}")?;
    }
    writeln!(
        out,
        "\n{HEAD}{:>20} {:>14} {:>14} {:>12} {:>15}  state{HEAD:#}",
        "segment", "begins", "ends", "bytes", "created_ms"
    )?;
    for segment in &log.segments {
        let ends = segment
            .ends
            .map_or_else(|| "open".into(), |end| end.to_string());
        let SegmentEntry {
            number,
            begins,
            file_bytes,
            created_ms,
            ..
        } = segment;
        let state = state_word(segment.state);
        writeln!(
            out,
            "{number:>20} {begins:>14} {ends:>14} {file_bytes:>12} {created_ms:>15}  {state}"
        )?;
    }
    Ok(ExitCode::SUCCESS)
}

fn verify(log: &Inspection, json: bool, out: &mut dyn Write) -> anyhow::Result<ExitCode> {
    let mut rows: Vec<(&SegmentEntry, SegmentReport)> = Vec::new();
    let (mut done, all) = (
        0,
        good(log)
            .map(|segment| segment.file_bytes)
            .sum::<u64>()
            .max(1),
    );
    // Reading gigabytes takes a while, so a terminal shows the progress until the check is done.
    let is_seen = std::io::stderr().is_terminal();
    for segment in good(log) {
        if is_seen {
            eprint!("\r{:>3} % of {} MiB", done * 100 / all, all >> 20);
        }
        done += segment.file_bytes;
        let report = log.read(segment, &mut |_| ControlFlow::Continue(()));
        rows.push((
            segment,
            report.with_context(|| format!("cannot read segment {}", segment.number))?,
        ));
    }
    if is_seen {
        eprint!("\r\u{1b}[K");
    }
    let unusable = log.segments.iter().filter(|segment| {
        matches!(
            segment.state,
            SegmentState::Unreadable | SegmentState::Foreign | SegmentState::Newer
        )
    });
    let unusable: Vec<&SegmentEntry> = unusable.collect();
    let damaged: u64 = rows
        .iter()
        .flat_map(|(_, report)| damage(report))
        .map(|range| range.end - range.start)
        .sum();
    let records: u64 = rows.iter().map(|(_, report)| report.records).sum();
    let payload_bytes: u64 = rows.iter().map(|(_, report)| report.payload_bytes).sum();
    let whole = damaged == 0 && unusable.is_empty() && log.cursors != CursorsState::Damaged;
    if json {
        let row = |(segment, report): &(&SegmentEntry, SegmentReport)| {
            json!({
                "segment": segment.number,
                "begins": report.positions.start,
                "ends": report.positions.end,
                "records": report.records,
                "payload_bytes": report.payload_bytes,
                "frame_bytes": report.frame_bytes,
                "damaged": damage(report).map(|range| [range.start, range.end]).collect::<Vec<_>>(),
                "freed": report.freed,
            })
        };
        let document = json!({
            "whole": whole,
            "records": records,
            "payload_bytes": payload_bytes,
            "damaged_records": damaged,
            "cursors": cursors_word(log.cursors),
            "unusable": unusable.iter().map(|segment| segment_json(segment)).collect::<Vec<_>>(),
            "segments": rows.iter().map(row).collect::<Vec<_>>(),
        });
        writeln!(out, "{document:#}")?;
    } else {
        writeln!(
            out,
            "{HEAD}{:>20} {:>14} {:>14} {:>10} {:>14} {:>9}{HEAD:#}",
            "segment", "begins", "ends", "records", "payload_bytes", "damaged"
        )?;
        for (segment, report) in &rows {
            let lost: u64 = damage(report).map(|range| range.end - range.start).sum();
            let (
                number,
                SegmentReport {
                    positions,
                    records,
                    payload_bytes,
                    freed,
                    ..
                },
            ) = (segment.number, report);
            let note = if *freed { "  freed meanwhile" } else { "" };
            writeln!(
                out,
                "{number:>20} {:>14} {:>14} {records:>10} {payload_bytes:>14} {lost:>9}{note}",
                positions.start, positions.end
            )?;
        }
        for range in rows.iter().flat_map(|(_, report)| damage(report)) {
            let word = if range.start >= log.durable {
                "not known to have been durable"
            } else {
                "durable once"
            };
            writeln!(
                out,
                "damaged: positions {} to {} ({word})",
                range.start,
                range.end - 1
            )?;
        }
        for segment in unusable {
            writeln!(
                out,
                "unusable: {} ({})",
                segment.name,
                state_word(segment.state)
            )?;
        }
        if log.cursors == CursorsState::Damaged {
            writeln!(
                out,
                "unusable: the file of cursors; all consumers will begin at the oldest record"
            )?;
        }
        let (verdict, colour) = if whole {
            ("whole", AnsiColor::Green)
        } else {
            ("DAMAGED", AnsiColor::Red)
        };
        let style = HEAD.fg_color(Some(colour.into()));
        writeln!(
            out,
            "{style}{verdict}{style:#}: {records} records, {payload_bytes} bytes of payload, {damaged} positions damaged"
        )?;
    }
    Ok(if whole {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Returns the missing positions of a segment, unless the log freed it while it was being read.
fn damage(report: &SegmentReport) -> impl Iterator<Item = &std::ops::Range<u64>> {
    report.damaged.iter().filter(|_| !report.freed)
}

fn dump(flags: &Dump, log: &Inspection, out: &mut dyn Write) -> anyhow::Result<ExitCode> {
    let mut left = flags.limit;
    let mut reader = PieceReader::new(alloy_formats::with_points);
    // The labels of samples may stand in a record of an earlier segment.
    let from = flags.bytes.map_or(0, |_| flags.from);
    for segment in good(log).filter(|segment| segment.ends.is_none_or(|end| end > from)) {
        let mut written = Ok(());
        let mut visit = |item: Item| {
            let piece = match &item {
                Item::Record(record) if flags.bytes.is_none() => reader.read(record),
                _ => None,
            };
            if item.next() <= flags.from {
                return ControlFlow::Continue(());
            }
            if left == 0 {
                return ControlFlow::Break(());
            }
            left -= 1;
            written = show(&item, piece.as_ref(), flags, out);
            if written.is_ok() {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        };
        let read = log.read(segment, &mut visit);
        written?;
        read.with_context(|| format!("cannot read segment {}", segment.number))?;
        if left == 0 {
            break;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns a line of text for each sample or log line of a piece, or `None` if it has something else.
fn contents(piece: &Piece) -> Option<Vec<String>> {
    let time = |ns: i128| jiff::Timestamp::from_nanosecond(ns).unwrap_or_default();
    let mut lines = Vec::new();
    if let Some(streams) = streams_of(&piece.body) {
        for stream in &streams {
            for entry in &stream.entries {
                let (at, labels) = (time(entry.timestamp_ns.into()), stream.labels.as_ref());
                let metadata = entry.metadata.as_ref().map(|more| format!("+{more:?}"));
                let text = String::from_utf8_lossy(&entry.line);
                let metadata = metadata.unwrap_or_default();
                lines.push(format!("{at} {labels}{metadata} {text:?}"));
            }
        }
        return Some(lines);
    }
    let batches = samples_of(&piece.body)?;
    for sample in batches.iter().flat_map(|batch| batch.iter()) {
        let value = match sample.histogram() {
            Some(histogram) => format!("{histogram:?}"),
            None if sample.value.to_bits() == STALE_NAN.to_bits() => "stale".to_owned(),
            None => sample.value.to_string(),
        };
        let at = time(i128::from(sample.timestamp_ms) * 1_000_000);
        lines.push(format!("{at} {} {value}", sample.labels));
    }
    (!lines.is_empty()).then_some(lines)
}

fn show(
    item: &Item,
    piece: Option<&Piece>,
    flags: &Dump,
    out: &mut dyn Write,
) -> std::io::Result<()> {
    match item {
        Item::Record(record) => {
            let contents = piece.and_then(contents);
            let tenant = piece.and_then(|piece| piece.tenant.as_deref());
            let bytes = flags.bytes.unwrap_or(SHOWN_BYTES);
            let shown = &record.payload[..record.payload.len().min(bytes)];
            let (text, length) = (shown.escape_ascii(), record.payload.len());
            if flags.place.json {
                let text = text.to_string();
                let mut line = json!({"position": record.position, "stamp_ms": record.stamp_ms, "bytes": length, "payload": text});
                if let Some(contents) = contents {
                    line["items"] = contents.into();
                    line["tenant"] = tenant.into();
                }
                return writeln!(out, "{line}");
            }
            if let Some(contents) = contents {
                let tenant = tenant.map(|tenant| format!(", tenant {tenant:?}"));
                let (position, tenant) = (record.position, tenant.unwrap_or_default());
                writeln!(out, "record {position}, {length} bytes{tenant}")?;
                return writeln!(out, "  {}", contents.join("\n  "));
            }
            let more = if shown.len() < length { "..." } else { "" };
            writeln!(
                out,
                "{:>14} {:>15} {length:>9}  {text}{more}",
                record.position, record.stamp_ms
            )
        }
        Item::Gap(gap) => {
            let (start, end) = (gap.positions.start, gap.positions.end);
            if flags.place.json {
                return writeln!(out, "{}", json!({"gap": [start, end], "reason": "damaged"}));
            }
            writeln!(out, "{start:>14} to {} are damaged", end - 1)
        }
    }
}

fn cursors(log: &Inspection, json: bool, out: &mut dyn Write) -> anyhow::Result<ExitCode> {
    let end = known_end(log);
    if json {
        let row = |entry: &ConsumerEntry| {
            let ranges: Vec<[u64; 2]> = entry
                .ahead
                .iter()
                .map(|range| [range.start, range.end])
                .collect();
            let lag = lag(entry, end);
            json!({"name": entry.name, "acknowledged": entry.acknowledged, "ahead": ranges, "lag_records": lag, "dropped": entry.dropped})
        };
        let consumers: Vec<Value> = log.consumers.iter().map(row).collect();
        writeln!(
            out,
            "{:#}",
            json!({"cursors": cursors_word(log.cursors), "end": end, "consumers": consumers})
        )?;
        return Ok(ExitCode::SUCCESS);
    }
    writeln!(
        out,
        "{HEAD}{:>14} {:>10} {:>12} {:>10}  consumer{HEAD:#}",
        "acknowledged", "ahead", "lag_records", "dropped"
    )?;
    for entry in &log.consumers {
        let (ahead, lag) = (ahead(entry), lag(entry, end));
        writeln!(
            out,
            "{:>14} {ahead:>10} {lag:>12} {:>10}  {}",
            entry.acknowledged, entry.dropped, entry.name
        )?;
    }
    writeln!(
        out,
        "as saved last ({}); the lag is to position {end}",
        cursors_word(log.cursors)
    )?;
    Ok(ExitCode::SUCCESS)
}

fn segment_json(segment: &SegmentEntry) -> Value {
    json!({
        "name": segment.name,
        "number": segment.number,
        "begins": segment.begins,
        "ends": segment.ends,
        "file_bytes": segment.file_bytes,
        "created_ms": segment.created_ms,
        "state": state_word(segment.state),
    })
}

fn state_word(state: SegmentState) -> &'static str {
    match state {
        SegmentState::Good => "good",
        SegmentState::Superseded => "superseded",
        SegmentState::Unreadable => "unreadable header",
        SegmentState::Empty => "empty",
        SegmentState::Foreign => "of another log",
        SegmentState::Newer => "of a newer version",
        _ => "unknown",
    }
}

fn cursors_word(state: CursorsState) -> &'static str {
    match state {
        CursorsState::Saved => "saved",
        CursorsState::Missing => "no file",
        CursorsState::Damaged => "damaged",
    }
}

#[cfg(test)]
mod tests;
