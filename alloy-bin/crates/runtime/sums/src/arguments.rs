//! [`Arguments`]: the sums, the budget and the groups of a component that scrapes.

use std::time::Duration;

use crate::rule::{COMMA, Rule};
use alloy_config::{Body, Decode};
use alloy_ownership::Sharing;
use alloy_scraping::Grouping;
use alloy_scraping::scraper::Clustering;

/// The most `aggregate` blocks of a component. Each new series is compared with all of them.
const RULES_MAX: usize = 1000;
const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// The arguments that all components that scrape have in common.
#[derive(Debug, Clone, PartialEq)]
pub struct Arguments {
    pub(crate) rules: Vec<Rule>,
    /// The time between two samples of a sum. `None`: it is that of the sum's most frequent target.
    pub(crate) interval: Option<Duration>,
    /// The time between two writes while there is no target.
    pub(crate) idle_interval: Duration,
    pub(crate) series_limit: Option<usize>,
    pub(crate) grouping: Grouping,
}

impl Arguments {
    /// Reads these arguments, and the block `clustering`, which has one of them.
    pub fn read(body: &mut Body<'_>, scrape_interval: Duration) -> (Clustering, Self) {
        let block: Option<GroupedClustering> = body.block("clustering");
        let GroupedClustering(mut clustering, grouping) = block.unwrap_or_default();
        let mut arguments = Arguments {
            rules: Vec::new(),
            interval: None,
            idle_interval: scrape_interval,
            series_limit: None,
            grouping,
        };
        if !cfg!(feature = "enabled") {
            refuse(body, &["aggregate_interval", "series_limit"]);
            if !body
                .blocks_of(&["aggregate"], |_, body| body.skip_rest())
                .is_empty()
            {
                body.error(not_in_build("aggregate"));
            }
            return (clustering, arguments);
        }
        arguments.rules = body.blocks("aggregate");
        if arguments.rules.len() > RULES_MAX {
            body.error(format!(
                "there are more than {RULES_MAX} blocks `aggregate`; let one match several metrics"
            ));
        }
        // Agents that only hand over scrape all targets each. Equal raw series collide in the store, but sums would add up.
        if body.is_turned_off("clustering") && arguments.has_rules() && !clustering.is_declined {
            clustering.sharing = Sharing::Clustered;
        }
        let interval: Option<Duration> = body.optional("aggregate_interval", None);
        if interval.is_some_and(|interval| interval < INTERVAL_MIN) {
            body.error_at("aggregate_interval", "must be at least 100ms");
        }
        arguments.interval = interval;
        arguments.series_limit = Some(body.optional("series_limit", 0)).filter(|limit| *limit > 0);
        (clustering, arguments)
    }

    /// Returns the labels of `group_by`.
    pub fn grouping(&self) -> Grouping {
        self.grouping.clone()
    }

    /// Returns true if the component has an `aggregate`.
    pub fn has_rules(&self) -> bool {
        cfg!(feature = "enabled") && !self.rules.is_empty()
    }

    /// Returns the time between two samples of the sums of a target with this scrape interval.
    pub(crate) fn interval_ms(&self, of_scrapes: Duration) -> i64 {
        let interval = self.interval.unwrap_or(of_scrapes);
        interval.max(INTERVAL_MIN).as_millis() as i64
    }

    /// Returns true if the component has sums or a budget.
    pub(crate) fn reduces(&self) -> bool {
        cfg!(feature = "enabled") && (!self.rules.is_empty() || self.series_limit.is_some())
    }
}

/// A block `clustering` with its `group_by`.
#[derive(Default)]
struct GroupedClustering(Clustering, Grouping);

impl Decode for GroupedClustering {
    fn decode(body: &mut Body<'_>) -> Self {
        let clustering = Clustering::decode(body);
        if !cfg!(feature = "enabled") {
            refuse(body, &["group_by"]);
            return GroupedClustering(clustering, Grouping::default());
        }
        let names: Vec<String> = body.optional("group_by", Vec::new());
        for name in &names {
            if name.is_empty() || name.starts_with("__") {
                body.error_at("group_by", format!("samples have no label {name:?}; copy it to one such as \"namespace\" with a rule, and name that"));
            } else if name.contains(',') {
                body.error_at("group_by", COMMA);
            } else if clustering.excluded_labels.contains(name) {
                body.error_at("group_by", format!("{name:?} is in excluded_labels, so members would disagree on the groups; remove it from one of the lists"));
            }
        }
        GroupedClustering(clustering, Grouping::new(names))
    }
}

fn refuse(body: &mut Body<'_>, names: &[&str]) {
    for name in names {
        let value: Option<alloy_config::Value> = body.optional(name, None);
        if value.is_some() {
            body.error_at(name, not_in_build(name));
        }
    }
}

fn not_in_build(name: &str) -> String {
    format!("{name} is not in this build, which was made without the feature \"sums\"")
}
