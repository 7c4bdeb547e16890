//! The built-in queries, with the collectors' names and defaults of postgres_exporter. A column's name is that of its label,
//! or the end of its metric's name. The column `_` is the metric without such an end. A dot before a name tells a metric from
//! the label with that name.

use super::arguments::{Options, Statements};
use super::array_of;
use super::custom::Query;
use super::rows::{Rows, Usage};
use super::session::{Session, Version};
use crate::database::link::Part;

/// The collectors that only postgres_exporter has.
pub(super) const ELSEWHERE: [&str; 4] = [
    "buffercache_summary",
    "process_idle",
    "stat_wal_receiver",
    "xlog_location",
];

/// The columns that are labels.
const LABELS: &str = "application_name backend_type client_addr database datid datname indexrelname mode phase query \
    queryid relname rolname schemaname slot_name slot_type state user usename wait_event wait_event_type wal_status";
/// The current position in the server's WAL, in bytes.
const WAL_BYTES: &str = "(CASE WHEN pg_is_in_recovery() THEN pg_last_wal_receive_lsn() ELSE pg_current_wal_lsn() END - '0/0')";

/// Some queries, whose metrics begin with the same name.
pub(super) struct Collector {
    pub(super) name: &'static str,
    pub(super) by_default: bool,
    /// The beginnings of the names of the columns that are counters. The others are gauges.
    counters: &'static [&'static str],
    /// Returns the queries for a major version of the server.
    queries: fn(u32, &Options) -> Vec<String>,
}

const ALL: &[&str] = &[""];

/// The views that are read on each server. Their series have the label `server`.
pub(super) const OF_EACH_SERVER: &[Collector] = &[
    by_default("pg_stat_activity", &[], |_, _| {
        vec!["SELECT d.datname, s.state, a.usename, a.application_name, a.backend_type, a.wait_event_type, a.wait_event, \
                count(a.pid) AS count, coalesce(max(extract(epoch FROM now() - a.xact_start)), 0) AS max_tx_duration \
            FROM pg_database d \
            CROSS JOIN unnest(ARRAY['active', 'idle', 'idle in transaction', 'idle in transaction (aborted)', \
                'fastpath function call', 'disabled']) AS s(state) \
            LEFT JOIN pg_stat_activity a ON a.datid = d.oid AND a.state = s.state AND a.pid <> pg_backend_pid() \
            GROUP BY 1, 2, 3, 4, 5, 6, 7".to_owned()]
    }),
    by_default("pg_stat_archiver", &["archived", "failed"], |_, _| {
        vec!["SELECT archived_count, failed_count, extract(epoch FROM now() - last_archived_time) AS last_archive_age \
            FROM pg_stat_archiver".to_owned()]
    }),
    by_default("pg_stat_database_conflicts", ALL, |_, _| {
        vec!["SELECT * FROM pg_stat_database_conflicts".to_owned()]
    }),
    by_default("pg_stat_replication", &[], |major, _| {
        let reply = if major >= 12 { ", reply_time" } else { "" };
        // Two replicas without slots may differ only in their processes.
        vec![format!(
            "SELECT application_name, client_addr, state, coalesce(slot_name, pid::text) AS slot_name, \
                {WAL_BYTES} AS pg_current_wal_lsn_bytes, {WAL_BYTES} - (replay_lsn - '0/0') AS pg_wal_lsn_diff{reply} \
            FROM pg_stat_replication LEFT JOIN pg_replication_slots ON active_pid = pid"
        )]
    }),
    by_default("pg_replication_slots", &[], |_, _| {
        vec![format!(
            "SELECT slot_name, database, active, {WAL_BYTES} - (restart_lsn - '0/0') AS pg_wal_lsn_diff \
            FROM pg_replication_slots"
        )]
    }),
];

