//! Jobs of Promtail that read files: discovery, `discovery.relabel` and `loki.source.file`.

use super::job::Job;
use crate::discovery::{self, Group};
use crate::field::Kind::{Boolean, Duration, Text};
use crate::field::{Field, block_of, same};
use crate::output::{Block, Expression, Output};
use crate::rules::filter;
use crate::section::Section;
use crate::value::Value;

/// The name by which Promtail knows its machine.
const HOSTNAME: &str = r#"coalesce(sys.env("HOSTNAME"), constants.hostname)"#;

const DECOMPRESSION: &[Field] = &[
    same("enabled", Boolean),
    same("format", Text),
    same("initial_delay", Duration),
];

/// The settings of a job for files.
pub(super) struct Files<'a> {
    groups: Vec<Group<'a>>,
    mechanisms: Vec<Value<'a>>,
    encoding: Option<Value<'a>>,
    decompression: Option<Value<'a>>,
}

impl<'a> Files<'a> {
    /// Returns `None` if the job discovers no files.
    pub(super) fn take(job: &mut Section<'a>) -> Option<Self> {
        let files = Files {
            groups: Group::take_all(job),
            mechanisms: discovery::take_mechanisms(job),
            encoding: job.take("encoding"),
            decompression: job.take("decompression"),
        };
        (!files.groups.is_empty() || !files.mechanisms.is_empty()).then_some(files)
    }

    pub(super) fn convert(&self, job: &Job<'_>, output: &mut Output) {
        let targets = self.discover(job, output);
        let targets = self.relabel(targets, job, output);
        let mut source = job.component("loki.source.file", output);
        source.set("targets", targets);
        source.set("forward_to", job.receivers.clone());
        if let Some(encoding) = self.encoding
            && let Some(name) = encoding.string()
        {
            source.set_from("encoding", name, encoding.place());
        }
        source.push(job.shared.globs.clone());
        source.inherit(&job.shared.files);
        if let Some(decompression) = self.decompression
            && decompression
                .section()
                .take("enabled")
                .is_some_and(Value::is_true)
        {
            source.push(block_of("decompression", decompression, DECOMPRESSION));
        }
        if job.name.context.options.clustering != crate::Clustering::Off {
            let message = "with clustering, only one member reads each path of this job";
            let hint = "remove the block `clustering` unless all members see these files on a shared volume";
            job.name.warn(message, hint);
            let clustering = Block::new("clustering", job.name.place());
            source.push(clustering.with("enabled", Expression::code("true")));
        }
        output.push(source);
    }

    fn discover(&self, job: &Job<'_>, output: &mut Output) -> Expression {
        let mut fixed = Vec::new();
        for group in &self.groups {
            if job.rules.is_empty() && !group.has_label("__path__") {
                let message =
                    "this entry has no label __path__, so it reads no file, as in Promtail";
                group.whole.warn(message, "");
            } else if !job.rules.may_read("__address__") {
                fixed.push(group.target(None));
            } else if group.addresses.is_empty() {
                fixed.push(group.target(Some(Expression::text("localhost"))));
            } else {
                fixed.extend(group.targets());
            }
        }
        let mut lists = Vec::new();
        if !fixed.is_empty() {
            lists.push(Expression::List(fixed));
        }
        for mechanism in &self.mechanisms {
            for (entry, mut component) in discovery::components(*mechanism, job.label(), output) {
                if component.argument("role") == Some(&Expression::text("pod")) {
                    component.push(own_node(entry));
                }
                lists.push(component.export("targets"));
                output.push(component);
            }
        }
        Expression::joined(lists)
    }

    /// Applies the rules of the job, and then those by which Promtail skips targets.
    fn relabel(&self, targets: Expression, job: &Job<'_>, output: &mut Output) -> Expression {
        let place = job.name.place();
        let is_discovered = !self.mechanisms.is_empty();
        let mut rules = job.rules.blocks("rule");
        let has_host = |group: &Group<'_>| group.has_label("__host__");
        if is_discovered || job.rules.may_set("__host__") || self.groups.iter().any(has_host) {
            let regex = format!(r#""|" + string.replace({HOSTNAME}, ".", "[.]")"#);
            let rule = filter("keep", "__host__", Expression::Code(regex), place);
            rules.push(rule.explained("Promtail skips the targets of other machines."));
        }
        if is_discovered
            || self.groups.iter().any(|group| !group.has_label("__path__")) && !job.rules.is_empty()
        {
            let rule = filter("keep", "__path__", Expression::text(".+"), place);
            rules.push(rule.explained("Promtail skips targets without a path."));
        }
        if rules.is_empty() {
            return targets;
        }
        let mut relabel = job.component("discovery.relabel", output);
        relabel.set("targets", targets);
        relabel.extend(rules);
        let targets = relabel.export("output");
        output.push(relabel);
        targets
    }
}

/// Returns the selector for the pods of this node. Objects must match all selectors of a component.
fn own_node(entry: Value<'_>) -> Block {
    Block::new("selectors", entry.place())
        .explained("Promtail discovers only the pods of its own node.")
        .with("role", Expression::text("pod"))
        .with(
            "field",
            Expression::Code(format!(r#""spec.nodeName=" + {HOSTNAME}"#)),
        )
}
