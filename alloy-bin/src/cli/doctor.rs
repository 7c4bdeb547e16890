//! The command `alloy doctor`: prints what is wrong in the whole cluster.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};

use super::cluster::{Agent, items, text};
use super::print;

pub(super) const AFTER_HELP: &str = "\
Examples:
  alloy doctor
  alloy doctor --url=https://alloy-0:12345 --http.config-file=client.alloy

It prints the list of the front page: data that was lost in the last day or is refused, and work that is not done on
any member. A notice may be intended, and does not count as wrong.
`alloy cluster --help` describes the file of --http.config-file.

Exit codes:
  0  nothing is wrong
  1  something is wrong, or the agent does not answer
  2  the command line is invalid";

/// The time for the second request, to an agent that has no list for the cluster.
const OLDER_PATIENCE: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub(super) struct Flags {
    #[command(flatten)]
    agent: Agent,
}

pub(super) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    let answer = match flags.agent.ask_json("/api/v0/cluster/problems") {
        Ok(answer) => answer,
        Err(error) => of_older_agent(&flags.agent).ok_or(error)?,
    };
    let asked = answer["members"].as_u64().unwrap_or(1) as usize;
    let (mut out, mut problems) = (String::new(), 0);
    for problem in items(&answer, "problems") {
        let members: Vec<&str> = items(problem, "members")
            .iter()
            .filter_map(Value::as_str)
            .collect();
        let who = if members.len() == asked && asked > 1 {
            "all members".to_owned()
        } else {
            members.join(", ")
        };
        let detail = text(problem, "detail").replace('\n', "\n  ");
        let (severity, title) = (text(problem, "severity"), text(problem, "title"));
        out += &format!(
            "{severity}: {title} ({who})\n  {detail}\n  {}\n\n",
            text(problem, "advice")
        );
        problems += usize::from(severity != "notice");
    }
    let members = if asked == 1 {
        "1 member".to_owned()
    } else {
        format!("{asked} members")
    };
    out += &match problems {
        0 => format!("{members}, nothing is wrong\n"),
        1 => format!("{members}, 1 problem\n"),
        problems => format!("{members}, {problems} problems\n"),
    };
    // The texts have words of endpoints and senders, which must not control the terminal.
    print(
        out.replace(|c: char| c.is_control() && !matches!(c, '\n' | '\t'), " ")
            .as_bytes(),
    )?;
    Ok(if problems == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Returns the problems of an agent that answers only for itself, in the form of a cluster's list.
fn of_older_agent(agent: &Agent) -> Option<Value> {
    let mut answer = agent
        .ask_json_within("/api/v0/problems", OLDER_PATIENCE)
        .ok()?;
    let members = json!([answer["node"]]);
    for problem in answer.get_mut("problems")?.as_array_mut()? {
        problem
            .as_object_mut()?
            .insert("members".to_owned(), members.clone());
    }
    Some(answer)
}
