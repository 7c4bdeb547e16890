//! The collectors `global_status` and `global_variables`: each number that the server shows is a metric.

use std::collections::BTreeMap;

use alloy_formats::telemetry::Page;

use super::server::Server;
use super::values::number_of;
use crate::metric::{Metric, counter, gauge};

/// The groups of status variables whose names end in a label: the prefix, the metric and the label.
const GROUPS: [(&str, Metric, &str); 5] = [
    (
        "com_",
        counter(
            "mysql_global_status_commands_total",
            "Statements by command.",
        ),
        "command",
    ),
    (
        "handler_",
        counter(
            "mysql_global_status_handlers_total",
            "Requests to storage engines.",
        ),
        "handler",
    ),
    (
        "connection_errors_",
        counter(
            "mysql_global_status_connection_errors_total",
            "Connections that were refused.",
        ),
        "error",
    ),
    (
        "innodb_rows_",
        counter(
            "mysql_global_status_innodb_row_ops_total",
            "Operations on rows of InnoDB.",
        ),
        "operation",
    ),
    (
        "performance_schema_",
        counter(
            "mysql_global_status_performance_schema_lost_total",
            "Instruments that did not fit into memory.",
        ),
        "instrumentation",
    ),
];
const POOL_PAGE_CHANGES: Metric = counter(
    "mysql_global_status_buffer_pool_page_changes_total",
    "Changes of pages in the buffer pool.",
);
const POOL_PAGES: Metric = gauge(
    "mysql_global_status_buffer_pool_pages",
    "Pages in the buffer pool by state.",
);
const POOL_PAGES_DIRTY: Metric = gauge(
    "mysql_global_status_buffer_pool_dirty_pages",
    "Pages in the buffer pool that are not on disk yet.",
);

const GALERA_STATUS: Metric = gauge(
    "mysql_galera_status_info",
    "The state of this node of a Galera cluster, as labels.",
);
/// The latency of messages in a Galera cluster, in the order of `wsrep_evs_repl_latency`.
const GALERA_LATENCY: [Metric; 5] = [
    gauge(
        "mysql_galera_evs_repl_latency_min_seconds",
        "The shortest latency between the nodes.",
    ),
    gauge(
        "mysql_galera_evs_repl_latency_avg_seconds",
        "The average latency between the nodes.",
    ),
    gauge(
        "mysql_galera_evs_repl_latency_max_seconds",
        "The longest latency between the nodes.",
    ),
    gauge(
        "mysql_galera_evs_repl_latency_stdev",
        "The standard deviation of the latency between the nodes.",
    ),
    gauge(
        "mysql_galera_evs_repl_latency_sample_size",
        "The number of messages with a known latency.",
    ),
];

const VERSION: Metric = gauge(
    "mysql_version_info",
    "The version of the server, as labels.",
);
const GALERA_VARIABLES: Metric = gauge(
    "mysql_galera_variables_info",
    "The name of the Galera cluster, as a label.",
);
const GALERA_CACHE: Metric = gauge(
    "mysql_galera_gcache_size_bytes",
    "The size of Galera's write-set cache.",
);
const ISOLATION: Metric = gauge(
    "mysql_transaction_isolation",
    "The isolation level of transactions, as a label.",
);

pub(super) async fn status(server: &mut Server, page: &mut Page) -> anyhow::Result<()> {
    let texts = numbers(server, "SHOW GLOBAL STATUS", |name, value| {
        put_status(page, name, value)
    })
    .await?;
    let text = |name: &str| texts.get(name).map(String::as_str).unwrap_or_default();
    let names = [
        "wsrep_local_state_uuid",
        "wsrep_cluster_state_uuid",
        "wsrep_provider_version",
    ];
    if !text(names[0]).is_empty() {
        GALERA_STATUS.put(page, &names.map(|name| (name, text(name))), 1.0);
    }
    let latency: Vec<f64> = text("wsrep_evs_repl_latency")
        .split('/')
        .map_while(|part| part.parse().ok())
        .collect();
    if latency.len() == GALERA_LATENCY.len() {
        GALERA_LATENCY
            .iter()
            .zip(latency)
            .for_each(|(metric, value)| metric.put(page, &[], value));
    }
    Ok(())
}

fn put_status(page: &mut Page, name: &str, value: f64) {
    if let Some(rest) = name.strip_prefix("innodb_buffer_pool_pages_") {
        return match rest {
            "data" | "free" | "misc" | "old" => POOL_PAGES.put(page, &[("state", rest)], value),
            "dirty" => POOL_PAGES_DIRTY.put(page, &[], value),
            // The sum of the others.
            "total" => {}
            _ => POOL_PAGE_CHANGES.put(page, &[("operation", rest)], value),
        };
    }
    for (prefix, metric, label) in &GROUPS {
        if let Some(rest) = name.strip_prefix(prefix) {
            return metric.put(page, &[(label, rest)], value);
        }
    }
    let metric = format!("mysql_global_status_{name}");
    page.sample(
        (&metric, ""),
        ("untyped", "A number of SHOW GLOBAL STATUS."),
        &[],
        value,
    );
}

