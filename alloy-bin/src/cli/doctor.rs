//! The command `alloy doctor`: asks all members of the cluster what is wrong.

use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use serde_json::Value;

use super::cluster::{Agent, items, text};
use super::print;

pub(super) const AFTER_HELP: &str = "\
Examples:
  alloy doctor
  alloy doctor --url=https://alloy-0:12345 --http.config-file=client.alloy

It finds refused configurations, unhealthy components, endpoints that take no data, targets and members that are
down, and members that cannot work together. `alloy cluster --help` describes the file of --http.config-file.

Exit codes:
  0  nothing is wrong
  1  something is wrong, or the agent does not answer
  2  the command line is invalid";

#[derive(Debug, Args)]
pub(super) struct Flags {
    #[command(flatten)]
    agent: Agent,
}

/// The time for a member to answer. A blocked port lets requests hang.
const PATIENCE: Duration = Duration::from_secs(5);
/// The number of members that are asked at the same time.
const ASKED_MAX: usize = 32;

/// A problem, and the members that report it.
struct Finding {
    members: Vec<String>,
    problem: Value,
}

pub(super) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    let answer = flags.agent.ask_json("/api/v0/cluster/members")?;
    let members = items(&answer, "members");
    let mut findings: Vec<Finding> = Vec::new();
    let mut silent = Vec::new();
    for (member, answer) in members.iter().zip(ask_all(&flags.agent, members)) {
        let name = text(member, "name");
        match answer {
            Ok(answer) => {
                items(&answer, "problems").iter().for_each(|problem| add(&mut findings, &name, problem))
            }
            Err(error) => silent.push((name, error)),
        }
    }
    let all = members.len() - silent.len();
    let mut out = String::new();
    for Finding { members, problem } in &findings {
        let who = if members.len() == all && all > 1 { "all members".to_owned() } else { members.join(", ") };
        let detail = text(problem, "detail").replace('\n', "\n  ");
        let (severity, title) = (text(problem, "severity"), text(problem, "title"));
        out += &format!("{severity}: {title} ({who})\n  {detail}\n  {}\n\n", text(problem, "advice"));
    }
    for (name, error) in &silent {
        out += &format!("warning: Cannot ask a member ({name})\n  {error:#}\n\n");
    }
    let is_well = findings.is_empty() && silent.is_empty();
    let count = members.len();
    let members = if count == 1 { "1 member".to_owned() } else { format!("{count} members") };
    out += &match findings.len() + silent.len() {
        0 => format!("{members}, nothing is wrong\n"),
        1 => format!("{members}, 1 problem\n"),
        problems => format!("{members}, {problems} problems\n"),
    };
    print(out.as_bytes())?;
    Ok(if is_well { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Asks members for their problems, and returns the answers in the order of the members.
fn ask_all(agent: &Agent, members: &[Value]) -> Vec<anyhow::Result<Value>> {
    let address_of = |member: &Value| text(member, "address").parse::<SocketAddr>().ok();
    let asked = members.iter().find(|member| member["is_self"] == true).and_then(address_of);
    let ask_at = |agent: &Agent| agent.ask_json_within("/api/v0/problems", PATIENCE);
    let ask = |member: &Value| {
        if member["is_self"] == true {
            return ask_at(agent);
        }
        let guess = address_of(member).and_then(|member| separate_server(member, asked?, agent.port()?));
        match guess.map(|address| ask_at(&agent.at(&address.to_string()))) {
            Some(Ok(answer)) => Ok(answer),
            _ => ask_at(&agent.at(&text(member, "address"))),
        }
    };
    let mut answers = Vec::with_capacity(members.len());
    for members in members.chunks(ASKED_MAX) {
        std::thread::scope(|scope| {
            let asked: Vec<_> = members.iter().map(|member| scope.spawn(move || ask(member))).collect();
            answers.extend(asked.into_iter().map(|asked| asked.join().expect("asking does not panic")));
        });
    }
    answers
}

/// Returns where the HTTP server of a member probably is, if members have their own port
/// (`--cluster.listen-addr`): at the port at which the agent `asked` has answered. On the same host,
/// that would be the asked agent itself.
fn separate_server(member: SocketAddr, asked: SocketAddr, http_port: u16) -> Option<SocketAddr> {
    let is_separate = asked.port() != http_port && member.port() != http_port;
    (is_separate && member.ip() != asked.ip()).then(|| SocketAddr::new(member.ip(), http_port))
}

/// Adds the problem of a member. Problems of the whole cluster are reported by every member.
fn add(findings: &mut Vec<Finding>, member: &str, problem: &Value) {
    match findings.iter_mut().find(|finding| finding.problem == *problem) {
        Some(finding) => finding.members.push(member.to_owned()),
        None => findings.push(Finding { members: vec![member.to_owned()], problem: problem.clone() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_with_their_own_port_are_asked_at_the_http_port() {
        let address = |text: &str| text.parse::<SocketAddr>().expect("an address");
        let check = |member, asked, expected: Option<&str>| {
            assert_eq!(separate_server(address(member), address(asked), 12345), expected.map(address));
        };
        check("10.0.0.2:12346", "10.0.0.1:12346", Some("10.0.0.2:12345"));
        check("10.0.0.2:12345", "10.0.0.1:12346", None);
        check("10.0.0.2:7000", "10.0.0.1:12345", None);
        check("127.0.0.1:7001", "127.0.0.1:7000", None);
    }
}
