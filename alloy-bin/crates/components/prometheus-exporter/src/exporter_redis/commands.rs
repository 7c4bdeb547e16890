//! The replies to the commands about a server, other than `INFO`.

use std::collections::BTreeMap;

use anyhow::Context as _;
use redis::Value;

use super::arguments::Options;
use super::info::{Info, Pairs};
use super::series::Series;
use super::server::{Fields, Server, accepted, command, list, number, text};

/// The metrics of a client, with their names in `CLIENT LIST`.
const OF_CLIENT: [(&str, &str, f64); 10] = [
    (
        "connected_client_output_buffer_memory_usage_bytes",
        "omem",
        1.0,
    ),
    (
        "connected_client_total_memory_consumed_bytes",
        "tot-mem",
        1.0,
    ),
    ("connected_client_channel_subscriptions_count", "sub", 1.0),
    (
        "connected_client_pattern_matching_subscriptions_count",
        "psub",
        1.0,
    ),
    (
        "connected_client_shard_channel_subscriptions_count",
        "ssub",
        1.0,
    ),
    ("connected_client_shard_channel_watched_keys", "watch", 1.0),
    ("connected_client_query_buffer_length_bytes", "qbuf", 1.0),
    (
        "connected_client_query_buffer_free_space_bytes",
        "qbuf-free",
        1.0,
    ),
    ("connected_client_output_buffer_length_bytes", "obl", 1.0),
    ("connected_client_output_list_length", "oll", 1.0),
];

/// Asks for single settings, because the list of all has passwords. `name` is that of the command `CONFIG`.
pub(super) async fn config(
    server: &mut Server,
    name: &str,
    series: &mut Series<'_>,
) -> anyhow::Result<()> {
    const BUFFERS: &str = "client-output-buffer-limit";
    let settings = [
        "io-threads",
        "maxclients",
        "maxmemory",
        "repl-backlog-size",
        BUFFERS,
    ];
    let replies = server
        .ask_all(settings.map(|setting| command(&[name, "GET", setting])))
        .await?;
    for (setting, reply) in settings.into_iter().zip(replies) {
        let value = text(list(Some(&accepted(reply)?)).get(1));
        if let Ok(value) = value.parse() {
            series.gauge(&format!("config_{}", setting.replace('-', "_")), &[], value);
        }
        let words: Vec<_> = value.split(' ').filter(|_| setting == BUFFERS).collect();
        for [class, hard, soft, seconds] in words.as_chunks().0 {
            for (unit, limit, value) in [
                ("bytes", "hard", hard),
                ("bytes", "soft", soft),
                ("overcome_seconds", "soft", seconds),
            ] {
                let name = format!("config_client_output_buffer_limit_{unit}");
                series.gauge(&name, &[("class", class), ("limit", limit)], value.parse()?);
            }
        }
    }
    Ok(())
}

pub(super) async fn cluster(server: &mut Server, series: &mut Series<'_>) -> anyhow::Result<()> {
    Info::parse(&server.text(&["CLUSTER", "INFO"]).await?).write_plain(series);
    Ok(())
}

pub(super) async fn spikes(server: &mut Server, series: &mut Series<'_>) -> anyhow::Result<()> {
    for spike in server
        .ask::<Vec<Vec<Value>>>(&["LATENCY", "LATEST"])
        .await?
    {
        let event = text(spike.first());
        let labels = [("event_name", event.as_str())];
        series.gauge("latency_spike_last", &labels, number(spike.get(1)));
        series.gauge(
            "latency_spike_duration_seconds",
            &labels,
            number(spike.get(2)) / 1e3,
        );
    }
    series.part.check()
}

pub(super) async fn latencies(
    server: &mut Server,
    info: &Info<'_>,
    series: &mut Series<'_>,
) -> anyhow::Result<()> {
    let commands: BTreeMap<String, Fields> = server.ask(&["LATENCY", "HISTOGRAM"]).await?;
    for (command, fields) in commands {
        let buckets = list(fields.get("histogram_usec")).as_chunks().0.iter();
        let buckets = buckets.map(|[bound, count]| (number(Some(bound)), number(Some(count))));
        let totals = (info.microseconds(&command), number(fields.get("calls")));
        series.histogram(
            "commands_latencies_usec",
            &[("cmd", &command)],
            buckets,
            totals,
        );
    }
    series.part.check()
}

pub(super) async fn slow_log(server: &mut Server, series: &mut Series<'_>) -> anyhow::Result<()> {
    series.gauge(
        "slowlog_length",
        &[],
        server.ask(&["SLOWLOG", "LEN"]).await?,
    );
    let entries: Vec<Value> = server.ask(&["SLOWLOG", "GET", "1"]).await?;
    let last = list(entries.first());
    series.gauge("slowlog_last_id", &[], number(last.first()));
    series.gauge(
        "last_slow_execution_duration_seconds",
        &[],
        number(last.get(2)) / 1e6,
    );
    Ok(())
}

pub(super) async fn clients(
    server: &mut Server,
    options: &Options,
    series: &mut Series<'_>,
) -> anyhow::Result<()> {
    let now_s = (alloy_system::now_ns() / 1_000_000_000) as f64;
    for client in server.text(&["CLIENT", "LIST"]).await?.lines() {
        let pairs = Pairs(client, ' ');
        let names = ["id", "name", "flags", "db", "user", "resp"];
        let mut labels = names.map(|name| (name, pairs.text(name))).to_vec();
        let (host, port) = pairs.text("addr").rsplit_once(':').unwrap_or_default();
        labels.push(("host", host));
        labels.extend(options.shows_ports.then_some(("port", port)));
        series.gauge("connected_client_info", &labels, 1.0);
        pairs.write(series, ("gauge", &labels[..2]), &OF_CLIENT);
        for (event, name) in [("created_at", "age"), ("idle_since", "idle")] {
            let time = now_s - pairs.number(name).unwrap_or_default();
            series.gauge(
                &format!("connected_client_{event}_timestamp"),
                &labels[..2],
                time,
            );
        }
        series.part.check()?;
    }
    Ok(())
}

/// Runs a script of the user, which returns a list of names and numbers.
pub(super) async fn script(
    server: &mut Server,
    (path, script): &(String, Vec<u8>),
    series: &mut Series<'_>,
) -> anyhow::Result<()> {
    let values: Fields = server.ask(("EVAL", script, 0)).await?;
    for (key, value) in &values {
        let value = text(Some(value)).parse().ok();
        let value = value.with_context(|| format!("the value of {key:?} is no number"))?;
        series.gauge("script_values", &[("filename", path), ("key", key)], value);
        series.part.check()?;
    }
    let result = if values.is_empty() { 2.0 } else { 1.0 };
    series.gauge("script_result", &[("filename", path)], result);
    Ok(())
}
