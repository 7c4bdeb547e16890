//! The operator `container`: the log formats of Docker, containerd and CRI-O, and what the path of a pod's log
//! file says.

use std::borrow::Cow;

use super::entry::{Entry, Field, part_of};
use super::parsers::json_object;
use alloy_go_compat::time::TimeFormat;
use alloy_otlp_core::JsonValue;

/// The attribute with the path from which the metadata is read.
pub(super) const PATH: &str = "log.file.path";

/// The format of a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// A JSON object with `log`, `stream` and `time`.
    Docker,
    /// `TIME STREAM TAG TEXT`: containerd and CRI-O differ only in the form of the time.
    Cri,
}

/// The arguments of the operator.
#[derive(Debug, Clone)]
pub(super) struct Container {
    /// `None`: each line shows its format.
    pub(super) format: Option<Format>,
    pub(super) from: Field,
    pub(super) adds_metadata: bool,
    pub(super) time: TimeFormat,
}

impl Container {
    /// Parses the line. Returns true if the next line of the stream continues this one.
    pub(super) fn parse(&self, entry: &mut Entry<'_>) -> Result<bool, String> {
        let text = self.from.text(entry);
        let text = text.ok_or_else(|| format!("{} is no text of a container", self.from))?;
        let format = self.format.unwrap_or(if text.starts_with('{') {
            Format::Docker
        } else {
            Format::Cri
        });
        let (time, is_partial) = match format {
            Format::Docker => (docker(&text, entry)?, false),
            Format::Cri => cri(&text, entry)?,
        };
        entry.time_ns = Some(
            self.time
                .parse(&time, 0)
                .ok_or_else(|| format!("{time:?} is not a time"))?,
        );
        if self.adds_metadata {
            let Some(JsonValue::String(path)) = entry.attributes.get(PATH) else {
                return Err("add_metadata_from_filepath needs include_file_path = true".to_owned());
            };
            let metadata =
                metadata(path).ok_or_else(|| format!("{path:?} is not the path of a pod's log"))?;
            let metadata = metadata
                .map(|(name, value)| (name.into(), JsonValue::String(part_of(path, value))));
            entry.resource.merge(Vec::from(metadata).into());
        }
        Ok(is_partial)
    }
}

fn docker<'t>(text: &Cow<'t, str>, entry: &mut Entry<'t>) -> Result<Cow<'t, str>, String> {
    let fields =
        json_object(text).map_err(|error| format!("the line is not Docker's JSON: {error}"))?;
    entry.attributes.merge(fields);
    let mut take = |name: &str| {
        entry
            .attributes
            .remove(name)
            .ok_or_else(|| format!("the line has no field {name:?}"))
    };
    let (time, log, stream) = (take("time")?, take("log")?, take("stream")?);
    entry.body = log;
    entry.attributes.insert("log.iostream", stream);
    match time {
        JsonValue::String(time) => Ok(time),
        other => Err(format!("{other} is not a time")),
    }
}

fn cri<'t>(text: &Cow<'t, str>, entry: &mut Entry<'t>) -> Result<(Cow<'t, str>, bool), String> {
    let wrong = || "the line has not the form \"TIME stdout|stderr TAG TEXT\"".to_owned();
    let (time, rest) = text.split_once(' ').ok_or_else(wrong)?;
    let (stream, rest) = rest.split_once(' ').ok_or_else(wrong)?;
    if !matches!(stream, "stdout" | "stderr") {
        return Err(wrong());
    }
    let (tag, log) = rest.split_once(' ').unwrap_or((rest, ""));
    let value = |part| JsonValue::String(part_of(text, part));
    entry.body = value(log);
    entry.attributes.insert("log.iostream", value(stream));
    entry.attributes.insert("logtag", value(tag));
    Ok((part_of(text, time), tag.starts_with('P')))
}

/// Reads `/var/log/pods/NAMESPACE_POD_UID/CONTAINER/RESTARTS.log`, also if the file was rotated.
fn metadata(path: &str) -> Option<[(&'static str, &str); 5]> {
    let (path, rotation) = path.rsplit_once(".log")?;
    let is_rotation = |text: &str| {
        let digits = text.strip_prefix('.').and_then(|time| time.split_once('-'));
        digits.is_some_and(|(day, time)| {
            day.len() == 8 && time.len() == 6 && is_number(day) && is_number(time)
        })
    };
    if !rotation.is_empty() && !is_rotation(rotation) {
        return None;
    }
    let mut parts = path.rsplit('/');
    let (restarts, container, pod) = (parts.next()?, parts.next()?, parts.next()?);
    let (rest, uid) = pod.rsplit_once('_')?;
    let (namespace, pod) = rest.rsplit_once('_')?;
    let is_uid = !uid.is_empty()
        && uid
            .bytes()
            .all(|byte| matches!(byte, b'a'..=b'f' | b'0'..=b'9' | b'-'));
    let is_valid = is_number(restarts)
        && is_uid
        && !container.is_empty()
        && !container.contains(['.', '_'])
        && !namespace.is_empty()
        && !namespace.contains('_')
        && !pod.is_empty();
    is_valid.then_some([
        ("k8s.namespace.name", namespace),
        ("k8s.pod.name", pod),
        ("k8s.pod.uid", uid),
        ("k8s.container.name", container),
        ("k8s.container.restart_count", restarts),
    ])
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}
