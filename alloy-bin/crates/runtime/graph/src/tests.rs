//! Tests with graphs of components that only record what happens to them.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::watch as watched;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::*;
use alloy_component::{Component, Context, ExportType, Health, Polled, Registration, export};
use alloy_config::{Body, Decode, Number, Value};
use alloy_formats::telemetry::{Collect, Page};
use alloy_ownership::{ClusterFlags, StartOptions};
use alloy_server::Components as _;

mod checks;
mod git;
mod modules;
mod polled;
mod reloads;
mod remotecfg;
mod running;

/// The time after which a test counts as hanging.
const PATIENCE: Duration = Duration::from_secs(10);

/// The components of the tests.
pub(crate) const REGISTRATIONS: [Registration; 2] = [
    Registration::of::<Node>(),
    Registration::of::<Polled<polled::Text>>(),
];

/// The record of the events in one world, with the contexts of its components.
#[derive(Clone, Default)]
struct EventLog {
    lines: watched::Sender<Vec<String>>,
    contexts: Arc<Mutex<HashMap<String, Context>>>,
    /// The names of components that currently cannot be built.
    broken: Arc<Mutex<Vec<String>>>,
}

/// The event logs of all worlds. A component finds its own by the folder that contains its storage.
static EVENT_LOGS: LazyLock<Mutex<HashMap<PathBuf, EventLog>>> = LazyLock::new(Mutex::default);

impl EventLog {
    fn of(storage: &Path) -> EventLog {
        let event_logs = EVENT_LOGS.lock().unwrap();
        storage
            .ancestors()
            .find_map(|folder| event_logs.get(folder))
            .expect("a world's component")
            .clone()
    }

    fn write(&self, line: String) {
        self.lines.send_modify(|lines| lines.push(line));
    }

    /// Returns the lines since the last call.
    fn take(&self) -> Vec<String> {
        let mut taken = Vec::new();
        self.lines
            .send_modify(|lines| taken = std::mem::take(lines));
        taken
    }

    async fn wait_for(&self, line: &str) {
        let mut lines = self.lines.subscribe();
        let found = lines.wait_for(|lines| lines.iter().any(|other| other == line));
        let found = tokio::time::timeout(PATIENCE, found).await.map(drop);
        found.unwrap_or_else(|_| panic!("{line:?} is not in {:?}", self.take()));
    }
}

/// The component `test.node`: it takes numbers and exports one number.
struct Node {
    name: String,
    behaviour: String,
    events: EventLog,
}

struct Arguments {
    inputs: Vec<i64>,
    behaviour: String,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let arguments = Arguments {
            inputs: body.optional("inputs", Vec::new()),
            behaviour: body.optional("behaviour", String::new()),
        };
        if arguments.inputs.contains(&13) {
            body.error_at("inputs", "13 is never right");
        }
        arguments
    }
}

#[async_trait]
impl Component for Node {
    const NAME: &'static str = "test.node";
    const EXPORTS: &'static [ExportType] = &[
        ("value", || Value::Unknown("number")),
        ("list", export::targets),
    ];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let name = context.id.replace("test.node.", "");
        let events = EventLog::of(&context.storage);
        events.write(format!("build {name} {:?}", arguments.inputs));
        anyhow::ensure!(arguments.behaviour != "fail", "cannot be built");
        anyhow::ensure!(
            arguments.inputs.iter().all(|input| *input > -100),
            "cannot be built of that"
        );
        anyhow::ensure!(!events.broken.lock().unwrap().contains(&name), "is broken");
        context.exports.set("value", Value::from(Number::Int(1)));
        context.exports.set("list", Value::array([]));
        events
            .contexts
            .lock()
            .unwrap()
            .insert(name.clone(), context);
        Ok(Node {
            name,
            behaviour: arguments.behaviour,
            events,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        self.events.write(format!("run {}", self.name));
        match self.behaviour.as_str() {
            "panic" => panic!("the script says so"),
            "end" => return,
            _ => stop.cancelled().await,
        }
        self.events.write(format!("stopping {}", self.name));
        // Stopping takes a few turns of the scheduler. This exposes code that does not wait for the
        // end.
        for _ in 0..20 {
            tokio::task::yield_now().await;
        }
        self.events.write(format!("stopped {}", self.name));
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        assert!(!arguments.inputs.contains(&666), "the script says so");
        anyhow::ensure!(
            arguments.inputs.iter().all(|input| *input >= 0),
            "a negative input"
        );
        anyhow::ensure!(arguments.behaviour == self.behaviour, "another behaviour");
        self.events
            .write(format!("update {} {:?}", self.name, arguments.inputs));
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        page.gauge("test_node", "A node.", &[], 1.0);
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.events.write(format!("drop {}", self.name));
    }
}

