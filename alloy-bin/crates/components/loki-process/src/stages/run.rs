//! The processing of one batch in a pipeline.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use foldhash::fast::RandomState;

use super::carried::{self, Earlier, Updates};
use super::census::StepCounts;
use super::equal_times::Changes;
use super::join::{Blocks, LINE_END};
use super::json_node::Node;
use super::label_sets::LabelSets;
use super::limit::{Taken, Verdict};
use super::line::{Extracted, Line, Value};
use super::pipeline::{CRI_WAIT, DOCKER_STAGES, DOCKER_TIMESTAMP, Misread, Step};
use super::searches::Tally;
use super::timestamp::Clocks;
use super::trace::Seen;
use super::{
    Cri, Limit, Match, Measured, OnDuplicate, OnFailure, Outcome, Pipeline, Stage, cri, docker,
    split_json, truncate,
};
use alloy_component::log_source::Question;
use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream};
use alloy_go_compat::time::TimeFormat;
use alloy_system::Attempts;

/// The state that a step keeps while a batch is processed.
enum Memory<'p> {
    Nothing,
    Blocks(Blocks<'p>),
    Clocks(Clocks<'p>),
    /// Partial lines, and lines without a time.
    Cri(Blocks<'p>, Clocks<'p>),
}

/// The result of `stage.docker` for a line.
enum Docker {
    /// A Docker line that is completely processed.
    Done,
    /// A Docker line with extracted values, which the following stages have to use.
    Extracted,
    /// Another line, which stays unchanged.
    None,
}

/// The reason for which a batch is processed. Only lines that are delivered count for limits and metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Deliver,
    /// The run only looks for unfinished lines.
    Answer(Question),
    /// The lines were accepted earlier.
    Remember,
}

/// The processing of one batch.
pub(super) struct Run<'p> {
    pipeline: &'p Pipeline,
    /// The first step that is left out.
    end: usize,
    now_ns: i64,
    purpose: Purpose,
    /// The state for the next batch.
    updates: Updates,
    /// The first entry of the earliest unfinished line, and the time to wait for the rest.
    pub(super) open: Option<(usize, Duration)>,
    sets: LabelSets,
    room: BytesMut,
    memory: Vec<Memory<'p>>,
    /// The batch that is processed, without its streams.
    whole: LogBatch,
    streams: Vec<(LogStream, Vec<usize>)>,
    places: HashMap<usize, usize, RandomState>,
    /// The lines whose time may be moved, each with its stream and its place in it.
    movable: Vec<(usize, usize)>,
    misread: Misread,
    failed: Misread,
    /// The results of the pipeline's searches.
    found: Vec<Attempts>,
    measured: Measured,
    /// The number of texts that `truncate` has cut, by kind.
    cut: BTreeMap<&'static str, u64>,
    pub(super) joined: Vec<(usize, usize)>,
    /// The first original entry of each dropped line, and its step.
    drops: Vec<(usize, usize)>,
    steps: Vec<StepCounts>,
    wait: Duration,
    taken: Vec<(usize, Taken)>,
    /// The lines before each step and at the end, if the run is traced.
    pub(super) seen: Option<Vec<Seen>>,
}

impl<'p> Run<'p> {
    pub(super) fn new(
        pipeline: &'p Pipeline,
        batch: &LogBatch,
        end: usize,
        purpose: Purpose,
    ) -> Self {
        let question = match purpose {
            Purpose::Answer(question) => question,
            Purpose::Deliver | Purpose::Remember => Question::FirstLine,
        };
        let follows = purpose != Purpose::Remember && question != Question::FirstLineOfExcerpt;
        let memory = pipeline.steps.iter().enumerate().map(|(at, step)| {
            let earlier = Earlier {
                carried: follows.then_some(&*pipeline.carried),
                lane: batch.lane,
                step: at,
            };
            match step {
                Step::Do(Stage::Multiline(_)) => Memory::Blocks(Blocks::new(earlier, question)),
                Step::Do(Stage::Timestamp(_)) => Memory::Clocks(Clocks::new(earlier)),
                Step::Do(Stage::Cri(_)) => {
                    Memory::Cri(Blocks::new(earlier, question), Clocks::new(earlier))
                }
                _ => Memory::Nothing,
            }
        });
        Run {
            pipeline,
            end,
            now_ns: batch.taken_ns,
            purpose,
            updates: Updates::default(),
            open: None,
            sets: LabelSets::default(),
            room: BytesMut::new(),
            memory: memory.collect(),
            whole: batch.with_streams(Vec::new()),
            streams: Vec::new(),
            places: HashMap::default(),
            movable: Vec::new(),
            misread: Misread::default(),
            failed: Misread::default(),
            found: vec![Attempts::default(); pipeline.searches.all().len()],
            measured: Measured::default(),
            cut: BTreeMap::new(),
            joined: Vec::new(),
            drops: Vec::new(),
            steps: vec![StepCounts::default(); pipeline.steps.len()],
            wait: Duration::ZERO,
            taken: Vec::new(),
            seen: None,
        }
    }

