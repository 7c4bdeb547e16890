//! The operator `container`: the log formats of Docker, containerd and CRI-O, and what the path of a pod's log
//! file says.

use alloy_go_compat::time::TimeFormat;
use serde_json::{Map, Value as Json};

use super::entry::{Entry, Field};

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
    pub(super) fn parse(&self, entry: &mut Entry) -> Result<bool, String> {
        let text = self
            .from
            .get(entry)
            .and_then(|value| value.as_str().map(str::to_owned));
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
            let path = entry.attributes.get(PATH).and_then(Json::as_str);
            let path = path.ok_or("add_metadata_from_filepath needs include_file_path = true")?;
            let metadata =
                metadata(path).ok_or_else(|| format!("{path:?} is not the path of a pod's log"))?;
            let metadata = metadata.map(|(name, value)| (name.to_owned(), Json::from(value)));
            entry.resource.extend(Map::from_iter(metadata));
        }
        Ok(is_partial)
    }
}

fn docker(text: &str, entry: &mut Entry) -> Result<String, String> {
    let fields: Map<String, Json> = alloy_formats::lenient_json(text)
        .map_err(|error| format!("the line is not Docker's JSON: {error}"))?;
    entry.attributes.extend(fields);
    let mut take = |name: &str| {
        entry
            .attributes
            .remove(name)
            .ok_or_else(|| format!("the line has no field {name:?}"))
    };
    let (time, log, stream) = (take("time")?, take("log")?, take("stream")?);
    entry.body = log;
    entry.attributes.insert("log.iostream".to_owned(), stream);
    time.as_str()
        .map(str::to_owned)
        .ok_or_else(|| format!("{time} is not a time"))
}

fn cri(text: &str, entry: &mut Entry) -> Result<(String, bool), String> {
    let wrong = || "the line has not the form \"TIME stdout|stderr TAG TEXT\"".to_owned();
    let (time, rest) = text.split_once(' ').ok_or_else(wrong)?;
    let (stream, rest) = rest.split_once(' ').ok_or_else(wrong)?;
    if !matches!(stream, "stdout" | "stderr") {
        return Err(wrong());
    }
    let (tag, log) = rest.split_once(' ').unwrap_or((rest, ""));
    entry.body = log.into();
    entry
        .attributes
        .insert("log.iostream".to_owned(), stream.into());
    entry.attributes.insert("logtag".to_owned(), tag.into());
    Ok((time.to_owned(), tag.starts_with('P')))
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
