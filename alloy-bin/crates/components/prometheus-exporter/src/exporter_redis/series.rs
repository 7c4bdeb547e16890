//! Writes the series of one step, with the namespace in front of their names.

use crate::database::link::Part;
use crate::metric::{put_buckets, put_quantiles};

const HELP: &str = "A statistic of the Redis server.";

type Labels<'a> = &'a [(&'a str, &'a str)];

pub(super) struct Series<'a> {
    pub(super) part: Part,
    namespace: &'a str,
}

impl<'a> Series<'a> {
    pub(super) fn new(namespace: &'a str) -> Self {
        let part = Part::new();
        Series { part, namespace }
    }

    pub(super) fn gauge(&mut self, name: &str, labels: Labels<'_>, value: f64) {
        self.put(name, "gauge", labels, value);
    }

    pub(super) fn counter(&mut self, name: &str, labels: Labels<'_>, value: f64) {
        self.put(name, "counter", labels, value);
    }

    pub(super) fn put(&mut self, name: &str, kind: &'static str, labels: Labels<'_>, value: f64) {
        let name = self.whole(name);
        self.part.page.put((&name, ""), (kind, HELP), labels, value);
    }

    /// Writes a summary. `totals` has its sum and its count.
    pub(super) fn summary(
        &mut self,
        name: &str,
        labels: Labels<'_>,
        quantiles: impl IntoIterator<Item = (f64, f64)>,
        totals: (f64, f64),
    ) {
        let name = self.whole(name);
        put_quantiles(
            &mut self.part.page,
            (&name, HELP),
            labels,
            quantiles,
            totals,
        );
    }

    /// Writes a histogram. `totals` has its sum and its count.
    pub(super) fn histogram(
        &mut self,
        name: &str,
        labels: Labels<'_>,
        buckets: impl IntoIterator<Item = (f64, f64)>,
        totals: (f64, f64),
    ) {
        let name = self.whole(name);
        put_buckets(&mut self.part.page, (&name, HELP), labels, buckets, totals);
    }

    fn whole(&self, name: &str) -> String {
        match self.namespace {
            "" => name.to_owned(),
            namespace => [namespace, "_", name].concat(),
        }
    }
}
