//! The list of collectors, with mysqld_exporter's names and defaults.

use alloy_config::Body;
use alloy_formats::telemetry::Page;

use super::arguments::Options;
use super::server::Server;
use super::{global, info_schema, perf_schema, replication, users};
use crate::selection::Names;

/// A collector: queries, and the metrics that their answers become.
pub(super) struct Collector {
    pub(super) name: &'static str,
    by_default: bool,
    /// The first version of MySQL that has the data.
    since: (u32, u32),
    source: Source,
}

enum Source {
    GlobalStatus,
    GlobalVariables,
    Heartbeat,
    InnodbCompression,
    InnodbCompressionMemory,
    Processlist,
    QueryResponseTime,
    Tables,
    Users,
    Statements,
    FileInstances,
    MemoryEvents,
    GroupMembers,
    ReplicaStatus,
}

const fn by_default(name: &'static str, since: (u32, u32), source: Source) -> Collector {
    Collector {
        name,
        by_default: true,
        since,
        source,
    }
}

const fn by_choice(name: &'static str, since: (u32, u32), source: Source) -> Collector {
    Collector {
        name,
        by_default: false,
        since,
        source,
    }
}

const COLLECTORS: &[Collector] = &[
    by_default("global_status", (5, 1), Source::GlobalStatus),
    by_default("global_variables", (5, 1), Source::GlobalVariables),
    by_choice("heartbeat", (5, 1), Source::Heartbeat),
    by_default("info_schema.innodb_cmp", (5, 5), Source::InnodbCompression),
    by_default(
        "info_schema.innodb_cmpmem",
        (5, 5),
        Source::InnodbCompressionMemory,
    ),
    by_choice("info_schema.processlist", (5, 1), Source::Processlist),
    by_default(
        "info_schema.query_response_time",
        (5, 5),
        Source::QueryResponseTime,
    ),
    by_choice("info_schema.tables", (5, 1), Source::Tables),
    by_choice("mysql.user", (5, 1), Source::Users),
    by_choice("perf_schema.eventsstatements", (5, 6), Source::Statements),
    by_choice("perf_schema.file_instances", (5, 5), Source::FileInstances),
    by_choice("perf_schema.memory_events", (5, 7), Source::MemoryEvents),
    by_choice(
        "perf_schema.replication_group_members",
        (5, 7),
        Source::GroupMembers,
    ),
    by_default("slave_status", (5, 1), Source::ReplicaStatus),
];

/// The collectors that only mysqld_exporter has.
const ELSEWHERE: &str = "auto_increment.columns binlog_size engine_innodb_status engine_tokudb_status \
     info_schema.clientstats info_schema.innodb_metrics info_schema.innodb_tablespaces info_schema.replica_host \
     info_schema.rocksdb_perf_context info_schema.schemastats info_schema.tablestats info_schema.userstats \
     perf_schema.eventsstatementssum perf_schema.eventswaits perf_schema.file_events perf_schema.indexiowaits \
     perf_schema.replication_applier_status_by_worker perf_schema.replication_group_member_stats \
     perf_schema.tableiowaits perf_schema.tablelocks slave_hosts sys.user_summary";

/// Selects the collectors that run.
pub(super) fn decode(body: &mut Body<'_>) -> Vec<&'static Collector> {
    let here = COLLECTORS
        .iter()
        .map(|collector| (collector.name, collector.by_default));
    let program = |name: &str| format!("a mysqld_exporter with the flag --collect.{name}");
    let selected = Names {
        here: here.collect(),
        elsewhere: ELSEWHERE,
        program,
    }
    .select(body);
    COLLECTORS
        .iter()
        .filter(|collector| selected.contains(&collector.name))
        .collect()
}

impl Collector {
    /// True if the server is new enough.
    pub(super) fn fits(&self, server: &Server) -> bool {
        (server.version.0, server.version.1) >= self.since
    }

    /// Asks the server and writes the metrics to the page. After an error, those that were already
    /// written stay.
    pub(super) async fn collect(
        &self,
        server: &mut Server,
        options: &Options,
        page: &mut Page,
    ) -> anyhow::Result<()> {
        match self.source {
            Source::GlobalStatus => global::status(server, page).await,
            Source::GlobalVariables => global::variables(server, page).await,
            Source::Heartbeat => replication::heartbeat(server, &options.heartbeat, page).await,
            Source::InnodbCompression => info_schema::innodb_cmp(server, page).await,
            Source::InnodbCompressionMemory => info_schema::innodb_cmpmem(server, page).await,
            Source::Processlist => {
                info_schema::processlist(server, &options.processlist, page).await
            }
            Source::QueryResponseTime => info_schema::query_response_time(server, page).await,
            Source::Tables => info_schema::tables(server, options.databases.as_deref(), page).await,
            Source::Users => users::users(server, options.privileges, page).await,
            Source::Statements => perf_schema::statements(server, &options.statements, page).await,
            Source::FileInstances => {
                perf_schema::file_instances(server, &options.files, page).await
            }
            Source::MemoryEvents => {
                perf_schema::memory_events(server, &options.memory_prefix, page).await
            }
            Source::GroupMembers => replication::group_members(server, page).await,
            Source::ReplicaStatus => replication::status(server, page).await,
        }
    }
}
