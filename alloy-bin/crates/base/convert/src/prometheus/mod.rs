//! The configuration of Prometheus, with the defaults of Prometheus 3.
//!
//! | file | content |
//! | --- | --- |
//! | `global.rs` | `global` and the feature flags: the defaults of all jobs |
//! | `job.rs` | one of the `scrape_configs` |
//! | `remote_write.rs` | `remote_write` |
//! | `sharing.rs` | the rules of a shard and the label of a replica, which a cluster replaces |

mod global;
mod job;
mod remote_write;
mod sharing;

use self::global::Global;
use self::job::Jobs;
use crate::Format;
use crate::documents::Role;
use crate::field::Kind::Needless;
use crate::field::{Field, same};
use crate::findings::Level;
use crate::output::{Block, Output};
use crate::section::Section;
use crate::value::Value;

/// `documents.rs` has read the files of the first.
const OTHERS: &[Field] = &[
    same("scrape_config_files", Needless),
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

/// The content of each file of a conversion.
type Files<'a> = [(Role, Value<'a>)];

/// Converts the original and the files that it includes.
pub(crate) fn convert<'a>(root: Value<'a>, files: &Files<'a>, output: &mut Output) {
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

    let mut global = Global::take(&mut section, files);
    let writer = remote_write::take(&mut section, files, &mut global, output);
    report_server_settings(&mut section, writer.as_ref());
    let mut entries = section.items("scrape_configs");
    for file in with_role(files, Role::Jobs) {
        entries.extend(included_jobs(file));
    }
    match entries.first() {
        None => root.refuse("the file has no scrape_configs", "add a job"),
        Some(first) if writer.is_none() && root.context.options.format == Format::Vmagent => first.warn(
            "there is no -remoteWrite.url, so the samples are sent nowhere",
            "give the flags of vmagent as extra arguments",
        ),
        Some(first) if writer.is_none() => first.warn(
            "the file has no remote_write, so the samples are sent nowhere: the agent does not store them",
            "add remote_write with the URL of a store, such as /api/v1/write of a Prometheus with --web.enable-remote-write-receiver",
        ),
        Some(_) => {}
    }
    let mut jobs = Jobs::new(&global, writer.as_ref(), &entries);
    for entry in entries {
        jobs.convert(entry, output);
    }
    section.finish();
    if let Some(writer) = writer {
        output.push(writer);
    }
}

fn with_role<'a>(files: &Files<'a>, wanted: Role) -> Vec<Value<'a>> {
    let files = files.iter().filter(|(role, _)| *role == wanted);
    files.map(|(_, root)| *root).collect()
}

/// Returns the jobs of an included file. For Prometheus it has `scrape_configs`, and for vmagent only their list.
fn included_jobs(file: Value<'_>) -> Vec<Value<'_>> {
    if file.is_list() {
        return file.items();
    }
    let mut section = file.section();
    let jobs = section.items("scrape_configs");
    section.finish();
    jobs
}

/// Reports the settings that only a server has. Without `remote_write`, this Prometheus is the store, so it keeps
/// running and keeps them. Otherwise the agent may replace it, and its rules would stop.
fn report_server_settings(section: &mut Section<'_>, writer: Option<&Block>) {
    for key in OF_THE_SERVER {
        let Some(value) = section.take(key).filter(|value| !value.is_blank()) else {
            continue;
        };
        if writer.is_some() && matches!(key, "rule_files" | "alerting") {
            value.warn(
                &format!(
                    "{key:?} is not converted: the agent evaluates no rules and sends no alerts"
                ),
                "keep a Prometheus for them, or move them to the server that stores the samples",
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
