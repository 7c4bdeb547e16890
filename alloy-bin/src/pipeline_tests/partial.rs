//! Expectations with `partial: true`, whose records name only the labels, the metadata and the time that matter.

use std::collections::{BTreeMap, VecDeque};

use super::record::{Kind, NAME, Record};
use super::test_file::Expectation;

/// The series that a scrape adds to each page.
const SCRAPE_SERIES: [&str; 8] = [
    "scrape_body_size_bytes",
    "scrape_duration_seconds",
    "scrape_sample_limit",
    "scrape_samples_post_metric_relabeling",
    "scrape_samples_scraped",
    "scrape_series_added",
    "scrape_timeout_seconds",
    "up",
];

/// Returns the records that have arrived as the expectation would write them: each one that fits an expected record is
/// replaced by it, and the series of a scrape are left out unless it asks for them.
pub(super) fn as_expected(expectation: &Expectation, mut arrived: Vec<Record>) -> Vec<Record> {
    let expected = &expectation.records;
    if expectation.kind == Kind::Sample && expectation.select.is_none() && !expected.is_empty() {
        for name in SCRAPE_SERIES {
            let is_it = |record: &Record| record.labels.get(NAME).is_some_and(|own| own == name);
            if !expected.iter().any(is_it) {
                arrived.retain(|record| !is_it(record));
            }
        }
    }
    let partners = Pairing::of(expected, &arrived);
    for (record, partner) in arrived.iter_mut().zip(partners) {
        if let Some(index) = partner {
            record.clone_from(&expected[index]);
        }
    }
    arrived
}

/// Gives as many expected records as possible an arrived one of their own. A record with few labels may fit several, and
/// must not take the only one that another fits, so this is a maximum matching by augmenting paths.
struct Pairing<'a> {
    expected: &'a [Record],
    arrived: &'a [Record],
    /// The arrived records by their values, which an expected record always names.
    by_value: BTreeMap<&'a str, Vec<usize>>,
    /// The expected record of each arrived one.
    partners: Vec<Option<usize>>,
}

impl<'a> Pairing<'a> {
    fn of(expected: &'a [Record], arrived: &'a [Record]) -> Vec<Option<usize>> {
        let mut pairing = Pairing {
            expected,
            arrived,
            by_value: BTreeMap::new(),
            partners: vec![None; arrived.len()],
        };
        let mut equal = BTreeMap::<&Record, Vec<usize>>::new();
        for (index, record) in arrived.iter().enumerate() {
            pairing
                .by_value
                .entry(&record.value)
                .or_default()
                .push(index);
            equal.entry(record).or_default().push(index);
        }
        // Equal records need no search, so a long expectation that `--update` has written is quick.
        let mut rest = Vec::new();
        for (index, record) in expected.iter().enumerate() {
            match equal.get_mut(record).and_then(Vec::pop) {
                Some(other) => pairing.partners[other] = Some(index),
                None => rest.push(index),
            }
        }
        rest.into_iter().for_each(|index| pairing.add(index));
        pairing.partners
    }

    /// Finds a partner for an expected record, and moves earlier pairs if that makes room.
    fn add(&mut self, index: usize) {
        // Each arrived record that the search has reached, with the expected one that wants it and the partner of that.
        let mut wanted_by = BTreeMap::new();
        let mut waiting = VecDeque::from([(index, None)]);
        while let Some((wanting, held)) = waiting.pop_front() {
            let record = &self.expected[wanting];
            for &candidate in self
                .by_value
                .get(record.value.as_str())
                .into_iter()
                .flatten()
            {
                if wanted_by.contains_key(&candidate) || !record.describes(&self.arrived[candidate])
                {
                    continue;
                }
                wanted_by.insert(candidate, (wanting, held));
                if let Some(holder) = self.partners[candidate] {
                    waiting.push_back((holder, Some(candidate)));
                    continue;
                }
                let mut free = Some(candidate);
                while let Some(taken) = free {
                    let (taker, released) = wanted_by[&taken];
                    (self.partners[taken], free) = (Some(taker), released);
                }
                return;
            }
        }
    }
}
