//! `alloy test CONFIGURATION < LINES`: shows what each stage and rule does to each line.

use std::fmt::Write as _;
use std::io::IsTerminal as _;
use std::process::ExitCode;

use alloy_config::decode_text_lossy;
use anyhow::{Context as _, bail, ensure};

use super::flow::{Detail, Flow};
use super::nodes::Nodes;
use super::record::{Clock, Pairs};
use super::test_file::{Data, Input, Setting, batch_of_lines};
use super::text_file::read_limited;
use crate::cli::test::Flags;
use crate::cli::{complain, write_out};
use crate::offline::{Builder, PathMap};

pub(super) fn run(flags: &Flags, builder: &Builder) -> anyhow::Result<ExitCode> {
    let [config] = &flags.paths[..] else {
        bail!("lines on standard input go to one configuration; test files are named without it");
    };
    ensure!(
        !flags.update,
        "--update needs a test file, not a configuration"
    );
    let setting = Setting {
        config: config.clone(),
        env: None,
        paths: PathMap(flags.map.clone()),
        hostname: crate::run::hostname(),
        // The lines are probably recent ones, and stages may compare their times with the clock.
        clock: Clock::at(alloy_system::now_ns()),
    };
    let to = receiver(&Nodes::load(builder, &setting, &[])?, flags.to.as_deref())?;
    if std::io::stdin().is_terminal() {
        complain(&format!("Type lines for {to}, and end with Ctrl-D."));
    }
    let bytes = read_limited(&mut std::io::stdin()).context("cannot read standard input")?;
    let text = decode_text_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    ensure!(
        !lines.is_empty(),
        "standard input has no lines; to run tests, name the test files"
    );
    let labels = Pairs::from_iter(flags.label.clone());
    let batch = batch_of_lines(&lines, [&labels, &Pairs::new()], setting.clock.ns());
    let input = Input {
        place: "standard input".to_owned(),
        to,
        data: Data::Batches(vec![
            batch
                .map_err(anyhow::Error::msg)
                .context("standard input")?,
        ]),
    };
    let flow = Flow::run(builder, &setting, &[input], Detail::Journeys)?;
    write_out(report(&flow)?.as_bytes())?;
    Ok(match flow.failures().next() {
        None => ExitCode::SUCCESS,
        Some(_) => ExitCode::FAILURE,
    })
}

/// Returns the component that was named, or else the only `loki.process`.
fn receiver(nodes: &Nodes, named: Option<&str>) -> anyhow::Result<String> {
    if let Some(id) = named {
        nodes.find(id).context("--to")?;
        return Ok(id.to_owned());
    }
    let processes = nodes
        .all
        .iter()
        .filter(|node| node.registration.name == "loki.process");
    match processes.map(|node| node.id.as_str()).collect::<Vec<_>>()[..] {
        [only] => Ok(only.to_owned()),
        [] => bail!("the configuration has no loki.process; name a component with --to"),
        ref several => bail!("name one of these with --to: {}", several.join(", ")),
    }
}

fn report(flow: &Flow) -> Result<String, std::fmt::Error> {
    let mut text = String::new();
    let mut component = "";
    for journey in flow.journeys().filter(|journey| journey.endpoint.is_none()) {
        if std::mem::replace(&mut component, &journey.component) != component {
            writeln!(text, "{component}")?;
        }
        writeln!(text, "  {}", journey.input)?;
        for step in &journey.steps {
            writeln!(text, "    {step}")?;
        }
    }
    for (id, records) in flow.ends() {
        writeln!(text, "arrives at {id}")?;
        for record in records {
            writeln!(text, "  {record}")?;
        }
    }
    if flow.ends().is_empty() {
        writeln!(text, "nothing arrives")?;
    }
    for note in flow.notes() {
        writeln!(text, "note: {note}")?;
    }
    Ok(text)
}
