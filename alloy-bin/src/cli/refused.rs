//! The command `alloy tools refused`: lists and prints the data that endpoints have refused, and lets the agent send it
//! again.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use alloy_delivery::{Entry, Piece, Protocol, RefusedFolder, Rejection, Selection};
use alloy_formats::telemetry::Labels;
use alloy_formats::{
    RemoteWriteVersion, decompress, is_remote_write_2, read_loki_push, read_remote_write,
};
use anyhow::{Context, ensure};
use clap::{Args, Subcommand};

use super::table::table;

/// The most levels of folders below the given one. Modules can contain modules.
const DEPTH_MAX: usize = 10;
/// The most memory for the samples of one record, and the most lines.
const RECORD_BYTES_MAX: usize = 256 << 20;
const RECORD_LINES_MAX: usize = 10_000_000;
/// The characters that are shown of an answer in the list, and the bytes of a record that cannot be decoded.
const SHOWN_MAX: usize = 200;
/// The time for which a command waits for the agent, and the interval of its checks.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Prints the amount of refused data for each endpoint and reason, with the last answer.
    List(Choice),
    /// Prints each refusal with its samples, lines or spans.
    Print(Choice),
    /// Lets the agent move the data back into the WAL, now or at its next start.
    Resend {
        #[command(flatten)]
        choice: Choice,
        /// Include requests of which the endpoint has stored a part. It gets that part twice.
        #[arg(long)]
        stored_in_part: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct Choice {
    /// The folder of --storage.path, of a component, or of a WAL.
    directory: PathBuf,
    /// Take only the data with this reason, such as invalid or out_of_order.
    #[arg(long, value_parser = reason)]
    reason: Option<Rejection>,
}

/// The entries of one line of the list.
#[derive(Default)]
struct Row {
    requests: u64,
    items: u64,
    last_ms: u64,
    last_answer: String,
}

pub(super) fn run(command: &Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::List(choice) => super::print(list(choice)?.as_bytes()),
        Command::Print(choice) => print(choice),
        Command::Resend {
            choice,
            stored_in_part,
        } => {
            let selection = Selection {
                reason: choice.reason,
                has_stored_in_part: *stored_in_part,
            };
            resend(choice, selection)
        }
    }
}

fn list(choice: &Choice) -> anyhow::Result<String> {
    let mut rows = Vec::new();
    for store in choice.stores()? {
        let mut sums: BTreeMap<(&str, bool), Row> = BTreeMap::new();
        choice.read(&store, |entry| {
            let key = (entry.reason.name(), entry.is_stored_in_part);
            let row = sums.entry(key).or_default();
            row.requests += 1;
            row.items += entry.items();
            row.last_ms = entry.time_ms;
            row.last_answer = entry.why.chars().take(SHOWN_MAX).collect();
            Ok(())
        })?;
        for ((reason, is_stored_in_part), row) in sums {
            rows.push(vec![
                choice.name(&store),
                reason.to_owned(),
                if is_stored_in_part { "in part" } else { "no" }.to_owned(),
                row.requests.to_string(),
                row.items.to_string(),
                time(i128::from(row.last_ms) * 1_000_000),
                row.last_answer,
            ]);
        }
    }
    if rows.is_empty() {
        return Ok("There is no refused data.\n".to_owned());
    }
    let head = [
        "WAL",
        "reason",
        "stored",
        ">requests",
        ">items",
        "last",
        "last answer",
    ];
    Ok(table(&head, &rows))
}

