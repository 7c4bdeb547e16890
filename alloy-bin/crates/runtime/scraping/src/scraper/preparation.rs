//! [`Preparation`]: turns the labels of a discovered target into its URL, labels, pace and zone.

use std::sync::Arc;

use super::grouping::Grouping;
use super::{Options, Pace};
use crate::{Common, Spec, SpecError};
use alloy_component::{SharedTarget, Target, label, read_label_set};
use alloy_config::Pairs;
use alloy_ownership::ZoneLabels;
use alloy_relabel::{LabelSet, Rules};

/// The labels with which vmagent gives a target a setting. They come from files and URLs that the converter does not read.
pub(super) const SETTINGS_OF_VMAGENT: [&str; 5] = [
    "__tenant_id__",
    "__series_limit__",
    "__sample_limit__",
    "__label_limit__",
    "__max_scrape_size__",
];

/// The arguments of a job that determine its targets. The result for a target depends on nothing else, so it can be
/// computed again instead of being kept.
#[derive(PartialEq)]
pub struct Preparation {
    /// The name of the job, which is unique within its component.
    pub(super) name: Box<str>,
    common: Common,
    pace: Pace,
    zone_labels: ZoneLabels,
    pub(super) grouping: Grouping,
    rules: Vec<Rules>,
    pub(super) digest: Option<u64>,
}

/// A target that can be scraped.
pub struct Prepared {
    /// The key, the URL and the labels.
    pub spec: Spec,
    /// The interval and the timeout.
    pub pace: Pace,
    /// The zone whose members are preferred.
    pub zone: Option<Arc<str>>,
    /// True if the target has one of [`SETTINGS_OF_VMAGENT`].
    pub(super) has_ignored_setting: bool,
    /// The number that the targets of its group and zone share.
    pub(super) affinity: Option<u64>,
}

impl Preparation {
    /// Creates the preparation of a job without relabeling rules.
    pub fn new(
        name: &str,
        options: &Options,
        excluded_labels: &[String],
        zone_labels: &ZoneLabels,
    ) -> Self {
        Preparation {
            name: name.into(),
            common: options.common(name, excluded_labels),
            pace: options.pace(),
            zone_labels: zone_labels.clone(),
            grouping: Grouping::default(),
            rules: Vec::new(),
            digest: None,
        }
    }

    /// Adds relabeling rules. As in Prometheus, they see the job's settings as labels, and may change them.
    #[must_use]
    pub fn with_rules(self, rules: Vec<Rules>) -> Self {
        Preparation { rules, ..self }
    }

    /// Sets a digest of all settings but the URL and the pace. Of the jobs with the same digest, only one scrapes a page.
    #[must_use]
    pub fn with_digest(self, digest: Option<u64>) -> Self {
        Preparation { digest, ..self }
    }

    /// Returns the digest of the labels that give targets their zones and groups.
    pub(super) fn setting(&self) -> u64 {
        self.zone_labels.setting(self.grouping.names())
    }

    /// Keeps the targets of each group on one member.
    #[must_use]
    pub fn with_grouping(self, grouping: Grouping) -> Self {
        Preparation { grouping, ..self }
    }

    pub(super) fn excluded_labels(&self) -> &[String] {
        &self.common.excluded_labels
    }

    /// Returns the prepared target, or `None` if a rule drops it.
    pub fn prepare(&self, target: &SharedTarget) -> Result<Option<Prepared>, SpecError> {
        target.read(|pairs| {
            if self.rules.is_empty() {
                return self.finish(pairs, &self.common).map(Some);
            }
            self.relabel(pairs)
        })
    }

    fn relabel(&self, pairs: &Pairs<'_>) -> Result<Option<Prepared>, SpecError> {
        let interval = format!("{}ms", self.pace.interval.as_millis());
        let timeout = format!("{}ms", self.pace.timeout.as_millis());
        let mut settings = vec![
            ("job", &*self.name),
            ("__scheme__", &self.common.scheme),
            ("__metrics_path__", &self.common.path),
            ("__scrape_interval__", &interval),
            ("__scrape_timeout__", &timeout),
        ];
        let params = self.common.params.chunk_by(|one, other| one.0 == other.0);
        let params: Vec<_> = params
            .map(|values| (format!("__param_{}", values[0].0), values))
            .collect();
        settings.extend(params.iter().map(|(name, values)| (&**name, &*values[0].1)));
        settings.retain(|(name, _)| label(pairs, name).is_none());

        let mut labels = LabelSet::new(pairs.iter().copied().chain(settings));
        if !self.rules.iter().all(|rules| rules.apply(&mut labels)) {
            return Ok(None);
        }
        // A parameter with several values is no part of the target's key, unless a rule has changed it.
        for (name, values) in &params {
            if values.len() > 1 && labels.get(name) == values[0].1 {
                labels.set(name, "");
            }
        }
        // A scheme or a path that a rule has removed does not come back.
        let common = Common {
            scheme: String::new(),
            path: String::new(),
            ..self.common.clone()
        };
        read_label_set(labels, |pairs| self.finish(pairs, &common)).map(Some)
    }

    fn finish(&self, pairs: &Pairs<'_>, common: &Common) -> Result<Prepared, SpecError> {
        let lasting = pairs
            .iter()
            .filter(|(name, _)| !name.starts_with("__meta_"));
        let target = Target::from_pairs(lasting.copied());
        let pace =
            Pace::of(&target, self.pace).map_err(|reason| SpecError::new(&target, reason))?;
        let spec = Spec::new(&target, common)?;
        let zone = self.zone_labels.zone(|name| label(pairs, name));
        Ok(Prepared {
            has_ignored_setting: SETTINGS_OF_VMAGENT
                .iter()
                .any(|name| target.get(name).is_some()),
            affinity: self.grouping.affinity(&spec.labels, zone.as_deref()),
            pace,
            spec,
            zone,
        })
    }
}