    pub(super) fn all(&mut self, batch: &LogBatch) {
        let mut from = 0;
        for stream in &batch.streams {
            let labels = self.sets.known(&stream.labels);
            for entry in &stream.entries {
                let line = Line {
                    timestamp_ns: entry.timestamp_ns,
                    may_move: false,
                    text: entry.line.clone(),
                    labels: labels.clone(),
                    metadata: entry.metadata.clone(),
                    extracted: Extracted::new(labels.clone()),
                    from,
                    to: from,
                };
                self.go(line, 0);
                from += 1;
            }
        }
        for at in 0..self.end {
            self.finish(at);
        }
    }

    /// Ends a step at the end of the batch: the lines that it has kept continue.
    fn finish(&mut self, at: usize) {
        let (lines, wait) = match (&mut self.memory[at], &self.pipeline.steps[at]) {
            (Memory::Clocks(clocks), _) => {
                clocks.carry(&mut self.updates);
                (clocks.rest(), None)
            }
            (Memory::Blocks(blocks), Step::Do(Stage::Multiline(stage))) => {
                blocks.carry(&mut self.updates);
                let open = blocks.earliest().map(|from| (from, stage.max_wait));
                (blocks.finish(LINE_END), open)
            }
            (Memory::Cri(blocks, clocks), Step::Do(Stage::Cri(stage))) => {
                clocks.carry(&mut self.updates);
                let stamped: Vec<_> = clocks.rest();
                let mut lines = Vec::new();
                for line in stamped {
                    // A line without a time has no other CRI fields either, and is complete.
                    lines.extend(blocks.push_cri(stage, line, false));
                }
                let open = blocks.earliest().map(|from| (from, CRI_WAIT));
                // Whether a line begins a block is not known from a part of it.
                if !matches!(self.purpose, Purpose::Answer(question) if question != Question::LastLine)
                {
                    lines.extend(blocks.finish(""));
                }
                (lines, open)
            }
            _ => return,
        };
        if let Some((from, wait)) = wait {
            self.open = match self.open {
                Some((first, longest)) => Some((first.min(from), longest.max(wait))),
                None => Some((from, wait)),
            };
        }
        for line in lines {
            self.go_joined(line, at + 1);
        }
    }

    /// Processes a line, beginning with that step.
    fn go(&mut self, mut line: Line<'p>, mut at: usize) {
        let pipeline = self.pipeline;
        while at < self.end {
            self.observe(&line, at);
            self.steps[at].taken += 1;
            match &pipeline.steps[at] {
                Step::Select { selector, jump } => {
                    if self.count(at, selector.matches(&line.labels, &line.text)) {
                        line.extracted.see(&line.labels);
                    } else {
                        at = *jump;
                        continue;
                    }
                }
                Step::DockerAtOnce { jump } => {
                    let result = self.docker(&mut line, at);
                    self.count(at, !matches!(result, Docker::None));
                    at = match result {
                        Docker::Done | Docker::None => *jump,
                        Docker::Extracted => at + 2,
                    };
                    continue;
                }
                Step::Do(stage) => match self.step(stage, line, at) {
                    Some(same) => line = same,
                    None => return,
                },
            }
            at += 1;
        }
        self.observe(&line, at);
        self.hand_on(line);
    }

