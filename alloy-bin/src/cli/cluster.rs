//! The command `alloy cluster`: asks a running agent for its view of the cluster.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use clap::{Args, Subcommand};
use http::{Method, Request};
use serde_json::Value;

use super::print;
use super::table::table;
use alloy_config::syntax::{Sources, Span, parse};
use alloy_config::{ShownUrl, decode_statements, stdlib};
use alloy_http::{HttpClient, HttpClientOptions, escape, parse_url, read};

pub(super) const AFTER_HELP: &str = "\
Examples:
  alloy cluster status                                members and recent events
  alloy cluster owners --search=node-7                owners of some targets
  alloy cluster owners --failing                      targets that are down, with the errors
  alloy cluster explain node-7:9100                   why a member owns a target, or which rule drops it
  alloy cluster simulate --kill=alloy-1               targets that would move
  alloy cluster simulate --join=alloy-3:zone-c:2      a new member in a zone, with the weight 2
  alloy cluster stop-waiting alloy-1                  send the data that waits for a member that is gone
  alloy cluster status --url=https://alloy-0:12345 --http.config-file=client.alloy

The file of --http.config-file has arguments of an HTTP client, as components have them:
  basic_auth {
    username      = \"me\"
    password_file = \"/etc/alloy/password\"
  }
  tls_config {
    ca_file = \"/etc/alloy/ca.pem\"
  }

Exit codes:
  0  the agent has answered
  1  it has not answered, or does not know the target or member; standard error has the reason
  2  the command line is invalid";

/// The maximum time for the agent to answer.
const PATIENCE: Duration = Duration::from_secs(30);
/// The maximum size of an answer. The owners of 100,000 targets take about 40 MB.
const ANSWER_BYTES_MAX: usize = 256 << 20;

#[derive(Debug, Args)]
pub(super) struct Flags {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    agent: Agent,
    /// Print the response of the API, for programs.
    #[arg(long, global = true)]
    json: bool,
}

/// A running agent that answers questions.
#[derive(Debug, Clone, Args)]
pub(super) struct Agent {
    /// The address of an agent: any member of the cluster.
    #[arg(long, global = true, default_value = "http://127.0.0.1:12345")]
    url: String,
    /// A file with passwords and certificates for the request.
    #[arg(long = "http.config-file", global = true, value_name = "FILE")]
    http_config_file: Option<PathBuf>,
    /// Accept every certificate, also one for another host name.
    #[arg(long, global = true)]
    insecure_skip_verify: bool,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Shows the members with phase, zone, weight, load and configuration, and recent events.
    Status,
    /// Shows the owner of each target and file.
    Owners {
        /// Show only the targets and files of this component.
        #[arg(long)]
        component: Option<String>,
        /// Show only the targets and files of this member.
        #[arg(long)]
        owner: Option<String>,
        /// Show only names that contain this text.
        #[arg(long)]
        search: Option<String>,
        /// Show only targets and files whose last scrape or read failed, with the error.
        #[arg(long)]
        failing: bool,
    },
    /// Explains why a member owns a target or file, and who would be next.
    Explain {
        /// A URL, host:port, the value of any label of a target, the path or name of a file, or a key in hexadecimal as `owners` prints it.
        key: String,
    },
    /// Computes which targets would move if members joined, left or failed. Nothing is changed.
    Simulate {
        /// New members: NAME[:ZONE[:WEIGHT]], separated by commas.
        #[arg(long, default_value = "")]
        join: String,
        /// Members that stop normally, separated by commas.
        #[arg(long, default_value = "")]
        leave: String,
        /// Members that fail, separated by commas.
        #[arg(long, default_value = "")]
        kill: String,
    },
    /// Ends the wait for the backlog of a member that is gone. The endpoint may refuse that backlog later.
    StopWaiting {
        /// The name of the member, as `alloy doctor` prints it.
        member: String,
    },
}

