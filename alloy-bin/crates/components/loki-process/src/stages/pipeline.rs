//! The list of stages, and the processing of a batch.
//!
//! The stages inside a `match` are in the same list as all others. Lines that are not selected skip
//! them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::carried::{self, Carried, Updates};
use super::census::{Census, StepCounts};
use super::equal_times::{Changes, EqualTimes};
use super::limit::Taken;
use super::run::{Purpose, Run};
use super::searches::Searches;
use super::trace::Seen;
use super::{
    Cri, CutRule, Drop, GeoIp, Json, LabelSource, Limit, Logfmt, Luhn, Mapping, Measured, Metric,
    Multiline, OnDuplicate, OnFailure, Pack, Pattern, Regex, Replace, Sampling, Selector, Series,
    Template, Timestamp,
};
use alloy_component::log_source::Question;
use alloy_formats::telemetry::LogBatch;
use alloy_go_compat::time::TimeFormat;

/// A configured stage.
pub enum Stage {
    /// `stage.cri`
    Cri(Cri),
    /// `stage.decolorize`
    Decolorize,
    /// `stage.docker`
    Docker,
    /// `stage.drop`, with the reason for the metrics.
    Drop(Drop, String),
    /// `stage.geoip`
    GeoIp(GeoIp),
    /// `stage.json`
    Json(Json),
    /// `stage.label_drop`
    LabelDrop(Vec<String>),
    /// `stage.label_keep`
    LabelKeep(Vec<String>),
    /// `stage.labels`
    Labels(Mapping, LabelSource),
    /// `stage.limit`
    Limit(Limit),
    /// `stage.logfmt`
    Logfmt(Logfmt),
    /// `stage.luhn`
    Luhn(Luhn),
    /// `stage.match`
    Match(Match),
    /// `stage.structured_metadata_drop`, with the names.
    MetadataDrop(Vec<String>),
    /// `stage.metrics`
    Metrics(Vec<Arc<Metric>>),
    /// `stage.multiline`
    Multiline(Multiline),
    /// `stage.output`, with the name of the value that becomes the line.
    Output(String),
    /// `stage.pack`
    Pack(Pack),
    /// `stage.pattern`
    Pattern(Pattern),
    /// `stage.regex`
    Regex(Regex),
    /// `stage.replace`
    Replace(Replace),
    /// `stage.sampling`, with the reason for the metrics.
    Sampling(Sampling, String),
    /// `stage.split_json`, with the name of the value that is split instead of the line.
    SplitJson(Option<String>),
    /// `stage.static_labels`
    StaticLabels(Vec<(String, String)>),
    /// `stage.structured_metadata`
    StructuredMetadata(Mapping),
    /// `stage.template`
    Template(Template),
    /// `stage.tenant`, with the source of the tenant.
    Tenant(Tenant),
    /// `stage.timestamp`
    Timestamp(Timestamp),
    /// `stage.truncate`
    Truncate(Vec<CutRule>),
}

/// The source of the tenant in `stage.tenant`.
#[derive(Debug, Clone, PartialEq)]
pub enum Tenant {
    /// The value of this label.
    Label(String),
    /// The extracted value with this name.
    Source(String),
    /// This fixed value.
    Value(String),
}

/// The two forms of `stage.match`.
pub enum Match {
    /// Selected lines also pass through these stages.
    Keep(Selector, Vec<Stage>),
    /// Selected lines are dropped, with this reason.
    Drop(Selector, String),
}

/// The reason for lines that `stage.limit` drops, as in Promtail.
pub(super) const LIMITED: &str = "ratelimit_drop_stage";
/// The reason for lines that `stage.json` drops because they are not JSON.
pub(super) const MALFORMED: &str = "malformed_json";

/// The reason for lines of which `stage.split_json` leaves nothing.
pub(super) const EMPTY_ARRAY: &str = "empty_array";
/// The maximum time to wait for the rest of a CRI line. Runtimes write all parts of a line at once,
/// unless the program pauses in the middle of it.
pub(super) const CRI_WAIT: Duration = Duration::from_secs(3);

