//! The collectors that read `performance_schema`: statements, files and memory.

use alloy_formats::telemetry::Page;

use super::arguments::{Files, Statements};
use super::server::{Server, quoted};
use crate::metric::{Metric, counter, gauge, scaled};

/// Times are in picoseconds.
const PICOSECONDS: f64 = 1e-12;

/// The columns about a statement, and their metrics.
const STATEMENTS: [(&str, Metric); 14] = [
    (
        "COUNT_STAR",
        counter("mysql_perf_schema_events_statements_total", "Executions."),
    ),
    (
        "SUM_TIMER_WAIT",
        counter(
            "mysql_perf_schema_events_statements_seconds_total",
            "Time of executions.",
        )
        .times(PICOSECONDS),
    ),
    (
        "SUM_LOCK_TIME",
        counter(
            "mysql_perf_schema_events_statements_lock_time_seconds_total",
            "Time of waits for locks.",
        )
        .times(PICOSECONDS),
    ),
    (
        "SUM_CPU_TIME",
        counter(
            "mysql_perf_schema_events_statements_cpu_time_seconds_total",
            "Time on processors.",
        )
        .times(PICOSECONDS),
    ),
    (
        "SUM_ERRORS",
        counter(
            "mysql_perf_schema_events_statements_errors_total",
            "Errors.",
        ),
    ),
    (
        "SUM_WARNINGS",
        counter(
            "mysql_perf_schema_events_statements_warnings_total",
            "Warnings.",
        ),
    ),
    (
        "SUM_ROWS_AFFECTED",
        counter(
            "mysql_perf_schema_events_statements_rows_affected_total",
            "Rows that were changed.",
        ),
    ),
    (
        "SUM_ROWS_SENT",
        counter(
            "mysql_perf_schema_events_statements_rows_sent_total",
            "Rows that were returned.",
        ),
    ),
    (
        "SUM_ROWS_EXAMINED",
        counter(
            "mysql_perf_schema_events_statements_rows_examined_total",
            "Rows that were read.",
        ),
    ),
    (
        "SUM_CREATED_TMP_TABLES",
        counter(
            "mysql_perf_schema_events_statements_tmp_tables_total",
            "Temporary tables.",
        ),
    ),
    (
        "SUM_CREATED_TMP_DISK_TABLES",
        counter(
            "mysql_perf_schema_events_statements_tmp_disk_tables_total",
            "Temporary tables on disk.",
        ),
    ),
    (
        "SUM_SORT_MERGE_PASSES",
        counter(
            "mysql_perf_schema_events_statements_sort_merge_passes_total",
            "Merges of sorted parts.",
        ),
    ),
    (
        "SUM_SORT_ROWS",
        counter(
            "mysql_perf_schema_events_statements_sort_rows_total",
            "Rows that were sorted.",
        ),
    ),
    (
        "SUM_NO_INDEX_USED",
        counter(
            "mysql_perf_schema_events_statements_no_index_used_total",
            "Executions without an index.",
        ),
    ),
];
/// The columns with quantiles of the latency, and mysqld_exporter's labels for them.
const QUANTILES: [(&str, &str); 3] = [
    ("QUANTILE_95", "95"),
    ("QUANTILE_99", "99"),
    ("QUANTILE_999", "999"),
];
const LATENCY: &str = "mysql_perf_schema_events_statements_latency";

const FILE_OPERATIONS: Metric = counter(
    "mysql_perf_schema_file_instances_total",
    "Reads and writes by file.",
);
const FILE_BYTES: Metric = counter(
    "mysql_perf_schema_file_instances_bytes",
    "Bytes that were read and written by file.",
);

const MEMORY: [Metric; 3] = [
    counter(
        "mysql_perf_schema_memory_events_alloc_bytes_total",
        "Bytes that were allocated.",
    ),
    counter(
        "mysql_perf_schema_memory_events_free_bytes_total",
        "Bytes that were freed.",
    ),
    gauge(
        "mysql_perf_schema_memory_events_used_bytes",
        "Bytes in use.",
    ),
];

