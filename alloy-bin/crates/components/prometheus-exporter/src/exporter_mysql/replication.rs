//! The collectors about replication: `slave_status`, `heartbeat` and `perf_schema.replication_group_members`.

use alloy_formats::telemetry::Page;

use super::arguments::Heartbeat;
use super::server::{Row, Server, is_syntax_error};
use super::values::number_of;
use crate::metric::{Metric, gauge};

/// The statements of MariaDB, of MySQL before 8.4, and of MySQL since 8.0.22.
const STATUS: [&str; 3] = [
    "SHOW ALL SLAVES STATUS",
    "SHOW SLAVE STATUS",
    "SHOW REPLICA STATUS",
];

const NOW: Metric = gauge(
    "mysql_heartbeat_now_timestamp_seconds",
    "The time of the server.",
);
const STORED: Metric = gauge(
    "mysql_heartbeat_stored_timestamp_seconds",
    "The time in the heartbeat table.",
);
const MEMBER: Metric = gauge(
    "mysql_perf_schema_replication_group_member_info",
    "A member of the replication group, as labels.",
);

pub(super) async fn status(server: &mut Server, page: &mut Page) -> anyhow::Result<()> {
    let mut outcome = Ok(());
    for query in STATUS {
        let rows = server.each_row(query, |row| {
            put_status(page, row);
            Ok(())
        });
        outcome = rows.await;
        if !outcome.as_ref().is_err_and(is_syntax_error) {
            break;
        }
    }
    outcome
}

fn put_status(page: &mut Page, row: &Row) {
    let either = |one: &str, other: &str| {
        let found = row.named(one);
        if found.is_empty() {
            row.named(other)
        } else {
            found
        }
    };
    let (host, id) = (
        either("Master_Host", "Source_Host"),
        either("Master_UUID", "Source_UUID"),
    );
    let (channel, connection) = (row.named("Channel_Name"), row.named("Connection_name"));
    let labels = [
        ("master_host", &*host),
        ("master_uuid", &*id),
        ("channel_name", &*channel),
        ("connection_name", &*connection),
    ];
    for (index, column) in row.columns().enumerate() {
        if let Some(value) = number_of(&row.text(index)) {
            let metric = format!("mysql_slave_status_{}", column.to_ascii_lowercase());
            page.sample(
                (&metric, ""),
                ("untyped", "A number of SHOW SLAVE STATUS."),
                &labels,
                value,
            );
        }
    }
    for column in ["Gtid_IO_Pos", "Gtid_Slave_Pos"] {
        let metric = format!("mysql_slave_status_{}", column.to_ascii_lowercase());
        for position in row.named(column).split(',') {
            // DOMAIN-SERVER-SEQUENCE
            let parts: Vec<&str> = position.split('-').collect();
            let [domain, server, sequence] = parts[..] else {
                continue;
            };
            let Ok(sequence) = sequence.parse::<u64>() else {
                continue;
            };
            let labels: Vec<_> = labels
                .into_iter()
                .chain([("domain_id", domain), ("server_id", server)])
                .collect();
            let help = "The sequence number of MariaDB's global transaction ID.";
            page.sample((&metric, ""), ("gauge", help), &labels, sequence as f64);
        }
    }
}

pub(super) async fn heartbeat(
    server: &mut Server,
    heartbeat: &Heartbeat,
    page: &mut Page,
) -> anyhow::Result<()> {
    let now = if heartbeat.utc {
        "UTC_TIMESTAMP(6)"
    } else {
        "NOW(6)"
    };
    let [database, table] =
        [&heartbeat.database, &heartbeat.table].map(|name| name.replace('`', "``"));
    let query = format!(
        "SELECT server_id, UNIX_TIMESTAMP({now}), UNIX_TIMESTAMP(ts) FROM `{database}`.`{table}`"
    );
    let rows = server.each_row(&query, |row| {
        let labels = [("server_id", &*row.text(0))];
        NOW.put(page, &labels, row.number(1)?);
        STORED.put(page, &labels, row.number(2)?);
        Ok(())
    });
    rows.await
}

pub(super) async fn group_members(server: &mut Server, page: &mut Page) -> anyhow::Result<()> {
    let query = "SELECT * FROM performance_schema.replication_group_members";
    let rows = server.each_row(query, |row| {
        let columns = row.columns().enumerate();
        let labels: Vec<_> = columns
            .map(|(index, name)| (name.to_ascii_lowercase(), row.text(index)))
            .collect();
        let labels: Vec<_> = labels
            .iter()
            .map(|(name, value)| (name.as_str(), &**value))
            .collect();
        MEMBER.put(page, &labels, 1.0);
        Ok(())
    });
    rows.await
}