/// A step of the pipeline.
pub(super) enum Step {
    Do(Stage),
    /// Parses lines of exactly Docker's form. These lines skip the following stages.
    DockerAtOnce {
        jump: usize,
    },
    /// Lines that are not selected skip steps.
    Select {
        selector: Selector,
        jump: usize,
    },
}

/// A list of compiled stages.
pub struct Pipeline {
    pub(super) steps: Vec<Step>,
    /// The blocks to which the steps belong.
    pub(crate) census: Census,
    /// The things that the steps look for.
    pub(crate) searches: Searches,
    /// True for each step with a later step that reads extracted values. For the others, a stage
    /// need not extract the fields before a line's text.
    pub(super) reads: Vec<bool>,
    /// The number of steps up to the last one that joins lines, or 0 if none does.
    joins: usize,
    /// The times that were given to lines.
    times: Arc<Mutex<EqualTimes>>,
    /// The state of the streams after their last batches.
    pub(super) carried: Arc<Mutex<Carried>>,
    /// True if the result for a line depends on earlier lines.
    remembers: bool,
    /// The series of `stage.metrics`.
    series: Arc<Mutex<Series>>,
}

/// The result of processing a batch.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The lines that are forwarded.
    pub batch: LogBatch,
    /// The first original entry of each forwarded entry, across all streams.
    pub from: Vec<usize>,
    /// The first and the last original entry of each joined line.
    pub(super) joined: Vec<(usize, usize)>,
    /// The number of dropped lines, by reason.
    pub dropped: Vec<(String, u64)>,
    /// The first original entry of each dropped line, and the step that has dropped it.
    pub(crate) drops: Vec<(usize, usize)>,
    /// The lines of each step.
    pub(crate) steps: Vec<StepCounts>,
    /// The time for which `limit` delays the batch.
    pub wait: Duration,
    pub(super) taken: Vec<(usize, Taken)>,
    pub(super) times: Changes,
    /// Restores the state of the streams before the batch.
    pub(super) undo: Updates,
    /// The texts that should have been times.
    pub misread: Misread,
    /// The templates that had no result.
    pub failed: Misread,
    /// The results of the pipeline's searches.
    pub(crate) found: Vec<alloy_system::Attempts>,
    /// The changes to the metrics of `stage.metrics`, for [`Pipeline::series`].
    pub measured: Measured,
    /// The number of texts that `truncate` has cut, by kind.
    pub cut: BTreeMap<&'static str, u64>,
}

/// Texts that match no format of their `stage.timestamp`, or reasons why templates have no result.
#[derive(Debug, Default)]
pub struct Misread {
    /// The number of these texts.
    pub count: u64,
    /// The first of these texts.
    pub first: String,
}

impl Misread {
    pub(super) fn add(&mut self, text: String) {
        if self.count == 0 {
            self.first = text;
        }
        self.count += 1;
    }
}

impl Pipeline {
    /// Compiles the stages.
    pub fn new(stages: Vec<Stage>) -> Self {
        let remembers = stages.iter().any(depends_on_earlier_lines);
        let mut steps = Vec::new();
        push_all(&mut steps, stages);
        let mut reads: Vec<bool> = vec![false; steps.len()];
        let mut is_read = false;
        for (at, step) in steps.iter().enumerate().rev() {
            reads[at] = is_read;
            is_read |= reads_extracted(step);
        }
        let is_join = |step: &Step| matches!(step, Step::Do(Stage::Cri(_) | Stage::Multiline(_)));
        let joins = steps.iter().rposition(is_join).map_or(0, |last| last + 1);
        let census = Census::of(&steps);
        Pipeline {
            searches: Searches::of(&steps, &census),
            census,
            steps,
            reads,
            joins,
            times: Arc::default(),
            carried: Arc::default(),
            remembers,
            series: Arc::default(),
        }
    }

    /// Takes over the times that the previous pipeline of the component has given to lines, and the
    /// series of metrics that still exist.
    pub fn go_on_from(&mut self, earlier: &Pipeline) {
        self.times = earlier.times.clone();
        self.carried = earlier.carried.clone();
        self.series = earlier.series.clone();
        self.series().retain(&self.metrics());
    }