pub(super) async fn statements(
    server: &mut Server,
    options: &Statements,
    page: &mut Page,
) -> anyhow::Result<()> {
    // Other servers have no quantiles and processor times. As in mysqld_exporter, lock times are 0 there, too.
    let is_full = !server.is_mariadb && server.version >= (8, 0, 28);
    let columns = STATEMENTS
        .iter()
        .map(|(column, _)| *column)
        .chain(QUANTILES.map(|(column, _)| column));
    let missing = |column: &str| {
        matches!(column, "SUM_LOCK_TIME" | "SUM_CPU_TIME") || column.starts_with("QUANTILE")
    };
    let columns: Vec<_> = columns
        .map(|column| {
            if is_full || !missing(column) {
                column
            } else {
                "0"
            }
        })
        .collect();
    let own = ["mysql", "performance_schema", "information_schema"].into_iter();
    let excluded = own
        .chain(options.exclude_schemas.iter().map(String::as_str))
        .map(quoted);
    let query = format!(
        "SELECT SCHEMA_NAME, DIGEST, LEFT(DIGEST_TEXT, {}), {} \
         FROM performance_schema.events_statements_summary_by_digest \
         WHERE SCHEMA_NAME NOT IN ({}) AND LAST_SEEN > DATE_SUB(NOW(), INTERVAL {} SECOND) \
         ORDER BY SUM_TIMER_WAIT DESC LIMIT {}",
        options.text_limit,
        columns.join(", "),
        excluded.collect::<Vec<_>>().join(", "),
        options.time_limit,
        options.limit,
    );
    let rows = server.each_row(&query, |row| {
        let labels = [
            ("schema", &*row.text(0)),
            ("digest", &*row.text(1)),
            ("digest_text", &*row.text(2)),
        ];
        for (index, (_, metric)) in STATEMENTS.iter().enumerate() {
            metric.put(page, &labels, row.number(3 + index)?);
        }
        let kind = ("summary", "The latency of executions.");
        for (index, (_, quantile)) in QUANTILES.iter().enumerate() {
            let value = scaled(row.number(3 + STATEMENTS.len() + index)?, PICOSECONDS);
            let labels = [labels[0], labels[1], labels[2], ("quantile", *quantile)];
            page.sample((LATENCY, ""), kind, &labels, value);
        }
        page.sample(
            (LATENCY, "_sum"),
            kind,
            &labels,
            scaled(row.number(4)?, PICOSECONDS),
        );
        page.sample((LATENCY, "_count"), kind, &labels, row.number(3)?);
        Ok(())
    });
    rows.await
}

pub(super) async fn file_instances(
    server: &mut Server,
    options: &Files,
    page: &mut Page,
) -> anyhow::Result<()> {
    let query = format!(
        "SELECT FILE_NAME, EVENT_NAME, COUNT_READ, COUNT_WRITE, SUM_NUMBER_OF_BYTES_READ, SUM_NUMBER_OF_BYTES_WRITE \
         FROM performance_schema.file_summary_by_instance WHERE FILE_NAME REGEXP {}",
        quoted(&options.filter)
    );
    let rows = server.each_row(&query, |row| {
        let (name, event) = (row.text(0), row.text(1));
        let name = name
            .strip_prefix(options.remove_prefix.as_str())
            .unwrap_or(&name);
        let labels = |mode| [("file_name", name), ("event_name", &*event), ("mode", mode)];
        FILE_OPERATIONS.put(page, &labels("read"), row.number(2)?);
        FILE_OPERATIONS.put(page, &labels("write"), row.number(3)?);
        FILE_BYTES.put(page, &labels("read"), row.number(4)?);
        FILE_BYTES.put(page, &labels("write"), row.number(5)?);
        Ok(())
    });
    rows.await
}

pub(super) async fn memory_events(
    server: &mut Server,
    prefix: &str,
    page: &mut Page,
) -> anyhow::Result<()> {
    let query = "SELECT EVENT_NAME, SUM_NUMBER_OF_BYTES_ALLOC, SUM_NUMBER_OF_BYTES_FREE, \
                 CURRENT_NUMBER_OF_BYTES_USED FROM performance_schema.memory_summary_global_by_event_name \
                 WHERE COUNT_ALLOC > 0";
    let rows = server.each_row(query, |row| {
        let name = row.text(0);
        let labels = [("event_name", name.strip_prefix(prefix).unwrap_or(&name))];
        for (index, metric) in MEMORY.iter().enumerate() {
            metric.put(page, &labels, row.number(1 + index)?);
        }
        Ok(())
    });
    rows.await
}
