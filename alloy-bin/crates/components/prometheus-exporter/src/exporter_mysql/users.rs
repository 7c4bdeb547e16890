//! The collector `mysql.user`: the limits of accounts, and their privileges.

use alloy_formats::telemetry::Page;

use super::server::Server;
use crate::metric::{Metric, gauge};

const LIMITS: [(&str, Metric); 4] = [
    (
        "max_questions",
        gauge(
            "mysql_mysql_max_questions",
            "The most statements of the account per hour.",
        ),
    ),
    (
        "max_updates",
        gauge(
            "mysql_mysql_max_updates",
            "The most updates of the account per hour.",
        ),
    ),
    (
        "max_connections",
        gauge(
            "mysql_mysql_max_connections",
            "The most connections of the account per hour.",
        ),
    ),
    (
        "max_user_connections",
        gauge(
            "mysql_mysql_max_user_connections",
            "The most connections of the account at a time.",
        ),
    ),
];

/// The columns with privileges, without the ending `_priv`.
const PRIVILEGES: [&str; 29] = [
    "select",
    "insert",
    "update",
    "delete",
    "create",
    "drop",
    "reload",
    "shutdown",
    "process",
    "file",
    "grant",
    "references",
    "index",
    "alter",
    "show_db",
    "super",
    "create_tmp_table",
    "lock_tables",
    "execute",
    "repl_slave",
    "repl_client",
    "create_view",
    "show_view",
    "create_routine",
    "alter_routine",
    "create_user",
    "event",
    "trigger",
    "create_tablespace",
];

pub(super) async fn users(
    server: &mut Server,
    privileges: bool,
    page: &mut Page,
) -> anyhow::Result<()> {
    let privileges = if privileges { &PRIVILEGES[..] } else { &[] };
    let limits = LIMITS.iter().map(|(column, _)| (*column).to_owned());
    let columns: Vec<_> = limits
        .chain(privileges.iter().map(|name| format!("{name}_priv")))
        .collect();
    let query = format!("SELECT user, host, {} FROM mysql.user", columns.join(", "));
    let rows = server.each_row(&query, |row| {
        let labels = [("mysql_user", &*row.text(0)), ("hostmask", &*row.text(1))];
        for (index, (_, metric)) in LIMITS.iter().enumerate() {
            metric.put(page, &labels, row.number(2 + index)?);
        }
        for (index, name) in privileges.iter().enumerate() {
            let value = match &*row.text(2 + LIMITS.len() + index) {
                "Y" => 1.0,
                "N" => 0.0,
                _ => continue,
            };
            let metric = format!("mysql_mysql_{name}_priv");
            page.sample(
                (&metric, ""),
                ("gauge", "Whether the account has the privilege."),
                &labels,
                value,
            );
        }
        Ok(())
    });
    rows.await
}
