//! The command line: those of Alloy's commands and flags that are supported.
//!
//! | file | command |
//! | --- | --- |
//! | `run.rs` | `alloy run`: its flags |
//! | `validate.rs` | `alloy validate`: checks whether a configuration would run |
//! | `differences.rs` | the differences from Alloy that it prints |
//! | `test.rs` | `alloy test`: its flags |
//! | `fmt.rs` | `alloy fmt`: formats configurations in the standard layout |
//! | `convert.rs` | `alloy convert`, `--config.format`: configurations of Prometheus and Promtail |
//! | `cluster.rs` | `alloy cluster`: asks a running agent for members, owners and the reasons |
//! | `doctor.rs` | `alloy doctor`: asks all members of the cluster what is wrong |
//! | `reload.rs` | `alloy reload`: asks a running agent to read its configuration, or forces a version |
//! | `series.rs` | `alloy tools prometheus.remote_write`: the series in a log |
//! | `set_aside.rs` | `alloy tools set-aside`: the data that waits because it keeps failing |
//! | `refused.rs` | `alloy tools refused`: the data that endpoints have refused |
//! | `positions.rs` | `alloy tools positions-for-alloy`: the way back to Grafana Alloy |
//! | `table.rs` | human-readable tables |
//! | `manual.rs` | `alloy completion`, `alloy man` |
//! | `elsewhere.rs` | Alloy's flags and commands that are not supported |

mod cluster;
mod convert;
mod differences;
mod doctor;
mod elsewhere;
mod fmt;
mod left_out;
#[cfg(feature = "manual")]
mod manual;
mod positions;
mod refused;
mod reload;
mod run;
mod series;
mod set_aside;
mod table;
pub(crate) mod test;
mod validate;

pub(crate) use run::RunFlags;

use std::ffi::OsString;
use std::io::Write as _;
use std::process::ExitCode;

use anstyle::{AnsiColor, Style};
use anyhow::Context as _;
use clap::builder::BoolishValueParser;
use clap::{ArgAction, CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::tools::{ready, wal};

/// A telemetry agent that works as a cluster and runs Grafana Alloy's configuration.
#[derive(Debug, Parser)]
#[command(name = "alloy", version, disable_version_flag = true, max_term_width = 120, after_help = AFTER_HELP)]
#[command(args_override_self = true)]
struct Cli {
    /// Print the version.
    #[arg(short = 'v', short_alias = 'V', long = "version", action = ArgAction::Version)]
    _version: (),
    #[command(subcommand)]
    command: Command,
}

const AFTER_HELP: &str = "\
Examples:
  alloy run /etc/alloy/config.alloy        run the agent with one file
  alloy run /etc/alloy                     ... with all *.alloy files of a folder
  alloy validate config.alloy && alloy run config.alloy
  alloy fmt -w config.alloy                write a file in the standard layout
  source <(alloy completion bash)          complete commands and flags in this shell

Environment:
  Every flag has a variable: --server.http.listen-addr is ALLOY_SERVER_HTTP_LISTEN_ADDR, and --write of `alloy fmt` is
  ALLOY_FMT_WRITE. A flag on the command line has priority. If a flag is repeated, the last one counts.

Exit codes:
  0  success
  1  the command has failed; standard error has the reason
  2  the command line is invalid";

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs the agent.
    #[command(after_help = run::AFTER_HELP)]
    Run(Box<RunFlags>),
    /// Checks configurations and reports all errors, without running anything.
    #[command(after_help = validate::AFTER_HELP)]
    Validate(validate::Flags),
    /// Sends test data through the components of a configuration, and compares what arrives.
    #[command(after_help = test::AFTER_HELP)]
    Test(test::Flags),
    /// Formats configuration files.
    #[command(after_help = fmt::AFTER_HELP)]
    Fmt(fmt::Flags),
    /// Converts a configuration of Prometheus, vmagent or Promtail.
    #[command(after_help = convert::AFTER_HELP)]
    Convert(convert::Flags),
    /// Shows the members of a cluster, the owners of targets and files, and planned moves.
    #[command(after_help = cluster::AFTER_HELP)]
    Cluster(cluster::Flags),
    /// Finds problems on all members of a cluster, and says what to do.
    #[command(after_help = doctor::AFTER_HELP)]
    Doctor(doctor::Flags),
    /// Asks a running agent to load its configuration again.
    #[command(after_help = reload::AFTER_HELP)]
    Reload(reload::Flags),
    /// Prints a script that completes commands and flags in a shell.
    #[cfg(feature = "manual")]
    Completion(manual::CompletionFlags),
    /// Prints a manual page.
    #[cfg(feature = "manual")]
    #[command(hide = true)]
    Man(manual::ManFlags),
    /// Inspects write-ahead logs, or waits until an agent is ready.
    #[command(subcommand)]
    Tools(Tools),
}

