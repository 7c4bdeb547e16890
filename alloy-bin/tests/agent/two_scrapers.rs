//! Two members that share targets. Each has its own list of them, so their discoveries can disagree.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::until_async;
use alloy_bin::testing::{Answer, Behaviour, Receiver, Targets};
use alloy_formats::telemetry::STALE_NAN;
use serde_json::json;

/// With so many targets, some of each kind move.
pub(crate) const TARGETS: usize = 48;

pub(crate) struct Setting {
    folder: tempfile::TempDir,
    pub(crate) receiver: Receiver,
    pub(crate) targets: Targets,
    addresses: Vec<SocketAddr>,
}

impl Setting {
    /// Every second target is down, so it has only series such as `up`.
    pub(crate) async fn new() -> Self {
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

    pub(crate) fn start(&self, name: &str, place: usize) -> Process {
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
    pub(crate) fn list(&self, name: &str, indexes: impl Iterator<Item = usize>) {
        self.list_targets(name, indexes.map(|index| self.targets.target(index).0));
    }

    pub(crate) fn list_targets(
        &self,
        name: &str,
        targets: impl Iterator<Item = BTreeMap<String, String>>,
    ) {
        let draft = self.folder.path().join("draft");
        let text = json!(Vec::from_iter(targets)).to_string();
        std::fs::write(&draft, text).expect("a writable folder");
        std::fs::rename(draft, self.folder.path().join(format!("{name}.json")))
            .expect("a writable folder");
    }

    /// Returns for each series of a target whether its samples are markers, in the order of their times.
    pub(crate) fn markers(&self, index: usize) -> Vec<Vec<bool>> {
        self.markers_with(&[("instance", &format!("target-{index}"))])
    }

    pub(crate) fn markers_with(&self, labels: &[(&str, &str)]) -> Vec<Vec<bool>> {
        self.receiver.inspect(|recorded| {
            let series = recorded.series_with(labels).map(|(_, series)| {
                let mut arrivals = Vec::from_iter(&series.arrivals);
                arrivals.sort_by_key(|arrival| arrival.timestamp_ms);
                let values = arrivals.iter().map(|arrival| arrival.value().to_bits());
                values.map(|bits| bits == STALE_NAN.to_bits()).collect()
            });
            series.collect()
        })
    }

    /// Starts two members, and waits until they have shared the targets.
    pub(crate) async fn start_both(&self) -> (Process, Process) {
        let (old, new) = (self.start("old", 0), self.start("new", 1));
        until_async("both have targets", [&old, &new], || {
            let counts = [&old, &new].map(|agent| doing(agent, &["acting"]).len());
            counts[0] * counts[1] > 0 && counts[0] + counts[1] == TARGETS
        })
        .await;
        (old, new)
    }

    /// Waits until each of these targets has three more scrapes.
    pub(crate) async fn wait_for_scrapes(&self, indexes: Range<usize>, agents: &[&Process]) {
        let scrapes = |index: usize| {
            let instance = format!("target-{index}");
            let labels = [("__name__", "up"), ("instance", &instance)];
            self.markers_with(&labels).concat().len()
        };
        let before = Vec::from_iter(indexes.map(|index| (index, scrapes(index))));
        until_async("the targets are scraped", agents.iter().copied(), || {
            before
                .iter()
                .all(|(index, count)| scrapes(*index) >= count + 3)
        })
        .await;
    }

    pub(crate) fn has_ended(&self, index: usize) -> bool {
        let series = self.markers(index);
        !series.is_empty() && series.iter().all(|series| series.last() == Some(&true))
    }

    pub(crate) async fn slow_down_after_first_samples(&self, agent: &Process) {
        until_async("all targets have samples", [agent], || {
            (0..TARGETS).all(|index| !self.markers(index).is_empty())
        })
        .await;
        self.receiver
            .answer(Answer::AcceptAfter(Duration::from_secs(3)));
    }

    pub(crate) fn assert_order(&self) {
        let counts = self.receiver.counts();
        let refused = (counts.out_of_order_samples, counts.conflicting_samples);
        assert_eq!(refused, (0, 0), "{counts:?}");
    }
}

/// Returns the names of the targets for which a member does one of these things.
pub(crate) fn doing(agent: &Process, activities: &[&str]) -> BTreeSet<String> {
    let answer = agent.get("/api/v0/cluster/ownership").unwrap_or_default();
    let answer: serde_json::Value = serde_json::from_str(&answer).unwrap_or_default();
    let keys = answer["keys"].as_array().into_iter().flatten();
    keys.filter(|key| activities.iter().any(|one| key["here"] == *one))
        .map(|key| key["name"].to_string())
        .collect()
}
