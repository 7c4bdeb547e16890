//! The arguments of `prometheus.exporter.mysql`, with Alloy's names and defaults.

use alloy_config::{Body, Decode, Secret};

use super::collectors::{self, Collector};
use super::data_source::DataSource;

/// The variable with the data source name, for configurations without one.
const VARIABLE: &str = "MYSQLD_EXPORTER_DATA_SOURCE_NAME";

/// The decoded block.
pub struct Arguments {
    pub(super) source: DataSource,
    /// The system variables that are set for each connection, with their values in SQL.
    pub(super) variables: Vec<(String, String)>,
    pub(super) collectors: Vec<&'static Collector>,
    pub(super) options: Options,
}

/// The options of single collectors.
pub(super) struct Options {
    pub(super) heartbeat: Heartbeat,
    pub(super) processlist: Processlist,
    /// The databases of `info_schema.tables`; `None` for all.
    pub(super) databases: Option<Vec<String>>,
    /// True if `mysql.user` shows privileges.
    pub(super) privileges: bool,
    pub(super) statements: Statements,
    pub(super) files: Files,
    pub(super) memory_prefix: String,
}

/// The options of `heartbeat`.
pub(super) struct Heartbeat {
    pub(super) database: String,
    pub(super) table: String,
    pub(super) utc: bool,
}

/// The options of `info_schema.processlist`.
pub(super) struct Processlist {
    pub(super) min_time: u64,
    pub(super) by_user: bool,
    pub(super) by_host: bool,
}

/// The options of `perf_schema.eventsstatements`.
pub(super) struct Statements {
    pub(super) limit: u64,
    pub(super) time_limit: u64,
    pub(super) text_limit: u64,
    pub(super) exclude_schemas: Vec<String>,
}

/// The options of `perf_schema.file_instances`.
pub(super) struct Files {
    /// A regular expression of the server.
    pub(super) filter: String,
    pub(super) remove_prefix: String,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let source = source(body);
        let mut variables = source.variables.clone();
        let limits_locks = body.optional("enable_lock_wait_timeout", true);
        let lock_wait_timeout: u64 = body.optional("lock_wait_timeout", 2);
        if limits_locks {
            variables.push((
                "lock_wait_timeout".to_owned(),
                lock_wait_timeout.to_string(),
            ));
        }
        if body.optional("log_slow_filter", false) {
            variables.push((
                "log_slow_filter".to_owned(),
                "'tmp_table_on_disk,filesort_on_disk'".to_owned(),
            ));
        }
        Arguments {
            source,
            variables,
            collectors: collectors::decode(body),
            options: Options {
                heartbeat: body.block_or_empty("heartbeat", |body| Heartbeat {
                    database: body.optional("database", "heartbeat".to_owned()),
                    table: body.optional("table", "heartbeat".to_owned()),
                    utc: body.optional("utc", false),
                }),
                processlist: body.block_or_empty("info_schema.processlist", |body| Processlist {
                    min_time: body.optional("min_time", 0),
                    by_user: body.optional("processes_by_user", true),
                    by_host: body.optional("processes_by_host", true),
                }),
                databases: body.block_or_empty("info_schema.tables", |body| {
                    let databases = body.optional("databases", "*".to_owned());
                    let listed = databases.split(',').map(|name| name.trim().to_owned());
                    (databases != "*").then(|| listed.collect())
                }),
                privileges: body
                    .block_or_empty("mysql.user", |body| body.optional("privileges", false)),
                statements: body.block_or_empty("perf_schema.eventsstatements", |body| {
                    Statements {
                        limit: body.optional("limit", 250),
                        time_limit: body.optional("time_limit", 86_400),
                        text_limit: body.optional("text_limit", 120),
                        exclude_schemas: body.optional("exclude_schemas", Vec::new()),
                    }
                }),
                files: body.block_or_empty("perf_schema.file_instances", |body| Files {
                    filter: body.optional("filter", ".*".to_owned()),
                    remove_prefix: body.optional("remove_prefix", "/var/lib/mysql".to_owned()),
                }),
                memory_prefix: body.block_or_empty("perf_schema.memory_events", |body| {
                    body.optional("remove_prefix", "memory/".to_owned())
                }),
            },
        }
    }
}

fn source(body: &mut Body<'_>) -> DataSource {
    let name: Secret = body.optional("data_source_name", Secret::default());
    let name = match std::env::var(VARIABLE) {
        Ok(variable) if name.is_empty() => Secret::new(variable),
        _ => name,
    };
    if name.is_empty() {
        body.error_at(
            "data_source_name",
            format!("data_source_name or the variable {VARIABLE} must be set"),
        );
        return DataSource::default();
    }
    let source = DataSource::parse(name.expose()).unwrap_or_else(|error| {
        body.error_at("data_source_name", error);
        DataSource::default()
    });
    if source.has_bare_address {
        let message = "has an address without tcp(...), which Alloy refuses; write user:password@tcp(host:3306)/";
        body.warn_at("data_source_name", message);
    }
    source
}