pub(super) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    let (path, show): (String, fn(&Value) -> anyhow::Result<String>) = match &flags.command {
        Command::Status => ("members".to_owned(), status),
        Command::Owners {
            component,
            owner,
            search,
            failing,
        } => {
            let given = [
                ("component", component),
                ("owner", owner),
                ("search", search),
            ];
            let given = given
                .iter()
                .filter_map(|(name, value)| Some((*name, value.as_deref()?)));
            match failing {
                true => (
                    format!("ownership?{}", query(given.chain([("failing", "true")]))),
                    self::failing,
                ),
                false => (format!("ownership?{}", query(given)), owners),
            }
        }
        Command::Explain { key } => (
            format!(
                "ownership?{}",
                query([("key", key.as_str()), ("facts", "true")])
            ),
            explain,
        ),
        Command::Simulate { join, leave, kill } => {
            if [join, leave, kill].iter().all(|names| names.is_empty()) {
                bail!("nothing changes: name members with --join, --leave or --kill");
            }
            let given = [("join", join.as_str()), ("leave", leave), ("kill", kill)];
            (format!("simulation?{}", query(given)), simulation)
        }
        Command::StopWaiting { member } => {
            let member = query([("member", member.as_str())]);
            let path = format!("/api/v0/cluster/stop-waiting?{member}");
            return print(&flags.agent.post(&path)?);
        }
    };
    let answer = flags.agent.ask(&format!("/api/v0/cluster/{path}"))?;
    let parsed: Value =
        serde_json::from_slice(&answer).context("the answer is no JSON; is this an agent?")?;
    let shown = show(&parsed)?;
    match flags.json {
        true => print(&[&answer[..], b"\n"].concat()),
        false => print(shown.as_bytes()),
    }
}

fn query<'a>(given: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let given = given
        .into_iter()
        .map(|(name, value)| format!("{name}={}", escape(value)));
    given.collect::<Vec<_>>().join("&")
}

impl Agent {
    /// Returns the answer to a request for this path.
    pub(super) fn ask_json(&self, path: &str) -> anyhow::Result<Value> {
        self.ask_json_within(path, PATIENCE)
    }

    /// Returns the answer to a request for this path, if it comes within `patience`.
    pub(super) fn ask_json_within(&self, path: &str, patience: Duration) -> anyhow::Result<Value> {
        let answer = ask(self, Method::GET, path, patience)?;
        serde_json::from_slice(&answer).context("the answer is no JSON; is this an agent?")
    }

    fn ask(&self, path: &str) -> anyhow::Result<Bytes> {
        ask(self, Method::GET, path, PATIENCE)
    }

    /// Sends a request without a body that changes something, and returns the answer.
    pub(super) fn post(&self, path: &str) -> anyhow::Result<Bytes> {
        ask(self, Method::POST, path, PATIENCE)
    }
}

fn ask(agent: &Agent, method: Method, path: &str, patience: Duration) -> anyhow::Result<Bytes> {
    let base = ShownUrl(&agent.url);
    let url = format!("{}{path}", agent.url.trim_end_matches('/'));
    let uri = parse_url(&url).map_err(|error| anyhow::anyhow!("--url={base}: {error}"))?;
    let mut options = options(agent.http_config_file.as_deref())?;
    if agent.insecure_skip_verify {
        options = options.with_any_certificate();
    }
    let client = HttpClient::new(&options);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let asked = async {
        let request = Request::builder().method(method).uri(uri);
        let response = client.send(request.body(Bytes::new())?).await?;
        let status = response.status();
        let body = read(response, ANSWER_BYTES_MAX).await?;
        anyhow::ensure!(
            status != http::StatusCode::UNAUTHORIZED,
            "{status}: give the agent's user name and password in the file of --http.config-file"
        );
        anyhow::ensure!(
            status.is_success(),
            "{status}: {}",
            String::from_utf8_lossy(&body).trim_end()
        );
        Ok(body)
    };
    let answer = runtime.block_on(async { tokio::time::timeout(patience, asked).await });
    answer
        .unwrap_or_else(|_| bail!("no answer in {patience:?}"))
        .with_context(|| format!("cannot ask the agent at {base} (--url)"))
}