fn print(choice: &Choice) -> anyhow::Result<ExitCode> {
    let mut out = std::io::stdout().lock();
    for store in choice.stores()? {
        let name = choice.name(&store);
        let printed = choice.read(&store, |entry| {
            out.write_all(describe(&name, entry).as_bytes())
        });
        let kind = |error: &anyhow::Error| error.downcast_ref().map(std::io::Error::kind);
        match printed {
            Err(error) if kind(&error) == Some(ErrorKind::BrokenPipe) => break,
            result => result?,
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn resend(choice: &Choice, selection: Selection) -> anyhow::Result<ExitCode> {
    let mut text = String::new();
    let mut requested = Vec::new();
    for store in choice.stores()? {
        let (mut items, mut left_out) = (0, 0);
        choice.read(&store, |entry| {
            match selection.has(entry) {
                true => items += entry.items(),
                false => left_out += entry.items(),
            }
            Ok(())
        })?;
        let name = choice.name(&store);
        if left_out > 0 {
            let advice = "add --stored-in-part to send them";
            writeln!(
                text,
                "{name}: {left_out} items are in requests that were stored in part; {advice}"
            )?;
        }
        if items > 0 {
            let of = || format!("cannot write in {}", store.path().display());
            store.request(selection).with_context(of)?;
            requested.push((store, name, items));
        }
    }
    if requested.is_empty() {
        text.push_str("There is nothing to send again.\n");
    }
    let deadline = Instant::now() + PATIENCE;
    for (store, name, items) in requested {
        while store.requested()?.is_some() && Instant::now() < deadline {
            std::thread::sleep(CHECK_INTERVAL);
        }
        let state = match store.requested()? {
            None => "are back in the WAL",
            Some(_) => "go back into the WAL when the agent runs with this endpoint, and has room",
        };
        writeln!(text, "{name}: {items} items {state}")?;
    }
    super::print(text.as_bytes())
}

impl Choice {
    /// Finds the stores in and below the folder.
    fn stores(&self) -> anyhow::Result<Vec<RefusedFolder>> {
        let has_store = |wal: &Path| RefusedFolder::of_log(wal).path().is_dir();
        let wals = find_wals(&self.directory, has_store)?;
        Ok(wals.iter().map(|wal| RefusedFolder::of_log(wal)).collect())
    }

    /// Calls `visit` with each entry of the chosen reason, oldest first.
    fn read(
        &self,
        store: &RefusedFolder,
        mut visit: impl FnMut(&Entry) -> std::io::Result<()>,
    ) -> anyhow::Result<()> {
        let of = || format!("cannot read {}", store.path().display());
        for number in store.numbers().with_context(of)? {
            for entry in store.read(number).with_context(of)? {
                if self.reason.is_none_or(|reason| reason == entry.reason) {
                    visit(&entry)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the path of a store's WAL, from the given folder on.
    fn name(&self, store: &RefusedFolder) -> String {
        let wal = store.path().parent().unwrap_or(store.path());
        let below = wal.strip_prefix(&self.directory).ok();
        let below = below.filter(|path| !path.as_os_str().is_empty());
        below.unwrap_or(wal).display().to_string()
    }
}

/// Finds the folders of WALs in and below this one, as far as they are wanted.
pub(super) fn find_wals(
    directory: &Path,
    is_wanted: fn(&Path) -> bool,
) -> anyhow::Result<Vec<PathBuf>> {
    let shown = directory.display();
    ensure!(
        directory.is_dir(),
        "{shown} is not a folder: give that of --storage.path"
    );
    let mut wals = Vec::new();
    search(directory, DEPTH_MAX, is_wanted, &mut wals)?;
    wals.sort();
    Ok(wals)
}

fn search(
    folder: &Path,
    depth: usize,
    is_wanted: fn(&Path) -> bool,
    wals: &mut Vec<PathBuf>,
) -> anyhow::Result<()> {
    // An endpoint can have the same name as a folder inside a WAL.
    if is_wanted(folder) && !folder.ends_with("wal") {
        wals.push(folder.to_owned());
        return Ok(());
    }
    let of = || {
        format!(
            "cannot read {}; run this as the agent's user",
            folder.display()
        )
    };
    for entry in std::fs::read_dir(folder).with_context(of)? {
        let entry = entry.with_context(of)?;
        let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
        if is_folder && depth > 0 && entry.file_name() != "lost+found" {
            search(&entry.path(), depth - 1, is_wanted, wals)?;
        }
    }
    Ok(())
}

fn reason(text: &str) -> Result<Rejection, String> {
    let is_named = |reason: &Rejection| reason.name().eq_ignore_ascii_case(text);
    let names = || Rejection::ALL.map(Rejection::name).join(", ");
    let found = Rejection::ALL.into_iter().find(is_named);
    found.ok_or_else(|| format!("expected one of {}", names()))
}

/// Returns a heading and the items of an entry. Control characters are replaced, so that they cannot affect the terminal.
fn describe(wal: &str, entry: &Entry) -> String {
    let tenant = entry.pieces.first().and_then(|piece| piece.tenant.as_ref());
    let mut text = format!(
        "# {} {wal}{}: {}{}: {}\n",
        time(i128::from(entry.time_ms) * 1_000_000),
        tenant
            .map(|name| format!(", tenant {name}"))
            .unwrap_or_default(),
        entry.reason.name(),
        if entry.is_stored_in_part {
            ", stored in part"
        } else {
            ""
        },
        entry.why.replace('\n', " "),
    );
    for piece in &entry.pieces {
        let items = match entry.protocol {
            Protocol::RemoteWrite => samples(piece),
            Protocol::Loki => lines(piece),
            #[cfg(feature = "otelcol")]
            Protocol::Otlp => Entry::otlp_text(piece),
            _ => None,
        };
        text += &items.unwrap_or_else(|| {
            let beginning = &piece.body[..piece.body.len().min(SHOWN_MAX)];
            format!("{} bytes: {}\n", piece.body.len(), beginning.escape_ascii())
        });
    }
    text.replace(
        |character: char| character.is_control() && character != '\n',
        "\u{fffd}",
    )
}

fn samples(piece: &Piece) -> Option<String> {
    let version = match is_remote_write_2(&piece.body) {
        true => RemoteWriteVersion::Second,
        false => RemoteWriteVersion::First,
    };
    let plain = decompress(&piece.body)?;
    let written = read_remote_write(&plain, version, false, &[0], RECORD_BYTES_MAX).ok()?;
    let mut text = String::new();
    for sample in written.batches.iter().flat_map(|batch| batch.iter()) {
        let time = time(i128::from(sample.timestamp_ms) * 1_000_000);
        match sample.histogram() {
            Some(histogram) => writeln!(text, "{time} {} {histogram:?}", sample.labels).ok()?,
            None => writeln!(text, "{time} {} {}", sample.labels, sample.value).ok()?,
        }
    }
    if let Some(fault) = written.fault {
        writeln!(text, "a series cannot be shown: {fault}").ok()?;
    }
    Some(text)
}

fn lines(piece: &Piece) -> Option<String> {
    let streams = read_loki_push(&decompress(&piece.body)?.into(), RECORD_LINES_MAX).ok()?;
    let mut text = String::new();
    for stream in streams {
        let labels = match stream.labels {
            Ok(pairs) => Labels::new(pairs).as_ref().to_string(),
            Err(fault) => fault,
        };
        for entry in stream.entries {
            let line = String::from_utf8_lossy(&entry.line);
            write!(
                text,
                "{} {labels} {line:?}",
                time(entry.timestamp_ns.into())
            )
            .ok()?;
            if let Some(metadata) = entry.metadata {
                write!(text, " {}", metadata.as_ref()).ok()?;
            }
            text.push('\n');
        }
    }
    Some(text)
}

fn time(time_ns: i128) -> String {
    let time = jiff::Timestamp::from_nanosecond(time_ns);
    time.map_or_else(|_| format!("{time_ns}ns"), |time| time.to_string())
}
