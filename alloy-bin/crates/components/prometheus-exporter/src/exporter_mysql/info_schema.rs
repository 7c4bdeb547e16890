//! The collectors that read `information_schema`.

use std::collections::BTreeMap;

use alloy_formats::telemetry::Page;

use super::arguments::Processlist;
use super::server::{Row, Server, is_refusal, quoted};
use crate::metric::{Metric, counter, gauge};

const COMPRESSION: [Metric; 5] = [
    counter(
        "mysql_info_schema_innodb_cmp_compress_ops_total",
        "Compressions of pages.",
    ),
    counter(
        "mysql_info_schema_innodb_cmp_compress_ops_ok_total",
        "Successful compressions of pages.",
    ),
    counter(
        "mysql_info_schema_innodb_cmp_compress_time_seconds_total",
        "Time of compressions.",
    ),
    counter(
        "mysql_info_schema_innodb_cmp_uncompress_ops_total",
        "Decompressions of pages.",
    ),
    counter(
        "mysql_info_schema_innodb_cmp_uncompress_time_seconds_total",
        "Time of decompressions.",
    ),
];
const COMPRESSION_MEMORY: [Metric; 4] = [
    counter(
        "mysql_info_schema_innodb_cmpmem_pages_used_total",
        "Blocks in use.",
    ),
    counter(
        "mysql_info_schema_innodb_cmpmem_pages_free_total",
        "Free blocks.",
    ),
    counter(
        "mysql_info_schema_innodb_cmpmem_relocation_ops_total",
        "Blocks that were moved.",
    ),
    counter(
        "mysql_info_schema_innodb_cmpmem_relocation_time_seconds_total",
        "Time of moving blocks.",
    )
    .times(1e-3),
];

const THREADS: Metric = gauge("mysql_info_schema_processlist_threads", "Threads by state.");
const SECONDS: Metric = gauge(
    "mysql_info_schema_processlist_seconds",
    "The time that threads have been in their states.",
);
const BY_USER: Metric = gauge(
    "mysql_info_schema_processlist_processes_by_user",
    "Threads by user.",
);
const BY_HOST: Metric = gauge(
    "mysql_info_schema_processlist_processes_by_host",
    "Threads by client host.",
);

const TABLE_VERSION: Metric = gauge(
    "mysql_info_schema_table_version",
    "The version of the table's file format.",
);
const TABLE_ROWS: Metric = gauge(
    "mysql_info_schema_table_rows",
    "The estimated number of rows.",
);
const TABLE_SIZE: Metric = gauge(
    "mysql_info_schema_table_size",
    "Bytes by part of the table.",
);

/// The tables with response times, the names of their histograms, and what they count.
const RESPONSE_TIMES: [(&str, &str, &str); 3] = [
    (
        "QUERY_RESPONSE_TIME",
        "mysql_info_schema_query_response_time_seconds",
        "Queries by duration.",
    ),
    (
        "QUERY_RESPONSE_TIME_READ",
        "mysql_info_schema_read_query_response_time_seconds",
        "Queries that read, by duration.",
    ),
    (
        "QUERY_RESPONSE_TIME_WRITE",
        "mysql_info_schema_write_query_response_time_seconds",
        "Queries that write, by duration.",
    ),
];

pub(super) async fn innodb_cmp(server: &mut Server, page: &mut Page) -> anyhow::Result<()> {
    let query = "SELECT page_size, compress_ops, compress_ops_ok, compress_time, uncompress_ops, uncompress_time \
                 FROM information_schema.innodb_cmp";
    server
        .each_row(query, |row| {
            put(&COMPRESSION, page, &[("page_size", &row.text(0))], row)
        })
        .await
}

pub(super) async fn innodb_cmpmem(server: &mut Server, page: &mut Page) -> anyhow::Result<()> {
    let query = "SELECT page_size, buffer_pool_instance, pages_used, pages_free, relocation_ops, relocation_time \
                 FROM information_schema.innodb_cmpmem";
    let rows = server.each_row(query, |row| {
        let labels = [("page_size", &*row.text(0)), ("buffer_pool", &*row.text(1))];
        put(&COMPRESSION_MEMORY, page, &labels, row)
    });
    rows.await
}

/// Writes the columns that follow those of the labels.
fn put(
    metrics: &[Metric],
    page: &mut Page,
    labels: &[(&str, &str)],
    row: &Row,
) -> anyhow::Result<()> {
    for (index, metric) in metrics.iter().enumerate() {
        metric.put(page, labels, row.number(labels.len() + index)?);
    }
    Ok(())
}

