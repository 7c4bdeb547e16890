//! The reply to `INFO`: lines of `field:value`. Some values are lists of `name=value`.

use std::collections::BTreeMap;

use super::arguments::Options;
use super::fields::FIELDS;
use super::series::Series;

/// The fields that are labels of `redis_instance_info`.
const DESCRIPTION: &str = "role redis_version redis_build_id redis_mode os maxmemory_policy tcp_port run_id process_id \
    master_replid valkey_version valkey_release_stage";

/// The fields of a reply.
pub(super) struct Info<'a>(BTreeMap<&'a str, &'a str>);

/// A value that is a list of `name=value`.
#[derive(Clone, Copy)]
pub(super) struct Pairs<'a>(pub(super) &'a str, pub(super) char);

impl<'a> Pairs<'a> {
    fn all(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.0.split(self.1).filter_map(|pair| pair.split_once('='))
    }

    pub(super) fn text(self, name: &str) -> &'a str {
        let found = self.all().find(|(known, _)| *known == name);
        found.map_or("", |(_, text)| text)
    }

    pub(super) fn number(self, name: &str) -> Option<f64> {
        self.text(name).parse().ok()
    }

    /// Writes the metrics whose values are in the list. Each has its name, the name in the list, and a divisor.
    pub(super) fn write(
        self,
        series: &mut Series<'_>,
        (kind, labels): (&'static str, &[(&str, &str)]),
        metrics: &[(&str, &str, f64)],
    ) {
        for (metric, name, divisor) in metrics {
            if let Some(value) = self.number(name) {
                series.put(metric, kind, labels, value / divisor);
            }
        }
    }
}

impl<'a> Info<'a> {
    pub(super) fn parse(text: &'a str) -> Self {
        Info(
            text.lines()
                .filter_map(|line| line.split_once(':'))
                .collect(),
        )
    }

    pub(super) fn is_sentinel(&self) -> bool {
        self.0.contains_key("sentinel_masters")
    }

    pub(super) fn is_cluster(&self) -> bool {
        self.text("cluster_enabled") == "1"
    }

    /// Returns the numbers of the databases that have keys.
    pub(super) fn databases(&self) -> Vec<u32> {
        let number = |field: &&str| field.strip_prefix("db")?.parse().ok();
        self.0.keys().filter_map(number).collect()
    }

    /// Returns the microseconds that a command and its subcommands have taken.
    pub(super) fn microseconds(&self, command: &str) -> f64 {
        let field = format!("cmdstat_{command}");
        let (first, end) = (format!("{field}|"), format!("{field}}}"));
        let subcommands = self
            .0
            .range(first.as_str()..end.as_str())
            .map(|(_, value)| *value);
        let all = subcommands.chain([self.text(&field)]);
        all.filter_map(|value| Pairs(value, ',').number("usec"))
            .sum()
    }

    /// Writes the fields that are plain metrics.
    pub(super) fn write_plain(&self, series: &mut Series<'_>) {
        for (field, text) in &self.0 {
            let value = match *text {
                "ok" | "true" => Some(1.0),
                "err" | "fail" | "false" => Some(0.0),
                text => text.parse().ok(),
            };
            match (FIELDS.get(field), value) {
                (Some((name, kind)), Some(value)) => series.put(name, kind, &[], value),
                (None, Some(value)) if field.starts_with("cluster_") => {
                    series.gauge(&field.replace('-', "_"), &[], value);
                }
                _ => {}
            }
        }
    }

    pub(super) fn write(&self, series: &mut Series<'_>, options: &Options) {
        self.write_plain(series);
        for (field, text) in &self.0 {
            self.write_list(field, Pairs(text, ','), series);
        }
        let labels = DESCRIPTION
            .split(' ')
            .map(|field| (field, self.text(field)));
        let labels: Vec<_> = labels.filter(|(_, text)| !text.is_empty()).collect();
        series.gauge("instance_info", &labels, 1.0);
        let now_s = alloy_system::now_ns() / 1_000_000_000;
        let uptime = self.number("uptime_in_seconds");
        let system = self.number("total_system_memory");
        for (name, value) in [
            (
                "start_time_seconds",
                uptime.map(|uptime| now_s as f64 - uptime),
            ),
            (
                "latest_fork_seconds",
                self.number("latest_fork_usec").map(|us| us / 1e6),
            ),
            (
                "total_system_memory_bytes",
                system.filter(|_| options.shows_system),
            ),
        ] {
            if let Some(value) = value {
                series.gauge(name, &[], value);
            }
        }
        if self.0.contains_key("master_host") {
            self.write_master(series);
        }
    }

