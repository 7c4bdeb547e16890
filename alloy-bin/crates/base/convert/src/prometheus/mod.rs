//! The configuration of Prometheus, with the defaults of Prometheus 3.
//!
//! | file | content |
//! | --- | --- |
//! | `global.rs` | `global` and the feature flags: the defaults of all jobs |
//! | `job.rs` | one of the `scrape_configs` |
//! | `remote_write.rs` | `remote_write` |

mod global;
mod job;
mod remote_write;

use self::global::Global;
use self::job::Jobs;
use crate::field::Kind::{Needless, Refused};
use crate::field::{Field, same};
use crate::findings::Level;
use crate::output::{Block, Output};
use crate::section::Section;
use crate::value::Value;

const OTHERS: &[Field] = &[
    same(
        "scrape_config_files",
        Refused("copy the jobs of these files into scrape_configs"),
    ),
    same("runtime", Needless),
];

/// The settings of a Prometheus server that its agent mode refuses or ignores, too.
const OF_THE_SERVER: [&str; 6] = [
    "rule_files",
    "alerting",
    "remote_read",
    "storage",
    "otlp",
    "tracing",
];

/// Converts a whole file.
pub(crate) fn convert(root: Value<'_>, output: &mut Output) {
    let mut section = root.section();
    if let Some(key) = section.take("clients").or(section.take("positions")) {
        let message = "this is a configuration of Promtail, not of Prometheus";
        return key.report(Level::Fatal, message, "choose the format promtail");
    }
    let mut logging = Block::new("logging", root.place());
    root.context.flags.set_logging(&mut logging);
    section.copy(OTHERS, &mut logging);
    if !logging.is_empty() {
        output.push(logging);
    }

    let mut global = Global::take(&mut section);
    let writer = remote_write::take(&mut section, &mut global, output);
    report_server_settings(&mut section, writer.as_ref());
    let entries = section.items("scrape_configs");
    match entries.first() {
        None => root.refuse("the file has no scrape_configs", "add a job"),
        Some(first) if writer.is_none() => first.warn(
            "the file has no remote_write, so the samples are sent nowhere: the agent does not store them",
            "add remote_write with the URL of a store, such as /api/v1/write of a Prometheus with --web.enable-remote-write-receiver",
        ),
        Some(_) => {}
    }
    let mut jobs = Jobs::new(&global, writer.as_ref());
    for entry in entries {
        jobs.convert(entry, output);
    }
    jobs.finish(output);
    section.finish();
    if let Some(writer) = writer {
        output.push(writer);
    }
}

/// Reports the settings that only a server has. Without `remote_write`, this Prometheus is the store, so it keeps
/// running and keeps them. Otherwise the agent may replace it, and its rules would stop.
fn report_server_settings(section: &mut Section<'_>, writer: Option<&Block>) {
    for key in OF_THE_SERVER {
        let Some(value) = section.take(key).filter(|value| !value.is_blank()) else {
            continue;
        };
        if writer.is_some() && matches!(key, "rule_files" | "alerting") {
            value.refuse_setting(
                "the agent evaluates no rules: move them to the server that stores the samples",
            );
        } else {
            let message = format!("{key:?} is a setting of the server, and is not converted");
            value.warn(
                &message,
                "keep it in the Prometheus that stores the samples",
            );
        }
    }
}