/// A folder with a configuration, the graph of it, and the log of its events.
struct World {
    folder: tempfile::TempDir,
    config: &'static str,
    graph: Option<Arc<Graph>>,
    events: EventLog,
    stop: CancellationToken,
    task: Option<JoinHandle<()>>,
}

impl World {
    fn new(text: &str) -> World {
        let folder = tempfile::tempdir().unwrap();
        let events = EventLog::default();
        EVENT_LOGS
            .lock()
            .unwrap()
            .insert(folder.path().to_owned(), events.clone());
        let world = World {
            folder,
            config: "main.alloy",
            graph: None,
            events,
            stop: CancellationToken::new(),
            task: None,
        };
        world.write("main.alloy", text);
        world
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(
            self.path(name),
            text.replace("$HERE", &self.folder.path().display().to_string()),
        )
        .unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Removes the test's folder from a message.
    fn short(&self, text: &str) -> String {
        text.replace(&format!("{}/", self.folder.path().display()), "")
    }

    fn check(&self) -> Result<(), String> {
        let checkup = check(&self.path("main.alloy"), &REGISTRATIONS, "host");
        checkup.result().map_err(|error| self.short(&error))
    }

    async fn try_build(&mut self) -> Result<(), String> {
        let flags = ClusterFlags::default();
        let ownership = alloy_ownership::start(StartOptions::new(
            &flags,
            "host",
            ([127, 0, 0, 1], 1).into(),
        ))
        .await
        .unwrap()
        .ownership;
        let host = Host {
            storage: self.path("storage"),
            ownership,
            cluster_name: "blue".to_owned(),
        };
        let checked = Checked::load(&self.path(self.config), &REGISTRATIONS, "host");
        let built = match checked {
            Ok(checked) => checked.build(host, |_| ()).await,
            Err(error) => Err(error),
        };
        self.graph = Some(Arc::new(built.map_err(|error| self.short(&error))?));
        Ok(())
    }

    async fn build(text: &str) -> World {
        let mut world = World::new(text);
        world.try_build().await.unwrap();
        world
    }

    /// Builds and runs the graph, and waits until all these components are running.
    async fn run(text: &str, components: &[&str]) -> World {
        World::new(text).start(components).await
    }

    async fn start(mut self, components: &[&str]) -> World {
        self.try_build().await.unwrap();
        let (graph, stop) = (self.graph().clone(), self.stop.clone());
        self.task = Some(tokio::spawn(async move { graph.run(stop).await }));
        for name in components {
            self.events.wait_for(&format!("run {name}")).await;
        }
        self.events.take();
        self
    }

    fn graph(&self) -> &Arc<Graph> {
        self.graph.as_ref().expect("it is built")
    }

    async fn reload(&self, text: &str) -> Result<(), String> {
        self.write("main.alloy", text);
        self.graph()
            .reload()
            .await
            .map_err(|error| self.short(&error))
    }

    fn export(&self, name: &str, value: i64) {
        self.export_value(name, "value", Value::from(Number::Int(value)));
    }

    fn export_value(&self, name: &str, field: &str, value: Value) {
        let context = self.events.contexts.lock().unwrap()[name].clone();
        context.exports.set(field, value);
    }

    fn health(&self, name: &str) -> Health {
        self.events.contexts.lock().unwrap()[name].health.clone()
    }

    /// Returns the unhealthy component and the reason. There must be at most one.
    fn trouble(&self) -> Option<(String, String)> {
        let mut unhealthy = self.graph().unhealthy();
        assert!(unhealthy.len() < 2, "{unhealthy:?}");
        unhealthy
            .pop()
            .map(|(id, reason)| (id, self.short(&reason)))
    }

    async fn until_unhealthy(&self) -> (String, String) {
        let unhealthy = async {
            loop {
                match self.trouble() {
                    Some(trouble) => return trouble,
                    None => tokio::task::yield_now().await,
                }
            }
        };
        tokio::time::timeout(PATIENCE, unhealthy)
            .await
            .expect("it becomes unhealthy")
    }

    async fn end(mut self) -> Vec<String> {
        self.stop().await;
        self.events.take()
    }

    /// Stops the graph. It can be started again.
    async fn stop(&mut self) {
        std::mem::take(&mut self.stop).cancel();
        let task = self.task.take().expect("it runs");
        tokio::time::timeout(PATIENCE, task)
            .await
            .expect("it stops in time")
            .expect("it does not panic");
    }
}

fn place(lines: &[String], line: &str) -> usize {
    lines
        .iter()
        .position(|other| other == line)
        .unwrap_or_else(|| panic!("{line:?} is not in {lines:?}"))
}

/// Returns the first line of each message.
fn headlines(errors: &str) -> Vec<&str> {
    errors
        .lines()
        .filter_map(|line| line.strip_prefix("Error: "))
        .collect()
}