/// The tools.
#[derive(Debug, Subcommand)]
enum Tools {
    /// Waits until an agent is ready. The exit code is 1 if this takes too long.
    Ready(ready::Flags),
    /// Inspects a write-ahead log, also while an agent uses it, without changing it.
    Wal(wal::Flags),
    /// Shows the series in the write-ahead log of a prometheus.remote_write.
    #[command(name = "prometheus.remote_write", subcommand)]
    RemoteWrite(series::Report),
    /// Lists or prints the data that endpoints have refused, or sends it again.
    #[command(subcommand)]
    Refused(refused::Command),
    /// Skips the items that an endpoint keeps failing for, or drops the data that is set aside.
    #[command(subcommand)]
    SetAside(set_aside::Command),
    /// Writes the positions of a stopped agent in the format of Grafana Alloy.
    PositionsForAlloy(positions::Flags),
}

/// Checks a command line. The first argument is the name of the program.
///
/// # Errors
/// A human-readable description of what is wrong.
pub fn check(arguments: impl IntoIterator<Item: Into<OsString>>) -> Result<(), String> {
    parse(arguments)
        .map(drop)
        .map_err(|error| error.to_string())
}

fn parse(arguments: impl IntoIterator<Item: Into<OsString>>) -> Result<Cli, clap::Error> {
    let arguments = arguments.into_iter().map(Into::into).collect();
    let arguments = elsewhere::sift(arguments, &command())?;
    let matches = command().try_get_matches_from(arguments)?;
    let shown = flags_shown(&matches);
    let mut cli = Cli::from_arg_matches(&matches)?;
    if let Command::Run(flags) = &mut cli.command {
        flags.shown = shown;
    }
    Ok(cli)
}

/// Runs the program with these arguments. The first one is the name of the program.
pub fn main_from(arguments: impl IntoIterator<Item: Into<OsString>>) -> ExitCode {
    let cli = match parse(arguments) {
        Ok(cli) => cli,
        Err(error) => {
            // For clap, help and version are "errors" that go to standard output.
            let _ = error.print();
            return if error.use_stderr() {
                ExitCode::from(2)
            } else {
                ExitCode::SUCCESS
            };
        }
    };
    let result = match cli.command {
        Command::Run(flags) => crate::run::run(*flags),
        Command::Validate(flags) => validate::run(&flags),
        Command::Test(flags) => test::run(&flags),
        Command::Cluster(flags) => cluster::run(&flags),
        Command::Doctor(flags) => doctor::run(&flags),
        Command::Reload(flags) => reload::run(&flags),
        Command::Fmt(flags) => fmt::run(&flags),
        Command::Convert(flags) => convert::run(&flags),
        #[cfg(feature = "manual")]
        Command::Completion(flags) => manual::completion(&flags, command()),
        #[cfg(feature = "manual")]
        Command::Man(flags) => manual::man(&flags, command()),
        Command::Tools(Tools::Ready(flags)) => ready::run(&flags),
        Command::Tools(Tools::Wal(flags)) => wal::run(&flags, &mut anstream::stdout().lock()),
        Command::Tools(Tools::RemoteWrite(report)) => series::run(&report),
        Command::Tools(Tools::Refused(command)) => refused::run(&command),
        Command::Tools(Tools::SetAside(command)) => set_aside::run(&command),
        Command::Tools(Tools::PositionsForAlloy(flags)) => positions::run(&flags),
    };
    match result {
        Ok(code) => code,
        Err(error) => {
            complain(&format!("{error:#}"));
            ExitCode::FAILURE
        }
    }
}

