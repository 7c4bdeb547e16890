//! The things that stages look for in a line: a format, a match, or a value. A run counts how often each is found, so that
//! all stages report in one way that they find nothing.

use std::ops::Range;

use super::census::Census;
use super::pipeline::{DOCKER_STAGES, Step};
use super::{Stage, Tenant};
use alloy_system::Attempts;

/// One thing that a stage looks for.
pub(crate) struct Search {
    /// The name of the stage, such as `stage.regex (2 of 3)`. A reload that adds such a stage changes the names, so that no
    /// stage is compared with the past of another one.
    pub(crate) stage: String,
    /// The end of the sentence "0 of 20 lines ...".
    pub(crate) goal: String,
    pub(crate) kind: SearchKind,
}

/// The meaning of a line in which a stage does not find its goal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SearchKind {
    /// The line has another format.
    Format,
    /// The line is one of the others. Any share of them is normal.
    Content,
    /// The line exceeds a rate, and is dropped.
    Rate,
}

/// The searches of a pipeline, in the order of its steps.
pub(crate) struct Searches {
    all: Vec<Search>,
    of_steps: Vec<Range<usize>>,
}

/// The counts of one step's searches in one run.
pub(super) struct Tally<'a>(&'a mut [Attempts]);

impl Searches {
    pub(super) fn of(steps: &[Step], census: &Census) -> Self {
        let mut described = Vec::new();
        while let Some(step) = steps.get(described.len()) {
            described.push(describe(step));
            if let Step::DockerAtOnce { .. } = step {
                described.extend([const { None }; DOCKER_STAGES]);
            }
        }
        let (mut all, mut of_steps) = (Vec::new(), Vec::new());
        for (at, description) in described.iter().enumerate() {
            let first = all.len();
            if let Some((kind, goals)) = description {
                all.extend(goals.iter().map(|goal| Search {
                    stage: census.block(at).name.clone(),
                    goal: goal.clone(),
                    kind: *kind,
                }));
            }
            of_steps.push(first..all.len());
        }
        Searches { all, of_steps }
    }

    pub(crate) fn all(&self) -> &[Search] {
        &self.all
    }

    /// Returns the lines of a run that do not have the format that a step parses.
    pub(super) fn unparsed(&self, counts: &[Attempts], step: usize) -> u64 {
        let searches = self.of_steps[step].clone();
        let formats = searches.filter(|search| self.all[*search].kind == SearchKind::Format);
        formats
            .map(|search| counts[search].tried - counts[search].succeeded)
            .sum()
    }

    /// Returns the part of a run's counts that belongs to a step.
    pub(super) fn tally<'a>(&self, counts: &'a mut [Attempts], step: usize) -> Tally<'a> {
        Tally(&mut counts[self.of_steps[step].clone()])
    }
}

impl Tally<'_> {
    /// Counts a line for the step's next search, if it has one. Returns `is_found`.
    pub(super) fn count(&mut self, is_found: bool) -> bool {
        if let Some(attempts) = self.0.split_off_first_mut() {
            *attempts += Attempts::one(is_found);
        }
        is_found
    }
}

/// The kind and the goals of a step's searches.
type Description = Option<(SearchKind, Vec<String>)>;

/// Returns the searches of a step, in the order in which it counts them.
fn describe(step: &Step) -> Description {
    let format = |goal: &str| Some((SearchKind::Format, vec![goal.to_owned()]));
    let content = |goals| Some((SearchKind::Content, goals));
    let one = |goal: &str| content(vec![goal.to_owned()]);
    let value = |source: &str| format!("have the value {source:?}");
    let stage = match step {
        Step::DockerAtOnce { .. } => return format("have Docker's format"),
        Step::Select { .. } => return one("match the selector"),
        Step::Do(stage) => stage,
    };
    match stage {
        Stage::Cri(_) => format("have the format of CRI"),
        Stage::Json(_) => format("are JSON objects"),
        Stage::Logfmt(_) => format("have one of the keys"),
        Stage::Pattern(_) => format("match the pattern"),
        Stage::Regex(_) => format("match the expression"),
        Stage::Drop(drop, _) if drop.reads_content() => one("meet the conditions"),
        Stage::GeoIp(_) => one("have an address that is in the database"),
        Stage::LabelDrop(_) => one("have one of the labels"),
        Stage::LabelKeep(_) => one("have one of the labels"),
        Stage::Labels(mapping, _) => content(mapping.sources().map(value).collect()),
        Stage::Match(_) => one("match the selector"),
        Stage::MetadataDrop(_) => one("have one of the names"),
        Stage::Metrics(metrics) => {
            let goals = metrics.iter().map(|one| format!("count for {}", one.name));
            content(goals.collect())
        }
        Stage::Multiline(_) => one("match firstline"),
        Stage::Output(source) => one(&value(source)),
        Stage::Pack(pack) => content(pack.labels.iter().map(|name| value(name)).collect()),
        Stage::Replace(_) => one("match the expression"),
        Stage::StructuredMetadata(mapping) => {
            let mut goals: Vec<String> = mapping.sources().map(value).collect();
            if mapping.has_regex() {
                goals.push("have a name that matches regex".to_owned());
            }
            content(goals)
        }
        Stage::SplitJson(_) => one("be a JSON array"),
        Stage::Template(_) => one("get a text from the template"),
        Stage::Tenant(Tenant::Label(name)) => one(&format!("have the label {name:?}")),
        Stage::Tenant(Tenant::Source(source)) => one(&value(source)),
        Stage::Timestamp(stage) => one(&value(&stage.source)),
        Stage::Limit(_) => Some((SearchKind::Rate, vec!["pass".to_owned()])),
        // These act on every line, or guard against lines that should never come.
        Stage::Decolorize
        | Stage::Drop(..)
        | Stage::Luhn(_)
        | Stage::Sampling(..)
        | Stage::StaticLabels(_)
        | Stage::Tenant(Tenant::Value(_))
        | Stage::Truncate(_) => None,
        // The pipeline has replaced it by other steps.
        Stage::Docker => None,
    }
}