/// The collectors, which read the first server. Those that can wait for locks or for the disk come last.
pub(super) const COLLECTORS: &[Collector] = &[
    by_choice("database_wraparound", &[], |_, _| {
        vec!["SELECT datname, age(datfrozenxid) AS age_datfrozenxid_seconds, mxid_age(datminmxid) AS age_datminmxid_seconds \
            FROM pg_database WHERE datallowconn".to_owned()]
    }),
    by_default("locks", &[], |_, _| {
        vec!["SELECT d.datname, m.mode, count(l.mode) AS count FROM pg_database d \
            CROSS JOIN unnest(ARRAY['accesssharelock', 'rowsharelock', 'rowexclusivelock', 'shareupdateexclusivelock', \
                'sharelock', 'sharerowexclusivelock', 'exclusivelock', 'accessexclusivelock', 'sireadlock']) AS m(mode) \
            LEFT JOIN pg_locks l ON l.database = d.oid AND lower(l.mode) = m.mode GROUP BY 1, 2".to_owned()]
    }),
    by_choice("long_running_transactions", &[], |_, _| {
        vec!["SELECT count(*) AS _, coalesce(max(extract(epoch FROM clock_timestamp() - xact_start)), 0) AS oldest_timestamp_seconds \
            FROM pg_stat_activity WHERE xact_start IS NOT NULL AND state IS DISTINCT FROM 'idle' \
                AND query NOT LIKE 'autovacuum:%' AND pid <> pg_backend_pid()".to_owned()]
    }),
    by_choice("postmaster", &[], |_, _| {
        vec![
            "SELECT extract(epoch FROM pg_postmaster_start_time()) AS start_time_seconds"
                .to_owned(),
        ]
    }),
    by_default("replication", &[], |_, _| {
        vec!["SELECT pg_is_in_recovery() AS is_replica, age AS last_replay_seconds, \
                CASE WHEN NOT pg_is_in_recovery() OR pg_last_wal_receive_lsn() = pg_last_wal_replay_lsn() THEN 0 ELSE age END AS lag_seconds \
            FROM (SELECT greatest(extract(epoch FROM now() - pg_last_xact_replay_timestamp()), 0) AS age) AS replay".to_owned()]
    }),
    by_default("replication_slot", &[], replication_slots),
    by_default("roles", &[], |_, _| {
        vec!["SELECT rolname, rolconnlimit AS connection_limit FROM pg_roles".to_owned()]
    }),
    by_choice("stat_activity_autovacuum", &[], |_, _| {
        vec!["SELECT split_part(query, '.', 2) AS relname, extract(epoch FROM xact_start) AS timestamp_seconds \
            FROM pg_stat_activity WHERE query LIKE 'autovacuum:%'".to_owned()]
    }),
    by_default("stat_bgwriter", ALL, |major, _| {
        let checkpoints = "checkpoints_timed checkpoints_req checkpoint_write_time checkpoint_sync_time buffers_checkpoint \
            buffers_backend buffers_backend_fsync";
        let moved = if major < 17 { checkpoints } else { "" };
        vec![totals(
            "pg_stat_bgwriter",
            &format!("buffers_clean maxwritten_clean buffers_alloc {moved}"),
        )]
    }),
    by_choice("stat_checkpointer", ALL, |major, _| {
        let columns = "num_timed num_requested restartpoints_timed restartpoints_req restartpoints_done write_time sync_time \
            buffers_written";
        Vec::from_iter((major >= 17).then(|| totals("pg_stat_checkpointer", columns)))
    }),
    by_default(
        "stat_database",
        &[
            "active",
            "blk",
            "conflicts",
            "deadlocks",
            "stats",
            "temp",
            "tup",
            "xact",
        ],
        |major, _| {
            let active = if major >= 14 {
                ", active_time / 1000 AS active_time_seconds_total"
            } else {
                ""
            };
            vec![format!(
                "SELECT datid, datname, numbackends, xact_commit, xact_rollback, blks_read, blks_hit, tup_returned, \
                tup_fetched, tup_inserted, tup_updated, tup_deleted, conflicts, temp_files, temp_bytes, deadlocks, \
                blk_read_time, blk_write_time, coalesce(stats_reset, 'epoch') AS stats_reset{active} \
            FROM pg_stat_database WHERE datname IS NOT NULL"
            )]
        },
    ),
    by_default("stat_progress_vacuum", &[], vacuums),
    by_choice("stat_statements", ALL, |major, options| {
        statements(major, &options.statements)
    }),
    by_choice("statio_user_indexes", ALL, |_, _| {
        vec!["SELECT schemaname, relname, indexrelname, idx_blks_read AS idx_blks_read_total, idx_blks_hit AS idx_blks_hit_total \
            FROM pg_statio_user_indexes".to_owned()]
    }),
    by_default("statio_user_tables", ALL, |_, _| {
        let kinds = ["heap", "idx", "toast", "tidx"].map(|kind| {
            format!("coalesce({kind}_blks_read, 0) AS {kind}_blocks_read, coalesce({kind}_blks_hit, 0) AS {kind}_blocks_hit")
        });
        vec![format!(
            "SELECT current_database() AS datname, schemaname, relname, {} FROM pg_statio_user_tables",
            kinds.join(", ")
        )]
    }),
    by_default("wal", &[], |_, _| {
        vec!["SELECT count(*) AS segments, sum(size) AS size_bytes FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'".to_owned()]
    }),
    by_default("database", &[], |_, options| {
        vec![format!(
            "SELECT datname, datconnlimit AS connection_limit, pg_database_size(oid) AS size_bytes \
            FROM pg_database WHERE datname <> ALL({})",
            array_of(&options.denied)
        )]
    }),
    by_default(
        "stat_user_tables",
        &["analyze", "auto", "idx", "n_tup", "seq", "vacuum"],
        |_, _| {
            let times = ["vacuum", "autovacuum", "analyze", "autoanalyze"]
            .map(|work| format!("{work}_count, coalesce(floor(extract(epoch FROM last_{work})), 0) AS last_{work}"));
            vec![format!(
                "SELECT current_database() AS datname, schemaname, relname, seq_scan, seq_tup_read, \
                coalesce(idx_scan, 0) AS idx_scan, coalesce(idx_tup_fetch, 0) AS idx_tup_fetch, n_tup_ins, n_tup_upd, n_tup_del, \
                n_tup_hot_upd, n_live_tup, n_dead_tup, n_mod_since_analyze, {}, \
                pg_indexes_size(relid) AS index_size_bytes, pg_table_size(relid) AS table_size_bytes \
            FROM pg_stat_user_tables",
                times.join(", ")
            )]
        },
    ),
];