/// Writes the result of a command that has succeeded.
fn print(text: &[u8]) -> anyhow::Result<ExitCode> {
    write_out(text)?;
    Ok(ExitCode::SUCCESS)
}

/// Writes to standard output, with styles only on a terminal. A closed pipe, as with `| head`, is not an error.
pub(crate) fn write_out(text: &[u8]) -> anyhow::Result<()> {
    match anstream::stdout().write_all(text) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            Err(error).context("cannot write to standard output")
        }
        _ => Ok(()),
    }
}

/// Returns all flags with their values, such as `storage.path=data`, whatever the source of a value
/// is.
fn flags_shown(matches: &clap::ArgMatches) -> Vec<String> {
    let Some((name, matches)) = matches.subcommand() else {
        return Vec::new();
    };
    let line = |flag: &clap::Arg| {
        let values = matches.try_get_raw(flag.get_id().as_str()).ok()??;
        let values: Vec<_> = values.map(|value| value.to_string_lossy()).collect();
        Some(format!("{}={}", flag.get_long()?, values.join(",")))
    };
    command()
        .find_subcommand(name)
        .into_iter()
        .flat_map(clap::Command::get_arguments)
        .filter_map(line)
        .collect()
}

/// Prints a message to standard error. On a terminal the severity has a colour, unless NO_COLOR is
/// set.
pub(crate) fn complain(text: &str) {
    let colour = |colour: AnsiColor| Style::new().bold().fg_color(Some(colour.into()));
    for line in text.trim_end().lines() {
        let style = match line.split_once(": ") {
            Some(("Error", _)) => colour(AnsiColor::Red),
            Some(("Warning", _)) => colour(AnsiColor::Yellow),
            _ => {
                anstream::eprintln!("{line}");
                continue;
            }
        };
        let (word, rest) = line.split_at(line.find(' ').unwrap_or(0));
        anstream::eprintln!("{style}{word}{style:#}{rest}");
    }
}

/// Returns the definition of all commands, with an environment variable for each flag.
fn command() -> clap::Command {
    let with_variables = |command: clap::Command| {
        // The flags of `run` and `validate` have the names from Alloy and the same meaning
        // everywhere; other flags belong to a single command.
        let own = format!("{}_", command.get_name());
        command.mut_args(|flag| match flag.get_long() {
            Some(long) if !matches!(long, "help" | "version") => {
                let prefix = if long.contains('.') { "" } else { own.as_str() };
                let variable = format!("ALLOY_{prefix}{long}")
                    .replace(['.', '-'], "_")
                    .to_uppercase();
                flag.env(variable).hide_env_values(true)
            }
            _ => flag,
        })
    };
    let as_in_alloy = |command: clap::Command| match command.get_name() {
        "run" => command.mut_args(as_in_go).mut_args(run::arrange_help),
        "fmt" | "convert" => command.mut_args(as_in_go),
        _ => command,
    };
    Cli::command()
        .mut_subcommands(as_in_alloy)
        .mut_subcommands(with_variables)
}

