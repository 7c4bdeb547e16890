//! Handles flags and commands that Alloy has but this program does not. Flags without an effect
//! here are ignored with a note; others are refused with the alternative to use.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};

use clap::error::ErrorKind;

/// The treatment of a flag.
enum Fate {
    /// The flag is ignored, for this reason.
    Passed(&'static str),
    /// The flag is accepted only with these values, which match the behaviour of this program.
    /// Other values are refused with this reason.
    Only(&'static [&'static str], &'static str),
}
use Fate::{Only, Passed};

const NO_TLS: &str = "members encrypt their traffic with --cluster.keys-file, not with TLS";
const FALSE: &[&str] = &["false", "False", "FALSE", "f", "F", "0"];

/// Alloy's flags that are not supported here: the name, whether the flag needs no value, and its
/// treatment.
const FLAGS: &[(&str, bool, Fate)] = &[
    ("cluster.enable-tls", true, Only(FALSE, NO_TLS)),
    (
        "cluster.max-join-peers",
        false,
        Passed("one member is enough to find all others"),
    ),
    ("cluster.tls-ca-path", false, Only(&[""], NO_TLS)),
    ("cluster.tls-cert-path", false, Only(&[""], NO_TLS)),
    ("cluster.tls-key-path", false, Only(&[""], NO_TLS)),
    ("cluster.tls-server-name", false, Only(&[""], NO_TLS)),
    (
        "cluster.use-discovery-v1",
        true,
        Passed("there is only one way to find members"),
    ),
    (
        "config.base64.from-env",
        true,
        Only(
            FALSE,
            "write the configuration to a file with `base64 --decode`, and give its path",
        ),
    ),
    (
        "disable-reporting",
        true,
        Passed("this agent sends no usage reports"),
    ),
    (
        "feature.community-components.enabled",
        true,
        Passed("there are no community components"),
    ),
    (
        "feature.component-shutdown-deadline",
        false,
        Passed("--cluster.leave-timeout limits the time to stop"),
    ),
    (
        "feature.prometheus.direct-fanout.enabled",
        true,
        Passed("components always pass on data directly"),
    ),
    (
        "server.http.enable-graphql",
        true,
        Only(FALSE, "there is no GraphQL; see /api/v0"),
    ),
    (
        "server.http.enable-graphql-playground",
        true,
        Only(FALSE, "there is no GraphQL; see /api/v0"),
    ),
    (
        "server.http.enable-pprof",
        true,
        Passed("there is no pprof; profile with perf"),
    ),
    (
        "server.http.memory-addr",
        false,
        Passed("the in-memory address cannot be changed"),
    ),
    (
        "stability.level",
        false,
        Passed("all features are available at every level"),
    ),
    ("windows.priority", false, Passed("this is not Windows")),
];

/// Alloy's commands that are not supported here, with the alternative.
const COMMANDS: &[(&str, &str)] = &[
    ("gql", "there is no GraphQL; see /api/v0"),
    ("otel", "only Alloy's own configuration is read"),
];

/// Returns the arguments without the ignored flags of Alloy. Each of these is reported on standard
/// error.
pub(super) fn sift(
    arguments: Vec<OsString>,
    command: &clap::Command,
) -> Result<Vec<OsString>, clap::Error> {
    let refuse = |message: String| Err(command.clone().error(ErrorKind::UnknownArgument, message));
    let called = arguments
        .get(1)
        .and_then(|name| name.to_str())
        .unwrap_or_default();
    if let Some((name, instead)) = COMMANDS.iter().find(|(name, _)| *name == called) {
        return refuse(format!("`alloy {name}` is not here: {instead}"));
    }
    let Some(own) = command
        .find_subcommand(called)
        .filter(|_| matches!(called, "run" | "validate"))
    else {
        return Ok(arguments);
    };
    let (mut kept, mut foreign) = (Vec::new(), BTreeMap::new());
    let mut rest = arguments.iter().peekable();
    while let Some(argument) = rest.next() {
        if argument == "--" {
            kept.push(argument.clone());
            kept.extend(rest.cloned());
            break;
        }
        let flag = argument
            .to_str()
            .and_then(|text| text.strip_prefix("--"))
            .unwrap_or_default();
        let (name, value) = flag
            .split_once('=')
            .map_or((flag, None), |(name, value)| (name, Some(value)));
        let is_own = own
            .get_arguments()
            .any(|known| known.get_long() == Some(name));
        let Some((name, is_switch, fate)) =
            FLAGS.iter().find(|(known, ..)| *known == name && !is_own)
        else {
            kept.push(argument.clone());
            continue;
        };
        let value = match value {
            Some(value) => value,
            None if *is_switch => "true",
            None => rest
                .next()
                .map(OsString::as_os_str)
                .and_then(OsStr::to_str)
                .unwrap_or_default(),
        };
        // The last of repeated flags counts.
        foreign.insert(name, (value, fate));
    }
    for (name, (value, fate)) in foreign {
        match fate {
            Passed(why) => eprintln!("note: --{name} has no effect: {why}"),
            Only(values, _) if values.contains(&value) => {}
            Only(_, why) => return refuse(format!("--{name}={value} is not supported: {why}")),
        }
    }
    Ok(kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(line: &str, expected: Result<&str, &str>) {
        let arguments = line.split(' ').map(OsString::from).collect();
        let sifted = sift(arguments, &super::super::command());
        let sifted = sifted.map(|kept| kept.join(OsStr::new(" ")).into_string().expect("text"));
        let sifted = sifted.map_err(|error| {
            error
                .to_string()
                .lines()
                .next()
                .unwrap_or_default()
                .to_owned()
        });
        assert_eq!(
            sifted,
            expected
                .map(str::to_owned)
                .map_err(|error| format!("error: {error}")),
            "{line}"
        );
    }

    #[test]
    fn flags_of_alloy_are_passed_over_or_refused_with_a_way_out() {
        check(
            "alloy run x --disable-reporting --stability.level=experimental",
            Ok("alloy run x"),
        );
        check(
            "alloy run --stability.level experimental x",
            Ok("alloy run x"),
        );
        check(
            "alloy run x --cluster.enable-tls=true --cluster.enable-tls=false",
            Ok("alloy run x"),
        );
        check(
            "alloy run x --storage.path=/y --cluster.enabled",
            Ok("alloy run x --storage.path=/y --cluster.enabled"),
        );
        check(
            "alloy run -- --disable-reporting",
            Ok("alloy run -- --disable-reporting"),
        );
        check(
            "alloy fmt --disable-reporting",
            Ok("alloy fmt --disable-reporting"),
        );
        check("alloy run x --unknown=1", Ok("alloy run x --unknown=1"));
        check(
            "alloy run x --cluster.enable-tls",
            Err(
                "--cluster.enable-tls=true is not supported: members encrypt their traffic with --cluster.keys-file, not with TLS",
            ),
        );
        check(
            "alloy gql x",
            Err("`alloy gql` is not here: there is no GraphQL; see /api/v0"),
        );
    }

    /// A flag that becomes supported must be removed from the table.
    #[test]
    fn no_flag_is_both_here_and_elsewhere() {
        let command = super::super::command();
        let run = command.find_subcommand("run").expect("it is there");
        for (name, ..) in FLAGS {
            assert!(
                !run.get_arguments()
                    .any(|known| known.get_long() == Some(name)),
                "--{name}"
            );
        }
    }
}
