//! The streams of a server, with their groups and consumers.

use redis::{FromRedisValue, ToRedisArgs, Value};

use super::arguments::Options;
use super::keys::{find, of_key};
use super::series::Series;
use super::server::{Fields, Server, command, list, number, text};

pub(super) async fn check(
    servers: &mut [Server],
    options: &Options,
    series: &mut Series<'_>,
) -> anyhow::Result<()> {
    for server in servers {
        for (database, keys) in find(server, &options.streams, options.batch).await? {
            server.select(database).await?;
            for key in keys {
                check_one(server, (&format!("db{database}"), &key), series).await?;
            }
        }
    }
    Ok(())
}

async fn check_one(
    server: &mut Server,
    (database, key): (&str, &[u8]),
    series: &mut Series<'_>,
) -> anyhow::Result<()> {
    let stream: Fields = describe(server, ("STREAM", key)).await?;
    if stream.is_empty() {
        return Ok(());
    }
    let name = String::from_utf8_lossy(key);
    let labels = [("db", database), ("stream", &name)];
    for field in ["length", "radix-tree-keys", "radix-tree-nodes", "groups"] {
        let metric = format!("stream_{}", field.replace('-', "_"));
        series.gauge(&metric, &labels, number(stream.get(field)));
    }
    for (metric, id) in [
        ("stream_last_generated_id", stream.get("last-generated-id")),
        (
            "stream_max_deleted_entry_id",
            stream.get("max-deleted-entry-id"),
        ),
        (
            "stream_first_entry_id",
            list(stream.get("first-entry")).first(),
        ),
        (
            "stream_last_entry_id",
            list(stream.get("last-entry")).first(),
        ),
    ] {
        series.gauge(metric, &labels, milliseconds(id));
    }
    for group in describe::<Vec<Fields>>(server, ("GROUPS", key)).await? {
        let name = text(group.get("name"));
        let labels = [labels[0], labels[1], ("group", &name)];
        for (metric, value) in [
            ("stream_group_consumers", number(group.get("consumers"))),
            (
                "stream_group_messages_pending",
                number(group.get("pending")),
            ),
            (
                "stream_group_entries_read",
                number(group.get("entries-read")),
            ),
            ("stream_group_lag", number(group.get("lag"))),
            (
                "stream_group_last_delivered_id",
                milliseconds(group.get("last-delivered-id")),
            ),
        ] {
            series.gauge(metric, &labels, value);
        }
        for consumer in describe::<Vec<Fields>>(server, ("CONSUMERS", key, &name)).await? {
            let name = text(consumer.get("name"));
            let labels = [labels[0], labels[1], labels[2], ("consumer", &name)];
            series.gauge(
                "stream_group_consumer_messages_pending",
                &labels,
                number(consumer.get("pending")),
            );
            series.gauge(
                "stream_group_consumer_idle_seconds",
                &labels,
                number(consumer.get("idle")) / 1e3,
            );
            series.part.check()?;
        }
    }
    series.part.check()
}

/// Sends `XINFO`. The result is empty if the key is no stream of this server.
async fn describe<T: FromRedisValue + Default>(
    server: &mut Server,
    words: impl ToRedisArgs,
) -> anyhow::Result<T> {
    let mut replies = server.ask_all([command(("XINFO", words))]).await?;
    let reply = of_key(replies.pop().unwrap_or_default())?;
    Ok(reply
        .and_then(|reply| T::from_redis_value(reply).ok())
        .unwrap_or_default())
}

/// Returns the time in the ID of an entry.
fn milliseconds(id: Option<&Value>) -> f64 {
    let id = text(id);
    let time = id.split_once('-').and_then(|(time, _)| time.parse().ok());
    time.unwrap_or_default()
}
