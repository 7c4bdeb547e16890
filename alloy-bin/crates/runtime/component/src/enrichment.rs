//! Labels of targets that are added to data: `prometheus.enrich`, `loki.enrich` and `pyroscope.enrich`.

use std::collections::{BTreeMap, HashMap};

use async_trait::async_trait;

use crate::{ConsumeError, Consumer, Current, Fanout, SharedTarget, Unfinished, label};
use alloy_config::{Body, Pairs};
use alloy_formats::telemetry::{Labels, LogBatch, LogStream, ProfileBatch};
use alloy_relabel::LabelSet;

/// Finds the target that belongs to a series or a stream, and adds the target's labels.
#[derive(Default)]
pub struct Enrichment {
    /// The labels of the data that are compared, in the order of the labels of the targets.
    compared: Vec<String>,
    /// The labels that are added, by the values that the data must have.
    added: HashMap<Vec<String>, Vec<(String, String)>>,
}

impl Enrichment {
    /// Reads the targets and the names of the labels to add. `matching` has the names of the labels
    /// that must be equal: for each label of a target, the label of the data. All of them must be
    /// equal, and none may be missing. Of several such targets, the last one counts.
    fn matching(body: &mut Body<'_>, matching: &BTreeMap<String, String>) -> Self {
        let targets: Vec<SharedTarget> = body.required("targets");
        let copied: Vec<String> = body.optional("labels_to_copy", Vec::new());
        let mut added = HashMap::new();
        for target in &targets {
            added.extend(target.read(|pairs| {
                let value = |name: &String| {
                    label(pairs, name)
                        .filter(|value| !value.is_empty())
                        .map(str::to_owned)
                };
                let values = matching.keys().map(value).collect::<Option<Vec<_>>>()?;
                Some((values, labels_of(pairs, &copied)))
            }));
        }
        Enrichment {
            compared: matching.values().cloned().collect(),
            added,
        }
    }

    /// Reads the arguments of a component that enriches this kind of data, such as `log`. The names of the labels that must be
    /// equal are in `target_to_KIND_match`, or one of them in `target_match_label` and `KINDs_match_label`.
    pub fn read(body: &mut Body<'_>, kind: &str) -> Self {
        let argument = format!("target_to_{kind}_match");
        let mut matching: BTreeMap<String, String> = body.optional(&argument, BTreeMap::new());
        let of_target = body.optional("target_match_label", String::new());
        let of_data = body.optional(&format!("{kind}s_match_label"), String::new());
        if matching.is_empty() && of_target.is_empty() {
            body.error(format!(
                "{argument} must say which labels of targets and {kind}s are equal"
            ));
        } else if matching.is_empty() {
            let of_data = Some(of_data).filter(|name| !name.is_empty());
            matching.insert(of_target.clone(), of_data.unwrap_or(of_target));
        }
        Enrichment::matching(body, &matching)
    }

    /// Returns the number of targets whose labels can be added.
    pub fn targets(&self) -> usize {
        self.added.len()
    }

    /// Returns the new labels, or `None` if the labels stay as they are. `get` returns the value of one
    /// label, and `all` returns all of them.
    pub fn apply<'a, I: Iterator<Item = (&'a str, &'a str)>>(
        &'a self,
        get: impl Fn(&str) -> Option<&'a str>,
        all: impl FnOnce() -> I,
    ) -> Option<Labels> {
        if self.compared.is_empty() {
            return None;
        }
        let values = self
            .compared
            .iter()
            .map(|name| get(name).map(str::to_owned));
        let added = self.added.get(&values.collect::<Option<Vec<_>>>()?)?;
        let mut labels = LabelSet::new(all());
        for (name, value) in added {
            labels.set(name.as_str(), value.as_str());
        }
        Some(Labels::new(labels.into_pairs()))
    }

    /// Returns the batch with the labels of the targets.
    pub(crate) fn enrich<B: Labelled>(&self, batch: &B) -> B {
        batch.with_labels(|labels| {
            let new = self.apply(|name| labels.get(name), || labels.iter());
            new.unwrap_or_else(|| labels.clone())
        })
    }
}