    fn metrics(&self) -> Vec<&Arc<Metric>> {
        let steps = self.steps.iter();
        let of_steps = steps.filter_map(|step| {
            if let Step::Do(Stage::Metrics(all)) = step {
                Some(all)
            } else {
                None
            }
        });
        of_steps.flatten().collect()
    }

    /// Returns the reason why two metrics of the stages cannot exist together.
    pub fn conflict(&self) -> Option<String> {
        let metrics = self.metrics();
        metrics.iter().enumerate().find_map(|(index, metric)| {
            metrics[..index]
                .iter()
                .find_map(|earlier| metric.conflict(earlier))
        })
    }

    /// Returns the stages that need a database.
    pub fn geo_stages(&self) -> impl Iterator<Item = &GeoIp> {
        self.steps.iter().filter_map(|step| {
            if let Step::Do(Stage::GeoIp(stage)) = step {
                Some(stage)
            } else {
                None
            }
        })
    }

    /// Returns the series of `stage.metrics`.
    pub fn series(&self) -> MutexGuard<'_, Series> {
        // After a panic, some lines may not be counted, which does no harm.
        self.series.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn times(&self) -> MutexGuard<'_, EqualTimes> {
        // After a panic, some times may stay in use for nothing, which does no harm.
        self.times.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if the pipeline may join lines.
    pub fn joins(&self) -> bool {
        self.joins > 0
    }

    /// Processes a batch.
    pub fn process(&self, batch: &LogBatch) -> Outcome {
        let mut run = Run::new(self, batch, self.steps.len(), Purpose::Deliver);
        run.all(batch);
        run.outcome()
    }

    /// Processes a batch, and also returns each line before each step.
    pub(crate) fn process_observed(&self, batch: &LogBatch) -> (Outcome, Vec<Seen>) {
        let mut run = Run::new(self, batch, self.steps.len(), Purpose::Deliver);
        run.seen = Some(Vec::new());
        run.all(batch);
        let seen = run.seen.take().unwrap_or_default();
        (run.outcome(), seen)
    }

    /// Returns true if the result for a line depends on earlier lines.
    pub fn remembers(&self) -> bool {
        self.remembers
    }

    /// Gives lines that were accepted earlier the same times again, so that the lines after them
    /// get the right ones. It is safe to repeat this.
    pub fn remember(&self, earlier: &LogBatch) -> LogBatch {
        let mut run = Run::new(self, earlier, self.steps.len(), Purpose::Remember);
        run.all(earlier);
        run.forget_times();
        run.outcome().batch
    }

    /// Returns the first entry, counted across all streams, of the first line that may continue
    /// after the batch, and the maximum time to wait for the rest.
    pub fn unfinished(&self, batch: &LogBatch) -> Option<(usize, Duration)> {
        if !self.joins() {
            return None;
        }
        let question = Question::current();
        let mut run = Run::new(self, batch, self.joins, Purpose::Answer(question));
        run.all(batch);
        let (from, wait) = run.open?;
        match question {
            Question::LastLine => Some((from, wait)),
            _ => Some((whole(from, &run.joined), wait)),
        }
    }

    /// Puts back the tokens of a batch that was not accepted, and releases its times.
    pub fn give_back(&self, outcome: &Outcome) {
        self.times().give_back(&outcome.times);
        carried::lock(&self.carried).apply(&outcome.undo);
        for (at, taken) in &outcome.taken {
            if let Step::Do(Stage::Limit(limit)) = &self.steps[*at] {
                limit.give_back(taken);
            }
        }
    }

    /// Returns the lines that `limit` has dropped for each value of a label: label, value, number
    /// of lines.
    pub fn limited(&self) -> impl Iterator<Item = (&str, String, u64)> {
        let limits = self.steps.iter().filter_map(|step| match step {
            Step::Do(Stage::Limit(limit)) => Some(limit),
            _ => None,
        });
        limits
            .filter_map(|limit| Some((limit.by_label()?, limit)))
            .flat_map(|(label, limit)| {
                limit
                    .dropped()
                    .into_iter()
                    .map(move |(value, lines)| (label, value, lines))
            })
    }
}