    fn observe(&mut self, line: &Line<'_>, at: usize) {
        if let Some(seen) = &mut self.seen {
            seen.push(Seen::new(line, at));
        }
    }

    fn tally(&mut self, at: usize) -> Tally<'_> {
        self.pipeline.searches.tally(&mut self.found, at)
    }

    /// Counts a line for the only search of a step. Returns `is_found`.
    fn count(&mut self, at: usize, is_found: bool) -> bool {
        self.tally(at).count(is_found)
    }

    /// Runs one stage. Returns `None` if the line is dropped, or kept for later.
    fn step(&mut self, stage: &'p Stage, mut line: Line<'p>, at: usize) -> Option<Line<'p>> {
        match stage {
            Stage::Cri(stage) => return self.cri(stage, line, at),
            Stage::Multiline(stage) => {
                let Memory::Blocks(blocks) = &mut self.memory[at] else {
                    return Some(line);
                };
                let tally = self.pipeline.searches.tally(&mut self.found, at);
                for line in blocks
                    .push_multiline(stage, line, tally)
                    .into_iter()
                    .flatten()
                {
                    self.go_joined(line, at + 1);
                }
                return None;
            }
            Stage::SplitJson(source) => {
                let elements = split_json::elements(&line, source.as_deref());
                self.count(at, elements.is_some());
                match elements {
                    Some(elements) if elements.is_empty() => return self.drop(line.from, at),
                    Some(elements) => return self.go_split(line, elements, at + 1),
                    None => {}
                }
            }
            Stage::Timestamp(stage) => {
                let found = stage.find(&line);
                self.count(at, found != Ok(None));
                let found = found.unwrap_or_else(|text| {
                    self.misread.add(text);
                    self.steps[at].failed += 1;
                    None
                });
                let is_set = found.is_some() || stage.on_failure == OnFailure::Fudge;
                line.may_move = is_set && stage.on_duplicate == OnDuplicate::Fudge;
                let Memory::Clocks(clocks) = &mut self.memory[at] else {
                    return Some(line);
                };
                let (earlier, line) = clocks.set(line, found, stage.on_failure);
                for line in earlier {
                    self.go(line, at + 1);
                }
                return line;
            }
            Stage::Drop(stage, _) if self.count(at, stage.drops(&line, self.now_ns)) => {
                return self.drop(line.from, at);
            }
            Stage::Match(Match::Drop(selector, _))
                if self.count(at, selector.matches(&line.labels, &line.text)) =>
            {
                return self.drop(line.from, at);
            }
            Stage::Json(stage) => {
                let is_object = stage.apply(&mut line);
                self.count(at, is_object == Ok(true));
                if is_object.is_err() {
                    return self.drop(line.from, at);
                }
            }
            Stage::Limit(stage) => {
                let is_within = self.is_within(stage, &line, at);
                if !self.count(at, is_within) {
                    return self.drop(line.from, at);
                }
            }
            Stage::Sampling(stage, _) if !stage.keeps(&line) => return self.drop(line.from, at),
            Stage::Metrics(metrics) => {
                if self.purpose == Purpose::Deliver {
                    let tally = self.pipeline.searches.tally(&mut self.found, at);
                    self.measured.measure(metrics, &line, tally);
                }
            }
            Stage::Truncate(rules) => {
                let cut = &mut self.cut;
                truncate::apply(rules, &mut line, &mut self.sets, |kind| {
                    *cut.entry(kind).or_default() += 1
                });
            }
            Stage::Pack(stage) => {
                let tally = self.pipeline.searches.tally(&mut self.found, at);
                stage.apply(&mut line, &mut self.sets, tally);
                if stage.ingest_timestamp {
                    // Each line has its own time, so that no two lines look like one.
                    line.timestamp_ns = self.now_ns.saturating_add(line.from as i64);
                    line.may_move = false;
                }
            }
            other => {
                let tally = self.pipeline.searches.tally(&mut self.found, at);
                if let Err(reason) = other.edit(&mut line, &mut self.sets, tally) {
                    self.failed.add(reason);
                    self.steps[at].failed += 1;
                }
            }
        }
        Some(line)
    }

    fn cri(&mut self, stage: &'p Cri, mut line: Line<'p>, at: usize) -> Option<Line<'p>> {
        let mut is_partial = false;
        let mut time = None;
        let parts = cri::parse(&line.text);
        self.count(at, parts.is_some());
        if let Some(parts) = parts {
            is_partial = parts.is_partial();
            time = TimeFormat::parse_rfc3339(&super::line::text(&parts.time));
            line.labels = self.sets.with(&line.labels, "stream", parts.stream.name());
            line.text = parts.content.clone();
            if self.pipeline.reads[at] {
                let stream = bytes::Bytes::from_static(parts.stream.name().as_bytes());
                let all = [
                    ("time", parts.time),
                    ("stream", stream),
                    ("flags", parts.flags),
                ];
                for (name, value) in all.into_iter().chain([("content", parts.content)]) {
                    line.extracted.set(name, Value::Text(value));
                }
            }
        }
        let Memory::Cri(blocks, clocks) = &mut self.memory[at] else {
            return Some(line);
        };
        let (earlier, now) = clocks.set(line, time, OnFailure::Fudge);
        if earlier.is_empty() && !is_partial && blocks.is_empty() {
            return now;
        }
        let mut ready = Vec::new();
        for line in earlier {
            ready.extend(blocks.push_cri(stage, line, false));
        }
        if let Some(line) = now {
            ready.extend(blocks.push_cri(stage, line, is_partial));
        }
        for line in ready {
            self.go_joined(line, at + 1);
        }
        None
    }

    /// Goes on with a line for each text. Returns `None`, because they replace the line.
    fn go_split(&mut self, line: Line<'p>, texts: Vec<Bytes>, at: usize) -> Option<Line<'p>> {
        // Loki keeps only one of several lines with the same time and text, so their times may move.
        for text in texts {
            self.go(
                Line {
                    text,
                    may_move: true,
                    ..line.clone()
                },
                at,
            );
        }
        None
    }

    fn go_joined(&mut self, line: Line<'p>, at: usize) {
        if line.to > line.from {
            self.joined.push((line.from, line.to));
        }
        self.go(line, at);
    }

    /// Parses a line of exactly Docker's form, or extracts the values for the slow path.
    fn docker(&mut self, line: &mut Line<'p>, at: usize) -> Docker {
        let parts = docker::parse(&line.text, &mut self.room);
        let parts = parts.and_then(|parts| {
            let time = TimeFormat::parse_rfc3339(&super::line::text(&parts.time))?;
            Some((parts, time))
        });
        let Some((parts, time)) = parts else {
            return self.unusual_docker(line, at);
        };
        if parts.log.is_empty() {
            return Docker::None;
        }
        let stream = super::line::text(&parts.stream).into_owned();
        line.labels = self.sets.with(&line.labels, "stream", &stream);
        line.timestamp_ns = time;
        line.text = parts.log.clone();
        if let Memory::Clocks(clocks) = &mut self.memory[at + DOCKER_TIMESTAMP] {
            for earlier in clocks.note(line) {
                self.go(earlier, at + DOCKER_TIMESTAMP + 1);
            }
        }
        if self.pipeline.reads[at + DOCKER_STAGES] {
            let all = [
                ("output", parts.log),
                ("stream", parts.stream),
                ("timestamp", parts.time),
            ];
            all.into_iter()
                .for_each(|(name, value)| line.extracted.set(name, Value::Text(value)));
        }
        Docker::Done
    }

    /// Handles other JSON lines. Docker's driver always writes a text `log`; a line without it is
    /// not from Docker.
    fn unusual_docker(&self, line: &mut Line<'p>, at: usize) -> Docker {
        let Step::Do(Stage::Json(json)) = &self.pipeline.steps[at + 1] else {
            return Docker::None;
        };
        let has_log = |object: &Node<'_>| matches!(object.get("log"), Some(Node::Text(log)) if !log.is_empty());
        match json.apply_if(line, has_log) {
            Ok(true) => Docker::Extracted,
            _ => Docker::None,
        }
    }

    fn is_within(&mut self, limit: &Limit, line: &Line<'_>, at: usize) -> bool {
        let value = match limit.by_label() {
            Some(name) => line.labels.get(name),
            None => Some(""),
        };
        let Some(value) = value.filter(|_| self.purpose == Purpose::Deliver) else {
            return true;
        };
        match limit.take(value, self.now_ns) {
            Verdict::Drops => return false,
            Verdict::Waits(wait) => self.wait = self.wait.max(wait),
            Verdict::Passes => {}
        }
        let mine = self
            .taken
            .iter_mut()
            .find(|(other, taken)| *other == at && taken.value == value);
        match mine {
            Some((_, taken)) => taken.lines += 1,
            None => self.taken.push((
                at,
                Taken {
                    value: value.to_owned(),
                    lines: 1,
                },
            )),
        }
        true
    }

    fn drop(&mut self, from: usize, at: usize) -> Option<Line<'p>> {
        if let Some(last) = self.seen.as_mut().and_then(|seen| seen.last_mut()) {
            last.dropped = Some(self.pipeline.census.block(at).reason.clone());
        }
        self.steps[at].dropped += 1;
        self.drops.push((from, at));
        None
    }

    /// Returns the number of dropped lines for each reason.
    fn dropped_by_reason(&self) -> Vec<(String, u64)> {
        let mut all: Vec<(String, u64)> = Vec::new();
        let steps = self.steps.iter().enumerate();
        for (at, counts) in steps.filter(|(_, counts)| counts.dropped > 0) {
            let reason = &self.pipeline.census.block(at).reason;
            match all.iter_mut().find(|(other, _)| other == reason) {
                Some((_, count)) => *count += counts.dropped,
                None => all.push((reason.clone(), counts.dropped)),
            }
        }
        all
    }

    fn hand_on(&mut self, line: Line<'p>) {
        if matches!(self.purpose, Purpose::Answer(_)) {
            return;
        }
        let streams = &mut self.streams;
        let place = *self.places.entry(line.labels.address()).or_insert_with(|| {
            let labels: Labels = line.labels.clone();
            streams.push((
                LogStream {
                    labels,
                    entries: Vec::new(),
                },
                Vec::new(),
            ));
            streams.len() - 1
        });
        let Line {
            timestamp_ns,
            may_move,
            text,
            metadata,
            from,
            ..
        } = line;
        let (stream, origins) = &mut streams[place];
        if may_move {
            self.movable.push((place, stream.entries.len()));
        }
        stream.entries.push(LogEntry {
            timestamp_ns,
            line: text,
            metadata,
        });
        origins.push(from);
    }

    /// Releases the times of the batch's lines, and the equal times that were moved after them.
    pub(super) fn forget_times(&mut self) {
        let mut times = self.pipeline.times();
        for (place, index) in &self.movable {
            let stream = &self.streams[*place].0;
            times.forget(
                stream.labels.as_ref().fingerprint(),
                stream.entries[*index].timestamp_ns,
            );
        }
    }

    /// Separates lines that have the same time.
    fn move_apart(&mut self) -> Changes {
        let mut changes = Changes::default();
        if self.movable.is_empty() {
            return changes;
        }
        let fingerprints: Vec<u64> = self
            .streams
            .iter()
            .map(|(stream, _)| stream.labels.as_ref().fingerprint())
            .collect();
        let mut times = self.pipeline.times();
        for (place, index) in &self.movable {
            let entry = &mut self.streams[*place].0.entries[*index];
            entry.timestamp_ns = times.take(fingerprints[*place], entry.timestamp_ns, &mut changes);
        }
        changes
    }

    pub(super) fn outcome(mut self) -> Outcome {
        let (times, dropped) = (self.move_apart(), self.dropped_by_reason());
        for (at, counts) in self.steps.iter_mut().enumerate() {
            counts.failed += self.pipeline.searches.unparsed(&self.found, at);
        }
        let undo = carried::lock(&self.pipeline.carried).apply(&self.updates);
        let (streams, from): (Vec<_>, Vec<_>) = self.streams.into_iter().unzip();
        Outcome {
            batch: self.whole.with_streams(streams),
            from: from.concat(),
            joined: self.joined,
            dropped,
            drops: self.drops,
            steps: self.steps,
            wait: self.wait,
            taken: self.taken,
            times,
            undo,
            misread: self.misread,
            failed: self.failed,
            found: self.found,
            measured: self.measured,
            cut: self.cut,
        }
    }
}
