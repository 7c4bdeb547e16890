//! The steps of a conversion: read the YAML, build the blocks, check them, and format them.

use std::path::{Path, PathBuf};

use alloy_config::syntax::{self, Diagnostics, Severity, Sources};

use crate::documents::{self, Reader};
use crate::findings::{Findings, Level};
use crate::flags::Flags;
use crate::output::{Output, Text};
use crate::value::Value;
use crate::yaml::Place;
use crate::{prometheus, promtail};

/// The program whose configuration is converted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Prometheus, as a server or as an agent.
    Prometheus,
    /// Promtail.
    Promtail,
    /// The agent of VictoriaMetrics.
    Vmagent,
}

/// The way in which the result shares its targets and files among the members of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clustering {
    /// The result shares nothing.
    Off,
    /// The result shares its work. The rules of a shard and the label of a replica stay, with warnings.
    Added,
    /// The result shares its work, without the rules of a shard and the label of a replica.
    Replacing,
}

/// The machine on which the conversion runs. Errors are human-readable.
pub trait Machine {
    /// Returns the files that match a glob, sorted.
    fn find(&self, glob: &Path) -> Result<Vec<PathBuf>, String>;
    /// Returns the text of a file.
    fn read(&self, path: &Path) -> Result<String, String>;
    /// Returns true if it is certain that the agent runs with this environment variable.
    fn has_variable(&self, name: &str) -> bool;
}

/// The beginning of the comment that each result has.
const HEADER: &str = "Converted by `alloy convert` from";

/// The settings of a conversion.
#[derive(Clone, Copy)]
pub struct Options<'a> {
    /// The program that the original was written for.
    pub format: Format,
    /// The flags of that program, separated by spaces.
    pub extra_args: &'a str,
    /// The folder of the original. Prometheus resolves relative paths against it.
    pub folder: &'a Path,
    /// Leave out what cannot be converted, with warnings instead of errors.
    pub bypass_errors: bool,
    /// Share the targets and files among the members of a cluster.
    pub clustering: Clustering,
    /// The source of the files that the original includes.
    pub machine: &'a dyn Machine,
}

/// Checks a configuration. It returns the messages, and the sources that they point into.
pub type Check<'a> = &'a dyn Fn(&str) -> (Sources, Diagnostics);

/// The result of a conversion.
#[derive(Debug)]
pub struct Conversion {
    /// The formatted configuration, or `None` if there are errors.
    pub text: Option<String>,
    /// The errors and warnings.
    pub diagnostics: Diagnostics,
    /// True if `bypass_errors` would give a result.
    pub can_be_bypassed: bool,
}

/// Converts `original`. It is added to `sources` under `name`, without its values, for the messages.
pub fn convert(
    name: &str,
    original: &str,
    options: &Options<'_>,
    check: Check<'_>,
    sources: &mut Sources,
) -> Conversion {
    let original = documents::normalized(original);
    let findings = Findings::default();
    findings.add_file(name, &original);
    // Only vmagent has these flags.
    let is_vmagent = ["-remoteWrite.", "-promscrape."]
        .iter()
        .any(|start| options.extra_args.contains(start));
    let format = match options.format {
        Format::Prometheus if is_vmagent => Format::Vmagent,
        format => format,
    };
    let options = &Options { format, ..*options };
    let mut text = None;
    if let Some(output) = build(&original, options, &findings)
        && !findings.has(Level::Fatal)
    {
        let mut comments = findings.left_out();
        comments.push(format!("{HEADER} {}.", format.name()));
        let written = output.write(&comments);
        text = check_and_format(&written, check, &findings);
    }
    let is_blocked = findings.has(Level::LeftOut) && !options.bypass_errors;
    let left_out = if options.bypass_errors {
        Severity::Warning
    } else {
        Severity::Error
    };
    Conversion {
        can_be_bypassed: is_blocked && text.is_some(),
        text: text.filter(|_| !is_blocked),
        diagnostics: findings.into_diagnostics(left_out, sources),
    }
}

impl Format {
    fn name(self) -> &'static str {
        match self {
            Format::Prometheus => "Prometheus",
            Format::Promtail => "Promtail",
            Format::Vmagent => "vmagent",
        }
    }
}

fn build(original: &str, options: &Options<'_>, findings: &Findings) -> Option<Output> {
    if documents::is_converted(original) {
        let message = "this file is in the agent's own language, and needs no conversion";
        findings.add(
            Level::Fatal,
            Place::START,
            message,
            "give it to `alloy run` as it is",
        );
        return None;
    }
    let mut flags = Flags::parse(options.extra_args, options.format, findings);
    if options.format == Format::Promtail {
        flags.infer_expansion(original, findings);
    }
    let reader = Reader {
        options,
        flags: &flags,
        findings,
    };
    let documents = reader.read_all(original)?;
    let contexts: Vec<_> = documents.iter().map(|one| reader.context(one)).collect();
    let mut roots = Vec::new();
    for (document, context) in documents.iter().zip(&contexts) {
        roots.push((document.role, Value::new(&document.root, context)));
    }
    let (_, root) = roots[0];
    let mut output = Output::default();
    match options.format {
        Format::Prometheus | Format::Vmagent => prometheus::convert(root, &roots, &mut output),
        Format::Promtail => promtail::convert(root, &mut output),
    }
    Some(output)
}

fn check_and_format(written: &Text, check: Check<'_>, findings: &Findings) -> Option<String> {
    let (sources, diagnostics) = check(written.as_str());
    for diagnostic in diagnostics {
        let origin = written.origin(sources.location(diagnostic.span).line);
        let mut message = diagnostic
            .message
            .lines()
            .next()
            .unwrap_or_default()
            .to_owned();
        let (level, hint) = match diagnostic.severity {
            Severity::Warning => (Level::Warning, diagnostic.hint),
            // The agent may run with other variables than the converter.
            Severity::Error if origin.has_variables => {
                message = format!(
                    "this line needs its variables. With those of the converter, {message}"
                );
                let hint = "set the variables of this line where the agent runs";
                (Level::Warning, Some(hint.to_owned()))
            }
            Severity::Error => (Level::Fatal, diagnostic.hint),
        };
        let hint = hint.unwrap_or_default();
        findings.add(level, origin.place, &message, &hint);
    }
    if findings.has(Level::Fatal) {
        return None;
    }
    let mut sources = Sources::default();
    let source = sources.add("", written.as_str());
    let formatted = syntax::format(&sources, source);
    if formatted.is_err() {
        let message = "the result has a syntax error";
        findings.add(Level::Fatal, Place::START, message, "report this as a bug");
    }
    formatted.ok()
}
