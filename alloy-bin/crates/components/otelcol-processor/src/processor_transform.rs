//! `otelcol.processor.transform`: changes telemetry by statements in OTTL.

use crate::ottl::{ComponentWork, OttlProcessor, Work};
use alloy_collector::ottl::{Mode, read_context, report};
use alloy_config::Body;
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_ottl::{Context, ErrorMode, Fault, Refused, Report, Statements, transform};

/// The component `otelcol.processor.transform`.
pub type ProcessorTransform = OttlProcessor<Transform>;

/// The statements of each signal.
#[derive(Default)]
pub struct Transform([Vec<Statements>; 3]);

impl ComponentWork for Transform {
    const NAME: &'static str = "otelcol.processor.transform";

    fn decode(body: &mut Body<'_>, mode: ErrorMode) -> Self {
        let mut groups = Transform::default();
        for (signal, name) in SIGNALS {
            let block = format!("{name}_statements");
            let read = body.blocks_of(&[&block], |_, body| read_group(body, signal, mode));
            groups.0[signal as usize] = read.into_iter().flatten().collect();
        }
        // As in Alloy, these come after the blocks with a context.
        let more = body.block_or_empty("statements", |body| {
            SIGNALS.map(|(signal, name)| {
                let statements: Vec<String> = body.optional(name, Vec::new());
                let group = (!statements.is_empty())
                    .then(|| Statements::compile(signal, None, &statements, &[], mode));
                (signal, read_result(body, [name; 2], group))
            })
        });
        for (signal, group) in more {
            groups.0[signal as usize].extend(group);
        }
        groups
    }
}

/// The signals with their names in blocks and attributes.
const SIGNALS: [(Signal, &str); 3] = [
    (Signal::Traces, "trace"),
    (Signal::Metrics, "metric"),
    (Signal::Logs, "log"),
];

fn read_group(body: &mut Body<'_>, signal: Signal, mode: ErrorMode) -> Option<Statements> {
    let Mode(mode) = body.optional("error_mode", Mode(mode));
    alloy_config::only(
        body,
        "shared_cache",
        false,
        "each block has a cache of its own here; put the statements into one block",
    );
    let context = read_context(body, signal);
    if context.is_none() && !body.has("context") {
        body.error("missing required attribute \"context\"; the block \"statements\" needs none");
    }
    let conditions: Vec<String> = body.optional("conditions", Vec::new());
    let statements: Vec<String> = body.required("statements");
    // Without a context that fits, every path would be reported, too.
    let context = context.filter(|context| Context::of(signal).contains(context))?;
    let group = Statements::compile(signal, Some(context), &statements, &conditions, mode);
    read_result(body, ["statements", "conditions"], Some(group))
}

fn read_result(
    body: &mut Body<'_>,
    lists: [&str; 2],
    group: Option<Result<Statements, Vec<Refused>>>,
) -> Option<Statements> {
    match group? {
        Ok(group) => Some(group),
        Err(refused) => {
            report(body, lists, refused);
            None
        }
    }
}

impl Work for Transform {
    fn process(&self, batch: &OtlpBatch, report: &mut Report<'_>) -> Result<OtlpBatch, Fault> {
        transform(batch, &self.0[batch.signal as usize], report)
    }
}
