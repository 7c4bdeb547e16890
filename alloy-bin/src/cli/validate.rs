//! The command `alloy validate`: checks whether a configuration would run.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, ValueEnum};
use serde::Serialize;

use super::differences::{Extent, FOLLOWED};
use super::left_out::LeftOut;
use crate::components::registrations;
use crate::offline::{Mapping, PathMap, Unchecked, validate};
use alloy_config::syntax::Severity;
use alloy_graph::Checkup;

pub(super) const AFTER_HELP: &str = "\
Examples:
  alloy validate config.alloy
  alloy validate prod/ staging/              each folder is one configuration
  alloy validate --format=json config.alloy  for programs
  alloy validate --differences config.alloy  before a move from Grafana Alloy
  alloy validate --map=/etc/alloy=. .        in a checkout of the folder /etc/alloy

It checks syntax, names, references, cycles, types, values, and the files that components load. It starts nothing and
opens no network connections. Unset variables, missing files and modules on the network are listed as not checked.

Warnings are about arguments that have no effect here, such as the sizes of queues that do not exist.

Exit codes:
  0  all configurations are valid
  1  one is invalid, or --strict or --complete refuses it; standard error has the reason, with --format=json standard output
  2  the command line is invalid";

#[derive(Debug, Args)]
pub(super) struct Flags {
    /// Configurations: files, or folders with *.alloy files.
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    left_out: LeftOut,
    #[command(flatten)]
    foreign: super::convert::FormatFlags,
    /// The format of the report.
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    /// Refuse configurations with warnings.
    #[arg(long)]
    strict: bool,
    /// Refuse configurations of which a part cannot be checked.
    #[arg(long)]
    complete: bool,
    /// Print all differences from Grafana Alloy that apply, and not only those that change a stored series.
    #[arg(long)]
    differences: bool,
    /// Read the files and modules below a path or a URL from this folder instead. It can be repeated.
    #[arg(long, value_name = "FROM=TO")]
    map: Vec<Mapping>,
    /// The same as --format=json.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Format {
    /// Human-readable: the lines with markers below the errors.
    Text,
    /// A JSON object with the list `configurations`.
    Json,
}

pub(super) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    flags.left_out.apply();
    let hostname = crate::run::hostname();
    let mut reports = Vec::new();
    let mut valid = true;
    let format = if flags.json {
        Format::Json
    } else {
        flags.format
    };
    let extent = match flags.differences {
        true => Extent::All,
        false => Extent::Series,
    };
    let map = PathMap(flags.map.clone());
    for path in &flags.paths {
        flags.foreign.apply(path)?;
        let (checkup, unchecked) = validate(path, &registrations(), &hostname, &map)?;
        let is_refused = if flags.strict {
            !checkup.diagnostics.is_empty()
        } else {
            checkup.diagnostics.has_errors()
        };
        let is_valid = !is_refused && (unchecked.is_empty() || !flags.complete);
        valid &= is_valid;
        if format == Format::Json {
            reports.push(Report {
                unchecked,
                ..Report::new(path.display().to_string(), is_valid, &checkup)
            });
            continue;
        }
        let differences = super::differences::find(&checkup.sources, extent);
        if is_valid && extent == Extent::All {
            super::complain(&format!("This agent follows Grafana Alloy {FOLLOWED}."));
        }
        if is_valid && !differences.is_empty() {
            super::complain(&super::differences::render(&differences, &checkup.sources));
        }
        if !checkup.diagnostics.is_empty() {
            super::complain(&checkup.diagnostics.render(&checkup.sources));
        }
        for part in &unchecked {
            super::complain(&format!("Not checked: {part}"));
        }
        if is_valid {
            let components = if checkup.blocks == 1 {
                "component"
            } else {
                "components"
            };
            let rest = match unchecked.len() {
                0 => String::new(),
                parts => format!(", {parts} not checked"),
            };
            let (path, blocks) = (path.display(), checkup.blocks);
            println!("{path}: valid, {blocks} {components}{rest}");
        } else if !is_refused {
            super::complain(&format!("{}: --complete refuses it", path.display()));
        }
    }
    if format == Format::Json {
        println!(
            "{}",
            serde_json::to_string_pretty(&serde_json::json!({ "configurations": reports }))?
        );
    }
    Ok(if valid {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// The report of `--format=json` about one configuration.
#[derive(Serialize)]
struct Report {
    path: String,
    valid: bool,
    components: usize,
    /// The differences from Alloy that change what is stored. They refuse nothing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    differences: Vec<Message>,
    diagnostics: Vec<Message>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unchecked: Vec<Unchecked>,
}

/// A message with its position. Lines and columns count from 1; the end is the column after the
/// last character.
#[derive(Serialize)]
struct Message {
    severity: &'static str,
    file: String,
    line: usize,
    column: usize,
    end_line: usize,
    end_column: usize,
    message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    hint: Option<String>,
}

impl Report {
    fn new(path: String, valid: bool, checkup: &Checkup) -> Report {
        let message = |diagnostic: &alloy_config::syntax::Diagnostic| {
            let start = checkup.sources.location(diagnostic.span);
            let end = checkup.sources.location(diagnostic.span.behind());
            Message {
                severity: match diagnostic.severity {
                    Severity::Error => "error",
                    Severity::Warning => "warning",
                },
                file: start.file,
                line: start.line,
                column: start.column,
                end_line: end.line,
                end_column: end.column,
                message: diagnostic.message.clone(),
                hint: diagnostic.hint.clone(),
            }
        };
        let shown = checkup.diagnostics.shown(&checkup.sources);
        let messages = shown.iter().map(message);
        let differences = super::differences::find(&checkup.sources, Extent::All);
        Report {
            path,
            differences: differences.iter().map(message).collect(),
            valid,
            components: checkup.blocks,
            diagnostics: messages.collect(),
            unchecked: Vec::new(),
        }
    }
}
