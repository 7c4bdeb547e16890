//! The command `alloy test`: sends data through the components of a configuration, and compares what arrives.
//!
//! | file | content |
//! | --- | --- |
//! | `text_file.rs`, `yaml.rs`, `test_file.rs` | bytes -> text -> nodes with positions -> tests |
//! | `record.rs`, `otlp.rs` | a target, sample, line or item of OTLP as one line of text |
//! | `nodes.rs` | the components of the configuration, and their connections |
//! | `flow.rs` | passes the input from component to component |
//! | `flow/previews.rs` | the work of a scrape and of the sinks, without requests |
//! | `execution.rs` | runs one component on its batches |
//! | `journey.rs`, `statements.rs` | the effect of each rule, stage and OTTL statement on a record |
//! | `partial.rs` | compares records that leave out labels and times |
//! | `vocabulary.rs` | finds a misspelt `select` |
//! | `difference.rs` | the diff of a failed expectation, with its causes |
//! | `update.rs` | writes what has arrived into a test file |
//! | `standard_input.rs` | shows what each stage does to lines |
//!
//! Invariant: the results come from the code of the components. This module decides only which of them may run, and it
//! takes the place of the others.

mod difference;
mod execution;
mod flow;
mod journey;
mod nodes;
mod otlp;
mod partial;
mod record;
mod standard_input;
mod statements;
mod test_file;
mod text_file;
mod update;
mod vocabulary;
mod yaml;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, anyhow, bail, ensure};

use self::difference::Difference;
use self::flow::{Detail, Flow};
use self::record::{Kind, Record};
use self::test_file::{Expectation, Test, TestFile};
use self::text_file::TextFile;
use self::update::Update;
use crate::cli::test::Flags;
use crate::cli::{complain, write_out};
use crate::offline::Builder;

/// The endings of the test files in a folder.
const ENDINGS: [&str; 2] = [".test.yaml", ".test.yml"];

pub(crate) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    let builder = Builder::new()?;
    let is_configuration = |path: &PathBuf| path.extension().is_some_and(|end| end == "alloy");
    if flags.to.is_some() || !flags.label.is_empty() || flags.paths.iter().any(is_configuration) {
        return standard_input::run(flags, &builder);
    }
    let mut session = Session {
        flags,
        builder,
        passed: 0,
        failed: 0,
        updated: 0,
    };
    for path in &flags.paths {
        for file in test_files(path)? {
            if let Err(error) = session.run_file(&file) {
                complain(&format!("Error: {error:#}"));
                session.failed += 1;
            }
        }
    }
    let mut summary = format!("{} passed, {} failed", session.passed, session.failed);
    if flags.update {
        write!(summary, ", {} updated", session.updated)?;
    }
    write_out(format!("{summary}\n").as_bytes())?;
    Ok(match session.failed {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    })
}

/// One call of the command, with the numbers of its tests.
struct Session<'a> {
    flags: &'a Flags,
    builder: Builder,
    passed: usize,
    failed: usize,
    updated: usize,
}

