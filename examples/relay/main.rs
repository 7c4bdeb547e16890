//! Relays tables from one SQLite database to another. Each row arrives exactly once, whichever members fail.
//!
//! ```text
//! relay NAME LISTEN JOIN[,JOIN] FOLDER SOURCE TARGET TABLE...
//! ```
//!
//! Each table in `SOURCE` has the columns `id` and `body`, and only gets rows with higher ids: if you delete rows, declare the id
//! `AUTOINCREMENT`. SQLite has one writer at a time, so such ids become visible in their order. With concurrent writers, as in
//! PostgreSQL, they do not, and this program would skip rows: use the guide's recipe for an outbox table there.
//!
//! `TARGET` gets the rows in the
//! table `copies`, and the last id of each source in `positions`. The program runs `sqlite3`, where a service would use a
//! client library. `alloy-bin/tests/system/libraries.py` has the drills.

use std::error::Error;
use std::io::{self, Write};
use std::num::NonZeroUsize;
use std::process::{Command, Stdio};
use std::time::Duration;

use alloy_cluster::delivery::{DeliveryStatus, SinkOptions};
use alloy_cluster::{Key, Outgoing, Output, Pipeline, StableKey, StopSignal};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

const USAGE: &str = "usage: relay NAME LISTEN JOIN[,JOIN] FOLDER SOURCE TARGET TABLE...";
const SCHEMA: &str = "CREATE TABLE IF NOT EXISTS copies (source TEXT, id INTEGER, body);
    CREATE TABLE IF NOT EXISTS positions (key TEXT PRIMARY KEY, position INTEGER);";
/// The wait at the end of a table.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const ROWS_MAX: usize = 1000;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let ([name, listen, join, folder, source, target], tables) =
        arguments.split_first_chunk().ok_or(USAGE)?;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
    if let Some(table) = tables.iter().find(|table| !table.chars().all(is_plain)) {
        return Err(format!("{table}: a table's name may have letters, digits and _").into());
    }
    // SQLite has one writer at a time.
    let mut sink_options = SinkOptions::default();
    sink_options.parallel_requests = NonZeroUsize::MIN;
    let pipeline = Pipeline::builder("relay", folder)
        .with_node(name.as_str(), listen.parse()?)
        .with_join(join.split(','))
        .with_positions()
        .build(tables.iter().map(|table| (Key::of(table), table.clone())))
        .await?
        .with_sink_options(sink_options);
    tokio::spawn(
        pipeline
            .cluster()
            .for_each_event(|event| eprintln!("{event:?}")),
    );
    tokio::spawn(print_status(pipeline.status()));

    let mut terminate = signal(SignalKind::terminate())?;
    let until = async {
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = terminate.recv() => {}
        }
    };
    let databases = [source.clone(), target.clone()];
    let job = move |table, output, stop| follow(databases.clone(), table, output, stop);
    let ending = pipeline
        .try_run(job, |records| store(target, records), until)
        .await?;
    eprintln!("{ending:?}");
    Ok(())
}

/// The job of one table. It begins after the last row that the target has, also when it starts again after an error.
async fn follow(
    [source, target]: [String; 2],
    table: String,
    output: Output,
    stop: StopSignal,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let query = format!(
        "{SCHEMA} SELECT position FROM positions WHERE key = '{}';",
        output.key()
    );
    let mut last_id = match sqlite(&target, query).await?.trim() {
        "" => i64::MIN,
        mark => mark.parse()?,
    };
    let mut wait = Duration::ZERO;
    while !stop.is_requested_within(wait).await {
        // In hexadecimal digits, a body needs no quoting and has no line break.
        let query = format!(
            "SELECT id, hex(body) FROM \"{table}\" WHERE id > {last_id} ORDER BY id LIMIT {ROWS_MAX};"
        );
        let mut records = Vec::new();
        for row in sqlite(&source, query).await?.lines() {
            let (id, body) = row.split_once('|').ok_or("a row has no body")?;
            last_id = id.parse()?;
            let position =
                u64::try_from(last_id).map_err(|_| format!("{table} has the negative id {id}"))?;
            records.push((position, format!("'{table}', x'{body}'")));
        }
        wait = match records.len() {
            ROWS_MAX => Duration::ZERO,
            _ => POLL_INTERVAL,
        };
        output.append_at(records).await?;
    }
    Ok(())
}

/// The sink. One transaction stores the rows that are above their key's mark, and moves the mark.
async fn store(target: &str, records: Vec<Outgoing>) -> io::Result<()> {
    let mut rows = Vec::new();
    for record in records {
        let id = record.position.expect("the jobs append with positions");
        let copy = String::from_utf8_lossy(&record.bytes);
        rows.push(format!("('{}', {id}, {copy})", record.key));
    }
    let script = format!(
        "CREATE TEMP TABLE request (key TEXT, id, source, body);
        INSERT INTO request VALUES {};
        BEGIN IMMEDIATE;
        INSERT INTO copies SELECT source, id, body FROM request LEFT JOIN positions USING (key)
            WHERE id > coalesce(position, -1) ORDER BY id;
        INSERT INTO positions SELECT key, max(id) FROM request GROUP BY key
            ON CONFLICT (key) DO UPDATE SET position = max(position, excluded.position);
        COMMIT;",
        rows.join(",")
    );
    sqlite(target, script).await.map(drop)
}

/// Runs statements, and returns what they print. An error ends them, and rolls their transaction back.
async fn sqlite(database: &str, script: String) -> io::Result<String> {
    let mut command = Command::new("sqlite3");
    command.args([
        "-init",
        "/dev/null",
        "-bail",
        "-cmd",
        ".timeout 2000",
        database,
    ]);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let run = move || {
        let cannot_run = |error| io::Error::other(format!("cannot run sqlite3: {error}"));
        let mut child = command.spawn().map_err(cannot_run)?;
        let written = child
            .stdin
            .take()
            .expect("it is piped")
            .write_all(script.as_bytes());
        let ended = child.wait_with_output()?;
        if !ended.status.success() {
            return Err(io::Error::other(
                String::from_utf8_lossy(&ended.stderr).trim(),
            ));
        }
        written.map(|()| String::from_utf8_lossy(&ended.stdout).into_owned())
    };
    tokio::task::spawn_blocking(run).await?
}

/// Prints a line each second. A service would set its metrics here.
async fn print_status(mut updates: watch::Receiver<DeliveryStatus>) {
    while updates.changed().await.is_ok() {
        let status = updates.borrow().clone();
        eprintln!(
            "owned={} backlog={} age={:?} stored={} last_error={:?}",
            status.owned_keys,
            status.backlog_records,
            status.backlog_age,
            status.stored_records,
            status.last_error
        );
    }
}
