//! The blocks `extract` and `exclude`: which attributes are added, and which pods are ignored.

use std::collections::BTreeMap;

use regex::Regex;

use alloy_config::{Body, ConversionError, Decode, FromValue, Value};
use alloy_go_compat::regex::{expand, go_regex};

/// The attributes that are added.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Rules {
    metadata: Vec<String>,
    labels: Vec<Rule>,
    annotations: Vec<Rule>,
    /// True if the name of a deployment is derived from the name of its replica set.
    pub(super) derives_deployment: bool,
}

/// A rule that makes attributes of labels or annotations.
#[derive(Debug, Clone, PartialEq)]
struct Rule {
    /// The name of the attribute, or an empty string for the default.
    name: String,
    key: Key,
    of: Kind,
}

#[derive(Debug, Clone, PartialEq)]
enum Key {
    Name(String),
    Pattern(Pattern),
}

/// A regular expression. Two are equal if their texts are equal.
#[derive(Debug, Clone)]
struct Pattern(Regex);

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

/// The kind of object that has the labels or annotations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Pod,
    Namespace,
    Node,
    Deployment,
    StatefulSet,
    DaemonSet,
    Job,
}

/// The names that `metadata` may contain.
const METADATA: [&str; 31] = [
    "container.id",
    "container.image.name",
    "container.image.repo_digests",
    "container.image.tag",
    "container.image.tags",
    "k8s.cluster.uid",
    "k8s.container.name",
    "k8s.cronjob.name",
    "k8s.cronjob.uid",
    "k8s.daemonset.name",
    "k8s.daemonset.uid",
    "k8s.deployment.name",
    "k8s.deployment.uid",
    "k8s.job.name",
    "k8s.job.uid",
    "k8s.namespace.name",
    "k8s.node.name",
    "k8s.node.uid",
    "k8s.pod.hostname",
    "k8s.pod.ip",
    "k8s.pod.name",
    "k8s.pod.start_time",
    "k8s.pod.uid",
    "k8s.replicaset.name",
    "k8s.replicaset.uid",
    "k8s.statefulset.name",
    "k8s.statefulset.uid",
    "service.instance.id",
    "service.name",
    "service.namespace",
    "service.version",
];

/// The names that are added if `metadata` is not set.
const DEFAULT: [&str; 8] = [
    "container.image.name",
    "container.image.tags",
    "k8s.deployment.name",
    "k8s.namespace.name",
    "k8s.node.name",
    "k8s.pod.name",
    "k8s.pod.start_time",
    "k8s.pod.uid",
];

impl Decode for Rules {
    fn decode(body: &mut Body<'_>) -> Self {
        let default: Vec<String> = DEFAULT.map(str::to_owned).to_vec();
        let mut metadata: Vec<String> = body.optional("metadata", default.clone());
        if metadata.is_empty() {
            metadata = default;
        }
        if let Some(name) = metadata
            .iter()
            .find(|name| !METADATA.contains(&name.as_str()))
        {
            let near = alloy_config::did_you_mean(name, METADATA.iter().copied());
            let near = near.map(|near| format!("; {near}")).unwrap_or_default();
            body.error_at("metadata", format!("{name:?} is not known{near}"));
        }
        let labels = body.blocks("label");
        let mut annotations: Vec<Rule> = body.blocks("annotation");
        if body.optional("otel_annotations", false) {
            let pattern =
                Regex::new(r"^resource\.opentelemetry\.io/(.+)$").expect("it is a constant");
            annotations.push(Rule {
                name: "$1".to_owned(),
                key: Key::Pattern(Pattern(pattern)),
                of: Kind::Pod,
            });
        }
        let derives_deployment = body.optional("deployment_name_from_replicaset", true);
        Rules {
            metadata,
            labels,
            annotations,
            derives_deployment,
        }
    }
}

impl Decode for Rule {
    fn decode(body: &mut Body<'_>) -> Self {
        let name = body.optional("tag_name", String::new());
        let (key, pattern): (String, String) = (
            body.optional("key", String::new()),
            body.optional("key_regex", String::new()),
        );
        match (key.is_empty(), pattern.is_empty()) {
            (false, false) => body.error("only one of key and key_regex may be set"),
            (true, true) => body.warn_at(
                "key",
                "without key or key_regex, nothing becomes an attribute",
            ),
            _ => {}
        }
        let key = match pattern.as_str() {
            "" => Key::Name(key),
            pattern => match go_regex(&format!("^(?:{pattern})$")) {
                Ok(pattern) => Key::Pattern(Pattern(pattern)),
                Err(error) => {
                    body.error_at("key_regex", error);
                    Key::Name(key)
                }
            },
        };
        Rule {
            name,
            key,
            of: body.optional("from", Kind::Pod),
        }
    }
}