impl Session<'_> {
    fn run_file(&mut self, path: &Path) -> anyhow::Result<()> {
        let saved = TextFile::read(path)?;
        let parse = |text: &str| TestFile::parse(text, path, &self.flags.map);
        let file = parse(saved.text()).map_err(|error| anyhow!("{}:{error}", path.display()))?;
        let (mut updates, mut updated) = (Vec::new(), 0);
        for (index, test) in file.tests.iter().enumerate() {
            let title = format!("{}: {}", path.display(), test.name);
            let report = match self.run_test(path, test) {
                Ok(report) => report,
                Err(error) => {
                    self.failed += 1;
                    write_out(format!("FAIL {title}\n").as_bytes())?;
                    complain(&format!("Error: {error:#}"));
                    continue;
                }
            };
            let verdict = if report.differences.is_empty() {
                self.passed += 1;
                "ok  "
            } else if self.flags.update {
                updated += 1;
                "NEW "
            } else {
                self.failed += 1;
                "FAIL"
            };
            write_out(format!("{verdict} {title}\n{}", report.text).as_bytes())?;
            for (expectation, arrived) in report.differences {
                updates.push(Update {
                    test: index,
                    expectation,
                    arrived,
                });
            }
        }
        if updated > 0 {
            let text = update::rewrite(saved.text(), &file, &updates, &parse);
            let text = text.map_err(|error| anyhow!("{}:{error}", path.display()))?;
            saved.write(path, &text)?;
            self.updated += updated;
        }
        Ok(())
    }

    fn run_test(&self, path: &Path, test: &Test) -> anyhow::Result<Report> {
        let run = |detail| Flow::run(&self.builder, &test.setting, &test.inputs, detail);
        let (mut flow, mut is_explained) = (run(Detail::Results)?, false);
        let mut report = Report::default();
        for (index, expectation) in test.expectations.iter().enumerate() {
            let place = format!("{}:{}", path.display(), expectation.key.line);
            let mut arrived = flow.arrived(expectation).context(place.clone())?;
            if let Some(series) = conflict(&arrived) {
                writeln!(
                    report.text,
                    "  warning: {place}: a series has two values at one time, and a receiver takes only one: {series}"
                )?;
            }
            if arrived.is_empty()
                && let Some(word) = unknown_word(&flow, expectation).context(place.clone())?
            {
                writeln!(
                    report.text,
                    "  warning: {place}: `select` tests nothing, because {word:?} is neither in the data nor in the configuration"
                )?;
            }
            if expectation.is_partial {
                arrived = partial::as_expected(expectation, arrived);
            }
            let difference = Difference::new(&expectation.records, &arrived);
            if difference.is_empty() {
                continue;
            }
            if !std::mem::replace(&mut is_explained, true) {
                flow = run(Detail::Journeys)?;
            }
            let (kind, at) = (expectation.kind.key(), &expectation.at);
            writeln!(
                report.text,
                "  {place}: {kind} at {at} (- expected, + arrived)"
            )?;
            report.text += &difference.explain(&flow.journeys_to(expectation));
            for line in flow.summary(at) {
                writeln!(report.text, "  flow: {line}")?;
            }
            let loosely = partial::as_expected(expectation, arrived.clone());
            if Difference::new(&expectation.records, &loosely).is_empty() {
                report.text += "  note: more has arrived than is written here; `partial: true` ignores other labels, times and the series of the scrape\n";
            }
            report.differences.push((index, arrived));
        }
        let mut inputs = test.inputs.iter().filter(|_| is_explained);
        if let Some(input) = inputs.find(|input| flow.lacks_labels_of_targets(input)) {
            writeln!(
                report.text,
                "  note: {}: the lines get the labels of the source's targets only with `select: '{{}}'`",
                input.place
            )?;
        }
        for note in flow.notes() {
            writeln!(report.text, "  note: {note}")?;
        }
        Ok(report)
    }
}

/// The result of a test that could run.
#[derive(Default)]
struct Report {
    text: String,
    /// The indices of the expectations that are not met, each with the records that have arrived.
    differences: Vec<(usize, Vec<Record>)>,
}

/// Describes two samples of one series that have the same time and different values.
fn conflict(arrived: &[Record]) -> Option<String> {
    let mut seen = BTreeMap::new();
    for sample in arrived.iter().filter(|record| record.kind == Kind::Sample) {
        let value = seen
            .entry((&sample.labels, sample.time_ns))
            .or_insert(&sample.value);
        if **value != sample.value {
            return Some(format!("{sample} and {value}"));
        }
    }
    None
}

/// Returns a word of the selector that no item can have. Fails if the word seems misspelt.
fn unknown_word(flow: &Flow, expectation: &Expectation) -> anyhow::Result<Option<String>> {
    let select = expectation
        .select
        .as_ref()
        .filter(|_| expectation.records.is_empty());
    let Some(unknown) = select.and_then(|select| flow.vocabulary().unknown(select)) else {
        return Ok(None);
    };
    match unknown.suggestion {
        Some(suggestion) => bail!(
            "`select` can match nothing, because {:?} occurs nowhere in the test; {suggestion}",
            unknown.word
        ),
        None => Ok(Some(unknown.word)),
    }
}

/// Returns a file, or the test files of a folder.
fn test_files(path: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let of = || format!("cannot read {}", path.display());
    let mut files = Vec::new();
    for entry in std::fs::read_dir(path).with_context(of)? {
        let file = entry.with_context(of)?.path();
        let name = file.to_string_lossy().to_lowercase();
        if ENDINGS.iter().any(|ending| name.ends_with(ending)) {
            files.push(file);
        }
    }
    ensure!(
        !files.is_empty(),
        "the folder {} has no *.test.yaml file; for lines on standard input, add --to=ID",
        path.display()
    );
    files.sort();
    Ok(files)
}