pub(super) async fn variables(server: &mut Server, page: &mut Page) -> anyhow::Result<()> {
    let texts = numbers(server, "SHOW GLOBAL VARIABLES", |name, value| {
        let metric = format!("mysql_global_variables_{name}");
        page.sample(
            (&metric, ""),
            ("gauge", "A number of SHOW GLOBAL VARIABLES."),
            &[],
            value,
        );
    })
    .await?;
    let text = |name: &str| texts.get(name).map(String::as_str).unwrap_or_default();
    let names = ["innodb_version", "version", "version_comment"];
    VERSION.put(page, &names.map(|name| (name, text(name))), 1.0);
    let cluster = text("wsrep_cluster_name");
    if !cluster.is_empty() {
        GALERA_VARIABLES.put(page, &[("wsrep_cluster_name", cluster)], 1.0);
    }
    let options = text("wsrep_provider_options");
    if !options.is_empty() {
        GALERA_CACHE.put(page, &[], cache_size(options));
    }
    let levels = [text("transaction_isolation"), text("tx_isolation")];
    if let Some(level) = levels.into_iter().find(|level| !level.is_empty()) {
        ISOLATION.put(page, &[("level", level)], 1.0);
    }
    Ok(())
}

/// Asks for names and values, calls `put` with each number, and returns the other values.
async fn numbers(
    server: &mut Server,
    query: &str,
    mut put: impl FnMut(&str, f64) + Send,
) -> anyhow::Result<BTreeMap<String, String>> {
    let mut texts = BTreeMap::new();
    let rows = server.each_row(query, |row| {
        let allowed = |c: char| {
            if c.is_ascii_alphanumeric() {
                c.to_ascii_lowercase()
            } else {
                '_'
            }
        };
        let name: String = row.text(0).chars().map(allowed).collect();
        let value = row.text(1);
        match number_of(&value) {
            Some(number) => put(&name, number),
            None => drop(texts.insert(name, value.into_owned())),
        }
        Ok(())
    });
    rows.await?;
    Ok(texts)
}

/// Returns the size in `...; gcache.size = 128M; ...` in bytes, or 0.
fn cache_size(options: &str) -> f64 {
    let size = options
        .split(';')
        .find_map(|option| option.trim().strip_prefix("gcache.size = "));
    let size = size.unwrap_or_default();
    let (digits, factor) = match size.strip_suffix('M') {
        Some(digits) => (digits, 1024.0 * 1024.0),
        None => size
            .strip_suffix('G')
            .map_or((size, 1.0), |digits| (digits, 1024.0 * 1024.0 * 1024.0)),
    };
    digits.parse::<f64>().unwrap_or_default() * factor
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_galeras_cache_has_a_unit() {
        let check =
            |options: &str, expected: f64| assert_eq!(cache_size(options), expected, "{options}");
        check(
            "base_port = 4567; gcache.size = 128M; gcs.fc_limit = 16",
            134_217_728.0,
        );
        check("gcache.size = 2G;", 2_147_483_648.0);
        check("gcache.size = 1024;", 1024.0);
        check("gcache.name = /x;", 0.0);
    }

    #[test]
    fn groups_of_status_variables_share_a_metric() {
        let check = |name: &str, expected: &str| {
            let mut page = Page::default();
            put_status(&mut page, name, 7.0);
            let text = page.render();
            assert_eq!(text.lines().last().unwrap_or_default(), expected, "{name}");
        };
        check(
            "com_select",
            "mysql_global_status_commands_total{command=\"select\"} 7",
        );
        check(
            "innodb_buffer_pool_pages_free",
            "mysql_global_status_buffer_pool_pages{state=\"free\"} 7",
        );
        check(
            "innodb_buffer_pool_pages_dirty",
            "mysql_global_status_buffer_pool_dirty_pages 7",
        );
        check("innodb_buffer_pool_pages_total", "");
        check(
            "innodb_buffer_pool_pages_flushed",
            "mysql_global_status_buffer_pool_page_changes_total{operation=\"flushed\"} 7",
        );
        check(
            "innodb_rows_read",
            "mysql_global_status_innodb_row_ops_total{operation=\"read\"} 7",
        );
        check(
            "threads_connected",
            "mysql_global_status_threads_connected 7",
        );
    }
}