impl FromValue for Kind {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [
            ("pod", Kind::Pod),
            ("", Kind::Pod),
            ("namespace", Kind::Namespace),
            ("node", Kind::Node),
            ("deployment", Kind::Deployment),
            ("statefulset", Kind::StatefulSet),
            ("daemonset", Kind::DaemonSet),
            ("job", Kind::Job),
        ];
        ConversionError::one_of(value, &choices)
    }

    fn told(&self) -> Option<String> {
        Some(format!("{:?}", self.name()))
    }
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Kind::Pod => "pod",
            Kind::Namespace => "namespace",
            Kind::Node => "node",
            Kind::Deployment => "deployment",
            Kind::StatefulSet => "statefulset",
            Kind::DaemonSet => "daemonset",
            Kind::Job => "job",
        }
    }
}

/// Labels or annotations.
pub(super) type Texts = BTreeMap<Box<str>, Box<str>>;

impl Rules {
    /// Returns true if an attribute of the object itself is wanted.
    pub(crate) fn wants(&self, name: &str) -> bool {
        self.metadata.iter().any(|wanted| wanted == name)
    }

    /// Returns true if labels or annotations of this kind of object are wanted.
    pub(super) fn read(&self, kind: Kind) -> bool {
        self.labels
            .iter()
            .chain(&self.annotations)
            .any(|rule| rule.of == kind)
    }

    /// Returns the attributes that an object's labels become.
    pub(super) fn of_labels(&self, kind: Kind, labels: &Texts) -> Vec<(String, String)> {
        apply(&self.labels, kind, "label", labels)
    }

    /// Returns the attributes that an object's annotations become.
    pub(super) fn of_annotations(&self, kind: Kind, annotations: &Texts) -> Vec<(String, String)> {
        apply(&self.annotations, kind, "annotation", annotations)
    }
}

fn apply(rules: &[Rule], kind: Kind, what: &str, texts: &Texts) -> Vec<(String, String)> {
    let prefix = format!("k8s.{}.{what}.", kind.name());
    let mut found = Vec::new();
    rules
        .iter()
        .filter(|rule| rule.of == kind)
        .for_each(|rule| rule.apply(texts, &prefix, &mut found));
    found
}

impl Rule {
    /// Adds the attributes that this rule makes of labels or annotations.
    fn apply(&self, texts: &Texts, prefix: &str, found: &mut Vec<(String, String)>) {
        let default = |key: &str| format!("{prefix}{key}");
        match &self.key {
            Key::Name(key) => {
                let name = if self.name.is_empty() {
                    default(key)
                } else {
                    self.name.clone()
                };
                found.extend(
                    texts
                        .get(key.as_str())
                        .map(|value| (name, value.to_string())),
                );
            }
            Key::Pattern(pattern) => {
                for (key, value) in texts.iter().filter(|(_, value)| !value.is_empty()) {
                    let Some(groups) = pattern.0.captures(key) else {
                        continue;
                    };
                    // Without a group, all attributes would have the same name.
                    let name = if groups.len() > 1 && !self.name.is_empty() {
                        expand(&groups, &self.name)
                    } else {
                        default(key)
                    };
                    found.push((name, value.to_string()));
                }
            }
        }
    }
}

/// The pods that are ignored, by expressions that match a part of their names.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Excluded(Vec<Pattern>);

impl Default for Excluded {
    fn default() -> Self {
        let names = ["jaeger-agent", "jaeger-collector"];
        Excluded(
            names
                .map(|name| Pattern(Regex::new(name).expect("it is a constant")))
                .to_vec(),
        )
    }
}

impl Decode for Excluded {
    fn decode(body: &mut Body<'_>) -> Self {
        let names: Vec<PodName> = body.blocks("pod");
        if names.is_empty() {
            return Excluded::default();
        }
        let patterns: Result<Vec<Pattern>, String> = names
            .iter()
            .map(|name| go_regex(&name.0).map(Pattern))
            .collect();
        Excluded(patterns.unwrap_or_else(|error| {
            body.error(error);
            Vec::new()
        }))
    }
}

struct PodName(String);

impl Decode for PodName {
    fn decode(body: &mut Body<'_>) -> Self {
        PodName(body.required("name"))
    }
}

impl Excluded {
    pub(super) fn has(&self, pod: &str) -> bool {
        self.0.iter().any(|pattern| pattern.0.is_match(pod))
    }
}
