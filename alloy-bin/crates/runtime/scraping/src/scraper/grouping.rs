//! [`Grouping`]: the labels of `group_by`, which keep the targets of a service on one member.

use std::hash::Hasher as _;
use std::sync::Arc;

use crate::TargetLabels;

/// The names of the labels that form a group. Without any, there are no groups. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Grouping(Arc<[String]>);

impl Grouping {
    /// Creates a grouping. The order of the names does not matter.
    pub fn new(mut names: Vec<String>) -> Self {
        names.sort();
        names.dedup();
        Grouping(names.into())
    }

    /// Returns the labels that name the group of a target. If there are none, the target is in no group.
    pub fn labels_of<'a>(
        &self,
        target: &'a TargetLabels,
    ) -> impl Iterator<Item = (&'a str, &'a str)> {
        let is_named = |name: &str| self.0.iter().any(|other| other == name);
        target.iter().filter(move |(name, _)| is_named(name))
    }

    pub(super) fn names(&self) -> &[String] {
        &self.0
    }

    /// Returns the number that the targets of one group and one zone share. IMPORTANT: members compare it.
    pub(super) fn affinity(&self, target: &TargetLabels, zone: Option<&str>) -> Option<u64> {
        if self.0.is_empty() {
            return None;
        }
        let mut labels = self.labels_of(target).peekable();
        labels.peek()?;
        let mut hasher = twox_hash::XxHash64::with_seed(0);
        for text in labels.flat_map(<[&str; 2]>::from).chain(zone) {
            hasher.write(text.as_bytes());
            hasher.write(&[0xff]);
        }
        Some(hasher.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn affinity(names: &[&str], labels: &[(&str, &str)], zone: Option<&str>) -> Option<u64> {
        let labels = labels.iter();
        let labels =
            TargetLabels::new(labels.map(|(name, value)| ((*name).into(), (*value).into())));
        Grouping::new(names.iter().map(|name| (*name).into()).collect()).affinity(&labels, zone)
    }

    #[test]
    fn targets_share_an_affinity_if_their_group_and_zone_are_the_same() {
        let pod = |job, pod| [("job", job), ("namespace", "shop"), ("pod", pod)];
        let names = ["namespace", "job"];
        let first = affinity(&names, &pod("cart", "1"), None);
        assert!(first.is_some());
        assert_eq!(
            first,
            affinity(&["job", "namespace"], &pod("cart", "2"), None)
        );
        assert_ne!(first, affinity(&names, &pod("till", "1"), None));
        assert_ne!(first, affinity(&names, &pod("cart", "1"), Some("zone-b")));
        assert_eq!(affinity(&["team"], &pod("cart", "1"), Some("zone-b")), None);
    }
}