const fn by_default(
    name: &'static str,
    counters: &'static [&'static str],
    queries: fn(u32, &Options) -> Vec<String>,
) -> Collector {
    Collector {
        name,
        by_default: true,
        counters,
        queries,
    }
}

const fn by_choice(
    name: &'static str,
    counters: &'static [&'static str],
    queries: fn(u32, &Options) -> Vec<String>,
) -> Collector {
    Collector {
        by_default: false,
        ..by_default(name, counters, queries)
    }
}

impl Collector {
    /// Sends the queries. `server` is the value of that label, if the series have it.
    pub(super) async fn read(
        &self,
        session: &mut Session<'_>,
        version: &Version,
        (options, custom): (&Options, &[Query]),
        server: Option<&str>,
    ) -> anyhow::Result<Part> {
        let prefix = format!("pg_{}", self.name.trim_start_matches("pg_"));
        let mut part = Part::new();
        for query in (self.queries)(version.number / 10_000, options) {
            let mut rows = Rows {
                prefix: &prefix,
                server,
                // Older files of queries have metrics that are built in now. A sum would count them twice.
                describe: |column: &str| match custom
                    .iter()
                    .any(|own| own.has_metric(&prefix, column))
                {
                    true => (Usage::Discard, String::new()),
                    false => self.describe(column),
                },
                types: Vec::new(),
                columns: Vec::new(),
            };
            let reading = session.each_row(&query, |row| rows.write(row, &mut part));
            reading.await?;
        }
        Ok(part)
    }

    fn describe(&self, column: &str) -> (Usage, String) {
        let usage = if LABELS.split(' ').any(|label| label == column) {
            Usage::Label
        } else if self.counters.iter().any(|start| column.starts_with(start)) {
            Usage::Number("counter")
        } else {
            Usage::Number("gauge")
        };
        (
            usage,
            format!("A statistic of PostgreSQL, from {}.", self.name),
        )
    }
}