/// Container runtimes write a time into every line, so their stages need no earlier lines.
fn depends_on_earlier_lines(stage: &Stage) -> bool {
    match stage {
        Stage::Timestamp(stage) => {
            stage.on_duplicate == OnDuplicate::Fudge || stage.on_failure == OnFailure::Fudge
        }
        Stage::Multiline(_) | Stage::SplitJson(_) => true,
        Stage::Match(Match::Keep(_, inner)) => inner.iter().any(depends_on_earlier_lines),
        _ => false,
    }
}

fn push_all(steps: &mut Vec<Step>, stages: Vec<Stage>) {
    for stage in stages {
        match stage {
            Stage::Docker => {
                steps.push(Step::DockerAtOnce {
                    jump: steps.len() + 1 + DOCKER_STAGES,
                });
                steps.extend(docker_stages().map(Step::Do));
            }
            Stage::Match(Match::Keep(selector, inner)) => {
                let at = steps.len();
                steps.push(Step::Select {
                    selector: selector.clone(),
                    jump: 0,
                });
                push_all(steps, inner);
                steps[at] = Step::Select {
                    selector,
                    jump: steps.len(),
                };
            }
            other => steps.push(Step::Do(other)),
        }
    }
}

/// The number of stages for which `stage.docker` stands, and the number of the one that sets the
/// time.
pub(super) const DOCKER_STAGES: usize = 4;
pub(super) const DOCKER_TIMESTAMP: usize = 3;

/// Returns the stages for which `stage.docker` stands.
fn docker_stages() -> [Stage; DOCKER_STAGES] {
    let expressions = [
        ("output", "log"),
        ("stream", "stream"),
        ("timestamp", "time"),
    ];
    let expressions = expressions.map(|(name, field)| (name.to_owned(), field.to_owned()));
    let json = Json::new(expressions.into(), None, false).expect("the expressions are constant");
    let stream = Mapping::new([("stream".to_owned(), None)].into()).expect("the label is constant");
    let timestamp = Timestamp {
        source: "timestamp".to_owned(),
        formats: vec![TimeFormat::rfc3339()],
        on_failure: OnFailure::Fudge,
        // Docker's times have nanoseconds, so equal ones are rare.
        on_duplicate: OnDuplicate::Keep,
    };
    [
        Stage::Json(json),
        Stage::Labels(stream, LabelSource::Extracted),
        Stage::Timestamp(timestamp),
        Stage::Output("output".to_owned()),
    ]
}

fn reads_extracted(step: &Step) -> bool {
    match step {
        Step::Do(stage) => match stage {
            Stage::Drop(drop, _) => drop.reads_extracted(),
            Stage::Luhn(luhn) => luhn.reads_extracted(),
            Stage::Replace(replace) => replace.reads_extracted(),
            Stage::Cri(_)
            | Stage::Decolorize
            | Stage::Docker
            | Stage::LabelDrop(_)
            | Stage::LabelKeep(_)
            | Stage::Limit(_)
            | Stage::Match(_)
            | Stage::MetadataDrop(_)
            | Stage::Multiline(_)
            | Stage::Sampling(..)
            | Stage::StaticLabels(_) => false,
            Stage::Tenant(tenant) => matches!(tenant, Tenant::Source(_)),
            _ => true,
        },
        Step::DockerAtOnce { .. } | Step::Select { .. } => false,
    }
}

impl Outcome {
    /// Returns the last place at or before `cut` where the batch can be cut without cutting a
    /// joined line.
    pub fn whole(&self, cut: usize) -> usize {
        whole(cut, &self.joined)
    }
}

fn whole(mut cut: usize, joined: &[(usize, usize)]) -> usize {
    // A cut only moves towards the beginning, so one pass from the last line to the first finds all that it splits.
    let mut joined = joined.to_vec();
    joined.sort_unstable_by_key(|(_, to)| std::cmp::Reverse(*to));
    for (from, to) in joined {
        if from < cut && cut <= to {
            cut = from;
        }
    }
    cut
}
