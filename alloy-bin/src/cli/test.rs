//! The flags of the command `alloy test`. Its work is in `pipeline_tests`.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::left_out::LeftOut;
use crate::offline::Mapping;

pub(super) const AFTER_HELP: &str = "\
Examples:
  alloy test logs.test.yaml
  alloy test tests/                                 all *.test.yaml files of a folder
  alloy test --update tests/                        write what arrives into the files
  alloy test config.alloy < app.log                 show what each stage does to these lines
  alloy test --to=loki.process.app --label=job=app config.alloy < app.log

A test file:
  config: config.alloy
  tests:
    - name: debug lines are dropped
      input:
        - to: loki.process.app
          labels: {job: app}
          lines: |
            level=debug msg=a
            level=info msg=b
      expect:
        - at: loki.write.default
          lines: |
            {job=\"app\"} level=info msg=b

Tests use no network and no storage, and the clock stands still.

Exit codes:
  0  all tests have passed, or were updated
  1  a test has failed or cannot run
  2  the command line is invalid";

#[derive(Debug, Args)]
#[cfg_attr(not(feature = "pipeline_tests"), allow(dead_code))]
pub(crate) struct Flags {
    /// Test files, or folders with *.test.yaml files. For lines on standard input: the configuration.
    #[arg(required = true, value_name = "PATH")]
    pub(crate) paths: Vec<PathBuf>,
    /// Write what arrives into the test files, where they expect something else.
    #[arg(long, conflicts_with_all = ["to", "label"])]
    pub(crate) update: bool,
    /// The component that gets the lines of standard input. The default is the only loki.process.
    #[arg(long, value_name = "ID")]
    pub(crate) to: Option<String>,
    /// A label of the lines of standard input. It can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    pub(crate) label: Vec<(String, String)>,
    /// Read the files and modules below a path or a URL from this folder instead. It can be repeated.
    #[arg(long, value_name = "FROM=TO")]
    pub(crate) map: Vec<Mapping>,
    #[command(flatten)]
    left_out: LeftOut,
}

#[cfg(feature = "pipeline_tests")]
pub(super) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    flags.left_out.apply();
    crate::pipeline_tests::run(flags)
}

#[cfg(not(feature = "pipeline_tests"))]
pub(super) fn run(_flags: &Flags) -> anyhow::Result<ExitCode> {
    anyhow::bail!("this build runs no tests: it was built without the feature \"pipeline_tests\"")
}

fn label(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE"),
    }
}
