//! The command `alloy reload`: asks a running agent to read its configuration, or forces a version.

use std::process::ExitCode;

use clap::Args;

use super::cluster::Agent;
use super::print;
use alloy_http::escape;

pub(super) const AFTER_HELP: &str = "\
Examples:
  alloy reload
  alloy reload --force=3fa4c1d09b7e    run a version that is meant to drop data

`alloy doctor` prints the version. With --config.staged-rollout, all members
whose files have it load it.
Without --force, a refused version gets another trial.
`alloy cluster --help` describes the file of --http.config-file.

Exit codes:
  0  the configuration is loaded, or its rollout has begun
  1  it is refused, or the agent does not answer; standard error has the reason
  2  the command line is invalid";

#[derive(Debug, Args)]
pub(super) struct Flags {
    #[command(flatten)]
    agent: Agent,
    /// Load this version without a trial, also after a refusal, and take its effects as normal.
    #[arg(long, value_name = "VERSION")]
    force: Option<String>,
}

pub(super) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    let path = match &flags.force {
        Some(version) => format!("/-/reload?force={}", escape(version)),
        None => "/-/reload".to_owned(),
    };
    print(&flags.agent.post(&path)?)
}
