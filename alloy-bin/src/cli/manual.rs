//! The commands `alloy completion` and `alloy man`. Their output is generated from the definition
//! of the commands.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use clap_complete::Shell;

use super::print;

#[derive(Debug, Args)]
pub(super) struct CompletionFlags {
    /// The shell.
    shell: Shell,
}

#[derive(Debug, Args)]
pub(super) struct ManFlags {
    /// The command. Without it, the page of `alloy` itself is printed.
    command: Option<String>,
}

pub(super) fn completion(
    flags: &CompletionFlags,
    mut command: clap::Command,
) -> anyhow::Result<ExitCode> {
    let mut script = Vec::new();
    clap_complete::generate(flags.shell, &mut command, "alloy", &mut script);
    print(&script)
}

/// Prints a manual page. `alloy man run | man -l -` shows it, `alloy man run > alloy-run.1` saves
/// it.
pub(super) fn man(flags: &ManFlags, mut command: clap::Command) -> anyhow::Result<ExitCode> {
    // Without this, the page of a command would not contain the name of the program.
    command.build();
    let command = match &flags.command {
        None => command,
        Some(name) => {
            let found = command
                .find_subcommand(name)
                .with_context(|| format!("there is no command {name:?}"))?;
            let full_name = format!("alloy-{name}");
            found.clone().name(full_name)
        }
    };
    let mut page = Vec::new();
    clap_mangen::Man::new(command)
        .render(&mut page)
        .context("cannot make the page")?;
    print(&page)
}
