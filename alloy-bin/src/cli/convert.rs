//! The command `alloy convert` and the flag `--config.format`, for configurations of Prometheus, vmagent and Promtail.

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use clap::{Args, ValueEnum};

use alloy_config::decode_text;
use alloy_config::syntax::{Diagnostics, Sources};

/// The maximum size of an original, as of every configuration.
const FILE_BYTES_MAX: u64 = 32 << 20;

pub(super) const AFTER_HELP: &str = "\
Examples:
  alloy convert --source-format=prometheus --output=config.alloy prometheus.yml
  alloy convert -f prometheus --clustering prometheus.yml             share the targets among the members of a cluster
  alloy convert -f vmagent -e -remoteWrite.url=URL scrape.yml         the flags of vmagent name the endpoints
  alloy convert -f promtail -e -config.expand-env=true promtail.yml   ${NAME} becomes sys.env(\"NAME\")

`alloy run --config.format=prometheus prometheus.yml` runs the original without a converted copy.

Exit codes:
  0  the result is written; standard error has the warnings
  1  the file cannot be read or converted; standard error has each reason with its line
  2  the command line is invalid";

#[derive(Debug, Args)]
pub(super) struct Flags {
    /// The configuration to convert; - for standard input.
    #[arg(default_value = "-")]
    file: PathBuf,
    /// The program that the configuration was written for.
    #[arg(short = 'f', long, value_enum, value_name = "FORMAT")]
    source_format: Program,
    /// Write the result to this file instead of standard output.
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Also write all errors and warnings to this file, one on each line.
    #[arg(short, long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Leave out what cannot be converted. The result begins with a list of it.
    #[arg(short, long)]
    bypass_errors: bool,
    /// The flags of the old program, separated by spaces.
    #[arg(short, long, value_name = "FLAGS", allow_hyphen_values = true)]
    extra_args: Option<String>,
    /// Add the blocks `clustering`, so that the members of a cluster share the targets and files. Leave out the
    /// rules of a shard and the label of a replica.
    #[arg(long)]
    clustering: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Program {
    Prometheus,
    Promtail,
    Vmagent,
}

/// The flags of `alloy run` and `alloy validate` for the configuration of another program.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct FormatFlags {
    /// The program that the configuration was written for. That of another one is converted at each load [default: alloy].
    #[arg(id = "config_format", long = "config.format", value_name = "FORMAT", value_parser = ["alloy", "prometheus", "promtail", "vmagent"])]
    format: Option<String>,
    /// Leave out what cannot be converted.
    #[arg(long = "config.bypass-conversion-errors", num_args = 0..=1, default_value_t = false, default_missing_value = "true", require_equals = true, action = clap::ArgAction::Set, value_parser = clap::builder::BoolishValueParser::new(), value_name = "BOOL")]
    bypass_errors: bool,
    /// The flags of the program that --config.format names, separated by spaces.
    #[arg(
        long = "config.extra-args",
        value_name = "FLAGS",
        allow_hyphen_values = true
    )]
    extra_args: Option<String>,
    /// True if the agent is a member of a cluster.
    #[arg(skip)]
    is_clustered: bool,
}

impl FormatFlags {
    /// Makes the jobs of Prometheus share their targets. Promtail's files are those of each machine.
    pub(crate) fn in_cluster(self, is_clustered: bool) -> Self {
        FormatFlags {
            is_clustered,
            ..self
        }
    }

    /// Converts the configuration at `path` whenever it is read from now on.
    pub(crate) fn apply(&self, path: &Path) -> anyhow::Result<()> {
        let format = self.format.as_deref().unwrap_or_default();
        let Ok(program) = Program::from_str(format, false) else {
            return Ok(());
        };
        ensure!(
            !path.is_dir(),
            "--config.format={format} needs a file, but {} is a folder",
            path.display()
        );
        let converter = Converter {
            program,
            extra_args: self.extra_args.clone().unwrap_or_default(),
            bypass_errors: self.bypass_errors,
            clustering: self.is_clustered && program != Program::Promtail,
            purpose: Purpose::Load,
        };
        let convert =
            move |path: &Path, text: &str, sources: &mut Sources, all: &mut Diagnostics| {
                let converted = converter.convert(path, text, sources);
                all.extend(converted.diagnostics);
                converted.text
            };
        alloy_graph::convert_with(path, Arc::new(convert));
        Ok(())
    }
}

pub(super) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    let original = std::fs::metadata(&flags.file).ok();
    for written in flags.output.iter().chain(&flags.report) {
        if let (Some(original), Ok(other)) = (&original, std::fs::metadata(written))
            && (original.dev(), original.ino()) == (other.dev(), other.ino())
        {
            bail!(
                "{} is the original; choose another file to write",
                written.display()
            );
        }
    }
    let text =
        read(&flags.file).with_context(|| format!("cannot read {}", name_of(&flags.file)))?;
    let converter = Converter {
        program: flags.source_format,
        extra_args: flags.extra_args.clone().unwrap_or_default(),
        bypass_errors: flags.bypass_errors,
        clustering: flags.clustering,
        purpose: Purpose::Write,
    };
    let mut sources = Sources::default();
    let converted = converter.convert(&flags.file, &text, &mut sources);
    super::complain(&converted.diagnostics.render(&sources));
    // The result has the secrets of the original, so no more users may read it.
    let mode = original.map_or(0o666, |original| original.mode() & 0o666 | 0o600);
    if let Some(path) = &flags.report {
        write(path, &report(&converted.diagnostics, &sources), mode)?;
    }
    match (converted.text, &flags.output) {
        (Some(text), Some(path)) => write(path, &text, mode).map(|()| ExitCode::SUCCESS),
        (Some(text), None) => super::print(text.as_bytes()),
        (None, _) if converted.can_be_bypassed => {
            bail!("\nNothing was written. --bypass-errors converts the rest of the file.")
        }
        (None, _) => Ok(ExitCode::FAILURE),
    }
}