/// Returns the labels with these names, or all if there are no names.
fn labels_of(pairs: &Pairs<'_>, names: &[String]) -> Vec<(String, String)> {
    let is_wanted = |(name, value): &(&str, &str)| {
        !value.is_empty() && (names.is_empty() || names.iter().any(|wanted| wanted == name))
    };
    let wanted = pairs.iter().copied().filter(is_wanted);
    wanted
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// A batch whose parts have labels.
pub trait Labelled {
    /// Returns a new batch with other labels. Everything else stays the same, in the same order.
    fn with_labels(&self, of: impl Fn(&Labels) -> Labels) -> Self;
}

impl Labelled for LogBatch {
    fn with_labels(&self, of: impl Fn(&Labels) -> Labels) -> Self {
        let stream = |stream: &LogStream| LogStream {
            labels: of(&stream.labels),
            entries: stream.entries.clone(),
        };
        self.with_streams(self.streams.iter().map(stream).collect())
    }
}

impl Labelled for ProfileBatch {
    fn with_labels(&self, of: impl Fn(&Labels) -> Labels) -> Self {
        self.relabeled(|labels| Some(of(labels)))
    }
}

/// A receiver that adds the labels of targets to batches, and forwards them. It stays the same when the targets or the next
/// receivers change.
pub struct Enriched<B>(Current<(Enrichment, Fanout<B>)>);

impl<B: Labelled + Sync + 'static> Enriched<B> {
    /// Creates the receiver.
    pub fn new(enrichment: Enrichment, next: Fanout<B>) -> Self {
        Enriched(Current::new((enrichment, next)))
    }

    /// Sets other targets and other receivers for the next batches.
    pub fn set(&self, enrichment: Enrichment, next: Fanout<B>) {
        self.0.set((enrichment, next));
    }
}

#[async_trait]
impl<B: Labelled + Send + Sync + 'static> Consumer<B> for Enriched<B> {
    async fn consume(&self, batch: &B) -> Result<(), ConsumeError> {
        let (enrichment, next) = &*self.0.get();
        next.hand_on(&enrichment.enrich(batch)).await
    }

    fn joins(&self) -> bool {
        self.0.get().1.joins()
    }

    fn unfinished(&self, batch: &B) -> Option<Unfinished> {
        let (enrichment, next) = &*self.0.get();
        next.unfinished(&enrichment.enrich(batch))
    }

    fn remembers(&self) -> bool {
        self.0.get().1.remembers()
    }

    fn remember(&self, earlier: &B) {
        let (enrichment, next) = &*self.0.get();
        next.remember(&enrichment.enrich(earlier));
    }

    async fn durable(&self) {
        self.0.get().1.durable().await;
    }

    async fn flush(&self) {
        self.0.get().1.flush().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_config::syntax::{Sources, ast::Statement, parse};
    use alloy_config::{Decode, Scope, decode_block};

    struct Only(Enrichment);

    impl Decode for Only {
        fn decode(body: &mut Body<'_>) -> Self {
            let matching = [("__meta_host", "host"), ("__meta_zone", "zone")];
            let matching = matching.map(|(target, data)| (target.to_owned(), data.to_owned()));
            Only(Enrichment::matching(body, &matching.into()))
        }
    }

    fn check(copied: &str, labels: &[(&str, &str)], expected: Option<&[(&str, &str)]>) {
        let mut sources = Sources::default();
        let text = format!(
            "a {{\ntargets = [\n{{__meta_host = \"h\", __meta_zone = \"z\", team = \"red\", size = \"1\"}},\n\
             {{__meta_host = \"h\", team = \"blue\"}}]\nlabels_to_copy = {copied}\n}}"
        );
        let id = sources.add("main.alloy", text);
        let (file, _) = parse(&sources, id);
        let Statement::Block(block) = &file.statements[0] else {
            panic!("it is a block")
        };
        let decoded =
            decode_block(block, &Scope::default()).map_err(|error| error.render(&sources));
        let Only(enrichment) = decoded.unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(enrichment.targets(), 1);
        let get = |name: &str| {
            labels
                .iter()
                .find(|(known, _)| *known == name)
                .map(|(_, value)| *value)
        };
        let found = enrichment.apply(get, || labels.iter().copied());
        assert_eq!(
            found,
            expected.map(|expected| Labels::new(expected.iter().copied())),
            "{labels:?}"
        );
    }

    #[test]
    fn labels_come_from_the_target_that_matches() {
        let both = [("host", "h"), ("zone", "z"), ("team", "old")];
        check(
            "[\"team\", \"none\"]",
            &both,
            Some(&[("host", "h"), ("team", "red"), ("zone", "z")]),
        );
        let all = [
            ("__meta_host", "h"),
            ("__meta_zone", "z"),
            ("host", "h"),
            ("size", "1"),
            ("team", "red"),
            ("zone", "z"),
        ];
        check("[]", &both, Some(&all));
        check("[]", &[("host", "h"), ("zone", "other")], None);
        check("[]", &[("host", "h")], None);
    }
}
