//! The steps of a conversion: read the YAML, build the blocks, check them, and format them.

use std::path::Path;

use alloy_config::syntax::{self, Diagnostics, Severity, Sources};

use crate::findings::{Findings, Level};
use crate::flags::Flags;
use crate::output::{Output, Text};
use crate::value::{Context, Value};
use crate::variables::Variables;
use crate::yaml::{self, Place};
use crate::{prometheus, promtail};

/// The program whose configuration is converted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Prometheus, as a server or as an agent.
    Prometheus,
    /// Promtail.
    Promtail,
}

/// The settings of a conversion.
#[derive(Clone, Copy, Debug)]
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
    pub clustering: bool,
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
    let original = original.trim_start_matches('\u{feff}');
    let original = original.replace("\r\n", "\n").replace('\r', "\n");
    let findings = Findings::default();
    let mut text = None;
    if let Some(output) = build(&original, options, &findings)
        && !findings.has(Level::Fatal)
    {
        let written = output.write(&findings.left_out());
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
        diagnostics: findings.into_diagnostics(name, &original, left_out, sources),
    }
}

fn build(original: &str, options: &Options<'_>, findings: &Findings) -> Option<Output> {
    let mut flags = Flags::parse(options.extra_args, options.format, findings);
    if options.format == Format::Promtail {
        flags.infer_expansion(original, findings);
    }
    let (text, variables) = if flags.expands_variables() {
        Variables::extract(original, findings)
    } else {
        (original.to_owned(), Variables::default())
    };
    let root = yaml::parse(&text, findings)?;
    let context = Context {
        options,
        flags: &flags,
        variables: &variables,
        findings,
    };
    let root = Value::new(&root, &context);
    let mut output = Output::default();
    match options.format {
        Format::Prometheus => prometheus::convert(root, &mut output),
        Format::Promtail => promtail::convert(root, &mut output),
    }
    Some(output)
}

fn check_and_format(written: &Text, check: Check<'_>, findings: &Findings) -> Option<String> {
    let (sources, diagnostics) = check(written.as_str());
    for diagnostic in diagnostics {
        let origin = written.origin(sources.location(diagnostic.span).line);
        let (level, hint) = match diagnostic.severity {
            Severity::Warning => (Level::Warning, diagnostic.hint),
            // The agent may run with other variables than the converter.
            Severity::Error if origin.has_variables => {
                let hint = "set the variables of this line where the agent runs";
                (Level::Warning, Some(hint.to_owned()))
            }
            Severity::Error => (Level::Fatal, diagnostic.hint),
        };
        let hint = hint.unwrap_or_default();
        let message = diagnostic.message.lines().next().unwrap_or_default();
        findings.add(level, origin.place, message, &hint);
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