pub(super) async fn processlist(
    server: &mut Server,
    options: &Processlist,
    page: &mut Page,
) -> anyhow::Result<()> {
    let query = format!(
        "SELECT user, SUBSTRING_INDEX(host, ':', 1), command, state, COUNT(*), SUM(time) \
         FROM information_schema.processlist WHERE id != CONNECTION_ID() AND time >= {} GROUP BY 1, 2, 3, 4",
        options.min_time
    );
    let mut states: BTreeMap<(String, String), (f64, f64)> = BTreeMap::new();
    let (mut users, mut hosts) = (
        BTreeMap::<String, f64>::new(),
        BTreeMap::<String, f64>::new(),
    );
    let rows = server.each_row(&query, |row| {
        let (count, seconds) = (row.number(4)?, row.number(5)?);
        let host = row.text(1);
        let host = if host.is_empty() { "unknown" } else { &host };
        *users.entry(row.text(0).into_owned()).or_default() += count;
        *hosts.entry(host.to_owned()).or_default() += count;
        let state = states
            .entry((label(&row.text(2)), label(&row.text(3))))
            .or_default();
        *state = (state.0 + count, state.1 + seconds);
        Ok(())
    });
    rows.await?;
    for ((command, state), (count, seconds)) in &states {
        let labels = [("command", command.as_str()), ("state", state.as_str())];
        THREADS.put(page, &labels, *count);
        SECONDS.put(page, &labels, *seconds);
    }
    if options.by_host {
        hosts
            .iter()
            .for_each(|(host, count)| BY_HOST.put(page, &[("client_host", host)], *count));
    }
    if options.by_user {
        users
            .iter()
            .for_each(|(user, count)| BY_USER.put(page, &[("mysql_user", user)], *count));
    }
    Ok(())
}

/// Writes a state as a label: `Waiting for tables` becomes `waiting_for_tables`.
fn label(state: &str) -> String {
    let state = if state.is_empty() { "unknown" } else { state };
    let state = state
        .to_lowercase()
        .replace([';', ',', ':', '.', '(', ')'], "");
    state.replace([' ', '-'], "_")
}

pub(super) async fn query_response_time(
    server: &mut Server,
    page: &mut Page,
) -> anyhow::Result<()> {
    // Only Percona Server and MariaDB's plugin have the variable.
    let mut is_on = false;
    let check = server.each_row("SELECT @@query_response_time_stats", |row| {
        is_on = row.number(0)? != 0.0;
        Ok(())
    });
    match check.await {
        Err(error) if !is_refusal(&error) => return Err(error),
        Ok(()) if is_on => {}
        _ => return Ok(()),
    }
    for (at, (table, name, help)) in RESPONSE_TIMES.into_iter().enumerate() {
        let (mut count, mut sum, mut buckets) = (0.0, 0.0, Vec::new());
        let query = format!("SELECT TIME, COUNT, TOTAL FROM INFORMATION_SCHEMA.{table}");
        let rows = server.each_row(&query, |row| {
            count += row.number(1)?;
            // The last row has texts instead of its bound and sum.
            sum += row.text(2).trim().parse().unwrap_or(0.0);
            if let Some(bound) = row
                .text(0)
                .trim()
                .parse::<f64>()
                .ok()
                .filter(|bound| *bound != 0.0)
            {
                buckets.push((bound, count));
            }
            Ok(())
        });
        match rows.await {
            Err(error) if at == 0 || !is_refusal(&error) => return Err(error),
            // The tables of reads and writes are only in Percona Server.
            Err(_) => continue,
            Ok(()) => {}
        }
        let kind = ("histogram", help);
        for (bound, count) in buckets {
            page.sample(
                (name, "_bucket"),
                kind,
                &[("le", &bound.to_string())],
                count,
            );
        }
        page.sample((name, "_bucket"), kind, &[("le", "+Inf")], count);
        page.sample((name, "_sum"), kind, &[], sum);
        page.sample((name, "_count"), kind, &[], count);
    }
    Ok(())
}

pub(super) async fn tables(
    server: &mut Server,
    databases: Option<&[String]>,
    page: &mut Page,
) -> anyhow::Result<()> {
    let which = match databases {
        Some(databases) => {
            let databases: Vec<_> = databases.iter().map(|name| quoted(name)).collect();
            format!("IN ({})", databases.join(", "))
        }
        None => "NOT IN ('mysql', 'performance_schema', 'information_schema', 'sys')".to_owned(),
    };
    let query = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, TABLE_TYPE, IFNULL(ENGINE, 'NONE'), IFNULL(ROW_FORMAT, 'NONE'), \
         IFNULL(CREATE_OPTIONS, 'NONE'), VERSION, TABLE_ROWS, DATA_LENGTH, INDEX_LENGTH, DATA_FREE \
         FROM information_schema.tables WHERE TABLE_SCHEMA {which}"
    );
    let rows = server.each_row(&query, |row| {
        let texts: Vec<_> = (0..6).map(|column| row.text(column)).collect();
        let names = [
            "schema",
            "table",
            "type",
            "engine",
            "row_format",
            "create_options",
        ];
        let labels: Vec<_> = names
            .into_iter()
            .zip(texts.iter().map(|text| &**text))
            .collect();
        TABLE_VERSION.put(page, &labels, row.number(6)?);
        TABLE_ROWS.put(page, &labels[..2], row.number(7)?);
        for (column, part) in [(8, "data_length"), (9, "index_length"), (10, "data_free")] {
            TABLE_SIZE.put(
                page,
                &[labels[0], labels[1], ("component", part)],
                row.number(column)?,
            );
        }
        Ok(())
    });
    rows.await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_become_labels() {
        let check = |state: &str, expected: &str| assert_eq!(label(state), expected, "{state}");
        check("", "unknown");
        check("Binlog Dump", "binlog_dump");
        check(
            "Waiting for next activation; (idle) re-read",
            "waiting_for_next_activation_idle_re_read",
        );
    }
}