/// Returns the query of a view with one row of counters.
fn totals(view: &str, columns: &str) -> String {
    let columns = columns.split_ascii_whitespace();
    let columns: String = columns
        .map(|name| format!("{name} AS {name}_total, "))
        .collect();
    format!("SELECT {columns}coalesce(stats_reset, 'epoch') AS stats_reset_total FROM {view}")
}

fn replication_slots(major: u32, _: &Options) -> Vec<String> {
    let from =
        |columns: &str| format!("SELECT slot_name, slot_type, {columns} FROM pg_replication_slots");
    let mut queries = vec![from(&format!(
        "coalesce({WAL_BYTES}, 0) AS slot_current_wal_lsn, active AS slot_is_active, \
        CASE WHEN active THEN coalesce(confirmed_flush_lsn - '0/0', 0) END AS slot_confirmed_flush_lsn"
    ))];
    if major >= 13 {
        queries.push(from("safe_wal_size AS safe_wal_size_bytes"));
        queries.push(from("wal_status, 1 AS \".wal_status\"") + " WHERE wal_status IS NOT NULL");
    }
    queries
}

fn vacuums(major: u32, _: &Options) -> Vec<String> {
    let from = |columns: &str| {
        format!(
            "SELECT datname, relid::regclass AS relname, {columns} FROM pg_stat_progress_vacuum v"
        )
    };
    let (room, used) = match major {
        ..17 => ("max_dead_tuples", "num_dead_tuples"),
        _ => ("max_dead_tuple_bytes", "dead_tuple_bytes"),
    };
    // Without the privilege, the server hides the table of a vacuum.
    let progress = from(&format!(
        "heap_blks_total AS heap_blks, heap_blks_scanned, heap_blks_vacuumed, index_vacuum_count AS index_vacuums, \
        {room} AS max_dead_tuples, {used} AS num_dead_tuples"
    )) + " WHERE relid IS NOT NULL";
    let phases = from("p.phase, p.phase = v.phase AS \".phase\"")
        + " CROSS JOIN unnest(ARRAY['initializing', 'scanning heap', 'vacuuming indexes', 'vacuuming heap', \
            'cleaning up indexes', 'truncating heap', 'performing final cleanup']) AS p(phase) WHERE relid IS NOT NULL";
    vec![progress, phases]
}

/// Returns the queries of the statements that have taken the longest.
fn statements(major: u32, options: &Statements) -> Vec<String> {
    let time = if major >= 13 {
        "total_exec_time"
    } else {
        "total_time"
    };
    let blocks = if major >= 17 { "shared_blk" } else { "blk" };
    let (databases, users) = (
        array_of(&options.excluded_databases),
        array_of(&options.excluded_users),
    );
    // A statement has two rows if it also runs inside a function.
    let longest = |has_text: bool, more: &str| {
        format!(
            "SELECT pg_get_userbyid(userid) AS \"user\", datname, coalesce(queryid::text, 'unknown') AS queryid, {more}\
            sum(calls) AS calls_total, sum({time}) / 1000 AS seconds_total, sum(rows) AS rows_total, \
            sum({blocks}_read_time) / 1000 AS block_read_seconds_total, sum({blocks}_write_time) / 1000 AS block_write_seconds_total \
        FROM pg_stat_statements({has_text}) JOIN pg_database d ON d.oid = dbid \
        WHERE datname <> ALL({databases}) AND pg_get_userbyid(userid) <> ALL({users}) \
        GROUP BY 1, 2, 3 ORDER BY seconds_total DESC LIMIT {}",
            options.limit
        )
    };
    let texts = options.text_length.map(|length| {
        let all = longest(true, &format!("left(min(query), {length}) AS query, "));
        format!("SELECT queryid, coalesce(min(query), 'unknown') AS query, 1 AS query_id FROM ({all}) AS longest GROUP BY 1")
    });
    [longest(false, "")].into_iter().chain(texts).collect()
}
