//! Targets that the new owner's discovery drops while they move. The endpoint is slow, so a move takes 2 s, and the old
//! owner's discovery lags, so it passes the series on.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use alloy_bin::telemetry::STALE_NAN;
use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::until_async;
use alloy_bin::testing::{Answer, Behaviour, Receiver, Targets};
use serde_json::json;

/// With so many targets, some of each kind move.
const TARGETS: usize = 48;

struct Setting {
    folder: tempfile::TempDir,
    receiver: Receiver,
    targets: Targets,
    addresses: Vec<SocketAddr>,
}

impl Setting {
    /// Every second target is down, so it has only series such as `up`.
    async fn new() -> Self {
        let targets = Targets::start(TARGETS, 1).await.expect("a free port");
        for index in (0..TARGETS).step_by(2) {
            targets.behave(index, Behaviour::Status(503));
        }
        Setting {
            folder: tempfile::tempdir().expect("a temporary folder"),
            receiver: Receiver::start().await.expect("a free port"),
            targets,
            addresses: free_addresses(2).expect("free ports"),
        }
    }

    fn start(&self, name: &str, place: usize) -> Process {
        self.list(name, 0..TARGETS);
        let config = self.folder.path().join(format!("{name}.alloy"));
        let text = format!(
            r#"local.file "a" {{
                filename       = {file:?}
                detector       = "poll"
                poll_frequency = "100ms"
            }}
            prometheus.scrape "a" {{
                targets         = encoding.from_json(local.file.a.content)
                forward_to      = [prometheus.remote_write.a.receiver]
                scrape_interval = "1s"
                scrape_timeout  = "1s"
                clustering {{
                    enabled = true
                }}
            }}
            prometheus.remote_write "a" {{
                endpoint {{
                    url = {url:?}
                    queue_config {{
                        batch_send_deadline = "100ms"
                    }}
                }}
            }}"#,
            file = self.folder.path().join(format!("{name}.json")),
            url = self.receiver.write_url(),
        );
        std::fs::write(&config, text).expect("a writable folder");
        let flags = Flags {
            config,
            folder: self.folder.path().to_owned(),
            name,
            address: self.addresses[place],
            join: &self.addresses,
        };
        Process::start(Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags)).expect("it starts")
    }

    /// Sets the targets that the discovery of a member lists.
    fn list(&self, name: &str, indexes: impl Iterator<Item = usize>) {
        let labels = |index| self.targets.target(index).0;
        let draft = self.folder.path().join("draft");
        let text = json!(Vec::from_iter(indexes.map(labels))).to_string();
        std::fs::write(&draft, text).expect("a writable folder");
        std::fs::rename(draft, self.folder.path().join(format!("{name}.json")))
            .expect("a writable folder");
    }

    /// Returns for each series of a target whether its samples are markers, in the order of their times.
    fn markers(&self, index: usize) -> Vec<Vec<bool>> {
        let instance = format!("target-{index}");
        let labels = [("instance", instance.as_str())];
        self.receiver.inspect(|recorded| {
            let series = recorded.series_with(&labels).map(|(_, series)| {
                let mut arrivals = Vec::from_iter(&series.arrivals);
                arrivals.sort_by_key(|arrival| arrival.timestamp_ms);
                let values = arrivals.iter().map(|arrival| arrival.value().to_bits());
                values.map(|bits| bits == STALE_NAN.to_bits()).collect()
            });
            series.collect()
        })
    }

    fn has_ended(&self, index: usize) -> bool {
        let series = self.markers(index);
        !series.is_empty() && series.iter().all(|series| series.last() == Some(&true))
    }

    async fn slow_down_after_first_samples(&self, agent: &Process) {
        until_async("all targets have samples", [agent], || {
            (0..TARGETS).all(|index| !self.markers(index).is_empty())
        })
        .await;
        self.receiver
            .answer(Answer::AcceptAfter(Duration::from_secs(3)));
    }

    fn assert_order(&self) {
        let counts = self.receiver.counts();
        let refused = (counts.out_of_order_samples, counts.conflicting_samples);
        assert_eq!(refused, (0, 0), "{counts:?}");
    }
}

/// Returns the names of the targets for which a member does one of these things.
fn doing(agent: &Process, activities: &[&str]) -> BTreeSet<String> {
    let answer = agent.get("/api/v0/cluster/ownership").unwrap_or_default();
    let answer: serde_json::Value = serde_json::from_str(&answer).unwrap_or_default();
    let keys = answer["keys"].as_array().into_iter().flatten();
    keys.filter(|key| activities.iter().any(|one| key["here"] == *one))
        .map(|key| key["name"].to_string())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn targets_that_are_removed_on_their_way_to_a_new_member_end_and_the_others_go_on() {
    let setting = Setting::new().await;
    let old = setting.start("old", 0);
    setting.slow_down_after_first_samples(&old).await;
    let new = setting.start("new", 1);
    until_async("targets are moving", [&old, &new], || {
        !doing(&old, &["stopping", "idle"]).is_empty()
    })
    .await;
    setting.list("new", 0..0);
    until_async("the old owner has stopped them", [&old, &new], || {
        doing(&old, &["stopping"]).is_empty()
    })
    .await;
    setting.receiver.answer(Answer::Accept);

    // The second half was dropped by mistake, so the old owner takes it back.
    let (removed, kept) = (0..TARGETS / 2, TARGETS / 2..TARGETS);
    setting.list("old", kept.clone());
    until_async("the removed targets have ended", [&old, &new], || {
        removed.clone().all(|index| setting.has_ended(index))
    })
    .await;
    let samples = |index| setting.markers(index).concat().len();
    let before = Vec::from_iter((0..TARGETS).map(samples));
    until_async("the other targets go on", [&old, &new], || {
        doing(&old, &["acting"]).len() == kept.len()
            && kept.clone().all(|index| samples(index) > before[index])
    })
    .await;
    for index in kept {
        assert!(!setting.markers(index).concat().contains(&true), "{index}");
    }
    setting.assert_order();
}

#[tokio::test(flavor = "multi_thread")]
async fn targets_that_are_removed_on_their_way_from_a_leaving_member_end() {
    let setting = Setting::new().await;
    let (mut old, new) = (setting.start("old", 0), setting.start("new", 1));
    until_async("both have targets", [&old, &new], || {
        let counts = [&old, &new].map(|agent| doing(agent, &["acting"]).len());
        counts[0] * counts[1] > 0 && counts[0] + counts[1] == TARGETS
    })
    .await;
    setting.slow_down_after_first_samples(&old).await;
    // The old owner waits for a taker of the other targets, and meanwhile withdraws the copies of those that have moved.
    let moving = 0..TARGETS / 2;
    setting.list("new", moving.clone());
    old.ask_to_end().expect("it runs");
    until_async("the listed targets are moving", [&new], || {
        let names = doing(&new, &["claiming", "acting"]);
        let is_there = |index| {
            let path = format!("/t/{index}/");
            names.iter().any(|name| name.contains(&path))
        };
        names.len() == moving.len() && moving.clone().all(is_there)
    })
    .await;
    setting.list("new", 0..0);
    until_async("the old owner has ended", [&new], || {
        !old.is_running().expect("it is a child")
    })
    .await;
    setting.receiver.answer(Answer::Accept);
    until_async("the targets that were moving have ended", [&new], || {
        moving.clone().all(|index| setting.has_ended(index))
    })
    .await;
    setting.assert_order();
}