    /// Writes a field whose name has a variable part, and whose value is a list.
    fn write_list(&self, field: &str, pairs: Pairs<'_>, series: &mut Series<'_>) {
        let is_numbered = |start| {
            field
                .strip_prefix(start)
                .is_some_and(|rest| rest.parse::<u32>().is_ok())
        };
        if let Some(command) = field.strip_prefix("cmdstat_") {
            let metrics = [
                ("commands_total", "calls", 1.0),
                ("commands_duration_seconds_total", "usec", 1e6),
                ("commands_rejected_calls_total", "rejected_calls", 1.0),
                ("commands_failed_calls_total", "failed_calls", 1.0),
            ];
            pairs.write(series, ("counter", &[("cmd", command)]), &metrics);
        } else if let Some(command) = field.strip_prefix("latency_percentiles_usec_") {
            let calls = Pairs(self.text(&format!("cmdstat_{command}")), ',');
            let quantile = |(name, value): (&str, &str)| {
                Some((name.get(1..)?.parse().ok()?, value.parse().ok()?))
            };
            if let Some(totals) = calls.number("usec").zip(calls.number("calls")) {
                let quantiles = pairs.all().filter_map(quantile);
                series.summary(
                    "latency_percentiles_usec",
                    &[("cmd", command)],
                    quantiles,
                    totals,
                );
            }
        } else if let Some(error) = field.strip_prefix("errorstat_") {
            pairs.write(
                series,
                ("counter", &[("err", error)]),
                &[("errors_total", "count", 1.0)],
            );
        } else if is_numbered("db") {
            let metrics = [
                ("db_keys", "keys", 1.0),
                ("db_keys_expiring", "expires", 1.0),
                ("db_keys_cached", "cached_keys", 1.0),
                ("db_avg_ttl_seconds", "avg_ttl", 1e3),
            ];
            pairs.write(series, ("gauge", &[("db", field)]), &metrics);
        } else if is_numbered("slave") {
            let labels = [
                ("slave_ip", "ip"),
                ("slave_port", "port"),
                ("slave_state", "state"),
            ];
            let labels = labels.map(|(label, name)| (label, pairs.text(name)));
            let metrics = [
                ("connected_slave_offset_bytes", "offset", 1.0),
                ("connected_slave_lag_seconds", "lag", 1.0),
            ];
            pairs.write(series, ("gauge", &labels), &metrics);
        } else if is_numbered("master") {
            let labels = [
                ("master_name", "name"),
                ("master_address", "address"),
                ("master_status", "status"),
            ];
            let labels = labels.map(|(label, name)| (label, pairs.text(name)));
            series.gauge(
                "sentinel_master_status",
                &labels,
                f64::from(pairs.text("status") == "ok"),
            );
            let metrics = [
                ("sentinel_master_slaves", "slaves", 1.0),
                ("sentinel_master_sentinels", "sentinels", 1.0),
            ];
            pairs.write(series, ("gauge", &labels[..2]), &metrics);
        }
    }

    /// Writes the state of a replica's link to its master.
    fn write_master(&self, series: &mut Series<'_>) {
        let labels = [
            ("master_host", self.text("master_host")),
            ("master_port", self.text("master_port")),
            ("read_only", self.text("slave_read_only")),
        ];
        series.gauge("slave_info", &labels, 1.0);
        let is_up = self.text("master_link_status") == "up";
        series.gauge("master_link_up", &labels[..2], f64::from(is_up));
        for field in [
            "master_last_io_seconds_ago",
            "master_sync_in_progress",
            "slave_repl_offset",
        ] {
            if let Some(value) = self.number(field) {
                series.gauge(field, &labels[..2], value);
            }
        }
    }

    fn text(&self, field: &str) -> &'a str {
        self.0.get(field).copied().unwrap_or_default()
    }

    fn number(&self, field: &str) -> Option<f64> {
        self.text(field).parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_command_includes_only_its_own_subcommands() {
        let text = "# Commandstats\r\ncmdstat_get:calls=1,usec=1\r\ncmdstat_getset:calls=1,usec=20\r\n\
            cmdstat_config|get:calls=1,usec=300\r\ncmdstat_config|set:calls=1,usec=4000\r\n\
            # Keyspace\r\ndb0:keys=1\r\ndb12:keys=1\r\n";
        let info = Info::parse(text);
        let times = ["get", "config", "config|get", "set"].map(|name| info.microseconds(name));
        assert_eq!(times, [1.0, 4300.0, 300.0, 0.0]);
        assert_eq!(info.databases(), [0, 12]);
    }
}