/// Makes a flag behave as in Go: a switch may have a value.
fn as_in_go(flag: clap::Arg) -> clap::Arg {
    if matches!(flag.get_action(), ArgAction::SetTrue) || flag.get_long() == Some("cluster.enabled")
    {
        let flag = flag
            .action(ArgAction::Set)
            .value_parser(BoolishValueParser::new())
            .value_name("BOOL");
        let flag = flag
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true");
        return flag
            .default_value("false")
            .hide_default_value(true)
            .hide_possible_values(true);
    }
    flag
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the flags of `alloy run x` with these further arguments, as the pages show them.
    fn shown(arguments: &[&str]) -> Vec<String> {
        match parse([&["alloy", "run", "x"], arguments].concat()).map(|cli| cli.command) {
            Ok(Command::Run(flags)) => flags.shown,
            other => panic!("{arguments:?}: {other:?}"),
        }
    }

    #[test]
    fn the_last_of_a_repeated_flag_counts() {
        let command = command();
        let run = command.find_subcommand("run").expect("it is there");
        for name in run.get_arguments().filter_map(clap::Arg::get_long) {
            let pairs = [
                ["1s", "2s"],
                ["1", "2"],
                ["true", "false"],
                ["lan", "wan"],
                ["alloy", "promtail"],
                [":1", ":2"],
                ["a:1", "a:2"],
                ["1GiB", "2GiB"],
            ];
            let pairs = pairs.map(|values| values.map(|value| format!("--{name}={value}")));
            let is_valid = |flag: &String| check(["alloy", "run", "x", flag]).is_ok();
            // These are lists that grow. The first one does so in Alloy, too.
            if ![
                "cluster.advertise-interfaces",
                "cluster.join-addresses",
                "config.leave-out",
                "cluster.zone-labels",
                "server.http.allowed-hosts",
            ]
            .contains(&name)
            {
                let pair = pairs.iter().find(|pair| pair.iter().all(is_valid));
                let [first, last] = pair.unwrap_or_else(|| panic!("no values for --{name}"));
                assert_eq!(shown(&[first, last]), shown(&[last]));
                assert_ne!(shown(&[first]), shown(&[last]));
            }
        }
    }

    #[test]
    fn the_short_help_of_run_has_ten_flags_and_the_long_one_all_under_headings() {
        let listed = |how: &str| {
            let help = check(["alloy", "run", how]).expect_err("it is the help");
            let flags = help.lines().filter(|line| line.starts_with("      --"));
            flags.count()
        };
        let command = command();
        let run = command.find_subcommand("run").expect("it is there");
        let is_shown = |flag: &&clap::Arg| flag.get_long().is_some() && !flag.is_hide_set();
        let flags: Vec<_> = run.get_arguments().filter(is_shown).collect();
        assert_eq!((listed("-h"), listed("--help")), (10, flags.len()));
        for flag in flags {
            assert!(flag.get_help_heading().is_some(), "{}", flag.get_id());
        }
    }

    #[test]
    fn a_switch_takes_the_values_of_go() {
        for (value, expected) in [
            ("", true),
            ("=true", true),
            ("=T", true),
            ("=1", true),
            ("=False", false),
        ] {
            let [bundle, cluster] = ["server.http.disable-support-bundle", "cluster.enabled"]
                .map(|name| format!("--{name}{value}"));
            let command = parse(["alloy", "run", &bundle, &cluster, "x"])
                .expect("valid")
                .command;
            let Command::Run(flags) = command else {
                panic!("{command:?}")
            };
            assert_eq!(
                (flags.disable_support_bundle, flags.cluster.enabled),
                (expected, expected),
                "{value}"
            );
        }
    }

    #[test]
    fn the_commands_are_consistent_and_every_flag_has_a_variable_of_its_own() {
        command().debug_assert();
        let mut variables = std::collections::BTreeMap::new();
        for command in command()
            .get_subcommands()
            .filter(|command| command.get_name() != "tools")
        {
            for flag in command
                .get_arguments()
                .filter(|flag| flag.get_long().is_some())
            {
                let long = flag.get_long().unwrap_or_default().to_owned();
                let variable = flag
                    .get_env()
                    .unwrap_or_else(|| panic!("--{long} has none"))
                    .to_owned();
                let other = variables.insert(variable, long.clone());
                assert!(other.is_none_or(|other| other == long), "--{long}");
            }
        }
        assert!(
            variables.contains_key(std::ffi::OsStr::new("ALLOY_STORAGE_PATH")),
            "{variables:?}"
        );
    }
}