/// The settings of a conversion.
#[cfg_attr(
    not(feature = "convert"),
    expect(dead_code, reason = "this build only refuses")
)]
struct Converter {
    program: Program,
    extra_args: String,
    bypass_errors: bool,
    clustering: bool,
    purpose: Purpose,
}

/// The use of a result.
#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    /// A person reads it, and it may run on another machine.
    Write,
    /// This process loads it. Nobody sees it, so it keeps the rules of a shard and the label of a replica.
    Load,
}

#[cfg(feature = "convert")]
use alloy_convert::Conversion;

#[cfg(feature = "convert")]
impl alloy_convert::Machine for Converter {
    fn find(&self, glob: &Path) -> Result<Vec<PathBuf>, String> {
        let pattern = alloy_component::files::Pattern::new(&glob.to_string_lossy(), "");
        Ok(pattern.map_err(|error| error.to_string())?.files())
    }

    fn read(&self, path: &Path) -> Result<String, String> {
        read(path).map_err(|error| format!("cannot read {}: {error:#}", path.display()))
    }

    fn has_variable(&self, name: &str) -> bool {
        let value = std::env::var_os(name);
        self.purpose == Purpose::Load && value.is_some_and(|value| !value.is_empty())
    }
}

/// The result of a conversion that this build refuses.
#[cfg(not(feature = "convert"))]
struct Conversion {
    text: Option<String>,
    diagnostics: Diagnostics,
    can_be_bypassed: bool,
}

impl Converter {
    #[cfg(feature = "convert")]
    fn convert(&self, path: &Path, text: &str, sources: &mut Sources) -> Conversion {
        use alloy_convert::{Clustering, Format, Options, convert};

        let absolute = std::path::absolute(path).unwrap_or_default();
        let options = Options {
            format: match self.program {
                Program::Prometheus => Format::Prometheus,
                Program::Promtail => Format::Promtail,
                Program::Vmagent => Format::Vmagent,
            },
            extra_args: &self.extra_args,
            folder: absolute.parent().unwrap_or(&absolute),
            bypass_errors: self.bypass_errors,
            clustering: match (self.clustering, self.purpose) {
                (false, _) => Clustering::Off,
                (true, Purpose::Load) => Clustering::Added,
                (true, Purpose::Write) => Clustering::Replacing,
            },
            machine: self,
        };
        let check = |text: &str| {
            let registrations = crate::components::registrations();
            let checkup = alloy_graph::check_text(text, &registrations, &crate::run::hostname());
            (checkup.sources, checkup.diagnostics)
        };
        convert(&name_of(path), text, &options, &check, sources)
    }

    #[cfg(not(feature = "convert"))]
    fn convert(&self, path: &Path, _text: &str, sources: &mut Sources) -> Conversion {
        use alloy_config::syntax::{Diagnostic, Span};

        let span = Span {
            source: sources.add(name_of(path), ""),
            start: 0,
            end: 0,
        };
        let message = "this build converts nothing: it was built without the feature \"convert\"";
        let hint = "convert the file with the full agent, and run the result with this one";
        let error = Diagnostic::error(span, message).with_hint(Some(hint.to_owned()));
        Conversion {
            text: None,
            diagnostics: error.into(),
            can_be_bypassed: false,
        }
    }
}

fn name_of(path: &Path) -> String {
    if path.as_os_str() == "-" {
        "standard input".to_owned()
    } else {
        path.display().to_string()
    }
}

fn read(path: &Path) -> anyhow::Result<String> {
    let input: Box<dyn std::io::Read> = if path.as_os_str() == "-" {
        Box::new(std::io::stdin())
    } else {
        Box::new(File::open(path)?)
    };
    let mut bytes = Vec::new();
    input.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    ensure!(
        bytes.len() as u64 <= FILE_BYTES_MAX,
        "it exceeds the limit of {FILE_BYTES_MAX} bytes"
    );
    let text = decode_text(&bytes).context("it is neither UTF-8 nor UTF-16; save it as UTF-8")?;
    Ok(text.into_owned())
}

fn write(path: &Path, text: &str, mode: u32) -> anyhow::Result<()> {
    let mut options = OpenOptions::new();
    let file = options
        .write(true)
        .create(true)
        .truncate(true)
        .mode(mode)
        .open(path);
    file.and_then(|mut file| file.write_all(text.as_bytes()))
        .with_context(|| format!("cannot write {}", path.display()))
}

/// Returns one line for each message.
fn report(diagnostics: &Diagnostics, sources: &Sources) -> String {
    let mut report = String::new();
    for diagnostic in diagnostics.iter() {
        let location = sources.location(diagnostic.span);
        report += &format!(
            "{:?}: {location}: {}",
            diagnostic.severity, diagnostic.message
        );
        if let Some(hint) = &diagnostic.hint {
            report += &format!(" ({hint})");
        }
        report.push('\n');
    }
    alloy_config::with_shown_urls(&report).into_owned()
}
