//! The masters that a sentinel watches.

use super::series::Series;
use super::server::{Fields, Refusal, Server, number, text};

/// The metrics of a master, with their fields and divisors.
const OF_MASTER: [(&str, &str, f64); 6] = [
    ("setting_ckquorum", "quorum", 1.0),
    ("setting_failover_timeout", "failover-timeout", 1.0),
    ("setting_parallel_syncs", "parallel-syncs", 1.0),
    (
        "setting_down_after_milliseconds",
        "down-after-milliseconds",
        1.0,
    ),
    ("config_epoch", "config-epoch", 1.0),
    ("last_ok_ping_reply_seconds", "last-ok-ping-reply", 1e3),
];

pub(super) async fn masters(server: &mut Server, series: &mut Series<'_>) -> anyhow::Result<()> {
    for master in server.ask::<Vec<Fields>>(&["SENTINEL", "MASTERS"]).await? {
        let [name, ip, port] = ["name", "ip", "port"].map(|field| text(master.get(field)));
        let address = format!("{ip}:{port}");
        let labels = [("master_name", &*name), ("master_address", &address)];
        for (metric, field, divisor) in OF_MASTER {
            let value = number(master.get(field)) / divisor;
            series.gauge(&format!("sentinel_master_{metric}"), &labels, value);
        }
        let (status, message) = match server.text(&["SENTINEL", "CKQUORUM", &name]).await {
            Ok(message) => (1.0, message),
            Err(error) => (0.0, error.downcast::<Refusal>()?.to_string()),
        };
        series.gauge(
            "sentinel_master_ckquorum_status",
            &[labels[0], ("message", &message)],
            status,
        );
        // The list of the sentinels lacks the one that answers.
        for (kind, unlisted) in [("sentinels", 1), ("slaves", 0)] {
            let all: Vec<Fields> = server.ask(&["SENTINEL", kind, &name]).await?;
            let is_up = |one: &&Fields| !text(one.get("flags")).contains("_down");
            let count = all.iter().filter(is_up).count() + unlisted;
            series.gauge(&format!("sentinel_master_ok_{kind}"), &labels, count as f64);
        }
        series.part.check()?;
    }
    Ok(())
}