fn options(config_file: Option<&Path>) -> anyhow::Result<HttpClientOptions> {
    let Some(path) = config_file else {
        return Ok(HttpClientOptions::default());
    };
    let bytes = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    let text = alloy_config::decode_text(&bytes);
    let text = text
        .with_context(|| format!("{} is not UTF-8", path.display()))?
        .into_owned();
    let mut sources = Sources::default();
    let id = sources.add(path.display().to_string(), text);
    let (file, diagnostics) = parse(&sources, id);
    let decoded = match diagnostics.has_errors() {
        true => Err(diagnostics),
        false => decode_statements(
            &file.statements,
            Span {
                source: id,
                ..Span::default()
            },
            &stdlib(&crate::run::hostname()),
        ),
    };
    decoded.map_err(|diagnostics| anyhow::Error::msg(diagnostics.render(&sources)))
}

/// Returns a field as text. The text is empty if the field is missing.
pub(super) fn text(object: &Value, name: &str) -> String {
    match &object[name] {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

pub(super) fn items<'a>(object: &'a Value, name: &str) -> &'a [Value] {
    object[name].as_array().map_or(&[], Vec::as_slice)
}

fn cells(object: &Value, names: &[&str]) -> Vec<String> {
    names.iter().map(|name| text(object, name)).collect()
}

/// Returns a number with this many decimals. The text is empty if the value is no number.
fn number(value: &Value, decimals: usize) -> String {
    value
        .as_f64()
        .map(|number| format!("{number:.decimals$}"))
        .unwrap_or_default()
}

fn status(answer: &Value) -> anyhow::Result<String> {
    let members = items(answer, "members").iter().map(|member| {
        let mut row = cells(member, &["name", "address", "phase", "zone", "weight"]);
        row.extend([
            number(&member["load"], 0),
            number(&member["relative_load"], 2),
            text(member, "version"),
        ]);
        let configuration = text(member, "configuration");
        let differs = if member["configuration_differs"] == true {
            " differs"
        } else {
            ""
        };
        row.push(format!(
            "{}{differs}",
            configuration.get(..12).unwrap_or(&configuration)
        ));
        row
    });
    let rows: Vec<_> = members.collect();
    let head = [
        "member",
        "address",
        "phase",
        "zone",
        ">weight",
        ">samples/s",
        ">load (1 = even)",
        "version",
        "configuration",
    ];
    let (node, digest) = (text(answer, "node"), text(answer, "digest"));
    let mut shown = format!(
        "{}\nas {node} sees it: view {digest}, the same on members that agree\n",
        table(&head, &rows)
    );
    for problem in items(answer, "problems") {
        shown += &format!("problem: {}\n", text(problem, "detail"));
    }
    let changes = items(answer, "changes");
    if !changes.is_empty() {
        let newest = changes.iter().rev().take(10);
        let rows: Vec<_> = newest
            .map(|change| cells(change, &["time", "level", "what", "member", "detail"]))
            .collect();
        shown += &format!(
            "\n{}",
            table(&["time", "level", "what", "member", "detail"], &rows)
        );
    }
    Ok(shown)
}

fn owners(answer: &Value) -> anyhow::Result<String> {
    let fields = ["component", "name", "key", "owner", "successor"];
    let row = |key: &Value| {
        let mut row = cells(key, &fields);
        row.push(text(key, "here").replace("acting", "collecting"));
        row
    };
    let rows: Vec<_> = items(answer, "keys").iter().map(row).collect();
    Ok(table(&[&fields[..], &["this member is"]].concat(), &rows))
}

fn failing(answer: &Value) -> anyhow::Result<String> {
    let row = |key: &Value| {
        let mut row = cells(key, &["component", "name", "owner"]);
        row.push(text(&key["fact"], "error"));
        row
    };
    let rows: Vec<_> = items(answer, "keys").iter().map(row).collect();
    match rows.is_empty() {
        true => Ok("no target or file fails\n".to_owned()),
        false => Ok(table(&["component", "name", "owner", "error"], &rows)),
    }
}

