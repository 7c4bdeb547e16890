//! Finds keys, and reads their sizes and values. In a cluster each master is asked, and only one has the key.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use redis::Value;

use super::arguments::{Keys, Options};
use super::series::Series;
use super::server::{Server, accepted, command, list, number, text};

/// The most bytes in the names of the keys that one check finds on a server. These are 100,000 usual keys.
const NAMES_BYTES_MAX: usize = 16 << 20;
/// The memory of a key beside its name.
const KEY_BYTES: usize = 100;
/// The most keys in one request.
const KEYS_AT_ONCE: usize = 500;
/// The longest text that is shown as a label.
const VALUE_BYTES_MAX: usize = 1024;
/// The first bytes of a HyperLogLog, which is a text to `TYPE`.
const HYPERLOGLOG: &[u8] = b"HYLL";

/// Returns the keys by database. Those that are no patterns may not exist.
pub(super) async fn find(
    server: &mut Server,
    wanted: &BTreeSet<Keys>,
    batch: u64,
) -> anyhow::Result<BTreeMap<u32, BTreeSet<Vec<u8>>>> {
    let (mut found, mut bytes) = (BTreeMap::<u32, BTreeSet<_>>::new(), 0);
    for keys in wanted {
        let found = found.entry(keys.database).or_default();
        if !keys.is_pattern {
            found.insert(keys.text.clone().into_bytes());
            continue;
        }
        let scanning = scan(server, keys, batch, |key| {
            bytes += KEY_BYTES + key.len();
            ensure!(
                bytes <= NAMES_BYTES_MAX,
                "too many keys match {:?}; count them with count_keys",
                keys.text
            );
            found.insert(key.to_vec());
            Ok(())
        });
        scanning.await?;
    }
    Ok(found)
}

/// Writes the number of keys that match each pattern.
pub(super) async fn count(
    servers: &mut [Server],
    options: &Options,
    series: &mut Series<'_>,
) -> anyhow::Result<()> {
    for keys in &options.counted {
        let mut count = 0.0;
        for server in &mut *servers {
            let counting = scan(server, keys, options.batch, |_| {
                count += 1.0;
                Ok(())
            });
            counting.await?;
        }
        let database = format!("db{}", keys.database);
        series.gauge(
            "keys_count",
            &[("db", &database), ("key", &keys.text)],
            count,
        );
    }
    Ok(())
}

/// Writes the size, the memory and the value of each key.
pub(super) async fn check(
    servers: &mut [Server],
    options: &Options,
    series: &mut Series<'_>,
) -> anyhow::Result<()> {
    for server in servers {
        for (database, keys) in find(server, &options.keys, options.batch).await? {
            server.select(database).await?;
            for keys in Vec::from_iter(keys).chunks(KEYS_AT_ONCE) {
                check_some(server, (&format!("db{database}"), keys), options, series).await?;
                series.part.check()?;
            }
        }
    }
    Ok(())
}

async fn check_some(
    server: &mut Server,
    (database, keys): (&str, &[Vec<u8>]),
    options: &Options,
    series: &mut Series<'_>,
) -> anyhow::Result<()> {
    let types = server
        .ask_all(keys.iter().map(|key| command(("TYPE", key))))
        .await?;
    let (mut present, mut commands) = (Vec::new(), Vec::new());
    for (key, kind) in keys.iter().zip(types) {
        let length = match text(of_key(kind)?.as_ref()).as_str() {
            "" | "none" => continue,
            "string" => Some("STRLEN"),
            "list" => Some("LLEN"),
            "set" => Some("SCARD"),
            "zset" => Some("ZCARD"),
            "hash" => Some("HLEN"),
            "stream" => Some("XLEN"),
            _ => None,
        };
        let is_text = length == Some("STRLEN");
        commands.push(command(("MEMORY", "USAGE", key)));
        commands.extend(length.map(|length| command((length, key))));
        let last = if options.shows_values {
            VALUE_BYTES_MAX
        } else {
            HYPERLOGLOG.len() - 1
        };
        commands.extend(is_text.then(|| command(("GETRANGE", key, 0, last))));
        present.push((key, length.is_some(), is_text));
    }
    let mut replies = server.ask_all(commands).await?.into_iter();
    let mut next = |is_asked: bool| {
        of_key(
            is_asked
                .then(|| replies.next())
                .flatten()
                .unwrap_or_default(),
        )
    };
    for (key, has_length, is_text) in present {
        let (memory, mut size, start) = (next(true)?, next(has_length)?, next(is_text)?);
        let name = String::from_utf8_lossy(key);
        let labels = [("db", database), ("key", &name)];
        match start {
            Some(Value::BulkString(start)) if start.starts_with(HYPERLOGLOG) => {
                let mut counted = server.ask_all([command(("PFCOUNT", key))]).await?;
                size = of_key(counted.pop().unwrap_or_default())?.or(size);
            }
            Some(Value::BulkString(value)) if options.shows_values => {
                write_value(&value, labels, series)
            }
            _ => {}
        }
        for (metric, value) in [("key_memory_usage_bytes", memory), ("key_size", size)] {
            if value.is_some() {
                series.gauge(metric, &labels, number(value.as_ref()));
            }
        }
    }
    Ok(())
}

fn write_value(value: &[u8], [database, key]: [(&str, &str); 2], series: &mut Series<'_>) {
    let text = str::from_utf8(value).ok();
    let Some(text) = text.filter(|text| (1..=VALUE_BYTES_MAX).contains(&text.len())) else {
        return;
    };
    match text.parse() {
        Ok(number) => series.gauge("key_value", &[database, key], number),
        Err(_) => series.gauge("key_value_as_string", &[database, key, ("val", text)], 1.0),
    }
}

/// Returns the reply about a key, or `None` if the key is gone, on another node, or of another type.
pub(super) fn of_key(reply: Value) -> anyhow::Result<Option<Value>> {
    match accepted(reply) {
        Ok(Value::Nil) => Ok(None),
        Ok(reply) => Ok(Some(reply)),
        Err(refusal) if refusal.is_missing_key() => Ok(None),
        Err(refusal) => Err(refusal.into()),
    }
}

async fn scan(
    server: &mut Server,
    keys: &Keys,
    batch: u64,
    mut take: impl FnMut(&[u8]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    server.select(keys.database).await?;
    let mut cursor = 0_u64;
    loop {
        let found: Value;
        (cursor, found) = server
            .ask(("SCAN", cursor, "MATCH", &keys.text, "COUNT", batch))
            .await?;
        for key in list(Some(&found)) {
            if let Value::BulkString(key) = key {
                take(key)?;
            }
        }
        if cursor == 0 {
            return Ok(());
        }
    }
}
