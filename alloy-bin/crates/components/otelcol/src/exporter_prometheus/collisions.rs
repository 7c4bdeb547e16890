//! Finds resources that write the same series. Only `job` and `instance` of a resource become labels, so the values of two
//! pods without a `service.instance.id` alternate in one series.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use alloy_formats::telemetry::SampleBatch;
use alloy_system::Fault;

pub(super) const COLLISION: Fault = Fault::error(
    "Several resources write the same series",
    "resources with the same job and instance write the same series, whose values are therefore wrong",
    "Give each sender a service.instance.id, or set resource_to_telemetry_conversion. For span metrics, add them up with \
     resource_metrics_key_attributes = [\"service.name\"].",
);

/// The most resources that are remembered for one job and instance, and the most series of one of them.
const RESOURCES_MAX: usize = 64;
const SERIES_MAX: usize = 1000;
/// The time between two comparisons of series, which have to read all labels.
const INTERVAL: Duration = Duration::from_secs(60);

/// The resources with one job and instance.
#[derive(Default)]
pub(super) struct Collisions {
    /// The hashes of their attributes, the latest one last.
    resources: Vec<u64>,
    /// A resource that has come back after another one, and the hashes of its series.
    suspect: Option<(u64, HashSet<u64>)>,
    compared: Option<Instant>,
}

impl Collisions {
    /// Returns a series of this resource that another one writes, too. A resource that replaces another is no collision.
    pub(super) fn find(
        &mut self,
        resource: u64,
        samples: &SampleBatch,
        now: Instant,
    ) -> Option<String> {
        if self.resources.last() == Some(&resource) {
            return None;
        }
        let known = self.resources.iter().position(|other| *other == resource);
        if known.is_some() || self.resources.len() == RESOURCES_MAX {
            self.resources.remove(known.unwrap_or(0));
        }
        self.resources.push(resource);
        if known.is_none()
            || self
                .compared
                .is_some_and(|compared| now < compared + INTERVAL)
        {
            return None;
        }
        let all = samples.iter().map(|sample| sample.labels);
        let mut series = all.filter(|labels| {
            !matches!(
                labels.get("__name__"),
                Some("target_info" | "otel_scope_info")
            )
        });
        match self.suspect.take().filter(|(other, _)| *other != resource) {
            Some((_, others)) => {
                self.compared = Some(now);
                series
                    .find(|labels| others.contains(&labels.fingerprint()))
                    .map(|labels| labels.to_string())
            }
            None => {
                self.suspect = Some((
                    resource,
                    series
                        .take(SERIES_MAX)
                        .map(|labels| labels.fingerprint())
                        .collect(),
                ));
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_formats::telemetry::Labels;

    #[test]
    fn only_resources_that_take_turns_in_a_series_collide() {
        let collides = |messages: &[(u64, &str)]| {
            let mut collisions = Collisions::default();
            messages.iter().any(|(resource, name)| {
                let mut samples = SampleBatch::new(0);
                samples.push_labels(Labels::new([("__name__", name)]).as_ref());
                samples.push_value(1, 1.0);
                collisions
                    .find(*resource, &samples, Instant::now())
                    .is_some()
            })
        };
        assert!(collides(&[(1, "a"), (2, "a"), (1, "a"), (2, "a")]));
        assert!(
            !collides(&[(1, "a"), (2, "b"), (1, "a"), (2, "b")]),
            "they have different series"
        );
        assert!(
            !collides(&[(1, "a"), (2, "a"), (2, "a"), (3, "a"), (4, "a")]),
            "the sender has restarted"
        );
    }
}