/// Describes the last activity of a target or file, as its owner has reported it.
fn health(fact: &Value) -> String {
    match (&fact["error"], &fact["last_ms"]) {
        (Value::String(error), _) => format!("down: {error}"),
        (_, Value::Null) => "unknown: its owner has not reported anything yet".to_owned(),
        _ => "up".to_owned(),
    }
}

fn explain(answer: &Value) -> anyhow::Result<String> {
    let explained = items(answer, "explained");
    let dropped = items(answer, "dropped");
    if explained.is_empty() && dropped.is_empty() {
        bail!(
            "no component of the agent knows that name or key, and no target has it as a label; `alloy cluster owners` prints those it knows"
        );
    }
    let one = |key: &Value| {
        let name = text(key, "name");
        let owner = key["owner"].as_str().unwrap_or("nobody");
        let mut shown = format!(
            "{} of {} ({})\n",
            name,
            text(key, "component"),
            text(key, "key")
        );
        shown += &format!(
            "  owner: {owner}; this node: {} for {} s\n",
            text(key, "here"),
            text(key, "here_seconds")
        );
        let known = items(answer, "keys")
            .iter()
            .find(|known| known["key"] == key["key"]);
        shown += &format!(
            "  health: {}\n",
            health(known.map_or(&Value::Null, |known| &known["fact"]))
        );
        for reason in items(key, "because") {
            shown += &format!("  - {}\n", reason.as_str().unwrap_or_default());
        }
        let ranked = items(key, "ranking").iter().enumerate();
        let rows: Vec<_> = ranked
            .map(|(place, member)| {
                let mut row = vec![(place + 1).to_string()];
                row.extend(cells(member, &["name", "zone", "weight"]));
                row
            })
            .collect();
        if !rows.is_empty() {
            shown += &format!(
                "\n{}",
                table(&[">rank", "member", "zone", ">weight"], &rows)
            );
        }
        shown
    };
    let dropped = dropped.iter().map(|target| {
        let [name, component, reason] =
            ["name", "component", "reason"].map(|field| text(target, field));
        format!("{name} does not pass {component}\n  - {reason}\n")
    });
    let all: Vec<String> = explained.iter().map(one).chain(dropped).collect();
    Ok(all.join("\n"))
}

fn simulation(answer: &Value) -> anyhow::Result<String> {
    let row = |member: &Value| {
        let load = items(answer, "loads")
            .iter()
            .find(|load| load["name"] == member["name"])
            .unwrap_or(&Value::Null);
        let mut row = cells(member, &["name", "before", "after"]);
        row.extend(["before", "after", "even"].map(|name| number(&load[name], 0)));
        row
    };
    let members: Vec<_> = items(answer, "members").iter().map(row).collect();
    let mut shown = table(
        &[
            "member",
            ">targets and files",
            ">afterwards",
            ">samples/s",
            ">afterwards",
            ">even share",
        ],
        &members,
    );
    let (keys, moved) = (
        answer["keys"].as_u64().unwrap_or(0),
        answer["moved"].as_u64().unwrap_or(0),
    );
    let percent = if keys == 0 {
        0.0
    } else {
        moved as f64 * 100.0 / keys as f64
    };
    shown += &format!("\n{moved} of {keys} targets and files would move ({percent:.1} %)\n");
    let flows = items(answer, "flows").iter().map(|flow| {
        let who = |name: &str| flow[name].as_str().unwrap_or("nobody").to_owned();
        vec![
            text(flow, "component"),
            who("from"),
            who("to"),
            text(flow, "keys"),
            text(flow, "how"),
        ]
    });
    let flows: Vec<_> = flows.collect();
    if !flows.is_empty() {
        shown += &format!(
            "\n{}",
            table(&["component", "from", "to", ">count", "how"], &flows)
        );
    }
    Ok(shown)
}
