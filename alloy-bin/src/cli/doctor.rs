//! The command `alloy doctor`: prints what is wrong in the whole cluster.

mod gate;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::{Value, json};

use self::gate::Gate;
use super::cluster::{Agent, items, text};
use super::write_out;

pub(super) const AFTER_HELP: &str = "\
Examples:
  alloy doctor
  alloy doctor --url=https://alloy-0:12345 --http.config-file=client.alloy
  alloy doctor --wait=5m --expect=config.alloy    a gate after a deployment

It prints the list of the front page: data that was lost in the last day or is refused, and work that is not done on
any member. A notice may be intended, and does not count as wrong.
`alloy cluster --help` describes the file of --http.config-file.

Exit codes:
  0  nothing is wrong
  1  something is wrong, the time of --wait is over, or the agent does not answer
  2  the command line is invalid";

/// The time for the second request, to an agent that has no list for the cluster.
const OLDER_PATIENCE: Duration = Duration::from_secs(5);

/// The pause between two questions while the command waits.
const PAUSE: Duration = Duration::from_secs(1);
/// The time for which a refusal must last before it ends the wait. A forced version reaches all members sooner.
const FORCE_PATIENCE: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub(super) struct Flags {
    #[command(flatten)]
    agent: Agent,
    /// Print a JSON object, for programs.
    #[arg(long)]
    json: bool,
    /// Wait at most this long until a rollout has ended, each destination has taken data, and nothing is wrong.
    #[arg(long, value_name = "DURATION", value_parser = super::run::duration)]
    wait: Option<Duration>,
    /// Also wait until all members have read this configuration: a copy of its file, or of the folder with its files.
    #[arg(long, value_name = "PATH", requires = "wait")]
    expect: Option<PathBuf>,
    /// Let only the configuration decide: wait for no data, and fail only if it is refused.
    #[arg(long, requires = "wait")]
    only_configuration: bool,
    /// Do not count entries with this title, such as "Targets down", as wrong. The flag may be repeated.
    #[arg(long, value_name = "TITLE")]
    ignore: Vec<String>,
}

/// The answer of an agent, and what it means under the flags.
struct Diagnosis {
    answer: Value,
    /// The number of entries that count as wrong.
    problems: usize,
    /// The conditions that do not hold yet.
    awaited: Vec<String>,
    is_refused: bool,
    is_well: bool,
}

pub(super) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    let gate = Gate::new(flags.expect.as_deref())?;
    let deadline = Instant::now() + flags.wait.unwrap_or_default();
    let mut refused_since = None;
    let diagnosis = loop {
        let diagnosis = ask(&flags.agent).map(|answer| Diagnosis::new(answer, &gate, flags));
        let is_well = diagnosis.as_ref().is_ok_and(|found| found.is_well);
        let is_refused = diagnosis.as_ref().is_ok_and(|found| found.is_refused);
        refused_since = is_refused.then(|| refused_since.unwrap_or_else(Instant::now));
        let is_final =
            is_well || refused_since.is_some_and(|since| since.elapsed() >= FORCE_PATIENCE);
        if is_final || Instant::now() + PAUSE > deadline {
            break diagnosis?;
        }
        std::thread::sleep(PAUSE);
    };
    let out = if flags.json {
        diagnosis.json()
    } else {
        diagnosis.text()
    };
    write_out(out.as_bytes())?;
    Ok(if diagnosis.is_well {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

fn ask(agent: &Agent) -> anyhow::Result<Value> {
    agent
        .ask_json("/api/v0/cluster/problems")
        .or_else(|error| of_older_agent(agent).ok_or(error))
}

impl Diagnosis {
    fn new(answer: Value, gate: &Gate, flags: &Flags) -> Self {
        let is_ignored = |title: &str| {
            flags
                .ignore
                .iter()
                .any(|one| one.eq_ignore_ascii_case(title))
        };
        let counts = |problem: &&Value| {
            problem["severity"] != "notice" && !is_ignored(&text(problem, "title"))
        };
        let problems = items(&answer, "problems").iter().filter(counts).count();
        let is_refused = flags.wait.is_some() && gate.is_refused(&answer);
        let mut awaited = Vec::new();
        if flags.wait.is_some() && !is_refused {
            awaited = gate.awaited_configuration(&answer);
            if !flags.only_configuration {
                awaited.extend(gate::awaited_data(&answer));
                if gate::is_spreading(&answer) && !is_ignored(gate::DIFFERENCE) {
                    awaited.push("the same configuration on all members".to_owned());
                }
            }
        }
        Diagnosis {
            is_well: awaited.is_empty()
                && !is_refused
                && (problems == 0 || flags.only_configuration),
            answer,
            problems,
            awaited,
            is_refused,
        }
    }

    fn json(&self) -> String {
        let object = json!({
            "ok": self.is_well,
            "members": self.answer["members"].as_u64().unwrap_or(1),
            "problems": self.answer["problems"],
            "awaited": self.awaited,
        });
        format!("{object}\n")
    }

    fn text(&self) -> String {
        let asked = self.answer["members"].as_u64().unwrap_or(1) as usize;
        let mut out = String::new();
        for problem in items(&self.answer, "problems") {
            out += &entry(problem, asked);
        }
        for awaited in &self.awaited {
            out += &format!("waited in vain for {awaited}\n");
        }
        let members = if asked == 1 {
            "1 member".to_owned()
        } else {
            format!("{asked} members")
        };
        out += &match self.problems {
            0 if !self.awaited.is_empty() => format!("{members}, the time is over\n"),
            0 => format!("{members}, nothing is wrong\n"),
            1 => format!("{members}, 1 problem\n"),
            problems => format!("{members}, {problems} problems\n"),
        };
        // The texts have words of endpoints and senders, which must not control the terminal.
        out.replace(|c: char| c.is_control() && !matches!(c, '\n' | '\t'), " ")
    }
}

/// Formats a problem of a cluster with `asked` members.
fn entry(problem: &Value, asked: usize) -> String {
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
    format!(
        "{severity}: {title} ({who})\n  {detail}\n  {}\n\n",
        text(problem, "advice")
    )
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
